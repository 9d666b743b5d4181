"""Simulated storage threads, which add latency to `FaultyFiles`.

When a write becomes durable, its bytes are decoded and reported to an observer. Checkers thus know
what is on disk without asking the node.
"""

from collections import deque
from collections.abc import Callable
from concurrent.futures import Executor, Future
from dataclasses import dataclass
from typing import Any, NamedTuple

from harness.faulty_files import Crashed, DiskJob, FaultyDisk, FaultyFiles
from harness.sim.loop import MachineLoop
from harness.sim.rng import RandomStream
from raftkeeper.storage import Writer
from raftkeeper.storage.hard_state import decode_slot
from raftkeeper.storage.write_depth import Fsync

_SLOT_MAGIC = b"RKHS"
_BLOCK_MAGIC = b"RKB1"
_BLOCK_HEADER_BYTES = 32
_RECORD_HEADER_BYTES = 24

PREEMPTION_PER_MILLE = 200
PREEMPTION_US_MAX = 10_000
DEPTH_CHANGE_US_MAX = 200_000


@dataclass(frozen=True, slots=True)
class DiskOptions:
    """The latency of a simulated disk."""

    sync_min_us: int = 100
    sync_jitter_us: int = 300
    slow_per_mille: int = 0
    """The number of disk jobs per thousand that are delayed by up to `slow_us` extra microseconds."""
    slow_us: int = 200_000
    file_us: int = 2_000
    """The mean duration of one background file task, such as creating a segment."""
    overlaps: bool = False
    """Whether log blocks overlap. A thread may then also be delayed before its write and after its fsync."""


class DurableVote(NamedTuple):
    """A term and vote that have reached the hard state file."""

    term: int
    vote: int


class DurableEntries(NamedTuple):
    """The (index, term) of each record in a log block that has reached the disk."""

    positions: list[tuple[int, int]]


def decode_durable(data: bytes) -> DurableVote | DurableEntries | None:
    """Decode written bytes as a hard state (term and vote) or a log block. Return None for any other write."""
    if data[:4] == _SLOT_MAGIC:
        slot = decode_slot(data)
        return DurableVote(slot.term, slot.vote) if slot else None
    if data[:4] != _BLOCK_MAGIC:
        return None
    positions: list[tuple[int, int]] = []
    at = _BLOCK_HEADER_BYTES
    for _ in range(int.from_bytes(data[12:16], "little")):
        index = int.from_bytes(data[at : at + 8], "little")
        positions.append((index, int.from_bytes(data[at + 8 : at + 16], "little")))
        at += _RECORD_HEADER_BYTES + int.from_bytes(data[at + 20 : at + 24], "little")
    return DurableEntries(positions)


class SimDisk(FaultyDisk):
    """A simulated `DiskThread`. Each job has a random latency, so overlapping jobs write and finish in any order."""

    def __init__(
        self,
        files: FaultyFiles,
        loop: MachineLoop,
        rng: RandomStream,
        options: Callable[[], DiskOptions],
        *,
        wake: Callable[[], object],
        sync_delay_us: Callable[[], int],
        on_durable: Callable[[DurableVote | DurableEntries], None],
    ) -> None:
        super().__init__(files)
        self._loop = loop
        self._rng = rng
        self._options = options
        self._wake = wake
        self._sync_delay_us = sync_delay_us
        self._fsyncs: list[Fsync] = []
        self._observe = on_durable
        self._started = 0
        """The number of the last job that has started."""

    def fsync_us(self) -> list[Fsync]:
        fsyncs, self._fsyncs = self._fsyncs, []
        return fsyncs

    def _on_queued(self) -> None:
        for job in self.in_flight:
            if job.number > self._started:
                self._started = job.number
                self._begin(job)

    def _on_durable(self, job: DiskJob) -> None:
        durable = decode_durable(job.data)
        if durable is not None and self._files.is_durable(job.fd, job.data, job.offset):
            self._observe(durable)

    def _begin(self, job: DiskJob) -> None:
        options = self._options()
        delay_us = options.sync_min_us + self._rng.below(options.sync_jitter_us)
        if self._rng.happens(options.slow_per_mille):
            delay_us += self._rng.below(options.slow_us)
        # Simulate the write and the fsync as separate events, so that a crash can happen between them.
        before_us = 1 + delay_us // 4 + self._draw_preemption_us()
        self._loop.after(before_us, self._write, job, delay_us, job is not self.waiting[0])

    def _write(self, job: DiskJob, delay_us: int, overlapped: bool) -> None:
        due_us = 1 + delay_us + self._sync_delay_us()
        began_us = self._loop.now_us()
        self._loop.after(due_us, self._sync, job, self.write(job), began_us, overlapped)

    def _sync(self, job: DiskJob, error: OSError | None, began_us: int, overlapped: bool) -> None:
        hung_until_us = max(self._loop.disk_hung_until_us, self._loop.log_hung_until_us)
        if (hung_us := hung_until_us - self._loop.now_us()) > 0:
            self._loop.after(hung_us, self._sync, job, error, began_us, overlapped)
            return
        if error is None:
            self._fsyncs.append((self._loop.now_us() - began_us, overlapped))
            error = self.sync(job)
        if preemption_us := self._draw_preemption_us():
            self._loop.after(preemption_us, self._finish, job, error)
        else:
            self._finish(job, error)

    def _finish(self, job: DiskJob, error: OSError | None) -> None:
        self.finish(job, error)
        self._wake()
        self._on_queued()

    def _draw_preemption_us(self) -> int:
        if self._options().overlaps and self._rng.happens(PREEMPTION_PER_MILLE):
            return self._rng.below(PREEMPTION_US_MAX)
        return 0


def vary_depth(writer: Writer, loop: MachineLoop, rng: RandomStream) -> None:
    """Keep setting the number of blocks in flight at random, because any depth must be safe at any time."""
    writer.depth = rng.pick([1, 2, 3, 4, 4, 4])
    loop.after(1 + rng.below(DEPTH_CHANGE_US_MAX), vary_depth, writer, loop, rng)


class SimWakeup:
    """A simulated eventfd, which coalesces notifications until it is drained."""

    def __init__(self, loop: MachineLoop, on_durable: Callable[[], object]) -> None:
        self._loop = loop
        self._on_durable = on_durable
        self._noted = False

    def notify(self) -> None:
        if not self._noted:
            self._noted = True
            self._loop.soon(self._on_durable)

    def drain(self) -> None:
        self._noted = False


class SimExecutor(Executor):
    """A simulated background thread for file tasks, which runs them one at a time with random latency."""

    def __init__(
        self, loop: MachineLoop, rng: RandomStream, options: Callable[[], DiskOptions]
    ) -> None:
        self._loop = loop
        self._rng = rng
        self._options = options
        self._free_at_us = 0
        self._queue: deque[Callable[[], None]] = deque()

    def submit[**P, R](self, fn: Callable[P, R], /, *args: P.args, **kwargs: P.kwargs) -> Future[R]:
        future: Future[R] = Future()

        if not self._loop.alive:
            return future

        def work() -> None:
            if not future.set_running_or_notify_cancel():
                return
            try:
                result = fn(*args, **kwargs)
            except Exception as error:  # like a real executor, pass every error to the future
                if isinstance(error, Crashed):
                    raise
                future.set_exception(error)
            else:
                future.set_result(result)

        now_us = self._loop.now_us()
        duration_us = 1 + self._rng.below(2 * self._options().file_us)
        self._free_at_us = (
            max(self._free_at_us, now_us, self._loop.disk_hung_until_us) + duration_us
        )
        self._queue.append(work)
        self._loop.after(self._free_at_us - now_us, self._run_next)
        return future

    def shutdown(self, wait: bool = True, **_: Any) -> None:
        """Run the queued tasks at once. The process must end before its next event."""
        while self._queue:
            self._run_next()

    def _run_next(self) -> None:
        self._queue.popleft()()
