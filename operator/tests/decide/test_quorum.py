"""Without a leader the plan explains which voters are missing and why, and the membership stays as it is."""

from dataclasses import replace

import pytest
from tests.decide.states import (
    NOW,
    change_ensemble,
    change_node,
    change_pod,
    change_volume,
    drop_pod,
    drop_volume,
    empty,
    leaderless,
    make_pod,
    make_waiting,
    want,
    well,
)

from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import MembershipAction
from raftkeeper_operator.decide.quorum import evidence, majority_is_lost, why_unavailable
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import BootstrapConfig, ObservedState

AWAY = leaderless(well(), NOW - 1)


def test_election_is_given_time() -> None:
    """An election takes some seconds, so at first nothing is explained."""
    assert decide(AWAY).reason == "NoLeader"
    assert "election takes seconds" in decide(AWAY).message


def test_voters_that_all_answer_and_elect_nobody_are_named() -> None:
    """After a minute the plan asks whether the voters can reach each other."""
    plan = decide(leaderless(well()))
    assert plan.reason == "NoLeader"
    assert "peer port" in plan.message


@pytest.mark.parametrize(
    ("state", "line"),
    [
        (drop_pod(AWAY, "x-1"), "its pod is not there"),
        (
            change_pod(AWAY, "x-1", ready=False, unschedulable="no room"),
            "no node accepts it: no room",
        ),
        (change_pod(AWAY, "x-1", problem="OOM"), "its container does not run: OOM"),
        (change_pod(AWAY, "x-1", terminating=True), "its pod is stopping"),
        (change_pod(AWAY, "x-1", node=None), "it does not answer"),
        (change_node(AWAY, "x-1", corruption="bad CRC"), "its disk is damaged: bad CRC"),
        (change_pod(AWAY, "x-1", node=make_waiting("l")), "its disk was lost and is empty now"),
        (drop_volume(drop_pod(AWAY, "x-1"), "data-x-1"), "its volume is gone"),
        (
            change_volume(drop_pod(AWAY, "x-1"), "data-x-1", terminating=True),
            "its volume is gone",
        ),
        (
            change_volume(drop_pod(AWAY, "x-1"), "data-x-1", lost=True),
            "its volume data-x-1 is lost",
        ),
    ],
)
def test_each_missing_voter_is_explained(state: ObservedState, line: str) -> None:
    """There is one line for each missing voter, with what was observed."""
    plan = decide(state)
    assert (plan.action, plan.reason) == (None, "QuorumLost")
    assert plan.blocked_by == (f"x-1 (member 2): {line}",)


def test_lost_majority_is_told_from_one_that_may_come_back() -> None:
    """Two of three disks are gone, so no restart can bring the majority back."""
    one = drop_volume(drop_pod(AWAY, "x-1"), "data-x-1")
    assert not majority_is_lost(Facts(one))
    two = change_pod(one, "x-2", node=make_waiting("l"))
    plan = decide(two)
    assert (plan.action, plan.reason) == (None, "PermanentQuorumLoss")
    assert len(plan.blocked_by) == 2
    assert "restore a backup" in plan.message


def test_nothing_touches_the_membership_without_a_leader() -> None:
    """The spec does not matter."""
    for changes in ({"replicas": 5}, {"replicas": 1}, {"zones": ("a", "b")}, {"revision": "v2"}):
        assert not isinstance(decide(want(leaderless(well()), **changes)).action, MembershipAction)


def test_foreign_ensemble_is_left_alone() -> None:
    """If the pods belong to another ensemble, the operator changes nothing."""
    plan = decide(change_ensemble(want(well(), replicas=5), cluster_id="other"))
    assert (plan.action, plan.reason) == (None, "ClusterIdMismatch")


def test_bootstrap_is_explained_by_pod() -> None:
    """Until the ensemble exists, the plan says what each pod waits for."""
    pods = (make_pod("x-0", make_waiting("l")), make_pod("x-1", None, problem="ErrImagePull"))
    members = "1=x-0.s,2=x-1.s,3=x-2.s"
    stateful_sets = well().stateful_sets
    state = replace(
        empty(),
        bootstrap=BootstrapConfig(True, "rv", members),
        stateful_sets=stateful_sets,
        pods=pods,
    )
    plan = decide(state)
    assert plan.reason == "Bootstrapping"
    assert plan.blocked_by == (
        "x-1: its container does not run: ErrImagePull",
        "x-2: its pod is not there",
    )


def test_voter_that_is_there_has_no_line() -> None:
    """The evidence lists only missing voters."""
    assert why_unavailable(Facts(well()), well().pods[0]) == ""
    assert evidence(Facts(AWAY)) == ()
