"""Applies committed entries to the engine, exactly once and in log order, and delivers the responses.

Most entries are applied immediately. Entries are queued during replay at startup, and when one entry needs several
event loop iterations. Later entries queue behind them. The queue is applied in time slices, so that health checks
and votes are still handled. Nothing is applied while the engine's state is being replaced.

A slice may last as long as it had to wait for its turn. On a machine that is short of CPU time, one loop iteration
receives many entries, and a slice of fixed length may be spent waiting for the CPU. The queue would then grow until
the member disconnects its clients, whose reconnects overload the next member.

The queue holds index ranges and reads the entries from the log when needed, so a long backlog costs no
memory. Only a partly applied entry and those committed with it stay in memory.
"""

from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import chain

from raftkeeper._engine import Engine
from raftkeeper.raft import Entry, Index
from raftkeeper.raft.messages import BATCH
from raftkeeper.server.basics import limits
from raftkeeper.server.basics.clock import Clock
from raftkeeper.server.interfaces import Clients, Loop
from raftkeeper.server.logs.logger import get_logger
from raftkeeper.server.state.consistency_check import ConsistencyCheck
from raftkeeper.server.write_path.driver_metrics import DriverMetrics
from raftkeeper.storage import StorageFull

log = get_logger(__name__)

LogRecord = tuple[int, int, int, bytes]


@dataclass(slots=True)
class _Range:
    """A range of log entries that are waiting to be applied, with an iterator over them once reading has started."""

    first: Index
    last: Index
    records: Iterator[LogRecord] | None = None
    unfinished: tuple[LogRecord, ...] = ()
    """The partially applied record, or an empty tuple. It is finished before the rest of the range."""


class Applier:
    """Applies committed log entries to the engine, skipping those that it has already applied.

    It is the only caller of `Engine.apply` on a running node.
    """

    def __init__(
        self,
        engine: Engine,
        loop: Loop,
        clock: Clock,
        guarded: Callable[..., None],
        *,
        read: Callable[[Index, Index], Iterator[LogRecord]],
        consistency: ConsistencyCheck,
        metrics: DriverMetrics,
        clients: Clients,
        on_applied_later: Callable[[], None],
        election_us: int,
    ) -> None:
        """Create an applier.

        It reads the log with `read`, and calls `on_applied_later` after each time slice of queued
        entries. `election_us` is the minimum election timeout.
        """
        self.blocked = False
        self.applied_index: Index = 0
        """The index of the last entry that was applied."""
        self._clients = clients
        self._engine = engine
        self._loop = loop
        self._clock = clock
        self._guarded = guarded
        self._read = read
        self._consistency = consistency
        self._metrics = metrics
        self._on_applied_later = on_applied_later
        self._slice_us_max = election_us // 2
        """The limit for a slice that has waited long. A leader sends no heartbeats meanwhile."""
        self._waiting: deque[_Range] = deque()
        self._due = False
        self._stops_after_entry = False

    @property
    def is_empty(self) -> bool:
        """Whether no entries are queued and the applier is not blocked."""
        return not self._waiting and not self.blocked

    def apply(self, entries: tuple[Entry, ...]) -> int:
        """Apply committed entries and deliver the responses, or queue the entries if there is a backlog.

        Returns the time before the delivery, in microseconds.
        """
        began_us = self._clock.now_us()
        if self._waiting or self.blocked:
            self.add(entries[0].index, entries[-1].index)
            return began_us
        engine, consistency, metrics = self._engine, self._consistency, self._metrics
        for position, (index, _, kind, payload) in enumerate(entries):
            is_late = position > 0 and self._clock.now_us() - began_us >= limits.REPLAY_SLICE_US
            if is_late or not engine.apply(index, payload if kind == BATCH else b"", began_us):
                # The time slice has run out, or the engine has not finished applying this entry. Queue this entry
                # and all later ones for the next event loop iteration.
                rest = entries[position:]
                self._waiting.append(_Range(index, rest[-1].index, iter(rest)))
                self._work_soon()
                break
            self.applied_index = index
            metrics.entry_bytes.add(len(payload))
            if index == consistency.at:
                consistency.pass_index()
        ended_us = self._clock.now_us()
        self._clients.deliver()
        metrics.apply.add(ended_us - began_us)
        metrics.commit.end(self.applied_index, ended_us)
        return ended_us

    def replay(self, first: Index, last: Index) -> None:
        """Queue committed entries that are only on disk, as at startup."""
        log.info("log.replay", first_index=first, last_index=last)
        self.add(first, last)

    def add(self, first: Index, last: Index) -> None:
        """Add a range of committed entries to the back of the queue."""
        newest = self._waiting[-1] if self._waiting else None
        if newest is not None and newest.records is None and newest.last + 1 == first:
            newest.last = last
        else:
            self._waiting.append(_Range(first, last))
        self._work_soon()

    def put_first(self, first: Index, last: Index) -> None:
        """Add a range of committed entries to the front of the queue."""
        self._waiting.appendleft(_Range(first, last))
        self._work_soon()

    def clear(self) -> None:
        """Discard the queued entries, because a snapshot covers them."""
        self._waiting.clear()

    def block(self, *, blocked: bool) -> None:
        """Pause or resume applying entries. Applying is paused while the engine's state is being replaced."""
        self.blocked = blocked
        self._work_soon()

    def stop_after_entry(self) -> None:
        """End the time slice that finishes the partly applied entry, so that a snapshot can begin.

        Otherwise, every slice of a backlog of large entries would end inside one.
        """
        self._stops_after_entry = True

    def _work_soon(self) -> None:
        if not self._due and not self.blocked and self._waiting:
            self._due = True
            if self._engine.is_blocked_by_snapshot():
                self._loop.call_later(limits.SNAPSHOT_BACKLOG_WAIT_S, self._guarded, self._work)
            else:
                self._loop.call_soon(self._guarded, self._work, self._clock.now_us())

    def _work(self, queued_us: int | None = None) -> None:
        """Apply queued entries for one time slice. `queued_us` is when it was scheduled, unless that was by a timer."""
        self._due = False
        if self.blocked:
            return
        now_us = self._clock.now_us()
        waited_us = 0 if queued_us is None else now_us - queued_us
        slice_us = max(limits.REPLAY_SLICE_US, min(waited_us, self._slice_us_max))
        until_us = now_us + slice_us
        while self._waiting and self._clock.now_us() < until_us:
            pending = self._waiting[0]
            try:
                if not self._apply_range(pending, until_us):
                    break
                self._waiting.popleft()
            except StorageFull as error:
                log.error("log.read_failed", reason=str(error), retry_s=limits.READ_RETRY_S)
                pending.records = None
                self._due = True
                self._loop.call_later(limits.READ_RETRY_S, self._guarded, self._work)
                break
        self._work_soon()
        self._clients.deliver()
        self.applied_index = self._engine.applied_index
        self._metrics.commit.end(self.applied_index, self._clock.now_us())
        self._on_applied_later()

    def _apply_range(self, pending: _Range, until_us: int) -> bool:
        """Apply entries until the deadline, and return whether the range is complete."""
        engine = self._engine
        if pending.records is None:
            pending.records = self._read(pending.first, pending.last)
        unfinished, pending.unfinished = pending.unfinished, ()
        now_us = self._clock.now_us()
        for record in chain(unfinished, pending.records):
            index, _, kind, payload = record
            if index <= engine.applied_index:
                continue
            if not engine.apply(index, payload if kind == BATCH else b"", now_us):
                pending.unfinished = (record,)
                return False
            self._metrics.replayed += 1
            if index == self._consistency.at:
                self._consistency.pass_index()
            now_us = self._clock.now_us()
            if now_us >= until_us or self._stops_after_entry:
                self._stops_after_entry = False
                return False
        return True
