"""A model of Kubernetes: StatefulSets, pods, claims, evictions and a scheduler.

Controllers advance one step per tick, which exposes intermediate states. This module knows nothing
about members. Every pod finds a node, unless a fault prevents it or `ModelKubernetes.pool` limits the nodes.
"""

from dataclasses import dataclass, field

from tests.model.ensemble import Disk, Rejected
from tests.model.scheduler import (
    BOTH_POOLS_REVISION,
    LARGE_REVISION,
    NEW_POOL_REVISION,
    PRIORITY_REVISION,
    SHARING_REVISION,
    NodePool,
)

OBSERVER_SET = "x-observer"
OBSERVER_ZONE = "d"
"""The zone for observers that have no zone constraint."""
UNMOUNTABLE_REVISION = "unmountable"
"""A revision with a volume that never mounts. Its pods get a node, and stay in ContainerCreating."""
CUT_OFF_REVISION = "cut-off"
"""A revision whose pods run and answer the operator, but reach no peer, as when a NetworkPolicy selects them."""
SILENT_REVISION = "silent"
"""A revision whose pods run, but which neither a peer nor the operator reaches, as behind a strict mesh sidecar."""
NO_DNS_REVISION = "no-dns"
"""A revision whose pods dial no peer, as with a wrong `dnsConfig`. They are ready while another voter dials them."""


@dataclass
class ModelStatefulSet:
    name: str
    zone: str
    uid: str
    replicas: int
    revision: str
    storage_bytes: int
    version: int = 1
    log_bytes: int = 0
    storage_class: str = ""
    """The storage class of the data volumes. Log volumes use the default class."""
    deletes_volumes: bool = False
    """Whether the retention policy deletes the volumes with the StatefulSet."""
    observed: bool = True
    """Whether the controller has observed the latest change."""
    allowed_zones: tuple[str, ...] = ()
    """The zones in which the observers may run."""
    creation_error: str = ""
    """Why the controller could not create a pod or a claim in its last attempt."""

    def touch(self, expected_version: str) -> None:
        """Increment the resource version. Raise `Rejected` if the caller's expected version is outdated."""
        if expected_version != str(self.version):
            raise Rejected(f"Conflict: {self.name}")
        self.version += 1
        self.observed = False


@dataclass
class ModelClaim:
    name: str
    stateful_set: str
    ordinal: int
    uid: str
    disk: Disk
    bytes: int
    storage_class: str = ""
    bound: bool = False
    """Whether the claim is bound, which happens when its pod is scheduled."""
    label_member: int = 0
    label_cluster: str = ""
    label_recovery: str = ""
    retired_ms: int = 0
    terminating: bool = False
    lost_since_ms: int = 0
    """The time at which the Kubernetes node that holds this volume was lost, or 0 if it was not lost."""
    owner_uids: frozenset[str] = frozenset()
    """The UIDs of the StatefulSets that own the claim. The claim is garbage-collected when its owners are deleted."""
    is_log: bool = False
    zone: str = ""
    """The zone in which the volume was provisioned, which is the zone of its first pod."""
    node: str = ""
    """The node of its first pod, if the nodes are limited."""
    written_by: str = ""
    """For a log volume, the incarnation ID of the matching data volume, or '' if the log volume is empty."""

    @property
    def lost(self) -> bool:
        return bool(self.lost_since_ms)


def corruption_reason(data: ModelClaim, log: ModelClaim | None) -> str:
    """Return the error that a node reports if its data and log volumes do not match, or '' if they match."""
    disk = data.disk
    if log is None or log.written_by == disk.incarnation:
        return ""
    if disk.member_id:
        return "the log is missing"
    return "the identity is missing" if log.written_by else ""


@dataclass
class ModelPod:
    name: str
    stateful_set: str
    ordinal: int
    uid: str
    revision: str
    zone: str
    created_ms: int
    claim_uid: str = ""
    """The UID of the mounted data claim."""
    log_uid: str = ""
    """The UID of the mounted log claim. Empty if the pod has no log volume."""
    running: bool = False
    has_started: bool = False
    """Whether the pod has left the phase Pending. A crash does not return it there."""
    ready_since_ms: int = 0
    unready_since_ms: int = 0
    has_been_ready: bool = False
    terminating: bool = False
    draining: bool = False
    scheduled_ms: int = 0
    """When the pod was first scheduled."""
    runnable_since_ms: int = 0
    """When the pod last became able to run on its node."""
    may_bootstrap: str = ""
    """The initial member list that the container started with, or '' if it may not bootstrap."""
    order: str = ""
    """The forced recovery request (`ensemble.recovery`) that the container read when it started."""
    is_isolated: bool = False
    """Whether the container started with its client and peer ports on loopback."""
    allowed_zones: tuple[str, ...] = ()
    pinned_zone: str = ""
    """The zone of the pod's StatefulSet, or '' if it has none."""
    node: str = ""
    """The node that the pod is scheduled on, if the nodes are limited."""
    scheduler_message: str = ""
    """Why the scheduler found no node in its last attempt, if the nodes are limited."""

    @property
    def is_observer(self) -> bool:
        return self.stateful_set == OBSERVER_SET


@dataclass
class ModelKubernetes:
    """The Kubernetes objects and their controllers."""

    stateful_sets: dict[str, ModelStatefulSet] = field(default_factory=dict)
    pods: dict[str, ModelPod] = field(default_factory=dict)
    claims: dict[str, ModelClaim] = field(default_factory=dict)
    bootstrap: dict[str, str] | None = None
    bootstrap_version: int = 0
    budget: int | None = None
    """The disruption budget's minAvailable, or None if there is no budget."""
    orphans: set[str] = field(default_factory=set)
    """The UIDs of the StatefulSets that have no owner."""
    cordoned: set[str] = field(default_factory=set)
    """The UIDs of the pods whose nodes are cordoned. A new pod is scheduled elsewhere."""
    budget_version: int = 1
    bad_revisions: set[str] = field(default_factory=set)
    """Revisions whose containers cannot start. If one is added later, those that are running go on."""
    oversized_revisions: set[str] = field(default_factory=set)
    """Revisions that request more resources than any node has."""
    cut_off_revisions: set[str] = field(default_factory=lambda: {CUT_OFF_REVISION, SILENT_REVISION})
    """Revisions whose pods reach no peer. A change outside the cluster can add one that used to work."""
    full_zones: set[str] = field(default_factory=set)
    """Zones whose nodes accept no more pods. Running pods stay."""
    slow_pods: set[str] = field(default_factory=set)
    """Names of the pods that do not start, as when a volume is not attached. Running pods stay."""
    log_volumes: bool = False
    classes: frozenset[str] = frozenset({"", "fast"})
    """The storage classes that exist. The default class is ''."""
    zones_down: set[str] = field(default_factory=set)
    pool: NodePool | None = None
    """The nodes, or None if there are always enough."""
    made: int = 0

    def fresh(self, kind: str) -> str:
        """Return a new unique ID."""
        self.made += 1
        return f"{kind}-{self.made}"

    # Simulation of the Kubernetes controllers

    def tick(self, now_ms: int) -> None:
        """Advance every controller by one step."""
        for pod in [pod for pod in self.pods.values() if pod.terminating]:
            if not self.is_on_dead_node(pod):
                del self.pods[pod.name]
        mounted = {uid for pod in self.pods.values() for uid in (pod.claim_uid, pod.log_uid)}
        for claim in [c for c in self.claims.values() if c.terminating and c.uid not in mounted]:
            del self.claims[claim.name]
        stateful_sets = list(self.stateful_sets.values())
        if self.pool is not None:
            self.pool.rng.shuffle(stateful_sets)  # any of them may get the rest of a quota
        for stateful_set in stateful_sets:
            self._reconcile(stateful_set, now_ms)
        if self.pool is not None:
            self._schedule(self.pool, now_ms)
        for pod in self.pods.values():
            if pod.zone in self.zones_down and pod.running:
                self.crash(pod, now_ms)
            self._start(pod, now_ms)

    def _reconcile(self, stateful_set: ModelStatefulSet, now_ms: int) -> None:
        stateful_set.observed, stateful_set.creation_error = True, ""
        for claim in self.claims.values():
            if (
                f"{claim.stateful_set}-{claim.ordinal}" in self.pods
                and claim.stateful_set == stateful_set.name
            ):
                claim.owner_uids = frozenset(
                    {stateful_set.uid} if stateful_set.deletes_volumes else ()
                )
        for ordinal in range(stateful_set.replicas):
            name = f"{stateful_set.name}-{ordinal}"
            self._claim(stateful_set, f"data-{name}", ordinal)
            if self.log_volumes:
                self._claim(stateful_set, f"log-{name}", ordinal)
            if name not in self.pods and (error := self._why_refused(stateful_set, name)):
                stateful_set.creation_error = error
                continue
            if name not in self.pods:
                uid = self.fresh("pod")
                self.pods[name] = ModelPod(
                    name,
                    stateful_set.name,
                    ordinal,
                    uid,
                    stateful_set.revision,
                    stateful_set.zone,
                    now_ms,
                )
                self.pods[name].unready_since_ms = now_ms
                self.pods[name].allowed_zones = stateful_set.allowed_zones
                self.pods[name].pinned_zone = stateful_set.zone
            pod = self.pods[name]
            if pod.is_observer and not pod.scheduled_ms and self.pool is None:
                volume_zone = self.claims[f"data-{name}"].zone
                pod.zone = volume_zone or (*pod.allowed_zones, OBSERVER_ZONE)[0]
        if stateful_set.creation_error:
            return  # the real controller gives up here too, before it deletes any surplus pod
        for pod in self.pods.values():
            if pod.stateful_set == stateful_set.name and pod.ordinal >= stateful_set.replicas:
                self.stop(pod)

    def _claim(self, stateful_set: ModelStatefulSet, name: str, ordinal: int) -> None:
        if self.pool is not None and not self.pool.admits_claim(len(self.claims)):
            return
        if name not in self.claims:
            disk, uid = Disk(self.fresh("life")), self.fresh("pvc")
            claim = ModelClaim(
                name, stateful_set.name, ordinal, uid, disk, stateful_set.storage_bytes
            )
            claim.storage_class = stateful_set.storage_class
            if name.startswith("log-"):
                claim.is_log, claim.storage_class, claim.bytes = True, "", stateful_set.log_bytes
            self.claims[name] = claim

    def _why_refused(self, stateful_set: ModelStatefulSet, pod: str) -> str:
        """Return why the ResourceQuota refuses a new pod or one of its claims, or ''."""
        if self.pool is None:
            return ""
        kinds = ("data", "log") if self.log_volumes else ("data",)
        if any(f"{kind}-{pod}" not in self.claims for kind in kinds):
            return "exceeded quota: limits, requested: persistentvolumeclaims=1"
        if not self.pool.admits_pod(stateful_set.revision, self.pods.values()):
            return "exceeded quota: limits, requested: requests.memory"
        return ""

    def _schedule(self, pool: NodePool, now_ms: int) -> None:
        """Offer a node to each Pending pod, in any order, and bind the volumes of those that get one."""
        pool.scheduled_ms = now_ms
        pods = list(self.pods.values())
        pending = [pod for pod in pods if not (pod.node or pod.terminating)]
        for pod in pool.rng.sample(pending, len(pending)):
            if self.why_no_volume(pod):
                continue
            claims = [claim for claim in self.claims_of(pod) if claim is not None]
            node, pod.scheduler_message = pool.choose_node(pod, claims, pods)
            if node is None:
                if pod.revision == PRIORITY_REVISION:
                    pool.preempt_for(pod, claims, pods)
                continue
            pod.node, pod.zone, pod.scheduled_ms = node.name, node.zone, now_ms
            # Kubernetes keeps a claim from the moment that a pod which uses it is scheduled.
            pod.claim_uid, *log = [claim.uid for claim in claims]
            pod.log_uid = log[0] if log else ""
            for claim in claims:
                claim.node = claim.node or node.name

    def remove_node(self, name: str, now_ms: int) -> None:
        """Delete a node of the pool, with its pods and its local volumes."""
        assert self.pool is not None
        del self.pool.nodes[name]
        for pod in self.pods.values():
            if pod.node == name:
                self.stop(pod)
        for claim in self.claims.values():
            if claim.node == name and self.pool.binding == "node":
                claim.lost_since_ms = now_ms

    def power_off(self, name: str, now_ms: int) -> None:
        """Stop a node of the pool without warning. Its pods remain, and still seem to run."""
        assert self.pool is not None
        self.pool.nodes[name].is_dead = True
        for pod in self.pods.values():
            if pod.node == name:
                self.crash(pod, now_ms)
                pod.runnable_since_ms = 0

    def is_on_dead_node(self, pod: ModelPod) -> bool:
        node = self.pool.nodes.get(pod.node) if self.pool is not None else None
        return node is not None and node.is_dead

    def claims_of(self, pod: ModelPod) -> list[ModelClaim | None]:
        """Return the pod's data claim and, if configured, its log claim. Missing claims are None."""
        kinds = ("data", "log") if self.log_volumes else ("data",)
        return [self.claims.get(f"{kind}-{pod.name}") for kind in kinds]

    def why_no_volume(self, pod: ModelPod) -> str:
        """Return why the pod's claims cannot be mounted, or '' if they can."""
        for claim in self.claims_of(pod):
            if claim is None or (claim.terminating and not pod.claim_uid):
                return "its volume is being deleted"
            if claim.lost:
                return "its volume is lost"
        return ""

    def has_no_class(self, claim: ModelClaim) -> bool:
        """Return whether the claim is unbound and its storage class does not exist."""
        return not claim.bound and claim.storage_class not in self.classes

    @property
    def faulty_revisions(self) -> set[str]:
        """The revisions whose pods get a node, but cannot form a quorum."""
        return {*self.bad_revisions, *self.cut_off_revisions, UNMOUNTABLE_REVISION, NO_DNS_REVISION}

    def other_requirements(self, good: str) -> frozenset[str]:
        """Return the revisions whose scheduling requirements differ from those of `good`, the last healthy revision."""
        oversized = self.oversized_revisions
        if self.pool is not None and good:
            special = {LARGE_REVISION, PRIORITY_REVISION, SHARING_REVISION}
            special |= {NEW_POOL_REVISION, BOTH_POOLS_REVISION, UNMOUNTABLE_REVISION}
            ordinary = {one.revision for one in (*self.stateful_sets.values(), *self.pods.values())}
            return frozenset((special | ordinary if good in special else special) - {good})
        return frozenset(oversized if good and good not in oversized else ())

    def why_unschedulable(self, pod: ModelPod) -> str:
        """Return why the pod is unschedulable, or '' if it can be scheduled.

        A scheduled pod keeps its node while its zone is up.
        """
        if self.pool is not None:
            return pod.scheduler_message
        if pod.zone in self.zones_down:
            return "the zone is down"
        if pod.runnable_since_ms:
            return ""
        if any(claim and self.has_no_class(claim) for claim in self.claims_of(pod)):
            return "unbound PersistentVolumeClaims"
        if pod.allowed_zones and pod.zone not in pod.allowed_zones:
            return "volume node affinity conflict"
        if pod.revision in self.oversized_revisions:
            return "insufficient memory"
        return "the nodes are full" if pod.zone in self.full_zones else ""

    def _start(self, pod: ModelPod, now_ms: int) -> None:
        if pod.running or pod.terminating or self.why_no_volume(pod):
            return
        if self.why_unschedulable(pod) or (self.pool is not None and not pod.node):
            return
        for claim in self.claims_of(pod):
            if claim is not None:
                claim.bound, claim.zone = True, pod.zone
        pod.scheduled_ms = pod.scheduled_ms or now_ms
        is_unmountable = pod.revision == UNMOUNTABLE_REVISION
        if pod.name in self.slow_pods or is_unmountable or self.is_on_dead_node(pod):
            pod.runnable_since_ms = 0
            return
        if not pod.runnable_since_ms:
            pod.runnable_since_ms = now_ms
        if pod.revision in self.bad_revisions:
            return
        pod.running = pod.has_started = True
        pod.claim_uid, *log = [claim.uid for claim in self.claims_of(pod) if claim]
        pod.log_uid = log[0] if log else ""
        pod.may_bootstrap = ""
        if self.bootstrap is not None and self.bootstrap["open"] == "true":
            pod.may_bootstrap = self.bootstrap["members"]
        pod.order = self.bootstrap["recovery"] if self.bootstrap is not None else ""
        pod.is_isolated = self.bootstrap is not None and bool(self.bootstrap["isolated"])

    # Effects of the operator's actions

    def stop(self, pod: ModelPod) -> None:
        pod.terminating = True
        pod.running = False
        pod.ready_since_ms = 0

    def crash(self, pod: ModelPod, now_ms: int) -> None:
        """Crash the container. It restarts on the next tick."""
        pod.running = False
        pod.draining = False
        pod.ready_since_ms = 0
        pod.unready_since_ms = now_ms
        if pod.zone in self.zones_down:
            pod.runnable_since_ms = 0
        elif pod.runnable_since_ms:
            pod.runnable_since_ms = now_ms

    def pod_with(self, name: str, uid: str) -> ModelPod:
        pod = self.pods.get(name)
        if pod is None or pod.uid != uid or pod.terminating:
            raise Rejected(f"NotFound or Conflict: pod {name}")
        return pod

    def claim_with(self, name: str, uid: str) -> ModelClaim:
        claim = self.claims.get(name)
        if claim is None or claim.uid != uid or claim.terminating:
            raise Rejected(f"NotFound or Conflict: volume {name}")
        return claim

    def stateful_set_with(self, name: str, expected_version: str) -> ModelStatefulSet:
        stateful_set = self.stateful_sets.get(name)
        if stateful_set is None:
            raise Rejected(f"NotFound: StatefulSet {name}")
        stateful_set.touch(expected_version)
        return stateful_set
