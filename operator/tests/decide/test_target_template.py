"""Pod templates: that of the spec, and after a failure the last good one until the spec changes."""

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
    drop_member,
    leaderless,
    make_member,
    make_node,
    make_waiting,
    want,
    well,
)

from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import (
    DeletePod,
    RecordGoodRevision,
    RejectRevision,
    SetPodTemplate,
)
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.decide.target_template import stalled_pod
from raftkeeper_operator.observe.desired_state import OnFailure, Strategy
from raftkeeper_operator.observe.observed_state import ObservedState, Revisions


def stalled(**desired: object) -> ObservedState:
    """The first pod with the template v2 does not become ready."""
    state = change_stateful_set(want(well(), revision="v2", **desired), "x", revision="v2")
    state = replace(state, revisions=Revisions("v1", "", ("v1", "v2")))
    return break_pod(change_pod(state, "x-2", revision="v2"), "x-2", "ImagePullBackOff")


REJECTED = replace(stalled(), revisions=Revisions("v1", "v2", ("v1", "v2")))


def test_new_template_goes_to_every_stateful_set_first() -> None:
    """This restarts no pod."""
    state = want(well(zones=("a", "b", "c")), revision="v2")
    assert decide(state).action == SetPodTemplate("x-a", "v2", "rv-x-a")
    state = change_stateful_set(state, "x-a", revision="v2")
    assert decide(state).action == SetPodTemplate("x-b", "v2", "rv-x-b")


def test_paused_upgrade_changes_no_template() -> None:
    """Otherwise a pod that fails would start with the new template."""
    plan = decide(want(well(), revision="v2", strategy=Strategy.PAUSED))
    assert (plan.action, plan.reason) == (None, "UpgradePaused")


def test_revision_is_good_when_all_pods_run_well_with_it() -> None:
    """All pods must be ready for minHealthySeconds, and there must be a leader."""
    state = replace(well(), revisions=Revisions())
    assert decide(state).action == RecordGoodRevision("v1", "")
    for other in (
        change_pod(state, "x-1", ready_since_ms=NOW - 1_000),
        change_pod(state, "x-1", ready=False),
        change_pod(state, "x-1", revision="v0"),
        leaderless(state),
        replace(state, pods=state.pods[:2]),
    ):
        assert decide(other).name != "RecordGoodRevision"


def test_good_revision_is_recorded_with_its_template() -> None:
    """If the record has no template for it, the template of the spec is recorded."""
    lost = replace(well(), revisions=Revisions("v1", resource_version="7"))
    assert decide(lost).action == RecordGoodRevision("v1", "", resource_version="7")
    assert decide(want(lost, revision="v2")).name == "SetPodTemplate"


def test_record_of_a_rejected_revision_goes_when_the_spec_has_moved_on() -> None:
    """Templates that are not needed any more are deleted too."""
    state = replace(well(), revisions=Revisions("v1", "v0", ("v0", "v1")))
    assert decide(state).action == RecordGoodRevision("v1", "")
    superfluous = replace(well(), revisions=Revisions("v1", "", ("v0", "v1")))
    assert decide(superfluous).action == RecordGoodRevision("v1", "")


def test_template_that_does_not_come_up_is_rejected() -> None:
    """This happens only after the deadline."""
    plan = decide(stalled())
    assert plan.action == RejectRevision("v2")
    assert "ImagePullBackOff" in plan.message
    soon = change_pod(stalled(), "x-2", created_ms=NOW - 1_000, unready_since_ms=NOW - 1_000)
    assert decide(soon).reason == "WaitingForPod"


def test_pod_that_runs_and_is_not_ready_stalls_too() -> None:
    """The message contains the node's own reason."""
    state = change_pod(stalled(), "x-2", running=True, problem="", node=well().pods[2].node)
    state = change_node(state, "x-2", reason="it cannot read its configuration")
    plan = decide(state)
    assert plan.action == RejectRevision("v2")
    assert "it cannot read its configuration" in plan.message
    assert "does not become ready" in decide(change_node(state, "x-2", reason="")).message


def test_rollback_restarts_only_what_is_broken() -> None:
    """The StatefulSets get the good template, and then the one pod with the bad template is replaced."""
    assert decide(REJECTED).action == SetPodTemplate("x", "v1", "rv-x")
    back = change_stateful_set(REJECTED, "x", revision="v1")
    assert decide(back).action == DeletePod("x-2", "uid-x-2")


def test_rollback_stays_until_the_spec_changes() -> None:
    """The rejected revision is not tried again, but another one is."""
    state = replace(want(well(), revision="v2"), revisions=Revisions("v1", "v2", ("v1", "v2")))
    plan = decide(state)
    assert (plan.action, plan.reason) == (None, "RolledBack")
    moved = want(state, revision="v3")
    assert decide(moved).action == RecordGoodRevision("v1", "")
    forgotten = replace(moved, revisions=Revisions("v1", "", ("v1",)))
    assert decide(forgotten).action == SetPodTemplate("x", "v3", "rv-x")


def test_good_revision_whose_template_is_lost_cannot_be_gone_back_to() -> None:
    """The template of the spec stays the target."""
    state = replace(stalled(), revisions=Revisions("v1", "v2", ("v2",)))
    plan = decide(state)
    assert (plan.action, plan.reason) == (None, "UpgradeStalled")


@pytest.mark.parametrize(
    "state",
    [
        stalled(on_failure=OnFailure.PAUSE),
        replace(stalled(), revisions=Revisions("", "", ("v2",))),
    ],
)
def test_stalled_rollout_waits_for_a_person(state: ObservedState) -> None:
    """A rollback is not wanted, or not possible."""
    plan = decide(state)
    assert (plan.action, plan.reason) == (None, "UpgradeStalled")


def test_time_of_an_empty_disk_does_not_count_when_it_has_become_a_learner() -> None:
    """The pod has waited for a leader for a long time, and catches up now. The template is not the reason."""
    age = {"created_ms": LONG_AGO, "unready_since_ms": LONG_AGO, "runnable_since_ms": LONG_AGO}
    waiting = change_pod(stalled(), "x-2", running=True, problem="", node=make_waiting("l"), **age)
    assert decide(waiting).name != "RejectRevision"
    joined = change_pod(waiting, "x-2", node=make_node(4))
    learner = make_member(4, "x-2", "learner", caught_up=False)
    assert decide(add_member(joined, learner)).reason == "LearnerCatchingUp"
    broken = change_pod(joined, "x-2", running=False, problem="CrashLoopBackOff", node=None)
    assert decide(add_member(broken, learner)).action == RejectRevision("v2")


def test_time_without_a_leader_does_not_count_when_there_is_one_again() -> None:
    """The members become ready some seconds later."""
    led = change_pod(stalled(), "x-2", running=True, problem="", node=make_node(3))
    assert decide(led).action == RejectRevision("v2")
    assert decide(change_ensemble(led, leader_since_ms=NOW - 1_000)).name != "RejectRevision"


def test_pods_that_nothing_is_wrong_with_do_not_stall_a_rollout() -> None:
    """Such a pod waits to be added, has no leader, is drained, or belongs to a removed member."""
    waiting = change_pod(stalled(), "x-2", running=True, node=make_waiting("life-9"))
    assert decide(waiting).name != "RejectRevision"
    running = change_pod(leaderless(stalled()), "x-2", running=True)
    assert decide(running).name != "RejectRevision"
    nobody = change_pod(stalled(), "x-2", running=True, node=make_node(9))
    assert decide(nobody).name != "RejectRevision"
    drained = change_pod(stalled(), "x-2", running=True, node=make_node(3, draining=True))
    assert decide(drained).name != "RejectRevision"
    good = replace(stalled(), revisions=Revisions("v2", "", ("v2",)))
    assert decide(good).name != "RejectRevision"


NO_NODE = change_pod(stalled(), "x-2", unschedulable="0/3 nodes are available", problem="")


def test_pod_that_no_node_takes_is_not_the_templates_fault() -> None:
    """The plan names the pod that the rollout waits for, and there is no rollback."""
    plan = decide(NO_NODE)
    assert (plan.action, plan.reason, plan.target) == (None, "PodUnschedulable", "x-2")
    assert "0/3 nodes are available" in plan.message
    node_down = change_pod(stalled(), "x-2", start_blocker="its node n3 is not ready", running=True)
    plan = decide(node_down)
    assert (plan.action, plan.reason) == (None, "PodNotRunning")
    assert "n3 is not ready" in plan.message


def test_deadline_counts_from_when_the_pod_could_run() -> None:
    """The pod got its node a second ago. The time before that is not the template's fault."""
    just_now = change_pod(stalled(), "x-2", runnable_since_ms=NOW - 1_000)
    assert decide(just_now).reason == "WaitingForPod"
    for_long = change_pod(stalled(), "x-2", runnable_since_ms=LONG_AGO)
    assert decide(for_long).action == RejectRevision("v2")


def test_template_that_asks_more_of_nodes_than_the_good_one_is_to_blame() -> None:
    """With the former template the pod would have a node, so there is a rollback."""
    revisions = Revisions("v1", "", ("v1", "v2"), other_requirements=frozenset({"v2"}))
    plan = decide(replace(NO_NODE, revisions=revisions))
    assert plan.action == RejectRevision("v2")
    assert "no node accepts it: 0/3 nodes" in plan.message
    soon = change_pod(NO_NODE, "x-2", created_ms=NOW - 1_000, unready_since_ms=NOW - 1_000)
    assert decide(replace(soon, revisions=revisions)).reason == "PodUnschedulable"


def test_damaged_disk_where_no_member_lives_is_excused() -> None:
    """It will be deleted. The damaged disk of a member may be the template's fault."""
    state = change_pod(stalled(), "x-2", running=True, problem="")
    damaged = change_pod(
        state, "x-2", node=replace(make_node(0), state="starting", corruption="rotten")
    )
    held = stalled_pod(Facts(damaged))
    assert held is not None
    assert held.name == "x-2"
    assert stalled_pod(Facts(drop_member(damaged, 3))) is None


def test_learner_without_a_leader_is_excused_as_well() -> None:
    """The only voter is another member and is down, so no pod can become ready."""
    state = leaderless(stalled())
    state = change_pod(state, "x-2", running=True, problem="", node=make_node(3))
    one = (make_member(1, "x-0"), make_member(3, "x-2", "learner"))
    previous = replace(state.previous, members=one)
    assert decide(replace(state, previous=previous)).name != "RejectRevision"


def test_only_voter_that_does_not_become_ready_is_rolled_back() -> None:
    """There is no leader because of the template, so this is no excuse."""
    state = change_stateful_set(
        want(leaderless(well(replicas=1)), revision="v2"), "x", revision="v2"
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
    assert decide(state).action == RejectRevision("v2")


def test_start_that_takes_some_seconds_is_nothing_to_tell() -> None:
    """Kubernetes needs this time to attach volumes and to set up the network."""
    young = {"created_ms": NOW - 5_000, "unready_since_ms": NOW - 5_000}
    state = change_pod(stalled(), "x-2", start_blocker="its node has not …", problem="", **young)
    assert decide(state).reason == "WaitingForPod"
