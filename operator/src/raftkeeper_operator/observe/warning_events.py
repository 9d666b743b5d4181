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


async def latest_warning(
    kube: Kube, body: Mapping[str, Any], reasons: Sequence[str], since_ms: int = 0
) -> str:
    """Return the message of an object's latest Event with one of these reasons, or '' if there is none."""
    events = await _warnings_of(kube, body)
    recent = [e for e in events if e.get("reason") in reasons and _last_seen_ms(e) >= since_ms]
    note = str(max(recent, key=_last_seen_ms, default={}).get("note") or "")
    return _PREAMBLE.sub("", note)[:MESSAGE_LENGTH_MAX]


async def _warnings_of(kube: Kube, body: Mapping[str, Any]) -> list[Object]:
    """Return an object's warning Events, or none if they cannot be listed. No reconcile fails for that."""
    namespace = str(get_field(body, "metadata", "namespace"))
    try:
        return await kube.list_objects(
            EVENTS, namespace, fields=f"regarding.uid={uid_of(body)},type=Warning"
        )
    except KubeError as error:
        log.warning("events.unreadable", namespace=namespace, name=name_of(body), error=str(error))
        return []


def _last_seen_ms(event: Mapping[str, Any]) -> int:
    times = (
        get_field(event, "series", "lastObservedTime"),
        event.get("deprecatedLastTimestamp"),
        event.get("eventTime"),
    )
    return max(map(milliseconds, times))
