"""Tests for the cutover and the final verification."""

import asyncio
from collections.abc import Sequence
from typing import Any

import pytest
from tests.unit.migration.fake_server import (
    TOKEN,
    FakeServer,
    bootstrapped_engine,
    create,
    read,
    write,
)

from raftkeeper.backup.local_engine import EngineClient
from raftkeeper.client.session import Reply
from raftkeeper.migration.znode_copy.phases import CUTOVER_TIMEOUT_S, MigrationOptions, ZnodeCopy
from raftkeeper.protocol import wire
from raftkeeper.transfer.findings import Findings
from raftkeeper.transfer.importer import Importer
from raftkeeper.transfer.ledger import Ledger
from raftkeeper.transfer.reading import TreeReader
from raftkeeper.transfer.tree_copy import TreeCopy


async def test_resume_is_not_suggested_if_the_source_stops_after_cutover(
    source: FakeServer, target: FakeServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Resuming the migration would delete data that clients have written to the target since the cutover."""
    monkeypatch.setattr("raftkeeper.migration.znode_copy.phases.RECONNECT_TIMEOUT_S", 0.1)
    messages = []

    def notify(line: str) -> None:
        messages.append(line)
        if "writers may start on the target" in line:
            source.stop()

    plan = MigrationOptions(source.server, target.server, cutover=True)
    outcome = await ZnodeCopy(plan, notify).run()
    assert messages[-1].startswith(f"cannot reach {source.server.addresses}")
    assert "--resume" not in messages[-1]
    assert not outcome.is_done
    assert "the cutover finished, but the final source scan did not" in outcome.as_text()


async def test_slow_final_scan_does_not_count_against_cutover_deadline(
    source: FakeServer, target: FakeServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    loop, scan, skipped_s = asyncio.get_running_loop(), ZnodeCopy._scan, 0.0

    async def slow_scan(*arguments: Any) -> None:
        nonlocal skipped_s
        await scan(*arguments)
        if migration.changes.writers_stopped:
            skipped_s += 2 * CUTOVER_TIMEOUT_S

    def notify(line: str) -> None:
        if "following changes" in line:
            migration.changes.cut_over()

    monkeypatch.setattr(ZnodeCopy, "_scan", slow_scan)
    monkeypatch.setattr(
        "raftkeeper.migration.znode_copy.phases._now_s", lambda: loop.time() + skipped_s
    )
    migration = ZnodeCopy(MigrationOptions(source.server, target.server), notify)
    outcome = await migration.run()
    assert outcome.is_done
    assert outcome.cutover is not None
    assert outcome.cutover.pause_ms > CUTOVER_TIMEOUT_S * 1000


@pytest.mark.parametrize(("losses", "warned"), [(1, False), (2, True)])
async def test_recursive_watch_support_is_probed_at_most_twice(
    source: FakeServer, target: FakeServer, *, losses: int, warned: bool
) -> None:
    supported = iter([False] * losses + [True])
    source.watches = lambda: next(supported)
    messages: list[str] = []
    plan = MigrationOptions(source.server, target.server, cutover=True)
    assert (await ZnodeCopy(plan, messages.append).run()).is_done
    assert any("does not support recursive watches" in line for line in messages) == warned


class RacedClient(EngineClient):
    """An engine client that simulates a race: it writes to `/a` just before a chosen batch of requests."""

    at = -1
    """The number of request batches to send before the competing write."""

    def send_batch(self, requests: Sequence[bytes]) -> asyncio.Future[list[Reply]]:
        if self.at == 0:
            write(self, "/a", b"theirs")
        self.at -= 1
        return super().send_batch(requests)


async def tree_copy(source: EngineClient, target: EngineClient) -> TreeCopy:
    assert target.call(wire.auth_request("token", TOKEN)).error == wire.OK
    importer = await Importer.begin(target, source.zxid)
    return TreeCopy(TreeReader(source), importer, "/", ledger=Ledger(), findings=Findings())


@pytest.mark.parametrize("at", range(2))
async def test_source_change_after_cutover_never_overwrites_a_target_write(
    at: int,
) -> None:
    source, target = EngineClient(bootstrapped_engine()), RacedClient(bootstrapped_engine())
    create(source, "/a", b"1")
    copy = await tree_copy(source, target)
    await copy.copy_all(0)
    write(source, "/a", b"late")
    target.at = at
    conflicts = await copy.follow_late(["/a"])
    if target.at >= 0:  # the copy finished before the competing write was due
        assert (conflicts, read(target, "/a")) == ([], b"late")
    else:
        assert (conflicts, read(target, "/a")) == (["/a"], b"theirs")


async def test_source_change_after_cutover_preserves_the_cversion_on_the_target() -> None:
    source, target = EngineClient(bootstrapped_engine()), EngineClient(bootstrapped_engine())
    create(source, "/a", b"1")
    copy = await tree_copy(source, target)
    await copy.copy_all(0)
    write(source, "/a", b"late")
    create(target, "/a/new", b"")
    assert await copy.follow_late(["/a"]) == []
    stat = wire.parse_stat(target.call(wire.read_request(wire.EXISTS, "/a")).body)
    assert (read(target, "/a"), stat.version, stat.cversion) == (b"late", 1, 1)


async def test_ephemeral_deletion_after_cutover_is_not_copied() -> None:
    """A client creates `/member` on the target, and then the old ephemeral `/member` expires on the source.

    The new znode on the target must not be deleted.
    """
    source, target = EngineClient(bootstrapped_engine()), EngineClient(bootstrapped_engine())
    create(target, "/member", b"new")
    assert await (await tree_copy(source, target)).follow_late(["/member"]) == []
    assert read(target, "/member") == b"new"


async def test_write_after_a_refused_request_is_copied(
    source: FakeServer, target: FakeServer
) -> None:
    """The source has no recursive watches, and the scan that preceded the refusal is no longer the final one."""
    requests = 0
    at_release: list[bytes] = []

    def write_and_ask_again() -> None:
        write(source.client, "/a", b"after the refusal")
        migration.cut_over()

    async def permits(*, is_requested: bool) -> bool:
        nonlocal requests
        requests += is_requested
        if is_requested and requests == 1:
            asyncio.get_running_loop().call_soon(write_and_ask_again)
            return False
        return is_requested

    def notify(line: str) -> None:
        if "writers may start on the target" in line:
            at_release.append(read(target.client, "/a"))

    migration = ZnodeCopy(MigrationOptions(source.server, target.server, cutover=True), notify)
    assert (await migration.run(permits=permits)).is_done
    assert at_release == [b"after the refusal"]
