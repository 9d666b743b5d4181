"""The leader's replication progress for one follower. replication.py uses it to decide what to send.

    PROBE ──append accepted──► REPLICATE ──append rejected──► PROBE
    PROBE or REPLICATE ──next entry is compacted──► SNAPSHOT ──snapshot installed──► REPLICATE

    PROBE       one message at a time, until both logs agree on an entry
    REPLICATE   several messages in flight, within a window
    SNAPSHOT    the follower fetches a snapshot over another connection

Catching up
-----------
A learner may be promoted only when it keeps up with the leader, or commits would wait for it.
Requiring every entry does not work, because under load there is always one more. A fixed entry
count does not work either, because a thousand entries may take a millisecond or a minute.

So the leader measures how long the learner takes to catch up, in *catch-up rounds*. The target of a round is the
leader's last index when the round begins, and the round ends when the learner reaches that target. Each round
replicates only what was written during the previous one, so rounds get shorter if the learner is faster than the
clients. The learner has caught up after three consecutive rounds that each take at most an election timeout (10
ticks here):

    target       90,000    90,400    90,410    90,415
    ticks            40         2         1         1
    short rounds      0         1         2         3  ──► may be promoted

If commits themselves are slow, a round may take correspondingly longer: see `CommitLatency`.

See the Raft thesis, section 4.2.1. These rounds are unrelated to the *confirmation rounds* in
reads.py.
"""

from collections import deque
from enum import Enum
from typing import NamedTuple

from raftkeeper.raft.election_timer import WAIT_TIMEOUTS_MAX
from raftkeeper.raft.messages import DiskRead, Entry, Index, MemberId
from raftkeeper.raft.state import RaftState

CAUGHT_UP_ROUNDS = 3
"""The number of consecutive short catch-up rounds after which a follower counts as caught up.

A single short round could be a coincidence.
"""

CATCH_UP_COMMITS = 3
"""How far a healthy follower may lag, in multiples of the commit latency.

The value is 3 because a new entry may have to wait for two earlier fsyncs, and then for its own.
"""


class FollowerState(Enum):
    """The replication mode of a follower."""

    PROBE = "probe"
    REPLICATE = "replicate"
    SNAPSHOT = "snapshot"


PROBE, REPLICATE, SNAPSHOT = FollowerState
"""Module-level aliases that avoid slow enum lookups on the hot path."""


class FollowerStatus(NamedTuple):
    """A follower's replication status, as reported by the admin API."""

    member: MemberId
    state: FollowerState
    match_index: Index
    next_index: Index
    active: bool
    ticks_silent: int
    caught_up: bool
    in_flight: int
    ineligible: str


class CommitLatency:
    """Measures the commit latency, so that followers are not considered lagging when the whole quorum is slow."""

    __slots__ = ("_last_ticks", "_state", "_target", "_ticks")

    def __init__(self, state: RaftState) -> None:
        self._state = state
        self._target: Index = 0
        """The index of the entry whose commit is being timed, or 0 if there is none."""
        self._ticks = 0
        self._last_ticks = 0

    @property
    def catch_up_ticks(self) -> int:
        """The time in ticks that a healthy follower may need to persist all of the leader's current entries."""
        ticks = self._state.config.election_ticks + CATCH_UP_COMMITS * self._last_ticks
        return min(ticks, WAIT_TIMEOUTS_MAX * self._state.config.election_ticks)

    def tick(self) -> None:
        state = self._state
        if state.commit_index < self._target:
            self._ticks += 1
            return
        # Record how many ticks the timed entry took to commit. If no entry was being timed, reduce the latency
        # estimate by one tick instead.
        self._last_ticks = self._ticks if self._target else max(0, self._last_ticks - 1)
        self._ticks = 0
        self._target = state.log.last_index if state.log.last_index > state.commit_index else 0


class Progress:
    """The replication state of one follower.

    `match_index` is the last entry known to be durable on the follower, and `next_index` is the
    next entry to send. Invariant: 0 <= match_index < next_index.
    """

    __slots__ = (
        "_match_at_resend",
        "_round_target",
        "_round_ticks",
        "_rounds",
        "_window",
        "available_bytes",
        "disk_read",
        "first_awaited",
        "free_count",
        "ineligible",
        "last_awaited",
        "match_index",
        "next_index",
        "paused",
        "pending_index",
        "probe_due",
        "probe_sent",
        "probed_commit",
        "received_index",
        "sent_commit",
        "state",
        "ticks_silent",
    )

    def __init__(self, next_index: Index, window_count: int, window_bytes: int) -> None:
        self.state = PROBE
        self.match_index: Index = 0
        self.next_index = next_index
        self.received_index: Index = 0
        """The index in the follower's latest `Receipt`. While it exceeds `match_index`, its disk is stalled."""
        self.probed_commit: Index = 0
        """The highest commit index that was sent in an append because of such a stall."""
        self.sent_commit: Index = 0
        """The highest commit index sent or offered to the follower."""
        self.first_awaited: Index = 0
        self.last_awaited: Index = 0
        """The index of the last entry that the follower's clients are waiting for.

        Once `sent_commit` reaches this index, the follower has no clients left to notify.
        """
        self.paused = False
        """Whether sending is paused until a reply arrives or the next heartbeat is due."""
        self.probe_due = False
        """In state REPLICATE, whether to send an empty append because the messages in flight have not been answered."""
        self.probe_sent = False
        """In state PROBE, whether the probe at `next_index` has been sent at least once."""
        self.disk_read: DiskRead | None = None
        """The disk read in progress for this follower. No more entries are sent until it completes."""
        self.pending_index: Index = 0
        """In state SNAPSHOT, the minimum index that the snapshot covers."""
        self.ticks_silent = 0
        """Ticks since the follower's last message. A new follower is assumed to be active."""
        self.ineligible = ""
        """The reason that the follower gave for not being eligible to lead, or '' if it is eligible."""
        self._match_at_resend: Index = -1
        """The value of `match_index` at the previous call of `allow_resend`.

        If entries are in flight and `match_index` has not advanced by the next call, the follower is probed.
        """
        self._window: deque[tuple[Index, int]] = deque()
        """The last index and payload size of each message in flight."""
        self.free_count = window_count
        self.available_bytes = window_bytes
        """The free space in the flow control window.

        The limit is soft: while the window is not full, a message of any size may be sent.
        """
        # The leader's last index at the start of the current catch-up round. The round ends when
        # `match_index` reaches it.
        self._round_target = next_index - 1
        self._round_ticks = 0
        self._rounds = 0

    @property
    def in_flight(self) -> int:
        return len(self._window)

    def sent(self, entries: tuple[Entry, ...], commit_index: Index) -> None:
        """Record an append as in flight, and optimistically advance `next_index`."""
        last_index, size = entries[-1].index, 0
        for entry in entries:
            size += len(entry.payload)
        self.next_index = last_index + 1
        self._window.append((last_index, size))
        self.free_count -= 1
        self.available_bytes -= size
        if commit_index > self.sent_commit:
            self.sent_commit = max(self.sent_commit, min(commit_index, last_index))

    def await_commit(self, index: Index) -> None:
        """Record that the follower's clients are waiting for `index`, which must be the newest entry."""
        if self.last_awaited <= self.sent_commit:
            self.first_awaited = index
        self.last_awaited = index

    def accepted(self, match_index: Index) -> bool:
        """Record an acknowledgement up to `match_index`, and return whether it advanced the match index."""
        self._release_window(match_index)
        if match_index <= self.match_index:
            return False
        self.match_index = match_index
        if match_index >= self.next_index:
            self.next_index = match_index + 1
        return True

    def received(self, index: Index) -> None:
        """Record that the follower has the entries up to `index` in memory. This never changes the match index."""
        if self.state is PROBE and index >= self.next_index - 1:
            self._become(REPLICATE)
            self.next_index = max(index, self.match_index) + 1
        if self.state is REPLICATE:
            self._release_window(index)
            self.received_index = index

    def become_probe(self, next_index: Index) -> None:
        self._become(PROBE)
        self.next_index = max(next_index, self.match_index + 1)

    def become_replicate(self) -> None:
        self._become(REPLICATE)
        self.next_index = self.match_index + 1

    def become_snapshot(self) -> None:
        self._become(SNAPSHOT)

    def allow_resend(self) -> None:
        """Allow unanswered messages to be retried, since any message may be lost."""
        self.paused = False
        is_stuck = self.match_index == self._match_at_resend
        self.probe_due = is_stuck and self.match_index < self.next_index - 1
        self._match_at_resend = self.match_index

    def tick(self, last_index: Index, catch_up_ticks: int) -> None:
        """Advance the timers, and start the next catch-up round if the current one is complete."""
        self.ticks_silent += 1
        self._round_ticks += 1
        if self.match_index >= self._round_target:
            self._rounds = self._rounds + 1 if self._round_ticks <= catch_up_ticks else 0
            self._round_target = last_index
            self._round_ticks = 0

    def is_caught_up(self, catch_up_ticks: int) -> bool:
        """Return whether the follower has kept up with the leader for `CAUGHT_UP_ROUNDS` consecutive catch-up rounds.

        The current round counts if it is complete. The result is False if the current round has taken longer than
        `catch_up_ticks`, or if the follower has been silent for longer than that.
        """
        rounds = self._rounds + (self.match_index >= self._round_target)
        ticks = max(self._round_ticks, self.ticks_silent)
        return rounds >= CAUGHT_UP_ROUNDS and ticks <= catch_up_ticks

    def _release_window(self, index: Index) -> None:
        window = self._window
        while window and window[0][0] <= index:
            self.free_count += 1
            self.available_bytes += window.popleft()[1]

    def _become(self, state: FollowerState) -> None:
        self.state = state
        self.received_index = 0
        self.paused = self.probe_due = self.probe_sent = False
        self.disk_read = None
        self.free_count += len(self._window)
        self.available_bytes += sum(size for _, size in self._window)
        self._window.clear()
