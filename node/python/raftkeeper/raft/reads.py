"""Linearizable reads without a log entry (ReadIndex, Raft thesis section 6.4).

A read must see every write that was acknowledged before the read arrived. The leader has all such
writes, but cannot respond immediately, for three reasons:

1.  It may have been deposed without knowing it, and a new leader may have acknowledged newer
    writes. So a quorum must confirm its leadership *after* the read arrived; an election could have
    followed any earlier confirmation.
2.  A new leader has every committed entry, but its commit index may be behind its predecessor's
    until it commits an entry in its own term.
3.  A follower may have committed entries that the leader has offered to it (docs/design/consensus.md#commit-offers). So
    the read index covers every offer. The leader waits until it has committed that index itself, because its
    successor could discard the entries, and the index might then never be applied.

    read arrives ──► record the read index ──► send heartbeats ──► a quorum replies ──► grant
                     (once 2. is satisfied)    (with a new round number)                (once committed)

A granted read is served once the state machine has applied the recorded index. All reads that
arrive between two Readys share one round, and rounds are pipelined. A sole voter is its own quorum.
A follower requests the index from the leader and serves the read from its own state.
"""

from collections import deque
from itertools import chain
from typing import NamedTuple

from raftkeeper.raft.election_timer import WAIT_TIMEOUTS_MAX
from raftkeeper.raft.errors import InvalidMessage
from raftkeeper.raft.messages import Index, MemberId, ReadGrant, ReadReply, ReadRequest
from raftkeeper.raft.quorum import has_quorum
from raftkeeper.raft.state import RaftState


class LeadershipCheck(NamedTuple):
    """A local request to confirm leadership. Unlike a read, it does not wait for the read index to commit."""

    token: int


type Read = int | ReadRequest | LeadershipCheck
"""A pending request: the token of a local read, a follower's `ReadRequest`, or a `LeadershipCheck`."""

WAITING_READS_MAX = 4096
"""The leader drops read requests from followers while this many reads are waiting.

Reads have to wait until the leader has committed its first entry and any offered entries, which a hung disk can
delay indefinitely. Followers resend their requests every heartbeat interval, so without a limit the queue would
keep growing.
"""


class ReadRound(NamedTuple):
    """A group of reads that may be served once a quorum has replied to heartbeat round `sequence` or a later round."""

    sequence: int
    read_index: Index
    reads: tuple[Read, ...]


class LeaderReads:
    """The leader's pending linearizable reads, both local and from followers.

    Local reads are not bounded here, because the engine already limits the number of outstanding
    requests.
    """

    __slots__ = ("_confirmed", "_state", "rounds", "uncommitted", "waiting")

    def __init__(self, state: RaftState) -> None:
        self._state = state
        self.waiting: list[Read] = []
        """Reads that are waiting for the next round of leadership confirmation."""
        self.rounds: deque[ReadRound] = deque()
        """The heartbeat rounds that a quorum has not confirmed yet, oldest first."""
        self.uncommitted: deque[tuple[Index, Read]] = deque()
        """Confirmed reads that are waiting for their read index to commit, as (index, read) pairs in index order."""
        self._confirmed: dict[MemberId, int] = {}

    def on_request(self, request: ReadRequest) -> None:
        """Queue a follower's read request for the next round of leadership confirmation, unless the queue is full."""
        if len(self.waiting) + len(self.uncommitted) < WAITING_READS_MAX:
            self.waiting.append(request)

    def begin_round(self, sequence: int, offered_index: Index) -> None:
        """Assign all waiting reads to a new round of heartbeats that confirms leadership."""
        read_index = max(self._state.commit_index, offered_index)
        self.rounds.append(ReadRound(sequence, read_index, tuple(self.waiting)))
        self.waiting.clear()
        self.confirm(self._state.config.member_id, sequence)

    def confirm(self, member: MemberId, sequence: int) -> None:
        """Record the reply of `member` to heartbeat round `sequence`, and release the reads that now have a quorum.

        Raises:
            InvalidMessage: The round has not begun. The reply would confirm reads that arrive later.
        """
        if not self.rounds:
            return
        if sequence > self.rounds[-1].sequence:
            raise InvalidMessage(
                f"member {member} confirmed round {sequence}, but the latest is {self.rounds[-1].sequence}"
            )
        membership, me = self._state.membership, self._state.config.member_id
        self._confirmed[member] = max(sequence, self._confirmed.get(member, 0))
        while self.rounds:
            first = self.rounds[0]
            present = [
                voter for voter, confirmed in self._confirmed.items() if confirmed >= first.sequence
            ]
            if not has_quorum(membership, [*present, me]):
                return
            self.rounds.popleft()
            for read in first.reads:
                if isinstance(read, LeadershipCheck):
                    self._grant(read, self._state.commit_index)
                elif first.read_index <= self._state.commit_index:
                    self._grant(read, first.read_index)
                else:
                    self.uncommitted.append((first.read_index, read))

    def grant_committed(self) -> None:
        """Grant the confirmed reads whose read index is now committed."""
        while self.uncommitted and self.uncommitted[0][0] <= self._state.commit_index:
            index, read = self.uncommitted.popleft()
            self._grant(read, index)

    def fail(self) -> None:
        """Fail all local reads, because leadership has ended. Followers fail or retry their own reads."""
        uncommitted = [read for _, read in self.uncommitted]
        for read in chain(self.waiting, *(waiting.reads for waiting in self.rounds), uncommitted):
            if not isinstance(read, ReadRequest):
                self._state.reads_failed.append(read if isinstance(read, int) else read.token)

    def _grant(self, read: Read, index: Index) -> None:
        state = self._state
        if isinstance(read, ReadRequest):
            me = state.config.member_id
            state.messages.append(ReadReply(me, read.sender, state.term, read.context, index))
        else:
            token = read if isinstance(read, int) else read.token
            state.reads_granted.append(ReadGrant(token, index))


class _Forwarded:
    """A group of a follower's reads that share one read index request to the leader."""

    __slots__ = ("ticks", "tokens")

    def __init__(self, tokens: tuple[int, ...]) -> None:
        self.tokens = tokens
        self.ticks = 0


class ForwardedReads:
    """Forwards a follower's linearizable reads to the leader, and tracks them until the read index arrives."""

    __slots__ = ("_context", "_forwarded", "_state", "_timeout_ticks", "waiting")

    def __init__(self, state: RaftState, nonce: int) -> None:
        self._state = state
        self._context = nonce
        """The latest request ID. IDs are unique across restarts, so a late reply cannot match another request."""
        self._forwarded: dict[int, _Forwarded] = {}
        self._timeout_ticks = 2 * state.config.election_ticks
        self.waiting: list[int] = []
        """Tokens of reads that have not been forwarded yet."""

    def forward(self) -> None:
        """Send one request to the leader for all waiting reads."""
        self._context += 1
        self._forwarded[self._context] = _Forwarded(tuple(self.waiting))
        self.waiting.clear()
        self._send_request(self._context)

    def on_reply(self, reply: ReadReply) -> None:
        """Grant the reads that a request asked for."""
        state = self._state
        if (
            reply.read_index <= state.commit_index
            and state.term_at(state.commit_index) != state.term
        ):
            # A read index is never before the leader's first entry. This member has passed it without committing an
            # entry of that leader, so it has another history, and must not serve until a probe finds the conflict.
            return
        forwarded = self._forwarded.pop(reply.context, None)
        if forwarded is not None:
            self._set_timeout(forwarded.ticks)
            self._state.reads_granted += [
                ReadGrant(token, reply.read_index) for token in forwarded.tokens
            ]

    def tick(self) -> None:
        """Resend each pending read request once per heartbeat interval, and fail those that have timed out."""
        config = self._state.config
        for context, forwarded in list(self._forwarded.items()):
            forwarded.ticks += 1
            if forwarded.ticks >= self._timeout_ticks:
                self._set_timeout(forwarded.ticks)
                self._state.reads_failed += self._forwarded.pop(context).tokens
            elif forwarded.ticks % config.heartbeat_ticks == 0:
                self._send_request(context)

    def fail(self) -> None:
        """Fail all pending reads after a leader change."""
        self._state.reads_failed += self.waiting
        for forwarded in self._forwarded.values():
            self._state.reads_failed += forwarded.tokens
        self.waiting.clear()
        self._forwarded.clear()

    def _set_timeout(self, waited_ticks: int) -> None:
        """Set the read timeout to twice the wait time of the latest request, within fixed bounds.

        With a fixed timeout, reads over a slow link would never complete.
        """
        shortest = self._state.config.election_ticks
        self._timeout_ticks = min(2 * max(shortest, waited_ticks), WAIT_TIMEOUTS_MAX * shortest)

    def _send_request(self, context: int) -> None:
        state = self._state
        state.messages.append(
            ReadRequest(state.config.member_id, state.leader_id, state.term, context)
        )
