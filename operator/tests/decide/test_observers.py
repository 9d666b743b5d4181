"""Tests for decisions about observers that the model-based tests do not cover."""

from dataclasses import replace

from tests.decide.states import (
    add_member,
    add_pod,
    add_volume,
    break_pod,
    change_ensemble,
    change_member,
    change_node,
    change_pod,
    decide_when_granted,
    drop_volume,
    healthy_cluster,
    leaderless,
    make_member,
    make_node,
    make_pod,
    make_stateful_set,
    make_volume,
    want,
    without_budget,
)

from raftkeeper_operator.decide.availability.quorum import majority_is_lost
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import DrainMember, RemoveMember, TransferLeadership
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import ObservedState

POD = "x-observer-0"


def with_observer() -> ObservedState:
    """Return a healthy cluster in which member 4 is an observer."""
    state = want(healthy_cluster(), observers=1)
    state = replace(
        state, stateful_sets=(*state.stateful_sets, make_stateful_set("x-observer", 1, zone=""))
    )
    state = add_volume(add_pod(state, make_pod(POD, make_node(4))), make_volume(POD, 4))
    return add_member(state, make_member(4, POD, "learner"))


def test_caught_up_observer_is_not_promoted() -> None:
    assert decide(with_observer()).idle


def test_surplus_observer_is_drained_before_it_is_removed() -> None:
    state = want(with_observer(), observers=0)
    assert decide(state).action == DrainMember(POD, f"uid-{POD}", 4)
    state = change_node(change_pod(state, POD, ready=False), POD, draining=True, clients=2)
    assert decide(state).reason == "DrainingClients"
    assert decide(change_node(state, POD, clients=0)).action == RemoveMember(4, 7)


def test_manually_promoted_observer_is_removed_as_a_surplus_voter() -> None:
    state = without_budget(change_member(with_observer(), 4, role="voter"))
    assert decide_when_granted(state).action == DrainMember(POD, f"uid-{POD}", 4)
    state = change_node(change_pod(state, POD, ready=False), POD, draining=True)
    assert decide_when_granted(state).action == RemoveMember(4, 7)


def test_leading_observer_transfers_leadership_before_removal() -> None:
    """An observer can briefly be the leader if no voter can win the election (see `may_campaign` in the Raft core)."""
    state = change_member(change_member(with_observer(), 1, role="voter"), 4, role="leader")
    action = decide_when_granted(without_budget(change_ensemble(state, leader_id=4))).action
    assert isinstance(action, TransferLeadership)
    assert action.leaving == 4


def test_quorum_check_ignores_a_membership_known_only_to_an_observer() -> None:
    """Only the observer's log has the latest membership, in which x-0 is the sole voter.

    x-0 still uses the old three-voter membership, so it cannot form a quorum alone.
    """
    state = with_observer()
    assert state.ensemble is not None
    members = state.ensemble.members
    state = change_node(state, "x-0", config=members, last_index=5)
    state = change_node(state, POD, config=(members[0], members[3]), last_index=9)
    for pod in ("x-1", "x-2"):
        state = drop_volume(break_pod(state, pod), f"data-{pod}")
    assert majority_is_lost(Facts(leaderless(state)))


def test_majority_is_not_reported_lost_when_only_an_observer_responds() -> None:
    state = with_observer()
    assert state.ensemble is not None
    state = change_node(state, POD, config=state.ensemble.members)
    for pod in ("x-0", "x-1", "x-2"):
        state = break_pod(state, pod)
    without_status = replace(state, previous=replace(state.previous, members=()))
    assert not majority_is_lost(Facts(leaderless(without_status)))
