"""Tests for detecting what blocks a pod from starting."""

from typing import Any

import pytest

from raftkeeper_operator.observe.fields import milliseconds
from raftkeeper_operator.observe.infrastructure import KubernetesNodes, read_node
from raftkeeper_operator.observe.pod_scheduling import (
    NodeReadiness,
    runnable_since_ms,
    start_blocker_of,
    why_unschedulable,
)

T1, T2, T3 = (f"2026-01-01T00:0{minute}:00Z" for minute in (1, 2, 3))
UP = {"node1": NodeReadiness(ready=True, since_ms=milliseconds(T1))}


def condition(kind: str, status: str, **more: Any) -> dict[str, Any]:
    return {"type": kind, "status": status, **more}


def pod(
    *conditions: dict[str, Any], node_name: str = "node1", phase: str = "Pending"
) -> dict[str, Any]:
    return {"spec": {"nodeName": node_name}, "status": {"phase": phase, "conditions": conditions}}


@pytest.mark.parametrize(
    ("found", "words"),
    [
        (condition("PodScheduled", "False", reason="Unschedulable", message="0/3"), "0/3"),
        (condition("PodScheduled", "False", reason="SchedulingGated"), "SchedulingGated"),
        (condition("PodScheduled", "True"), ""),
    ],
)
def test_unschedulable_message_falls_back_to_the_reason(found: dict[str, Any], words: str) -> None:
    assert why_unschedulable(pod(found, node_name="")) == words


@pytest.mark.parametrize(
    ("body", "hosts", "words"),
    [
        (pod(node_name=""), UP, "it is not scheduled yet"),
        (pod(node_name="node9"), UP, "its node node9 has been deleted"),
        (pod(node_name="node9"), None, ""),
        (pod(), {"node1": NodeReadiness(ready=False, since_ms=0)}, "its node node1 is not ready"),
        (
            pod(condition("PodReadyToStartContainers", "False")),
            UP,
            "its node node1 has not set up its volumes and network",
        ),
        (pod(condition("PodReadyToStartContainers", "True")), UP, ""),
        (pod(), UP, ""),
        (pod(node_name="", phase="Failed"), UP, ""),
    ],
)
def test_pending_pod_reports_what_prevents_it_from_starting(
    body: dict[str, Any], hosts: dict[str, NodeReadiness] | None, words: str
) -> None:
    assert start_blocker_of(body, hosts) == words


def test_runnable_time_is_the_latest_pod_or_node_condition_change() -> None:
    body = pod(
        condition("PodScheduled", "True", lastTransitionTime=T1),
        condition("PodReadyToStartContainers", "True", lastTransitionTime=T2),
    )
    assert runnable_since_ms(body, UP) == milliseconds(T2)
    assert runnable_since_ms(
        body, {"node1": NodeReadiness(True, milliseconds(T3))}
    ) == milliseconds(T3)
    assert runnable_since_ms(body, None) == milliseconds(T2)
    assert runnable_since_ms(body, {}) == 0


def test_node_readiness_is_unknown_if_nodes_could_not_be_listed() -> None:
    ready = condition("Ready", "True", lastTransitionTime=T1)
    node = {"metadata": {"name": "node1"}, "status": {"conditions": [ready]}}
    assert KubernetesNodes((read_node(node),), known=True).states() == UP
    assert KubernetesNodes().states() is None
