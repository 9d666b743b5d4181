"""Tests of installing a snapshot fetched from another member.

A member installs a snapshot when the Raft core requests one, or when its own state has diverged and needs repair.
"""

import asyncio
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.unit.server.ensemble.fakes import (
    FakeCore,
    FakeLogWriter,
    ManualLoop,
    RecordingLinks,
)

from harness.memory_nodes import FakeClock
from raftkeeper.raft import SnapshotMeta as CoreMeta
from raftkeeper.server.basics import limits
from raftkeeper.server.ensemble.snapshot_installer import SnapshotInstaller, SnapshotsInThread
from raftkeeper.storage import DataFault, SnapshotMeta, StorageFull

MAJORITY = frozenset({2, 3})


def meta_of(index: int) -> SnapshotMeta:
    core = FakeCore()
    return SnapshotMeta(index, 1, 5, core.membership.encode(), b"c" * 16, installed=True)


class Fixture:
    """A snapshot installer under test. The fixture also stands in for all of the installer's dependencies."""

    def __init__(self) -> None:
        self.core = FakeCore()
        self.writer = FakeLogWriter()
        self.clock = FakeClock()
        self.links = RecordingLinks()
        self.loop = ManualLoop()
        self.on_kept: Callable[[BaseException | None], None]
        self.suspended: list[str] = []
        self.loaded: list[SnapshotMeta] = []
        self.kept: list[SnapshotMeta] = []
        self.calls: list[str] = []
        self.queued: list[tuple[int, int]] = []
        self.is_blocked = False
        self.connected = 0
        self.checks = 1
        self.installer = SnapshotInstaller(
            self,  # type: ignore[arg-type]
            clients=self,  # type: ignore[arg-type]
            applier=self,  # type: ignore[arg-type]
            engine=self,  # type: ignore[arg-type]
            core=self.core,  # type: ignore[arg-type]
            writer=self.writer,  # type: ignore[arg-type]
            clock=self.clock,
            loop=self.loop,
            links=self.links,
            snapshots=self,
            suspend=self.suspended.append,
        )

    def apply_up_to(self, index: int) -> None:
        """Mark everything up to `index` as committed, durable and applied."""
        self.core.commit_index = self.core.applying_index = self.core.applied_index = index

    def install(self, index: int) -> None:
        """Simulate the core fetching and installing a snapshot at `index`."""
        self.installer.on_core_fetch()
        self.installer.on_snapshot(meta_of(index))
        self.take_ready()

    def take_ready(self) -> tuple[int, int]:
        """Process the Raft `Ready` that installs the last snapshot passed to the core."""
        offered: CoreMeta = self.core.restores[-1]
        return self.installer.install(offered)

    def run(self, turns: int) -> None:
        for _ in range(turns):
            callback, arguments = self.loop.soon.popleft()
            callback(*arguments)

    # Methods that fake the driver

    def guarded(self, step: Callable[..., object], *arguments: object) -> None:
        step(*arguments)

    def schedule(self) -> None:
        self.calls.append("ready")

    # Methods that fake the apply queue

    def block(self, *, blocked: bool) -> None:
        self.is_blocked = blocked

    def clear(self) -> None:
        self.queued.clear()

    def put_first(self, first: int, last: int) -> None:
        self.queued.insert(0, (first, last))

    # Methods that fake the snapshot store

    def keep_only(
        self, meta: SnapshotMeta, on_done: Callable[[BaseException | None], None]
    ) -> None:
        self.kept.append(meta)
        self.on_kept = on_done

    def read(self, meta: SnapshotMeta) -> Iterator[bytes]:
        self.loaded.append(meta)
        return (b"%d.%d" % (meta.index, number) for number in range(3))

    # Methods that fake the engine

    def restore_begin(self) -> None:
        assert not self.connected, "clients must be disconnected before a restore"
        assert self.is_blocked, "the apply queue must be blocked before a restore"
        self.calls.append("begin")

    def restore_chunk(self, data: bytes) -> None:
        self.clock.us += limits.RESTORE_SLICE_US
        self.calls.append(data.decode())

    def restore_step(self, znodes: int) -> bool:
        self.clock.us += limits.RESTORE_SLICE_US
        self.checks -= 1
        self.calls.append("check")
        return self.checks > 0

    def restore_end(self) -> None:
        assert self.checks == 0, "all restore steps must run before restore_end"
        self.calls.append("end")


def test_fetched_snapshot_is_loaded_only_after_raft_accepts_it() -> None:
    fixture = Fixture()
    fixture.queued = [(5, 10)]
    fixture.installer.on_core_fetch()
    fixture.installer.on_snapshot(meta_of(50))
    assert [(meta.index, meta.term) for meta in fixture.core.restores] == [(50, 1)]
    assert (fixture.suspended, fixture.loaded) == ([], [])
    assert fixture.take_ready() == (50, 1)
    assert (len(fixture.suspended), fixture.loaded, fixture.queued) == (1, [meta_of(50)], [])


def test_installing_a_snapshot_that_was_not_fetched_is_fatal() -> None:
    fixture = Fixture()
    with pytest.raises(RuntimeError, match="none has been downloaded"):
        fixture.installer.install(CoreMeta(50, 1, fixture.core.membership, 1))


def test_entries_are_reapplied_after_divergence_repair() -> None:
    fixture = Fixture()
    fixture.installer.on_mismatch(MAJORITY)
    fixture.apply_up_to(60)
    fixture.installer.on_snapshot(meta_of(50))
    fixture.on_kept(None)
    assert fixture.is_blocked
    fixture.loop.run()
    assert (fixture.queued, fixture.is_blocked, fixture.calls[-1]) == ([(51, 60)], False, "ready")


def test_failed_snapshot_fetch_is_reported_to_the_raft_core_without_a_second_backoff() -> None:
    fixture = Fixture()
    fixture.installer.on_core_fetch()
    fixture.installer.on_snapshot(None)
    assert fixture.core.failed_fetches == 1


def test_diverged_member_fetches_a_snapshot_from_the_leader() -> None:
    fixture = Fixture()
    fixture.core.follow(3, 1)
    fixture.installer.on_mismatch(MAJORITY)
    fixture.installer.on_mismatch(MAJORITY)
    assert (len(fixture.suspended), fixture.links.fetches) == (1, [3])
    assert "members 2, 3" in fixture.installer.diverged


def test_divergence_repair_removes_local_snapshots() -> None:
    fixture = Fixture()
    fixture.installer.on_mismatch(MAJORITY)
    fixture.apply_up_to(60)
    reloads: list[SnapshotMeta] = []
    fixture.installer.on_replace = reloads.append
    fixture.installer.on_snapshot(meta_of(50))
    assert (fixture.kept, reloads, fixture.loaded) == ([meta_of(50)], [meta_of(50)], [])
    fixture.clock.us += int(limits.SNAPSHOT_FETCH_RETRY_S * 1_000_000)
    fixture.installer.tick()
    assert len(fixture.links.fetches) == 1
    fixture.on_kept(None)
    assert fixture.loaded == [meta_of(50)]
    assert fixture.installer.diverged
    fixture.loop.run()
    assert fixture.installer.diverged == ""


def test_newer_raft_snapshot_supersedes_divergence_repair() -> None:
    fixture = Fixture()
    fixture.installer.on_mismatch(MAJORITY)
    fixture.apply_up_to(60)
    fixture.installer.on_snapshot(meta_of(50))
    fixture.installer.on_core_fetch()
    fixture.installer.on_snapshot(meta_of(90))
    fixture.on_kept(None)
    assert fixture.kept == [meta_of(50), meta_of(90)]
    fixture.on_kept(None)
    assert fixture.loaded == []
    fixture.take_ready()
    assert fixture.loaded == [meta_of(90)]


def test_failure_to_remove_diverged_snapshots_is_fatal() -> None:
    fixture = Fixture()
    fixture.installer.on_mismatch(MAJORITY)
    fixture.apply_up_to(60)
    fixture.installer.on_snapshot(meta_of(50))
    with pytest.raises(OSError, match="no"):
        fixture.on_kept(OSError("no"))
    assert fixture.loaded == []


def test_snapshot_older_than_log_start_is_not_loaded() -> None:
    fixture = Fixture()
    fixture.installer.on_mismatch(MAJORITY)
    fixture.apply_up_to(60)
    fixture.writer.first_index = 55
    fixture.installer.on_snapshot(meta_of(50))
    assert fixture.loaded == fixture.kept == []


def test_failed_divergence_repair_is_retried_after_a_delay() -> None:
    fixture = Fixture()
    fixture.installer.on_mismatch(MAJORITY)
    fixture.installer.on_snapshot(None)
    fixture.installer.tick()
    assert len(fixture.links.fetches) == 1
    fixture.clock.us += int(limits.SNAPSHOT_FETCH_RETRY_S * 1_000_000)
    fixture.installer.tick()
    assert len(fixture.links.fetches) == 2


def test_raft_snapshot_fetch_cancels_divergence_repair() -> None:
    fixture = Fixture()
    fixture.installer.on_mismatch(MAJORITY)
    fixture.installer.on_core_fetch()
    assert fixture.links.cancelled == 1
    fixture.installer.on_snapshot(meta_of(50))
    assert fixture.core.restores == []
    fixture.on_kept(None)
    assert (len(fixture.core.restores), fixture.kept) == (1, [meta_of(50)])
    assert fixture.loaded == []


def test_repair_snapshot_beyond_commit_index_is_installed_by_raft() -> None:
    fixture = Fixture()
    fixture.installer.on_mismatch(MAJORITY)
    fixture.installer.on_snapshot(meta_of(50))
    fixture.on_kept(None)
    assert [meta.index for meta in fixture.core.restores] == [50]
    assert fixture.loaded == []
    fixture.take_ready()
    assert fixture.loaded == [meta_of(50)]


def test_repair_snapshot_is_not_loaded_until_the_log_catches_up_to_it() -> None:
    fixture = Fixture()
    fixture.core.needs_snapshot = False
    fixture.installer.on_mismatch(MAJORITY)
    fixture.installer.on_snapshot(meta_of(50))
    fixture.on_kept(None)
    fixture.core.commit_index = 50  # as the real `install_snapshot` would do
    for applying in (10, 49):
        fixture.core.applying_index = applying
        fixture.installer.tick()
    assert fixture.loaded == []
    assert len(fixture.core.restores) == 1
    fixture.core.applying_index = 50
    fixture.installer.tick()
    assert fixture.loaded == [meta_of(50)]


def test_snapshot_fetch_completes_even_if_the_log_catches_up() -> None:
    """The Raft core runs one fetch at a time, so an unfinished fetch would block all later ones."""
    fixture = Fixture()
    fixture.core.needs_snapshot = False
    fixture.installer.on_mismatch(MAJORITY)
    fixture.installer.on_core_fetch()
    fixture.installer.on_snapshot(meta_of(50))
    fixture.apply_up_to(60)
    fixture.on_kept(None)
    assert [meta.index for meta in fixture.core.restores] == [50]
    assert fixture.loaded == [meta_of(50)]


def test_no_fetch_starts_while_a_snapshot_is_loading() -> None:
    fixture = Fixture()
    fixture.apply_up_to(60)
    fixture.installer.on_mismatch(MAJORITY)
    fixture.installer.on_snapshot(meta_of(50))
    fixture.on_kept(None)
    fixture.clock.us += 100 * int(limits.SNAPSHOT_FETCH_RETRY_S * 1_000_000)
    fixture.installer.tick()
    assert len(fixture.links.fetches) == 1


def test_snapshot_requested_for_repair_is_contiguous_with_the_log() -> None:
    fixture = Fixture()
    fixture.apply_up_to(60)
    fixture.writer.first_index = 55
    fixture.installer.on_mismatch(MAJORITY)
    assert fixture.links.covered == [54]


class FakeMarker:
    """A fake of the marker file that records a state divergence. It can simulate a full disk."""

    def __init__(self, diverged: DataFault | None = None) -> None:
        self.diverged = diverged
        self.is_full = False

    def mark_diverged(self, fault: DataFault) -> None:
        if self.is_full:
            raise StorageFull(Path("/data"), "no space", "Free some disk space")
        self.diverged = fault

    def clear_diverged(self) -> None:
        self.diverged = None


def test_divergence_marker_lasts_until_repair_completes() -> None:
    fixture, marker = Fixture(), FakeMarker()
    fixture.installer.load_faults(marker)
    fixture.apply_up_to(60)
    fixture.installer.on_mismatch(MAJORITY)
    assert marker.diverged == DataFault(fixture.installer.diverged, (2, 3))
    fixture.installer.on_snapshot(meta_of(50))
    fixture.on_kept(None)
    assert marker.diverged is not None
    fixture.loop.run()
    assert marker.diverged is None


def test_divergence_marker_write_is_retried_on_a_full_disk() -> None:
    fixture, marker = Fixture(), FakeMarker()
    fixture.installer.load_faults(marker)
    marker.is_full = True
    fixture.installer.on_mismatch(MAJORITY)
    assert (len(fixture.suspended), marker.diverged) == (1, None)
    marker.is_full = False
    fixture.installer.tick()
    assert marker.diverged is not None


def test_divergence_repair_resumes_after_restart() -> None:
    for majority, expected in (((2, 3), [2]), ((8, 9), [3])):
        fixture = Fixture()
        fixture.core.leader_id = 3 if majority == (8, 9) else 0
        fixture.installer.load_faults(FakeMarker(DataFault("it differs", majority)))
        assert fixture.installer.diverged == "it differs"
        fixture.installer.tick()
        assert fixture.links.fetches == expected


def test_repair_keeps_the_old_snapshots_until_the_log_has_reached_the_new_one() -> None:
    fixture = Fixture()
    fixture.apply_up_to(50)
    fixture.core.persisted_index = 49
    fixture.installer.on_mismatch(MAJORITY)
    fixture.installer.on_snapshot(meta_of(50))
    assert fixture.kept == []
    fixture.core.persisted_index = 50
    fixture.installer.tick()
    assert fixture.kept == [meta_of(50)]


def test_restore_waits_for_clients_to_disconnect() -> None:
    fixture = Fixture()
    fixture.connected = 1
    fixture.install(50)
    fixture.run(5)
    assert "begin" not in fixture.calls
    assert fixture.installer.is_replacing
    fixture.connected = 0
    fixture.loop.run()
    assert fixture.calls == ["begin", "50.0", "50.1", "50.2", "check", "end", "ready"]
    assert not fixture.installer.is_replacing


def test_snapshot_loading_yields_to_the_event_loop() -> None:
    fixture = Fixture()
    fixture.install(50)
    fixture.run(1)
    assert fixture.calls[-1] == "50.0"
    fixture.run(1)
    assert fixture.calls[-1] == "50.1"


def test_snapshot_verification_yields_to_the_event_loop() -> None:
    fixture = Fixture()
    fixture.checks = 3
    fixture.install(50)
    fixture.run(4)
    assert fixture.calls[-1] == "check"
    assert fixture.installer.is_replacing
    fixture.run(1)
    assert fixture.calls[-2:] == ["check", "check"]
    fixture.run(1)
    assert fixture.calls[-3:] == ["check", "end", "ready"]
    assert not fixture.installer.is_replacing


def test_newer_snapshot_replaces_the_one_being_loaded() -> None:
    fixture = Fixture()
    fixture.install(50)
    fixture.run(2)
    fixture.install(70)
    fixture.loop.run()
    assert fixture.calls[-7:] == ["begin", "70.0", "70.1", "70.2", "check", "end", "ready"]
    assert fixture.calls.count("ready") == 1


def test_newer_snapshot_aborts_the_current_load() -> None:
    fixture = Fixture()
    fixture.install(50)
    fixture.installer.on_core_fetch()
    fixture.installer.on_snapshot(meta_of(70))
    fixture.loop.run()
    assert "end" not in fixture.calls
    assert fixture.installer.is_replacing
    fixture.take_ready()
    fixture.loop.run()
    assert fixture.calls[-2:] == ["end", "ready"]


class Store:
    """A fake snapshot store that records which thread calls it."""

    def __init__(self, error: Exception | None = None) -> None:
        self.error = error
        self.threads: list[int] = []

    def keep_only(self, meta: SnapshotMeta) -> None:
        self.threads.append(threading.get_ident())
        if self.error is not None:
            raise self.error


async def _keep_only(store: Any) -> BaseException | None:
    result: asyncio.Future[BaseException | None] = asyncio.get_running_loop().create_future()
    SnapshotsInThread(store).keep_only(meta_of(50), result.set_result)
    async with asyncio.timeout(10):
        return await result


async def test_snapshot_cleanup_runs_in_a_worker_thread() -> None:
    store = Store()
    assert await _keep_only(store) is None
    assert store.threads != [threading.get_ident()]
    assert len(store.threads) == 1


async def test_snapshot_cleanup_error_is_passed_to_the_callback() -> None:
    error = OSError("no")
    assert await _keep_only(Store(error)) is error
