"""A model of a limited pool of Kubernetes nodes, with the scheduler's filters and a ResourceQuota.

tests/e2e/test_scarce_nodes.py meets the same situations on a real cluster.
"""

import random
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Literal

if TYPE_CHECKING:
    from tests.model.kubernetes import ModelClaim, ModelPod

LARGE_REVISION = "large"
"""A revision whose pods request twice as much as any others."""
SHARING_REVISION = "sharing"
"""A revision with `nodeAntiAffinity: Preferred`. Every other revision has the default, `Required`."""
NEW_POOL_REVISION = "new-pool"
"""A revision that selects the nodes labeled `NEW_POOL`. Every other revision selects those without a label."""
BOTH_POOLS_REVISION = "both-pools"
"""The exception: a revision that selects both kinds of nodes."""
NEW_POOL = "new"
PRIORITY_REVISION = "priority"
"""A revision whose pods preempt those of other workloads."""
PREEMPTION_MS = 30_000
"""How long a preempted pod takes to stop. This is the default grace period of Kubernetes."""

type Binding = Literal["node", "zone", "nothing"]
"""What a volume is tied to once a pod has used it, as with a local disk, a cloud disk and NFS."""


def request_of(revision: str) -> int:
    """Return the resources that a pod requests, in the unit of `ModelNode.capacity`."""
    return 2 if revision == LARGE_REVISION else 1


@dataclass
class ModelNode:
    name: str
    zone: str
    capacity: int
    cordoned: bool = False
    label: str = ""
    """The cloud's node pool that the node belongs to."""
    added_ms: int = 0
    is_dead: bool = False
    """Whether the kubelet is gone. No pod is scheduled here, and a deleted pod stays terminating."""
    is_filled: bool = False
    """Whether another workload uses the whole capacity."""
    preempted_ms: int = 0
    """When that workload was told to stop, or 0 if it was not."""

    def is_selected_by(self, revision: str) -> bool:
        if revision == BOTH_POOLS_REVISION:
            return self.label in {"", NEW_POOL}
        return self.label == (NEW_POOL if revision == NEW_POOL_REVISION else "")


@dataclass
class NodePool:
    """The Kubernetes nodes, and the limits of the cluster's namespace."""

    rng: random.Random
    """The source of the scheduler's choices. It may take any Pending pod next, and any node that fits."""
    binding: Binding = "node"
    nodes: dict[str, ModelNode] = field(default_factory=dict)
    requests_quota: int | None = None
    """The limit on the requests of all pods, including Pending ones, or None if there is none."""
    claims_quota: int | None = None
    """The limit on the number of claims, or None if there is none."""
    local_volumes_name_zones: bool = False
    """Whether the affinity of a local volume has its zone too, as with some CSI drivers."""
    added: int = 0
    scheduled_ms: int = 0
    """When the scheduler last ran. A node that is added now is newer than that."""

    def add_node(self, zone: str, capacity: int, label: str = "") -> ModelNode:
        self.added += 1
        node = ModelNode(
            f"node{self.added}", zone, capacity, label=label, added_ms=self.scheduled_ms + 1
        )
        self.nodes[node.name] = node
        return node

    def admits_pod(self, revision: str, pods: Iterable[ModelPod]) -> bool:
        used = sum(request_of(pod.revision) for pod in pods)
        return self.requests_quota is None or used + request_of(revision) <= self.requests_quota

    def admits_claim(self, claims: int) -> bool:
        return self.claims_quota is None or claims < self.claims_quota

    def can_mount(self, claim: ModelClaim, node: ModelNode) -> bool:
        if not claim.bound or self.binding == "nothing":
            return True
        return claim.node == node.name if self.binding == "node" else claim.zone == node.zone

    def why_not_on(
        self,
        node: ModelNode,
        pod: ModelPod,
        claims: Iterable[ModelClaim],
        pods: Iterable[ModelPod],
    ) -> str:
        """Return the first of the scheduler's filters that keeps `pod` off the node, or '' if it fits beside `pods`."""
        neighbors = [other for other in pods if other.node == node.name and other is not pod]
        if node.cordoned:
            return "node(s) were unschedulable"
        if node.is_dead:
            return "node(s) had untolerated taint {node.kubernetes.io/unreachable: }"
        if pod.allowed_zones and node.zone not in pod.allowed_zones:
            return "node(s) didn't match Pod's node affinity/selector"
        if pod.pinned_zone not in {"", node.zone} or not node.is_selected_by(pod.revision):
            return "node(s) didn't match Pod's node affinity/selector"
        requests = sum(request_of(one.revision) for one in (pod, *neighbors))
        if node.is_filled or requests > node.capacity:
            return "Insufficient memory"
        if not all(self.can_mount(claim, node) for claim in claims):
            return "node(s) had volume node affinity conflict"
        if any(_repel(pod, other) for other in neighbors):
            return "node(s) didn't match pod anti-affinity rules"
        return ""

    def why_no_way_back(self, successor: ModelPod) -> str:
        """Return what is certain to keep a pod off `successor.node`, if it has a local volume there, or ''."""
        if self.binding != "node" or successor.node not in self.nodes:
            return ""
        # Resources and other pods are not certain, so the node is taken to be empty, and large enough.
        capacity = request_of(successor.revision)
        node = replace(self.nodes[successor.node], capacity=capacity, is_filled=False)
        return self.why_not_on(node, successor, (), ())

    def preempt_for(self, pod: ModelPod, claims: list[ModelClaim], pods: list[ModelPod]) -> None:
        """Stop the other workload on a node where the pod would then fit. The pod is unschedulable meanwhile."""
        for node in self.nodes.values():
            emptied = replace(node, is_filled=False)
            if node.is_filled and not self.why_not_on(emptied, pod, claims, pods):
                node.preempted_ms = node.preempted_ms or self.scheduled_ms
                node.is_filled = self.scheduled_ms - node.preempted_ms < PREEMPTION_MS
                return

    def choose_node(
        self, pod: ModelPod, claims: list[ModelClaim], pods: list[ModelPod]
    ) -> tuple[ModelNode | None, str]:
        """Return a node that fits, or else None and the scheduler's message."""
        reasons = {
            name: self.why_not_on(node, pod, claims, pods) for name, node in self.nodes.items()
        }
        if fitting := [name for name, why in reasons.items() if not why]:
            return self.nodes[self.rng.choice(fitting)], ""
        return (
            None,
            f"0/{len(reasons)} nodes are available: {', '.join(sorted({*reasons.values()}))}",
        )


def _repel(one: ModelPod, other: ModelPod) -> bool:
    """Return whether two pods cannot share a node. One pod's required anti-affinity is enough."""
    if one.is_observer or other.is_observer:
        return False
    return {one.revision, other.revision} != {SHARING_REVISION}
