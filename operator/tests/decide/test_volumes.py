"""Volumes of removed members: they are retired, and deleted by the policy or when their slot is needed again."""

import pytest
from tests.decide.states import (
    LONG_AGO,
    NOW,
    add_volume,
    change_ensemble,
    change_node,
    change_pod,
    change_stateful_set,
    change_volume,
    drop_member,
    leaderless,
    make_volume,
    unreachable,
    want,
    well,
    without_budget,
)

from raftkeeper_operator.decide.plan import (
    DeletePod,
    DeleteVolume,
    RetireVolume,
)
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.desired_state import WhenScaled
from raftkeeper_operator.observe.observed_state import ObservedState


def left_over(**changes: object) -> ObservedState:
    """The volume of a removed member."""
    return change_volume(add_volume(well(), make_volume("x-3", 4)), "data-x-3", **changes)


def test_free_volume_is_retired() -> None:
    """It only gets a label with the time."""
    assert decide(left_over()).action == RetireVolume("data-x-3", "uid-data-x-3")


def test_quarantine_ends() -> None:
    """The volume is deleted when the time is over, and not earlier."""
    ttl_ms = well().desired.quarantine_ttl_ms
    assert decide(left_over(retired_ms=NOW - ttl_ms)).action == DeleteVolume(
        "data-x-3", "uid-data-x-3"
    )
    assert decide(left_over(retired_ms=NOW - ttl_ms + 1)).reason == "Reconciled"


def test_policy_decides() -> None:
    """With Retain the volume stays for ever, and with Delete it is deleted at once."""
    old = left_over(retired_ms=LONG_AGO)
    assert decide(want(old, when_scaled=WhenScaled.RETAIN)).reason == "Reconciled"
    assert decide(want(left_over(), when_scaled=WhenScaled.RETAIN)).name == "RetireVolume"
    assert decide(want(left_over(), when_scaled=WhenScaled.DELETE)).name == "DeleteVolume"


@pytest.mark.parametrize(
    "state",
    [
        leaderless(left_over(), NOW - 1),
        change_ensemble(left_over(), config_index=101),
        left_over(terminating=True),
        left_over(member_id=2),
        add_volume(well(), make_volume("x-2", 4)),
    ],
    ids=["no leader", "not committed", "going", "label of a member", "slot of a member"],
)
def test_volume_that_may_be_in_use_is_left_alone(state: ObservedState) -> None:
    """One sign is enough: no leader, an uncommitted membership, the label of a member, or the slot of a member."""
    state = want(state, when_scaled=WhenScaled.DELETE)
    assert decide(state).name not in {"RetireVolume", "DeleteVolume"}


def test_volume_of_a_pod_that_is_to_come_is_left_alone() -> None:
    """The StatefulSet is going to use it."""
    state = change_stateful_set(left_over(), "x", replicas=4, deleting=True)
    assert decide(state).name not in {"RetireVolume", "DeleteVolume"}


def test_disk_of_a_removed_member_is_wiped() -> None:
    """First the volume is deleted, then the pod that uses it. The next pod gets an empty disk."""
    removed = drop_member(well(), 2)
    removed = without_budget(removed)
    assert decide(removed).action == DeleteVolume("data-x-1", "uid-data-x-1")
    going = change_volume(removed, "data-x-1", terminating=True)
    assert decide(going).action == DeletePod("x-1", "uid-x-1")
    assert decide(change_pod(going, "x-1", terminating=True)).reason == "ReplacingVolume"


def test_retained_disk_of_a_removed_member_is_not_wiped() -> None:
    """The scale-down was cancelled, or a person has removed the member. A person has to delete the data."""
    removed = want(without_budget(drop_member(well(), 2)), when_scaled=WhenScaled.RETAIN)
    plan = decide(removed)
    assert (plan.action, plan.reason, plan.target) == (None, "VolumeRetained", "data-x-1")
    going = change_volume(removed, "data-x-1", terminating=True)
    assert decide(going).action == DeletePod("x-1", "uid-x-1")


def test_disk_that_was_given_up_is_wiped_whatever_is_retained() -> None:
    """It has no readable data, and the slot needs a new member."""
    state = want(without_budget(drop_member(unreachable(), 2)), when_scaled=WhenScaled.RETAIN)
    wiped = DeleteVolume("data-x-1", "uid-data-x-1")
    assert decide(state).action == wiped
    damaged = change_node(drop_member(well(), 2), "x-1", corruption="bad CRC")
    damaged = want(without_budget(damaged), when_scaled=WhenScaled.RETAIN)
    assert decide(damaged).action == wiped
    set_aside = change_volume(damaged, "data-x-1", retired_ms=LONG_AGO)
    assert decide(set_aside).reason == "VolumeRetained"


def test_uncommitted_removal_wipes_nothing() -> None:
    """The membership before it may still become valid again."""
    removed = change_ensemble(drop_member(well(), 2), config_index=101)
    assert decide(without_budget(removed)).action is None


def test_volume_of_a_silent_pod_is_judged_by_its_label() -> None:
    """If the node cannot answer, the label of the claim says whose data the disk holds."""
    state = drop_member(unreachable(), 2)
    state = without_budget(state)
    assert decide(state).action == DeleteVolume("data-x-1", "uid-data-x-1")
    nobodys = {"member_id": 0, "cluster_id": "", "lost": False}
    unlabelled = change_volume(state, "data-x-1", **nobodys)
    assert decide(unlabelled).name != "DeleteVolume"


def test_lost_volume_that_was_never_used_is_deleted() -> None:
    """The new pod cannot start with this volume, and the volume has no data."""
    state = drop_member(unreachable(member_id=0, cluster_id=""), 2)
    state = without_budget(state)
    assert decide(state).action == DeleteVolume("data-x-1", "uid-data-x-1")
    soon = change_volume(state, "data-x-1", lost_since_ms=NOW - 60_000)
    assert decide(soon).reason == "PodUnschedulable"


def test_disk_of_another_ensemble_is_not_wiped() -> None:
    """Nobody knows whether its data are needed, so a person decides."""
    state = change_node(drop_member(well(), 2), "x-1", cluster_id="other")
    state = without_budget(state)
    assert decide(state).name != "DeleteVolume"
