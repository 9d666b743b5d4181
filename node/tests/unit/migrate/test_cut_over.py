"""Claims about the cut-over and what comes after it, between servers in this process."""

import asyncio
from collections.abc import Sequence

import pytest
from tests.unit.migrate.old_server import OldServer, begun, create, read, write

from raftkeeper.migrate.findings import Findings
from raftkeeper.migrate.ledger import Ledger
from raftkeeper.migrate.migration import Migration, Plan
from raftkeeper.migrate.session import Reply
from raftkeeper.migrate.tree_copy import TreeCopy
from raftkeeper.tools.tree_walk import EngineClient


async def test_a_source_that_is_switched_off_too_early_is_no_reason_to_resume(
    source: OldServer, target: OldServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """That would delete what the new clients have written since."""
    monkeypatch.setattr("raftkeeper.migrate.migration.REACH_S", 0.1)
    said = []

    def tell(line: str) -> None:
        said.append(line)
        if "writers may start at the target" in line:
            source.stop()

    plan = Plan(source.server, target.server, cuts_over=True)
    outcome = await Migration(plan, tell).run()
    assert said[-1].startswith(f"cannot reach {source.server.addresses}")
    assert "--resume" not in said[-1]
    assert not outcome.is_done
    assert "cut over; the last reading of the source is not finished" in outcome.as_text()


async def test_the_last_look_at_a_source_without_watches_may_take_long(
    source: OldServer, target: OldServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only what changes after it shows that writers go on."""
    monkeypatch.setattr("raftkeeper.migrate.migration.WRITERS_END_S", 0.2)

    def tell(line: str) -> None:
        source.delay_s = 0.0
        if "changes are followed" in line:
            source.delay_s = 0.3
            migration.changes.cut_over()

    migration = Migration(Plan(source.server, target.server), tell)
    outcome = await migration.run()
    assert outcome.is_done
    assert outcome.verdict is not None
    assert outcome.verdict.pause_ms > 200


@pytest.mark.parametrize(("lost", "told"), [(1, False), (2, True)])
async def test_one_lost_connection_does_not_mean_that_there_are_no_watches(
    source: OldServer, target: OldServer, *, lost: int, told: bool
) -> None:
    """It may have ended for another reason than the request."""
    answers = iter([False] * lost + [True])
    source.watches = lambda: next(answers)
    said: list[str] = []
    plan = Plan(source.server, target.server, cuts_over=True)
    assert (await Migration(plan, said.append).run()).is_done
    assert any("no recursive watches" in line for line in said) == told


class RacedClient(EngineClient):
    """Another client writes just before one of our requests."""

    at = -1
    """Before which of them."""

    def ask(self, requests: Sequence[bytes]) -> "asyncio.Future[list[Reply]]":
        if self.at == 0:
            write(self, "/a", b"theirs")
        self.at -= 1
        return super().ask(requests)


@pytest.mark.parametrize("at", range(5))
async def test_a_late_change_never_replaces_what_a_new_client_writes(at: int) -> None:
    """Whenever it writes."""
    source, target = EngineClient(begun()), RacedClient(begun())
    create(source, "/a", b"1")
    ledger, findings = Ledger(), Findings()
    await TreeCopy(source, target, ledger, findings).copy_below("/", 0)
    write(source, "/a", b"late")
    target.at = at
    touched = await TreeCopy(source, target, ledger, findings, deletes=False).follow_late(["/a"])
    if target.at >= 0:  # it comes after all of our requests
        write(target, "/a", b"theirs")
    else:
        assert touched or "/a" in findings.unwritten
    assert read(target, "/a") == b"theirs"


async def test_a_late_end_of_an_ephemeral_znode_is_no_change() -> None:
    """Its old client was killed, and the new one has the same path by now."""
    source, target = EngineClient(begun()), EngineClient(begun())
    create(target, "/member", b"new")
    copy = TreeCopy(source, target, Ledger(), Findings(), deletes=False)
    assert await copy.follow_late(["/member"]) == []
    assert read(target, "/member") == b"new"
