"""Flow tests of what the status says while the operator finds no leader, although no quorum is lost."""

import pytest
from tests.flow.keepers import Keepers, Rejected
from tests.flow.test_access import condition
from tests.flow.test_flow import KEY, World, world

__all__ = ["world"]


async def test_ensemble_whose_leader_does_not_answer_keeps_its_ready_count(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    def time_out(*_: object) -> None:
        raise Rejected(503, "TIMEOUT")

    await world.settle("")
    monkeypatch.setattr(Keepers, "members", time_out)
    await world.start("")(KEY)
    assert world.cluster()["status"]["ready"] == "3/3"
    assert condition(world, "Ready")["reason"] == world.plan()["reason"] == "MembersUnreachable"
