"""Variants of the pod status that a real kubelet wrote (kubelet_status.yaml)."""

from pathlib import Path
from typing import Any, Literal

import yaml

from raftkeeper_operator.observe.workloads import read_pod

ContainerState = Literal["terminated", "waiting", "running"]
"""The states that a container goes through after an exit, in their order."""


def recorded_status() -> dict[str, Any]:
    """Return the status of a pod in the backoff after its second exit. It was ready between the exits."""
    text = Path(__file__).with_name("kubelet_status.yaml").read_text()
    status: dict[str, Any] = yaml.safe_load(text)
    return status


def status_after_exits(exits: int, state: ContainerState) -> dict[str, Any]:
    """Return the status of a pod that was briefly ready before each exit of its container."""
    status = recorded_status()
    (container,) = status["containerStatuses"]
    last_run = container["lastState"]["terminated"]
    container["restartCount"] = exits if state == "running" else exits - 1
    if state == "running":
        container["state"] = {"running": {"startedAt": last_run["finishedAt"]}}
    elif state == "terminated":
        earlier_run = {
            **last_run,
            "startedAt": status["startTime"],
            "finishedAt": last_run["startedAt"],
        }
        container["state"] = {"terminated": last_run}
        container["lastState"] = {"terminated": earlier_run} if exits > 1 else {}
    return status


def after_exits(exits: int, state: ContainerState = "waiting") -> dict[str, Any]:
    """Return what the operator observes of such a pod, as arguments for `change_pod`."""
    pod = read_pod({"status": status_after_exits(exits, state)}, {}, None)
    fields = ("running", "node", "problem", "cannot_start", "restarts")
    return {name: getattr(pod, name) for name in fields}
