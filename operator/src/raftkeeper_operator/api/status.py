"""The RaftKeeperCluster status model. The operator never bases a decision on the status alone."""

from typing import Annotated, Literal

from pydantic import Field

from raftkeeper_operator.api.conditions import Conditions
from raftkeeper_operator.api.imports import ImportStatus
from raftkeeper_operator.api.model import ApiModel, atomic_list, map_list

Phase = Literal[
    "Pending",
    "Bootstrapping",
    "Importing",
    "Running",
    "Scaling",
    "Upgrading",
    "Repairing",
    "Hibernated",
    "QuorumLost",
    "Paused",
    "Blocked",
    "Deleting",
]

MEMBERS_MAX = 32
"""Maximum length of member lists. Allows for all voters and observers, plus learners and outgoing members."""
VOLUMES_MAX = 256
"""Maximum number of retired volumes listed in the status."""


class LeaderStatus(ApiModel):
    """The current leader."""

    id: int
    pod: str
    zone: str | None = None
    since: str | None = None


class MemberStatus(ApiModel):
    """A member and its pod."""

    id: int
    pod: str
    """Name of the pod. For a member of another site, its full host name."""
    zone: str | None = None
    role: Literal["leader", "follower", "learner", "observer", "outgoing"]
    state: Literal["Joining", "Healthy", "Lagging", "Unreachable", "VolumeLost", "Retiring"]
    version: str | None = None
    match_index: int | None = None
    """Index of the last log entry known to be persisted by the member."""
    lag: int | None = None
    """Number of committed entries that the member is missing."""
    clients: int | None = None
    revision: str | None = None
    """Pod template revision of the member's pod."""
    incarnation: str | None = None
    """Random ID of the member's data directory. Changes when the volume is replaced or wiped."""
    last_seen: str | None = None
    """Time of the leader's last contact with the member. Set only while the member is unresponsive."""
    last_failure: str | None = None
    """Time and cause of the container's last crash in the current pod, such as an OOM kill."""


class ZoneStatus(ApiModel):
    """Voter count and fault tolerance of a zone or, with `multiSite`, of a site."""

    name: str
    voters: int
    can_lose: bool
    """Whether a majority remains if the whole zone fails."""


class PlanStatus(ApiModel):
    """The operator's next action, or the reason why that action is blocked."""

    action: str | None = None
    """The next action. Unset if there is nothing to do or the action is blocked."""
    target: str | None = None
    reason: str
    message: str
    blocked_by: Annotated[tuple[str, ...], atomic_list()] = ()
    since: str | None = None
    """Time at which this plan was first chosen."""


class RetiredVolume(ApiModel):
    """A volume whose member was removed."""

    claim: str
    member_id: int | None = None
    retired_at: str | None = None
    delete_after: str | None = None


class BackupReference(ApiModel):
    """The most recent successful backup."""

    name: str
    at: str | None = None
    index: int | None = None


class SurvivorEvidence(ApiModel):
    """The log position of a member, reported while quorum is lost."""

    pod: str
    member_id: int = 0
    term: int = 0
    last_index: int = 0
    reachable: bool = False


class RecoveryStatus(ApiModel):
    """State of forced recovery: the last recovery, and the members whose data a new recovery could start from."""

    observed_epoch: int = 0
    """Last completed epoch of spec.recovery.forceQuorum.

    An epoch that was set while there was a leader counts as completed.
    """
    order: str | None = None
    """The last recovery started, as `<epoch>@<survivor address>`.

    The operator uses it to avoid reusing data from before that recovery.
    """
    proposed_survivor: str | None = None
    evidence: Annotated[tuple[SurvivorEvidence, ...], atomic_list(max_length=MEMBERS_MAX)] = ()


class Endpoints(ApiModel):
    """Client connection addresses."""

    client: str | None = None
    """Connection string for the plaintext port."""
    client_tls: str | None = None
    """Connection string for the TLS port."""
    members: Annotated[tuple[str, ...], atomic_list(max_length=MEMBERS_MAX)] = ()
    """Address of each member, for clients that need a server list."""
    advertised: Annotated[tuple[str, ...], atomic_list(max_length=MEMBERS_MAX)] = ()
    """Addresses that the members advertise to clients. See spec.services.advertise."""


class RequestStatus(ApiModel):
    """Result of a request made through an annotation."""

    name: str
    """Name of the annotation, without its prefix."""
    token: str
    outcome: str
    at: str | None = None


class ClusterStatus(ApiModel):
    """The observed state of the cluster."""

    observed_generation: int | None = None
    phase: Phase | None = None
    ready: str | None = None
    """Ready and desired voters, for example `3/3`."""
    cluster_id: str | None = None
    config_index: int | None = None
    term: int | None = None
    version: str | None = None
    """Version that the members run. During an upgrade, the lowest running version."""
    target_version: str | None = None
    feature_level: int | None = None
    """Active feature level, which determines the log and snapshot formats.

    Releases that support only lower levels can no longer be used.
    """
    rollback: Literal["Possible", "SameFeatureLevelOnly"] | None = None
    """Whether the previous release can still run.

    Possible means that the running release's feature level is not active yet. With
    SameFeatureLevelOnly, an older release must support `featureLevel`.
    """
    soaking_since: str | None = None
    """Start of the current soak period. The feature level rises spec.upgrade.soakPeriod later."""
    image: str | None = None
    revision: str | None = None
    """Desired pod template revision."""
    operator_revision: str | None = None
    """Hash of the operator version and default settings that were last fully rolled out to this cluster.

    After an operator upgrade, clusters take turns restarting. This field changes once this cluster has finished.
    """
    selector: str | None = None
    voters: int | None = None
    """Number of voters. With `multiSite`, this and the next two counts are for the local site."""
    learners: int | None = None
    """Number of members that are catching up in order to become voters."""
    observers: int | None = None
    ready_replicas: int | None = None
    updated_replicas: int | None = None
    zones_summary: str | None = None
    """Number of voters per zone, for example `a:1 b:1 c:1`."""
    leader: LeaderStatus | None = None
    members: Annotated[tuple[MemberStatus, ...], map_list("id", max_length=MEMBERS_MAX)] = ()
    zones: Annotated[tuple[ZoneStatus, ...], map_list("name", max_length=MEMBERS_MAX)] = ()
    plan: PlanStatus | None = None
    retired_volumes: Annotated[
        tuple[RetiredVolume, ...], map_list("claim", max_length=VOLUMES_MAX)
    ] = ()
    last_backup: BackupReference | None = None
    import_: Annotated[ImportStatus | None, Field(alias="import")] = None
    recovery: RecoveryStatus | None = None
    endpoints: Endpoints | None = None
    requests: Annotated[tuple[RequestStatus, ...], map_list("name", max_length=16)] = ()
    conditions: Conditions = ()
