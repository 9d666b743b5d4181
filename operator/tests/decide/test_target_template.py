"""Tests for selecting the target pod template, detecting stalls and rolling back."""

from dataclasses import replace

import pytest
from tests.decide.states import (
    LONG_AGO,
    NOW,
    add_member,
    break_pod,
    change_ensemble,
    change_node,
    change_pod,
    change_stateful_set,
    decide_when_granted,
    drop_member,
    healthy_cluster,
    leaderless,
    make_member,
    make_node,
    make_waiting,
    want,
)
from tests.decide.states import decide_after_budget as decide

from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import (
    DeletePod,
    RecordGoodRevision,
    RejectRevision,
    SetPodTemplate,
)
from raftkeeper_operator.decide.rollouts.rollback import stalled_pod
from raftkeeper_operator.decide.rollouts.target_template import record_good_revision
from raftkeeper_operator.observe.observed_state import ObservedState, Revisions


def stalled(**desired: object) -> ObservedState:
    """Return a cluster in which the first pod on revision v2 never becomes ready."""
    state = change_stateful_set(
        want(healthy_cluster(), revision="v2", **desired), "x", revision="v2"
    )
    state = replace(state, revisions=Revisions("v1", "", ("v1", "v2")))
    return break_pod(change_pod(state, "x-2", revision="v2"), "x-2", "ImagePullBackOff")


REJECTED = replace(stalled(), revisions=Revisions("v1", "v2", ("v1", "v2")))


def test_pod_templates_are_updated_before_any_restart() -> None:
    state = want(healthy_cluster(zones=("a", "b", "c")), revision="v2")
    assert decide(state).action == SetPodTemplate("x-a", "v2", "rv-x-a")
    state = change_stateful_set(state, "x-a", revision="v2")
    assert decide(state).action == SetPodTemplate("x-b", "v2", "rv-x-b")


def test_paused_upgrade_does_not_change_pod_templates() -> None:
    """The template must not change while paused, or a pod that is recreated would start on the new revision."""
    plan = decide(want(healthy_cluster(), revision="v2", strategy="Paused"))
    assert (plan.action, plan.reason) == (None, "UpgradePaused")


def test_revision_is_recorded_as_good_once_all_pods_are_healthy() -> None:
    state = replace(healthy_cluster(), revisions=Revisions())
    assert decide(state).action == RecordGoodRevision("v1", "")
    for other in (
        change_pod(state, "x-1", ready_since_ms=NOW - 1_000),
        change_pod(state, "x-1", ready=False),
        change_pod(state, "x-1", revision="v0"),
        leaderless(state),
        replace(state, pods=state.pods[:2]),
    ):
        assert decide(other).name != "RecordGoodRevision"


def test_missing_known_good_template_is_recorded_again() -> None:
    lost = replace(healthy_cluster(), revisions=Revisions("v1", resource_version="7"))
    assert decide(lost).action == RecordGoodRevision("v1", "", resource_version="7")
    assert decide(want(lost, revision="v2")).name == "SetPodTemplate"


def test_obsolete_revisions_are_pruned() -> None:
    state = replace(healthy_cluster(), revisions=Revisions("v1", "v0", ("v0", "v1")))
    assert decide(state).action == RecordGoodRevision("v1", "")
    superfluous = replace(healthy_cluster(), revisions=Revisions("v1", "", ("v0", "v1")))
    assert decide(superfluous).action == RecordGoodRevision("v1", "")


def test_revision_is_rejected_after_the_progress_deadline() -> None:
    plan = decide(stalled())
    assert plan.action == RejectRevision("v2")
    assert "ImagePullBackOff" in plan.message
    soon = change_pod(stalled(), "x-2", created_ms=NOW - 1_000, unready_since_ms=NOW - 1_000)
    assert decide(soon).reason == "WaitingForPod"


def test_revision_is_rejected_if_its_pod_runs_but_never_becomes_ready() -> None:
    state = change_pod(
        stalled(), "x-2", running=True, problem="", node=healthy_cluster().pods[2].node
    )
    state = change_node(state, "x-2", reason="it cannot read its configuration")
    plan = decide(state)
    assert plan.action == RejectRevision("v2")
    assert "it cannot read its configuration" in plan.message
    assert "did not become ready" in decide(change_node(state, "x-2", reason="")).message


def test_rollback_restarts_only_the_updated_pod() -> None:
    assert decide(REJECTED).action == SetPodTemplate("x", "v1", "rv-x")
    back = change_stateful_set(REJECTED, "x", revision="v1")
    assert decide(back).action == DeletePod("x-2", "uid-x-2")


def test_rollback_stays_in_effect_until_the_spec_changes() -> None:
    state = replace(
        want(healthy_cluster(), revision="v2"), revisions=Revisions("v1", "v2", ("v1", "v2"))
    )
    plan = decide(state)
    assert (plan.action, plan.reason) == (None, "RolledBack")
    moved = want(state, revision="v3")
    assert decide(moved).action == RecordGoodRevision("v1", "")
    forgotten = replace(moved, revisions=Revisions("v1", "", ("v1",)))
    assert decide(forgotten).action == SetPodTemplate("x", "v3", "rv-x")


def test_rollback_is_skipped_if_the_previous_template_is_missing() -> None:
    state = replace(stalled(), revisions=Revisions("v1", "v2", ("v2",)))
    plan = decide(state)
    assert (plan.action, plan.reason) == (None, "UpgradeStalled")


@pytest.mark.parametrize(
    "state",
    [
        stalled(on_failure="Pause"),
        replace(stalled(), revisions=Revisions("", "", ("v2",))),
    ],
)
def test_stalled_rollout_waits_if_rollback_is_disabled_or_impossible(state: ObservedState) -> None:
    plan = decide(state)
    assert (plan.action, plan.reason) == (None, "UpgradeStalled")


def test_joining_pod_does_not_count_against_the_progress_deadline() -> None:
    age = {"created_ms": LONG_AGO, "unready_since_ms": LONG_AGO, "runnable_since_ms": LONG_AGO}
    waiting = change_pod(stalled(), "x-2", running=True, problem="", node=make_waiting("l"), **age)
    assert decide(waiting).name != "RejectRevision"
    joined = change_pod(waiting, "x-2", node=make_node(4))
    learner = make_member(4, "x-2", "learner", caught_up=False)
    assert decide(add_member(joined, learner)).reason == "LearnerCatchingUp"
    broken = change_pod(joined, "x-2", running=False, problem="CrashLoopBackOff", node=None)
    assert decide(add_member(broken, learner)).action == RejectRevision("v2")


def test_progress_deadline_counts_from_the_last_progress() -> None:
    node = make_node(3, work="loading the snapshot (42%)")
    loading = change_pod(stalled(), "x-2", running=True, problem="", node=node)
    plan = decide(change_pod(loading, "x-2", progressed_ms=NOW - 599_000))
    assert plan.action is None
    assert "it is loading the snapshot (42%)" in plan.message
    assert decide(change_pod(loading, "x-2", progressed_ms=NOW - 600_000)).action == RejectRevision(
        "v2"
    )


def test_progress_deadline_restarts_after_an_election() -> None:
    led = change_pod(stalled(), "x-2", running=True, problem="", node=make_node(3))
    assert decide(led).action == RejectRevision("v2")
    assert decide(change_ensemble(led, leader_since_ms=NOW - 1_000)).name != "RejectRevision"


def test_pod_unready_for_unrelated_reasons_does_not_trigger_a_rollback() -> None:
    waiting = change_pod(stalled(), "x-2", running=True, node=make_waiting("life-9"))
    assert decide(waiting).name != "RejectRevision"
    running = change_pod(leaderless(stalled(), NOW), "x-2", running=True)
    assert decide(running).name != "RejectRevision"
    removed = change_pod(stalled(), "x-2", running=True, node=make_node(9))
    assert decide(removed).name != "RejectRevision"
    drained = change_pod(stalled(), "x-2", running=True, node=make_node(3, draining=True))
    assert decide(drained).name != "RejectRevision"
    good = replace(stalled(), revisions=Revisions("v2", "", ("v2",)))
    assert decide(good).name != "RejectRevision"


NO_NODE = change_pod(stalled(), "x-2", unschedulable="0/3 nodes are available", problem="")


def test_infrastructure_problem_does_not_trigger_a_rollback() -> None:
    plan = decide(NO_NODE)
    assert (plan.action, plan.reason, plan.target) == (None, "PodUnschedulable", "x-2")
    assert "0/3 nodes are available" in plan.message
    node_down = change_pod(stalled(), "x-2", start_blocker="its node n3 is not ready", running=True)
    plan = decide(node_down)
    assert (plan.action, plan.reason) == (None, "PodNotRunning")
    assert "n3 is not ready" in plan.message


def test_progress_deadline_starts_when_the_pod_can_run() -> None:
    just_now = change_pod(stalled(), "x-2", runnable_since_ms=NOW - 1_000)
    assert decide(just_now).reason == "WaitingForPod"
    expired = change_pod(stalled(), "x-2", runnable_since_ms=LONG_AGO)
    assert decide(expired).action == RejectRevision("v2")


def test_revision_with_new_scheduling_requirements_is_rejected_if_unschedulable() -> None:
    revisions = Revisions("v1", "", ("v1", "v2"), other_requirements=frozenset({"v2"}))
    plan = decide(replace(NO_NODE, revisions=revisions))
    assert plan.action == RejectRevision("v2")
    assert "unschedulable: 0/3 nodes" in plan.message
    soon = change_pod(NO_NODE, "x-2", created_ms=NOW - 1_000, unready_since_ms=NOW - 1_000)
    assert decide(replace(soon, revisions=revisions)).reason == "PodUnschedulable"


def test_corrupt_disk_of_a_non_member_does_not_stall_the_rollout() -> None:
    state = change_pod(stalled(), "x-2", running=True, problem="")
    corrupt = change_pod(
        state, "x-2", node=replace(make_node(0), state="starting", corruption="bad CRC")
    )
    pod = stalled_pod(Facts(corrupt))
    assert pod is not None
    assert pod.name == "x-2"
    assert stalled_pod(Facts(drop_member(corrupt, 3))) is None


def test_unready_learner_does_not_trigger_a_rollback_while_there_is_no_leader() -> None:
    state = leaderless(stalled())
    state = change_pod(state, "x-2", running=True, problem="", node=make_node(3))
    one = (make_member(1, "x-0"), make_member(3, "x-2", "learner"))
    previous = replace(state.previous, members=one)
    assert decide(replace(state, previous=previous)).name != "RejectRevision"


def test_revision_is_rejected_if_the_only_voter_stays_unready() -> None:
    state = change_stateful_set(
        want(leaderless(healthy_cluster(replicas=1)), revision="v2"), "x", revision="v2"
    )
    state = replace(state, revisions=Revisions("v1", "", ("v1", "v2")))
    state = change_pod(
        state,
        "x-0",
        revision="v2",
        ready=False,
        ready_since_ms=0,
        unready_since_ms=LONG_AGO,
    )
    assert decide_when_granted(state).action == RejectRevision("v2")


def test_short_delay_in_starting_a_pod_is_not_reported() -> None:
    young = {"created_ms": NOW - 5_000, "unready_since_ms": NOW - 5_000}
    state = change_pod(stalled(), "x-2", start_blocker="its node has not …", problem="", **young)
    assert decide(state).reason == "WaitingForPod"


def test_pod_that_does_not_answer_leaves_the_recorded_level_alone() -> None:
    state = replace(healthy_cluster(), revisions=Revisions("v1", "", ("v1",), good_level=2))
    for pod in state.pods:
        state = change_node(state, pod.name, feature_level=2)
    assert record_good_revision(Facts(change_pod(state, "x-1", node=None))) is None
