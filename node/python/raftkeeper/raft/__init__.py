"""The Raft core: one member's consensus logic, as a pure state machine with no clock, disk, network or event loop.

`examples/raft_in_memory.py` runs three cores in a few lines. The main modules, from the bottom up:

    state       state shared by all roles: term, vote, log, membership and outgoing messages
    follower    the follower role
    candidate   the candidate role
    leader      the leader role, together with `replication`, `reads` and `transfer`
    elections   term and role transitions, and the voting rules
    core        `RaftCore`: the driver's API, which produces a `Ready`

To drive a core:

1.  Load the hard state, the newest snapshot and the log into an `InitialState`, and construct
    `RaftCore`.
2.  On the bootstrap members of a new ensemble only, call `bootstrap` with the initial membership.
3.  Call `tick` at a fixed interval. The driver supplies all randomness: a new `RaftConfig.nonce`
    for each start, and `set_election_timeout` (up to `longest_timeout_ticks`) at startup and on
    each `Ready.reset_election_timeout`.
4.  Pass peer messages to `step`, and report broken connections to `leader_unreachable`.
5.  Call `propose` with each batch while `may_propose` is true.
6.  While `may_have_ready` is true, call `ready` and process the result in the order that `Ready`
    documents, including the calls to `persisted` and `applied`.
7.  Call `read_index` for a linearizable read. A later Ready reports the read index or the failure.
    `confirm_leadership` does the same for callers that need no read index.
8.  Once a snapshot is durable, purge the log, preferably not past `first_needed_index`, and call
    `compact`.
9.  Call `change` and `transfer` on an administrator's request. On the leader, call
    `mark_ineligible` for followers that should not receive leadership.
10. Optionally, call `buffer_entries` while the disk is stalled, and `stop_buffering` afterward. A
    snapshot of the applied state must then wait until `persisted_index` has reached it.

This package must not import clocks, randomness, asyncio, sockets, logging or the engine, so that
the simulator can run it unmodified.
"""

from raftkeeper.raft.core import RaftCore
from raftkeeper.raft.election_timer import longest_timeout_ticks
from raftkeeper.raft.errors import (
    AcknowledgedEntryLost,
    ConflictingHistory,
    InvalidMessage,
    InvariantViolation,
    NotLeader,
    TransferInProgress,
    TransferRejected,
)
from raftkeeper.raft.membership import (
    BASE_LEVEL,
    Grant,
    Member,
    Membership,
    MembershipTooNew,
)
from raftkeeper.raft.membership_change import (
    AddLearner,
    Change,
    ChangeRejected,
    ChangeRejection,
    Promote,
    RaiseLevel,
    RecordAddresses,
    Remove,
    Replace,
    SetGrant,
    SetMembers,
    Update,
)
from raftkeeper.raft.messages import (
    MESSAGES,
    NO_MEMBER,
    Append,
    AppendReply,
    CommitOffer,
    DiskRead,
    Entry,
    EntryKind,
    HardState,
    Heartbeat,
    HeartbeatReply,
    Index,
    MemberId,
    Message,
    PreVoteReply,
    PreVoteRequest,
    ReadGrant,
    ReadReply,
    ReadRequest,
    Receipt,
    Removed,
    Role,
    SnapshotFetch,
    SnapshotOffer,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from raftkeeper.raft.options import InitialState, RaftConfig
from raftkeeper.raft.progress import FollowerState
from raftkeeper.raft.ready import Ready, SnapshotMeta

__all__ = [
    "BASE_LEVEL",
    "MESSAGES",
    "NO_MEMBER",
    "AcknowledgedEntryLost",
    "AddLearner",
    "Append",
    "AppendReply",
    "Change",
    "ChangeRejected",
    "ChangeRejection",
    "CommitOffer",
    "ConflictingHistory",
    "DiskRead",
    "Entry",
    "EntryKind",
    "FollowerState",
    "Grant",
    "HardState",
    "Heartbeat",
    "HeartbeatReply",
    "Index",
    "InitialState",
    "InvalidMessage",
    "InvariantViolation",
    "Member",
    "MemberId",
    "Membership",
    "MembershipTooNew",
    "Message",
    "NotLeader",
    "PreVoteReply",
    "PreVoteRequest",
    "Promote",
    "RaftConfig",
    "RaftCore",
    "RaiseLevel",
    "ReadGrant",
    "ReadReply",
    "ReadRequest",
    "Ready",
    "Receipt",
    "RecordAddresses",
    "Remove",
    "Removed",
    "Replace",
    "Role",
    "SetGrant",
    "SetMembers",
    "SnapshotFetch",
    "SnapshotMeta",
    "SnapshotOffer",
    "TimeoutNow",
    "TransferInProgress",
    "TransferRejected",
    "Update",
    "VoteReply",
    "VoteRequest",
    "longest_timeout_ticks",
]
