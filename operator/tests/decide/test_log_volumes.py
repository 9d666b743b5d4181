"""Members with a separate log volume: both volumes together are the member's disk."""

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
    leaderless,
    make_log,
    make_node,
    make_stateful_set,
    make_volume,
    want,
    well,
    with_logs,
    without_budget,
)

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
from raftkeeper_operator.decide.quorum import why_lost
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import ObservedState

SLOT = Slot("x", 1)
UNREADY = {"ready": False, "ready_since_ms": 0, "unready_since_ms": NOW - 5_000}


def half_lost(new: str) -> ObservedState:
    """One of the two volumes of x-1 is new, and its node reports that they do not belong together."""
    state = change_pod(with_logs(well()), "x-1", **UNREADY)
    state = change_volume(state, f"{new}-x-1", member_id=0, cluster_id="")
    state = change_member(state, 2, active=False, caught_up=False)
    if new == "log":
        return change_node(state, "x-1", corruption="the log is missing")
    node = make_node(0, state="starting", cluster_id="", incarnation="", corruption="no identity")
    return change_pod(state, "x-1", node=node)


def test_stateful_set_begins_with_both_sizes() -> None:
    """The sizes are those of the spec."""
    state = replace(empty(log_bytes=2 * GIB), bootstrap=OPEN)
    assert decide(state).action == CreateStatefulSet("x", "", 3, "v1", GIB, 2 * GIB)


@pytest.mark.parametrize("new", ["data", "log"])
def test_half_a_disk_is_a_lost_disk(new: str) -> None:
    """The lost half cannot come back, so nobody waits: the member is removed, then both volumes and the pod."""
    assert decide(half_lost(new)).action == RemoveMember(2, 7)
    assert decide(want(half_lost(new), replace_after_ms=None)).action == RemoveMember(2, 7)
    removed = without_budget(drop_member(half_lost(new), 2))
    assert decide(removed).action == DeleteVolume("data-x-1", "uid-data-x-1")
    going = change_volume(removed, "data-x-1", terminating=True)
    assert decide(going).action == DeleteVolume("log-x-1", "uid-log-x-1")
    both = change_volume(going, "log-x-1", terminating=True)
    assert decide(both).action == DeletePod("x-1", "uid-x-1")


def test_damage_on_volumes_that_belong_together_is_waited_for() -> None:
    """A person may still repair it."""
    state = change_volume(half_lost("log"), "log-x-1", member_id=2, cluster_id="c1")
    assert decide(state).reason == "VolumeUnavailable"
    unlabelled = change_volume(half_lost("log"), "data-x-1", member_id=0)
    assert decide(unlabelled).reason == "VolumeUnavailable"


def test_half_a_disk_is_kept_while_the_rest_is_no_majority_without_it() -> None:
    """Without a healthy majority no other member could be added either."""
    state = change_member(half_lost("log"), 3, active=False, caught_up=False)
    assert (decide(state).action, decide(state).reason) == (None, "MemberDown")


def test_damaged_disk_without_a_member_is_deleted() -> None:
    """If the slot has no member, the volumes are deleted even without labels."""
    removed = without_budget(drop_member(half_lost("data"), 2))
    removed = change_volume(removed, "log-x-1", member_id=0, cluster_id="")
    assert decide(removed).action == DeleteVolume("data-x-1", "uid-data-x-1")


def test_disk_is_worth_what_the_worse_of_its_volumes_is() -> None:
    """If one volume is missing, lost or being deleted, this counts for the whole disk."""
    state = with_logs(well())
    seen = Facts(state).volume_at(SLOT)
    assert seen is not None
    assert seen.name == "data-x-1"
    for name in ("data-x-1", "log-x-1"):
        assert Facts(drop_volume(state, name)).volume_at(SLOT) is None
        for changes in ({"lost": True}, {"terminating": True}):
            worst = Facts(change_volume(state, name, **changes)).volume_at(SLOT)
            assert worst is not None
            assert worst.name == name


def test_member_without_its_log_volume_cannot_come_back() -> None:
    """The explanation of a missing leader names the lost log volume."""
    state = leaderless(drop_pod(with_logs(well()), "x-1"))
    member = state.previous.members[1]
    assert why_lost(Facts(state), member) == ""
    assert why_lost(Facts(drop_volume(state, "log-x-1")), member) == "its volume is gone"
    lost = change_volume(state, "log-x-1", lost=True)
    assert why_lost(Facts(lost), member) == "its volume log-x-1 is lost"


def test_log_volume_out_of_reach_is_given_up_too() -> None:
    """The Kubernetes node of the log volume is gone, so the data volume is of no use."""
    state = change_pod(with_logs(well()), "x-1", running=False, node=None, **UNREADY)
    state = change_member(state, 2, active=False, caught_up=False)
    state = change_pod(state, "x-1", unready_since_ms=LONG_AGO)
    assert decide(change_volume(state, "log-x-1", lost=True)).action == RemoveMember(2, 7)


def left_over() -> ObservedState:
    state = add_volume(with_logs(well()), make_volume("x-3", 4))
    return add_volume(state, make_log("x-3", 4))


def test_both_volumes_of_a_removed_member_are_retired() -> None:
    """They are retired one after the other."""
    assert decide(left_over()).action == RetireVolume("data-x-3", "uid-data-x-3")
    first = change_volume(left_over(), "data-x-3", retired_ms=NOW)
    assert decide(first).action == RetireVolume("log-x-3", "uid-log-x-3")


def test_slot_begins_anew_with_neither_volume() -> None:
    """An old log and a new data volume do not belong together."""
    state = want(left_over(), replicas=5)
    assert decide(state).action == DeleteVolume("data-x-3", "uid-data-x-3")
    state = drop_volume(state, "data-x-3")
    assert decide(state).action == DeleteVolume("log-x-3", "uid-log-x-3")
    going = change_volume(state, "log-x-3", terminating=True)
    assert decide(going).reason == "VolumeTerminating"


def test_each_volume_grows_to_its_own_size() -> None:
    """A StatefulSet is created again if one of its two sizes is too small."""
    state = want(with_logs(well()), log_bytes=2 * GIB)
    assert decide(state).action == ExpandVolume("log-x-0", "uid-log-x-0", 2 * GIB)
    stuck = change_volume(state, "log-x-0", expandable=False)
    assert "storage.log.size" in decide(stuck).message
    for pod in ("x-0", "x-1", "x-2"):
        size = {"requested_bytes": 2 * GIB, "capacity_bytes": 2 * GIB}
        state = change_volume(state, f"log-{pod}", **size)
    assert decide(state).action == OrphanStatefulSet("x", "uid-x")
    assert decide(change_stateful_set(state, "x", log_bytes=2 * GIB)).reason == "Reconciled"


def test_stateful_set_without_log_volumes_is_left_alone() -> None:
    """The spec has no log volume, so none is missing."""
    assert make_stateful_set("x", 3).log_bytes == 0
    assert decide(well()).reason == "Reconciled"
