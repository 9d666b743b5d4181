"""An unscheduled pod is created again when other members have moved, but not again and again."""

from dataclasses import replace

from tests.decide.states import (
    LONG_AGO,
    NOW,
    add_pod,
    add_volume,
    change_pod,
    change_stateful_set,
    change_volume,
    drop_member,
    make_pod,
    make_volume,
    want,
    well,
)

from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import (
    DeleteEmptyVolume,
    DeletePod,
    OrphanStatefulSet,
)
from raftkeeper_operator.decide.pods_not_running import pod_not_running
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import ObservedState

WORDS = "0/3 nodes are available: 3 node(s) didn't satisfy existing pods anti-affinity rules"


def crowded(**pod: object) -> ObservedState:
    """The spec asks for five members on three nodes. The fourth pod is one hour old and has no node."""
    waiting = make_pod(
        "x-3", None, ready=False, running=False, ready_since_ms=0, unschedulable=WORDS, **pod
    )
    state = add_volume(add_pod(want(well(), replicas=5), waiting), make_volume("x-3", 0))
    state = change_stateful_set(state, "x", replicas=4)
    for name in ("x-0", "x-1", "x-2"):
        state = change_pod(state, name, scheduled_ms=LONG_AGO - 1_000)
    return state


def test_what_would_help_is_named() -> None:
    """The message names the field of the spec, and the time of the scheduler's message, which may be old."""
    plan = decide(want(crowded(unschedulable_ms=0), requires_own_node=True))
    assert plan.action is None
    assert "placement.nodeAntiAffinity is Required" in plan.message
    assert "existing pods anti-affinity" in plan.message
    said = decide(crowded(unschedulable_ms=1_000_000_000)).message
    assert "as the scheduler said at 13:46:40 UTC" in said
    assert "nodeAntiAffinity" not in said, "it is not Required"


def test_it_is_made_anew_when_another_pod_has_got_a_node_since() -> None:
    """The other pod may have left a node that this one can use, and the scheduler does not notice that."""
    moved = change_pod(crowded(), "x-1", scheduled_ms=NOW - 1_000)
    assert decide(moved).action == DeletePod("x-3", "uid-x-3")
    assert decide(change_pod(moved, "x-3", created_ms=NOW)).action is None, "once is enough"
    assert decide(change_pod(moved, "x-3", terminating=True)).action is None


def test_a_running_cluster_grows_again_when_its_class_is_put_right() -> None:
    """The StatefulSet is created again without its pods, and then the claim with the wrong class is deleted."""
    wrong = {"unbound": True, "storage_class": "fst", "class_error": "there is no such class"}
    state = want(change_volume(crowded(), "data-x-3", **wrong), data_class="fast")
    state = replace(
        change_stateful_set(state, "x", data_class="fst"),
        volumes=tuple(v if v.unbound else replace(v, storage_class="fast") for v in state.volumes),
    )
    assert decide(state).action == OrphanStatefulSet("x", "uid-x")
    state = change_stateful_set(state, "x", data_class="fast")
    assert decide(state).action == DeleteEmptyVolume("data-x-3", "uid-data-x-3")


def test_superfluous_pod_does_not_have_to_run() -> None:
    """A pod that the spec does not ask for does not need a node."""
    extra = change_pod(well(), "x-2", unschedulable="no", ready=False, ready_since_ms=0)
    unwanted = want(drop_member(extra, 3), replicas=1)
    assert pod_not_running(Facts(unwanted)) is None
    assert pod_not_running(Facts(extra)) is not None
