"""The RaftKeeperCluster status model. The operator never bases a decision on the status alone."""

from typing import Annotated, Literal

from pydantic import Field

from raftkeeper_operator.api.applications import APPLICATIONS_MAX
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
    "Recovering",
    "Hibernated",
    "Waking",
    "QuorumLost",
    "Paused",
    "Blocked",
    "Deleting",
]

CopyState = Literal["Intact", "Corrupt", "Empty", "Lost", "Foreign", "Unknown"]
RecoveryPhase = Literal["Isolated", "Recovering", "Stalled", "Completed"]
RequestResult = Literal["Accepted", "Refused", "Outdated"]

HEARTBEAT_MS = 60_000
"""The interval at which `observedAt` advances."""
MEMBERS_MAX = 32
"""Maximum length of member lists. Allows for all voters and observers, plus learners and outgoing members."""
PODS_MAX = 64
"""Maximum number of pods that are queried in one site, which is more than a spec can ask for."""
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
    state: Literal[
        "Joining", "Healthy", "Lagging", "Unreachable", "VolumeLost", "FilesMissing", "Retiring"
    ]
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


class ApplicationStatus(ApiModel):
    """An application that has a certificate from the operator."""

    name: str
    identity: str
    """The certificate's identity, written as in an ACL."""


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


class RejectedPod(ApiModel):
    """A pod that Kubernetes refuses to create, for example because of a quota."""

    pod: str
    revision: str
    """Pod template revision that is refused."""
    since: str
    """Time from which spec.upgrade.progressDeadline counts for this pod."""


class LostFilesStatus(ApiModel):
    """A running pod that has reported lost files. The operator does not stop it, even while it does not respond."""

    pod: str
    pod_uid: str
    restarts: int
    """Restart count of the container that made the report. The report ends with that container."""
    cluster_id: str
    member_id: int
    problem: str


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
    cluster_id: str | None = None
    """The ensemble that was backed up. Log positions of different ensembles cannot be compared."""
    index: int | None = None
    """Index of the last log entry in the backup."""
    term: int | None = None
    """Term of that entry."""


class CopyStatus(ApiModel):
    """One pod's copy of the data, as a possible survivor of a forced recovery."""

    pod: str
    state: CopyState
    """Unknown means that the pod has not reported its volume, and Foreign that it holds another ensemble."""
    term: int | None = None
    """Term of the last log entry."""
    last_index: int | None = None
    can_survive: bool = False
    """Whether a request may name this pod."""
    problem: str | None = None
    warning: str | None = None
    """Why another copy or the last backup may be more recent. Choosing this copy then needs `acceptOlderCopy=true`."""


class RecoveryStatus(ApiModel):
    """The last forced recovery, and what a new one could start from. See docs/runbook/permanent-quorum-loss.md."""

    phase: RecoveryPhase | None = None
    """Progress of the last recovery. Isolated members wait for a request that names a survivor."""
    epoch: int | None = None
    """Epoch of the last recovery that was started. Members move older data to `discarded-<epoch>`."""
    survivor: str | None = None
    """The pod whose data that recovery kept."""
    token: str | None = None
    """The token that the next request must name. It changes with the spec, with `copies` and with each request."""
    blocked_by: str | None = None
    """Why a request that names a survivor would be refused now."""
    waiting_for: str | None = None
    """What the operator has yet to learn, such as the log of a pod that is starting."""
    copies: Annotated[tuple[CopyStatus, ...], atomic_list(max_length=MEMBERS_MAX)] = ()
    """Each pod's copy, the most recent first. Set only while a recovery is possible."""
    proposed_survivor: str | None = None
    """The most recent copy, unless it has a warning."""
    loss: str | None = None
    """What a recovery would lose."""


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
    """The request's token. For `recover`, the whole request."""
    result: RequestResult = "Accepted"
    """Outdated means that the request was refused only because its token was not the current one."""
    outcome: str
    at: str | None = None


class ClusterStatus(ApiModel):
    """The observed state of the cluster."""

    observed_generation: int | None = None
    observed_at: str | None = None
    """When the operator last observed a cluster that has no leader, to the minute. Unset while there is one."""
    phase: Phase | None = None
    ready: str | None = None
    """Ready and desired voters, for example `3/3`. While a voter is down, any surplus voters count as desired."""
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
    repair_revision: str | None = None
    """Desired revision, if it was requested during the present outage.

    Without a leader, only such a change is applied to the voters that are running. An earlier one may be the cause.
    """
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
    rejected_pods: Annotated[tuple[RejectedPod, ...], map_list("pod", max_length=MEMBERS_MAX)] = ()
    lost_files: Annotated[tuple[LostFilesStatus, ...], map_list("pod", max_length=PODS_MAX)] = ()
    retired_volumes: Annotated[
        tuple[RetiredVolume, ...], map_list("claim", max_length=VOLUMES_MAX)
    ] = ()
    last_backup: BackupReference | None = None
    import_: Annotated[ImportStatus | None, Field(alias="import")] = None
    recovery: RecoveryStatus | None = None
    endpoints: Endpoints | None = None
    applications: Annotated[
        tuple[ApplicationStatus, ...], map_list("name", max_length=APPLICATIONS_MAX)
    ] = ()
    requests: Annotated[tuple[RequestStatus, ...], map_list("name", max_length=16)] = ()
    conditions: Conditions = ()
