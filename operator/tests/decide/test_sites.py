"""Tests for one site of several. The model in tests/model/test_sites.py runs the sites together."""

from dataclasses import replace

from tests.decide.states import (
    add_member,
    change_ensemble,
    change_member,
    change_node,
    change_pod,
    change_stateful_set,
    healthy_cluster,
    leaderless,
    make_member,
    want,
    with_budget,
)

from raftkeeper_operator.decide.availability.quorum import majority_is_lost
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import BOOTSTRAP_SUFFIX, ObservedState
from raftkeeper_operator.report.cluster_conditions import evaluate_cluster

SITES = (("a", "x-members.ns.svc.cluster.local"), ("b", "b.example"), ("c", "c.example"))


def first_site(role: str = "voter") -> ObservedState:
    """Return site a with one voter. Sites b and c have one member each, with the given role."""
    state = with_budget(healthy_cluster(replicas=1, site="a", sites=SITES), 1)
    for number, name in enumerate("bc", 2):
        address = f"x-0.{name}.example:2888"
        member = make_member(number, "x-0", role, address=address, zone=name, is_foreign=True)
        state = add_member(state, member)
    return change_member(state, 1, zone="a")


def reasons(state: ObservedState) -> dict[str, str]:
    return {kind: reason for kind, _, reason, _ in evaluate_cluster(state, decide(state))[1]}


def test_only_voter_is_not_restarted_while_other_sites_join() -> None:
    state = change_member(first_site("learner"), 2, caught_up=False)
    assert decide(change_pod(state, "x-0", revision=f"v1{BOOTSTRAP_SUFFIX}")).name != "DeletePod"
    outdated = change_stateful_set(want(state, revision="v2"), "x", revision="v2")
    assert decide(outdated).action is None


def test_rollout_waits_while_a_member_belongs_to_an_unlisted_site() -> None:
    plan = decide(want(first_site(), revision="v2", sites=SITES[:2]))
    assert plan.action is None
    assert "lacks the site of x-0.c.example" in plan.message


def test_conditions_reflect_an_ensemble_that_another_site_leads() -> None:
    state = change_member(change_member(first_site(), 1, role="voter"), 2, role="leader")
    state = change_node(change_ensemble(state, leader_id=2), "x-0", memory_level="alarm")
    assert reasons(state)["MemoryHealthy"] == "MemoryAlarm"
    assert reasons(state)["ZoneFaultTolerant"] == "ZonesBalanced"
    held = change_ensemble(state, is_held=True, leader_state="draining")
    assert reasons(held)["Ready"] == "Importing"
    assert decide(change_member(state, 3, active=False)).reason == "MemberUnhealthy"


def test_majority_is_lost_only_once_the_other_sites_are_unlisted() -> None:
    state = first_site()
    assert state.ensemble is not None
    members = state.ensemble.members
    state = change_node(state, "x-0", config=members)
    state = leaderless(replace(state, previous=replace(state.previous, members=members)))
    assert not majority_is_lost(Facts(state))
    assert majority_is_lost(Facts(want(state, sites=SITES[:1])))
