"""Claims about the cut-over and what comes after it, between servers in this process."""

import asyncio
from collections.abc import Sequence

import pytest
from tests.unit.migration.live.old_server import TOKEN, OldServer, begun, create, read, write

from raftkeeper.backup.local_engine import EngineClient
from raftkeeper.client import wire
from raftkeeper.client.session import Reply
from raftkeeper.migration.live.findings import Findings
from raftkeeper.migration.live.importer import Importer
from raftkeeper.migration.live.ledger import Ledger
from raftkeeper.migration.live.migration import Migration, Plan
from raftkeeper.migration.live.reading import TreeReader
from raftkeeper.migration.live.tree_copy import TreeCopy


async def test_a_source_that_is_switched_off_too_early_is_no_reason_to_resume(
    source: OldServer, target: OldServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """That would delete what the new clients have written since."""
    monkeypatch.setattr("raftkeeper.migration.live.migration.REACH_S", 0.1)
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
    monkeypatch.setattr("raftkeeper.migration.live.migration.WRITERS_END_S", 0.2)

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


async def tree_copy(source: EngineClient, target: EngineClient) -> TreeCopy:
    assert target.call(wire.auth_request("token", TOKEN)).error == wire.OK
    importer = await Importer.begin(target, source.zxid)
    return TreeCopy(TreeReader(source), importer, "/", ledger=Ledger(), findings=Findings())


@pytest.mark.parametrize("at", range(2))
async def test_a_late_change_never_replaces_what_a_new_client_writes(at: int) -> None:
    """Whenever it writes."""
    source, target = EngineClient(begun()), RacedClient(begun())
    create(source, "/a", b"1")
    copy = await tree_copy(source, target)
    await copy.copy_all(0)
    write(source, "/a", b"late")
    target.at = at
    conflicts = await copy.follow_late(["/a"])
    if target.at >= 0:  # it comes after all of our requests
        assert (conflicts, read(target, "/a")) == ([], b"late")
    else:
        assert (conflicts, read(target, "/a")) == (["/a"], b"theirs")


async def test_late_change_keeps_the_counter_that_new_clients_advanced() -> None:
    """New children are not a conflict, and their numbers are not used again."""
    source, target = EngineClient(begun()), EngineClient(begun())
    create(source, "/a", b"1")
    copy = await tree_copy(source, target)
    await copy.copy_all(0)
    write(source, "/a", b"late")
    create(target, "/a/new", b"")
    assert await copy.follow_late(["/a"]) == []
    stat = wire.parse_stat(target.call(wire.read_request(wire.EXISTS, "/a")).body)
    assert (read(target, "/a"), stat.version, stat.cversion) == (b"late", 1, 1)


async def test_a_late_end_of_an_ephemeral_znode_is_no_change() -> None:
    """Its old client was killed, and the new one has the same path by now."""
    source, target = EngineClient(begun()), EngineClient(begun())
    create(target, "/member", b"new")
    assert await (await tree_copy(source, target)).follow_late(["/member"]) == []
    assert read(target, "/member") == b"new"
