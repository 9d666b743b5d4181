"""Matching of a volume's node affinity against the Kubernetes nodes.

A volume that no node matches is not always lost. A cloud disk outlives the nodes of its zone, and an autoscaler adds
one when a pod needs it. A local disk is gone with its node. Kubernetes expresses both as a label in the volume's
affinity, and each CSI driver chooses its own key, so the operator has to tell which keys identify a single node.

Invariant: a volume is lost only on evidence that its key identifies a node. A wrong "lost" removes a member and deletes
its claim, whereas a wrong "not lost" only leaves that step to an administrator.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import Any, Final

type Term = Mapping[str, frozenset[str]]
"""One node selector term: for each label key, the values of which a node must have one."""

NODE_NAME: Final = "metadata.name"
"""The key of a term's `matchFields`, which selects a node by its name instead of a label."""
ZONE_LABELS: Final = ("topology.kubernetes.io/zone", "topology.kubernetes.io/region")
DEPRECATED_LABELS = {"failure-domain.beta.kubernetes.io/zone": "topology.kubernetes.io/zone"}
"""Map from each deprecated topology label to the label that replaces it."""
_NAMES_NODE: Final = re.compile(r"(node|host)[-_]?(name|id)?$", re.IGNORECASE)
_NAMES_AREA: Final = re.compile(r"zone|region|location|datacenter|rack|domain", re.IGNORECASE)


def read_term(term: Mapping[str, Any]) -> Term:
    """Parse a node selector term. Only the operator `In` is read, and ignoring another matches more nodes."""
    found = {}
    for match in (*(term.get("matchExpressions") or ()), *(term.get("matchFields") or ())):
        if match.get("operator") == "In":
            key = str(match.get("key") or "")
            found[DEPRECATED_LABELS.get(key, key)] = frozenset(map(str, match.get("values") or ()))
    return found


def _names_node(key: str) -> bool:
    return key == NODE_NAME or bool(_NAMES_NODE.search(key.rpartition("/")[2]))


def _names_area(key: str, topology_key: str) -> bool:
    if _names_node(key):
        return False  # even if the spec treats each node as a zone
    return key == topology_key or bool(_NAMES_AREA.search(key.rpartition("/")[2]))


class Hosts:
    """The labels of all Kubernetes nodes, indexed on demand, because there may be thousands of nodes."""

    def __init__(self, labels: Mapping[str, Mapping[str, str]]) -> None:
        """`labels` has the labels of each node, by the node's name."""
        self._labels = labels
        self._indexes: dict[str, dict[str, set[str]]] = {}
        self._node_keys: dict[str, bool] = {}

    def matching(self, terms: Iterable[Term]) -> frozenset[str]:
        """Return the names of the nodes that satisfy at least one of the terms."""
        found: set[str] = set()
        for term in terms:
            matches = [self._having(key, values) for key, values in term.items()]
            found |= set.intersection(*matches) if matches else self._labels.keys()
        return frozenset(found)

    def are_deleted(self, terms: Iterable[Term], topology_key: str) -> bool:
        """Return whether every term names particular nodes, and none of those exists.

        `topology_key` is the label that the cluster's spec uses for zones.
        """
        return all(
            any(
                self._identifies_node(key, topology_key) and not self._having(key, values)
                for key, values in term.items()
            )
            for term in terms
        )

    def are_areas(self, terms: Iterable[Term], topology_key: str) -> bool:
        """Return whether some term allows a whole area, such as a zone, even if that has only one node now.

        Unlike in `are_deleted`, an unknown key needs no evidence: a local volume that is taken for a zonal one would
        lose its protection.
        """
        return any(
            all(
                _names_area(key, topology_key) or len(self._having(key, values)) > 1
                for key, values in term.items()
            )
            for term in terms
        )

    def _having(self, key: str, values: frozenset[str]) -> set[str]:
        index = self._index(key)
        found = {name for value in values for name in index.get(value, ())}
        # A recreated node gets a driver's label only once that driver has started on it.
        return found | (values & self._labels.keys())

    def _index(self, key: str) -> dict[str, set[str]]:
        if key not in self._indexes:
            index = defaultdict(set)
            for name, labels in self._labels.items():
                if key in labels:
                    index[labels[key]].add(name)
            self._indexes[key] = dict(index)
        return self._indexes[key]

    def _identifies_node(self, key: str, topology_key: str) -> bool:
        if _names_node(key):
            return True
        if _names_area(key, topology_key):
            return False
        if key not in self._node_keys:
            self._node_keys[key] = self._has_value_per_node(key)
        return self._node_keys[key]

    def _has_value_per_node(self, key: str) -> bool:
        """Return whether the remaining nodes show that each node has its own value for this key."""
        index = self._index(key)
        if any(len(names) > 1 for names in index.values()):
            return False
        owners = {value: min(names) for value, names in index.items()}
        for value, node in owners.items():
            if value in map(self._labels[node].get, ZONE_LABELS):
                return False  # it is a zone that happens to have one node
        return len(owners) > 1 or any(value == node for value, node in owners.items())
