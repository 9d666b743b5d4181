"""Tests that no pod is restarted or evicted while it could not rejoin, and that the repair is still possible."""

from dataclasses import replace

import pytest
from tests.decide.states import (
    NOW,
    break_pod,
    change_member,
    change_node,
    change_stateful_set,
    decide_after_budget,
    decide_when_granted,
    grant,
    healthy_cluster,
    leaderless,
    want,
    with_budget,
)
from tests.decide.test_disruptions import keep

from raftkeeper_operator.decide.availability.disruptions import disrupt, reconcile_budget
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.membership.observers import restart_observers
from raftkeeper_operator.decide.plan import DeletePod, EvictPod, RemoveMember, RequestGrant, act
from raftkeeper_operator.decide.rollouts.rollout import roll_out
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import Certificate, ObservedState, Revisions
from raftkeeper_operator.report.cluster_conditions import evaluate_cluster

BLOCKER = "cannot reload peer.tls"
BAD_SECRETS = {
    "certificate": {"unusable_certificates": ("Secret peers is unusable",)},
    "credentials": {"unusable_credentials": ("Secret users is unusable",)},
    "issued": {"certificates": (Certificate("x-tls", 0, NOW),)},
}


def mounting(state: ObservedState, *secrets: str) -> ObservedState:
    """Let the pods mount the Secret `peers`, and give the StatefulSets revision v2, which mounts `secrets`."""
    pods = tuple(replace(pod, secret_mounts=frozenset({"peers"})) for pod in state.pods)
    state = replace(want(state, revision="v2"), pods=pods)
    for stateful_set in state.stateful_sets:
        state = change_stateful_set(
            state, stateful_set.name, revision="v2", secret_mounts=frozenset(secrets)
        )
    return state


def blocked(state: ObservedState) -> ObservedState:
    """Let every member report that it cannot load its files."""
    assert state.ensemble is not None
    for member in state.ensemble.members:
        state = change_member(state, member.id, restart_blocker=BLOCKER)
    return state


def budget_action(state: ObservedState) -> object:
    plan = reconcile_budget(Facts(state))
    return plan.action if plan else None


@pytest.mark.parametrize("case", BAD_SECRETS)
def test_bad_secret_stops_rollouts_and_drains_before_the_members_notice(case: str) -> None:
    state = replace(mounting(healthy_cluster(), "peers"), **BAD_SECRETS[case])  # type: ignore[arg-type]
    for variant in (state, leaderless(state), break_pod(state, "x-1"), grant(state, 3)):
        assert budget_action(variant) == keep(3)
        plan = roll_out(Facts(variant))
        assert plan is not None
        assert (plan.action, plan.reason) == (None, "ObjectMissing")


def test_one_member_that_could_not_rejoin_closes_the_budget_and_keeps_it_closed() -> None:
    state = change_member(healthy_cluster(), 1, restart_blocker=BLOCKER)
    assert budget_action(state) == budget_action(break_pod(state, "x-1")) == keep(3)
    plan = decide(with_budget(mounting(state, "peers"), 3))
    assert (plan.action, plan.reason) == (None, "DisruptionBlocked")
    conditions = {one[0]: one[1:] for one in evaluate_cluster(state, plan)[1]}
    assert conditions["DisruptionAllowed"] == (
        "False",
        "RestartWouldFail",
        f"x-0 could not rejoin after a restart: member 1 {BLOCKER}",
    )


def test_single_node_may_not_be_drained_if_it_could_not_start_again() -> None:
    state = healthy_cluster(replicas=1, allow_single_node_drain=True)
    assert (budget_action(state), budget_action(blocked(state))) == (None, keep(1))


@pytest.mark.parametrize("replicas", [1, 3])
@pytest.mark.parametrize("secrets", [("peers",), ("peers", "clients")])
def test_rollout_that_keeps_the_secret_waits(replicas: int, secrets: tuple[str, ...]) -> None:
    plan = decide_after_budget(blocked(mounting(healthy_cluster(replicas=replicas), *secrets)))
    assert (plan.action, plan.reason) == (None, "DisruptionBlocked")
    assert BLOCKER in plan.message


def test_rollout_to_another_secret_proceeds() -> None:
    state = with_budget(blocked(mounting(healthy_cluster(), "repaired")), 3)
    assert decide_after_budget(state).action == RequestGrant(3, False, 7, new_files=True)
    assert decide_when_granted(state).action == EvictPod("x-2", "uid-x-2")
    single = blocked(mounting(healthy_cluster(replicas=1), "repaired"))
    assert decide_after_budget(single).action == DeletePod("x-0", "uid-x-0")


@pytest.mark.parametrize("report", ["has lost a segment", None], ids=["reported", "unknown"])
@pytest.mark.parametrize("replicas", [1, 3])
def test_another_secret_restarts_no_member_that_may_have_lost_its_log(
    replicas: int, report: str | None
) -> None:
    state = mounting(healthy_cluster(replicas=replicas), "repaired")
    state = change_member(state, 1, restart_blocker="cannot be restarted, in any words")
    plan = decide_after_budget(change_node(state, "x-0", lost_files=report))
    assert plan.action is None
    assert (report or "in any words") in plan.message


def test_another_secret_excuses_nothing_but_the_files() -> None:
    state = blocked(mounting(healthy_cluster(), "repaired"))
    assert decide_after_budget(grant(state, 2, "ann")).action is None


def test_member_that_is_down_is_restarted_or_removed_despite_the_others_files() -> None:
    state = break_pod(blocked(mounting(healthy_cluster(), "peers")), "x-1")
    assert decide_after_budget(state).action == DeletePod("x-1", "uid-x-1")
    state = replace(state, unusable_certificates=("Secret peers is unusable",))
    assert state.ensemble is not None
    removal = act(RemoveMember(2, 7), "RemovingMember", "removing it")
    down = state.ensemble.members[1]
    assert disrupt(Facts(state), state.ensemble, down, removal, removal=True) == removal


@pytest.mark.parametrize(("secret", "is_restarted"), [("peers", False), ("repaired", True)])
def test_observer_is_restarted_only_if_it_could_rejoin(secret: str, is_restarted: bool) -> None:
    state = healthy_cluster(replicas=1, observers=1)
    state = blocked(mounting(change_member(state, 2, role="learner"), secret))
    plan = restart_observers(Facts(replace(state, revisions=Revisions("v2", "", ("v2",)))))
    assert plan is not None
    assert (plan.action is not None) == is_restarted
