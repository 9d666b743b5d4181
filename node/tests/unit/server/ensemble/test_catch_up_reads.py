"""Tests of the log reads that help lagging followers catch up.

The reads run one at a time, and their rate limit grows with the write rate.
"""

from collections.abc import Callable
from concurrent.futures import Future
from pathlib import Path
from typing import Any

import pytest
from structlog.testing import capture_logs
from tests.unit.server.ensemble.fakes import FakeCore, FakeLogWriter

from harness.memory_nodes import FakeClock
from raftkeeper.raft import DiskRead
from raftkeeper.server.basics import limits
from raftkeeper.server.ensemble.catch_up_reads import CatchUpReads
from raftkeeper.storage import Record
from raftkeeper.storage.storage_errors import SegmentMissing

RATE = 1_000_000
ENTRY_BYTES = 200_000
ENTRY_US = ENTRY_BYTES * 1_000_000 // RATE


class TimedLoop:
    """A fake event loop whose timers follow a fake clock."""

    def __init__(self, clock: FakeClock) -> None:
        self._clock = clock
        self._calls: list[tuple[int, Callable[..., object], tuple[object, ...]]] = []

    def call_soon(self, callback: Callable[..., object], *args: object) -> None:
        self.call_later(0, callback, *args)

    def call_later(self, delay: float, callback: Callable[..., object], *args: object) -> Any:
        self._calls.append((self._clock.us + round(delay * 1e6), callback, args))

    @property
    def is_due(self) -> bool:
        return any(at_us <= self._clock.us for at_us, _, _ in self._calls)

    def turn(self) -> None:
        """Run one loop iteration. Callbacks scheduled during the iteration wait for the next one."""
        due = [call for call in self._calls if call[0] <= self._clock.us]
        self._calls = [call for call in self._calls if call not in due]
        for _, callback, args in due:
            callback(*args)


class Fixture:
    """A leader with equally sized log entries, and two followers that are far behind."""

    def __init__(self, bytes_per_s: int = RATE) -> None:
        self.clock = FakeClock()
        self.loop = TimedLoop(self.clock)
        self.core: Any = FakeCore()
        self.core.lead(term=4)
        self.core.config.append_bytes_max = ENTRY_BYTES
        self.writer: Any = FakeLogWriter()
        self.writer.records = [(index, 1, 2, b"x" * ENTRY_BYTES) for index in range(1, 21)]
        self.scheduled = 0
        self.awaited: set[int] = set()
        self.set_rate(bytes_per_s)

    def set_rate(self, bytes_per_s: int) -> None:
        runner: Any = self
        self.reads = CatchUpReads(
            runner,
            core=self.core,
            writer=self.writer,
            loop=self.loop,
            clock=self.clock,
            bytes_per_s=bytes_per_s,
            is_awaited=self.awaited.__contains__,
        )

    def guarded(self, step: Callable[..., object], *arguments: object) -> None:
        step(*arguments)

    def schedule(self) -> None:
        self.scheduled += 1

    def request(self, *members: int, term: int = 4) -> None:
        self.reads.take([DiskRead(member, term, 1, 20) for member in members])

    def run(self, duration_us: int, *, logged_per_ms: int = 0, again: bool = False) -> int:
        """Advance time and return the number of completed log reads.

        If `again` is set, a follower requests another read as soon as one completes.
        """
        before = len(self.core.disk_read)
        for _ in range(duration_us // 1_000):
            reads_done = len(self.core.disk_read)
            self.loop.turn()
            if again and len(self.core.disk_read) > reads_done:
                self.request(2)
            self.writer.bytes_written += logged_per_ms
            self.clock.us += 1_000
        return len(self.core.disk_read) - before


@pytest.fixture
def fixture() -> Fixture:
    return Fixture()


def test_catch_up_read_returns_only_as_many_entries_as_fit_in_one_message(fixture: Fixture) -> None:
    fixture.request(2)
    assert fixture.core.disk_read == []
    fixture.loop.turn()
    ((disk_read, entries),) = fixture.core.disk_read
    assert disk_read == DiskRead(2, 4, 1, 20)
    assert [entry.index for entry in entries] == [1]
    assert fixture.scheduled == 1


def test_catch_up_reads_respect_the_rate_limit(fixture: Fixture) -> None:
    fixture.request(2)
    assert fixture.run(10 * ENTRY_US, again=True) in (10, 11)


def test_rate_limit_is_lifted_while_a_member_is_awaited_and_leaves_no_debt(
    fixture: Fixture,
) -> None:
    fixture.request(2)
    assert fixture.run(ENTRY_US // 2, again=True) == 1
    fixture.awaited.add(2)
    assert fixture.run(ENTRY_US // 2, again=True) > 50
    fixture.awaited.clear()
    assert fixture.run(10 * ENTRY_US, again=True) in (10, 11)


def test_awaited_member_does_not_queue_behind_a_throttled_one(fixture: Fixture) -> None:
    fixture.request(3)
    fixture.loop.turn()
    fixture.request(3)
    fixture.awaited.add(2)
    fixture.request(2)
    assert fixture.run(100_000, again=True) >= 100
    assert {disk_read.to for disk_read, _ in fixture.core.disk_read[1:]} == {2}


def test_tiny_rate_limit_delay_does_not_busy_loop(fixture: Fixture) -> None:
    fixture.core.config.append_bytes_max = 0  # Do not let the rate limiter allow bursts.
    fixture.set_rate(1_004_000_000)
    fixture.request(2, 3)
    fixture.loop.turn()
    fixture.clock.us += ENTRY_BYTES // 1_000 - 1
    fixture.loop.turn()
    assert len(fixture.core.disk_read) == 1
    assert not fixture.loop.is_due
    assert fixture.run(3_000) == 1


def test_catch_up_reads_are_served_round_robin(fixture: Fixture) -> None:
    fixture.core.config.append_bytes_max = 0  # Do not let the rate limiter allow bursts.
    fixture.request(2, 3)
    assert fixture.run(ENTRY_US // 2) == 1
    assert fixture.run(ENTRY_US) == 1
    assert [disk_read.to for disk_read, _ in fixture.core.disk_read] == [2, 3]


def test_catch_up_burst_after_idle_time_is_limited(fixture: Fixture) -> None:
    fixture.clock.us += 100 * ENTRY_US
    fixture.request(2)
    assert fixture.run(5 * ENTRY_US, again=True) in (6, 7)


def test_catch_up_rate_limit_scales_to_stay_above_the_write_rate(fixture: Fixture) -> None:
    fixture.request(2)
    duration_us, logged_per_ms = 10 * ENTRY_US, 3 * RATE // 1_000
    reads_done = fixture.run(duration_us, logged_per_ms=logged_per_ms, again=True)
    twice = 2 * logged_per_ms * duration_us // 1_000
    assert reads_done * ENTRY_BYTES > 0.95 * len(fixture.core.members) * twice


def test_small_entries_count_as_a_minimum_size_toward_the_rate_limit(fixture: Fixture) -> None:
    fixture.core.config.append_bytes_max = 0  # Allow no bursts, and read one entry at a time.
    fixture.set_rate(limits.CATCH_UP_ENTRY_COST_BYTES * 100)
    fixture.writer.records = [(1, 1, 2, b"x")]
    fixture.request(2)
    assert fixture.run(1_000_000, again=True) in (100, 101)


def test_one_catch_up_read_runs_per_loop_iteration() -> None:
    fixture = Fixture(bytes_per_s=0)
    fixture.request(2, 3)
    fixture.loop.turn()
    assert len(fixture.core.disk_read) == 1
    fixture.loop.turn()
    assert len(fixture.core.disk_read) == 2


def test_newer_catch_up_request_replaces_the_pending_one(fixture: Fixture) -> None:
    fixture.request(2)
    fixture.reads.take([DiskRead(2, 4, 5, 6)])
    assert fixture.run(10 * ENTRY_US) == 1
    assert fixture.core.disk_read[0][0].first == 5


def test_catch_up_read_of_purged_entries_is_empty(fixture: Fixture) -> None:
    fixture.writer.records = []
    fixture.request(2)
    fixture.loop.turn()
    assert fixture.core.disk_read == [(DiskRead(2, 4, 1, 20), ())]


def test_catch_up_read_that_can_be_retried_is_empty_and_reported(fixture: Fixture) -> None:
    failed: Future[list[Record]] = Future()
    failed.set_exception(SegmentMissing(Path("7.wal"), "cannot be opened", "Correct that"))
    fixture.writer.read_later = lambda *_: failed
    fixture.request(2)
    with capture_logs() as lines:
        fixture.loop.turn()
    assert fixture.core.disk_read == [(DiskRead(2, 4, 1, 20), ())]
    assert [(line["event"], "7.wal" in line["reason"]) for line in lines] == [
        ("log.read_failed", True)
    ]


@pytest.mark.parametrize("deposed", [True, False])
def test_catch_up_requests_from_an_old_term_are_dropped(fixture: Fixture, deposed: bool) -> None:
    fixture.request(2, term=4)
    if deposed:
        fixture.core.follow(2, term=5)
    else:
        fixture.core.lead(term=6)
    fixture.run(10_000)
    assert fixture.core.disk_read == []


@pytest.mark.parametrize(("event", "lengths"), [("", [1]), ("purge", [0]), ("election", [])])
def test_catch_up_read_waits_for_the_disk_without_blocking(
    fixture: Fixture, event: str, lengths: list[int]
) -> None:
    fixture.writer.reader.manual = True
    fixture.request(2)
    assert fixture.run(10_000) == 0
    if event == "purge":
        fixture.writer.first_index = 5
    elif event == "election":
        fixture.core.lead(term=6)
    fixture.writer.reader.run()
    with capture_logs() as lines:
        fixture.run(10_000)
    assert not lines
    assert [len(entries) for _, entries in fixture.core.disk_read] == lengths
