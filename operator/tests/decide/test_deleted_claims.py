"""Tests that the operator does not stop a pod that keeps one of the last copies from being deleted."""

from dataclasses import replace
from typing import Any

import pytest
from tests.decide.states import (
    LONG_AGO,
    break_pod,
    change_pod,
    change_volume,
    decide_after_budget,
    healthy_cluster,
    leaderless,
    want,
    with_budget,
)
from tests.decide.test_disruptions import keep
from tests.decide.test_lost_files import conditions
from tests.decide.test_recovery import decide as decide_in_recovery
from tests.decide.test_recovery import fenced, lost, ordered
from tests.decide.test_restored_volumes import isolated

from raftkeeper_operator.decide.availability.last_copies import is_held_by_deleted_claim
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.forced_recovery.recovery_requests import _why_not_isolate
from raftkeeper_operator.decide.plan import ScaleStatefulSet
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import ObservedState, PreviousStatus


def deleting(*pods: str, **spec: Any) -> ObservedState:
    """Return a healthy cluster in which someone has deleted the data claims of these pods."""
    state = healthy_cluster(**spec)
    for pod in pods:
        state = change_volume(state, f"data-{pod}", terminating=True)
    return state


def is_held(state: ObservedState, pod: str = "x-0") -> bool:
    return is_held_by_deleted_claim(Facts(state), pod)


def test_hibernation_waits_for_any_deleted_claim() -> None:
    assert isinstance(decide(want(deleting(), hibernate=True)).action, ScaleStatefulSet)
    state = want(deleting("x-1"), hibernate=True)
    plan = decide_after_budget(state)
    assert (plan.action, plan.reason) == (None, "ClaimDeleted")
    assert "data-x-1" in plan.message
    assert "`kubectl raftkeeper restart x -n ns`" in plan.message
    assert conditions(state)["Stalled"] == ("True", "ClaimDeleted", plan.message)


def test_pod_is_held_only_while_the_other_healthy_voters_are_no_majority() -> None:
    state = deleting("x-0", "x-1", "x-2")
    assert not is_held(state)
    assert is_held(deleting("x-0", replicas=1))
    assert is_held(break_pod(state, "x-2"))
    assert not is_held(break_pod(state, "x-2"), "x-2")
    assert not is_held(break_pod(deleting("x-0", replicas=5), "x-2"))
    assert is_held(leaderless(state))
    assert is_held(replace(leaderless(state), previous=PreviousStatus()))


def test_pod_whose_container_is_down_still_keeps_its_claim() -> None:
    state = leaderless(deleting("x-0", replicas=1))
    assert is_held(change_pod(state, "x-0", running=False, node=None, scheduled_ms=LONG_AGO))
    assert not is_held(change_pod(state, "x-0", running=False, node=None))


@pytest.mark.parametrize("why", ["cluster deleted", "volume lost", "other member"])
def test_nothing_is_held_for_data_that_is_given_up(why: str) -> None:
    state = deleting("x-0", replicas=1)
    if why == "cluster deleted":
        state = replace(state, deleting=True)
    elif why == "volume lost":
        state = change_volume(state, "data-x-0", lost=True)
    else:
        state = change_pod(state, "x-0", node=replace(state.pods[0].node, member_id=9))
    assert not is_held(state)


def test_drain_does_not_evict_the_last_copies() -> None:
    state = deleting("x-0", replicas=1)
    assert decide(state).action == keep(1)
    status, _, message = conditions(with_budget(state, 1))["DisruptionAllowed"]
    assert status == "False"
    assert "Raise replicas to 3" in message
    assert decide(leaderless(deleting("x-0"))).action == keep(3)


def test_isolation_that_has_begun_keeps_the_pod_and_says_so() -> None:
    state = isolated(outdated_pods=frozenset({"uid-x-1"}))
    plan = decide_in_recovery(change_volume(state, "data-x-1", terminating=True))
    assert plan.action is None
    assert "claim data-x-1 is being deleted" in plan.message


def test_recovery_restarts_every_pod_but_a_survivor_with_a_deleted_claim() -> None:
    state = ordered(lost())
    state = replace(state, volumes=tuple(replace(one, terminating=True) for one in state.volumes))
    assert decide_in_recovery(fenced(state, "x-1", "x-2")).target == "x-4"
    plan = decide_in_recovery(fenced(state, "x-1", "x-2", "x-4"))
    assert plan.action is None
    assert "claim data-x-3 is being deleted" in plan.message


def test_isolation_is_refused() -> None:
    assert "data-x-0" in _why_not_isolate(Facts(deleting("x-0")))
    assert not _why_not_isolate(Facts(deleting()))
