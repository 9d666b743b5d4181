"""Parsing of StatefulSets and pods."""

from collections.abc import Mapping
from typing import Any

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.names import DATA_CLAIM, LOG_CLAIM, zone_of_label
from raftkeeper_operator.observe.ensemble import NodeStatus
from raftkeeper_operator.observe.fields import (
    annotation,
    class_of,
    condition,
    get_field,
    is_deleting,
    label,
    milliseconds,
    name_of,
    ordinal_of,
    size,
    uid_of,
    version_of,
)
from raftkeeper_operator.observe.observed_state import Pod, StatefulSet
from raftkeeper_operator.observe.pod_scheduling import (
    NodeReadiness,
    last_scheduling_attempt_ms,
    runnable_since_ms,
    scheduled_ms,
    start_blocker_of,
    why_unschedulable,
)

ROLLOUT_RESTART = "kubectl.kubernetes.io/restartedAt"
NODE_CONTAINER = "raftkeeper"
"""Name of the main container. A pod template override may add others."""
MESSAGE_LENGTH_MAX = 300
"""Maximum length kept of the kubelet's message, which may include a full command line."""


def read_stateful_set(body: Mapping[str, Any], *, current: bool) -> StatefulSet:
    """Parse a StatefulSet."""
    template = get_field(body, "spec", "template") or {}
    claims = {
        name_of(claim): claim for claim in get_field(body, "spec", "volumeClaimTemplates") or []
    }
    zone = zone_of_label(label(body, labels.ZONE))
    replicas = get_field(body, "spec", "replicas")
    policy = get_field(body, "spec", "persistentVolumeClaimRetentionPolicy", "whenDeleted")
    generation = int(get_field(body, "metadata", "generation") or 0)
    return StatefulSet(
        name=name_of(body),
        zone=zone or "",
        uid=uid_of(body),
        resource_version=version_of(body),
        replicas=1 if replicas is None else int(replicas),
        revision=annotation(template, labels.REVISION),
        restarted_at=annotation(template, ROLLOUT_RESTART),
        storage_bytes=_size_of(claims.get(DATA_CLAIM)),
        log_bytes=_size_of(claims.get(LOG_CLAIM)),
        data_class=class_of(claims.get(DATA_CLAIM)),
        log_class=class_of(claims.get(LOG_CLAIM)),
        current=current,
        deleting=is_deleting(body),
        deletes_volumes=policy == "Delete",
        observed=int(get_field(body, "status", "observedGeneration") or 0) >= generation,
    )


def _size_of(claim: Mapping[str, Any] | None) -> int:
    return size(get_field(claim or {}, "spec", "resources", "requests", "storage"))


def read_pod(
    body: Mapping[str, Any],
    zones: Mapping[str, str],
    node: NodeStatus | None,
    hosts: Mapping[str, NodeReadiness] | None = None,
) -> Pod:
    """Parse a pod, given its node status and the zone and readiness of each Kubernetes node."""
    name, created_ms = name_of(body), milliseconds(get_field(body, "metadata", "creationTimestamp"))
    ready = condition(body, "Ready")
    is_ready = ready.get("status") == "True"
    changed_ms = milliseconds(ready.get("lastTransitionTime")) or created_ms
    node_name = str(get_field(body, "spec", "nodeName") or "")
    return Pod(
        name=name,
        stateful_set=name.rpartition("-")[0],
        ordinal=ordinal_of(name),
        uid=uid_of(body),
        revision=annotation(body, labels.REVISION),
        created_ms=created_ms,
        running=_is_running(body),
        ready=is_ready,
        ready_since_ms=changed_ms if is_ready else 0,
        unready_since_ms=0 if is_ready else changed_ms,
        terminating=is_deleting(body),
        unschedulable=why_unschedulable(body),
        unschedulable_ms=last_scheduling_attempt_ms(body),
        scheduled_ms=scheduled_ms(body),
        start_blocker=start_blocker_of(body, hosts),
        runnable_since_ms=runnable_since_ms(body, hosts),
        problem=_pod_error(body),
        node_name=node_name,
        zone=zones.get(node_name, ""),
        node=node,
    )


def _is_running(body: Mapping[str, Any]) -> bool:
    return any(
        item.get("name") == NODE_CONTAINER and "running" in (item.get("state") or {})
        for item in get_field(body, "status", "containerStatuses") or []
    )


def _pod_error(body: Mapping[str, Any]) -> str:
    """Describe the first failing container, checking init containers first, or return ''."""
    if get_field(body, "status", "phase") == "Failed":
        why = get_field(body, "status", "message") or get_field(body, "status", "reason")
        return str(why or "Failed")[:MESSAGE_LENGTH_MAX]
    for kind in ("initContainerStatuses", "containerStatuses"):
        for item in get_field(body, "status", kind) or []:
            if message := _container_error(item):
                return message[:MESSAGE_LENGTH_MAX]
    return ""


def _container_error(item: Mapping[str, Any]) -> str:
    waiting = get_field(item, "state", "waiting") or {}
    reason = str(waiting.get("reason") or "")
    if reason in {"", "ContainerCreating", "PodInitializing"}:
        ended = get_field(item, "state", "terminated") or {}
        if not ended.get("exitCode"):
            return ""
        detail = _first_line(ended.get("message"))
        return f"exit code {ended['exitCode']}" + (f": {detail}" if detail else "")
    # In CrashLoopBackOff, the last state holds the cause of the crash. For other waiting reasons it
    # is irrelevant.
    crashed = reason == "CrashLoopBackOff"
    detail = _first_line(get_field(item, "lastState", "terminated", "message")) if crashed else ""
    detail = detail or _first_line(waiting.get("message"))
    return f"{reason}: {detail}" if detail else reason


def _first_line(text: object) -> str:
    return str(text or "").strip().partition("\n")[0]
