"""Tests for the rules that keep pods away from claims that are not the cluster's own."""

from dataclasses import replace

import pytest
from tests.decide.states import (
    add_pod,
    add_volume,
    break_pod,
    change_node,
    change_pod,
    change_stateful_set,
    disown,
    empty,
    healthy_cluster,
    leaderless,
    make_node,
    make_pod,
    make_volume,
    make_waiting,
    want,
    with_logs,
    without_budget,
)

from raftkeeper_operator.decide.availability.quorum import majority_is_lost
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import AdoptVolume, CreateBootstrapConfig, RetainVolumes
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.decide.storage.volumes import wipe_removed
from raftkeeper_operator.observe.observed_state import ObservedState

HEALTHY = without_budget(healthy_cluster())
STOPPED = replace(leaderless(HEALTHY), pods=())


def with_foreign(state: ObservedState, pod: str) -> ObservedState:
    return disown(add_volume(state, make_volume(pod, 0)), f"data-{pod}")


@pytest.mark.parametrize(
    "state",
    [
        with_foreign(empty(), "x-2"),
        with_foreign(want(HEALTHY, replicas=5), "x-3"),
        disown(change_stateful_set(STOPPED, "x", replicas=0), "data-x-1"),
        disown(replace(STOPPED, stateful_sets=()), "data-x-1"),
        disown(change_pod(break_pod(HEALTHY, "x-1"), "x-1", node=make_waiting("new")), "data-x-1"),
    ],
    ids=["bootstrap", "scale-up", "wake", "new StatefulSet", "new member"],
)
def test_foreign_claim_blocks_its_use(state: ObservedState) -> None:
    plan = decide(state)
    assert (plan.action, plan.reason) == (None, "NameConflict")


def test_foreign_claim_that_no_pod_needs_blocks_nothing() -> None:
    assert isinstance(decide(with_foreign(empty(), "x-3")).action, CreateBootstrapConfig)
    assert decide(with_foreign(HEALTHY, "x-3")).reason == "Reconciled"


def test_claim_is_adopted_only_if_a_current_member_runs_on_it() -> None:
    state = disown(HEALTHY, "data-x-1")
    assert decide(state).action == AdoptVolume("data-x-1", "uid-data-x-1")
    clone = change_node(state, "x-1", member_id=1)
    assert decide(clone).action is None


def test_unlabeled_claims_do_not_count_as_lost_volumes() -> None:
    assert not majority_is_lost(Facts(disown(disown(STOPPED, "data-x-0"), "data-x-1")))


def test_log_volume_beside_a_foreign_claim_is_not_replaced() -> None:
    state = add_volume(want(HEALTHY, replicas=5), make_volume("x-3", 9))
    state = add_pod(with_logs(state), make_pod("x-3", make_node(9)))
    assert wipe_removed(Facts(state)) is not None
    assert wipe_removed(Facts(disown(state, "data-x-3"))) is None


def test_stateful_set_that_mounts_a_foreign_claim_does_not_delete_its_claims() -> None:
    state = change_stateful_set(want(STOPPED, delete_volumes=True), "x", deletes_volumes=True)
    assert decide(disown(state, "data-x-1")).action == RetainVolumes("x", "rv-x")
    assert decide(with_foreign(state, "x-3")).action is None


def test_foreign_claim_in_one_zone_does_not_keep_the_others_down() -> None:
    state = replace(leaderless(healthy_cluster(zones=("a", "b", "c"))), pods=())
    state = disown(state, "data-x-a-0")
    asleep = tuple(replace(one, replicas=0) for one in state.stateful_sets)
    for stateful_sets in (asleep, ()):
        assert decide(replace(state, stateful_sets=stateful_sets)).target == "x-b"
