"""Models of the status, membership, drain and snapshot endpoints."""

from dataclasses import dataclass
from typing import Annotated, Any, Final, Literal, NotRequired, TypedDict

from annotated_types import Interval

from raftkeeper.protocol.admin_models.fields import TIMEOUT_MS, Count, Text, TimeoutMs
from raftkeeper.protocol.disruption import Disruption, GrantStatus
from raftkeeper.protocol.serving_state import ServingState

SHED_CONNECTIONS_MAX: Final = 500
"""Maximum connections that one load balancing request may close. Their clients all reconnect at the same time."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Operation:
    """A request that waits for an operation to complete."""

    timeout_ms: TimeoutMs = TIMEOUT_MS
    """How long to wait for the operation to complete, in milliseconds."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TokenRequest(Operation):
    """A request for the superuser token."""

    purpose: Annotated[str, Text(".*", "one line of text")] = ""
    """What the token will be used for, such as `restore /app`. It appears on the timeline and in the audit log."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MembersQuery:
    """A request to list the members."""

    linearizable: bool = False
    """Confirm with a quorum that the list is current. Without `Follower-Read`, only the leader accepts true."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AddMember(Operation):
    """A node to add as a learner."""

    address: str
    """The node's peer address, as host:port."""
    role: Literal["learner"] = "learner"
    """The role of the new member, which is always `learner`. Promote the member once it has caught up."""
    incarnation: str = ""
    """The 32-digit hexadecimal ID of the node's data directory. Default: queried from the node."""
    zone: str | None = None
    """The member's zone, up to 255 characters. Default: the node's `ensemble.zone`."""
    priority: int | None = None
    """The member's leader priority, from 0 to 1,000. Default: the node's `ensemble.priority`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ChangeMember(Operation):
    """A member to promote or remove."""

    id: Count
    """The ID of the member to change."""
    force: bool = False
    """Proceed even if a majority of the resulting voters is not reachable."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplaceMember(Operation):
    """A voter to replace with a learner."""

    old: Count
    """The ID of the voter to remove."""
    new: Count
    """The ID of the learner to promote."""
    force: bool = False
    """Proceed even if a majority of the resulting voters is not reachable."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UpdateMember(Operation):
    """New attributes of a member. Omitted attributes are unchanged."""

    id: Count
    """The ID of the member to change."""
    address: str | None = None
    """The member's new peer address, as host:port."""
    client_address: str | None = None
    """The member's new address for clients, as host:port. An empty string advertises no address."""
    zone: str | None = None
    """The member's new availability zone, up to 255 characters."""
    priority: int | None = None
    """The member's new leader priority, from 0 to 1,000. Higher values are preferred."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GrantTarget(Operation):
    """The member that a disruption grant is for."""

    id: Count
    """The ID of the member."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GrantRequest(GrantTarget):
    """A request for the permission to stop or remove a member."""

    holder: Annotated[str, Text("[ -~]+", "non-empty, printable ASCII text", 200)]
    """Who will revoke the grant, such as `ann@host`. Repeating a request with the same holder changes nothing."""
    removal: bool = False
    """The member will be removed, not restarted."""
    new_files: bool = False
    """The member will start with other certificates or credentials, so those that it has now may be unusable."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FinalizeUpgrade(Operation):
    """A request to raise the feature level permanently."""

    level: Count = 0
    """The level, which all members must support. 0 selects the highest that any member supports."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Transfer(Operation):
    """A leadership transfer."""

    to: Count = 0
    """The ID of the voter that should become the leader. With 0, the leader chooses the best eligible voter."""
    from_: Count = 0
    """Transfer leadership only if the member with this ID is the leader. 0 disables the check."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Drain(Operation):
    """A request to disconnect a member's clients and reject new ones."""

    leadership: bool = True
    """Also transfer leadership to another voter, and avoid becoming the leader until the drain ends."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Shed(Operation):
    """A request to disconnect some clients, so that they reconnect to other members."""

    count: Annotated[int, Interval(ge=1, le=SHED_CONNECTIONS_MAX)]
    """Maximum number of clients to disconnect."""
    round: int | None = None
    """The expected sequence number of this request.

    It is the last `number` in the status field `shed_rounds` plus 1, or 1 if that list is empty. Any other
    value disconnects no clients, which makes retries safe.
    """
    imbalance: int = 0
    """The caller's measure of how unevenly clients are distributed.

    The member only records it in the status field `shed_rounds`, so that the caller can tell whether
    rebalancing helps.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class TakeSnapshot(Operation):
    """A request for a snapshot, which may take any time as long as it advances."""

    timeout_ms: TimeoutMs = 60_000
    """How long to wait for a snapshot that makes no progress, in milliseconds."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SnapshotQuery:
    """A snapshot to download."""

    id: str
    """The ID of the snapshot to download, or `newest` for the most recent one."""


class ErrorDetail(TypedDict):
    """The cause of a failed request. Some codes add fields, such as `leader_id`."""

    code: str
    """A stable identifier, such as `NOT_LEADER`."""
    message: str
    hint: str


class ErrorResponse(TypedDict):
    """The body of every response with an error status."""

    error: ErrorDetail


class Member(TypedDict):
    """A member's replicated attributes, which are the same on every node."""

    id: int
    role: str
    """The member's role: leader, voter, learner or leaving."""
    address: str
    client_address: str
    zone: str
    priority: int
    incarnation: str


class MemberProgress(Member):
    """A member and its replication progress. The nullable fields are null unless the leader responds."""

    match_index: int | None
    state: str
    caught_up: bool | None
    active: bool | None
    last_contact_ms: int | None
    feature_level: int
    """The highest feature level that the member supports, or 0 if it is disconnected."""
    link_up: bool
    ineligible: str | None
    """Why the member should not lead, or empty if it is eligible."""
    fault: str | None
    """Why the ensemble cannot rely on the member, or empty if it is healthy."""
    unlinked: list[int] | None
    """The voters to which the member has no link, although the leader is in contact with them."""
    restart_blocker: str | None
    """Why the member could not rejoin after a restart with its current files, or empty if it could."""
    stop: Disruption | None
    stop_with_new_files: Disruption | None
    """The verdict on a stop after which the member starts with other files. Only lost data files still block it."""
    removal: Disruption | None


class Members(TypedDict):
    """The membership, as one member sees it."""

    leader_id: int
    term: int
    config_index: int
    commit_index: int
    is_joint: bool
    next_id: int
    grant: GrantStatus | None
    members: list[MemberProgress]


class NodeIdentity(TypedDict):
    """The identity of a node's data directory."""

    state: str
    """The node's state: member, starting or waiting."""
    cluster_id: str
    member_id: int
    incarnation: str
    recovery_epoch: int


class StateDigest(TypedDict):
    """A hash of the state, which must be equal on all members at the same index."""

    index: int
    value: str


class ShedRound(TypedDict):
    """A recent request to disconnect clients for load balancing."""

    number: int
    age_ms: int
    imbalance: int
    shed: int


class DiskStatus(TypedDict):
    """The disk usage of a member."""

    writes_rejected: str
    """Why the log rejects writes, or empty if it accepts them."""
    warning: str
    """Why a volume is nearly full or about to be outgrown by the state, or empty."""
    lost_files: str
    """Why a restart would fail or lose writes, as a phrase that follows the member's name, or empty."""
    log_bytes: int
    snapshot_bytes: int
    free_bytes: int
    log_free_bytes: int
    log_first_index: int


class MemoryStatus(TypedDict):
    """The memory state of the ensemble, and the memory usage of one member."""

    level: str
    """The memory level: ok, warning or alarm."""
    reason: str
    state_bytes: int
    state_limit_bytes: int
    capacity_bytes: int
    limit_bytes: int
    limit_source: str
    used_bytes: int
    tree_bytes: int
    """The memory that another process needs to load the tree."""
    znodes: int


class WorkStatus(TypedDict):
    """The progress of work that takes longer as the tree grows."""

    work: str
    """The current stage, such as `loading the snapshot (42%)`. Empty if none is in progress."""
    idle_ms: int
    """The time since the work last advanced, or else since the node started."""


class SnapshotStatus(TypedDict):
    """The snapshot activity of a member since it started."""

    running: bool
    last_index: int
    last_ms: int
    taken: int
    failed: int
    progress: WorkStatus


class LostTail(TypedDict):
    """The position at which a truncated log used to end."""

    term: int
    index: int


class PeerError(TypedDict):
    """The reason why a node has no connection to another member."""

    message: str
    kind: Literal["dns", "connection"]
    """`dns` if the member's host name does not resolve."""


# `import` is a Python keyword, so this field must be declared with TypedDict's functional syntax.
_ImportField = TypedDict("_ImportField", {"import": NotRequired[dict[str, Any] | None]})


class Status(_ImportField):
    """A node's status. The optional fields are absent until it has loaded its data."""

    api: int
    version: str
    feature_level: int
    uptime_ms: int
    host: str
    identity: NodeIdentity
    ready: bool
    """Whether the node accepts new sessions, which it does only in the state `serving`."""
    state: ServingState
    corruption: str
    reason: str
    """Why the node is not serving clients. Empty if it is serving."""
    fallen_behind: bool
    """Whether the state is `catching_up` because the node applies entries late, and not because it has just started."""
    progress: WorkStatus
    """The progress toward serving: a forced recovery, loading or receiving a snapshot, and replaying the log."""
    peer_errors: list[PeerError]
    client_address: str
    applications_sha256: NotRequired[str | None]
    """The SHA-256, in hex, of the version of `auth.applications_file` in force. Null without that setting."""
    pins_certificates: NotRequired[bool]
    """True if the build gives a reserved subject its identity only while a line pins it. Older builds omit it."""
    role: str
    leader_id: int
    leader_age_ms: NotRequired[int]
    term: NotRequired[int]
    commit_index: NotRequired[int]
    applied_index: NotRequired[int]
    last_index: NotRequired[int]
    last_term: NotRequired[int]
    has_tree: NotRequired[bool]
    """False until the node has applied the log that it started with. Its state is then an older snapshot."""
    lost_tail: NotRequired[LostTail | None]
    ensemble_feature_level: NotRequired[int]
    quota_enforcement: NotRequired[str]
    config_index: NotRequired[int]
    config: NotRequired[list[Member]]
    next_id: NotRequired[int]
    is_joint: NotRequired[bool]
    transferring_to: NotRequired[int]
    draining: NotRequired[bool]
    held: NotRequired[bool]
    """Whether the ensemble keeps clients out for a migration. Unlike `state`, no other condition hides it."""
    diverged: NotRequired[str]
    zxid: NotRequired[str]
    digest: NotRequired[StateDigest]
    clients: NotRequired[int]
    shed_rounds: NotRequired[list[ShedRound]]
    disk: NotRequired[DiskStatus]
    memory: NotRequired[MemoryStatus]
    snapshot: NotRequired[SnapshotStatus]


class ChangeResult(TypedDict):
    """The result of a membership change."""

    operation: str
    member_id: int
    config_index: int
    changed: bool
    """False if the change had already been made."""
    note: NotRequired[str]


class TransferResult(TypedDict):
    """The result of a leadership transfer."""

    operation: str
    leader_id: int
    changed: bool


class DrainResult(TypedDict):
    """The result of a drain."""

    operation: str
    leadership: str
    """Why leadership could not be transferred. Empty if it was transferred, or if no transfer was attempted."""
    clients_left: int
    leader_id: int


class UndrainResult(TypedDict):
    """The confirmation that a drain has ended."""

    operation: str


class ShedResult(TypedDict):
    """The number of clients that were disconnected."""

    operation: str
    shed: int
    changed: bool


class SuperuserToken(TypedDict):
    """The secret of the `token` authentication scheme, valid on one member for up to a minute."""

    token: str
    """The token, encoded in hexadecimal."""


class SnapshotFile(TypedDict):
    """A snapshot on a member's disk."""

    id: str
    index: int
    term: int
    bytes: int


class TakenSnapshot(SnapshotFile):
    """A snapshot that includes all entries applied before the request."""

    zxid: str


class Snapshots(TypedDict):
    """The retained snapshots, newest first."""

    snapshots: list[SnapshotFile]
