"""Rate-limited reads of old log entries for lagging members, one read at a time.

The core requests entries as fast as the member's window allows. Serving them at that rate would
take event loop time and CPU from client requests. Entries still in memory bypass this module, so a
slightly lagging member is not slowed down.
"""

from collections.abc import Iterable

from raftkeeper.raft import DiskRead, Entry, MemberId, RaftCore, Role
from raftkeeper.server import limits
from raftkeeper.server.clock import Clock
from raftkeeper.server.write_path.interfaces import Loop
from raftkeeper.server.write_path.step_runner import StepRunner
from raftkeeper.storage import StorageFull, Writer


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
    ) -> None:
        self._runner = runner
        self._core = core
        self._writer = writer
        self._loop = loop
        self._clock = clock
        self._bytes_per_s = bytes_per_s
        self._waiting: dict[MemberId, DiskRead] = {}
        """Pending reads in request order. A member's newer request replaces its older one."""
        self._due = False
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
        self._due = True
        pause_s = self._pause_s()
        if pause_s:
            self._loop.call_later(pause_s, self._runner.guarded, self._work)
        else:
            self._loop.call_soon(self._runner.guarded, self._work)

    def _work(self) -> None:
        self._due = False
        if self._waiting and not self._pause_s():
            self._read(self._waiting.pop(next(iter(self._waiting))))
        self._work_soon()

    def _read(self, disk_read: DiskRead) -> None:
        core = self._core
        if core.role is not Role.LEADER or disk_read.term != core.term:
            return  # stale request; a new leader may have overwritten the entries
        entries: list[Entry] = []
        total = cost = 0
        try:
            for record in self._writer.read(disk_read.first, disk_read.last):
                entries.append(Entry(*record))
                total += len(record[3])
                cost += max(len(record[3]), limits.CATCH_UP_ENTRY_COST_BYTES)
                if total >= core.config.append_bytes_max:
                    break
        except (KeyError, StorageFull):
            # The read fails if the entries were compacted or no file descriptor is available. Return no
            # entries, so that the Raft core retries or sends a snapshot instead.
            entries.clear()
        self._debt_bytes += cost
        core.entries_read(disk_read, tuple(entries))
        self._runner.schedule()

    def _pause_s(self) -> float:
        """Return how long the next read must wait to respect the rate limit.

        An idle period earns a burst of at most one read.
        """
        if not self._bytes_per_s:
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
