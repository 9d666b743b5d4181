"""Volumes grow to the size of the spec, one after the other, and their StatefulSets follow."""

from tests.decide.states import (
    GIB,
    change_pod,
    change_stateful_set,
    change_volume,
    want,
    well,
)

from raftkeeper_operator.decide.plan import (
    ExpandVolume,
    OrphanStatefulSet,
)
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import ObservedState


def test_volumes_grow_one_after_the_other() -> None:
    """The pods keep running."""
    state = want(well(), storage_bytes=2 * GIB)
    assert decide(state).action == ExpandVolume("data-x-0", "uid-data-x-0", 2 * GIB)
    state = change_volume(state, "data-x-0", requested_bytes=2 * GIB)
    assert decide(state).action == ExpandVolume("data-x-1", "uid-data-x-1", 2 * GIB)


def grown() -> ObservedState:
    state = want(well(), storage_bytes=2 * GIB)
    for name in ("data-x-0", "data-x-1", "data-x-2"):
        changes = {"requested_bytes": 2 * GIB, "capacity_bytes": 2 * GIB}
        state = change_volume(state, name, **changes)
    return state


def test_growth_is_waited_for() -> None:
    """If the storage has a problem, the plan contains its message."""
    state = change_volume(grown(), "data-x-1", capacity_bytes=GIB, resize_error="no room")
    plan = decide(state)
    assert (plan.action, plan.reason) == (None, "VolumeResizing")
    assert "no room" in plan.message


def test_storage_that_cannot_grow_is_explained() -> None:
    """The message says what a person can do."""
    state = want(well(), storage_bytes=2 * GIB)
    plan = decide(change_volume(state, "data-x-0", expandable=False))
    assert (plan.action, plan.reason) == (None, "VolumeNotExpandable")
    # The message must not suggest a smaller size, which the CRD refuses.
    assert "cannot be reduced" in plan.message
    assert "new cluster" in plan.message
    assert "allowVolumeExpansion" in plan.message


def test_stateful_set_is_made_anew_for_larger_volumes() -> None:
    """Its pods stay. All of them must be ready, because a lost pod would not come back meanwhile."""
    assert decide(grown()).action == OrphanStatefulSet("x", "uid-x")
    unready = change_pod(grown(), "x-1", ready=False, ready_since_ms=0)
    assert (decide(unready).action, decide(unready).reason) == (None, "PodNotReady")
    assert decide(change_stateful_set(grown(), "x", storage_bytes=2 * GIB)).reason == "Reconciled"
