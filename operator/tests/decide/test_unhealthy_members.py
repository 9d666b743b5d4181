"""Tests that a member that is down is reported as such."""

import pytest
from tests.decide.states import (
    add_member,
    add_pod,
    change_member,
    change_pod,
    change_stateful_set,
    healthy_cluster,
    make_member,
    make_pod,
    want,
)
from tests.decide.states import decide_after_budget as decide


@pytest.mark.parametrize("ready", [True, False])
def test_cluster_with_a_silent_voter_is_not_reconciled(ready: bool) -> None:
    state = change_pod(healthy_cluster(), "x-1", node=None, ready=ready)
    plan = decide(change_member(state, 2, active=False))
    assert (plan.reason, plan.target, plan.idle) == ("MemberUnhealthy", "x-1", False)


def test_silent_learner_is_not_catching_up() -> None:
    state = want(change_stateful_set(healthy_cluster(), "x", replicas=4), replicas=5)
    learner = make_member(4, "x-3", "learner", active=False, caught_up=False, match_index=0)
    plan = decide(add_pod(add_member(state, learner), make_pod("x-3", None)))
    assert plan.message == "waiting for x-3 (member 4): it is not responding"
