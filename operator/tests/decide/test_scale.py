"""Tests for scaling up, scaling down and moving members between zones."""

from dataclasses import replace

from tests.decide.states import (
    CLUSTER_ID,
    LONG_AGO,
    NOW,
    SUFFIX,
    add_member,
    add_pod,
    add_volume,
    break_pod,
    change_ensemble,
    change_member,
    change_node,
    change_pod,
    change_stateful_set,
    change_volume,
    decide_when_granted,
    drop_member,
    drop_pod,
    drop_volume,
    healthy_cluster,
    leaderless,
    make_member,
    make_node,
    make_pod,
    make_stateful_set,
    make_volume,
    make_waiting,
    want,
    without_budget,
)
from tests.decide.states import decide_after_budget as decide

from raftkeeper_operator.decide.facts import Facts, Slot
from raftkeeper_operator.decide.membership.scale import remove_voter
from raftkeeper_operator.decide.plan import (
    AddLearner,
    AdoptVolume,
    DeleteStatefulSet,
    DeleteVolume,
    DrainMember,
    PromoteLearner,
    RemoveMember,
    ScaleStatefulSet,
    TransferLeadership,
    UndrainMember,
)
from raftkeeper_operator.observe.observed_state import (
    ObservedState,
    PreviousStatus,
)

GROWING = want(healthy_cluster(), replicas=5)
SHRINKING = want(healthy_cluster(replicas=5), replicas=3)


def with_new_pod(**changes: object) -> ObservedState:
    """Return a cluster in which a fourth pod is waiting to be added."""
    state = change_stateful_set(GROWING, "x", replicas=4)
    state = add_volume(state, make_volume("x-3", 0))
    state = add_pod(state, make_pod("x-3", make_waiting("life-4")))
    values = {"ready": False, "ready_since_ms": 0, "unready_since_ms": LONG_AGO} | changes
    return change_pod(state, "x-3", **values)


def learner(**changes: object) -> ObservedState:
    """Return a cluster in which the fourth pod has been added as a learner."""
    return add_member(with_new_pod(), make_member(4, "x-3", "learner", **changes))


# Scaling up


def test_scale_up_adds_one_pod_at_a_time() -> None:
    assert decide(GROWING).action == ScaleStatefulSet("x", 4, "rv-x")


def test_smallest_zone_gets_the_next_member() -> None:
    state = want(healthy_cluster(zones=("a", "b", "c")), replicas=7)
    assert decide(state).action == ScaleStatefulSet("x-a", 2, "rv-x-a")
    state = change_stateful_set(
        want(healthy_cluster(replicas=5, zones=("a", "b", "c")), replicas=7), "x", replicas=0
    )
    assert decide(state).action == ScaleStatefulSet("x-c", 2, "rv-x-c")


def test_old_volume_is_deleted_before_its_pod_ordinal_is_reused() -> None:
    volume = make_volume("x-3", 4, retired_ms=NOW - 1)
    state = add_volume(GROWING, volume)
    assert decide(state).action == DeleteVolume("data-x-3", "uid-data-x-3")
    waiting = decide(change_volume(state, "data-x-3", terminating=True))
    assert (waiting.action, waiting.reason) == (None, "VolumeTerminating")


def test_retained_volume_blocks_the_whole_scale_up() -> None:
    volume = make_volume("x-3", 4, retired_ms=LONG_AGO)
    state = want(add_volume(GROWING, volume), when_scaled="Retain")
    plan = decide(state)
    assert (plan.action, plan.reason, plan.target) == (None, "VolumeRetained", "data-x-3")
    assert "delete the claim" in plan.message
    assert decide(change_volume(state, "data-x-3", lost=True)).reason == "VolumeRetained"
    assert decide(drop_volume(state, "data-x-3")).action == ScaleStatefulSet("x", 4, "rv-x")
    both = add_volume(state, make_volume("x-4", 5, retired_ms=LONG_AGO))
    assert decide(both).target == "data-x-3"
    zones = want(healthy_cluster(zones=("a", "b", "c")), replicas=5, when_scaled="Retain")
    zones = add_volume(zones, make_volume("x-a-1", 4, retired_ms=LONG_AGO))
    assert decide(zones).reason == "VolumeRetained", "x-b-1 alone would unbalance the zones"


def test_retained_volume_without_a_member_is_adopted() -> None:
    state = add_volume(GROWING, make_volume("x-3", 0, retired_ms=LONG_AGO))
    state = want(state, when_scaled="Retain")
    assert decide(state).action == AdoptVolume("data-x-3", "uid-data-x-3", reuse=True), (
        "no longer retired"
    )
    in_use = change_volume(state, "data-x-3", retired_ms=0)
    assert decide(in_use).action == ScaleStatefulSet("x", 4, "rv-x")


def test_volume_of_a_current_member_blocks_scale_up() -> None:
    state = add_volume(GROWING, make_volume("x-3", 2))
    plan = decide(state)
    assert (plan.action, plan.reason) == (None, "VolumeInUse")


def test_scale_up_keeps_a_leftover_volume_of_another_ensemble() -> None:
    """The volume's member ID matches a current member, but IDs are unique only within one ensemble."""
    state = add_volume(GROWING, make_volume("x-3", 2, cluster_id="other", retired_ms=1))
    plan = decide(state)
    assert (plan.action, plan.reason) == (None, "VolumeRetained")


def test_no_member_is_added_while_a_restarted_pod_could_bootstrap() -> None:
    """The operator promises this to the node with `ensemble.bootstrap_managed`.

    See docs/design/membership.md#a-node-that-founds-alone-stays-alone.
    """
    state = change_stateful_set(with_new_pod(), "x", replicas=5)
    state = add_pod(state, make_pod("x-4", make_waiting("life-5"), ready=False))
    assert state.bootstrap is not None
    state = replace(state, bootstrap=replace(state.bootstrap, open=True))
    assert decide(state).reason == "Bootstrapped"


def test_empty_pod_is_added_as_a_learner_once_all_new_pods_run() -> None:
    assert decide(with_new_pod()).action == ScaleStatefulSet("x", 5, "rv-x")
    state = change_stateful_set(with_new_pod(), "x", replicas=5)
    assert decide(state).reason == "PodMissing"
    action = decide(add_pod(state, make_pod("x-4", make_waiting("life-5"), ready=False))).action
    assert action == AddLearner("x-3", "x-3" + SUFFIX, "life-4", "", 7)


def test_scale_up_reports_why_the_new_pod_is_not_ready() -> None:
    missing = change_stateful_set(GROWING, "x", replicas=4)
    assert decide(missing).reason == "PodMissing"
    assert decide(with_new_pod(terminating=True)).reason == "PodTerminating"
    assert decide(with_new_pod(node=None)).reason == "PodNotReady"
    assert (
        decide(with_new_pod(node=replace(make_waiting("l"), state="starting"))).reason
        == "PodNotReady"
    )
    stuck = with_new_pod(node=None, running=False, unschedulable="0/3 nodes are available")
    assert decide(stuck).reason == "PodUnschedulable"


def test_learner_is_promoted_once_caught_up_and_ready() -> None:
    waiting = decide(learner(caught_up=False, match_index=3))
    assert (waiting.action, waiting.reason) == (None, "LearnerCatchingUp")
    caught_up = change_pod(learner(), "x-3", node=make_node(4))
    assert decide(caught_up).reason == "LearnerNotReady"
    drained = change_pod(learner(), "x-3", node=make_node(4, draining=True))
    assert decide(without_budget(drained)).action == PromoteLearner(4, 7)
    caught_up = without_budget(change_pod(caught_up, "x-3", ready=True))
    assert decide(caught_up).action == PromoteLearner(4, 7)
    stopping = change_pod(caught_up, "x-3", terminating=True)
    assert decide(stopping).reason == "LearnerCatchingUp"


def test_promotion_leaves_the_quorum_check_to_the_leader() -> None:
    state = without_budget(change_pod(learner(), "x-3", node=make_node(4), ready=True))
    assert decide(break_pod(state, "x-1")).action == PromoteLearner(4, 7)


def test_learner_promotion_waits_for_a_pending_membership_change() -> None:
    plan = decide(change_ensemble(learner(), commit_index=6))
    assert (plan.action, plan.reason) == (None, "ChangeInProgress")


def test_learner_with_a_replaced_disk_is_removed() -> None:
    state = change_pod(learner(), "x-3", node=make_waiting("life-5"))
    assert decide(state).action == RemoveMember(4, 7)
    state = change_pod(learner(), "x-3", node=make_node(3, incarnation="life-4"))
    assert decide(state).action == RemoveMember(4, 7)


def test_learner_without_a_pod_is_kept() -> None:
    without = drop_pod(learner(caught_up=False), "x-3")
    assert decide(without).reason == "LearnerCatchingUp"
    assert decide(change_stateful_set(without, "x", replicas=3)).action == ScaleStatefulSet(
        "x", 4, "rv-x"
    )


def test_learner_beyond_spec_replicas_is_removed() -> None:
    assert decide(want(learner(caught_up=False), replicas=3)).action == RemoveMember(4, 7)


def test_learner_with_a_corrupt_disk_is_removed() -> None:
    state = change_node(learner(caught_up=False), "x-3", corruption="the log is missing")
    assert decide(state).action == RemoveMember(4, 7)


def test_learner_on_a_deleted_node_is_removed_after_a_delay() -> None:
    gone = change_volume(learner(caught_up=False), "data-x-3", lost=True, lost_since_ms=LONG_AGO)
    gone = change_pod(gone, "x-3", node=None, running=False, unschedulable="no node")
    assert decide(gone).action == RemoveMember(4, 7)
    for state in (
        change_volume(gone, "data-x-3", lost_since_ms=NOW - 60_000),
        change_volume(gone, "data-x-3", zone="a"),
        want(gone, replace_after_ms=None),
    ):
        assert decide(state).reason == "LearnerCatchingUp"


def test_scale_down_does_not_start_while_there_is_a_learner() -> None:
    state = learner(caught_up=False)
    state = want(state, zones=("a", "b", "c"))
    assert decide(state).reason in {"RemovingLearner", "CreatingStatefulSet"}


# Scaling down


def test_scale_down_drains_and_removes_the_highest_ordinal() -> None:
    assert decide_when_granted(SHRINKING).action == DrainMember("x-4", "uid-x-4", 5)
    behind = change_member(SHRINKING, 5, caught_up=False)
    assert decide_when_granted(behind).action == DrainMember("x-4", "uid-x-4", 5), (
        "a lagging member still serves clients"
    )
    drained = change_node(SHRINKING, "x-4", draining=True)
    assert decide_when_granted(drained).action == RemoveMember(5, 7)
    removed = without_budget(drop_member(drained, 5))
    uncommitted = change_ensemble(removed, config_index=200)
    assert decide_when_granted(uncommitted).name != "ScaleStatefulSet"
    assert decide_when_granted(removed).action == ScaleStatefulSet("x", 4, "rv-x")


def test_member_is_removed_when_draining_times_out() -> None:
    drained = change_node(SHRINKING, "x-4", draining=True, clients=7)
    assert decide_when_granted(drained).reason == "DrainingClients"
    since = PreviousStatus(CLUSTER_ID, plan_reason="DrainingClients", plan_since_ms=NOW - 30_000)
    assert decide_when_granted(replace(drained, previous=since)).action == RemoveMember(5, 7)
    just_now = replace(since, plan_since_ms=NOW - 1_000)
    assert decide_when_granted(replace(drained, previous=just_now)).action is None


def test_leader_transfers_leadership_before_its_removal() -> None:
    state = change_ensemble(SHRINKING, leader_id=5)
    state = change_member(change_member(state, 5, role="leader"), 1, role="voter")
    state = change_member(state, 4, match_index=500)
    assert decide_when_granted(state).action == TransferLeadership(5, 1, 2)


def test_leadership_is_transferred_even_if_all_voters_are_leaving() -> None:
    """When all members move to other zones, the new leader has to be a voter that will also be removed."""
    state = want(healthy_cluster(replicas=5), zones=("a", "b", "c"), replicas=1)
    state = change_ensemble(state, leader_id=5)
    state = change_member(change_member(state, 5, role="leader"), 1, role="voter")
    stateful_sets = tuple(
        change_stateful_set(healthy_cluster(zones=("a", "b", "c")), "x", replicas=0).stateful_sets
    )
    empty_stateful_sets = tuple(replace(stateful_set, replicas=0) for stateful_set in stateful_sets)
    state = replace(state, stateful_sets=(*state.stateful_sets, *empty_stateful_sets))
    assert decide_when_granted(state).action == TransferLeadership(5, 1, 2)


def test_leader_is_not_removed_if_no_voter_can_take_over() -> None:
    state = want(healthy_cluster(), replicas=1)
    state = change_ensemble(state, leader_id=3)
    state = change_member(change_member(state, 3, role="leader"), 1, role="voter")
    facts = Facts(state)
    assert state.ensemble is not None
    leader_only = replace(state.ensemble, members=state.ensemble.members[2:])
    plan = remove_voter(facts, leader_only, Slot("x", 2), state.ensemble.members[2], {Slot("x", 2)})
    assert (plan.action, plan.reason) == (None, "NoEligibleLeader")


def test_pod_with_the_incarnation_of_an_existing_member_is_not_added() -> None:
    state = change_stateful_set(with_new_pod(node=make_waiting("life-2")), "x", replicas=5)
    state = add_pod(state, make_pod("x-4", make_waiting("life-5"), ready=False))
    assert decide(state).name != "AddLearner"


def test_largest_zone_is_scaled_down_first() -> None:
    state = want(healthy_cluster(replicas=5, zones=("a", "b", "c")), replicas=3)
    assert decide_when_granted(state).action == DrainMember("x-a-1", "uid-x-a-1", 4)


def test_scale_down_removes_an_unhealthy_member_first() -> None:
    state = want(healthy_cluster(replicas=5, zones=("a", "b", "c")), replicas=3)
    state = break_pod(state, "x-b-1")
    assert decide(state).action == RemoveMember(5, 7)


def test_scale_down_removes_a_member_that_is_down_whatever_its_ordinal() -> None:
    assert decide(break_pod(SHRINKING, "x-3")).action == RemoveMember(4, 7)


def test_healthy_member_is_not_removed_while_another_is_down() -> None:
    plan = decide(break_pod(SHRINKING, "x-1"))
    assert (plan.action, plan.reason) == (None, "DisruptionBlocked")


def test_zone_change_adds_a_member_before_removing_one() -> None:
    state = want(healthy_cluster(zones=("a", "b", "c")), zones=("a", "b", "d"))
    assert decide_when_granted(state).name == "CreateStatefulSet"
    stateful_set = replace(
        state.stateful_sets[0], name="x-d", zone="d", replicas=0, resource_version="rv-d"
    )
    state = replace(state, stateful_sets=(*state.stateful_sets, stateful_set))
    assert decide_when_granted(state).action == ScaleStatefulSet("x-d", 1, "rv-d")
    moved = add_member(state, make_member(4, "x-d-0", zone="d"))
    moved = add_pod(moved, make_pod("x-d-0", make_node(4)))
    moved = change_stateful_set(moved, "x-d", replicas=1)
    moved = without_budget(moved)
    assert decide_when_granted(moved).action == DrainMember("x-c-0", "uid-x-c-0", 3)


def test_canceled_scale_down_undrains_the_member() -> None:
    state = change_node(healthy_cluster(), "x-2", draining=True)
    assert decide(state).action == UndrainMember("x-2", "uid-x-2", 3)
    assert decide(change_pod(state, "x-2", terminating=True)).name != "UndrainMember"


def test_canceled_scale_up_scales_the_stateful_set_back_down() -> None:
    state = want(with_new_pod(), replicas=3)
    assert decide(state).action == ScaleStatefulSet("x", 3, "rv-x")
    assert decide(change_stateful_set(state, "x", deleting=True)).action is None


def test_externally_added_member_is_ignored() -> None:
    external = make_member(9, "elsewhere-0")
    state = add_member(healthy_cluster(), replace(external, address="elsewhere-0.example.org:2888"))
    assert decide(without_budget(state)).reason == "Reconciled"


def test_empty_stateful_set_of_a_removed_zone_is_deleted() -> None:
    state = replace(
        healthy_cluster(),
        stateful_sets=(*healthy_cluster().stateful_sets, make_stateful_set("x-d", 0)),
    )
    assert decide(state).action == DeleteStatefulSet("x-d", "uid-x-d", "rv-x-d")
    assert decide(leaderless(state, NOW - 1)).name != "DeleteStatefulSet"
    stopping = replace(state.pods[0], name="x-d-0", stateful_set="x-d", terminating=True)
    assert decide(replace(state, pods=(*state.pods, stopping))).name != "DeleteStatefulSet"
