"""Immutable value types for the observed state of one cluster, the input to each decision.

Times are Unix milliseconds, with 0 meaning unknown or never. Anything that could not be read is
None or empty, never guessed, and the rules treat unknown as unsafe.

The observer reads Kubernetes first, then each member's status, then the membership. The rules rely
on the membership being at least as recent as the pods.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from decimal import Decimal

from raftkeeper_operator.api.status import BackupReference
from raftkeeper_operator.observe.desired_state import DesiredState
from raftkeeper_operator.observe.ensemble import Ensemble, Member, NodeStatus, SiteReport
from raftkeeper_operator.observe.observed_applications import ObservedApplications
from raftkeeper_operator.observe.observed_import import ImportRecord, ObservedImport

BOOTSTRAP_SUFFIX = "-bootstrap"
"""Revision suffix for a pod that still mounts volume claims needed only during bootstrap."""
NO_SURVIVOR = "nobody:1"
"""A peer address that matches no pod. It replaces the survivor of a completed recovery, so that no node repeats it."""

type Requests = Mapping[str, Decimal]
"""The amount of each resource that a pod requests, in cores, bytes or units."""


@dataclass(frozen=True, slots=True)
class StatefulSet:
    """A StatefulSet of this cluster."""

    name: str
    zone: str
    """The zone that the StatefulSet is pinned to, or '' if it runs observers or the cluster has no zones."""
    uid: str
    resource_version: str
    """The observed resource version, used as the precondition for updates."""
    replicas: int
    """The value of `spec.replicas`."""
    revision: str
    """Revision of the pod template (`raftkeeper.io/revision`)."""
    storage_bytes: int
    """Size in the data claim template, which is immutable."""
    log_bytes: int = 0
    """Size in the log claim template, or 0 if there is none."""
    data_class: str = ""
    """Storage class in the data claim template, or '' for the default class."""
    log_class: str = ""
    current: bool = True
    """Whether the labels and other mutable fields are up to date. Replicas and the pod template are not compared."""
    deleting: bool = False
    deletes_volumes: bool = False
    """Whether the retention policy deletes the volumes with the StatefulSet."""
    observed: bool = True
    """Whether the StatefulSet controller has observed the latest generation."""
    restarted_at: str = ""
    """The template annotation set by `kubectl rollout restart`. Empty if it is not set."""
    placement: str = ""
    """Digest of the scheduling constraints in the observers' pod template, or '' for a StatefulSet of voters."""
    creation_error: str = ""
    """Why the controller cannot create a missing pod or claim, such as an admission error. Empty if it can."""
    secret_mounts: frozenset[str] = frozenset()
    """The Secrets that the pod template mounts, as `<name>`, or `<name>/<key>` for a single key."""
    excluded_nodes: frozenset[str] = frozenset()
    """The open nodes that would not admit its next pod. They are determined only while some pod may need a node."""


@dataclass(frozen=True, slots=True)
class Crash:
    """An abnormal exit of a member's main container."""

    at_ms: int
    cause: str
    out_of_memory: bool = False


@dataclass(frozen=True, slots=True)
class Pod:
    """A member pod."""

    name: str
    stateful_set: str
    ordinal: int
    uid: str
    revision: str
    """Revision of the template that the pod was created from, possibly with `BOOTSTRAP_SUFFIX`."""
    created_ms: int
    running: bool = False
    """Whether the main container is running, regardless of readiness."""
    ready: bool = False
    ready_since_ms: int = 0
    """Time at which the pod became ready, or 0 if it is not ready."""
    unready_since_ms: int = 0
    """Time at which the pod was created or became unready, or 0 if it is ready."""
    has_been_ready: bool = False
    """Whether the pod is ready, or has been at any time."""
    terminating: bool = False
    unschedulable: str = ""
    """The scheduler's message if the pod is unschedulable, otherwise ''."""
    unschedulable_ms: int = 0
    """Time of the scheduler's last attempt, or 0 if unknown."""
    scheduled_ms: int = 0
    """Time at which the pod was scheduled, or 0 if it has not been."""
    start_blocker: str = ""
    """Why Kubernetes is not starting the containers, such as a failed node or unmounted volumes."""
    runnable_since_ms: int = 0
    """Time at which the pod's node, volumes and network all became ready, or 0 if unknown."""
    problem: str = ""
    """The kubelet's reason why a container is not running, such as ImagePullBackOff or CrashLoopBackOff."""
    cannot_start: bool = False
    """Whether a container cannot start or keeps crashing, as `container_errors.cannot_start` defines it."""
    node_name: str = ""
    zone: str = ""
    """Zone of the pod's Kubernetes node."""
    cordoned: bool = False
    """Whether the pod's Kubernetes node is cordoned, or tainted by an autoscaler, as before a drain."""
    is_no_longer_admitted: bool = False
    """Whether its Kubernetes node is open, but would not admit the same pod again, as after a new taint."""
    node: NodeStatus | None = None
    """The RaftKeeper node's /v1/status, or None if it did not respond."""
    status_error: str = ""
    """Why the node's status could not be read, or '' if it was."""
    last_crash: Crash | None = None
    restarts: int = 0
    """How often the main container has been restarted."""
    progressed_ms: int = 0
    """Time at which the node last advanced toward serving, or 0 if unknown. Deadlines count from here.

    See docs/design/storage.md#long-work-has-no-deadline.
    """
    placement: str = ""
    """Digest of the scheduling constraints that an observer's pod was created with, or '' for a voter's pod."""
    secret_mounts: frozenset[str] = frozenset()
    """The Secrets that the pod mounts, in the form of `StatefulSet.secret_mounts`."""

    @property
    def is_draining(self) -> bool:
        """Whether its node reports that it is moving its clients away, which makes the pod unready on purpose."""
        return self.node is not None and self.node.draining

    @property
    def is_on_failed_node(self) -> bool:
        """Whether the pod only seems to run, because no kubelet reports that its containers have stopped."""
        return self.running and bool(self.start_blocker)

    @property
    def work(self) -> str:
        """The node's progress toward serving, such as `it is loading the snapshot (42%)`, or ''."""
        return f"it is {self.node.work}" if self.node is not None and self.node.work else ""


@dataclass(frozen=True, slots=True)
class Volume:
    """A PersistentVolumeClaim that is named after a StatefulSet's pod.

    A member has a data volume and optionally a log volume, which together are called its disk.
    """

    name: str
    stateful_set: str
    ordinal: int
    uid: str
    member_id: int
    """Member ID from the claim's label, or 0 if the operator has not labeled the claim yet."""
    cluster_id: str
    """Ensemble ID from the claim's label, or '' if unknown."""
    requested_bytes: int
    capacity_bytes: int
    """Provisioned capacity, or 0 until the claim is bound."""
    retired_ms: int = 0
    """Time at which the volume was retired, or 0 if it is in use."""
    terminating: bool = False
    zone: str = ""
    """The zone that the volume is restricted to. Empty if it is not restricted to one zone."""
    node_names: frozenset[str] | None = None
    """The Kubernetes nodes that can mount the volume, or None if any can or that is unknown."""
    is_zonal: bool = False
    """Whether the volume belongs to an area, and outlives its nodes. A local volume may name a zone too."""
    has_unknown_node: bool = False
    """Whether the volume may be tied to a node that the operator cannot name, as when it may not read the volume."""
    lost: bool = False
    """Whether the claim's phase is Lost, or all the nodes that it is bound to have been deleted."""
    lost_since_ms: int = 0
    """Time at which the operator first saw that the volume was lost. Reset when the operator restarts."""
    expandable: bool = False
    """Whether the storage class allows expansion."""
    resize_error: str = ""
    """The error from the last failed expansion. Empty if there is none."""
    storage_class: str = ""
    unbound: bool = False
    """Whether the claim has never been bound, and therefore holds no data."""
    class_error: str = ""
    """Why an unbound claim cannot be provisioned from its storage class. Empty if there is no such problem."""
    is_log: bool = False
    owner_uids: frozenset[str] = frozenset()
    """UIDs of the claim's owners. Kubernetes garbage-collects the claim when its owners are deleted."""
    recovery: str = ""
    """The claim's record of the cluster's last forced recovery (`labels.RECOVERY`), or '' if it has none."""
    source: str = ""
    """The claim's record of the backup or import that filled its ensemble (`data_source.py`), or ''."""

    @property
    def local_node(self) -> str:
        """The one Kubernetes node that has this volume, or '' if it is not local, or that node is gone or unknown."""
        nodes = self.node_names or ()
        return min(nodes) if len(nodes) == 1 and not self.is_zonal else ""

    @property
    def may_be_local(self) -> bool:
        """Whether the deletion of a Kubernetes node may delete the data on this volume."""
        return bool(self.local_node or self.has_unknown_node) and not self.lost

    def is_of_other_ensemble(self, cluster_id: str) -> bool:
        """Return whether the claim is labeled with an ensemble other than `cluster_id`, such as a replaced one."""
        return self.cluster_id not in {"", cluster_id}


@dataclass(frozen=True, slots=True)
class LocalNode:
    """The Kubernetes node that has a pod's local volume, and what is certain to keep that pod's successors off it.

    An exclusion is a noun phrase for a lasting mismatch with a pod spec, such as `the taint dedicated`.
    """

    name: str
    why_closed: str = ""
    """Why the node takes no new pod for now, such as `is cordoned`, or ''."""
    pod_exclusions: frozenset[str] = frozenset()
    """The exclusions under the present pod's own spec."""
    template_exclusions: frozenset[str] = frozenset()
    """The exclusions under the template that its StatefulSet has now."""
    target_exclusions: frozenset[str] = frozenset()
    """The exclusions under the template that all pods should converge to."""
    alternatives: frozenset[str] = frozenset()
    """The other schedulable nodes that the target allows. They are determined only if it cannot use this one."""
    target_allows_no_node: bool = False
    """Whether the target excludes every node in every zone, as with a misspelled selector."""


@dataclass(frozen=True, slots=True)
class RecoveryOrder:
    """The parameters of a forced recovery: its epoch and the surviving member.

    Nodes read them from the `ensemble.recovery` setting.
    """

    epoch: int
    survivor: str
    """Peer address of the survivor, or `NO_SURVIVOR` once the recovery is complete."""

    @classmethod
    def completed(cls, epoch: int) -> RecoveryOrder:
        """Return the order of a completed recovery. It only makes nodes set older data aside."""
        return cls(epoch, NO_SURVIVOR)

    @property
    def is_complete(self) -> bool:
        return self.survivor == NO_SURVIVOR

    @property
    def pod(self) -> str:
        """Name of the survivor's pod."""
        return self.survivor.partition(".")[0]

    @property
    def text(self) -> str:
        return f"{self.epoch}@{self.survivor}"

    @classmethod
    def parse(cls, text: str) -> RecoveryOrder | None:
        """Parse `<epoch>@<address>`. Return None if the text is empty or malformed."""
        epoch, _, survivor = text.partition("@")
        return cls(int(epoch), survivor) if epoch.isdecimal() and survivor else None


@dataclass(frozen=True, slots=True)
class BootstrapConfig:
    """The bootstrap ConfigMap, which controls whether starting pods may create an ensemble."""

    open: bool
    resource_version: str
    members: str = ""
    """The initial members as `1=<address>,2=<address>,…`, set while bootstrapping is allowed."""
    opened_ms: int = 0
    """Time at which bootstrapping was enabled. Pods created before this time must restart to see the change."""
    cluster_id: str = ""
    """The ensemble's ID, written once the ensemble has elected a leader."""
    order: RecoveryOrder | None = None
    """The last forced recovery. It is kept permanently, so that an old disk that reappears cannot rejoin."""
    outdated_pods: frozenset[str] = frozenset()
    """UIDs of the pods that predate the isolation or the recovery. Cleared when the recovery completes."""
    is_isolated: bool = False
    """Whether starting members accept neither clients nor peers."""
    request: str = ""
    """The request that led to the isolation or the recovery in progress, or '' if there was none."""
    source: str = ""
    """The backup that the ensemble is restored from (`data_source.py`), or '' if there is none."""


@dataclass(frozen=True, slots=True)
class Revisions:
    """The Secret that records pod templates, so that a rollback survives operator restarts."""

    good: str = ""
    """The last pod template revision on which all voters were healthy."""
    rejected: str = ""
    """A revision that was rolled back. It is not retried until the spec changes."""
    known: tuple[str, ...] = ()
    """The revisions whose pod template and node configuration are recorded."""
    other_requirements: frozenset[str] = frozenset()
    """Revisions whose scheduling requirements, such as resources, differ from those of the last healthy revision."""
    good_level: int = 0
    """Feature level of the last revision on which all voters were healthy, or 0 if unknown."""
    why_rejected: str = ""
    """Human-readable reason for the rollback."""
    resource_version: str = ""
    """Resource version of the Secret, or '' if it does not exist."""
    good_pins_certificates: bool = False
    """Whether the release of the last healthy revision is known to pin certificates."""

    def target(self, wanted: str) -> str:
        """Return the revision to run: `wanted`, or the last healthy revision if `wanted` was rolled back."""
        return self.good if wanted == self.rejected and self.good in self.known else wanted


@dataclass(frozen=True, slots=True)
class RollbackPlacement:
    """What the last good revision demands of a Kubernetes node, apart from resources."""

    nodes: Mapping[str, int]
    """The nodes that it selects and tolerates, even if they are cordoned, and when each last changed its readiness."""
    requires_own_node: bool
    """Whether it keeps the voters on separate nodes."""
    excluded_nodes: frozenset[str] = frozenset()
    """The open nodes that would not admit its pods now."""


@dataclass(frozen=True, slots=True)
class DisruptionBudget:
    """The observed state of the cluster's PodDisruptionBudget."""

    min_available: int
    """The number of pods that must stay ready, or -1 if someone has replaced it with another kind of limit."""
    resource_version: str = ""
    has_other_policy: bool = False
    """Whether its `unhealthyPodEvictionPolicy` differs from the one that the operator sets."""


@dataclass(frozen=True, slots=True)
class DriftedObject:
    """A supporting object, such as a Service, that is missing, has been modified or is no longer needed."""

    kind: str
    name: str
    unwanted: bool = False
    """Whether the object exists but is no longer required by the spec."""
    missing: bool = False


@dataclass(frozen=True, slots=True)
class Certificate:
    """A certificate that the operator issues."""

    name: str
    """Name of the Secret that holds the certificate."""
    renew_ms: int
    """Time at which renewal is due, normally after two thirds of the lifetime."""
    not_after_ms: int
    """Expiry time, or 0 if there is no usable certificate."""
    covers_all: bool = True
    """Whether the certificate covers all required DNS names."""
    follows_rotation: bool = False
    """Whether the renewal is a step in replacing the CA, and is not due to the certificate's age."""


@dataclass(frozen=True, slots=True)
class ClientAddress:
    """The address that a pod's member should advertise to clients."""

    pod: str
    address: str
    """The host and port, or '' to advertise no address."""
    pending: str = ""
    """Why the address is not known yet, or '' if it is."""


@dataclass(frozen=True, slots=True)
class TransferRequest:
    """A pending leadership transfer, requested through the cluster's transfer-leader annotation."""

    token: str
    pod: str
    """Name of the target pod, or '' to let the operator choose."""


@dataclass(frozen=True, slots=True)
class Rejection:
    """Kubernetes' refusal to create a pod."""

    revision: str
    """Revision of the template that is refused."""
    since_ms: int
    """Time at which the operator first saw the refusal."""


@dataclass(frozen=True, slots=True)
class LostFiles:
    """A node's report that it has lost files. It binds the one process that made it."""

    pod_uid: str
    restarts: int
    """The restart count of the pod's main container, which tells that process from its successors."""
    cluster_id: str
    member_id: int
    problem: str
    """The report, as a phrase that follows the pod's name."""


@dataclass(frozen=True, slots=True)
class PreviousStatus:
    """Fields read back from the RaftKeeperCluster status that the previous reconcile wrote."""

    cluster_id: str = ""
    """The ensemble's ID. Once set, it prevents a second bootstrap."""
    leaderless_since_ms: int = 0
    """Time at which the ensemble was first seen without a leader, or 0 if the last reconcile found a leader."""
    outage_revision: str = ""
    """The spec's revision at the last reconcile, or '' if that found a leader or a hibernated cluster."""
    repair_revision: str = ""
    """The revision that was requested during the outage that the last reconcile saw, or '' if there is none."""
    was_asleep: bool = False
    """Whether the cluster was hibernated, or was waking and had no leader yet."""
    members: tuple[Member, ...] = ()
    """The last membership that a leader confirmed."""
    lost_files: Mapping[str, LostFiles] = field(default_factory=dict)
    """The reports of lost files that were in force, by pod name."""
    order: RecoveryOrder | None = None
    """The most recently started forced recovery. This is a copy in case the bootstrap ConfigMap is lost."""
    is_isolated: bool = False
    """Whether the members were isolated. This is a copy too."""
    answered_request: str = ""
    """The last request for a forced recovery that was answered."""
    answered_ms: int = 0
    """Time of that answer."""
    plan_reason: str = ""
    plan_since_ms: int = 0
    rejections: Mapping[str, Rejection] = field(default_factory=dict)
    """The pods that Kubernetes refused to create, by name."""
    feature_level: int = 0
    """The highest feature level that has been active."""
    soaking_since_ms: int = 0
    completed_import: ImportRecord | None = None
    """The record of a completed import.

    The status keeps a copy because the original cannot be read without a leader. Otherwise, losing the leader would
    make the import look incomplete, and the operator would block clients again.
    """
    import_failure: str = ""
    """The error of the last failed import Job, which may have been deleted since."""
    last_backup: BackupReference | None = None
    """The most recent successful backup. The backups themselves are read only after each decision."""


def is_same_source(one: str, other: str) -> bool:
    """Return whether two sources (`data_source.py`) are the same. Checksums decide, because a name can be reused."""
    (place, _, checksum), (other_place, _, other_checksum) = (
        one.partition("."),
        other.partition("."),
    )
    return checksum == other_checksum if checksum and other_checksum else place == other_place


def is_import_complete(ensemble: Ensemble | None, previous: PreviousStatus) -> bool:
    """Return whether the import is complete, according to the current leader or the previous cluster status."""
    ours = ensemble is not None and previous.cluster_id in {"", ensemble.cluster_id}
    record = ensemble.import_record if ensemble is not None and ours else None
    return previous.completed_import is not None or (record is not None and record.complete)


@dataclass(frozen=True, slots=True)
class Backoff:
    """An action that is temporarily suspended after repeated failures."""

    key: str
    """Identifier of the action, excluding its preconditions."""
    message: str
    foreign: bool = False
    """Whether the failure is a name conflict with an object that has a different owner."""


@dataclass(frozen=True, slots=True)
class PendingUpgrade:
    """A cluster that has not yet rolled out the changes of an operator upgrade."""

    name: str
    """The cluster, as `<namespace>/<name>`."""
    started: bool = False
    healthy: bool = True


@dataclass(frozen=True, slots=True)
class UpgradeQueue:
    """The clusters that have yet to roll out the changes of an operator upgrade, according to their statuses."""

    concurrency: int
    """Number of clusters that may roll out at the same time."""
    clusters: tuple[PendingUpgrade, ...]


@dataclass(frozen=True, slots=True)
class ObservedState:
    """Everything that is known about one cluster in a reconcile. It is the only input to the reconciliation rules."""

    now_ms: int
    uid: str
    name: str
    namespace: str
    generation: int
    desired: DesiredState
    deleting: bool = False
    stateful_sets: tuple[StatefulSet, ...] = ()
    pods: tuple[Pod, ...] = ()
    volumes: tuple[Volume, ...] = ()
    """The cluster's own claims. See `observe/claim_ownership.py`."""
    foreign_claims: tuple[Volume, ...] = ()
    """Other claims that have the cluster's label, or a name that one of its pods needs."""
    backup_claim: Volume | None = None
    """The claim that has the backup to restore, until the ensemble is bootstrapped. None if there is no such claim."""
    bootstrap: BootstrapConfig | None = None
    source: str = ""
    """The backup or import from which the ensemble was filled (`data_source.py`), or '' if none is recorded."""
    revisions: Revisions = field(default_factory=Revisions)
    requests: Mapping[str, Requests] = field(default_factory=dict)
    """The requests of the spec's revision, and of every revision that is recorded or in use."""
    budget: DisruptionBudget | None = None
    drifted: tuple[DriftedObject, ...] = ()
    """Supporting objects that need to be created, updated or deleted."""
    orphans: tuple[tuple[str, str], ...] = ()
    """The kind and name of each object that the cluster has yet to adopt."""
    certificates: tuple[Certificate, ...] = ()
    applications: ObservedApplications | None = None
    """None if the cluster has no list of applications, and nothing is left of an earlier one."""
    ensemble: Ensemble | None = None
    """The membership as confirmed by the leader with a read index, or None if there is no leader."""
    other_sites: tuple[SiteReport, ...] = ()
    """The answers of the other sites. They are asked only if this site's pods lead to no leader."""
    live_zones: frozenset[str] = frozenset()
    """Zones that have at least one ready, schedulable node."""
    open_nodes: Mapping[str, str] | None = None
    """The zone, or '', of each ready and schedulable Kubernetes node. None if the operator cannot list nodes.

    An open node may still not admit a given pod. `capacity.usable_nodes` answers that.
    """
    local_nodes: Mapping[str, LocalNode] = field(default_factory=dict)
    """The node of each local volume, by the name of its pod. Empty if the operator cannot list nodes."""
    rollback_placement: RollbackPlacement | None = None
    """Where the voters could run after a rollback.

    None if the operator cannot list nodes, or if the spec's revision has the same scheduling requirements.
    """
    transfer_request: TransferRequest | None = None
    recovery_request: str = ""
    """The value of the recover annotation, which may be malformed or answered. Empty if there is none."""
    upgrade_queue: UpgradeQueue | None = None
    """The clusters that are waiting to roll out an operator upgrade.

    Set only if the operator upgrade is this cluster's only pending change.
    """
    previous: PreviousStatus = field(default_factory=PreviousStatus)
    imports: ObservedImport = field(default_factory=ObservedImport)
    backed_off: tuple[Backoff, ...] = ()
    """Actions in backoff, which are skipped so that they do not block other work."""
    client_addresses: tuple[ClientAddress, ...] = ()
    withheld_services: tuple[str, ...] = ()
    """Why Services do not get the reach that the spec asks for, if only a change of the spec can end that."""
    unusable_credentials: tuple[str, ...] = ()
    """Problems with the Secrets in spec.auth that would prevent a restarted pod from starting."""
    unusable_certificates: tuple[str, ...] = ()
    """Problems with the Secrets in spec.tls that would prevent a restarted pod from starting or rejoining."""

    @property
    def importing(self) -> bool:
        """Whether the spec has an import that is not known to be complete."""
        requested = self.desired.import_request is not None
        return requested and not is_import_complete(self.ensemble, self.previous)

    @property
    def is_held(self) -> bool:
        """Whether the ensemble keeps clients out for an import, which another site may run.

        An adopted ensemble serves although its import is not complete, and must be managed as any other.
        """
        if self.ensemble is None:
            return False
        if self.importing:
            return not self.ensemble.admits_clients
        return bool(self.desired.site) and self.ensemble.is_held

    def stateful_set(self, name: str) -> StatefulSet | None:
        return next(
            (stateful_set for stateful_set in self.stateful_sets if stateful_set.name == name), None
        )

    def pod(self, name: str) -> Pod | None:
        return next((pod for pod in self.pods if pod.name == name), None)

    def volumes_of(self, stateful_set: str, ordinal: int) -> tuple[Volume, ...]:
        """Return the volumes of a StatefulSet ordinal, data volume first."""
        found = (v for v in self.volumes if (v.stateful_set, v.ordinal) == (stateful_set, ordinal))
        return tuple(sorted(found, key=lambda volume: volume.is_log))
