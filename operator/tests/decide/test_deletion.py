"""Tests for cluster deletion and the whenDeleted volume policy."""

from dataclasses import replace

import pytest
from tests.decide.states import (
    LONG_AGO,
    add_volume,
    change_stateful_set,
    change_volume,
    disown,
    empty,
    healthy_cluster,
    leaderless,
    make_volume,
    want,
)

from raftkeeper_operator.decide.plan import (
    DeleteVolume,
    FinishDeletion,
    RemoveVolumeOwner,
    RetainVolumes,
    UpdateStatefulSet,
)
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import ObservedState

VOLUMES = ("data-x-0", "data-x-1", "data-x-2")


def owned_for_deletion(state: ObservedState) -> ObservedState:
    """Apply the StatefulSet retention policy and claim owner references that `whenDeleted: Delete` produces."""
    for name in VOLUMES:
        state = change_volume(state, name, owner_uids=frozenset({"uid-x"}))
    return change_stateful_set(state, "x", deletes_volumes=True, current=False)


CASES = {
    "deleted": replace(owned_for_deletion(leaderless(healthy_cluster())), deleting=True),
    "paused": want(owned_for_deletion(healthy_cluster()), paused=True),
    "hibernated": replace(
        want(owned_for_deletion(leaderless(healthy_cluster())), hibernate=True), pods=()
    ),
    "running": owned_for_deletion(healthy_cluster()),
    "no StatefulSet": replace(
        owned_for_deletion(leaderless(healthy_cluster())), deleting=True, stateful_sets=()
    ),
}


def test_cluster_can_be_deleted_without_a_leader() -> None:
    assert decide(replace(leaderless(healthy_cluster()), deleting=True)).action == FinishDeletion()


def test_retired_volumes_are_retained_by_default() -> None:
    state = add_volume(healthy_cluster(), make_volume("x-3", 4, retired_ms=LONG_AGO))
    assert decide(replace(state, deleting=True)).action == FinishDeletion()


def test_delete_policy_deletes_retired_volumes() -> None:
    state = with_owner_references(healthy_cluster(delete_volumes=True))
    state = add_volume(state, make_volume("x-3", 4, retired_ms=LONG_AGO))
    state = replace(state, deleting=True)
    assert decide(state).action == DeleteVolume("data-x-3", "uid-data-x-3")
    assert decide(change_volume(state, "data-x-3", terminating=True)).action == FinishDeletion()
    assert decide(disown(state, "data-x-3")).action == FinishDeletion()


def test_renaming_a_blocked_cluster_keeps_the_volume_of_its_predecessor() -> None:
    bootstrap = healthy_cluster().bootstrap
    assert bootstrap is not None
    state = add_volume(empty(delete_volumes=True), make_volume("x-0", 1, retired_ms=LONG_AGO))
    state = replace(state, bootstrap=replace(bootstrap, cluster_id=""))
    assert "use another cluster name" in decide(state).message
    assert decide(replace(state, deleting=True)).action == FinishDeletion()


def test_cluster_that_never_had_a_leader_keeps_the_member_volumes_of_its_predecessor() -> None:
    state = add_volume(empty(delete_volumes=True), make_volume("x-0", 1))
    assert decide(replace(state, deleting=True)).action == FinishDeletion()


def test_delete_policy_deletes_volumes_that_have_no_owner_reference() -> None:
    """The operator must delete volumes that Kubernetes will not garbage-collect.

    Volumes have no owner reference if the policy was changed to Delete during hibernation.
    """
    state = replace(
        want(leaderless(healthy_cluster()), delete_volumes=True, hibernate=True), deleting=True
    )
    assert decide(state).action == DeleteVolume("data-x-0", "uid-data-x-0")
    assert decide(with_owner_references(state)).action == FinishDeletion()


def with_owner_references(state: ObservedState) -> ObservedState:
    """Make the StatefulSet an owner of every claim."""
    stateful_set_owners = frozenset({"uid-x"})
    volumes = tuple(replace(volume, owner_uids=stateful_set_owners) for volume in state.volumes)
    return replace(state, volumes=volumes)


@pytest.mark.parametrize("state", CASES.values(), ids=CASES.keys())
def test_retain_policy_removes_volume_owner_references(
    state: ObservedState,
) -> None:
    done = []
    for _ in range(4):
        plan = decide(state)
        if isinstance(plan.action, RetainVolumes):
            state = change_stateful_set(state, "x", deletes_volumes=False)
        elif isinstance(plan.action, RemoveVolumeOwner):
            state = change_volume(state, plan.action.volume, owner_uids=frozenset())
        done.append(plan.action)
    stateful_sets = [RetainVolumes("x", "rv-x")] if state.stateful_sets else []
    assert (
        done[:-1]
        == [*stateful_sets, *(RemoveVolumeOwner(name, f"uid-{name}") for name in VOLUMES)][:3]
    )
    last = decide(replace(state, deleting=True))
    assert last.action == FinishDeletion()


def test_owner_reference_removal_waits_for_the_stateful_set_controller() -> None:
    """Until the StatefulSet controller has observed the new policy, it may add the owner references again."""
    early = change_stateful_set(
        owned_for_deletion(healthy_cluster()),
        "x",
        deletes_volumes=False,
        observed=False,
        resource_version="2",
    )
    assert decide(early).action == UpdateStatefulSet("x", "2")
    plan = decide(replace(early, deleting=True))
    assert (plan.action, plan.reason, plan.target) == (None, "RetainingVolumes", "x")
    assert (
        decide(replace(change_stateful_set(early, "x", observed=True), deleting=True)).name
        == "RemoveVolumeOwner"
    )


def test_cluster_deletion_leaves_unrelated_and_terminating_volumes_unchanged() -> None:
    state = healthy_cluster()
    former = frozenset({"uid-of-a-former-StatefulSet"})
    state = disown(state, "data-x-0", owner_uids=former)
    state = change_volume(state, "data-x-1", owner_uids=former, terminating=True)
    assert decide(replace(state, deleting=True)).action == FinishDeletion()
    ours = frozenset({"uid-x"})
    adopted_later = disown(healthy_cluster(), "data-x-0", owner_uids=ours)
    action = decide(replace(adopted_later, deleting=True)).action
    assert action == RemoveVolumeOwner("data-x-0", "uid-data-x-0")


def test_delete_policy_keeps_owner_references() -> None:
    state = want(owned_for_deletion(healthy_cluster()), delete_volumes=True, paused=True)
    assert decide(state).reason == "Paused"
    assert decide(replace(state, deleting=True)).action == FinishDeletion()
