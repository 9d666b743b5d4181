"""Cached view of Kubernetes nodes, zones, storage classes and volume topology.

The cache is shared by all clusters. Slightly stale data is harmless, because it rarely changes and the rules wait
for minutes before they act on it. If the operator lacks permission to read an object, the object is treated as
unknown, never as deleted.

The nodes of local volumes are also read without the cache, because a restart must not miss a recent cordon.
"""

import asyncio
import sys
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

import structlog

from raftkeeper_operator.clients.errors import KubeError, Rejected, Unreachable
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.clients.resources import NODES, STORAGE_CLASSES, VOLUMES
from raftkeeper_operator.manifests.observer_placement import REQUIRED
from raftkeeper_operator.observe.fields import (
    condition,
    get_field,
    is_deleting,
    milliseconds,
    name_of,
)
from raftkeeper_operator.observe.hosts import Hosts
from raftkeeper_operator.observe.node_filters import Body, selects, untolerated
from raftkeeper_operator.observe.observed_state import RollbackPlacement
from raftkeeper_operator.observe.pod_scheduling import NodeReadiness
from raftkeeper_operator.observe.volume_claims import Storage, VolumeTopology, read_volume_topology

log = structlog.get_logger(__name__)

CACHE_TTL_S = 15.0
"""Time after which nodes and storage classes are listed again."""
RETRY_S = 2.0
"""How long a failure to list nodes or storage classes is cached, so that the request is not repeated per cluster."""
NODES_PAGE = 100
"""Page size for listing nodes. A Node object is about 13 KB, most of which is discarded."""
TOPOLOGIES_MAX = 10_000
"""Maximum number of cached volume topologies."""

DRAIN_TAINTS = {
    "ToBeDeletedByClusterAutoscaler",
    "karpenter.sh/disrupted",
    "karpenter.sh/disruption",
}
"""The taints that autoscalers set, instead of a cordon, before they drain a node."""


@dataclass(frozen=True, slots=True)
class KubernetesNode:
    """The few fields of a Node object that the operator keeps in memory, since there may be thousands of nodes."""

    name: str
    labels: Mapping[str, str]
    """All of the node's labels. Every label is kept, because a cluster can choose any label as its topology key."""
    host: NodeReadiness
    schedulable: bool
    taints: tuple[Body, ...] = ()
    """The taints that reserve the node for particular pods. Those of a drain or a failure are left out."""
    temporary_taints: tuple[Body, ...] = ()
    """The taints of a drain or a failure."""

    def exclusions(self, pod_spec: Body) -> frozenset[str]:
        """Return what keeps a pod off this node until its spec or the node's configuration changes, as noun phrases."""
        found = {f"the taint {key}" for key in untolerated(pod_spec, self.taints)}
        if not selects(pod_spec, self.name, self.labels):
            found.add("the node selector or affinity")
        return frozenset(found)

    def why_closed(self, pod_spec: Body) -> str:
        """Return why a drain or a failure keeps a new pod off this node, such as `is cordoned`, or ''."""
        if self.host.cordoned:
            # A toleration would not help, because a waiting drain ends as soon as the present pod is gone.
            return "is cordoned"
        keys = untolerated(pod_spec, self.temporary_taints)
        return f"has the taint {keys[0]}" if keys else ""

    def admits(self, pod_spec: Body) -> bool:
        """Return whether a new pod could run on this node now. Resources, volumes and other pods are not considered."""
        return self.schedulable and not self.exclusions(pod_spec) and not self.why_closed(pod_spec)


@dataclass(frozen=True, slots=True)
class KubernetesNodes:
    """All Kubernetes nodes. `known` is False if the operator is not allowed to list them."""

    nodes: tuple[KubernetesNode, ...] = ()
    known: bool = False

    def zones(self, topology_key: str) -> dict[str, str]:
        """Return the zone of each node that has one."""
        found = {node.name: node.labels.get(topology_key, "") for node in self.nodes}
        return {name: zone for name, zone in found.items() if zone}

    def open_nodes(self, topology_key: str) -> dict[str, str] | None:
        """Return the zone, or '', of each ready and schedulable node, or None if the nodes are unknown."""
        if not self.known:
            return None
        schedulable = (node for node in self.nodes if node.schedulable)
        return {node.name: node.labels.get(topology_key, "") for node in schedulable}

    def excluded_nodes(self, pod_spec: Body) -> frozenset[str]:
        """Return those of the open nodes that do not admit a pod, such as the ones with a taint."""
        schedulable = (node for node in self.nodes if node.schedulable)
        return frozenset(node.name for node in schedulable if not node.admits(pod_spec))

    def no_longer_admits(self, pod_spec: Body) -> bool:
        """Return whether a pod is on an open node that would not admit it again."""
        node = next((node for node in self.nodes if node.name == pod_spec.get("nodeName")), None)
        return node is not None and node.schedulable and not node.admits(pod_spec)

    def live_zones(self, topology_key: str) -> frozenset[str]:
        """Return the zones that have at least one ready, schedulable node."""
        return frozenset((self.open_nodes(topology_key) or {}).values()) - {""}

    def hosts(self) -> Hosts | None:
        """Return the nodes that a volume's node affinity can match, or None if unknown."""
        return Hosts({node.name: node.labels for node in self.nodes}) if self.known else None

    def placement_of(self, pod_spec: Body) -> RollbackPlacement | None:
        """Return where a pod's selector, affinity and tolerations let it run, or None if the nodes are unknown."""
        if not self.known:
            return None
        allowed = (node for node in self.nodes if not node.exclusions(pod_spec))
        nodes = {node.name: node.host.since_ms for node in allowed}
        repelled = get_field(pod_spec, "affinity", "podAntiAffinity", REQUIRED)
        return RollbackPlacement(
            nodes, requires_own_node=bool(repelled), excluded_nodes=self.excluded_nodes(pod_spec)
        )

    def states(self) -> dict[str, NodeReadiness] | None:
        """Return the readiness of each node by name, or None if unknown."""
        if not self.known:
            return None
        return {node.name: node.host for node in self.nodes}


def read_node(body: Body) -> KubernetesNode:
    """Parse a Node object, interning label strings because most nodes share them."""
    found = get_field(body, "metadata", "labels")
    labels = found.items() if isinstance(found, Mapping) else ()
    ready = condition(body, "Ready")
    is_ready = ready.get("status") == "True"
    taints = get_field(body, "spec", "taints") or []
    is_draining = any(taint.get("key") in DRAIN_TAINTS for taint in taints)
    cordoned = bool(get_field(body, "spec", "unschedulable") or is_draining)
    binding = [taint for taint in taints if taint.get("effect") != "PreferNoSchedule"]
    return KubernetesNode(
        name_of(body),
        {sys.intern(str(key)): sys.intern(str(value)) for key, value in labels},
        NodeReadiness(is_ready, milliseconds(ready.get("lastTransitionTime")), cordoned),
        is_ready and not cordoned and not is_deleting(body),
        tuple(taint for taint in binding if not _is_temporary(taint)),
        tuple(filter(_is_temporary, binding)),
    )


def _is_temporary(taint: Body) -> bool:
    key = str(taint.get("key"))
    return key in DRAIN_TAINTS or key.startswith("node.kubernetes.io/")


def _read_class(body: Body) -> tuple[str, bool]:
    return name_of(body), bool(body.get("allowVolumeExpansion"))


class Infrastructure:
    """Caching reader of nodes, storage classes and PersistentVolumes."""

    def __init__(self, kube: Kube, clock: Callable[[], float] = time.monotonic) -> None:
        self._kube = kube
        self._clock = clock
        self._kube_nodes = KubernetesNodes()
        self._hosts: Hosts | None = None
        self._classes: dict[str, bool] | None = None
        self._read_at = float("-inf")
        self._failed_at = float("-inf")
        self._last_error = ""
        self._reading = asyncio.Lock()
        self._topologies: dict[tuple[str, str], VolumeTopology] = {}
        self._forbidden: set[str] = set()

    async def kube_nodes(self) -> KubernetesNodes:
        """Return the Kubernetes nodes."""
        await self._refresh()
        return self._kube_nodes

    async def current_node(self, name: str) -> KubernetesNode | None:
        """Return a node without using the cache, or None if it is gone. Call this only if the nodes can be listed."""
        found = await self._kube.list_objects(NODES, fields=f"metadata.name={name}")
        return read_node(found[0]) if found else None

    async def storage(self, claims: list[dict[str, Any]]) -> Storage:
        """Return the topology and storage classes for these claims."""
        await self._refresh()
        topologies = {}
        for claim in claims:
            name = str(get_field(claim, "spec", "volumeName") or "")
            if name:
                topologies[name] = await self._topology(
                    name, str(get_field(claim, "metadata", "uid") or "")
                )
        return Storage(topologies, self._hosts, self._classes)

    async def _refresh(self) -> None:
        """Refresh the cache if it has expired. Concurrent callers share one request."""
        async with self._reading:
            now = self._clock()
            if now - self._read_at < CACHE_TTL_S:
                return
            if now - self._failed_at < RETRY_S:
                raise Unreachable(
                    0,
                    "Unreachable",
                    f"cannot list Nodes and StorageClasses; the last attempt failed: {self._last_error}",
                )
            try:
                self._kube_nodes = await self._read_nodes()
                self._hosts = self._kube_nodes.hosts()
                self._classes = await self._read_classes()
            except KubeError as error:
                self._failed_at, self._last_error = self._clock(), str(error)
                raise
            self._read_at = now

    async def _read_nodes(self) -> KubernetesNodes:
        found: list[KubernetesNode] = []
        try:
            async for page in self._kube.pages(NODES, objects=NODES_PAGE):
                found += [read_node(body) for body in page]
        except Rejected as error:
            self._warn_once(NODES.plural, error)
            return KubernetesNodes()
        return KubernetesNodes(tuple(found), known=True)

    async def _read_classes(self) -> dict[str, bool] | None:
        try:
            return dict(map(_read_class, await self._kube.list_objects(STORAGE_CLASSES)))
        except Rejected as error:
            self._warn_once(STORAGE_CLASSES.plural, error)
            return None

    async def _topology(self, volume: str, claim_uid: str) -> VolumeTopology:
        """Return a PersistentVolume's topology, which is immutable and therefore cached.

        The cache key includes the claim's UID, because volume names can be reused.
        """
        key = (volume, claim_uid)
        if key not in self._topologies:
            try:
                body = await self._kube.get(VOLUMES, "", volume)
            except Rejected as error:
                self._warn_once(VOLUMES.plural, error)
                return VolumeTopology(is_unknown=True)
            if body is None:
                return VolumeTopology(is_unknown=True)
            if len(self._topologies) >= TOPOLOGIES_MAX:
                self._topologies.clear()
            self._topologies[key] = read_volume_topology(body)
        return self._topologies[key]

    def _warn_once(self, what: str, error: Rejected) -> None:
        if what not in self._forbidden:
            self._forbidden.add(what)
            log.warning("observe.forbidden", what=what, error=str(error))
