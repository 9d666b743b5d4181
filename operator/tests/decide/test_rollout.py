"""Tests for the order and safety of rolling restarts."""

from dataclasses import replace

import pytest
from tests.decide.states import (
    LONG_AGO,
    NOW,
    add_member,
    add_pod,
    break_pod,
    change_ensemble,
    change_member,
    change_node,
    change_pod,
    change_stateful_set,
    decide_when_granted,
    drop_member,
    drop_pod,
    grant,
    healthy_cluster,
    leaderless,
    make_member,
    make_node,
    make_pod,
    make_waiting,
    want,
)
from tests.decide.states import decide_after_budget as decide

from raftkeeper_operator.api.operations import Strategy
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import DeletePod, EvictPod, TransferLeadership
from raftkeeper_operator.decide.rollouts.rollout import roll_out, transfer_leadership
from raftkeeper_operator.observe.observed_state import (
    BootstrapConfig,
    DisruptionBudget,
    ObservedState,
)


def rolling(*updated: str, base: ObservedState | None = None) -> ObservedState:
    """Return a healthy cluster that is rolling out revision v2. The pods in `updated` are already on v2."""
    state = want(base or healthy_cluster(), revision="v2")
    for stateful_set in state.stateful_sets:
        state = change_stateful_set(state, stateful_set.name, revision="v2")
    for name in updated:
        state = change_pod(state, name, revision="v2")
    return state


def test_rollout_evicts_a_follower_before_the_leader() -> None:
    assert decide_when_granted(rolling()).action == EvictPod("x-2", "uid-x-2")


def test_memory_alarm_does_not_block_a_rollout() -> None:
    """The rollout must proceed, because it is the only way to raise the pods' memory limit."""
    state = rolling()
    for pod in state.pods:
        state = change_node(state, pod.name, memory_level="alarm")
    assert decide_when_granted(state).action == EvictPod("x-2", "uid-x-2")


def test_multi_zone_rollout_evicts_one_pod_at_a_time_highest_ordinal_first() -> None:
    base = healthy_cluster(replicas=5, zones=("a", "b", "c"))
    assert decide_when_granted(rolling(base=base)).action == EvictPod("x-a-1", "uid-x-a-1")
    assert decide_when_granted(rolling("x-a-1", base=base)).action == EvictPod("x-b-1", "uid-x-b-1")


def test_rollout_waits_for_the_updated_pod_to_stay_healthy() -> None:
    for changes in (
        {"ready_since_ms": NOW - 1_000},
        {"ready": False, "ready_since_ms": 0, "created_ms": NOW - 1_000},
        {"node": None},
    ):
        plan = decide(change_pod(rolling("x-2"), "x-2", **changes))
        assert (plan.action, plan.reason) == (None, "WaitingForPod")


def test_rollout_waits_for_the_restarted_member_to_catch_up() -> None:
    plan = decide(change_member(rolling("x-2"), 3, caught_up=False))
    assert (plan.action, plan.reason) == (None, "WaitingForPod")


def test_unready_draining_pod_does_not_block_the_rollout() -> None:
    state = want(rolling("x-1", "x-2", "x-3", "x-4", base=healthy_cluster(replicas=5)), replicas=3)
    state = change_node(state, "x-4", draining=True)
    state = change_pod(state, "x-4", ready=False, ready_since_ms=0)
    plan = roll_out(Facts(break_pod(state, "x-0")))
    assert plan is not None
    assert plan.action == DeletePod("x-0", "uid-x-0")


def test_rollout_waits_for_a_recently_ready_draining_pod() -> None:
    state = want(rolling("x-3", "x-4", base=healthy_cluster(replicas=5)), replicas=3)
    state = change_node(state, "x-4", draining=True)
    state = change_pod(state, "x-4", ready_since_ms=NOW - 1_000)
    plan = roll_out(Facts(state))
    assert plan is not None
    assert (plan.action, plan.reason) == (None, "WaitingForPod")


def test_terminating_pod_blocks_the_rollout() -> None:
    plan = decide(change_pod(rolling(), "x-1", terminating=True))
    assert (plan.action, plan.reason) == (None, "PodTerminating")


def test_leadership_is_transferred_to_an_updated_voter() -> None:
    state = rolling("x-1", "x-2")
    assert decide_when_granted(
        change_member(state, 3, match_index=101)
    ).action == TransferLeadership(1, 3, 2)
    transferred = change_member(change_member(state, 1, role="voter"), 3, role="leader")
    transferred = change_ensemble(transferred, leader_id=3)
    assert decide_when_granted(transferred).action == EvictPod("x-0", "uid-x-0")


def test_leadership_is_not_transferred_to_a_drained_member() -> None:
    draining = change_node(grant(rolling("x-1", "x-2"), 1), "x-1", draining=True)
    plan = roll_out(Facts(draining))
    assert plan is not None
    assert plan.action == TransferLeadership(1, 3, 2)
    plan = decide_when_granted(change_node(draining, "x-2", draining=True))
    assert plan.reason == "Undraining"


def test_leadership_goes_to_a_voter_that_is_leaving_if_all_of_them_are() -> None:
    plan = roll_out(Facts(want(grant(rolling("x-1", "x-2"), 1), zones=("a", "b", "c"))))
    assert plan is not None
    assert plan.action == TransferLeadership(1, 2, 2)


def test_single_voter_is_restarted_despite_the_disruption_budget() -> None:
    base = replace(
        healthy_cluster(replicas=1, allow_single_node_drain=False), budget=DisruptionBudget(1)
    )
    assert decide(rolling(base=base)).action == DeletePod("x-0", "uid-x-0")


@pytest.mark.parametrize(
    ("state", "blocker"),
    [
        (
            change_member(drop_pod(rolling(), "x-1"), 2, active=False),
            "member 2 is not in sync with the leader",
        ),
        (change_ensemble(rolling(), leader_since_ms=NOW - 1_000), "the leader was just elected"),
        (change_ensemble(rolling(), is_joint=True), "is in progress"),
        (change_ensemble(rolling(), config_index=101), "is in progress"),
        (change_ensemble(rolling(), transferring=True), "is in progress"),
    ],
)
def test_plan_reports_what_blocks_a_pod_restart(state: ObservedState, blocker: str) -> None:
    plan = decide(state)
    assert (plan.action, plan.reason) == (None, "DisruptionBlocked")
    assert blocker in plan.blocked_by[0]


def test_learner_blocks_the_rollout() -> None:
    state = add_member(rolling(), make_member(4, "x-3", "learner", caught_up=False))
    state = want(change_stateful_set(state, "x", replicas=4), replicas=5)
    state = add_pod(state, make_pod("x-3", make_node(4), revision="v2"))
    plan = decide(state)
    assert (plan.action, plan.reason) == (None, "LearnerCatchingUp")


def test_joining_pod_does_not_block_the_rollout() -> None:
    state = want(change_stateful_set(rolling(), "x", replicas=5), replicas=5, zones=())
    waiting = make_pod("x-3", make_waiting("life-1"), revision="v2", ready=False)
    assert decide_when_granted(add_pod(state, waiting)).action == EvictPod("x-2", "uid-x-2")


def test_outdated_leader_is_not_restarted_right_after_its_election() -> None:
    state = change_ensemble(rolling("x-1", "x-2"), leader_since_ms=NOW - 1_000)
    assert (decide(state).action, decide(state).reason) == (None, "DisruptionBlocked")


def test_unhealthy_leader_is_not_restarted_without_a_successor() -> None:
    state = change_pod(rolling(), "x-0", ready=False, ready_since_ms=0)
    ensemble = state.ensemble
    assert ensemble is not None
    leader = ensemble.members[0]
    plan = transfer_leadership(Facts(state), ensemble, state.pods[0], leader, ())
    assert (plan.action, plan.reason) == (None, "DisruptionBlocked")


# Rollouts with broken pods


def test_rollout_deletes_a_broken_pod_before_evicting_healthy_ones() -> None:
    state = break_pod(rolling(), "x-0", "ImagePullBackOff")
    assert decide(state).action == DeletePod("x-0", "uid-x-0")
    assert "ImagePullBackOff" in decide(state).message


def test_pod_restart_waits_for_its_member_removal_to_commit() -> None:
    """The member must keep running, because its vote may be needed to commit its own removal."""
    state = drop_member(rolling("x-0", "x-1"), 3)
    plan = roll_out(Facts(state))
    assert plan is not None
    assert plan.action == DeletePod("x-2", "uid-x-2")
    plan = roll_out(Facts(change_ensemble(state, config_index=101)))
    assert plan is not None
    assert (plan.action, plan.reason, plan.target) == (None, "DisruptionBlocked", "x-2")


def test_pod_in_contact_with_the_leader_is_not_treated_as_broken() -> None:
    state = change_pod(rolling(), "x-1", running=False)
    assert decide(state).name != "DeletePod"


def test_pod_waiting_to_join_is_deleted_without_a_disruption_check() -> None:
    state = want(change_stateful_set(rolling(), "x", replicas=4), replicas=3)
    waiting = make_pod("x-3", make_waiting("life-4"), ready=False)
    state = change_stateful_set(add_pod(state, waiting), "x", deleting=True)
    assert decide(state).action == DeletePod("x-3", "uid-x-3")


def test_unhealthy_pod_is_restarted_first_if_quorum_is_safe() -> None:
    state = change_pod(rolling(), "x-1", ready=False, ready_since_ms=0)
    assert decide_when_granted(state).action == DeletePod("x-1", "uid-x-1")
    second = change_member(change_pod(state, "x-2", revision="v1"), 3, caught_up=False)
    assert decide_when_granted(second).action == DeletePod("x-2", "uid-x-2")
    plan = decide_when_granted(change_member(second, 2, caught_up=False))
    assert (plan.action, plan.reason) == (None, "DisruptionBlocked")


def test_unhealthy_leader_transfers_leadership_before_restart() -> None:
    state = change_pod(rolling(), "x-0", ready=False, ready_since_ms=0)
    assert decide_when_granted(state).action == TransferLeadership(1, 2, 2)


def test_unhealthy_pod_is_not_restarted_during_a_membership_change() -> None:
    state = change_ensemble(
        change_pod(rolling(), "x-1", ready=False, ready_since_ms=0), is_joint=True
    )
    assert decide(state).reason == "DisruptionBlocked"


def test_starting_pod_is_matched_to_its_member_by_pod_name() -> None:
    state = change_node(rolling("x-2"), "x-2", state="starting", member_id=0)
    assert decide(state).reason == "WaitingForPod"


# Rollouts without a leader


def test_broken_pods_are_replaced_even_when_there_is_no_leader() -> None:
    base = replace(leaderless(healthy_cluster()), bootstrap=BootstrapConfig(True, "rv", "1=x-0.s"))
    state = break_pod(rolling(base=base), "x-1", "ImagePullBackOff")
    assert decide(state).action == DeletePod("x-1", "uid-x-1")


def test_broken_pods_are_replaced_one_at_a_time() -> None:
    state = break_pod(break_pod(rolling(base=leaderless(healthy_cluster())), "x-1"), "x-2")
    started = change_pod(state, "x-2", revision="v2", created_ms=NOW - 1_000)
    assert decide(started).action is None
    failed = change_pod(state, "x-2", revision="v2", created_ms=LONG_AGO)
    assert decide(want(failed, progress_deadline_ms=60_000)).name in {"DeletePod", "RejectRevision"}


def test_leaderless_rollout_restarts_pods_only_after_a_prolonged_outage() -> None:
    """The absence of a leader may be temporary: the pods may be unreachable, or an election may be in progress."""
    assert decide(rolling(base=leaderless(healthy_cluster()))).name != "DeletePod"
    none_ready = rolling(base=leaderless(healthy_cluster(), NOW - 1_000))
    for name in ("x-0", "x-1", "x-2"):
        none_ready = change_pod(none_ready, name, ready=False, ready_since_ms=0)
    assert decide(none_ready).name != "DeletePod"
    timed_out = replace(none_ready, previous=leaderless(healthy_cluster()).previous)
    assert decide(timed_out).action == DeletePod("x-0", "uid-x-0")


# Manual upgrade strategies


@pytest.mark.parametrize("strategy", ["OnDelete", "Paused"])
def test_manual_upgrade_strategies_do_not_restart_pods(strategy: Strategy) -> None:
    plan = decide(want(rolling(), strategy=strategy))
    assert (plan.action, plan.reason) == (None, "UpgradePaused")
