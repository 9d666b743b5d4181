"""Tests for volume expansion."""

from dataclasses import replace

import pytest
from tests.decide.states import (
    GIB,
    change_pod,
    change_stateful_set,
    change_volume,
    healthy_cluster,
    want,
)

from raftkeeper_operator.decide.plan import (
    CreateStatefulSet,
    ExpandVolume,
    OrphanStatefulSet,
)
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import ObservedState, Revisions


def test_volumes_are_expanded_one_at_a_time() -> None:
    state = want(healthy_cluster(), storage_bytes=2 * GIB)
    assert decide(state).action == ExpandVolume("data-x-0", "uid-data-x-0", 2 * GIB)
    state = change_volume(state, "data-x-0", requested_bytes=2 * GIB)
    assert decide(state).action == ExpandVolume("data-x-1", "uid-data-x-1", 2 * GIB)


def grown() -> ObservedState:
    state = want(healthy_cluster(), storage_bytes=2 * GIB)
    for name in ("data-x-0", "data-x-1", "data-x-2"):
        changes = {"requested_bytes": 2 * GIB, "capacity_bytes": 2 * GIB}
        state = change_volume(state, name, **changes)
    return state


def test_pending_expansion_reports_the_storage_error() -> None:
    state = change_volume(grown(), "data-x-1", capacity_bytes=GIB, resize_error="no space")
    plan = decide(state)
    assert (plan.action, plan.reason) == (None, "VolumeResizing")
    assert "no space" in plan.message


def test_unexpandable_storage_class_is_reported() -> None:
    state = want(healthy_cluster(), storage_bytes=2 * GIB)
    plan = decide(change_volume(state, "data-x-0", expandable=False))
    assert (plan.action, plan.reason) == (None, "VolumeNotExpandable")
    # The CRD rejects a decrease in volume size, so the message must explain that the increase cannot be reverted.
    assert "cannot be reverted" in plan.message
    assert "new cluster" in plan.message
    assert "allowVolumeExpansion" in plan.message


def test_stateful_set_is_recreated_once_its_pods_are_ready() -> None:
    assert decide(grown()).action == OrphanStatefulSet("x", "uid-x")
    unready = change_pod(grown(), "x-1", ready=False, ready_since_ms=0)
    assert (decide(unready).action, decide(unready).reason) == (None, "PodNotReady")
    assert decide(change_stateful_set(grown(), "x", storage_bytes=2 * GIB)).reason == "Reconciled"


@pytest.mark.parametrize("revision_of_one_pod", ["v1", "v2"])
def test_recreated_stateful_set_does_not_use_a_revision_that_was_rolled_back(
    revision_of_one_pod: str,
) -> None:
    state = change_pod(want(grown(), revision="v2"), "x-2", revision=revision_of_one_pod)
    state = replace(state, stateful_sets=(), revisions=Revisions("v1", "v2", ("v1", "v2")))
    action = decide(state).action
    assert isinstance(action, CreateStatefulSet)
    assert action.revision == "v1"
