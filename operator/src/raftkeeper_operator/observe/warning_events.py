"""Lookup of what Kubernetes reports only through Events, such as a rejected pod."""

import re
from collections.abc import Mapping, Sequence
from typing import Any

import structlog

from raftkeeper_operator.clients.errors import KubeError
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.clients.resources import EVENTS
from raftkeeper_operator.observe.container_errors import MESSAGE_LENGTH_MAX
from raftkeeper_operator.observe.fields import Object, get_field, milliseconds, name_of, uid_of

log = structlog.get_logger(__name__)

SCALE_UP_REASONS = ("TriggeredScaleUp", "Nominated")
"""The Events with which the cluster autoscaler and Karpenter announce a node for a Pending pod."""
_PREAMBLE = re.compile(
    r"^(\(combined from similar events\): )?"
    r"(Error creating: |create Pod \S+ in StatefulSet \S+ failed error: )?"
)


async def creation_error(
    kube: Kube, owner: Mapping[str, Any], pods: Sequence[Mapping[str, Any]]
) -> str:
    """Return why a StatefulSet or Job cannot create a pod, or '' if there is no such error.

    Ignore errors that are older than the most recently created pod in `pods`.
    """
    created = (milliseconds(get_field(pod, "metadata", "creationTimestamp")) for pod in pods)
    return await latest_warning(kube, owner, ("FailedCreate",), max(created, default=0))


async def is_node_promised(kube: Kube, pod: Mapping[str, Any]) -> bool:
    """Return whether an autoscaler has announced a node for the pod, or the scheduler is preempting pods for it.

    If the Events cannot be read, the result is True, because False can start a rollback.
    """
    if get_field(pod, "status", "nominatedNodeName"):
        return True
    events = await _events_of(kube, pod, "Normal")
    return events is None or any(event.get("reason") in SCALE_UP_REASONS for event in events)


async def latest_warning(
    kube: Kube, body: Mapping[str, Any], reasons: Sequence[str], since_ms: int = 0
) -> str:
    """Return the message of an object's latest Event with one of these reasons, or '' if there is none."""
    events = await _events_of(kube, body, "Warning") or []
    recent = [e for e in events if e.get("reason") in reasons and _last_seen_ms(e) >= since_ms]
    note = str(max(recent, key=_last_seen_ms, default={}).get("note") or "")
    return _PREAMBLE.sub("", note)[:MESSAGE_LENGTH_MAX]


async def _events_of(kube: Kube, body: Mapping[str, Any], kind: str) -> list[Object] | None:
    """Return an object's Events of one type, or None if they cannot be listed. No reconcile fails for that."""
    namespace = str(get_field(body, "metadata", "namespace"))
    try:
        return await kube.list_objects(
            EVENTS, namespace, fields=f"regarding.uid={uid_of(body)},type={kind}"
        )
    except KubeError as error:
        log.warning("events.unreadable", namespace=namespace, name=name_of(body), error=str(error))
        return None


def _last_seen_ms(event: Mapping[str, Any]) -> int:
    times = (
        get_field(event, "series", "lastObservedTime"),
        event.get("deprecatedLastTimestamp"),
        event.get("eventTime"),
    )
    return max(map(milliseconds, times))
