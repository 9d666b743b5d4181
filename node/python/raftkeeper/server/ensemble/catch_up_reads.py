"""Rate-limited reads of old log entries for lagging members, one read at a time.

The core requests entries as fast as the member's window allows. Serving them at that rate would
take event loop time and CPU from client requests. Entries still in memory bypass this module, so a
slightly lagging member is not slowed down. The log bypasses the page cache, so another thread waits for the disk.

A member that writes wait for (`awaited_members.py`) is served first, and is not limited.
"""

from collections.abc import Callable, Iterable
from concurrent.futures import Future

from raftkeeper.raft import DiskRead, Entry, MemberId, RaftCore, Role
from raftkeeper.server.basics import limits
from raftkeeper.server.basics.clock import Clock
from raftkeeper.server.interfaces import Loop
from raftkeeper.server.logs.logger import get_logger
from raftkeeper.server.write_path.step_runner import StepRunner
from raftkeeper.storage import Record, StorageFull, Writer

log = get_logger(__name__)


class CatchUpReads:
    """Reads old log entries from disk for lagging members, under a rate limit.

    At most one read is queued per member.
    """

    def __init__(
        self,
        runner: StepRunner,
        *,
        core: RaftCore,
        writer: Writer,
        loop: Loop,
        clock: Clock,
        bytes_per_s: int,
        is_awaited: Callable[[MemberId], bool],
    ) -> None:
        self._runner = runner
        self._core = core
        self._writer = writer
        self._loop = loop
        self._clock = clock
        self._bytes_per_s = bytes_per_s
        self._is_awaited = is_awaited
        self._waiting: dict[MemberId, DiskRead] = {}
        """Pending reads in request order. A member's newer request replaces its older one."""
        self._due = False
        """Whether a read is about to start, or in progress."""
        self._is_pausing = False
        """Whether the timer of the rate limit is running. An awaited member's read does not wait for it."""
        self._debt_bytes = 0.0
        """Bytes read in excess of the rate limit."""
        self._paid_us = clock.now_us()
        self._paid_logged = writer.bytes_written

    def take(self, requests: Iterable[DiskRead]) -> None:
        """Queue the Raft core's requests to read log entries from disk.

        They are served in later event loop iterations.
        """
        for disk_read in requests:
            self._waiting.pop(disk_read.to, None)
            self._waiting[disk_read.to] = disk_read
        self._work_soon()

    def _work_soon(self) -> None:
        if self._due or not self._waiting:
            return
        pause_s = self._pause_s(self._next_member())
        if not pause_s:
            self._due = True
            self._loop.call_soon(self._runner.guarded, self._work)
        elif not self._is_pausing:
            self._is_pausing = True
            self._loop.call_later(pause_s, self._runner.guarded, self._end_pause)

    def _end_pause(self) -> None:
        self._is_pausing = False
        if self._waiting and not self._due:
            self._due = True
            self._work()

    def _next_member(self) -> MemberId:
        oldest = next(iter(self._waiting))
        return next(filter(self._is_awaited, self._waiting), oldest)

    def _work(self) -> None:
        member = self._next_member()
        if not self._pause_s(member):
            wanted = self._waiting.pop(member)
            if self._is_current(wanted):
                bytes_max = self._core.config.append_bytes_max
                self._collect(wanted, self._writer.read_later(wanted.first, wanted.last, bytes_max))
                return
        self._due = False
        self._work_soon()

    def _collect(self, wanted: DiskRead, reading: Future[list[Record]]) -> None:
        if not reading.done():
            poll_s = limits.CATCH_UP_PAUSE_MIN_S
            self._loop.call_later(poll_s, self._runner.guarded, self._collect, wanted, reading)
            return
        if self._is_current(wanted):
            # If the entries were compacted or deleted, or no file descriptor is available, deliver none. The Raft core
            # then retries or sends a snapshot instead.
            is_purged = wanted.first < self._writer.first_index
            has_failed = is_purged or isinstance(reading.exception(), StorageFull)
            if has_failed and not is_purged:
                # The check for missing files does not see a segment that only refuses to open.
                log.error("log.read_failed", reason=str(reading.exception()), member=wanted.to)
            self._deliver(wanted, [] if has_failed else reading.result())
        self._due = False
        self._work_soon()

    def _is_current(self, wanted: DiskRead) -> bool:
        """Return whether a request is from this leadership. Another leader may have overwritten the entries."""
        return self._core.role is Role.LEADER and wanted.term == self._core.term

    def _deliver(self, wanted: DiskRead, records: list[Record]) -> None:
        entries: list[Entry] = []
        total = cost_bytes = 0
        for record in records:
            entries.append(Entry(*record))
            total += len(record[3])
            cost_bytes += max(len(record[3]), limits.CATCH_UP_ENTRY_COST_BYTES)
            if total >= self._core.config.append_bytes_max:
                break
        # A debt for an awaited member would stop every other catch-up, long after the outage.
        if not self._is_awaited(wanted.to):
            self._debt_bytes += cost_bytes
        self._core.entries_read(wanted, tuple(entries))
        self._runner.schedule()

    def _pause_s(self, member: MemberId) -> float:
        """Return how long the next read for a member must wait to respect the rate limit.

        An idle period earns a burst of at most one read.
        """
        if not self._bytes_per_s or self._is_awaited(member):
            return 0.0
        now_us, logged = self._clock.now_us(), self._writer.bytes_written
        paid = (now_us - self._paid_us) * self._bytes_per_s / 1e6
        # A lagging member could never catch up if clients wrote faster than the configured catch-up rate. Raise the
        # allowed rate by a multiple of the current write rate.
        times = limits.CATCH_UP_WRITE_RATE_FACTOR * len(self._core.members)
        paid += times * (logged - self._paid_logged)
        self._paid_us, self._paid_logged = now_us, logged
        saved_max = self._core.config.append_bytes_max
        self._debt_bytes = max(-saved_max, self._debt_bytes - paid)
        if self._debt_bytes <= 0:
            return 0.0
        needed_s = self._debt_bytes / self._bytes_per_s
        return min(max(needed_s, limits.CATCH_UP_PAUSE_MIN_S), limits.CATCH_UP_PAUSE_MAX_S)
