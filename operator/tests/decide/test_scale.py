"""Members are added and removed one at a time, in the zones of the spec."""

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
    drop_member,
    drop_pod,
    drop_volume,
    leaderless,
    make_member,
    make_node,
    make_pod,
    make_stateful_set,
    make_volume,
    make_waiting,
    want,
    well,
    without_budget,
)

from raftkeeper_operator.decide.backoff import key_of
from raftkeeper_operator.decide.facts import Facts, Slot
from raftkeeper_operator.decide.plan import (
    AddLearner,
    AdoptVolume,
    DeleteStatefulSet,
    DeleteVolume,
    DrainMember,
    PromoteLearner,
    RemoveMember,
    ScaleStatefulSet,
    SetDisruptionBudget,
    TransferLeadership,
    UndrainMember,
)
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.decide.scale import remove_voter
from raftkeeper_operator.observe.desired_state import WhenScaled
from raftkeeper_operator.observe.observed_state import (
    Backoff,
    DisruptionBudget,
    ObservedState,
    PreviousStatus,
)

GROWING = want(well(), replicas=5)
SHRINKING = want(well(replicas=5), replicas=3)


def newcomer(**changes: object) -> ObservedState:
    """A fourth pod waits to be added."""
    state = change_stateful_set(GROWING, "x", replicas=4)
    state = add_volume(state, make_volume("x-3", 0))
    state = add_pod(state, make_pod("x-3", make_waiting("life-4")))
    values = {"ready": False, "ready_since_ms": 0, "unready_since_ms": LONG_AGO} | changes
    return change_pod(state, "x-3", **values)


def learner(**changes: object) -> ObservedState:
    """The fourth pod has been added as a learner."""
    return add_member(newcomer(), make_member(4, "x-3", "learner", **changes))


# ---- up --------------------------------------------------------------------------------------------


def test_one_pod_is_added_at_a_time() -> None:
    """The second one has to wait."""
    assert decide(GROWING).action == ScaleStatefulSet("x", 4, "rv-x")


def test_emptiest_zone_gets_the_next_member() -> None:
    """So the zones stay balanced all the time."""
    state = want(well(zones=("a", "b", "c")), replicas=7)
    assert decide(state).action == ScaleStatefulSet("x-a", 2, "rv-x-a")
    state = change_stateful_set(
        want(well(replicas=5, zones=("a", "b", "c")), replicas=7), "x", replicas=0
    )
    assert decide(state).action == ScaleStatefulSet("x-c", 2, "rv-x-c")


def test_volume_of_a_former_member_is_deleted_before_its_slot_is_used() -> None:
    """The new member must not start with the data of the old one."""
    volume = make_volume("x-3", 4, retired_ms=NOW - 1)
    state = add_volume(GROWING, volume)
    assert decide(state).action == DeleteVolume("data-x-3", "uid-data-x-3")
    waiting = decide(change_volume(state, "data-x-3", terminating=True))
    assert (waiting.action, waiting.reason) == (None, "VolumeTerminating")


def test_retained_volume_is_left_to_a_person() -> None:
    """The plan says what it waits for. Other free slots are filled meanwhile."""
    volume = make_volume("x-3", 4, retired_ms=LONG_AGO)
    state = want(add_volume(GROWING, volume), when_scaled=WhenScaled.RETAIN)
    plan = decide(state)
    assert (plan.action, plan.reason, plan.target) == (None, "VolumeRetained", "data-x-3")
    assert "delete the claim" in plan.message
    assert decide(change_volume(state, "data-x-3", lost=True)).reason == "VolumeRetained"
    assert decide(drop_volume(state, "data-x-3")).action == ScaleStatefulSet("x", 4, "rv-x")
    both = add_volume(state, make_volume("x-4", 5, retired_ms=LONG_AGO))
    assert decide(both).target == "data-x-3"
    zones = want(well(zones=("a", "b", "c")), replicas=5, when_scaled=WhenScaled.RETAIN)
    zones = add_volume(zones, make_volume("x-a-1", 4, retired_ms=LONG_AGO))
    assert decide(zones).action == ScaleStatefulSet("x-b", 2, "rv-x-b")


def test_retained_volume_that_is_nobodys_is_used_as_it_is() -> None:
    """It is left from a scale-up that was cancelled. Its pod will report what is on it."""
    state = add_volume(GROWING, make_volume("x-3", 0, retired_ms=LONG_AGO))
    state = want(state, when_scaled=WhenScaled.RETAIN)
    assert decide(state).action == AdoptVolume("data-x-3", "uid-data-x-3"), "no longer retired"
    in_use = change_volume(state, "data-x-3", retired_ms=0)
    assert decide(in_use).action == ScaleStatefulSet("x", 4, "rv-x")


def test_volume_of_a_member_blocks_the_slot() -> None:
    """If the label of a volume names a member, the volume stays, even if its name belongs to another slot."""
    state = add_volume(GROWING, make_volume("x-3", 2))
    plan = decide(state)
    assert (plan.action, plan.reason) == (None, "VolumeInUse")


def test_label_of_another_ensemble_protects_nobody() -> None:
    """Each ensemble counts its member ids from the beginning."""
    state = add_volume(GROWING, make_volume("x-3", 2, cluster_id="other"))
    assert decide(state).action == DeleteVolume("data-x-3", "uid-data-x-3")


def test_waiting_pod_becomes_a_learner() -> None:
    """The action names its address and incarnation, and the config index."""
    action = decide(newcomer()).action
    assert action == AddLearner("x-3", "x-3" + SUFFIX, "life-4", "", 7)


def test_pod_that_is_not_there_yet_is_waited_for() -> None:
    """The plan says why the pod is not there."""
    missing = change_stateful_set(GROWING, "x", replicas=4)
    assert decide(missing).reason == "PodMissing"
    assert decide(newcomer(terminating=True)).reason == "PodTerminating"
    assert decide(newcomer(node=None)).reason == "PodNotReady"
    assert (
        decide(newcomer(node=replace(make_waiting("l"), state="starting"))).reason == "PodNotReady"
    )
    stuck = newcomer(node=None, running=False, unschedulable="0/3 nodes are available")
    assert decide(stuck).reason == "PodUnschedulable"


def test_learner_is_waited_for_and_then_promoted() -> None:
    """It becomes a voter only when it has caught up."""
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


def test_budget_is_raised_before_a_vote_is_given() -> None:
    """Otherwise a drain could take one of two voters, and with it the majority."""
    state = want(well(replicas=1), replicas=3)
    state = add_pod(change_stateful_set(state, "x", replicas=2), make_pod("x-1", make_node(2)))
    state = add_member(state, make_member(2, "x-1", "learner"))
    state = add_volume(state, make_volume("x-1", 2))
    assert state.budget == DisruptionBudget(0, 1, "rv-budget")
    assert decide(state).action == SetDisruptionBudget(2, "rv-budget")
    assert decide(replace(state, budget=None)).action == SetDisruptionBudget(2)
    raised = replace(state, budget=DisruptionBudget(2, 0, "2"))
    assert decide(raised).action == PromoteLearner(2, 7)
    theirs = (Backoff(key_of(SetDisruptionBudget(2)), "theirs"),)
    assert decide(replace(state, budget=None, backed_off=theirs)).action == PromoteLearner(2, 7)


def test_learner_waits_for_its_vote_until_a_majority_can_bear_it() -> None:
    """Two of three voters are down. A fourth voter would make the majority even larger."""
    state = without_budget(change_pod(learner(), "x-3", node=make_node(4), ready=True))
    one_down = break_pod(state, "x-1")
    assert decide(one_down).action == PromoteLearner(4, 7)
    two_down = break_pod(one_down, "x-2")
    assert (decide(two_down).action, decide(two_down).reason) == (None, "MemberDown")


def test_learner_is_not_touched_during_a_change() -> None:
    """Only one change of the membership may be in progress."""
    plan = decide(change_ensemble(learner(), commit_index=6))
    assert (plan.action, plan.reason) == (None, "ChangeInProgress")


def test_learner_with_another_disk_is_given_up() -> None:
    """The data that it had received are gone."""
    state = change_pod(learner(), "x-3", node=make_waiting("life-5"))
    assert decide(state).action == RemoveMember(4, 7)
    state = change_pod(learner(), "x-3", node=make_node(3, incarnation="life-4"))
    assert decide(state).action == RemoveMember(4, 7)


def test_learner_without_a_pod_is_waited_for() -> None:
    """A restarted pod comes back with its disk, also after its StatefulSet was scaled down by hand."""
    without = drop_pod(learner(caught_up=False), "x-3")
    assert decide(without).reason == "LearnerCatchingUp"
    assert decide(change_stateful_set(without, "x", replicas=3)).action == ScaleStatefulSet(
        "x", 4, "rv-x"
    )


def test_learner_that_is_not_wanted_any_more_is_given_up() -> None:
    """The spec has changed before the learner had caught up."""
    assert decide(want(learner(caught_up=False), replicas=3)).action == RemoveMember(4, 7)


def test_learner_whose_disk_is_damaged_is_given_up() -> None:
    """It can never catch up. Its slot gets an empty disk."""
    state = change_node(learner(caught_up=False), "x-3", corruption="the log is missing")
    assert decide(state).action == RemoveMember(4, 7)


def test_learner_whose_node_is_gone_is_given_up_after_a_while() -> None:
    """Its disk does not come back, and no other change can start while the operator waits for it."""
    gone = change_volume(learner(caught_up=False), "data-x-3", lost=True, lost_since_ms=LONG_AGO)
    gone = change_pod(gone, "x-3", node=None, running=False, unschedulable="no node")
    assert decide(gone).action == RemoveMember(4, 7)
    for waits in (
        change_volume(gone, "data-x-3", lost_since_ms=NOW - 60_000),
        change_volume(gone, "data-x-3", zone="a"),
        want(gone, replace_after_ms=None),
    ):
        assert decide(waits).reason == "LearnerCatchingUp"


def test_nothing_else_begins_while_a_learner_is_on_its_way() -> None:
    """A scale-down has to wait."""
    state = learner(caught_up=False)
    state = want(state, zones=("a", "b", "c"))
    assert decide(state).reason in {"RemovingLearner", "CreatingStatefulSet"}


# ---- down ------------------------------------------------------------------------------------------


def test_highest_follower_is_drained_then_removed() -> None:
    """First the clients leave, then the member is removed, and at last its pod is deleted."""
    assert decide(SHRINKING).action == DrainMember("x-4", "uid-x-4", 5)
    behind = change_member(SHRINKING, 5, caught_up=False)
    assert decide(behind).action == DrainMember("x-4", "uid-x-4", 5), (
        "it serves clients all the same"
    )
    drained = change_node(SHRINKING, "x-4", draining=True)
    counted = decide(drained)
    assert (counted.action, counted.reason) == (None, "DrainingClients"), "by the budget"
    drained = change_pod(drained, "x-4", ready=False)
    assert decide(drained).action == RemoveMember(5, 7)
    removed = without_budget(drop_member(drained, 5))
    uncommitted = change_ensemble(removed, config_index=200)
    assert decide(uncommitted).name != "ScaleStatefulSet"
    assert decide(removed).action == ScaleStatefulSet("x", 4, "rv-x")


def test_clients_get_some_time_to_leave() -> None:
    """After that time the member is removed. The remaining clients reconnect when the pod stops."""
    drained = change_node(SHRINKING, "x-4", draining=True, clients=7)
    assert decide(drained).reason == "DrainingClients"
    since = PreviousStatus(CLUSTER_ID, plan_reason="DrainingClients", plan_since_ms=NOW - 30_000)
    assert decide(replace(drained, previous=since)).action == RemoveMember(5, 7)
    just_now = replace(since, plan_since_ms=NOW - 1_000)
    assert decide(replace(drained, previous=just_now)).action is None


def test_leader_hands_over_before_it_goes() -> None:
    """The new leader is a member that stays."""
    state = change_ensemble(SHRINKING, leader_id=5)
    state = change_member(change_member(state, 5, role="leader"), 1, role="voter")
    state = change_member(state, 4, match_index=500)
    assert decide(state).action == TransferLeadership(5, 1, 2)


def test_leader_hands_over_to_one_that_goes_if_nobody_stays() -> None:
    """This happens when all members move to other zones."""
    state = want(well(replicas=5), zones=("a", "b", "c"), replicas=1)
    state = change_ensemble(state, leader_id=5)
    state = change_member(change_member(state, 5, role="leader"), 1, role="voter")
    stateful_sets = tuple(
        change_stateful_set(well(zones=("a", "b", "c")), "x", replicas=0).stateful_sets
    )
    empty_stateful_sets = tuple(replace(stateful_set, replicas=0) for stateful_set in stateful_sets)
    state = replace(state, stateful_sets=(*state.stateful_sets, *empty_stateful_sets))
    assert decide(state).action == TransferLeadership(5, 1, 2)


def test_nobody_to_hand_over_to_is_said() -> None:
    """If no other voter is healthy, the leader is not removed now."""
    state = want(well(), replicas=1)
    state = change_ensemble(state, leader_id=3)
    state = change_member(change_member(state, 3, role="leader"), 1, role="voter")
    facts = Facts(state)
    assert state.ensemble is not None
    nobody = replace(state.ensemble, members=state.ensemble.members[2:])
    plan = remove_voter(facts, nobody, Slot("x", 2), state.ensemble.members[2], {Slot("x", 2)})
    assert (plan.action, plan.reason) == (None, "NoEligibleLeader")


def test_disk_that_is_a_member_elsewhere_is_not_added_again() -> None:
    """Its incarnation is in the membership already, under another address."""
    state = newcomer(node=make_waiting("life-2"))
    assert decide(state).name != "AddLearner"


def test_most_crowded_zone_gives_up_first() -> None:
    """The zones a and b have two members, and c has one."""
    state = want(well(replicas=5, zones=("a", "b", "c")), replicas=3)
    assert decide(state).action == DrainMember("x-a-1", "uid-x-a-1", 4)


def test_one_that_is_down_goes_first() -> None:
    """It serves no clients, and the others are a majority."""
    state = want(well(replicas=5, zones=("a", "b", "c")), replicas=3)
    state = break_pod(state, "x-b-1")
    assert decide(state).action == RemoveMember(5, 7)


def test_nobody_healthy_is_removed_while_another_is_down() -> None:
    """An action of the operator must never be the second loss."""
    plan = decide(break_pod(SHRINKING, "x-1"))
    assert (plan.action, plan.reason) == (None, "MemberDown")


def test_moving_to_another_zone_adds_before_it_removes() -> None:
    """The number of voters is never below that of the spec."""
    state = want(well(zones=("a", "b", "c")), zones=("a", "b", "d"))
    assert decide(state).name == "CreateStatefulSet"
    stateful_set = replace(
        state.stateful_sets[0], name="x-d", zone="d", replicas=0, resource_version="rv-d"
    )
    state = replace(state, stateful_sets=(*state.stateful_sets, stateful_set))
    assert decide(state).action == ScaleStatefulSet("x-d", 1, "rv-d")
    moved = add_member(state, make_member(4, "x-d-0", zone="d"))
    moved = add_pod(moved, make_pod("x-d-0", make_node(4)))
    moved = change_stateful_set(moved, "x-d", replicas=1)
    moved = without_budget(moved)
    assert decide(moved).action == DrainMember("x-c-0", "uid-x-c-0", 3)


def test_taken_back_scale_down_leaves_nobody_drained() -> None:
    """The member accepts clients again."""
    state = change_node(well(), "x-2", draining=True)
    assert decide(state).action == UndrainMember("x-2", "uid-x-2", 3)
    assert decide(change_pod(state, "x-2", terminating=True)).name != "UndrainMember"


def test_pod_without_a_member_goes() -> None:
    """The scale-up was cancelled before the pod was added."""
    state = want(newcomer(), replicas=3)
    assert decide(state).action == ScaleStatefulSet("x", 3, "rv-x")
    assert decide(change_stateful_set(state, "x", deleting=True)).action is None


def test_member_that_a_person_added_from_elsewhere_is_left_alone() -> None:
    """Its address does not belong to this cluster, so it is neither extra nor missing."""
    guest = make_member(9, "elsewhere-0")
    state = add_member(well(), replace(guest, address="elsewhere-0.example.org:2888"))
    assert decide(without_budget(state)).reason == "Reconciled"


def test_stateful_set_of_a_left_zone_goes_when_it_is_empty() -> None:
    """It must have neither pods nor members, and there must be a leader."""
    state = replace(well(), stateful_sets=(*well().stateful_sets, make_stateful_set("x-d", 0)))
    assert decide(state).action == DeleteStatefulSet("x-d", "uid-x-d", "rv-x-d")
    assert decide(leaderless(state, NOW - 1)).name != "DeleteStatefulSet"
    stopping = replace(state.pods[0], name="x-d-0", stateful_set="x-d", terminating=True)
    assert decide(replace(state, pods=(*state.pods, stopping))).name != "DeleteStatefulSet"
