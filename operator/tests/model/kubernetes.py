"""A model of Kubernetes: StatefulSets, pods, claims, evictions and a scheduler.

Each change happens at its own tick, as if its controller were slow. This file knows nothing of members: a pod
is a process that runs or not, and a claim holds a disk.
"""

from dataclasses import dataclass, field

from tests.model.ensemble import Disk, Rejected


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
    """Class of the data volumes. Log volumes have the default class."""
    deletes_volumes: bool = False
    """By its retention policy the volumes are deleted with it."""
    observed: bool = True
    """Its controller has seen it since it was changed."""

    def touch(self, seen: str) -> None:
        """Checks the resource version and changes it."""
        if seen != str(self.version):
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
    """It has storage. It gets that when its pod has a node; before that it has no disk."""
    label_member: int = 0
    label_cluster: str = ""
    retired_ms: int = 0
    terminating: bool = False
    lost_since_ms: int = 0
    """Its node is gone, with what was on it."""
    owned: bool = True
    owner_uids: frozenset[str] = frozenset()
    """StatefulSets that are its owner: it is deleted with them."""
    is_log: bool = False
    written_by: str = ""
    """For a log volume: the incarnation of the disk that it belongs to; '' while it is empty."""

    @property
    def lost(self) -> bool:
        return bool(self.lost_since_ms)


def why_damaged(data: ModelClaim, log: ModelClaim | None) -> str:
    """What a node reports if its two volumes do not belong together."""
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
    """UID of the data volume's claim that it has mounted."""
    log_uid: str = ""
    """UID of the log volume's claim, if there is one."""
    running: bool = False
    ready_since_ms: int = 0
    unready_since_ms: int = 0
    terminating: bool = False
    draining: bool = False
    counted: bool = False
    """It has the label by which the disruption budget counts it."""
    scheduled_ms: int = 0
    """When a node took it first."""
    runnable_since_ms: int = 0
    """Since when it could run there."""
    may_bootstrap: str = ""
    """The initial members that its container was started with; '' when it may not create an ensemble."""
    order: str = ""
    """The recovery that its container was started with."""


@dataclass
class ModelKubernetes:
    """The objects, and one step of all controllers."""

    stateful_sets: dict[str, ModelStatefulSet] = field(default_factory=dict)
    pods: dict[str, ModelPod] = field(default_factory=dict)
    claims: dict[str, ModelClaim] = field(default_factory=dict)
    bootstrap: dict[str, str] | None = None
    bootstrap_version: int = 0
    budget: int | None = None
    budget_version: int = 1
    bad_revisions: set[str] = field(default_factory=set)
    greedy_revisions: set[str] = field(default_factory=set)
    """Revisions that need more than any node has."""
    full_zones: set[str] = field(default_factory=set)
    """Zones whose nodes accept no more pods. Running pods stay."""
    log_volumes: bool = False
    classes: frozenset[str] = frozenset({"", "fast"})
    """Of storage; '' is the default one."""
    zones_down: set[str] = field(default_factory=set)
    made: int = 0

    def fresh(self, kind: str) -> str:
        """A UID that was never used before."""
        self.made += 1
        return f"{kind}-{self.made}"

    # ---- controllers -----------------------------------------------------------------------------

    def tick(self, now_ms: int) -> None:
        """Everything that is in progress goes one step further."""
        for pod in [pod for pod in self.pods.values() if pod.terminating]:
            del self.pods[pod.name]
        mounted = {uid for pod in self.pods.values() for uid in (pod.claim_uid, pod.log_uid)}
        for claim in [c for c in self.claims.values() if c.terminating and c.uid not in mounted]:
            del self.claims[claim.name]
        for stateful_set in self.stateful_sets.values():
            self._reconcile(stateful_set, now_ms)
        for pod in self.pods.values():
            if pod.zone in self.zones_down and pod.running:
                self.crash(pod, now_ms)
            self._start(pod, now_ms)

    def _reconcile(self, stateful_set: ModelStatefulSet, now_ms: int) -> None:
        stateful_set.observed = True
        for claim in self.claims.values():
            if (
                f"{claim.stateful_set}-{claim.ordinal}" in self.pods
                and claim.stateful_set == stateful_set.name
            ):
                claim.owner_uids = frozenset(
                    {stateful_set.uid} if stateful_set.deletes_volumes else ()
                )
        for pod in self.pods.values():
            if pod.stateful_set == stateful_set.name and pod.ordinal >= stateful_set.replicas:
                self.stop(pod)
        for ordinal in range(stateful_set.replicas):
            name = f"{stateful_set.name}-{ordinal}"
            self._claim(stateful_set, f"data-{name}", ordinal)
            if self.log_volumes:
                self._claim(stateful_set, f"log-{name}", ordinal)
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

    def _claim(self, stateful_set: ModelStatefulSet, name: str, ordinal: int) -> None:
        if name not in self.claims:
            disk, uid = Disk(self.fresh("life")), self.fresh("pvc")
            claim = ModelClaim(
                name, stateful_set.name, ordinal, uid, disk, stateful_set.storage_bytes
            )
            claim.storage_class = stateful_set.storage_class
            if name.startswith("log-"):
                claim.is_log, claim.storage_class, claim.bytes = True, "", stateful_set.log_bytes
            self.claims[name] = claim

    def claims_of(self, pod: ModelPod) -> list[ModelClaim | None]:
        """The claims that its template asks for, by name."""
        kinds = ("data", "log") if self.log_volumes else ("data",)
        return [self.claims.get(f"{kind}-{pod.name}") for kind in kinds]

    def why_no_volume(self, pod: ModelPod) -> str:
        """Why its claims cannot be mounted."""
        for claim in self.claims_of(pod):
            if claim is None or (claim.terminating and not pod.claim_uid):
                return "its volume is being deleted"
            if claim.lost:
                return "its volume is lost"
        return ""

    def has_no_class(self, claim: ModelClaim) -> bool:
        """Whether the claim never gets any storage."""
        return not claim.bound and claim.storage_class not in self.classes

    def other_requirements(self, good: str) -> frozenset[str]:
        """The revisions that need more from a node, if there is another one to compare them with."""
        greedy = self.greedy_revisions
        return frozenset(greedy if good and good not in greedy else ())

    def why_unschedulable(self, pod: ModelPod) -> str:
        """The scheduler's message. A pod that has a node keeps it while its zone exists."""
        if pod.zone in self.zones_down:
            return "the zone is down"
        if pod.runnable_since_ms:
            return ""
        if any(claim and self.has_no_class(claim) for claim in self.claims_of(pod)):
            return "unbound PersistentVolumeClaims"
        if pod.revision in self.greedy_revisions:
            return "insufficient memory"
        return "the nodes are full" if pod.zone in self.full_zones else ""

    def _start(self, pod: ModelPod, now_ms: int) -> None:
        if pod.running or pod.terminating or self.why_no_volume(pod):
            return
        if self.why_unschedulable(pod):
            return
        for claim in self.claims_of(pod):
            if claim is not None:
                claim.bound = True
        if not pod.runnable_since_ms:
            pod.runnable_since_ms = now_ms
        pod.scheduled_ms = pod.scheduled_ms or now_ms
        if pod.revision in self.bad_revisions:
            return
        pod.running = True
        pod.claim_uid, *log = [claim.uid for claim in self.claims_of(pod) if claim]
        pod.log_uid = log[0] if log else ""
        pod.may_bootstrap = ""
        if self.bootstrap is not None and self.bootstrap["open"] == "true":
            pod.may_bootstrap = self.bootstrap["members"]
        pod.order = self.bootstrap["recovery"] if self.bootstrap is not None else ""

    # ---- effects ---------------------------------------------------------------------------------

    def stop(self, pod: ModelPod) -> None:
        pod.terminating = True
        pod.running = False
        pod.ready_since_ms = 0

    def crash(self, pod: ModelPod, now_ms: int) -> None:
        """The container ends, and starts again at the next tick."""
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

    def stateful_set_with(self, name: str, seen: str) -> ModelStatefulSet:
        stateful_set = self.stateful_sets.get(name)
        if stateful_set is None:
            raise Rejected(f"NotFound: StatefulSet {name}")
        stateful_set.touch(seen)
        return stateful_set
