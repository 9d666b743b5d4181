"""Tests for retiring and deleting the volumes of removed members."""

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
    healthy_cluster,
    leaderless,
    make_volume,
    unreachable,
    want,
    without_budget,
)

from raftkeeper_operator.decide.plan import (
    DeletePod,
    DeleteVolume,
    RetireVolume,
)
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import ObservedState


def with_leftover_volume(**changes: object) -> ObservedState:
    """Return a cluster with the volume of a removed member."""
    return change_volume(
        add_volume(healthy_cluster(), make_volume("x-3", 4)), "data-x-3", **changes
    )


def test_unused_volume_is_retired() -> None:
    assert decide(with_leftover_volume()).action == RetireVolume("data-x-3", "uid-data-x-3")


def test_volume_is_deleted_when_its_quarantine_expires() -> None:
    ttl_ms = healthy_cluster().desired.quarantine_ttl_ms
    assert decide(with_leftover_volume(retired_ms=NOW - ttl_ms)).action == DeleteVolume(
        "data-x-3", "uid-data-x-3"
    )
    assert decide(with_leftover_volume(retired_ms=NOW - ttl_ms + 1)).reason == "Reconciled"


def test_unused_volume_follows_the_when_scaled_policy() -> None:
    old = with_leftover_volume(retired_ms=LONG_AGO)
    assert decide(want(old, when_scaled="Retain")).reason == "Reconciled"
    assert decide(want(with_leftover_volume(), when_scaled="Retain")).name == "RetireVolume"
    assert decide(want(with_leftover_volume(), when_scaled="Delete")).name == "DeleteVolume"


@pytest.mark.parametrize(
    "state",
    [
        leaderless(with_leftover_volume(), NOW - 1),
        change_ensemble(with_leftover_volume(), config_index=101),
        with_leftover_volume(terminating=True),
        with_leftover_volume(member_id=2),
        add_volume(healthy_cluster(), make_volume("x-2", 4)),
    ],
    ids=["no leader", "not committed", "terminating", "member label", "member slot"],
)
def test_volume_that_may_be_in_use_is_kept(state: ObservedState) -> None:
    state = want(state, when_scaled="Delete")
    assert decide(state).name not in {"RetireVolume", "DeleteVolume"}


def test_volume_is_kept_while_its_ordinal_is_below_stateful_set_replicas() -> None:
    state = change_stateful_set(with_leftover_volume(), "x", replicas=4, deleting=True)
    assert decide(state).name not in {"RetireVolume", "DeleteVolume"}


def test_volume_of_a_removed_member_is_deleted_before_its_pod() -> None:
    removed = drop_member(healthy_cluster(), 2)
    removed = without_budget(removed)
    assert decide(removed).action == DeleteVolume("data-x-1", "uid-data-x-1")
    terminating = change_volume(removed, "data-x-1", terminating=True)
    assert decide(terminating).action == DeletePod("x-1", "uid-x-1")
    assert decide(change_pod(terminating, "x-1", terminating=True)).reason == "ReplacingVolume"


def test_retain_policy_keeps_a_removed_members_volume() -> None:
    removed = want(without_budget(drop_member(healthy_cluster(), 2)), when_scaled="Retain")
    plan = decide(removed)
    assert (plan.action, plan.reason, plan.target) == (None, "VolumeRetained", "data-x-1")
    terminating = change_volume(removed, "data-x-1", terminating=True)
    assert decide(terminating).action == DeletePod("x-1", "uid-x-1")


def test_unusable_volume_is_deleted_despite_the_retain_policy() -> None:
    state = want(without_budget(drop_member(unreachable(), 2)), when_scaled="Retain")
    wiped = DeleteVolume("data-x-1", "uid-data-x-1")
    assert decide(state).action == wiped
    corrupt = change_node(drop_member(healthy_cluster(), 2), "x-1", corruption="bad CRC")
    corrupt = want(without_budget(corrupt), when_scaled="Retain")
    assert decide(corrupt).action == wiped
    retired = change_volume(corrupt, "data-x-1", retired_ms=LONG_AGO)
    assert decide(retired).reason == "VolumeRetained"


def test_volume_is_not_deleted_until_the_member_removal_commits() -> None:
    removed = change_ensemble(drop_member(healthy_cluster(), 2), config_index=101)
    assert decide(without_budget(removed)).action is None


def test_volume_of_an_unresponsive_pod_is_identified_by_its_label() -> None:
    state = drop_member(unreachable(), 2)
    state = without_budget(state)
    assert decide(state).action == DeleteVolume("data-x-1", "uid-data-x-1")
    no_member = {"member_id": 0, "cluster_id": "", "lost": False}
    unlabeled = change_volume(state, "data-x-1", **no_member)
    assert decide(unlabeled).name != "DeleteVolume"


def test_lost_volume_that_was_never_used_is_deleted() -> None:
    state = drop_member(unreachable(member_id=0, cluster_id=""), 2)
    state = without_budget(state)
    assert decide(state).action == DeleteVolume("data-x-1", "uid-data-x-1")
    soon = change_volume(state, "data-x-1", lost_since_ms=NOW - 60_000)
    assert decide(soon).reason == "PodUnschedulable"


def test_volume_from_another_ensemble_is_not_deleted() -> None:
    state = change_node(drop_member(healthy_cluster(), 2), "x-1", cluster_id="other")
    state = without_budget(state)
    assert decide(state).name != "DeleteVolume"
