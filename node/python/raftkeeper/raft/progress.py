"""What a leader knows of one follower: what it has, what is in flight to it, and how it gets entries.

    PROBE ──the follower accepts──► REPLICATE ──it refuses──► PROBE
    PROBE or REPLICATE ──its next entry is compacted──► SNAPSHOT ──it has the snapshot──► REPLICATE

    PROBE       one message at a time, until both logs agree on an entry
    REPLICATE   several messages in flight, within a window
    SNAPSHOT    the follower fetches a snapshot over another connection

This file keeps account; replication.py decides what is sent. It must not know the log.

When has a learner caught up?
-----------------------------
The problem: a learner becomes a voter only when it can follow the leader. Otherwise commits would wait for it.

The first simple way is to wait until the learner has every entry. While clients write, there is always one more.
The second one is to allow it a number of missing entries. No number is right: a thousand entries may take a
millisecond, or a minute.

So time is measured, in *rounds of catching up*. The target of a round is the end of the leader's log when the round
begins. The round is over when the learner has the target. A round brings only what was written during the round
before, so each one is shorter, if the learner is faster than the clients. The learner has caught up after three rounds
in a row that took no longer than an election timeout, here of 10 ticks:

    target       90,000    90,400    90,410    90,415
    ticks            40         2         1         1
    short rounds      0         1         2         3  ──► it may become a voter

If commits themselves are slow, a round may take correspondingly longer: see `CommitLatency`.

Source: Raft's thesis, section 4.2.1. *Rounds of confirmation* are something else: see reads.py.
"""

from collections import deque
from enum import Enum
from typing import NamedTuple

from raftkeeper.raft.election_timer import BACKOFF_FACTOR_MAX
from raftkeeper.raft.messages import DiskRead, Entry, Index, MemberId
from raftkeeper.raft.state import RaftState

CAUGHT_UP_ROUNDS = 3
"""So many short rounds in a row are needed. A single one could be luck."""

CATCH_UP_COMMITS = 3
"""Commit latencies that a healthy follower may lag by. An entry can wait for two earlier fsyncs before its own."""


class FollowerState(Enum):
    """How a follower gets entries."""

    PROBE = "probe"
    REPLICATE = "replicate"
    SNAPSHOT = "snapshot"


PROBE, REPLICATE, SNAPSHOT = FollowerState
"""For the path of every entry, as `NOOP, BATCH, CONFIG` in messages.py."""


class FollowerStatus(NamedTuple):
    """One follower as the administration sees it."""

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
    """Measures how long commits take, so that no follower is expected to be faster than the quorum."""

    __slots__ = ("_last_ticks", "_state", "_target", "_ticks")

    def __init__(self, state: RaftState) -> None:
        self._state = state
        self._target: Index = 0
        """The entry that is being timed, or 0."""
        self._ticks = 0
        self._last_ticks = 0

    @property
    def catch_up_ticks(self) -> int:
        """The time in which a healthy follower persists everything that the leader has now."""
        ticks = self._state.election_ticks + CATCH_UP_COMMITS * self._last_ticks
        return min(ticks, BACKOFF_FACTOR_MAX * self._state.config.election_ticks)

    def tick(self) -> None:
        state = self._state
        if state.commit_index < self._target:
            self._ticks += 1
            return
        # Without a target, every recent entry was committed between two ticks, or there was none.
        self._last_ticks = self._ticks if self._target else max(0, self._last_ticks - 1)
        self._ticks = 0
        self._target = state.log.last_index if state.log.last_index > state.commit_index else 0


class Progress:
    """Invariant: 0 <= match_index < next_index.

    `match_index` is durable with the follower; `next_index` is the next to send.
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
        "ineligible",
        "last_awaited",
        "match_index",
        "next_index",
        "paused",
        "pending_index",
        "probe_due",
        "probe_sent",
        "room_count",
        "sent_commit",
        "state",
        "ticks_silent",
    )

    def __init__(self, next_index: Index, window_count: int, window_bytes: int) -> None:
        self.state = PROBE
        self.match_index: Index = 0
        self.next_index = next_index
        self.sent_commit: Index = 0
        """The follower was told that everything up to there is committed."""
        self.first_awaited: Index = 0
        self.last_awaited: Index = 0
        """The first and last entry whose commit the follower's clients wait for. They count while they are above
        `sent_commit`."""
        self.paused = False
        """Nothing more is sent until an answer comes, or until the next heartbeat allows to send again."""
        self.probe_due = False
        """REPLICATE: no answer came to what is in flight; ask whether it arrived."""
        self.probe_sent = False
        """PROBE: the probe at `next_index` has been sent at least once."""
        self.disk_read: DiskRead | None = None
        """The next entries are being read from disk. Nothing more is sent until they are there."""
        self.pending_index: Index = 0
        """SNAPSHOT: what the snapshot covers at least."""
        self.ticks_silent = 0
        """Since the leader has heard of it. At the start it is taken to live."""
        self.ineligible = ""
        """Why it should not lead for now, as it says itself; '' when it may, or has said nothing."""
        self._match_at_resend: Index = -1
        """`match_index` when `allow_resend` was called last. If it is the same the next time, nothing arrives."""
        self._window: deque[tuple[Index, int]] = deque()
        """Last index and bytes of each message in flight."""
        self.room_count = window_count
        self.available_bytes = window_bytes
        """What is left of the window. One more message may go while both are above 0, however long it is."""
        # A round of catching up ends when `match_index` is at the target: where the log ended at its start.
        self._round_target = next_index - 1
        self._round_ticks = 0
        self._rounds = 0

    @property
    def in_flight(self) -> int:
        return len(self._window)

    def sent(self, entries: tuple[Entry, ...], commit_index: Index) -> None:
        """These entries are under way in one message, and the commit index with them; they are taken to arrive."""
        last_index, size = entries[-1].index, 0
        for entry in entries:
            size += len(entry.payload)
        self.next_index = last_index + 1
        self._window.append((last_index, size))
        self.room_count -= 1
        self.available_bytes -= size
        if commit_index > self.sent_commit:
            self.sent_commit = max(self.sent_commit, min(commit_index, last_index))

    def await_commit(self, index: Index) -> None:
        """Clients of the follower wait for this entry, which is the newest."""
        if self.last_awaited <= self.sent_commit:
            self.first_awaited = index
        self.last_awaited = index

    def accepted(self, match_index: Index) -> bool:
        """The follower has everything up to `match_index`. Returns whether the leader did not know that."""
        window = self._window
        while window and window[0][0] <= match_index:
            self.room_count += 1
            self.available_bytes += window.popleft()[1]
        if match_index <= self.match_index:
            return False
        self.match_index = match_index
        if match_index >= self.next_index:
            self.next_index = match_index + 1
        return True

    def become_probe(self, next_index: Index) -> None:
        self._become(PROBE)
        self.next_index = max(next_index, self.match_index + 1)

    def become_replicate(self) -> None:
        self._become(REPLICATE)
        self.next_index = self.match_index + 1

    def become_snapshot(self) -> None:
        self._become(SNAPSHOT)

    def allow_resend(self) -> None:
        """What was not answered since the last time is asked again: any message may be lost."""
        self.paused = False
        is_stuck = self.match_index == self._match_at_resend
        self.probe_due = is_stuck and self.match_index < self.next_index - 1
        self._match_at_resend = self.match_index

    def tick(self, last_index: Index, catch_up_ticks: int) -> None:
        """When a round of catching up is over, the next begins."""
        self.ticks_silent += 1
        self._round_ticks += 1
        if self.match_index >= self._round_target:
            self._rounds = self._rounds + 1 if self._round_ticks <= catch_up_ticks else 0
            self._round_target = last_index
            self._round_ticks = 0

    def is_caught_up(self, catch_up_ticks: int) -> bool:
        """The newest round may be over and not counted yet. It must not have taken too long, over or not."""
        rounds = self._rounds + (self.match_index >= self._round_target)
        ticks = max(self._round_ticks, self.ticks_silent)
        return rounds >= CAUGHT_UP_ROUNDS and ticks <= catch_up_ticks

    def _become(self, state: FollowerState) -> None:
        self.state = state
        self.paused = self.probe_due = self.probe_sent = False
        self.disk_read = None
        self.room_count += len(self._window)
        self.available_bytes += sum(size for _, size in self._window)
        self._window.clear()
