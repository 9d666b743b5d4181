"""Where batches go: a leader proposes them to its log, a follower forwards them to the leader.

The engine keeps each batch of this node until it is settled: applied or given up. All unsettled ones go again, in
order, to every new leader; the state machine applies each once. Nothing here looks into a batch.

There is one batcher for each role. The driver asks the current one whether a batch may leave now (`idle`),
and then lets it leave (`propose`).

When does a batch leave?
------------------------
It costs nearly the same with one write in it as with a hundred, and each entry is work for all members. So where
clients are *prompt*, which means that they ask again at once, one batch is under way, and the next one waits for all
who were answered. Each member waits for its clients (`engine/src/front/prompt_clients.rs`). The leader also waits for
the batches of those members whose prompt clients were in the last entry.

Where most clients think between two requests, waiting is in vain: a batch leaves at once, while fewer than
`BATCHES_UNDER_WAY` are under way.

In both cases the next batch leaves anyway some time after the last one, `BATCH_SPACING_US` or `THINKERS_SPACING_US`:
some client is slow, or what the batches wait for is a long way or a slow disk, and not the processor.
"""

from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

from raftkeeper._engine import Engine
from raftkeeper.raft import NO_MEMBER, MemberId, RaftCore
from raftkeeper.server import limits
from raftkeeper.server.clock import Clock
from raftkeeper.server.logs import get_logger
from raftkeeper.server.write_path.interfaces import ForwardedBatch, Loop, PeerLinks
from raftkeeper.storage import Writer

log = get_logger(__name__)


WANTS_WHOLE_BATCH = 32
WANTS_PROMPT_BATCH = 64


class Batcher(Protocol):
    """What the driver asks of the current one."""

    @property
    def idle(self) -> bool:
        """Whether a batch may leave now."""

    def propose(self, now_us: int) -> bool:
        """Lets one batch leave; whether there was one."""


class QueuedBatch(NamedTuple):
    """A batch that waits to be proposed, and whose it is."""

    member: MemberId
    data: bytes
    is_prompt: bool
    """Its clients ask again at once when they are answered."""


@dataclass(slots=True)
class ProposalQueue:
    """On a leader: batches that wait for the next entry. Bounded by what each member may keep unsettled."""

    batches: deque[QueuedBatch] = field(default_factory=deque)
    """The leader's own ones are put in here too."""
    awaited: set[MemberId] = field(default_factory=set)
    """Members with prompt clients in the last entry, of whom nothing has come since."""
    is_prompt: bool = False
    """Whether there were any in the last entry."""
    expected: dict[MemberId, int] = field(default_factory=dict)
    """The number that comes next over each member's link."""

    def add(self, member: MemberId, batch: ForwardedBatch) -> bool:
        """Adds a follower's batch. Returns False when one before it is missing: the link is broken then."""
        _, number, data, is_prompt = batch
        expected = self.expected.get(member)
        if expected is not None and number != expected:
            return number < expected  # one that went twice: the first is in the log already
        self.expected[member] = number + 1
        self.awaited.discard(member)
        self.batches.append(QueuedBatch(member, data, is_prompt))
        return True

    def forget_link(self, member: MemberId) -> None:
        """Its link is gone: over the next one it begins again with its first unsettled batch."""
        self.expected.pop(member, None)
        self.awaited.discard(member)
        self.batches = deque(queued for queued in self.batches if queued.member != member)

    def clear(self) -> None:
        """The term is over; each member sends to the next leader what is unsettled."""
        self.batches.clear()
        self.expected.clear()
        self.awaited.clear()

    def take(self, bytes_max: int) -> tuple[list[MemberId], list[bytes]]:
        """What fits into one entry, in order; one batch at least. Whose the batches are, and the batches."""
        members: list[MemberId] = []
        batches: list[bytes] = []
        queue = self.batches
        self.awaited.clear()
        while queue and (not batches or len(queue[0].data) <= bytes_max):
            member, data, is_prompt = queue.popleft()
            if is_prompt:
                self.awaited.add(member)
            members.append(member)
            batches.append(data)
            bytes_max -= len(data)
        self.is_prompt = bool(self.awaited)
        return members, batches


class _Pace:
    """Whether the next batch may leave."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.left_us = 0
        """When the last batch left."""

    def allows(self, under_way: int, *, is_prompt: bool, is_whole: bool) -> bool:
        if under_way < (is_whole if is_prompt else limits.BATCHES_UNDER_WAY):
            return True
        spacing_us = limits.BATCH_SPACING_US if is_prompt else limits.THINKERS_SPACING_US
        waited_us = self._clock.now_us() - self.left_us
        return under_way < limits.BATCHES_UNDER_WAY_MAX and waited_us >= spacing_us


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
        links: PeerLinks,
        loop: Loop,
        schedule: Callable[[], None],
        queue: ProposalQueue,
        batch_bytes_max: int,
        record_bytes_max: int,
    ) -> None:
        self._engine = engine
        self._core = core
        self._writer = writer
        self._clock = clock
        self._links = links
        self._loop = loop
        self._schedule = schedule
        self._queue = queue
        self._batch_bytes_max = batch_bytes_max
        self._record_bytes_max = record_bytes_max
        self._pace = _Pace(clock)
        self._release_due = False
        self.has_followers = False
        self.unsettled_bytes_max = 0

    @property
    def idle(self) -> bool:
        core = self._core
        under_way = core.log.last_index - core.commit_index
        if under_way and not self.has_followers:
            return False
        queue = self._queue
        if not under_way and self._engine.wants & WANTS_WHOLE_BATCH:
            queue.awaited.discard(core.config.member_id)
        return core.may_propose and self._pace.allows(
            under_way, is_prompt=queue.is_prompt, is_whole=not queue.awaited
        )

    def propose(self, now_us: int) -> bool:
        if self._writer.room_bytes < self._record_bytes_max:
            return False
        is_prompt = bool(self._engine.wants & WANTS_PROMPT_BATCH)
        own = self._engine.next_batch(self.unsettled_bytes_max)
        if own is not None:
            me = self._core.config.member_id
            self._queue.batches.append(QueuedBatch(me, own[1], is_prompt))
        members, batches = self._queue.take(self._batch_bytes_max)
        now_ms = self._clock.wall_ms()
        try:
            payload = self._engine.build_entry(now_ms, batches)
        except ValueError:
            return self._propose_one_by_one(now_us, now_ms, zip(members, batches, strict=True))
        if payload is None:
            return False
        in_stream = self.has_followers and now_us - self._pace.left_us <= limits.STREAM_GAP_US
        self._pace.left_us = now_us
        self._core.propose(payload, members, in_stream=in_stream)
        if in_stream and not self._release_due:
            self._release_due = True
            self._loop.call_later(limits.COMMIT_NOTICE_WAIT_S, self._release_notices)
        return True

    def _propose_one_by_one(
        self, now_us: int, now_ms: int, batches: Iterable[tuple[MemberId, bytes]]
    ) -> bool:
        """One batch is malformed: its sender loses the link, the others lose nothing."""
        proposed = False
        bad: set[MemberId] = set()
        for member, data in batches:
            if member in bad:
                continue
            try:
                payload = self._engine.build_entry(now_ms, [data])
            except ValueError as error:
                bad.add(member)
                self._queue.forget_link(member)
                log.error("batch.malformed", member=member, reason=str(error))
                self._links.drop(member, f"sent a malformed batch: {error}")
                continue
            if payload is not None:
                self._core.propose(payload, [member])
                proposed = True
        self._pace.left_us = now_us
        return proposed

    def _release_notices(self) -> None:
        self._release_due = False
        self._core.release_notices()
        self._schedule()


class ForwardingBatcher:
    """A follower: its batches go to the leader, in order, with the term they are meant for."""

    def __init__(self, engine: Engine, core: RaftCore, clock: Clock, links: PeerLinks) -> None:
        self.unsettled_bytes_max = 0
        self._engine = engine
        self._core = core
        self._links = links
        self._pace = _Pace(clock)
        self._followed = (NO_MEMBER, 0)
        """The leader that has all unsettled batches, and its term."""

    @property
    def idle(self) -> bool:
        # A new leader has to get the older batches first: it refuses them behind a newer one.
        core = self._core
        has_older = self._followed == (core.leader_id, core.term)
        wants = self._engine.wants
        return has_older and self._pace.allows(
            self._engine.batches_unsettled,
            is_prompt=bool(wants & WANTS_PROMPT_BATCH),
            is_whole=bool(wants & WANTS_WHOLE_BATCH),
        )

    def propose(self, now_us: int) -> bool:
        is_prompt = bool(self._engine.wants & WANTS_PROMPT_BATCH)
        batch = self._engine.next_batch(self.unsettled_bytes_max)
        if batch is None:
            return False
        core = self._core
        self._links.send_batch(core.leader_id, ForwardedBatch(core.term, *batch, is_prompt))
        self._pace.left_us = now_us
        return True

    def send_again(self) -> None:
        """Sends all unsettled batches: the leader is new, or the link to it is."""
        core = self._core
        self._followed = (core.leader_id, core.term)
        for batch in self._engine.unsettled_batches():
            self._links.send_batch(core.leader_id, ForwardedBatch(core.term, *batch))


class NoBatcher:
    """No leader is known: requests gather in the engine, which stops reading when it has enough."""

    idle = False

    def propose(self, now_us: int) -> bool:
        return False
