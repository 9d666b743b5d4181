"""Checks whether Kubernetes has scheduled a pod and set up its volumes and network.

If a pod fails to start before this setup is complete, the failure is not blamed on the pod template.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from raftkeeper_operator.observe.fields import condition, get_field, milliseconds

MESSAGE_LENGTH_MAX = 300
"""Maximum length of the scheduler's message, which can be long because it lists why nodes were rejected."""
_AFTERTHOUGHTS = re.compile(r"\.? (no new claims to deallocate, )?preemption: .*", re.DOTALL)
"""The end of the scheduler's message, which says at length that evicting other pods would not help."""
SANDBOX_READY = "PodReadyToStartContainers"
"""Pod condition that indicates mounted volumes and a ready network. Older kubelets do not set it."""


@dataclass(frozen=True, slots=True)
class NodeReadiness:
    """The Ready condition of a Kubernetes node."""

    ready: bool
    since_ms: int
    """Time at which the node's Ready condition last changed."""
    cordoned: bool = False


def why_unschedulable(body: Mapping[str, Any]) -> str:
    """Return the scheduler's message if the pod is unschedulable, otherwise ''."""
    found = condition(body, "PodScheduled")
    if found.get("status") == "False":
        message = found.get("message") or found.get("reason") or "Unschedulable"
        return _AFTERTHOUGHTS.sub("", str(message))[:MESSAGE_LENGTH_MAX]
    return ""


def last_scheduling_attempt_ms(body: Mapping[str, Any]) -> int:
    """Return the time of the scheduler's last attempt for an unschedulable pod, or 0 if unknown.

    The PodScheduled condition records only the first attempt. The time is therefore taken from the scheduler's last
    status update in `managedFields`.
    """
    if not why_unschedulable(body):
        return 0
    written = (
        milliseconds(entry.get("time"))
        for entry in get_field(body, "metadata", "managedFields") or []
        if entry.get("subresource") == "status" and "scheduler" in str(entry.get("manager"))
    )
    return max(written, default=0)


def scheduled_ms(body: Mapping[str, Any]) -> int:
    """Return the time at which the pod was scheduled, or 0 if it has not been scheduled."""
    found = condition(body, "PodScheduled")
    return milliseconds(found.get("lastTransitionTime")) if found.get("status") == "True" else 0


def start_blocker_of(body: Mapping[str, Any], hosts: Mapping[str, NodeReadiness] | None) -> str:
    """Explain why Kubernetes is not starting the pod's containers, or return '' if nothing blocks them.

    Node readiness is ignored if `hosts` is None, which means that the operator cannot list nodes.
    """
    if get_field(body, "status", "phase") in {"Succeeded", "Failed"}:
        return ""
    node_name = str(get_field(body, "spec", "nodeName") or "")
    if not node_name:
        return "it is not scheduled yet"
    if hosts is not None and node_name not in hosts:
        return f"its node {node_name} has been deleted"
    if hosts is not None and not hosts[node_name].ready:
        return f"its node {node_name} is not ready"
    if condition(body, SANDBOX_READY).get("status") == "False":
        return f"its node {node_name} has not set up its volumes and network"
    return ""


def runnable_since_ms(body: Mapping[str, Any], hosts: Mapping[str, NodeReadiness] | None) -> int:
    """Return the time at which the pod last became able to start its containers.

    Return 0 if the pod is still blocked or the time is unknown.
    """
    if start_blocker_of(body, hosts):
        return 0
    host = (hosts or {}).get(str(get_field(body, "spec", "nodeName") or ""))
    times = [
        milliseconds(condition(body, kind).get("lastTransitionTime"))
        for kind in ("PodScheduled", SANDBOX_READY)
    ]
    return max([*times, host.since_ms if host is not None else 0])
