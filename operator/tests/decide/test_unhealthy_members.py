"""Tests that a member that is down is reported as such."""

import pytest
from tests.decide.states import (
    add_member,
    add_pod,
    change_member,
    change_node,
    change_pod,
    change_stateful_set,
    healthy_cluster,
    leaderless,
    make_member,
    make_pod,
    want,
)
from tests.decide.states import decide_after_budget as decide

from raftkeeper_operator.decide.availability.leaderless import why_not_serving
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.observe.ensemble import PeerError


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


def test_member_without_a_link_is_not_described_as_if_there_were_no_leader() -> None:
    state = healthy_cluster()
    errors = (PeerError("the connection was closed"),)
    config = state.previous.members
    state = change_node(state, "x-2", reason="none is known", config=config, peer_errors=errors)
    pod = state.pods[2]
    assert "no link to the leader, x-0 (the connection was closed)" in why_not_serving(
        Facts(state), pod
    )
    assert why_not_serving(Facts(leaderless(state)), pod) == "none is known"
    linked = change_node(state, "x-2", leader_id=1, reason="it is catching up")
    assert why_not_serving(Facts(linked), linked.pods[2]) == "it is catching up"
