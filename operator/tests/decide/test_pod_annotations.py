"""Tests that no annotation on a pod switches off a safeguard."""

from dataclasses import fields

from tests.decide.states import NOW, change_pod, decide_when_granted
from tests.decide.test_recovery import decide
from tests.decide.test_restored_volumes import isolated
from tests.decide.test_rollout import rolling

from raftkeeper_operator.api import labels
from raftkeeper_operator.decide.plan import DeletePod
from raftkeeper_operator.observe.observed_state import ObservedState
from raftkeeper_operator.observe.workloads import read_pod

KEYS = [
    key
    for key in vars(labels).values()
    if isinstance(key, str) and key.startswith(f"{labels.GROUP}/") and key != labels.REVISION
]


def annotated(state: ObservedState, name: str) -> ObservedState:
    """Give the pod every annotation that `labels.py` defines, including future ones, except for its revision."""
    plain, marked = (
        read_pod({"metadata": {"name": name, "uid": "uid", "annotations": annotations}}, {}, None)
        for annotations in ({}, dict.fromkeys(KEYS, "true"))
    )
    values = {field.name: getattr(marked, field.name) for field in fields(marked)}
    return change_pod(state, name, **{k: v for k, v in values.items() if v != getattr(plain, k)})


def test_rollout_waits_for_an_annotated_pod_to_stay_healthy() -> None:
    state = change_pod(rolling("x-2"), "x-2", ready_since_ms=NOW - 1_000)
    plan = decide_when_granted(annotated(state, "x-2"))
    assert (plan.action, plan.reason) == (None, "WaitingForPod")


def test_annotated_pod_that_predates_the_isolation_is_restarted() -> None:
    state = isolated(outdated_pods=frozenset({"uid-x-2"}))
    assert decide(annotated(state, "x-2")).action == DeletePod("x-2", "uid-x-2")
