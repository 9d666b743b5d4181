"""The core's value types: entries, hard state, roles and messages.

`Entry` and `HardState` are named tuples so that storage can write them without importing this
package. Messages are named tuples of plain values so that a codec can serialize them field by
field. Any message may be lost, delayed, duplicated or reordered. The transport guarantees that a
message's sender ID is authentic and that the sender belongs to this cluster.
"""

from dataclasses import dataclass
from enum import Enum, IntEnum
from typing import NamedTuple, get_args

# These are plain aliases because a NewType would need a cast after every arithmetic operation.
Index = int
Term = int
MemberId = int

NO_MEMBER: MemberId = 0
"""The value for no vote or no known leader. Member IDs start at 1."""


class EntryKind(IntEnum):
    """The type of an entry's payload. The numbers are stored on disk and must never be reused."""

    NOOP = 1
    """The empty entry that starts each leader's term, so that it can commit entries from earlier terms."""
    BATCH = 2
    """A batch of client requests for the state machine."""
    CONFIG = 3
    """A membership, which takes effect as soon as it is appended."""


NOOP, BATCH, CONFIG = EntryKind
"""Module-level aliases, which save an attribute lookup on the hot path."""


class Entry(NamedTuple):
    """One log entry. Storage writes it unchanged as a record."""

    index: Index  # type: ignore[assignment]  # shadows tuple.index(), which is unused
    term: Term
    kind: int
    payload: bytes


class HardState(NamedTuple):
    """The state that must be persisted: the latest term seen, and the vote in that term."""

    term: Term
    vote: MemberId


NO_HARD_STATE = HardState(0, NO_MEMBER)
"""The hard state of a member that has never run."""


class Role(Enum):
    """A member's role in its current term."""

    FOLLOWER = "follower"
    """A follower. This includes learners, and members that have not joined an ensemble yet."""
    PRE_CANDIDATE = "pre-candidate"
    """A member that is checking whether it could win an election, without changing any term."""
    CANDIDATE = "candidate"
    LEADER = "leader"


@dataclass(frozen=True, slots=True)
class SoftState:
    """Volatile state, used only for metrics, admission control and request routing."""

    role: Role
    leader_id: MemberId


@dataclass(frozen=True, slots=True)
class ReadGrant:
    """A confirmed linearizable read. The read identified by `token` may be served once `index` has been applied."""

    token: int
    index: Index


class PreVoteRequest(NamedTuple):
    """A request that asks whether the receiver would vote for the sender. The answer is not binding."""

    sender: MemberId
    to: MemberId
    term: Term
    """The term in which the sender would campaign, which is its current term plus one."""
    last_index: Index
    last_term: Term


class PreVoteReply(NamedTuple):
    """The reply to a pre-vote request. `term` is the proposed term if granted, and otherwise the sender's own."""

    sender: MemberId
    to: MemberId
    term: Term
    granted: bool
    has_restarted: bool = False
    """Whether the sender has known no leader since it started, so that its disk may be an old copy."""


class VoteRequest(NamedTuple):
    """A candidate's request for a vote."""

    sender: MemberId
    to: MemberId
    term: Term
    last_index: Index
    last_term: Term
    forced: bool
    """True for a leadership transfer, in which case the receiver votes even if it has an active leader."""


class VoteReply(NamedTuple):
    """The reply to a vote request, sent only once the vote is durable."""

    sender: MemberId
    to: MemberId
    term: Term
    granted: bool


class Append(NamedTuple):
    """A request to append entries after `prev_index`. Without entries, it only probes whether the logs match there."""

    sender: MemberId
    to: MemberId
    term: Term
    prev_index: Index
    prev_term: Term
    entries: tuple[Entry, ...]
    commit: Index
    sequence: int
    """The number of the leader's latest round of leadership confirmation for reads. The reply echoes it."""


class AppendReply(NamedTuple):
    """The reply to an append.

    If the append was accepted, all entries up to `match_index` are durable on the follower. If it was rejected,
    `match_index` is the highest index at which the logs might match, and `hint_term` is the follower's term at that
    index. That index is above `prev_index` if the follower has compacted the entries that it should compare.
    """

    sender: MemberId
    to: MemberId
    term: Term
    prev_index: Index
    accepted: bool
    match_index: Index
    hint_term: Term
    sequence: int


class Heartbeat(NamedTuple):
    """The leader's periodic liveness message. `commit` never exceeds what the receiver has acknowledged."""

    sender: MemberId
    to: MemberId
    term: Term
    commit: Index
    sequence: int
    """The number of the latest round of leadership confirmation for reads, or 0 if no reply is needed."""


class HeartbeatReply(NamedTuple):
    """A follower's reply to a heartbeat, confirming that it still follows the leader of this term.

    A reply with `sequence` 0 confirms nothing. It is sent to a stale leader to report the current term.
    """

    sender: MemberId
    to: MemberId
    term: Term
    sequence: int


class SnapshotOffer(NamedTuple):
    """A message that tells a follower to fetch a snapshot, because the entries up to `covers_index` are compacted.

    The leader repeats the offer until an `AppendReply` acknowledges the snapshot. The snapshot data
    is sent over a separate connection.
    """

    sender: MemberId
    to: MemberId
    term: Term
    covers_index: Index


class TimeoutNow(NamedTuple):
    """An instruction to campaign immediately, which completes a leadership transfer."""

    sender: MemberId
    to: MemberId
    term: Term


class ReadRequest(NamedTuple):
    """A follower's request for the index at which it may serve a linearizable read."""

    sender: MemberId
    to: MemberId
    term: Term
    context: int
    """An ID that matches the reply to this request. It is unique even across restarts."""


class ReadReply(NamedTuple):
    """The leader's reply to a `ReadRequest`. The follower may serve its reads once it has applied `read_index`."""

    sender: MemberId
    to: MemberId
    term: Term
    context: int
    read_index: Index


class Removed(NamedTuple):
    """Notice that the removal of `to` is committed, so it must stop campaigning and serving clients."""

    sender: MemberId
    to: MemberId
    term: Term


class CommitOffer(NamedTuple):
    """A message that lets a follower commit the leader's entries up to `up_to` as soon as it has persisted them.

    The follower may not have received these entries yet, and the leader may not have committed them yet.
    See docs/design/consensus.md#commit-offers.
    """

    sender: MemberId
    to: MemberId
    term: Term
    up_to: Index


class Receipt(NamedTuple):
    """A follower's report that it has the leader's entries up to `up_to` in memory, while its disk is stalled.

    It lets the leader send more entries. It is no acknowledgement, and counts toward no quorum.
    See docs/design/consensus.md#serving-through-a-disk-stall.
    """

    sender: MemberId
    to: MemberId
    term: Term
    up_to: Index


Message = (
    PreVoteRequest
    | PreVoteReply
    | VoteRequest
    | VoteReply
    | Append
    | AppendReply
    | Heartbeat
    | HeartbeatReply
    | SnapshotOffer
    | TimeoutNow
    | ReadRequest
    | ReadReply
    | Removed
    | CommitOffer
    | Receipt
)
"""Any Raft message. A type's position in this union is its tag on the wire, so only append to it."""

MESSAGES: tuple[type[Message], ...] = get_args(Message)
"""All Raft message types, ordered by their tag on the wire."""


class DiskRead(NamedTuple):
    """A request to read uncached entries for a follower and pass them to `entries_read`.

    The request is valid only while this member is the leader of `term`. Afterward, a new leader may overwrite the
    entries, and the disk may not reflect that yet. A driver that delays the read must therefore check the term
    again before reading.
    """

    to: MemberId
    term: Term
    first: Index
    last: Index


class SnapshotFetch(NamedTuple):
    """A request to fetch the newest snapshot of `sender`, which covers at least `covers_index`."""

    sender: MemberId
    covers_index: Index
