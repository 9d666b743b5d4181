"""Tests of the scheduling, interruption and error reporting of background snapshots."""

import asyncio
import threading
from collections.abc import Callable
from itertools import pairwise
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from harness.memory_nodes import FakeClock
from harness.polling import async_wait_until
from raftkeeper.raft import InvariantViolation, Membership
from raftkeeper.server.basics import limits
from raftkeeper.server.settings.config import Snapshot
from raftkeeper.server.state.snapshotter import Snapshotter
from raftkeeper.storage import StorageError
from raftkeeper.storage.snapshot_file import CompressedChunk

DEADLINE_S = 10.0
QUEUED_CHUNKS = 4


class Fixture:
    """A snapshotter under test. The fixture also acts as its engine and snapshot store."""

    def __init__(self, member: int = 1) -> None:
        self.clock = FakeClock()
        self.applied_index = 7
        self.entry_in_progress = False
        self.newest = 0
        self.held = ""
        self.fatal: list[BaseException] = []
        self.abandoned = 0
        self.jobs: list[FakeJob] = []
        self.loop_thread = threading.get_ident()
        self.blocked: Callable[[], None] = lambda: None
        self.state = [b"one"]
        self.stop_requested = asyncio.Event()
        self.before_append: Callable[[bytes], object] = lambda _frame: None
        self.purge_error: Exception | None = None
        self.newest_error: Exception | None = None
        core = SimpleNamespace(
            term_at=lambda index: 1,
            membership_at=lambda index: Membership.of([1]),
            memberships=SimpleNamespace(index_at=lambda index: 1),
            membership=Membership.of([1, 2, 3]),
            config=SimpleNamespace(member_id=member),
        )
        self.core: Any = core
        core.applied_index = self.applied_index
        core.persisted_index = 1 << 60
        wal = SimpleNamespace(bytes_after=lambda index: 512 * (self.applied_index - index))
        writer: Any = SimpleNamespace(wal=wal)
        data: Any = SimpleNamespace(snapshots=self)
        engine: Any = self
        self.snapshotter = Snapshotter(
            engine=engine,
            core=core,
            writer=writer,
            data=data,
            cluster_id=b"c" * 16,
            settings=Snapshot(),
            clock=self.clock,
            restored=None,
            queue_bytes=QUEUED_CHUNKS * limits.SNAPSHOT_CHUNK_BYTES,
            why_blocked=lambda: self.held,
            stop_after_entry=self.stop_requested.set,
            on_fatal=self.fatal.append,
        )
        self.snapshotter.on_taken = self.purge

    async def purge(self) -> None:
        if self.purge_error is not None:
            raise self.purge_error

    # Methods that fake the engine
    def snapshot_begin(self) -> tuple[int, int]:
        self.chunks = self.state[::-1]
        return self.applied_index, 70

    def snapshot_next(self, most: int) -> bytes:
        self.clock.us += 100
        return self.chunks.pop() if self.chunks else b""

    def state_size(self) -> tuple[int, int]:
        return 3, 3

    def snapshot_abort(self) -> None:
        self.abandoned += 1

    # Methods that fake the snapshot store
    def newest_index(self) -> int:
        if self.newest_error is not None:
            raise self.newest_error
        return self.newest

    def begin(self, meta: object) -> FakeJob:
        assert threading.get_ident() != self.loop_thread
        self.blocked()
        self.jobs.append(FakeJob(self))
        return self.jobs[-1]


class FakeJob:
    def __init__(self, fixture: Fixture) -> None:
        self.fixture = fixture
        self.closed = self.canceled = self.published = False
        self.compressed = 0
        self.frames: list[bytes] = []

    def compress(self, chunk: bytearray) -> CompressedChunk:
        self.compressed += 1
        return CompressedChunk(bytes(chunk[:1]), len(chunk))

    def append(self, chunk: CompressedChunk) -> None:
        self.fixture.before_append(chunk.frame)
        self.frames.append(chunk.frame)

    def finish(self, progress: object) -> None:
        self.fixture.blocked()
        if self.canceled:
            raise OSError("canceled")
        self.closed = self.published = True

    def cancel(self) -> None:
        self.canceled = True

    def abandon(self) -> None:
        self.closed = True


async def test_snapshot_is_written_in_worker_thread() -> None:
    fixture = Fixture()
    assert await asyncio.wait_for(fixture.snapshotter.take(), DEADLINE_S)
    assert fixture.jobs[0].published
    assert fixture.snapshotter.last_index == 7
    await fixture.snapshotter.close()


async def test_snapshot_waits_for_a_partially_applied_entry_to_finish() -> None:
    fixture = Fixture()
    fixture.entry_in_progress = True
    taken = asyncio.create_task(asyncio.wait_for(fixture.snapshotter.take(), DEADLINE_S))
    for _ in range(50):
        await asyncio.sleep(0)
    await async_wait_until(fixture.stop_requested.is_set, "the applier is asked to stop")
    assert fixture.jobs == []
    fixture.entry_in_progress = False
    assert await taken
    assert fixture.jobs[0].published
    await fixture.snapshotter.close()


async def test_snapshot_is_not_published_while_it_is_ahead_of_the_log() -> None:
    fixture = Fixture()
    fixture.core.persisted_index = fixture.applied_index - 1
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(fixture.snapshotter.take(), 0.2)
    assert not any(job.published for job in fixture.jobs)
    fixture.core.persisted_index += 1
    assert await asyncio.wait_for(fixture.snapshotter.take(), DEADLINE_S)
    assert [job.published for job in fixture.jobs] == [True]
    await fixture.snapshotter.close()


async def test_no_snapshot_is_taken_while_snapshots_are_blocked() -> None:
    fixture = Fixture()
    assert await asyncio.wait_for(fixture.snapshotter.take(), DEADLINE_S)
    fixture.held = "the state has diverged"
    assert not await asyncio.wait_for(fixture.snapshotter.take(), DEADLINE_S)
    assert fixture.snapshotter.start() is None
    assert len(fixture.jobs) == 1
    await fixture.snapshotter.close()


async def test_interrupted_snapshot_is_not_published() -> None:
    fixture, finishing, resume = Fixture(), threading.Event(), threading.Event()

    def block() -> None:
        if fixture.jobs:
            finishing.set()
            resume.wait(DEADLINE_S)

    fixture.blocked = block
    fixture.snapshotter.start()
    await async_wait_until(finishing.is_set)
    fixture.snapshotter.interrupt()
    resume.set()
    await fixture.snapshotter.close()
    assert (fixture.jobs[0].published, fixture.jobs[0].closed, fixture.abandoned) == (
        False,
        True,
        1,
    )


async def test_snapshot_interrupted_while_starting_closes_its_write_job() -> None:
    fixture, beginning, resume = Fixture(), threading.Event(), threading.Event()

    def block() -> None:
        beginning.set()
        resume.wait(DEADLINE_S)

    fixture.blocked = block
    fixture.snapshotter.start()
    await async_wait_until(beginning.is_set)
    fixture.snapshotter.interrupt()
    await async_wait_until(lambda: not fixture.snapshotter.running)
    resume.set()
    await fixture.snapshotter.close()
    assert [job.closed for job in fixture.jobs] == [True]


@pytest.mark.parametrize("where", ["newest_error", "purge_error"])
async def test_storage_error_fails_the_snapshot_but_is_not_fatal(where: str) -> None:
    fixture = Fixture()
    setattr(fixture, where, StorageError(Path("x"), "does not read", "Try again"))
    assert not await asyncio.wait_for(fixture.snapshotter.take(), DEADLINE_S)
    assert (fixture.snapshotter.failed, fixture.fatal) == (1, [])
    await fixture.snapshotter.close()


async def test_invariant_violation_during_log_compaction_is_fatal() -> None:
    fixture = Fixture()
    fixture.purge_error = InvariantViolation("index 2 is already applied")
    assert not await asyncio.wait_for(fixture.snapshotter.take(), DEADLINE_S)
    assert fixture.fatal == [fixture.purge_error]
    await fixture.snapshotter.close()


async def test_peer_requested_snapshot_backs_off_after_failure() -> None:
    fixture = Fixture()
    fixture.newest_error = StorageError(Path("x"), "no space", "Free some disk space")
    assert not await asyncio.wait_for(fixture.snapshotter.take(), DEADLINE_S)
    fixture.newest_error = None
    fixture.snapshotter.start_if_available()
    assert not fixture.snapshotter.running
    fixture.clock.us += int(limits.SNAPSHOT_RETRY_S * 1_000_000)
    fixture.snapshotter.start_if_available()
    assert fixture.snapshotter.running
    await fixture.snapshotter.close()


@pytest.mark.parametrize("last", [(0, 0, 0), (100, 200, 0), (30, 30, 170)])
@pytest.mark.parametrize(("intervals", "gap_min"), [((300, 310, 400), 70), ((500, 520, 500), 10)])
async def test_voters_take_turns_wherever_their_last_snapshots_were(
    last: tuple[int, ...], intervals: tuple[int, ...], gap_min: int
) -> None:
    taken = []
    for member, interval in enumerate(intervals):
        fixture = Fixture(member + 1)
        snapshotter = fixture.snapshotter
        snapshotter.last_index = last[member]
        for index in range(0, 3_000, 10):
            fixture.applied_index = fixture.core.applied_index = index
            snapshotter.start_if_due(interval * 512)
            assert index - snapshotter.last_index < 1.5 * interval + 10
            if snapshotter.running:
                assert index - snapshotter.last_index >= interval / 2
                assert await asyncio.wait_for(snapshotter.take(), DEADLINE_S)
                taken.append(index)
        await snapshotter.close()
    assert min(after - before for before, after in pairwise(sorted(taken))) >= gap_min


async def test_limit_on_entries_grows_with_the_interval() -> None:
    fixture, settings = Fixture(), Snapshot()
    fixture.core.membership = Membership.of([1])
    # `applied_index` stays behind, so that the log has almost no bytes.
    for factor, is_due in ((9, False), (10, True)):
        fixture.core.applied_index = factor * settings.every_entries
        fixture.snapshotter.start_if_due(10 * settings.every_log_bytes)
        assert fixture.snapshotter.running is is_due
    await fixture.snapshotter.close()


def whole_chunks(count: int) -> list[bytes]:
    return [bytes([number]) * limits.SNAPSHOT_CHUNK_BYTES for number in range(count)]


async def test_chunks_are_prepared_during_a_write_until_the_queue_is_full() -> None:
    fixture, resume = Fixture(), threading.Event()
    fixture.state = whole_chunks(10)
    fixture.before_append = lambda _frame: resume.wait(DEADLINE_S)
    fixture.snapshotter.start()
    await async_wait_until(
        lambda: fixture.jobs and fixture.jobs[0].compressed >= QUEUED_CHUNKS, "the queue is full"
    )
    for _ in range(50):
        await asyncio.sleep(0)
    assert len(fixture.chunks) == 10 - QUEUED_CHUNKS
    resume.set()
    assert await asyncio.wait_for(fixture.snapshotter.take(), DEADLINE_S)
    assert b"".join(fixture.jobs[0].frames) == bytes(range(10))
    await fixture.snapshotter.close()


@pytest.mark.parametrize("failing", range(QUEUED_CHUNKS + 2))
async def test_one_failed_write_fails_the_snapshot(failing: int) -> None:
    def fail_once(frame: bytes) -> None:
        if frame[0] == failing:
            raise StorageError(Path("x"), "no space", "Free some disk space")

    fixture = Fixture()
    fixture.state = whole_chunks(QUEUED_CHUNKS + 2)
    fixture.before_append = fail_once
    assert not await asyncio.wait_for(fixture.snapshotter.take(), DEADLINE_S)
    await fixture.snapshotter.close()
    assert fixture.jobs[0].closed
    assert not fixture.jobs[0].published


@pytest.mark.parametrize(("others_us", "pieces"), [(0, 1), (4_000, 20), (1_000_000, 50)])
async def test_time_slice_grows_with_the_other_work_of_the_loop(
    others_us: int, pieces: int
) -> None:
    fixture = Fixture()
    fixture.state = fixture.chunks = [b"x"] * 200
    fixture.snapshotter.start()
    remaining = []
    while fixture.snapshotter.running:
        remaining.append(len(fixture.chunks))
        fixture.clock.us += others_us
        await asyncio.sleep(0)
    assert max(before - after for before, after in pairwise(remaining)) == pieces
    await fixture.snapshotter.close()


async def test_failed_snapshot_is_retried_although_none_is_due() -> None:
    fixture = Fixture()
    snapshotter = fixture.snapshotter
    fixture.newest_error = OSError("read-only")
    assert not await snapshotter.take()
    snapshotter.start_if_due(1 << 30)
    assert (snapshotter.consecutive_failures, snapshotter.running) == (1, False)
    fixture.newest_error = None
    fixture.clock.us += int(limits.SNAPSHOT_RETRY_S * 1_000_000)
    snapshotter.start_if_due(1 << 30)
    assert snapshotter.running
    assert await snapshotter.take()
    assert snapshotter.consecutive_failures == 0
    await snapshotter.close()
