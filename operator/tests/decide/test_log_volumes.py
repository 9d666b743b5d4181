"""Tests for members that have a separate log volume."""

from dataclasses import replace

import pytest
from tests.decide.states import (
    GIB,
    LONG_AGO,
    NOW,
    OPEN,
    add_volume,
    change_member,
    change_node,
    change_pod,
    change_stateful_set,
    change_volume,
    drop_member,
    drop_pod,
    drop_volume,
    empty,
    healthy_cluster,
    leaderless,
    make_log,
    make_node,
    make_stateful_set,
    make_volume,
    want,
    with_logs,
    without_budget,
)

from raftkeeper_operator.decide.availability.quorum import why_lost
from raftkeeper_operator.decide.facts import Facts, Slot
from raftkeeper_operator.decide.plan import (
    CreateStatefulSet,
    DeletePod,
    DeleteVolume,
    ExpandVolume,
    OrphanStatefulSet,
    RemoveMember,
    RetireVolume,
)
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import ObservedState

SLOT = Slot("x", 1)
UNREADY = {"ready": False, "ready_since_ms": 0, "unready_since_ms": NOW - 5_000}


def half_lost(new: str) -> ObservedState:
    """Return a cluster in which x-1 reports corruption because one of its two volumes was replaced.

    `new` names the replaced volume: `data` or `log`.
    """
    state = change_pod(with_logs(healthy_cluster()), "x-1", **UNREADY)
    state = change_volume(state, f"{new}-x-1", member_id=0, cluster_id="")
    state = change_member(state, 2, active=False, caught_up=False)
    if new == "log":
        return change_node(state, "x-1", corruption="the log is missing")
    node = make_node(0, state="starting", cluster_id="", incarnation="", corruption="no identity")
    return change_pod(state, "x-1", node=node)


def test_stateful_set_is_created_with_both_volume_sizes() -> None:
    state = replace(empty(log_bytes=2 * GIB), bootstrap=OPEN)
    assert decide(state).action == CreateStatefulSet("x", "", 3, "v1", GIB, 2 * GIB)


@pytest.mark.parametrize("new", ["data", "log"])
def test_member_is_replaced_after_losing_either_volume(new: str) -> None:
    assert decide(half_lost(new)).action == RemoveMember(2, 7)
    assert decide(want(half_lost(new), replace_after_ms=None)).action == RemoveMember(2, 7)
    removed = without_budget(drop_member(half_lost(new), 2))
    assert decide(removed).action == DeleteVolume("data-x-1", "uid-data-x-1")
    terminating = change_volume(removed, "data-x-1", terminating=True)
    assert decide(terminating).action == DeleteVolume("log-x-1", "uid-log-x-1")
    both = change_volume(terminating, "log-x-1", terminating=True)
    assert decide(both).action == DeletePod("x-1", "uid-x-1")


def test_corrupt_member_is_kept_if_no_volume_is_known_to_be_replaced() -> None:
    state = change_volume(half_lost("log"), "log-x-1", member_id=2, cluster_id="c1")
    assert decide(state).reason == "VolumeUnavailable"
    unlabeled = change_volume(half_lost("log"), "data-x-1", member_id=0)
    assert decide(unlabeled).reason == "VolumeUnavailable"


def test_member_replacement_requires_a_healthy_majority() -> None:
    state = change_member(half_lost("log"), 3, active=False, caught_up=False)
    assert (decide(state).action, decide(state).reason) == (None, "DisruptionBlocked")


def test_leftover_volume_of_a_removed_corrupt_member_is_deleted() -> None:
    removed = without_budget(drop_member(half_lost("data"), 2))
    removed = change_volume(removed, "log-x-1", member_id=0, cluster_id="")
    assert decide(removed).action == DeleteVolume("data-x-1", "uid-data-x-1")


def test_volume_lookup_returns_the_less_healthy_of_the_data_and_log_volumes() -> None:
    state = with_logs(healthy_cluster())
    volume = Facts(state).volume_at(SLOT)
    assert volume is not None
    assert volume.name == "data-x-1"
    for name in ("data-x-1", "log-x-1"):
        assert Facts(drop_volume(state, name)).volume_at(SLOT) is None
        for changes in ({"lost": True}, {"terminating": True}):
            worst = Facts(change_volume(state, name, **changes)).volume_at(SLOT)
            assert worst is not None
            assert worst.name == name


def test_member_without_its_log_volume_is_considered_lost() -> None:
    state = leaderless(drop_pod(with_logs(healthy_cluster()), "x-1"))
    member = state.previous.members[1]
    assert why_lost(Facts(state), member) == ""
    assert why_lost(Facts(drop_volume(state, "log-x-1")), member) == "its volume is missing"
    lost = change_volume(state, "log-x-1", lost=True)
    assert why_lost(Facts(lost), member) == "its volume log-x-1 is lost"


def test_member_with_a_lost_log_volume_is_removed() -> None:
    state = change_pod(with_logs(healthy_cluster()), "x-1", running=False, node=None, **UNREADY)
    state = change_member(state, 2, active=False, caught_up=False)
    state = change_pod(state, "x-1", unready_since_ms=LONG_AGO)
    assert decide(change_volume(state, "log-x-1", lost=True)).action == RemoveMember(2, 7)


def with_leftover_volumes() -> ObservedState:
    state = add_volume(with_logs(healthy_cluster()), make_volume("x-3", 4))
    return add_volume(state, make_log("x-3", 4))


def test_both_volumes_of_a_removed_member_are_retired() -> None:
    assert decide(with_leftover_volumes()).action == RetireVolume("data-x-3", "uid-data-x-3")
    first = change_volume(with_leftover_volumes(), "data-x-3", retired_ms=NOW)
    assert decide(first).action == RetireVolume("log-x-3", "uid-log-x-3")


def test_reusing_a_pod_ordinal_deletes_both_old_volumes() -> None:
    state = want(with_leftover_volumes(), replicas=5)
    assert decide(state).action == DeleteVolume("data-x-3", "uid-data-x-3")
    state = drop_volume(state, "data-x-3")
    assert decide(state).action == DeleteVolume("log-x-3", "uid-log-x-3")
    terminating = change_volume(state, "log-x-3", terminating=True)
    assert decide(terminating).reason == "VolumeTerminating"


def test_log_volumes_are_expanded_independently_of_data_volumes() -> None:
    state = want(with_logs(healthy_cluster()), log_bytes=2 * GIB)
    assert decide(state).action == ExpandVolume("log-x-0", "uid-log-x-0", 2 * GIB)
    stuck = change_volume(state, "log-x-0", expandable=False)
    assert "storage.log.size" in decide(stuck).message
    for pod in ("x-0", "x-1", "x-2"):
        size = {"requested_bytes": 2 * GIB, "capacity_bytes": 2 * GIB}
        state = change_volume(state, f"log-{pod}", **size)
    assert decide(state).action == OrphanStatefulSet("x", "uid-x")
    assert decide(change_stateful_set(state, "x", log_bytes=2 * GIB)).reason == "Reconciled"


def test_cluster_without_log_volumes_needs_no_action() -> None:
    assert make_stateful_set("x", 3).log_bytes == 0
    assert decide(healthy_cluster()).reason == "Reconciled"
