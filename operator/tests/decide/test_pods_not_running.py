"""Tests for reporting and recreating unschedulable pods."""

from dataclasses import replace

from tests.decide.states import (
    LONG_AGO,
    NOW,
    add_pod,
    add_volume,
    change_pod,
    change_stateful_set,
    change_volume,
    drop_member,
    healthy_cluster,
    make_pod,
    make_volume,
    want,
)

from raftkeeper_operator.decide.availability.pods_not_running import pod_not_running
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import (
    DeleteEmptyVolume,
    DeletePod,
    OrphanStatefulSet,
)
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import ObservedState

SCHEDULER_MESSAGE = (
    "0/3 nodes are available: 3 node(s) didn't satisfy existing pods anti-affinity rules"
)


def crowded(**pod: object) -> ObservedState:
    """Return a cluster that wants five members on three nodes, with an unschedulable fourth pod."""
    waiting = make_pod(
        "x-3",
        None,
        ready=False,
        running=False,
        ready_since_ms=0,
        unschedulable=SCHEDULER_MESSAGE,
        **pod,
    )
    state = add_volume(add_pod(want(healthy_cluster(), replicas=5), waiting), make_volume("x-3", 0))
    state = change_stateful_set(state, "x", replicas=4)
    for name in ("x-0", "x-1", "x-2"):
        state = change_pod(state, name, scheduled_ms=LONG_AGO - 1_000)
    return state


def test_unschedulable_pod_is_reported_with_the_scheduler_message() -> None:
    plan = decide(want(crowded(unschedulable_ms=0), requires_own_node=True))
    assert plan.action is None
    assert "placement.nodeAntiAffinity is Required" in plan.message
    assert "existing pods anti-affinity" in plan.message
    message = decide(crowded(unschedulable_ms=1_000_000_000)).message
    assert "as of 13:46:40 UTC" in message
    assert "nodeAntiAffinity" not in message, "it is not Required"


def test_unschedulable_pod_is_recreated_once_after_another_pod_is_rescheduled() -> None:
    moved = change_pod(crowded(), "x-1", scheduled_ms=NOW - 1_000)
    assert decide(moved).action == DeletePod("x-3", "uid-x-3")
    assert decide(change_pod(moved, "x-3", created_ms=NOW)).action is None, "once is enough"
    assert decide(change_pod(moved, "x-3", terminating=True)).action is None


def test_scale_up_resumes_after_the_storage_class_is_corrected() -> None:
    wrong = {"unbound": True, "storage_class": "fst", "class_error": "there is no such class"}
    state = want(change_volume(crowded(), "data-x-3", **wrong), data_class="fast")
    state = replace(
        change_stateful_set(state, "x", data_class="fst"),
        volumes=tuple(v if v.unbound else replace(v, storage_class="fast") for v in state.volumes),
    )
    assert decide(state).action == OrphanStatefulSet("x", "uid-x")
    state = change_stateful_set(state, "x", data_class="fast")
    assert decide(state).action == DeleteEmptyVolume("data-x-3", "uid-data-x-3")


def test_unschedulable_pod_is_not_reported_if_it_is_being_scaled_down() -> None:
    extra = change_pod(healthy_cluster(), "x-2", unschedulable="no", ready=False, ready_since_ms=0)
    unwanted = want(drop_member(extra, 3), replicas=1)
    assert pod_not_running(Facts(unwanted)) is None
    assert pod_not_running(Facts(extra)) is not None
