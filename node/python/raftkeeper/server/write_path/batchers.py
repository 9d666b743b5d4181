"""Where batches go: a leader proposes them to its log, a follower forwards them to the leader.

The engine keeps each batch of this node until it is settled: applied or given up. All unsettled ones go again, in
order, to every new leader; the state machine applies each once. Nothing here looks into a batch.

There is one batcher for each role. The driver calls the current one whenever the engine has something for the log.

When does a batch leave?
------------------------
It costs nearly the same with one write in it as with a hundred, and each entry is work for all members. So where
clients are *prompt*, which means that they ask again at once, one batch is under way, and the next one waits for all
who were answered. Each member waits for its clients (`crates/engine/src/front/proposal/prompt_clients.rs`). The leader also waits for
the batches of those members whose prompt clients were in the last entry (`crates/engine/src/front/proposal/queue.rs`).

Where most clients think between two requests, waiting is in vain: a batch leaves at once, while fewer than
`BATCHES_UNDER_WAY` are under way.

In both cases the next batch leaves anyway some time after the last one, `BATCH_SPACING_US` or `THINKERS_SPACING_US`:
some client is slow, or what the batches wait for is a long way or a slow disk, and not the processor.
"""

from collections.abc import Callable
from typing import Protocol

from raftkeeper._engine import Engine
from raftkeeper.raft import NO_MEMBER, MemberId, RaftCore
from raftkeeper.server import limits
from raftkeeper.server.clock import Clock
from raftkeeper.server.logs import get_logger
from raftkeeper.server.write_path.driver_metrics import DriverMetrics
from raftkeeper.server.write_path.interfaces import (
    WANTS_PROMPT_BATCH,
    WANTS_WHOLE_BATCH,
    ForwardedBatch,
    Loop,
    PeerLinks,
)
from raftkeeper.storage import Writer

log = get_logger(__name__)


class Batcher(Protocol):
    """What the driver asks of the current one."""

    def propose(self) -> bool:
        """Lets one batch leave, if there is one and it may. Returns whether one has left."""


class _Pace:
    """Keeps a distance between two batches."""

    def __init__(self, clock: Clock, loop: Loop, schedule: Callable[[], None]) -> None:
        """`schedule` makes the driver call its batcher again."""
        self.left_us = 0
        """When the last batch left."""
        self._clock = clock
        self._loop = loop
        self._schedule = schedule
        self._has_timer = False

    def holds_back(self, under_way: int, wants: int) -> bool:
        """Whether the next batch waits. To be asked when others are under way, or prompt clients are missing in it."""
        if under_way >= limits.BATCHES_UNDER_WAY_MAX:
            return True
        if wants & WANTS_PROMPT_BATCH:
            spacing_us = limits.BATCH_SPACING_US
        elif under_way >= limits.BATCHES_UNDER_WAY:
            spacing_us = limits.THINKERS_SPACING_US
        else:
            return False
        wait_us = self.left_us + spacing_us - self._clock.now_us()
        if wait_us > 0 and not self._has_timer:
            self._has_timer = True  # perhaps nothing else wakes the loop
            self._loop.call_later(max(wait_us, limits.TIMER_US_MIN) / 1e6, self._on_timer)
        return wait_us > 0

    def _on_timer(self) -> None:
        self._has_timer = False
        self._schedule()


class LeaderBatcher:
    """The leader: proposes its own batches and those of followers, several in one entry.

    A leader that is the only member waits for its own disk alone. Then one entry is under way, and the next batch
    grows meanwhile.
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
        record_bytes_max: int,
        log_bytes_max: int,
    ) -> None:
        self.has_followers = False
        self.pending_bytes_max = 0
        """0 while the batches of this node's own clients must wait."""
        self._engine = engine
        self._core = core
        self._writer = writer
        self._clock = clock
        self._loop = loop
        self._schedule = schedule
        self._metrics = metrics
        self._record_bytes_max = record_bytes_max
        self._log_bytes_max = log_bytes_max
        self._pace = _Pace(clock, loop, schedule)
        self._has_notice_timer = False

    def propose(self) -> bool:
        core, pace, wants = self._core, self._pace, self._engine.pending_work
        if not core.may_propose or self._writer.available_bytes < self._record_bytes_max:
            return False
        if core.log.cached_bytes > self._log_bytes_max:
            return (
                False  # entries stay in memory until they are committed and on this member's disk
            )
        under_way = core.log.last_index - core.commit_index
        if under_way and not self.has_followers:
            return False
        if (under_way or not wants & WANTS_WHOLE_BATCH) and pace.holds_back(under_way, wants):
            return False
        entry = self._engine.next_entry(self._clock.wall_ms(), self.pending_bytes_max)
        if entry is None:
            return False
        payload, awaited_by = entry
        now_us = self._clock.now_us()
        in_stream = self.has_followers and now_us - pace.left_us <= limits.STREAM_GAP_US
        pace.left_us = now_us
        index = core.propose(payload, awaited_by, in_stream=in_stream)
        self._metrics.batches += 1
        self._metrics.commit.begin(index, now_us)
        if in_stream and not self._has_notice_timer:
            self._release_notices_in_time()
        return True

    def _release_notices_in_time(self) -> None:
        """While the stream of entries goes on, each append tells what is committed. When it ends, notices must."""
        wait_us = self._pace.left_us + limits.COMMIT_NOTICE_WAIT_US - self._clock.now_us()
        self._has_notice_timer = wait_us >= limits.TIMER_US_MIN
        if self._has_notice_timer:
            self._loop.call_later(wait_us / 1e6, self._release_notices_in_time)
        else:
            self._core.release_notices()
            self._schedule()


class ForwardingBatcher:
    """A follower: its batches go to the leader, in order, with the term they are meant for."""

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
    ) -> None:
        self.pending_bytes_max = 0
        """0 while the batches of this node's own clients must wait."""
        self._engine = engine
        self._core = core
        self._links = links
        self._clock = clock
        self._metrics = metrics
        self._pace = _Pace(clock, loop, schedule)
        self._followed = (NO_MEMBER, 0)
        """The leader that has all unsettled batches, and its term."""
        self._oldest_at_loss = 0
        self._link_losses = 0

    def propose(self) -> bool:
        core, pace, wants = self._core, self._pace, self._engine.pending_work
        if self._followed != (core.leader_id, core.term):
            return False  # a new leader has to get the older batches first
        under_way = self._engine.pending_batch_count
        if (under_way or not wants & WANTS_WHOLE_BATCH) and pace.holds_back(under_way, wants):
            return False
        batch = self._engine.next_batch(self.pending_bytes_max)
        if batch is None:
            return False
        is_prompt = bool(wants & WANTS_PROMPT_BATCH)
        self._links.send_batch(core.leader_id, ForwardedBatch(core.term, *batch, is_prompt))
        pace.left_us = self._clock.now_us()
        self._metrics.batches += 1
        return True

    def send_again(self) -> None:
        """Sends all unsettled batches: the leader is new, or the link to it is."""
        core = self._core
        self._followed = (core.leader_id, core.term)
        for batch in self._engine.pending_batches():
            self._links.send_batch(core.leader_id, ForwardedBatch(core.term, *batch))

    def count_reconnect(self, member: MemberId) -> None:
        """Abandon the unsettled batches if link after link to the leader breaks before the oldest one is settled.

        On a path that drops large packets, resending a large batch would block every new link, and with it this
        member's lease renewals, indefinitely.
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
    """No leader is known: requests gather in the engine, which stops reading when it has enough."""

    def propose(self) -> bool:
        return False
