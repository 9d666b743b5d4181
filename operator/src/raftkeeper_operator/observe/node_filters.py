"""The scheduler's filters that depend only on a pod's spec and on one Kubernetes node.

These are the node selector, the required node affinity and the taints. Their outcome is certain, unlike that of the
filters on resources and on other pods. Source: "Assigning Pods to Nodes" and "Taints and Tolerations" in the Kubernetes
documentation.
"""

from collections.abc import Iterable, Mapping
from typing import Any

from raftkeeper_operator.manifests.observer_placement import REQUIRED
from raftkeeper_operator.observe.fields import get_field
from raftkeeper_operator.observe.hosts import NODE_NAME

type Body = Mapping[str, Any]


def selects(pod_spec: Body, name: str, labels: Mapping[str, str]) -> bool:
    """Return whether a pod's `nodeName`, node selector and required node affinity allow the node."""
    if (pod_spec.get("nodeName") or name) != name:
        return False
    selector = pod_spec.get("nodeSelector")
    if isinstance(selector, Mapping) and not selector.items() <= labels.items():
        return False
    terms = _objects(pod_spec, "affinity", "nodeAffinity", REQUIRED, "nodeSelectorTerms")
    return not terms or any(_matches_term(term, name, labels) for term in terms)


def untolerated(pod_spec: Body, taints: Iterable[Body]) -> list[str]:
    """Return the keys of the taints that none of a pod's tolerations matches."""
    tolerations = tolerations_of(pod_spec)
    return [
        str(taint.get("key"))
        for taint in taints
        if not any(_tolerates(toleration, taint) for toleration in tolerations)
    ]


def tolerations_of(pod_spec: Body) -> list[Body]:
    """Return a pod's tolerations in a form that can be compared, because the API server drops empty fields."""
    return [
        {key: str(one[key]) for key in ("key", "operator", "value", "effect") if one.get(key)}
        for one in _objects(pod_spec, "tolerations")
    ]


def _objects(body: Body, *path: str) -> list[Body]:
    """Return a list of objects. The spec's pod template has no schema, and Kubernetes reports what is malformed."""
    found = get_field(body, *path)
    return [one for one in found if isinstance(one, Mapping)] if isinstance(found, list) else []


def _matches_term(term: Body, name: str, labels: Mapping[str, str]) -> bool:
    results = [_meets(one, labels) for one in _objects(term, "matchExpressions")]
    results += [_meets(one, {NODE_NAME: name}) for one in _objects(term, "matchFields")]
    # An empty term matches no node.
    return bool(results) and all(results)


def _meets(requirement: Body, labels: Mapping[str, str]) -> bool:
    value = labels.get(str(requirement.get("key")))
    listed = requirement.get("values")
    values = [str(one) for one in listed] if isinstance(listed, list) else []
    match requirement.get("operator"):
        case "In":
            return value in values
        case "NotIn":
            return value not in values
        case "Exists":
            return value is not None
        case "DoesNotExist":
            return value is None
        case "Gt" | "Lt" as operator:
            try:
                difference = int(value or "") - int(values[0])
            except ValueError, IndexError:
                return False  # the scheduler compares only integers
            return difference > 0 if operator == "Gt" else difference < 0
        case _:
            return True  # the outcome of an unknown operator is not certain


def _tolerates(toleration: Body, taint: Body) -> bool:
    # An empty key or effect matches any.
    if toleration.get("key") not in {None, taint.get("key")}:
        return False
    if toleration.get("effect") not in {None, taint.get("effect")}:
        return False
    is_equal = (toleration.get("value") or "") == (taint.get("value") or "")
    return is_equal or toleration.get("operator") == "Exists"
