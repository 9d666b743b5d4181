"""Parsing of PersistentVolumeClaims and their topology."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.names import DATA_CLAIM, LOG_CLAIM
from raftkeeper_operator.api.placement import DEFAULT_TOPOLOGY_KEY
from raftkeeper_operator.observe.fields import (
    Object,
    annotation,
    class_of,
    condition,
    get_field,
    is_deleting,
    label,
    name_of,
    ordinal_of,
    size,
    uid_of,
)
from raftkeeper_operator.observe.hosts import Hosts, Term, read_term
from raftkeeper_operator.observe.observed_state import Volume

RESIZE_ERRORS = ("ControllerResizeError", "NodeResizeError")
"""The conditions of a claim that quote the storage provider's refusal to expand it."""
RESIZE_FAILURES = frozenset(
    {
        "ControllerResizeInfeasible",
        "NodeResizeInfeasible",
        "ControllerResizeFailed",
        "NodeResizeFailed",
    }
)
"""The final states of a failed expansion, in a claim's `allocatedResourceStatuses`. Kubernetes 1.31 renamed them."""


@dataclass(frozen=True, slots=True)
class VolumeTopology:
    """The nodes and zones in which a PersistentVolume can be mounted."""

    terms: tuple[Term, ...] = ()
    """A node can mount the volume if it satisfies one of these. Empty if any node can, or if that is unknown."""
    is_unknown: bool = False
    """Whether the operator could not read the PersistentVolume."""
    is_host_path: bool = False
    """Whether it is a directory on the node that runs its pod. Such a volume may lack an affinity, as on minikube."""

    def zone(self, topology_key: str) -> str:
        """Return the volume's zone under this key, or '' if it is not restricted to one."""
        zones = {zone for term in self.terms for zone in _zones_of(term, topology_key)}
        return zones.pop() if len(zones) == 1 else ""


def _zones_of(term: Term, topology_key: str) -> frozenset[str]:
    """Return the zones that a term allows, or none if it names no zone.

    A cloud's disk driver may repeat the standard zone under its own key, such as `topology.gke.io/zone`.
    """
    if topology_key in term:
        return term[topology_key]
    if topology_key != DEFAULT_TOPOLOGY_KEY:
        return frozenset()  # the spec's zones are something else, such as racks
    if not all(key.endswith(("/zone", "/region")) for key in term):
        return frozenset()  # it may be a local disk, which no other node of its zone can mount
    return next((zones for key, zones in term.items() if key.endswith("/zone")), frozenset())


@dataclass(frozen=True, slots=True)
class Storage:
    """Cluster-scoped information about the storage behind the claims."""

    topologies: Mapping[str, VolumeTopology]
    """Topologies, keyed by PersistentVolume name."""
    hosts: Hosts | None
    """All Kubernetes nodes, or None if they cannot be listed."""
    classes: Mapping[str, bool] | None
    """Whether each storage class allows expansion, or None if the classes cannot be listed."""


def read_volume_topology(volume: Mapping[str, Any]) -> VolumeTopology:
    """Parse the required node affinity of a PersistentVolume."""
    terms = get_field(volume, "spec", "nodeAffinity", "required", "nodeSelectorTerms") or []
    is_host_path = bool(get_field(volume, "spec", "hostPath"))
    return VolumeTopology(tuple(map(read_term, terms)), is_host_path=is_host_path)


def has_member_claim_name(body: Mapping[str, Any]) -> bool:
    """Return whether the claim is named like a pod's data or log volume. That does not make it the cluster's own."""
    kind, _, pod = name_of(body).partition("-")
    return kind in {DATA_CLAIM, LOG_CLAIM} and ordinal_of(pod) >= 0


def is_lost(
    body: Mapping[str, Any], storage: Storage, topology_key: str = DEFAULT_TOPOLOGY_KEY
) -> bool:
    """Return whether the claim's phase is Lost, or every Kubernetes node that can mount its volume was deleted.

    A node that is merely unready does not count as deleted. If the operator cannot list nodes, none
    counts as deleted. A zone without nodes does not lose its volumes (`hosts.py`).
    """
    if get_field(body, "status", "phase") == "Lost":
        return True
    terms, hosts = _topology(body, storage).terms, storage.hosts
    return bool(terms) and hosts is not None and hosts.are_deleted(terms, topology_key)


def _node_names(body: Mapping[str, Any], storage: Storage) -> frozenset[str] | None:
    terms = _topology(body, storage).terms
    return storage.hosts.matching(terms) if terms and storage.hosts is not None else None


def _is_zonal(body: Mapping[str, Any], storage: Storage, topology_key: str) -> bool:
    terms = _topology(body, storage).terms
    return storage.hosts is not None and storage.hosts.are_areas(terms, topology_key)


def _has_unknown_node(body: Mapping[str, Any], storage: Storage, topology_key: str) -> bool:
    topology = _topology(body, storage)
    if not topology.terms:
        return topology.is_unknown or topology.is_host_path
    if _node_names(body, storage):
        return False
    # No known node matches, so only the names of the keys can show that the volume outlives its nodes.
    return not Hosts({}).are_areas(topology.terms, topology_key)


def _topology(body: Mapping[str, Any], storage: Storage) -> VolumeTopology:
    return storage.topologies.get(
        str(get_field(body, "spec", "volumeName") or ""), VolumeTopology()
    )


def read_volume(
    body: Mapping[str, Any],
    storage: Storage,
    topology_key: str = DEFAULT_TOPOLOGY_KEY,
    *,
    lost_since_ms: int = 0,
) -> Volume:
    """Parse a PersistentVolumeClaim into a `Volume`. `topology_key` is the node label that identifies zones."""
    name = name_of(body)
    kind, _, pod = name.partition("-")
    retired_at = annotation(body, labels.RETIRED_AT)
    member = label(body, labels.MEMBER)
    return Volume(
        name=name,
        stateful_set=pod.rpartition("-")[0],
        ordinal=ordinal_of(name),
        uid=uid_of(body),
        member_id=int(member) if member.isdecimal() else 0,
        cluster_id=label(body, labels.ENSEMBLE),
        requested_bytes=size(get_field(body, "spec", "resources", "requests", "storage")),
        capacity_bytes=size(get_field(body, "status", "capacity", "storage")),
        retired_ms=int(retired_at) * 1000 if retired_at.isdecimal() else 0,
        terminating=is_deleting(body),
        zone=_topology(body, storage).zone(topology_key),
        node_names=_node_names(body, storage),
        is_zonal=_is_zonal(body, storage, topology_key),
        has_unknown_node=_has_unknown_node(body, storage, topology_key),
        lost=is_lost(body, storage, topology_key),
        lost_since_ms=lost_since_ms,
        expandable=(storage.classes or {}).get(class_of(body), False),
        resize_error=_resize_error(body),
        storage_class=class_of(body),
        unbound=is_unbound(body),
        class_error=_class_error(body, storage.classes),
        is_log=kind == LOG_CLAIM,
        owner_uids=frozenset(str(owner.get("uid") or "") for owner in stateful_set_owners(body)),
        recovery=label(body, labels.RECOVERY),
        source=label(body, labels.SOURCE),
    )


def is_unbound(body: Mapping[str, Any]) -> bool:
    """Return whether the claim has never been bound. A restored claim that is waiting for its data does not count."""
    pending = get_field(body, "status", "phase") in {None, "Pending"}
    sources = ("volumeName", "selector", "dataSource", "dataSourceRef")
    has_data = label(body, labels.MEMBER) or any(get_field(body, "spec", key) for key in sources)
    return pending and not has_data


def _class_error(body: Mapping[str, Any], classes: Mapping[str, bool] | None) -> str:
    if not is_unbound(body):
        return ""
    name, kind = class_of(body), name_of(body).partition("-")[0]
    field = f"storage.{kind}.storageClassName"
    if not name:
        return f"{field} is not set and there is no default StorageClass"
    missing = classes is not None and name not in classes
    return f"StorageClass {name} ({field}) does not exist" if missing else ""


def stateful_set_owners(body: Mapping[str, Any]) -> list[Object]:
    """Return the owner references that a StatefulSet's retention policy has added to a claim."""
    owners = get_field(body, "metadata", "ownerReferences") or []
    return [owner for owner in owners if owner.get("kind") in {"StatefulSet", "Pod"}]


def _resize_error(body: Mapping[str, Any]) -> str:
    for kind in RESIZE_ERRORS:
        found = condition(body, kind)
        if found.get("status") == "True":
            return str(found.get("message") or kind)
    statuses = get_field(body, "status", "allocatedResourceStatuses") or {}
    failed = [state for state in statuses.values() if state in RESIZE_FAILURES]
    return failed[0] if failed else ""
