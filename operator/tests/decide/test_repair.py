"""Tests for replacing members whose disks are lost."""

from dataclasses import replace

from tests.decide.states import (
    LONG_AGO,
    NOW,
    SUFFIX,
    add_member,
    break_pod,
    change_ensemble,
    change_member,
    change_node,
    change_pod,
    change_volume,
    drop_volume,
    healthy_cluster,
    make_member,
    make_node,
    make_waiting,
    unreachable,
    want,
)
from tests.decide.states import decide_after_budget as decide

from raftkeeper_operator.decide.plan import (
    AddLearner,
    DeletePod,
    RemoveMember,
    ReplaceMember,
)
from raftkeeper_operator.observe.observed_state import ObservedState

UNREADY = {"ready": False, "ready_since_ms": 0, "unready_since_ms": LONG_AGO}


def lost(state: ObservedState | None = None, pod: str = "x-1") -> ObservedState:
    """Replace member 2's disk with an empty one."""
    state = change_pod(state or healthy_cluster(), pod, node=make_waiting("life-9"), **UNREADY)
    state = change_volume(state, f"data-{pod}", member_id=0, cluster_id="")
    return change_member(state, 2, active=False, caught_up=False)


def test_pod_with_an_empty_disk_joins_as_a_new_member() -> None:
    assert decide(lost()).action == AddLearner("x-1", "x-1" + SUFFIX, "life-9", "", 7)


def test_caught_up_learner_replaces_the_lost_voter_atomically() -> None:
    behind = add_member(lost(), make_member(4, "x-1", "learner", incarnation="life-9"))
    behind = change_pod(behind, "x-1", node=make_node(4, incarnation="life-9"), ready=True)
    assert decide(behind).action == ReplaceMember(2, 4, 7)
    assert decide(change_member(behind, 4, caught_up=False)).reason == "LearnerCatchingUp"


def test_only_one_disk_is_replaced_at_a_time() -> None:
    state = lost(healthy_cluster(replicas=5))
    state = change_pod(state, "x-3", node=make_waiting("life-6"), **UNREADY)
    state = add_member(state, make_member(6, "x-3", "learner", caught_up=False))
    assert (decide(state).action, decide(state).target) == (None, "x-3")


def test_member_replacement_waits_while_a_membership_change_is_in_progress() -> None:
    plan = decide(change_ensemble(lost(), is_joint=True))
    assert (plan.action, plan.reason) == (None, "ChangeInProgress")


def test_member_in_contact_with_the_leader_is_not_replaced() -> None:
    assert decide(change_member(lost(), 2, active=True)).name != "AddLearner"


def test_lost_surplus_member_is_removed_without_replacement() -> None:
    state = change_pod(
        want(healthy_cluster(replicas=5), replicas=3), "x-4", node=make_waiting("life-9"), **UNREADY
    )
    state = change_member(state, 5, active=False, caught_up=False)
    assert decide(state).action == RemoveMember(5, 7)


def test_starting_node_is_not_treated_as_lost() -> None:
    state = change_node(lost(), "x-1", state="starting", incarnation="")
    assert decide(state).action is None


def test_member_with_an_unavailable_disk_is_removed_after_a_delay() -> None:
    assert decide(unreachable()).action == RemoveMember(2, 7)
    soon = change_pod(unreachable(), "x-1", unready_since_ms=NOW - 60_000)
    plan = decide(soon)
    assert (plan.action, plan.reason, plan.recheck_ms) == (None, "VolumeUnavailable", 29 * 60_000)


def test_replacement_delay_counts_from_the_loss_of_the_volume() -> None:
    """The delay starts when the volume is lost, even if the pod has already been pending for hours."""
    plan = decide(unreachable(lost_since_ms=NOW - 60_000))
    assert (plan.action, plan.reason, plan.recheck_ms) == (None, "VolumeUnavailable", 29 * 60_000)


def test_member_is_not_removed_if_automatic_replacement_is_disabled() -> None:
    assert decide(want(unreachable(), replace_after_ms=None)).action is None


def test_unschedulable_pod_without_a_claim_is_recreated() -> None:
    plan = decide(drop_volume(unreachable(), "data-x-1"))
    assert plan.action == DeletePod("x-1", "uid-x-1")


def test_member_is_not_replaced_while_its_kubernetes_node_exists() -> None:
    plan = decide(unreachable(lost=False, lost_since_ms=0))
    assert (plan.action, plan.reason) == (None, "PodUnschedulable")


def test_member_is_kept_while_its_whole_zone_is_down() -> None:
    assert decide(unreachable(zone="a")).action is None
    alive = replace(unreachable(zone="a"), live_zones=frozenset({"a"}))
    assert decide(alive).action == RemoveMember(2, 7)


def test_member_with_a_corrupt_disk_is_removed() -> None:
    corrupt = change_node(
        change_pod(healthy_cluster(), "x-1", **UNREADY), "x-1", corruption="bad CRC"
    )
    corrupt = change_member(corrupt, 2, active=False, caught_up=False)
    assert decide(corrupt).action == RemoveMember(2, 7)


def test_lost_member_is_not_removed_without_a_healthy_majority() -> None:
    plan = decide(break_pod(unreachable(), "x-2"))
    assert (plan.action, plan.reason) == (None, "DisruptionBlocked")


def test_member_with_a_ready_pod_is_kept_even_if_its_volume_is_marked_lost() -> None:
    assert decide(change_volume(healthy_cluster(), "data-x-1", lost=True)).action is None


def test_member_with_an_unknown_incarnation_is_not_treated_as_lost() -> None:
    unknown = change_node(lost(), "x-1", incarnation="")
    assert decide(unknown).action is None
    assert decide(change_member(lost(), 2, incarnation="")).action is None
