"""Plans and actions: the output of the rules, executed by the `act` package.

Most actions carry a precondition (a config index, UID or resource version), so that they fail
harmlessly if they are based on stale state. All actions are idempotent.
"""

import hashlib
from dataclasses import dataclass, field, fields

from raftkeeper_operator.api.plan_reasons import PlanReason
from raftkeeper_operator.observe.observed_applications import ApplicationList

OPERATION_DIGEST_LENGTH = 24
"""Number of hex digits of the hash in an operation ID. Hashing keeps the ID within the nodes' length limit."""


@dataclass(frozen=True, slots=True)
class Action:
    """One step that the executor can take. Each subclass has a handler in `act.executor.EFFECTS`."""


# Actions on Kubernetes objects


@dataclass(frozen=True, slots=True)
class ApplyObject(Action):
    """Apply a supporting object with server-side apply, or delete it if the spec no longer requires it."""

    kind: str
    name: str
    unwanted: bool = False


@dataclass(frozen=True, slots=True)
class AdoptObject(Action):
    """Add the cluster's owner reference to an object that has its labels but no controller."""

    kind: str
    name: str


@dataclass(frozen=True, slots=True)
class RenewCertificate(Action):
    """Renew the certificate in a Secret. Nodes reload it automatically."""

    secret: str


@dataclass(frozen=True, slots=True)
class WriteApplicationList(Action):
    """Write the list Secret, and issue a certificate for each holder that has none."""

    content: ApplicationList = field(repr=False, compare=False)
    """It is left out of logs and of the backoff key, because a line may have a password's hash."""
    resource_version: str = ""
    """Resource version of the existing Secret, or '' if there is none."""


@dataclass(frozen=True, slots=True)
class SetDisruptionBudget(Action):
    """Create or update the PodDisruptionBudget."""

    min_available: int
    resource_version: str = ""
    """Resource version of the existing budget, or '' if there is none."""


@dataclass(frozen=True, slots=True)
class DeleteDisruptionBudget(Action):
    """Delete the PodDisruptionBudget."""

    resource_version: str


@dataclass(frozen=True, slots=True)
class CreateBootstrapConfig(Action):
    """Create the bootstrap ConfigMap, which allows or forbids bootstrapping. An existing one is never overwritten."""

    members: tuple[tuple[int, str], ...]
    """Initial members as (ID, peer address). If empty, the ConfigMap forbids bootstrapping."""
    recovery: str = ""
    """The last forced recovery (`<epoch>@<survivor address>`), carried over to the new ConfigMap. May be empty."""


@dataclass(frozen=True, slots=True)
class OpenBootstrap(Action):
    """Allow bootstrapping, after all existing disks were inspected and found to be empty."""

    members: tuple[tuple[int, str], ...]
    resource_version: str


@dataclass(frozen=True, slots=True)
class CloseBootstrap(Action):
    """Update the bootstrap ConfigMap to forbid bootstrapping, permanently if `cluster_id` is set."""

    cluster_id: str
    """The ensemble's ID, or '' to forbid bootstrapping only until all disks have been inspected."""
    resource_version: str
    recovery: str = ""
    """The last forced recovery (`<epoch>@<survivor address>`), to be kept in the bootstrap ConfigMap."""


@dataclass(frozen=True, slots=True)
class StartRecovery(Action):
    """Start a forced recovery by writing its epoch and survivor to the bootstrap ConfigMap.

    Containers read the ConfigMap at startup. Before writing it, the executor queries the nodes again, and checks that
    the request is still valid. It also aborts if a new pod or volume has appeared, because that might restore the
    majority.
    """

    epoch: int = field(compare=False)
    """The recovery's epoch. It follows the clock, so it does not identify the action."""
    survivor: str
    """Peer address of the member whose data is kept."""
    cluster_id: str
    """ID of the ensemble being replaced."""
    pods: tuple[str, ...]
    """UIDs of the pods observed at decision time, all of which predate the recovery."""
    volumes: tuple[str, ...]
    """UIDs of the volumes observed at decision time."""
    request: str
    """The request that consents to the recovery."""
    resource_version: str


@dataclass(frozen=True, slots=True)
class IsolateMembers(Action):
    """Update the bootstrap ConfigMap so that starting members accept neither clients nor peers until a recovery."""

    cluster_id: str
    last_epoch: int
    """Epoch of the last forced recovery, which isolated members do not apply. 0 if there was none."""
    pods: tuple[str, ...]
    """UIDs of the pods observed at decision time, all of which predate the isolation."""
    request: str
    """The request for the isolation, or '' if it continues one that was interrupted."""
    resource_version: str
    """Resource version of the ConfigMap, or '' to create it."""


@dataclass(frozen=True, slots=True)
class RemoveRecoveryRequest(Action):
    """Remove the recover annotation from the cluster, unless it has been replaced by another request."""

    request: str


@dataclass(frozen=True, slots=True)
class CreateStatefulSet(Action):
    """Create a StatefulSet. An existing one is never overwritten."""

    stateful_set: str
    zone: str
    replicas: int
    revision: str
    storage_bytes: int
    log_bytes: int = 0


@dataclass(frozen=True, slots=True)
class UpdateStatefulSet(Action):
    """Update a StatefulSet's mutable fields, except its replica count and pod template."""

    stateful_set: str
    resource_version: str


@dataclass(frozen=True, slots=True)
class ScaleStatefulSet(Action):
    """Set the replica count of a StatefulSet."""

    stateful_set: str
    replicas: int
    resource_version: str


@dataclass(frozen=True, slots=True)
class RetainVolumes(Action):
    """Set a StatefulSet's claim retention policy to Retain."""

    stateful_set: str
    resource_version: str


@dataclass(frozen=True, slots=True)
class SetPodTemplate(Action):
    """Set a StatefulSet's pod template to a revision. No pod restarts, because the update strategy is OnDelete."""

    stateful_set: str
    revision: str
    resource_version: str


@dataclass(frozen=True, slots=True)
class OrphanStatefulSet(Action):
    """Delete a StatefulSet but keep its pods, so that it can be recreated with new claim templates."""

    stateful_set: str
    uid: str


@dataclass(frozen=True, slots=True)
class DeleteStatefulSet(Action):
    """Delete a StatefulSet that has no pods, keeping its volumes."""

    stateful_set: str
    uid: str
    resource_version: str


@dataclass(frozen=True, slots=True)
class RecordGoodRevision(Action):
    """Record the pod template revision on which all voters are healthy, and prune obsolete revisions."""

    revision: str
    rejected: str
    """The rolled-back pod template revision, which stays recorded so that it is not retried. May be empty."""
    level: int = 0
    """Feature level of the nodes running this revision."""
    resource_version: str = ""
    """Observed resource version of the revisions Secret, or '' if it did not exist."""
    pins_certificates: bool = False
    """Whether the nodes running this revision pin certificates."""


@dataclass(frozen=True, slots=True)
class RejectRevision(Action):
    """Record that the rollout of a pod template revision failed and must be rolled back."""

    revision: str
    why: str = field(default="", compare=False)
    """Human-readable reason for the rejection."""
    resource_version: str = ""
    """Observed resource version of the revisions Secret, or '' if it did not exist."""


@dataclass(frozen=True, slots=True)
class EvictPod(Action):
    """Evict a pod through the Eviction API, which enforces the PodDisruptionBudget."""

    pod: str
    uid: str


@dataclass(frozen=True, slots=True)
class DeletePod(Action):
    """Delete a pod, bypassing the PodDisruptionBudget.

    Used when the pod serves no clients, or when the budget could never allow an eviction.
    """

    pod: str
    uid: str


@dataclass(frozen=True, slots=True)
class RetireVolume(Action):
    """Label a volume claim as retired (no longer used by a member) and record the time, without deleting the claim."""

    volume: str
    uid: str


@dataclass(frozen=True, slots=True)
class DeleteVolume(Action):
    """Delete a volume whose member is no longer in the membership."""

    volume: str
    uid: str


@dataclass(frozen=True, slots=True)
class DeleteEmptyVolume(Action):
    """Delete a volume that is known to be empty.

    Either the claim was never bound, or its node currently reports a disk that has never held
    data, while bootstrapping is forbidden.
    """

    volume: str
    uid: str


@dataclass(frozen=True, slots=True)
class AdoptVolume(Action):
    """Give a volume the labels that make it the cluster's own."""

    volume: str
    uid: str
    reuse: bool = False
    """Whether a retired volume is put back into use. Otherwise it stays retired."""


@dataclass(frozen=True, slots=True)
class RecordRecovery(Action):
    """Label a volume claim with the cluster's last forced recovery."""

    volume: str
    uid: str
    recovery: str
    """The value of `labels.RECOVERY`, or '' to remove it."""
    cluster_id: str
    """The value of `labels.ENSEMBLE`, or '' if the claim has none."""


@dataclass(frozen=True, slots=True)
class RemoveVolumeOwner(Action):
    """Remove a volume's owner reference to its StatefulSet, so that it is not garbage-collected."""

    volume: str
    uid: str


@dataclass(frozen=True, slots=True)
class ExpandVolume(Action):
    """Request a larger size for a volume."""

    volume: str
    uid: str
    bytes: int


@dataclass(frozen=True, slots=True)
class InspectSource(Action):
    """Create a Job that inspects one source member's volumes and reports how recent their data is."""

    member: int
    rehearse_on: tuple[str, ...] = field(default=(), compare=False)
    """If set, the Job instead checks that the volumes could be imported into these pods. The source may be running."""


@dataclass(frozen=True, slots=True)
class StartImport(Action):
    """Create the Job that copies the source ensemble's data into the cluster. An existing Job is never overwritten."""

    pods: tuple[str, ...] = field(compare=False)
    """Names of the pods that the importer writes to."""
    member: int = 0
    """When importing from volumes, the index of the source member with the most recent data."""
    position: tuple[int, ...] = ()
    """The log position that the inspection found for `member`. The Job fails if the data has changed since then."""


@dataclass(frozen=True, slots=True)
class RequestCutover(Action):
    """Tell the importer pod to cut over (verify and finish the import)."""

    pod: str
    uid: str


@dataclass(frozen=True, slots=True)
class DeleteImportJob(Action):
    """Delete an import Job and its pod."""

    job: str
    uid: str


# Actions on the ensemble, sent through the admin API


@dataclass(frozen=True, slots=True)
class AddLearner(Action):
    """Add a waiting node to the ensemble as a learner."""

    pod: str
    address: str
    incarnation: str
    zone: str
    config_index: int


@dataclass(frozen=True, slots=True)
class PromoteLearner(Action):
    """Promote a caught-up learner to voter."""

    member_id: int
    config_index: int


@dataclass(frozen=True, slots=True)
class ReplaceMember(Action):
    """Atomically replace a lost voter with a caught-up learner."""

    old: int
    new: int
    config_index: int


@dataclass(frozen=True, slots=True)
class RemoveMember(Action):
    """Remove a member permanently."""

    member_id: int
    config_index: int


@dataclass(frozen=True, slots=True)
class UpdateMember(Action):
    """Update a member's zone, and optionally its address."""

    member_id: int
    zone: str
    config_index: int
    address: str = ""


@dataclass(frozen=True, slots=True)
class FinalizeUpgrade(Action):
    """Raise the ensemble's feature level permanently."""

    level: int
    config_index: int


@dataclass(frozen=True, slots=True)
class SetClientAddress(Action):
    """Set the address that a member advertises to clients, or clear it if `address` is ''."""

    member_id: int
    address: str
    config_index: int


@dataclass(frozen=True, slots=True)
class RequestGrant(Action):
    """Request the ensemble's one permission to stop or remove a voter."""

    member_id: int
    removal: bool
    config_index: int
    new_files: bool = False
    """Whether the member's next pod mounts other Secrets, so that its current files may be unusable."""


@dataclass(frozen=True, slots=True)
class RevokeGrant(Action):
    """End a member's disruption grant."""

    member_id: int
    config_index: int


@dataclass(frozen=True, slots=True)
class TransferLeadership(Action):
    """Transfer leadership from member `leaving` to member `to`.

    The Raft term is included to tell apart repeated transfers between the same two members.
    """

    leaving: int
    to: int
    term: int
    token: str = ""
    """Token from the transfer-leader annotation. Recorded in the status, so that a request runs only once."""


@dataclass(frozen=True, slots=True)
class DrainMember(Action):
    """Move a pod's clients to other members before its member is removed."""

    pod: str
    uid: str
    member_id: int


@dataclass(frozen=True, slots=True)
class UndrainMember(Action):
    """Let a drained pod accept clients again."""

    pod: str
    uid: str
    member_id: int


@dataclass(frozen=True, slots=True)
class ShedClients(Action):
    """Disconnect some of a pod's clients, so that they resume their sessions on other members."""

    pod: str
    uid: str
    count: int
    round: int
    """Sequence number of this rebalancing round. The node runs each round only once, so a retry has no effect."""
    imbalance: int = field(default=0, compare=False)
    """The total number of connections above the per-member mean. The node stores this value with the round."""


@dataclass(frozen=True, slots=True)
class FinishDeletion(Action):
    """Remove the finalizer from a deleted cluster once cleanup is complete."""


MembershipAction = (
    AddLearner
    | PromoteLearner
    | ReplaceMember
    | RemoveMember
    | UpdateMember
    | FinalizeUpgrade
    | SetClientAddress
    | RequestGrant
    | RevokeGrant
)
"""Membership actions, which the Raft leader executes with compare-and-swap on the config index."""
ClientsAction = DrainMember | UndrainMember | ShedClients
"""Actions on the client connections of one member."""


@dataclass(frozen=True, slots=True)
class Plan:
    """The outcome of a decision: an action to execute, a reason to wait, or nothing to do."""

    action: Action | None
    """The action to execute, or None if idle or blocked."""
    reason: PlanReason
    """Stable CamelCase identifier, used in conditions, events and metrics."""
    message: str
    """Human-readable description of what is happening and why."""
    blocked_by: tuple[str, ...] = ()
    """Preconditions that are not yet met. Empty unless the plan is blocked."""
    target: str = ""
    """Name of the pod, StatefulSet, volume or member that the plan concerns."""
    recheck_ms: int = 0
    """Delay before the next reconcile if no event arrives. 0 selects the default interval."""

    @property
    def name(self) -> str:
        """The action's class name, or `Wait` if there is none."""
        return type(self.action).__name__ if self.action is not None else "Wait"

    @property
    def idle(self) -> bool:
        """Whether the plan has no action and is not blocked."""
        return self.action is None and not self.blocked_by


def act(action: Action, reason: PlanReason, message: str, target: str = "") -> Plan:
    """Return a plan that executes an action."""
    return Plan(action, reason, message, target=target)


def wait(
    reason: PlanReason, message: str, *blocked_by: str, target: str = "", recheck_ms: int = 0
) -> Plan:
    """Return a blocked plan. `blocked_by` defaults to the message."""
    return Plan(None, reason, message, blocked_by or (message,), target, recheck_ms)


def operation_id(uid: str, generation: int, action: Action) -> str:
    """Return an idempotency key that is stable across retries of the same action.

    The key covers all of the action's fields, including the term. Otherwise a later leadership
    transfer between the same two members would be mistaken for a retry and get the cached response.
    """
    values = "\0".join(f"{item.name}={getattr(action, item.name)}" for item in fields(action))
    digest = hashlib.sha256(values.encode()).hexdigest()[:OPERATION_DIGEST_LENGTH]
    return f"{uid}/{generation}/{type(action).__name__}/{digest}"
