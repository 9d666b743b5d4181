"""Submission of batches: a leader proposes them to its log, and a follower forwards them to the leader.

The engine keeps each local batch pending until it is applied or discarded. Pending batches are
resent in order to every new leader, and the state machine applies each only once.
`write_deadlines.py` limits how long they may wait. There is one batcher per role, and the driver
calls the current one whenever the engine has writes.

Batching policy
---------------
The leader proposes at most one entry per interval, which `entry_interval.py` computes. It proposes
sooner if waiting gains nothing: the previous entry is committed, and its writes have been replaced
by as many new ones (`front/proposal/expected_writes.rs`).

Followers forward writes immediately, so that a write does not wait twice. They slow down only while
many of their batches are in flight, which bounds the leader's message rate.
See docs/design/consensus.md#pacing-entries.
"""

from collections.abc import Callable
from typing import Protocol

from raftkeeper._engine import Engine
from raftkeeper.raft import NO_MEMBER, MemberId, RaftCore
from raftkeeper.server.basics import limits
from raftkeeper.server.basics.clock import Clock
from raftkeeper.server.interfaces import (
    WANTS_WHOLE_BATCH,
    ForwardedBatch,
    Loop,
    PeerLinks,
)
from raftkeeper.server.logs.logger import get_logger
from raftkeeper.server.write_path.driver_metrics import DriverMetrics
from raftkeeper.server.write_path.entry_interval import EntryInterval
from raftkeeper.server.write_path.write_deadlines import WriteDeadlines
from raftkeeper.storage import Writer

log = get_logger(__name__)


class Batcher(Protocol):
    """Submits write batches. The implementation depends on this member's Raft role."""

    def propose(self) -> bool:
        """Submit the next batch of writes if one is ready and not being delayed. Return whether one was submitted."""


class _Pacer:
    """Delays the next batch of writes briefly, so that more writes can join it."""

    def __init__(self, clock: Clock, loop: Loop, schedule: Callable[[], None]) -> None:
        """Create a pacer that calls `schedule` when a wait ends."""
        self.last_sent_us = 0
        """Time at which the previous batch was submitted."""
        self._clock = clock
        self._loop = loop
        self._schedule = schedule
        self._has_timer = False

    def should_wait(self, interval_us: int) -> bool:
        """Return whether to delay the next batch because `interval_us` has not passed since the previous one.

        If so, set a timer for the end of the interval.
        """
        wait_us = self.last_sent_us + interval_us - self._clock.now_us()
        if wait_us > 0 and not self._has_timer:
            # Set a timer, because there may be no other event to wake the loop.
            self._has_timer = True
            self._loop.call_later(max(wait_us, limits.TIMER_US_MIN) / 1e6, self._on_timer)
        return wait_us > 0

    def _on_timer(self) -> None:
        self._has_timer = False
        self._schedule()


class LeaderBatcher:
    """Proposes the write batches of the leader and its followers, combining several of them in one log entry.

    With a single member, there is no network round trip for pipelining to hide, so only as many entries are in
    flight as the disk writes at once. The next batch accumulates meanwhile.
    """

    def __init__(
        self,
        *,
        engine: Engine,
        core: RaftCore,
        writer: Writer,
        clock: Clock,
        loop: Loop,
        schedule: Callable[[], None],
        metrics: DriverMetrics,
        deadlines: WriteDeadlines,
        record_bytes_max: int,
        log_bytes_max: int,
    ) -> None:
        self.has_followers = False
        self.interval = EntryInterval(lambda: engine.last_zxid)
        self.pending_bytes_max = 0
        """Maximum total size of this node's batches in flight, or 0 while no batch may be submitted."""
        self._engine = engine
        self._core = core
        self._writer = writer
        self._clock = clock
        self._loop = loop
        self._schedule = schedule
        self._metrics = metrics
        self._deadlines = deadlines
        self._record_bytes_max = record_bytes_max
        self._log_bytes_max = log_bytes_max
        self._pacer = _Pacer(clock, loop, schedule)
        self._has_notice_timer = False

    def propose(self) -> bool:
        core, pacer = self._core, self._pacer
        if not core.may_propose or self._writer.available_bytes < self._record_bytes_max:
            return False
        # Entries cannot be evicted from the log cache until they are committed and durable locally. Stop proposing
        # while the cache is full, to bound its memory use.
        if core.log.cached_bytes > self._log_bytes_max:
            return False
        in_flight = core.log.last_index - core.commit_index
        in_flight_max = limits.ENTRIES_IN_FLIGHT_MAX if self.has_followers else self._writer.depth
        if in_flight >= in_flight_max:
            return False
        may_gain = in_flight or not self._engine.pending_work & WANTS_WHOLE_BATCH
        if may_gain and pacer.should_wait(self.interval.with_in_flight(in_flight)):
            return False
        now_us = self._clock.now_us()
        if now_us >= self._deadlines.due_us:
            self._deadlines.check(now_us)
        entry = self._engine.next_entry(self._clock.wall_ms(), self.pending_bytes_max)
        if entry is None:
            return False
        payload, awaited_by = entry
        in_stream = self.has_followers and now_us - pacer.last_sent_us <= limits.STREAM_GAP_US
        pacer.last_sent_us = now_us
        index = core.propose(payload, awaited_by, in_stream=in_stream)
        self._metrics.batches += 1
        self._metrics.commit.begin(index, now_us)
        self.interval.on_proposed(index, now_us)
        if in_stream and not self._has_notice_timer:
            self._release_notices_in_time()
        return True

    def _release_notices_in_time(self) -> None:
        """Send the commit index to followers once proposals pause.

        While proposals continue, the append messages already carry the commit index.
        """
        wait_us = self._pacer.last_sent_us + limits.COMMIT_NOTICE_WAIT_US - self._clock.now_us()
        self._has_notice_timer = wait_us >= limits.TIMER_US_MIN
        if self._has_notice_timer:
            self._loop.call_later(wait_us / 1e6, self._release_notices_in_time)
        else:
            self._core.release_notices()
            self._schedule()


class ForwardingBatcher:
    """Forwards a follower's write batches to the leader in order, tagged with the leader's term."""

    def __init__(
        self,
        engine: Engine,
        core: RaftCore,
        links: PeerLinks,
        clock: Clock,
        loop: Loop,
        *,
        schedule: Callable[[], None],
        metrics: DriverMetrics,
        deadlines: WriteDeadlines,
    ) -> None:
        self.pending_bytes_max = 0
        """Maximum total size of this node's batches in flight, or 0 while no batch may be submitted."""
        self._engine = engine
        self._core = core
        self._links = links
        self._clock = clock
        self._metrics = metrics
        self._pacer = _Pacer(clock, loop, schedule)
        self._deadlines = deadlines
        self._followed = (NO_MEMBER, 0)
        """The leader and term to which all pending batches have been sent."""
        self._oldest_at_loss = 0
        self._link_losses = 0

    def propose(self) -> bool:
        core, pacer = self._core, self._pacer
        if self._followed != (core.leader_id, core.term):
            return False  # the leader or term has changed, so pending batches must be resent first
        is_busy = self._engine.pending_batch_count >= limits.FORWARDED_BATCHES_UNPACED
        if is_busy and pacer.should_wait(limits.FORWARD_INTERVAL_US):
            return False
        batch = self._engine.next_batch(self.pending_bytes_max)
        if batch is None:
            return False
        granted_us = self._deadlines.granted_us
        self._links.send_batch(core.leader_id, ForwardedBatch(core.term, *batch, granted_us))
        pacer.last_sent_us = self._clock.now_us()
        self._metrics.batches += 1
        return True

    def resend_pending(self) -> None:
        """Resend all pending batches after a leader change or a reconnect."""
        core = self._core
        # The leader trusts a new term or link, so do not wait for the next tick, which may follow a long pause.
        self._deadlines.check(self._clock.now_us())
        self._deadlines.forwarded_to = core.leader_id
        self._followed = (core.leader_id, core.term)
        granted_us = self._deadlines.granted_us
        for batch in self._engine.pending_batches():
            self._links.send_batch(core.leader_id, ForwardedBatch(core.term, *batch, granted_us))

    def count_reconnect(self, member: MemberId) -> None:
        """Count a reconnect to the leader, and discard the pending batches after too many without progress.

        If the network drops large packets, resending a large batch would stall every new connection. This member
        could then never renew its session leases.
        """
        if member != self._followed[0] or not self._engine.pending_batch_count:
            return
        oldest, _ = self._engine.pending_batches()[0]
        self._link_losses = self._link_losses + 1 if oldest == self._oldest_at_loss else 1
        self._oldest_at_loss = oldest
        if self._link_losses >= limits.BATCH_LINK_LOSSES_MAX:
            log.warning(
                "batch.abandoned",
                reason=f"the link to member {member} broke {self._link_losses} times: check the network and its MTU",
                effect="clients with writes in flight are disconnected",
            )
            self._engine.discard_batches()


class NoBatcher:
    """The batcher used while no leader is known. Requests accumulate in the engine, which applies backpressure."""

    def propose(self) -> bool:
        return False
