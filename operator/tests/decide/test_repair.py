"""Members with lost disks are replaced by new members."""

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
    make_member,
    make_node,
    make_waiting,
    unreachable,
    want,
    well,
)

from raftkeeper_operator.decide.plan import (
    AddLearner,
    DeletePod,
    RemoveMember,
    ReplaceMember,
)
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import ObservedState

UNREADY = {"ready": False, "ready_since_ms": 0, "unready_since_ms": LONG_AGO}


def lost(state: ObservedState | None = None, pod: str = "x-1") -> ObservedState:
    """A pod waits with an empty disk in the slot of member 2."""
    state = change_pod(state or well(), pod, node=make_waiting("life-9"), **UNREADY)
    state = change_volume(state, f"data-{pod}", member_id=0, cluster_id="")
    return change_member(state, 2, active=False, caught_up=False)


def test_empty_disk_joins_as_a_new_member() -> None:
    """The address stays the same, and the incarnation is a new one."""
    assert decide(lost()).action == AddLearner("x-1", "x-1" + SUFFIX, "life-9", "", 7)


def test_new_member_takes_the_old_ones_place_in_one_step() -> None:
    """This happens only when the new member has caught up."""
    behind = add_member(lost(), make_member(4, "x-1", "learner", incarnation="life-9"))
    behind = change_pod(behind, "x-1", node=make_node(4, incarnation="life-9"), ready=True)
    assert decide(behind).action == ReplaceMember(2, 4, 7)
    assert decide(change_member(behind, 4, caught_up=False)).reason == "LearnerCatchingUp"


def test_only_one_disk_is_replaced_at_a_time() -> None:
    """The second lost disk waits until the first one has been replaced."""
    state = lost(well(replicas=5))
    state = change_pod(state, "x-3", node=make_waiting("life-6"), **UNREADY)
    state = add_member(state, make_member(6, "x-3", "learner", caught_up=False))
    assert (decide(state).action, decide(state).target) == (None, "x-3")


def test_lost_disk_waits_for_a_change_under_way() -> None:
    """Only one change of the membership may be in progress."""
    plan = decide(change_ensemble(lost(), is_joint=True))
    assert (plan.action, plan.reason) == (None, "ChangeInProgress")


def test_member_that_the_leader_hears_is_not_lost() -> None:
    """The leader hears the member, so the observed status of its pod is out of date."""
    assert decide(change_member(lost(), 2, active=True)).name != "AddLearner"


def test_lost_member_that_is_not_wanted_is_just_removed() -> None:
    """It needs no replacement."""
    state = change_pod(
        want(well(replicas=5), replicas=3), "x-4", node=make_waiting("life-9"), **UNREADY
    )
    state = change_member(state, 5, active=False, caught_up=False)
    assert decide(state).action == RemoveMember(5, 7)


def test_starting_node_is_not_taken_for_a_lost_one() -> None:
    """It has not reported yet what is on its disk."""
    state = change_node(lost(), "x-1", state="starting", incarnation="")
    assert decide(state).action is None


def test_disk_out_of_reach_is_given_up_after_a_while() -> None:
    """First the plan shows how many seconds are left. Then the member is removed."""
    assert decide(unreachable()).action == RemoveMember(2, 7)
    soon = change_pod(unreachable(), "x-1", unready_since_ms=NOW - 60_000)
    plan = decide(soon)
    assert (plan.action, plan.reason, plan.recheck_ms) == (None, "VolumeUnavailable", 29 * 60_000)


def test_time_runs_from_when_the_disk_was_lost() -> None:
    """The pod may have waited for a cordoned node for hours before this node disappeared for a minute."""
    plan = decide(unreachable(lost_since_ms=NOW - 60_000))
    assert (plan.action, plan.reason, plan.recheck_ms) == (None, "VolumeUnavailable", 29 * 60_000)


def test_disk_out_of_reach_is_kept_if_the_spec_says_never() -> None:
    """A person has to decide."""
    assert decide(want(unreachable(), replace_after_ms=None)).action is None


def test_volume_that_never_was_is_no_disk_out_of_reach() -> None:
    """A pod that waits for its first volume has no data that could be lost."""
    plan = decide(drop_volume(unreachable(), "data-x-1"))
    assert plan.action == DeletePod("x-1", "uid-x-1")


def test_disk_that_waits_for_a_node_that_exists_is_never_given_up() -> None:
    """If the node is cordoned, full or not ready, the data on it still exist."""
    plan = decide(unreachable(lost=False, lost_since_ms=0))
    assert (plan.action, plan.reason) == (None, "PodUnschedulable")


def test_member_of_a_failed_zone_is_not_given_up() -> None:
    """Its disk comes back with the zone, and there is no other place for it."""
    assert decide(unreachable(zone="a")).action is None
    alive = replace(unreachable(zone="a"), live_zones=frozenset({"a"}))
    assert decide(alive).action == RemoveMember(2, 7)


def test_damaged_disk_is_given_up_too() -> None:
    """A damaged disk does not repair itself."""
    damaged = change_node(change_pod(well(), "x-1", **UNREADY), "x-1", corruption="bad CRC")
    damaged = change_member(damaged, 2, active=False, caught_up=False)
    assert decide(damaged).action == RemoveMember(2, 7)


def test_member_is_not_given_up_when_the_rest_is_no_majority() -> None:
    """If the member comes back, its vote is needed."""
    plan = decide(break_pod(unreachable(), "x-2"))
    assert (plan.action, plan.reason) == (None, "MemberDown")


def test_ready_pod_is_never_given_up() -> None:
    """The state of its volume does not matter."""
    assert decide(change_volume(well(), "data-x-1", lost=True)).action is None


def test_unknown_incarnation_is_no_proof_of_a_loss() -> None:
    """If the node or the membership does not name an incarnation, nothing can be compared."""
    mute = change_node(lost(), "x-1", incarnation="")
    assert decide(mute).action is None
    assert decide(change_member(lost(), 2, incarnation="")).action is None
