"""A mistake of the first apply is corrected by applying the right spec. No disk is deleted unless it is known
to be empty.
"""

from dataclasses import replace
from typing import Any

import pytest
from tests.decide.states import (
    ALL,
    GIB,
    OPEN,
    change_node,
    change_pod,
    change_stateful_set,
    change_volume,
    empty,
    make_node,
    make_pod,
    make_stateful_set,
    make_volume,
    make_waiting,
    want,
    well,
)

from raftkeeper_operator.decide.plan import (
    AdoptVolume,
    CloseBootstrap,
    CreateBootstrapConfig,
    DeleteEmptyVolume,
    DeletePod,
    DeleteStatefulSet,
    OpenBootstrap,
    ScaleStatefulSet,
)
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import BootstrapConfig, ObservedState

MISTYPED = {
    "unbound": True,
    "storage_class": "fst",
    "class_error": "there is no StorageClass fst",
}
CLOSED = BootstrapConfig(False, "rv")


def hanging(**desired: Any) -> ObservedState:
    """Three pods wait for volumes of a storage class that does not exist."""
    pods = [
        make_pod(f"x-{at}", None, ready=False, running=False, unschedulable="unbound claims")
        for at in range(3)
    ]
    return replace(
        empty(data_class="fst"),
        bootstrap=OPEN,
        stateful_sets=(make_stateful_set("x", 3, data_class="fst"),),
        pods=tuple(pods),
        volumes=tuple(make_volume(f"x-{at}", 0, **MISTYPED) for at in range(3)),
    )


def stopped(state: ObservedState) -> ObservedState:
    return change_stateful_set(replace(state, pods=()), "x", replicas=0)


def test_what_is_wrong_is_named() -> None:
    """The message names the class and the field of the spec, not the words of the scheduler."""
    plan = decide(hanging())
    assert plan.action is None
    assert "there is no StorageClass fst" in plan.message


@pytest.mark.parametrize(
    "change",
    [
        {"data_class": "fast"},
        {"data_class": ""},
        {"storage_bytes": GIB // 2},
        {"storage_bytes": 2 * GIB},
        {"log_bytes": GIB},
        {"replicas": 1},
        {"replicas": 5},
        {"zones": ("a", "b", "c")},
        {"restore": True},
    ],
)
def test_the_right_value_stops_the_pods_first(change: dict[str, Any]) -> None:
    """The pods could create the ensemble at any moment, with members or volumes of the old spec."""
    assert decide(want(hanging(), **change)).action == ScaleStatefulSet("x", 0, "rv-x")


def test_a_stateful_set_that_differs_in_another_way_is_made_anew() -> None:
    """Its pods would keep an old mistake, such as a restore that fails, or a zone that does not exist."""
    plan = decide(change_stateful_set(hanging(), "x", current=False))
    assert plan.action == ScaleStatefulSet("x", 0, "rv-x")


def test_claims_that_were_never_bound_go_then_the_stateful_set() -> None:
    """They are deleted one after the other, and the ensemble can still be bootstrapped."""
    state = want(stopped(hanging()), data_class="fast")
    assert decide(state).action == DeleteEmptyVolume("data-x-0", "uid-data-x-0")
    state = replace(state, volumes=())
    assert decide(state).action == DeleteStatefulSet("x", "uid-x", "rv-x")
    assert decide(replace(state, stateful_sets=())).reason == "CreatingStatefulSet"


def test_other_initial_members_are_told_when_no_disk_is_there() -> None:
    """For instance, five members could not run on three nodes, so three create the ensemble."""
    state = want(hanging(), replicas=5)
    five = ",".join(f"{at}=x-{at - 1}.s" for at in range(1, 6))
    state = replace(want(state, replicas=3), bootstrap=replace(OPEN, members=five))
    assert decide(state).action == ScaleStatefulSet("x", 0, "rv-x")
    assert decide(replace(stopped(state), volumes=())).action == OpenBootstrap(ALL, "rv")


def test_nobody_bootstraps_over_disks_that_were_not_seen() -> None:
    """The pods may have created the ensemble at the last moment."""
    state = want(stopped(hanging()), data_class="fast")
    bound = tuple(make_volume(f"x-{at}", 0, storage_class="fst") for at in range(3))
    assert decide(replace(state, volumes=bound)).action == CloseBootstrap("", "rv")


def test_an_empty_disk_of_another_class_is_made_anew() -> None:
    """Its node reports that the disk is empty. While the bootstrap ConfigMap is closed, it stays empty."""
    pods = tuple(make_pod(f"x-{at}", make_waiting(f"l{at}"), ready=False) for at in range(3))
    volumes = tuple(make_volume(f"x-{at}", 0, storage_class="slow") for at in range(3))
    stateful_sets = (make_stateful_set("x", 3, data_class="fast"),)
    state = replace(
        empty(data_class="fast"),
        bootstrap=CLOSED,
        stateful_sets=stateful_sets,
        pods=pods,
        volumes=volumes,
    )
    assert decide(state).action == DeleteEmptyVolume("data-x-0", "uid-data-x-0")
    going = change_volume(state, "data-x-0", terminating=True)
    assert decide(going).action == DeletePod("x-0", "uid-x-0")
    unseen = change_pod(state, "x-2", node=None)
    assert decide(unseen).action is None, "its disk may hold what the others lack"


@pytest.mark.parametrize(
    "bootstrapped",
    [
        change_pod(hanging(), "x-0", node=make_node(1)),
        change_volume(hanging(), "data-x-0", member_id=1),
        replace(hanging(), ensemble=well().ensemble),
        replace(hanging(), bootstrap=replace(CLOSED, cluster_id="c1")),
        replace(hanging(), previous=well().previous),
    ],
)
def test_nothing_is_made_anew_once_somebody_is_a_member(bootstrapped: ObservedState) -> None:
    """One sign of an ensemble is enough. Later changes of the spec cannot be followed, but no data are lost."""
    action = decide(want(bootstrapped, data_class="fast", storage_bytes=GIB // 2)).action
    assert not isinstance(action, ScaleStatefulSet | DeleteEmptyVolume | DeleteStatefulSet)


def test_claims_of_a_former_cluster_that_were_never_bound_are_not_taken_up() -> None:
    """Otherwise the new cluster would inherit the mistake of the old one."""
    left = tuple(make_volume(f"x-{at}", 0, owned=False, **MISTYPED) for at in range(3))
    state = replace(empty(data_class="fast"), volumes=left)
    assert decide(state).action == DeleteEmptyVolume("data-x-0", "uid-data-x-0")
    assert decide(replace(state, volumes=())).action == CreateBootstrapConfig(ALL)
    bound = replace(left[0], unbound=False)
    assert decide(replace(state, volumes=(bound,))).action == CreateBootstrapConfig(())


def test_claims_that_pods_wait_for_stay() -> None:
    """A claim is unbound until its pod has a node, which is normal."""
    plain = {"unbound": True, "class_error": "", "storage_class": ""}
    state = want(hanging(), data_class="")
    state = change_stateful_set(state, "x", data_class="")
    for at in range(3):
        state = change_volume(state, f"data-x-{at}", **plain)
    assert decide(state).action is None
    assert decide(replace(state, pods=())).action is None


def test_a_volume_that_is_bound_is_adopted_as_ever() -> None:
    """Volumes with data of a former cluster are adopted, whatever their class is."""
    state = replace(
        change_node(well(), "x-0"),
        volumes=tuple(replace(v, owned=False, storage_class="old") for v in well().volumes),
    )
    assert decide(want(state, data_class="new")).action == AdoptVolume("data-x-0", "uid-data-x-0")
