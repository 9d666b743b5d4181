"""Tests for the disruption grant and the PodDisruptionBudget. The leader's own rule is tested with the node."""

from dataclasses import replace

import pytest
from tests.decide.states import (
    NOW,
    add_member,
    add_pod,
    break_pod,
    change_ensemble,
    change_member,
    change_node,
    change_pod,
    change_stateful_set,
    decide_after_budget,
    decide_when_granted,
    grant,
    healthy_cluster,
    leaderless,
    make_member,
    make_pod,
    make_waiting,
    want,
    with_budget,
)
from tests.decide.test_sites import first_site

from raftkeeper_operator.decide.availability.disruptions import (
    DRAIN_TURN_MS,
    disrupt,
    finish_disruption,
    reconcile_budget,
)
from raftkeeper_operator.decide.facts import Facts, quorum
from raftkeeper_operator.decide.plan import (
    Action,
    DeleteDisruptionBudget,
    DeletePod,
    EvictPod,
    RequestGrant,
    RevokeGrant,
    SetDisruptionBudget,
    UndrainMember,
    act,
)
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import DisruptionBudget, ObservedState


def keep(pods: int) -> SetDisruptionBudget:
    return SetDisruptionBudget(pods, "rv-budget")


def outdated() -> ObservedState:
    return change_stateful_set(want(healthy_cluster(), revision="v2"), "x", revision="v2")


def in_turn(state: ObservedState, turn: int) -> ObservedState:
    """Move the clock to a turn of a drain, counted from a time at which every rotation starts."""
    return replace(state, now_ms=(NOW // DRAIN_TURN_MS // 12 * 12 + 12 + turn) * DRAIN_TURN_MS)


def test_restart_takes_the_grant_and_then_evicts_the_pod() -> None:
    state = outdated()
    assert decide(state).action == RequestGrant(3, removal=False, config_index=7)
    assert decide(grant(state, 3)).action == EvictPod("x-2", "uid-x-2")


def test_unhealthy_voter_is_restarted_without_opening_the_budget() -> None:
    state = change_member(outdated(), 2, caught_up=False)
    assert decide_when_granted(state).action == DeletePod("x-1", "uid-x-1")


def test_restart_of_an_unready_voter_does_not_wait_for_a_closed_budget() -> None:
    state = change_node(with_budget(grant(outdated(), 3), 3), "x-2", draining=True)
    state = change_pod(state, "x-2", ready=False)
    assert state.ensemble is not None
    eviction = act(EvictPod("x-2", "uid-x-2"), "RestartingPod", "")
    plan = disrupt(Facts(state), state.ensemble, state.ensemble.members[2], eviction)
    assert plan.action == DeletePod("x-2", "uid-x-2")


def test_grant_is_kept_until_the_member_has_settled() -> None:
    state = grant(healthy_cluster(), 3)
    for busy in (
        break_pod(state, "x-2"),
        change_pod(state, "x-2", terminating=True),
        change_pod(state, "x-2", ready_since_ms=NOW - 1_000),
        change_ensemble(state, leader_since_ms=NOW),
    ):
        assert decide(busy).action is None
    assert decide(state).action == RevokeGrant(3, 7)


@pytest.mark.parametrize("member", [2, 3])
def test_grant_of_an_administrator_blocks_the_rollout_and_is_never_revoked(member: int) -> None:
    plan = decide_after_budget(grant(outdated(), member, "ann"))
    assert plan.action is None
    assert plan.reason == "DisruptionBlocked"
    assert "ann" in plan.message


@pytest.mark.parametrize("paused", [False, True])
def test_budget_is_closed_only_for_risks_that_kubernetes_cannot_see(*, paused: bool) -> None:
    state = healthy_cluster(paused=paused)
    for hidden in (
        grant(state, 2, "ann"),
        change_member(state, 2, caught_up=False),
        change_member(state, 2, active=False),
        change_ensemble(state, leader_since_ms=NOW),
        change_pod(break_pod(state, "x-1"), "x-1", node=make_waiting("new disk")),
    ):
        assert decide(hidden).action == keep(3)
    assert decide(with_budget(state, 3)).action == keep(2)
    for visible in (break_pod(state, "x-1"), leaderless(state)):
        assert reconcile_budget(Facts(visible)) is None


def test_closed_budget_of_an_idle_cluster_is_rechecked_soon() -> None:
    assert decide_after_budget(change_ensemble(healthy_cluster(), leader_since_ms=NOW)).recheck_ms


def test_cordon_needs_no_work_on_a_single_site() -> None:
    state = change_pod(healthy_cluster(), "x-0", cordoned=True)
    assert {decide(in_turn(state, turn)) for turn in range(4)} == {decide(healthy_cluster())}


def test_site_opens_its_budget_only_within_its_grant() -> None:
    state = change_pod(first_site(), "x-0", cordoned=True)
    actions = [decide(in_turn(state, turn)).action for turn in range(4)]
    assert actions == [RequestGrant(1, removal=False, config_index=7), None, None, None]
    granted = in_turn(grant(state, 1), 0)
    assert decide(granted).action == keep(0)
    opened = with_budget(granted, 0)
    assert decide(opened).reason == "EvictionAllowed"
    for ended in (
        in_turn(opened, 1),
        leaderless(opened),
        change_member(opened, 2, active=False),
        want(change_ensemble(opened, grant=None), paused=True),
    ):
        assert decide(ended).action == keep(1)
    assert decide(in_turn(granted, 1)).action == RevokeGrant(1, 7)


def budget_action(state: ObservedState) -> Action | None:
    plan = reconcile_budget(Facts(state))
    return plan.action if plan else None


def test_site_closes_its_budget_before_its_grant_is_revoked() -> None:
    """Revoking needs a commit, which may never happen. The budget must not wait for it."""
    opened = with_budget(grant(first_site(), 1), 0)
    assert budget_action(opened) is None
    for unsafe in (
        grant(opened, 2),
        change_member(opened, 2, active=False),
        change_pod(opened, "x-0", terminating=True),
    ):
        assert budget_action(unsafe) == keep(1)


def test_site_keeps_its_grant_while_any_of_its_pods_is_stopping() -> None:
    """The open budget may have let a drain evict another pod than the one that has the grant."""
    state = grant(first_site(), 1)
    assert decide(state).action == RevokeGrant(1, 7)
    stopping = add_pod(state, make_pod("x-1", None, ready=False, terminating=True))
    plan = finish_disruption(Facts(stopping))
    assert plan is not None
    assert (plan.action, plan.reason) == (None, "GrantHeld")


def test_budget_stays_closed_while_the_member_of_an_administrator_is_down() -> None:
    """The member may return and be stopped again under the same grant."""
    assert budget_action(break_pod(grant(healthy_cluster(), 2, "ann"), "x-1")) == keep(3)


def test_budget_of_two_voters_stays_closed_while_one_is_down() -> None:
    """An open budget would allow an eviction as soon as the voter is back."""
    state = with_budget(break_pod(healthy_cluster(replicas=2), "x-1"), 1)
    assert budget_action(state) == keep(2)


def test_budget_is_closed_while_a_voter_is_being_removed() -> None:
    assert budget_action(change_node(healthy_cluster(), "x-2", draining=True)) == keep(3)


def test_rollout_does_not_open_a_budget_that_another_voter_needs_closed() -> None:
    state = with_budget(change_node(grant(outdated(), 3), "x-1", draining=True), 3)
    assert state.ensemble is not None
    eviction = act(EvictPod("x-2", "uid-x-2"), "RestartingPod", "")
    plan = disrupt(Facts(state), state.ensemble, state.ensemble.members[2], eviction)
    assert (plan.action, plan.reason) == (None, "DisruptionBlocked")


def test_drained_voter_accepts_clients_again_if_its_removal_becomes_unsafe() -> None:
    state = change_node(grant(want(healthy_cluster(), replicas=1), 3), "x-2", draining=True)
    assert decide(break_pod(state, "x-1")).action == UndrainMember("x-2", "uid-x-2", 3)


def test_only_voter_may_be_evicted_unless_configured() -> None:
    state = healthy_cluster(replicas=1)
    assert decide(state).reason == "Reconciled"
    assert decide(want(state, allow_single_node_drain=False)).action == keep(1)


@pytest.mark.parametrize(("voters", "kept"), [(1, 3), (3, 4)])
def test_budget_counts_new_pods_before_they_join(voters: int, kept: int) -> None:
    state = want(healthy_cluster(replicas=voters), replicas=voters + 2)
    for ordinal in (voters, voters + 1):
        state = add_pod(state, make_pod(f"x-{ordinal}", make_waiting(f"new{ordinal}"), ready=False))
    assert decide(state).action == keep(kept)


def test_budget_is_created_restored_and_deleted() -> None:
    state = healthy_cluster()
    assert decide(replace(state, budget=None)).action == SetDisruptionBudget(2)
    assert decide(with_budget(state, -1)).action == keep(2)
    disabled = want(state, pod_disruption_budget=False)
    assert decide(disabled).action == DeleteDisruptionBudget("rv-budget")
    assert decide(replace(disabled, budget=None)).reason == "Reconciled"


def test_quorum_is_more_than_half() -> None:
    assert [quorum(count) for count in (1, 2, 3, 4, 5, 9)] == [1, 2, 2, 3, 3, 5]


def test_eviction_policy_is_corrected_with_and_without_a_leader() -> None:
    budget = DisruptionBudget(2, "rv-budget", has_other_policy=True)
    state = replace(healthy_cluster(), budget=budget)
    for one in (state, leaderless(state), want(state, paused=True)):
        assert decide(one).action == SetDisruptionBudget(2, "rv-budget")
    without_count = replace(state, budget=replace(budget, min_available=-1))
    assert decide(leaderless(without_count)).action == SetDisruptionBudget(3, "rv-budget")


def test_budget_stays_closed_while_the_replacement_of_a_disk_restarts() -> None:
    state = break_pod(with_budget(healthy_cluster(), 3), "x-2", problem="")
    plan = reconcile_budget(Facts(state))
    assert plan is not None
    assert plan.action == keep(2)
    replacing = add_member(state, make_member(4, "x-2", "learner", active=False))
    assert reconcile_budget(Facts(replacing)) is None


def test_budget_closes_while_it_counts_the_pods_of_vanished_nodes() -> None:
    state = leaderless(healthy_cluster())
    assert not isinstance(decide(state).action, SetDisruptionBudget)
    for pod in ("x-1", "x-2"):
        state = change_pod(state, pod, ready=True, node=None)
    assert decide(state).action == keep(3)
