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


async def test_waking_becomes_a_lost_quorum_only_at_the_progress_deadline(world: World) -> None:
    await world.settle("")
    world.failed_voters = 3
    world.want(hibernate=True)
    await world.run_until("all members are stopped")
    world.controllers.now_ms += 86_400_000
    world.want(hibernate=False)
    reconcile = world.start("")
    # The controllers do not run, so no pod starts.
    for delay_ms, expected in (
        (0, "Waking"),
        (0, "Waking"),
        (300_000, "Waking"),
        (301_000, "QuorumLost"),
    ):
        world.controllers.now_ms += delay_ms
        await reconcile(KEY)
        phase = world.cluster()["status"]["phase"]
        assert {phase, condition(world, "Ready")["reason"], world.plan()["reason"]} == {expected}
    await world.settle("")
