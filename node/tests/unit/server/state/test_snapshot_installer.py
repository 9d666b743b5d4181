"""Another member's snapshot takes the place of a state: for the core, or to heal one that a majority contradicts."""

import asyncio
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.unit.server.ensemble.stand_ins import (
    HandLoop,
    RecordingLinks,
    StandInCore,
    StandInWriter,
)

from harness.memory_nodes import FakeClock
from raftkeeper.raft import SnapshotMeta as CoreMeta
from raftkeeper.server import limits
from raftkeeper.server.state.snapshot_installer import SnapshotInstaller, SnapshotsInThread
from raftkeeper.storage import DataFault, SnapshotMeta, StorageFull

RIGHT = frozenset({2, 3})


def meta_of(index: int) -> SnapshotMeta:
    core = StandInCore()
    return SnapshotMeta(index, 1, 5, core.membership.encode(), b"c" * 16, installed=True)


class Bench:
    """An installer, and all that it works on: driver, apply queue, clients, snapshots and engine."""

    def __init__(self) -> None:
        self.core = StandInCore()
        self.writer = StandInWriter()
        self.clock = FakeClock()
        self.links = RecordingLinks()
        self.loop = HandLoop()
        self.on_kept: Callable[[BaseException | None], None]
        self.suspended: list[str] = []
        self.loaded: list[SnapshotMeta] = []
        self.kept: list[SnapshotMeta] = []
        self.said: list[str] = []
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

    def hand_over(self, index: int) -> None:
        """The core has everything up to here, committed and durable, and it is applied."""
        self.core.commit_index = self.core.applying_index = self.core.applied_index = index

    def install(self, index: int) -> None:
        """The core has asked for a snapshot, gets this one, and gives up its log for it."""
        self.installer.on_core_fetch()
        self.installer.on_snapshot(meta_of(index))
        self.take_ready()

    def take_ready(self) -> tuple[int, int]:
        """The driver finds in the core's Ready what the core was offered last."""
        offered: CoreMeta = self.core.restores[-1]
        return self.installer.install(offered)

    def run(self, turns: int) -> None:
        for _ in range(turns):
            callback, arguments = self.loop.soon.popleft()
            callback(*arguments)

    # -- the driver

    def guarded(self, step: Callable[..., object], *arguments: object) -> None:
        step(*arguments)

    def schedule(self) -> None:
        self.said.append("ready")

    # -- its apply queue

    def block(self, *, blocked: bool) -> None:
        self.is_blocked = blocked

    def clear(self) -> None:
        self.queued.clear()

    def put_first(self, first: int, last: int) -> None:
        self.queued.insert(0, (first, last))

    # -- snapshots on disk

    def keep_only(
        self, meta: SnapshotMeta, on_done: Callable[[BaseException | None], None]
    ) -> None:
        self.kept.append(meta)
        self.on_kept = on_done

    def read(self, meta: SnapshotMeta) -> Iterator[bytes]:
        self.loaded.append(meta)
        return (b"%d.%d" % (meta.index, number) for number in range(3))

    # -- the engine

    def restore_begin(self) -> None:
        assert not self.connected, "no client is connected to a state that goes away"
        assert self.is_blocked, "no entry is applied to it either"
        self.said.append("begin")

    def restore_chunk(self, data: bytes) -> None:
        self.clock.us += limits.RESTORE_SLICE_US
        self.said.append(data.decode())

    def restore_step(self, znodes: int) -> bool:
        self.clock.us += limits.RESTORE_SLICE_US
        self.checks -= 1
        self.said.append("check")
        return self.checks > 0

    def restore_end(self) -> None:
        assert self.checks == 0, "nothing is left to be done at once"
        self.said.append("end")


def test_core_gets_the_snapshot_it_asked_for() -> None:
    """Durable by then. The engine loads it when the core's Ready says that its log is given up."""
    bench = Bench()
    bench.queued = [(5, 10)]
    bench.installer.on_core_fetch()
    bench.installer.on_snapshot(meta_of(50))
    assert [(meta.index, meta.term) for meta in bench.core.restores] == [(50, 1)]
    assert (bench.suspended, bench.loaded) == ([], [])
    assert bench.take_ready() == (50, 1)
    assert (len(bench.suspended), bench.loaded, bench.queued) == (1, [meta_of(50)], [])


def test_install_that_nobody_has_fetched_ends_the_node() -> None:
    """The core would be ahead of the engine."""
    bench = Bench()
    with pytest.raises(RuntimeError, match="nobody has fetched"):
        bench.installer.install(CoreMeta(50, 1, bench.core.membership, 1))


def test_log_behind_the_snapshot_is_applied_next() -> None:
    """A state that heals may be older than what this member had applied."""
    bench = Bench()
    bench.installer.on_mismatch(RIGHT)
    bench.hand_over(60)
    bench.installer.on_snapshot(meta_of(50))
    bench.on_kept(None)
    assert bench.is_blocked
    bench.loop.run()
    assert (bench.queued, bench.is_blocked, bench.said[-1]) == ([(51, 60)], False, "ready")


def test_failed_fetch_is_told_to_the_core_after_a_pause() -> None:
    """It takes the next offer, and these come with every heartbeat; snapshots are big."""
    bench = Bench()
    bench.installer.on_core_fetch()
    bench.installer.on_snapshot(None)
    assert bench.core.failed_fetches == 0
    assert bench.loop.delays == [limits.HEAL_RETRY_S]
    bench.loop.run()
    assert bench.core.failed_fetches == 1


def test_wrong_member_stops_serving_and_fetches_from_a_right_one() -> None:
    """From the leader, if it is one of them."""
    bench = Bench()
    bench.core.follow(3, 1)
    bench.installer.on_mismatch(RIGHT)
    bench.installer.on_mismatch(RIGHT)
    assert (len(bench.suspended), bench.links.fetches) == (1, [3])
    assert "[2, 3]" in bench.installer.diverged


def test_healed_member_keeps_no_snapshot_of_its_own() -> None:
    """They may be as wrong as its state was; a start must not find them."""
    bench = Bench()
    bench.installer.on_mismatch(RIGHT)
    bench.hand_over(60)
    reloads: list[SnapshotMeta] = []
    bench.installer.on_replace = reloads.append
    bench.installer.on_snapshot(meta_of(50))
    assert (bench.kept, reloads, bench.loaded) == ([meta_of(50)], [meta_of(50)], [])
    bench.clock.us += int(limits.HEAL_RETRY_S * 1_000_000)
    bench.installer.tick()
    assert len(bench.links.fetches) == 1
    bench.on_kept(None)
    assert bench.loaded == [meta_of(50)]
    assert bench.installer.diverged
    bench.loop.run()
    assert bench.installer.diverged == ""


def test_snapshot_of_the_core_is_not_replaced_by_an_older_one_that_heals() -> None:
    """It came while the others were being removed, and heals as well."""
    bench = Bench()
    bench.installer.on_mismatch(RIGHT)
    bench.hand_over(60)
    bench.installer.on_snapshot(meta_of(50))
    bench.installer.on_core_fetch()
    bench.installer.on_snapshot(meta_of(90))
    bench.on_kept(None)
    assert bench.kept == [meta_of(50), meta_of(90)]
    bench.on_kept(None)
    assert bench.loaded == []
    bench.take_ready()
    assert bench.loaded == [meta_of(90)]


def test_snapshots_that_cannot_be_removed_end_the_node() -> None:
    """A start might take one of them for right."""
    bench = Bench()
    bench.installer.on_mismatch(RIGHT)
    bench.hand_over(60)
    bench.installer.on_snapshot(meta_of(50))
    with pytest.raises(OSError, match="no"):
        bench.on_kept(OSError("no"))
    assert bench.loaded == []


def test_snapshot_that_the_log_does_not_follow_is_not_loaded() -> None:
    """The entries between would be missing for ever."""
    bench = Bench()
    bench.installer.on_mismatch(RIGHT)
    bench.hand_over(60)
    bench.writer.first_index = 55
    bench.installer.on_snapshot(meta_of(50))
    assert bench.loaded == bench.kept == []


def test_failed_healing_is_tried_again_later() -> None:
    """Not in a hurry: snapshots are big."""
    bench = Bench()
    bench.installer.on_mismatch(RIGHT)
    bench.installer.on_snapshot(None)
    bench.installer.tick()
    assert len(bench.links.fetches) == 1
    bench.clock.us += int(limits.HEAL_RETRY_S * 1_000_000)
    bench.installer.tick()
    assert len(bench.links.fetches) == 2


def test_cores_fetch_takes_the_place_of_healing() -> None:
    """It replaces the state too; the answer to the other must not be taken for it. And no snapshot of
    the wrong state is left beside it.
    """
    bench = Bench()
    bench.installer.on_mismatch(RIGHT)
    bench.installer.on_core_fetch()
    assert bench.links.cancelled == 1
    bench.installer.on_snapshot(meta_of(50))
    assert bench.core.restores == []
    bench.on_kept(None)
    assert (len(bench.core.restores), bench.kept) == (1, [meta_of(50)])
    assert bench.loaded == []


def test_snapshot_ahead_of_the_commit_goes_through_the_core() -> None:
    """An engine that is ahead of the core would be handed entries that it has already."""
    bench = Bench()
    bench.installer.on_mismatch(RIGHT)
    bench.installer.on_snapshot(meta_of(50))
    bench.on_kept(None)
    assert [meta.index for meta in bench.core.restores] == [50]
    assert bench.loaded == []
    bench.take_ready()
    assert bench.loaded == [meta_of(50)]


def test_snapshot_ahead_of_what_was_handed_over_waits_for_it() -> None:
    """The log has its last entry, and that is not durable here yet, or not applied."""
    bench = Bench()
    bench.core.needs_snapshot = False
    bench.installer.on_mismatch(RIGHT)
    bench.installer.on_snapshot(meta_of(50))
    bench.on_kept(None)
    bench.core.commit_index = 50  # as `restore` has made it
    for handed in (10, 49):
        bench.core.applying_index = handed
        bench.installer.tick()
    assert bench.loaded == []
    assert len(bench.core.restores) == 1
    bench.core.applying_index = 50
    bench.installer.tick()
    assert bench.loaded == [meta_of(50)]


def test_core_hears_of_its_fetch_although_the_log_got_there_another_way() -> None:
    """While it waits for a snapshot, it begins no other fetch, however far behind it is later."""
    bench = Bench()
    bench.core.needs_snapshot = False
    bench.installer.on_mismatch(RIGHT)
    bench.installer.on_core_fetch()
    bench.installer.on_snapshot(meta_of(50))
    bench.hand_over(60)
    bench.on_kept(None)
    assert [meta.index for meta in bench.core.restores] == [50]
    assert bench.loaded == [meta_of(50)]


def test_state_that_is_being_loaded_is_waited_for() -> None:
    """However long it takes: another fetch would begin it anew, again and again."""
    bench = Bench()
    bench.hand_over(60)
    bench.installer.on_mismatch(RIGHT)
    bench.installer.on_snapshot(meta_of(50))
    bench.on_kept(None)
    bench.clock.us += 100 * int(limits.HEAL_RETRY_S * 1_000_000)
    bench.installer.tick()
    assert len(bench.links.fetches) == 1


def test_snapshot_is_asked_for_that_the_own_log_goes_on_behind() -> None:
    """An older one would be of no use, and on a quiet ensemble there comes no newer one by itself."""
    bench = Bench()
    bench.hand_over(60)
    bench.writer.first_index = 55
    bench.installer.on_mismatch(RIGHT)
    assert bench.links.covered == [54]


class Noted:
    """What was written to the disk, if there is room."""

    def __init__(self, diverged: DataFault | None = None) -> None:
        self.diverged = diverged
        self.is_full = False

    def mark_diverged(self, fault: DataFault) -> None:
        if self.is_full:
            raise StorageFull(Path("/data"), "no space", "Free some disk space")
        self.diverged = fault

    def mark_healed(self) -> None:
        self.diverged = None


def test_wrong_state_is_noted_until_it_is_healed() -> None:
    """With who is right; so that no start serves it again."""
    bench, noted = Bench(), Noted()
    bench.installer.remember(noted)
    bench.hand_over(60)
    bench.installer.on_mismatch(RIGHT)
    assert noted.diverged == DataFault(bench.installer.diverged, (2, 3))
    bench.installer.on_snapshot(meta_of(50))
    bench.on_kept(None)
    assert noted.diverged is not None
    bench.loop.run()
    assert noted.diverged is None


def test_wrong_state_is_noted_as_soon_as_there_is_room() -> None:
    """A full disk is no reason to serve; the note is tried again."""
    bench, noted = Bench(), Noted()
    bench.installer.remember(noted)
    noted.is_full = True
    bench.installer.on_mismatch(RIGHT)
    assert (len(bench.suspended), noted.diverged) == (1, None)
    noted.is_full = False
    bench.installer.tick()
    assert noted.diverged is not None


def test_start_knows_what_was_noted_and_heals() -> None:
    """From those that were right; where none of them is a member any more, from the leader."""
    for right, asked in (((2, 3), [2]), ((8, 9), [3])):
        bench = Bench()
        bench.core.leader_id = 3 if right == (8, 9) else 0
        bench.installer.remember(Noted(DataFault("it differs", right)))
        assert bench.installer.diverged == "it differs"
        bench.installer.tick()
        assert bench.links.fetches == asked


def test_clients_are_gone_before_the_state_is_touched() -> None:
    """What they have read and watch belongs to the old one."""
    bench = Bench()
    bench.connected = 1
    bench.install(50)
    bench.run(5)
    assert "begin" not in bench.said
    assert bench.installer.is_replacing
    bench.connected = 0
    bench.loop.run()
    assert bench.said == ["begin", "50.0", "50.1", "50.2", "check", "end", "ready"]
    assert not bench.installer.is_replacing


def test_loading_lets_the_loop_turn_between_slices() -> None:
    """Votes and heartbeats are answered meanwhile."""
    bench = Bench()
    bench.install(50)
    bench.run(1)
    assert bench.said[-1] == "50.0"
    bench.run(1)
    assert bench.said[-1] == "50.1"


def test_checks_of_a_whole_snapshot_are_cut_into_slices_too() -> None:
    """A million znodes take a quarter of a second, in which votes must be answered."""
    bench = Bench()
    bench.checks = 3
    bench.install(50)
    bench.run(4)
    assert bench.said[-1] == "check"
    assert bench.installer.is_replacing
    bench.run(1)
    assert bench.said[-2:] == ["check", "check"]
    bench.run(1)
    assert bench.said[-3:] == ["check", "end", "ready"]
    assert not bench.installer.is_replacing


def test_newer_snapshot_takes_the_place_of_one_being_loaded() -> None:
    """Nothing of the older one comes after it."""
    bench = Bench()
    bench.install(50)
    bench.run(2)
    bench.install(70)
    bench.loop.run()
    assert bench.said[-7:] == ["begin", "70.0", "70.1", "70.2", "check", "end", "ready"]
    assert bench.said.count("ready") == 1


def test_older_snapshot_stops_as_soon_as_the_core_has_taken_a_newer_one() -> None:
    """Before the Ready that says so, the engine must not seem to be whole."""
    bench = Bench()
    bench.install(50)
    bench.installer.on_core_fetch()
    bench.installer.on_snapshot(meta_of(70))
    bench.loop.run()
    assert "end" not in bench.said
    assert bench.installer.is_replacing
    bench.take_ready()
    bench.loop.run()
    assert bench.said[-2:] == ["end", "ready"]


class Store:
    """A directory of snapshots that tells which thread has worked on it."""

    def __init__(self, error: Exception | None = None) -> None:
        self.error = error
        self.threads: list[int] = []

    def keep_only(self, meta: SnapshotMeta) -> None:
        self.threads.append(threading.get_ident())
        if self.error is not None:
            raise self.error


async def _keep_only(store: Any) -> BaseException | None:
    told: asyncio.Future[BaseException | None] = asyncio.get_running_loop().create_future()
    SnapshotsInThread(store).keep_only(meta_of(50), told.set_result)
    async with asyncio.timeout(10):
        return await told


async def test_others_are_removed_in_a_worker_thread() -> None:
    """There may be many, and the directory is synced."""
    store = Store()
    assert await _keep_only(store) is None
    assert store.threads != [threading.get_ident()]
    assert len(store.threads) == 1


async def test_what_went_wrong_is_told() -> None:
    """The node cannot go on with a wrong snapshot beside a right one."""
    error = OSError("no")
    assert await _keep_only(Store(error)) is error
