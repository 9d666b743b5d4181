"""Listing of the Kubernetes objects that belong to a cluster.

As for Kubernetes' own controllers, these are the objects that have its labels and no other controller. A restored
namespace has new UIDs and no owner references, so nothing else could identify them.
"""

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.names import MEMBER_COMPONENT, Names
from raftkeeper_operator.clients.errors import KubeError, NotFound
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.clients.kube_access import ByteBudget
from raftkeeper_operator.clients.resources import (
    BUDGETS,
    CERTIFICATES,
    CONFIG_MAPS,
    NETWORK_POLICIES,
    PODS,
    PROMETHEUS_RULES,
    SECRETS,
    SERVICE_ACCOUNTS,
    SERVICE_MONITORS,
    SERVICES,
    STATEFUL_SETS,
    VOLUME_CLAIMS,
    Resource,
)
from raftkeeper_operator.observe.fields import (
    controller_of,
    is_deleting,
    is_owned,
    label,
    name_of,
    uid_of,
)

Object = dict[str, Any]

CORE = (
    STATEFUL_SETS,
    PODS,
    VOLUME_CLAIMS,
    CONFIG_MAPS,
    SECRETS,
    SERVICES,
    SERVICE_ACCOUNTS,
    BUDGETS,
    NETWORK_POLICIES,
)
OPTIONAL = (SERVICE_MONITORS, PROMETHEUS_RULES, CERTIFICATES)
"""Kinds that exist only if their CRDs are installed."""


@dataclass(frozen=True, slots=True)
class Objects:
    """A cluster's objects, indexed by kind and name."""

    by_kind: dict[str, dict[str, Object]] = field(default_factory=dict)
    absent_kinds: frozenset[str] = frozenset()
    """Kinds that the API server does not serve."""
    unreadable: Mapping[str, str] = field(default_factory=dict)
    """The error message for each optional kind that could not be listed.

    The operator does not modify objects of these kinds.
    """

    def of(self, resource: Resource) -> dict[str, Object]:
        """Return all objects of a kind, keyed by name."""
        return self.by_kind.get(resource.kind, {})

    def get(self, resource: Resource, name: str) -> Object | None:
        return self.of(resource).get(name)


async def read_objects(kube: Kube, namespace: str, cluster: str, uid: str) -> Objects:
    """List the objects that the cluster owns, and all volume claims labeled with its name."""
    budget = ByteBudget()

    async def list_kind(resource: Resource) -> list[Object]:
        managed = "" if resource is VOLUME_CLAIMS else f",{labels.MANAGED_BY}={labels.MANAGER}"
        selector = f"{labels.CLUSTER}={cluster}{managed}"
        return await kube.list_objects(resource, namespace, labels=selector, budget=budget)

    # List the StatefulSets before their pods. If one is being orphaned, its pods then never appear to be another's.
    listed = await list_kind(STATEFUL_SETS)
    stateful_sets = {name_of(item): item for item in listed if is_owned(item, cluster, uid)}
    controllers = (uid, *map(uid_of, stateful_sets.values()))
    kinds = [kind for kind in (*CORE, *OPTIONAL) if kind is not STATEFUL_SETS]
    found = await asyncio.gather(*map(list_kind, kinds), return_exceptions=True)
    by_kind = {STATEFUL_SETS.kind: stateful_sets}
    absent, unreadable = set(), {}
    for resource, items in zip(kinds, found, strict=True):
        if resource in OPTIONAL and isinstance(items, NotFound):
            absent.add(resource.kind)
            continue
        if resource in OPTIONAL and isinstance(items, KubeError):
            unreadable[resource.kind] = str(items)
            continue
        if isinstance(items, BaseException):
            raise items
        by_kind[resource.kind] = {
            name_of(item): item
            for item in items
            if resource is VOLUME_CLAIMS or is_owned(item, cluster, *controllers)
        }
    return Objects(by_kind, frozenset(absent), unreadable)


def members_of(objects: Objects) -> dict[str, Object]:
    """Return the member pods by name, excluding the pods of Jobs, which also have the cluster label."""
    return {
        name: pod
        for name, pod in sorted(objects.of(PODS).items())
        if label(pod, labels.COMPONENT) == MEMBER_COMPONENT
    }


def find_orphans(objects: Objects, names: Names) -> tuple[tuple[str, str], ...]:
    """Return the kind and name of each object that lacks its owner reference to the cluster.

    The StatefulSets adopt the pods and claims. The CA, and a user's copy of a Secret, must outlive the cluster.
    """
    return tuple(
        (kind, name)
        for kind, items in objects.by_kind.items()
        if kind not in {PODS.kind, VOLUME_CLAIMS.kind}
        for name, item in items.items()
        if not (controller_of(item) or is_deleting(item))
        and (kind != SECRETS.kind or name in names.generated_secrets)
    )
