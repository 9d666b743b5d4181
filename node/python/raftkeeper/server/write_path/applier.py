"""Committed entries go in here, and become answers to clients. Each entry is applied once, in the order of the log.

Most are applied at once. Some have to wait: the log that is read at a start, an entry that takes several turns of
the loop, and everything behind these. They get a slice of time in each turn, so that health is told and votes are
answered meanwhile. Nothing is applied while the engine's state is being replaced.

The applier remembers which entries wait and not what is in them: they are read from the log on disk in their turn.
The core forgets entries once a Ready has brought them, so a long wait costs no memory. Only an entry that is applied
in part, and those that were committed with it, stay in memory.
"""

from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import chain

from raftkeeper._engine import Engine
from raftkeeper.raft import Entry, Index
from raftkeeper.raft.messages import BATCH
from raftkeeper.server import limits
from raftkeeper.server.clock import Clock
from raftkeeper.server.ensemble.consistency_check import ConsistencyCheck
from raftkeeper.server.logs import get_logger
from raftkeeper.server.write_path.driver_metrics import DriverMetrics
from raftkeeper.server.write_path.interfaces import Clients, Loop
from raftkeeper.storage import StorageFull

log = get_logger(__name__)

LogRecord = tuple[int, int, int, bytes]


@dataclass(slots=True)
class _Stretch:
    """Entries first..last, and the records once they are being read."""

    first: Index
    last: Index
    records: Iterator[LogRecord] | None = None
    unfinished: tuple[LogRecord, ...] = ()
    """The record that is applied in part, if there is one. It comes before the others."""


class Applier:
    """The only caller of `Engine.apply`. Entries that the engine has already are passed over."""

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
    ) -> None:
        """`read` reads entries of the log; `on_applied_later` is called after each slice of those that waited."""
        self.blocked = False
        self.applied_index: Index = 0
        """How far the engine was when entries were applied last."""
        self._clients = clients
        self._engine = engine
        self._loop = loop
        self._clock = clock
        self._guarded = guarded
        self._read = read
        self._consistency = consistency
        self._metrics = metrics
        self._on_applied_later = on_applied_later
        self._waiting: deque[_Stretch] = deque()
        self._due = False

    @property
    def is_empty(self) -> bool:
        """Whether nothing waits."""
        return not self._waiting and not self.blocked

    def apply(self, entries: tuple[Entry, ...]) -> None:
        """Applies entries that are committed, and sends the answers: now, or behind those that wait."""
        if self._waiting or self.blocked:
            self.add(entries[0].index, entries[-1].index)
            return
        engine, consistency, metrics = self._engine, self._consistency, self._metrics
        began_us = self._clock.now_us()
        for position, (index, _, kind, payload) in enumerate(entries):
            is_late = position > 0 and self._clock.now_us() - began_us >= limits.REPLAY_SLICE_US
            if is_late or not engine.apply(index, payload if kind == BATCH else b"", began_us):
                # This entry needs another turn. It waits, and so do those behind it.
                rest = entries[position:]
                self._waiting.append(_Stretch(index, rest[-1].index, iter(rest)))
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

    def replay(self, first: Index, last: Index) -> None:
        """Committed entries that are on disk only, as at a start."""
        log.info("log.replay", first_index=first, last_index=last)
        self.add(first, last)

    def add(self, first: Index, last: Index) -> None:
        """Durable entries, behind everything that waits."""
        newest = self._waiting[-1] if self._waiting else None
        if newest is not None and newest.records is None and newest.last + 1 == first:
            newest.last = last
        else:
            self._waiting.append(_Stretch(first, last))
        self._work_soon()

    def put_first(self, first: Index, last: Index) -> None:
        """Durable entries, before everything that waits."""
        self._waiting.appendleft(_Stretch(first, last))
        self._work_soon()

    def clear(self) -> None:
        """All of it is in a snapshot."""
        self._waiting.clear()

    def block(self, *, blocked: bool) -> None:
        """Whether the engine's state is being replaced."""
        self.blocked = blocked
        self._work_soon()

    def _work_soon(self) -> None:
        if not self._due and not self.blocked and self._waiting:
            self._due = True
            if self._engine.is_blocked_by_snapshot():
                self._loop.call_later(limits.SNAPSHOT_BACKLOG_WAIT_S, self._guarded, self._work)
            else:
                self._loop.call_soon(self._guarded, self._work)

    def _work(self) -> None:
        self._due = False
        if self.blocked:
            return
        now_us = self._clock.now_us()
        until_us = now_us + limits.REPLAY_SLICE_US
        while self._waiting and self._clock.now_us() < until_us:
            stretch = self._waiting[0]
            try:
                if not self._apply_stretch(stretch, now_us, until_us):
                    break
                self._waiting.popleft()
            except StorageFull as error:
                log.error("log.read_failed", reason=str(error), retry_s=limits.READ_RETRY_S)
                stretch.records = None
                self._due = True
                self._loop.call_later(limits.READ_RETRY_S, self._guarded, self._work)
                break
        self._work_soon()
        self._clients.deliver()
        self.applied_index = self._engine.applied_index
        self._metrics.commit.end(self.applied_index, self._clock.now_us())
        self._on_applied_later()

    def _apply_stretch(self, stretch: _Stretch, now_us: int, until_us: int) -> bool:
        """Returns whether all of it is applied. If not, the others have their turn."""
        engine = self._engine
        if stretch.records is None:
            stretch.records = self._read(stretch.first, stretch.last)
        unfinished, stretch.unfinished = stretch.unfinished, ()
        for record in chain(unfinished, stretch.records):
            index, _, kind, payload = record
            if index <= engine.applied_index:
                continue
            if not engine.apply(index, payload if kind == BATCH else b"", now_us):
                stretch.unfinished = (record,)
                return False
            self._metrics.replayed += 1
            self._metrics.bytes_replayed += len(payload)
            if index == self._consistency.at:
                self._consistency.pass_index()
            if self._clock.now_us() >= until_us:
                return False
        return True
