"""Tests that the applier applies backlogged entries in order, in time slices, and never during a restore."""

from collections.abc import Iterator
from pathlib import Path

from tests.unit.server.ensemble.fakes import ManualLoop
from tests.unit.server.fakes import FakeEngine

from harness.memory_nodes import FakeClock
from raftkeeper.raft import Entry, EntryKind
from raftkeeper.server.basics import limits
from raftkeeper.server.write_path.applier import Applier
from raftkeeper.server.write_path.driver_metrics import DriverMetrics
from raftkeeper.storage import StorageFull

ELECTION_US = 200_000


class Fixture:
    """An applier under test, with fake dependencies. Applying one entry uses half of the applier's time slice."""

    at = 0

    def __init__(self) -> None:
        self.engine = FakeEngine()
        self.loop = ManualLoop()
        self.clock = FakeClock()
        self.slices = 0
        self.read_failures = 0
        self.reads: list[tuple[int, int]] = []
        self.applier = Applier(
            self.engine,  # type: ignore[arg-type]
            self.loop,  # type: ignore[arg-type]
            self.clock,
            lambda step, *arguments: step(*arguments),
            read=self.read,
            consistency=self,  # type: ignore[arg-type]
            metrics=DriverMetrics(),
            clients=self,  # type: ignore[arg-type]
            on_applied_later=self.count,
            election_us=ELECTION_US,
        )

    def read(self, first: int, last: int) -> Iterator[tuple[int, int, int, bytes]]:
        if self.read_failures:
            self.read_failures -= 1
            raise StorageFull(Path("log"), "too many open files", "Raise the open file limit")
        self.reads.append((first, last))
        return (self.read_one(index) for index in range(first, last + 1))

    def read_one(self, index: int) -> tuple[int, int, int, bytes]:
        self.clock.us += limits.REPLAY_SLICE_US // 2
        return index, 1, 2, b""

    def deliver(self) -> None:
        pass

    def count(self) -> None:
        self.slices += 1


def test_log_read_is_retried_after_running_out_of_file_descriptors() -> None:
    fixture = Fixture()
    fixture.read_failures = 2
    fixture.applier.add(1, 4)
    fixture.loop.run()
    assert [index for index, _ in fixture.engine.applied] == [1, 2, 3, 4]
    assert fixture.loop.delays == [limits.READ_RETRY_S] * 2


def test_entries_are_applied_in_time_slices() -> None:
    fixture = Fixture()
    fixture.applier.add(1, 4)
    fixture.applier.add(5, 6)
    assert not fixture.applier.is_empty
    fixture.loop.run()
    assert fixture.engine.applied_index == 6
    assert fixture.slices >= 3
    assert fixture.applier.is_empty


def test_entries_committed_together_are_applied_in_time_slices() -> None:
    """Each entry is quick to apply, but applying all of them without yielding would delay heartbeats."""
    fixture = Fixture()
    apply = fixture.engine.apply

    def apply_slowly(index: int, payload: bytes, now_us: int) -> bool:
        fixture.clock.us += limits.REPLAY_SLICE_US // 2
        return apply(index, payload, now_us)

    fixture.engine.apply = apply_slowly  # type: ignore[method-assign]
    fixture.applier.apply(tuple(Entry(index, 1, EntryKind.BATCH, b"") for index in range(1, 7)))
    assert len(fixture.engine.applied) == 2
    fixture.loop.run()
    assert [index for index, _ in fixture.engine.applied] == [1, 2, 3, 4, 5, 6]


def test_backlog_shrinks_although_each_loop_iteration_commits_more_than_a_short_slice() -> None:
    """On a machine that is short of CPU time, an iteration takes long, and receives many entries."""
    fixture = Fixture()
    fixture.applier.add(1, 100)
    for first in range(101, 201, 10):
        fixture.clock.us += 10 * limits.REPLAY_SLICE_US
        fixture.applier.add(first, first + 9)
        callback, arguments = fixture.loop.soon.popleft()
        callback(*arguments)
    assert fixture.engine.applied_index == 200


def test_time_slice_after_a_pause_is_limited() -> None:
    fixture = Fixture()
    fixture.applier.add(1, 10_000)
    fixture.clock.us += 60_000_000
    resumed_us = fixture.clock.us
    callback, arguments = fixture.loop.soon.popleft()
    callback(*arguments)
    assert fixture.clock.us - resumed_us == ELECTION_US // 2


def test_partially_applied_entry_finishes_before_the_next() -> None:
    fixture = Fixture()
    fixture.engine.turns = {1: 4, 3: 4}
    fixture.applier.apply(tuple(Entry(index, 1, EntryKind.BATCH, b"") for index in (1, 2)))
    fixture.applier.add(3, 4)
    fixture.loop.run()
    assert [index for index, _ in fixture.engine.applied] == [1, 2, 3, 4]
    assert fixture.slices > 5
    assert fixture.reads == [(3, 4)]


def test_applier_skips_entries_covered_by_a_restore() -> None:
    fixture = Fixture()
    fixture.applier.add(1, 2)
    fixture.applier.block(blocked=True)
    fixture.loop.run()
    assert fixture.engine.applied_index == 0
    assert not fixture.applier.is_empty
    fixture.engine.applied_index = 1
    fixture.applier.block(blocked=False)
    fixture.loop.run()
    assert [index for index, _ in fixture.engine.applied] == [2]


def test_prepended_entries_are_applied_before_already_queued_ones() -> None:
    fixture = Fixture()
    fixture.applier.block(blocked=True)
    fixture.applier.add(3, 4)
    fixture.applier.put_first(1, 2)
    fixture.applier.block(blocked=False)
    fixture.loop.run()
    assert [index for index, _ in fixture.engine.applied] == [1, 2, 3, 4]


def test_cleared_entries_are_not_applied() -> None:
    fixture = Fixture()
    fixture.applier.add(1, 2)
    fixture.applier.clear()
    fixture.loop.run()
    assert fixture.engine.applied == []


def test_blocked_applier_merges_queued_entry_ranges() -> None:
    fixture = Fixture()
    fixture.applier.block(blocked=True)
    for index in range(1, 1001):
        fixture.applier.add(index, index)
    fixture.loop.run()
    assert fixture.reads == []
    fixture.applier.block(blocked=False)
    fixture.applier.add(1001, 1001)
    fixture.loop.run()
    assert fixture.reads == [(1, 1001)]
    assert fixture.engine.applied_index == 1001


def test_backlog_of_large_entries_stops_once_between_two_on_request() -> None:
    fixture = Fixture()
    fixture.engine.turns = dict.fromkeys(range(1, 10), 2)
    results: list[bool] = []
    apply = fixture.engine.apply

    def record(index: int, payload: bytes, now_us: int) -> bool:
        results.append(apply(index, payload, now_us))
        return results[-1]

    def slice_ends_between_entries() -> bool:
        callback, arguments = fixture.loop.soon.popleft()
        callback(*arguments)
        return results[-1]

    fixture.engine.apply = record  # type: ignore[method-assign]
    fixture.applier.add(1, 9)
    assert not any(slice_ends_between_entries() for _ in range(3))
    fixture.applier.stop_after_entry()
    assert sum(slice_ends_between_entries() for _ in range(6)) == 1
