"""Reads old entries of the log for members that are far behind, one read at a time and at a rate.

The core asks for them as soon as the member's window allows, which would fill the leader's loop, and
then the processors that members may share, with the past while clients wait for the present. What is
still in memory never comes through here, so a member that is a little behind is not slowed. It must
not decide what is sent.
"""

from collections.abc import Iterable

from raftkeeper.raft import DiskRead, Entry, MemberId, RaftCore, Role
from raftkeeper.server import limits
from raftkeeper.server.clock import Clock
from raftkeeper.server.write_path.interfaces import Loop
from raftkeeper.server.write_path.step_runner import StepRunner
from raftkeeper.storage import StorageFull, Writer


class CatchUpReads:
    """What the core has asked for and has not got; at most one for each member."""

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
        """In the order of asking. A newer one of a member takes the place of one that was given up."""
        self._due = False
        self._debt_bytes = 0.0
        """What was read and is not yet paid for by time."""
        self._paid_us = clock.now_us()
        self._paid_logged = writer.bytes_written

    def take(self, asked: Iterable[DiskRead]) -> None:
        """They are answered in later turns."""
        for disk_read in asked:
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
            self._answer(self._waiting.pop(next(iter(self._waiting))))
        self._work_soon()

    def _answer(self, disk_read: DiskRead) -> None:
        core = self._core
        if core.role is not Role.LEADER or disk_read.term != core.term:
            return  # nobody waits for it any more, and the log may be another member's now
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
            # The entries were purged meanwhile, or no file descriptor is left to read them: the core sends a snapshot.
            entries.clear()
        self._debt_bytes += cost
        core.entries_read(disk_read, tuple(entries))
        self._runner.schedule()

    def _pause_s(self) -> float:
        """How long to wait before the next read. No more than one of them can be saved up."""
        if not self._bytes_per_s:
            return 0.0
        now_us, logged = self._clock.now_us(), self._writer.bytes_written
        paid = (now_us - self._paid_us) * self._bytes_per_s / 1e6
        # Else members would never catch up with clients that write faster than this rate.
        times = limits.CATCH_UP_TIMES_LOGGED * len(self._core.members)
        paid += times * (logged - self._paid_logged)
        self._paid_us, self._paid_logged = now_us, logged
        saved_max = self._core.config.append_bytes_max
        self._debt_bytes = max(-saved_max, self._debt_bytes - paid)
        if self._debt_bytes <= 0:
            return 0.0
        needed_s = self._debt_bytes / self._bytes_per_s
        return min(max(needed_s, limits.CATCH_UP_PAUSE_MIN_S), limits.CATCH_UP_PAUSE_MAX_S)
