"""The resources that the pods of each revision request from a Kubernetes node."""

from collections.abc import Iterable, Mapping
from decimal import Decimal

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.scalars import parse_amount
from raftkeeper_operator.observe.fields import Object, annotation, get_field
from raftkeeper_operator.observe.observed_state import Requests


def read_requests(templates: Mapping[str, Object], in_use: Iterable[Object]) -> dict[str, Requests]:
    """Return the requests of each revision.

    Args:
        templates: The pod templates that the operator has built, by revision.
        in_use: The pods, and the templates of the StatefulSets. They stand for a revision only if `templates` lacks
            it, because admission may have changed them.
    """
    bodies = {annotation(body, labels.REVISION): body for body in in_use} | dict(templates)
    return {revision: requests_of(body.get("spec") or {}) for revision, body in bodies.items()}


def requests_of(pod_spec: Object) -> Requests:
    """Return a pod's effective request for each resource, as the scheduler computes it."""
    sidecars: Requests = {}
    peaks = []
    for container in pod_spec.get("initContainers") or ():
        peaks.append(_sum([sidecars, _own_requests(container)]))
        if container.get("restartPolicy") == "Always":
            sidecars = peaks[-1]
    peaks.append(_sum([sidecars, *map(_own_requests, pod_spec.get("containers") or ())]))
    names = {name for peak in peaks for name in peak}
    found = {name: max(peak.get(name, Decimal()) for peak in peaks) for name in names}
    # A pod's own limit becomes its request only if no container has one.
    return {**_own_requests(pod_spec), **found, **_amounts(pod_spec, "requests")}


def _own_requests(body: Object) -> Requests:
    """Return the requests of a container or a pod. Kubernetes takes a missing one from the limit."""
    return {**_amounts(body, "limits"), **_amounts(body, "requests")}


def _amounts(body: Object, kind: str) -> Requests:
    given = get_field(body, "resources", kind)
    try:
        return {name: parse_amount(str(amount)) for name, amount in dict(given or {}).items()}
    except TypeError, ValueError:
        return {}  # the API server rejects such a template, so no pod gets it


def _sum(parts: list[Requests]) -> Requests:
    names = {name for part in parts for name in part}
    return {name: sum((part.get(name, Decimal()) for part in parts), Decimal()) for name in names}
