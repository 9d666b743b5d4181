"""Entries that cannot be applied at once: in order, in slices, and never into a state in pieces."""

from collections.abc import Iterator
from pathlib import Path

from tests.unit.server.ensemble.fakes import HandLoop
from tests.unit.server.fakes import FakeEngine

from harness.memory_nodes import FakeClock
from raftkeeper.raft import Entry, EntryKind
from raftkeeper.server import limits
from raftkeeper.server.write_path.applier import Applier
from raftkeeper.server.write_path.driver_metrics import DriverMetrics
from raftkeeper.storage import StorageFull


class Bench:
    """An applier whose entries cost half a slice each. It is its own consistency check, which counts none."""

    at = 0

    def __init__(self) -> None:
        self.engine = FakeEngine()
        self.loop = HandLoop()
        self.clock = FakeClock()
        self.slices = 0
        self.refuses = 0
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
        )

    def read(self, first: int, last: int) -> Iterator[tuple[int, int, int, bytes]]:
        if self.refuses:
            self.refuses -= 1
            raise StorageFull(Path("log"), "too many open files", "Raise the open file limit")
        self.reads.append((first, last))
        return (self.read_one(index) for index in range(first, last + 1))

    def read_one(self, index: int) -> tuple[int, int, int, bytes]:
        self.clock.us += limits.REPLAY_SLICE_US // 2
        return index, 1, 2, b""

    def deliver(self) -> None:
        """There are no clients."""

    def count(self) -> None:
        self.slices += 1


def test_log_that_cannot_be_opened_now_is_read_later() -> None:
    """No descriptor is left: that passes, and nothing is left out."""
    bench = Bench()
    bench.refuses = 2
    bench.applier.add(1, 4)
    bench.loop.run()
    assert [index for index, _ in bench.engine.applied] == [1, 2, 3, 4]
    assert bench.loop.delays == [limits.READ_RETRY_S] * 2


def test_entries_are_applied_in_slices() -> None:
    """The loop turns between them."""
    bench = Bench()
    bench.applier.add(1, 4)
    bench.applier.add(5, 6)
    assert not bench.applier.is_empty
    bench.loop.run()
    assert bench.engine.applied_index == 6
    assert bench.slices >= 3
    assert bench.applier.is_empty


def test_entries_committed_together_are_applied_in_slices() -> None:
    """Each entry fits into a turn, but together they would delay heartbeats."""
    bench = Bench()
    apply = bench.engine.apply

    def apply_slowly(index: int, payload: bytes, now_us: int) -> bool:
        bench.clock.us += limits.REPLAY_SLICE_US // 2
        return apply(index, payload, now_us)

    bench.engine.apply = apply_slowly  # type: ignore[method-assign]
    bench.applier.apply(tuple(Entry(index, 1, EntryKind.BATCH, b"") for index in range(1, 7)))
    assert len(bench.engine.applied) == 2
    bench.loop.run()
    assert [index for index, _ in bench.engine.applied] == [1, 2, 3, 4, 5, 6]


def test_entry_that_takes_several_turns_is_finished_before_the_next() -> None:
    """Also when it comes from the log on disk."""
    bench = Bench()
    bench.engine.turns = {1: 4, 3: 4}
    bench.applier.apply(tuple(Entry(index, 1, EntryKind.BATCH, b"") for index in (1, 2)))
    bench.applier.add(3, 4)
    bench.loop.run()
    assert [index for index, _ in bench.engine.applied] == [1, 2, 3, 4]
    assert bench.slices > 5
    assert bench.reads == [(3, 4)]


def test_nothing_is_applied_while_the_state_is_replaced() -> None:
    """And what the new state holds already is passed over."""
    bench = Bench()
    bench.applier.add(1, 2)
    bench.applier.block(blocked=True)
    bench.loop.run()
    assert bench.engine.applied_index == 0
    assert not bench.applier.is_empty
    bench.engine.applied_index = 1
    bench.applier.block(blocked=False)
    bench.loop.run()
    assert [index for index, _ in bench.engine.applied] == [2]


def test_entries_behind_a_loaded_state_come_first() -> None:
    """A healed member applies its own log before what has been committed meanwhile."""
    bench = Bench()
    bench.applier.block(blocked=True)
    bench.applier.add(3, 4)
    bench.applier.put_first(1, 2)
    bench.applier.block(blocked=False)
    bench.loop.run()
    assert [index for index, _ in bench.engine.applied] == [1, 2, 3, 4]


def test_cleared_entries_are_not_applied() -> None:
    """They are in the snapshot that takes their place."""
    bench = Bench()
    bench.applier.add(1, 2)
    bench.applier.clear()
    bench.loop.run()
    assert bench.engine.applied == []


def test_what_comes_while_the_state_is_replaced_costs_no_memory() -> None:
    """A restore may take minutes: only the range that waits is kept, and is read in its turn."""
    bench = Bench()
    bench.applier.block(blocked=True)
    for index in range(1, 1001):
        bench.applier.add(index, index)
    bench.loop.run()
    assert bench.reads == []
    bench.applier.block(blocked=False)
    bench.applier.add(1001, 1001)
    bench.loop.run()
    assert bench.reads == [(1, 1001)]
    assert bench.engine.applied_index == 1001
