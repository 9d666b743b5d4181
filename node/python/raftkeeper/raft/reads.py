"""Linearizable reads without a log entry (ReadIndex, Raft's thesis 6.4): who waits, and what was granted.

The problem: a read must see every write that was acknowledged before the read was asked for. The leader has
them all. So why does it not answer at once?

1.  It may not lead any more. Another member may have been elected behind its back, and have acknowledged
    newer writes. So a quorum must say that it still follows this leader, and say so *after* the read came
    up: an older answer proves nothing, because the election may have come in between.
2.  A new leader has every committed entry, but does not know yet which ones are committed: its commit index
    may be behind what its predecessor acknowledged. It knows once an entry of its own term is committed.

    read comes up ──► commit index is noted ──► heartbeats of a new round ──► quorum answers ──► granted
                      (not before 2. holds)     (with the number of the round)

A granted read is served when the state machine has applied the index that was noted. All reads that come up
between two Readys share one round, and rounds do not wait for each other. A sole voter is its own quorum. A
follower asks its leader for the index, and serves the read from its own state.
"""

from collections import deque
from typing import NamedTuple, TypeAlias

from raftkeeper.raft.election_timer import BACKOFF_FACTOR_MAX
from raftkeeper.raft.messages import Index, MemberId, ReadGrant, ReadReply, ReadRequest
from raftkeeper.raft.quorum import has_quorum
from raftkeeper.raft.state import RaftState

Read: TypeAlias = int | ReadRequest
"""A read of this member, by its token, or the question of a follower."""

WAITING_READS_MAX = 4096
"""Waiting reads at which a leader drops followers' requests. Followers repeat them with every heartbeat, so they would
accumulate for as long as hung disks keep a new leader from committing its first entry."""


class ReadRound(NamedTuple):
    """Reads that are granted when a quorum has answered `sequence` or a later one."""

    sequence: int
    read_index: Index
    reads: tuple[Read, ...]


class LeaderReads:
    """Reads of this member and of its followers, while it leads.

    Tokens are not bounded here: each belongs to a request that the engine has admitted within its own limits.
    """

    __slots__ = ("_confirmed", "_state", "rounds", "waiting")

    def __init__(self, state: RaftState) -> None:
        self._state = state
        self.waiting: list[Read] = []
        """No round was begun for them yet."""
        self.rounds: deque[ReadRound] = deque()
        """Not granted yet; the oldest first."""
        self._confirmed: dict[MemberId, int] = {}

    def on_request(self, request: ReadRequest) -> None:
        """Queue a follower's request for the next round, unless the queue is full."""
        if len(self.waiting) < WAITING_READS_MAX:
            self.waiting.append(request)

    def begin_round(self, sequence: int) -> None:
        """Begins a round for all reads that wait."""
        read_index = self._state.commit_index
        self.rounds.append(ReadRound(sequence, read_index, tuple(self.waiting)))
        self.waiting.clear()
        self.confirm(self._state.config.member_id, sequence)

    def confirm(self, member: MemberId, sequence: int) -> None:
        """This member still followed after round `sequence` had begun. Grants the reads that a quorum has confirmed
        now.
        """
        if not self.rounds:
            return
        membership, me = self._state.membership, self._state.config.member_id
        self._confirmed[member] = max(sequence, self._confirmed.get(member, 0))
        while self.rounds:
            first = self.rounds[0]
            present = [who for who, said in self._confirmed.items() if said >= first.sequence]
            if not has_quorum(membership, [*present, me]):
                return
            self.rounds.popleft()
            for read in first.reads:
                self._grant(read, first.read_index)

    def fail(self) -> None:
        """The leadership is over. Followers ask the next leader again."""
        for reads in (self.waiting, *(waiting.reads for waiting in self.rounds)):
            self._state.reads_failed += [read for read in reads if isinstance(read, int)]

    def _grant(self, read: Read, index: Index) -> None:
        state = self._state
        if isinstance(read, int):
            state.reads_granted.append(ReadGrant(read, index))
        else:
            me = state.config.member_id
            state.messages.append(ReadReply(me, read.sender, state.term, read.context, index))


class _Forwarded:
    """Reads for which the leader was asked."""

    __slots__ = ("ticks", "tokens")

    def __init__(self, tokens: tuple[int, ...]) -> None:
        self.tokens = tokens
        self.ticks = 0


class ForwardedReads:
    """Reads of this member while another one leads."""

    __slots__ = ("_context", "_forwarded", "_state", "_timeout_ticks", "waiting")

    def __init__(self, state: RaftState, nonce: int) -> None:
        self._state = state
        self._context = nonce
        """Names the newest question. No name is used twice, not even after a restart: a late answer must not be taken
        for that to another question."""
        self._forwarded: dict[int, _Forwarded] = {}
        self._timeout_ticks = 2 * state.config.election_ticks
        self.waiting: list[int] = []
        """Tokens of reads that the leader was not asked for yet."""

    def forward(self) -> None:
        """Asks the leader, once for all reads that wait."""
        self._context += 1
        self._forwarded[self._context] = _Forwarded(tuple(self.waiting))
        self.waiting.clear()
        self._ask(self._context)

    def on_reply(self, reply: ReadReply) -> None:
        forwarded = self._forwarded.pop(reply.context, None)
        if forwarded is not None:
            self._set_timeout(forwarded.ticks)
            self._state.reads_granted += [
                ReadGrant(token, reply.read_index) for token in forwarded.tokens
            ]

    def tick(self) -> None:
        """Repeat each request with every heartbeat, and fail those that have timed out."""
        config = self._state.config
        for context, forwarded in list(self._forwarded.items()):
            forwarded.ticks += 1
            if forwarded.ticks >= self._timeout_ticks:
                self._set_timeout(forwarded.ticks)
                self._state.reads_failed += self._forwarded.pop(context).tokens
            elif forwarded.ticks % config.heartbeat_ticks == 0:
                self._ask(context)

    def fail(self) -> None:
        """The leader that was asked is not the leader any more."""
        self._state.reads_failed += self.waiting
        for forwarded in self._forwarded.values():
            self._state.reads_failed += forwarded.tokens
        self.waiting.clear()
        self._forwarded.clear()

    def _set_timeout(self, waited_ticks: int) -> None:
        """Allow twice the latest wait. With a fixed timeout, no read would ever complete over a slow link."""
        shortest = self._state.config.election_ticks
        self._timeout_ticks = min(2 * max(shortest, waited_ticks), BACKOFF_FACTOR_MAX * shortest)

    def _ask(self, context: int) -> None:
        state = self._state
        state.messages.append(
            ReadRequest(state.config.member_id, state.leader_id, state.term, context)
        )
