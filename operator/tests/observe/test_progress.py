"""Tests that the operator waits for a member as long as it advances.

See docs/design/storage.md#long-work-has-no-deadline.
"""

from dataclasses import replace

import pytest
from tests.clients.responses import node_with
from tests.decide.states import (
    LONG_AGO,
    NOW,
    add_member,
    add_pod,
    change_node,
    change_pod,
    healthy_cluster,
    leaderless,
    make_member,
    make_pod,
    make_waiting,
    want,
)
from tests.decide.states import decide_after_budget as decide
from tests.flow.test_flow import KEY, STEPS_MAX, World, world

from raftkeeper_operator.observe.workloads import read_pod, with_progress_time
from raftkeeper_operator.report.cluster_conditions import LEARNER_STALLED_MS, evaluate_cluster

__all__ = ["world"]

WORK = "loading the snapshot (42%)"


@pytest.mark.parametrize(
    ("responds", "restarts", "expected_ms"), [(True, 0, 95), (False, 0, 50), (True, 1, 50)]
)
def test_progress_survives_a_missed_status_and_ends_with_a_restart(
    responds: bool, restarts: int, expected_ms: int
) -> None:
    node = node_with(progress={"work": WORK, "idle_ms": 5})
    container = {"name": "raftkeeper", "restartCount": restarts}
    body = {"metadata": {"name": "x-0"}, "status": {"containerStatuses": [container]}}
    pod = read_pod(body, {}, node if responds else None)
    assert with_progress_time(pod, known_ms=50, now_ms=100).progressed_ms == expected_ms


def test_idle_node_does_not_undo_the_progress_of_being_added() -> None:
    pod = make_pod("x-3", node_with(progress={"work": "", "idle_ms": 90}))
    assert with_progress_time(pod, known_ms=100, now_ms=100).progressed_ms == 100


@pytest.mark.parametrize(("was_asleep", "phase"), [(False, "Repairing"), (True, "Waking")])
def test_quorum_is_not_lost_while_a_member_loads_its_data(was_asleep: bool, phase: str) -> None:
    state = change_node(leaderless(healthy_cluster()), "x-0", work=WORK)
    previous = replace(state.previous, leaderless_since_ms=LONG_AGO, was_asleep=was_asleep)
    stalled = replace(state, previous=previous)
    assert evaluate_cluster(stalled, decide(stalled))[0] == "QuorumLost"
    loading = change_pod(stalled, "x-0", progressed_ms=NOW)
    assert evaluate_cluster(loading, decide(loading))[0] == phase
    assert WORK in decide(loading).message


@pytest.mark.parametrize(("progressed_ms", "is_lost"), [(NOW - 1_000, False), (LONG_AGO, True)])
def test_members_have_time_for_an_election_after_a_long_load(
    progressed_ms: int, is_lost: bool
) -> None:
    state = leaderless(healthy_cluster())
    state = replace(state, previous=replace(state.previous, leaderless_since_ms=LONG_AGO))
    for pod in state.pods:
        state = change_pod(
            state, pod.name, ready=False, revision="outdated", progressed_ms=progressed_ms
        )
    plan = decide(state)
    assert (plan.reason == "ReplacingBrokenPod") == is_lost
    assert (evaluate_cluster(state, plan)[0] == "QuorumLost") == is_lost


@pytest.mark.parametrize(
    ("progressed_ms", "reason"), [(NOW, "ScalingUp"), (LONG_AGO, "LearnerStalled")]
)
def test_learner_is_stalled_only_without_progress(progressed_ms: int, reason: str) -> None:
    pod = replace(make_pod("x-3", make_waiting("life-4")), progressed_ms=progressed_ms)
    state = add_pod(want(healthy_cluster(), replicas=5), pod)
    state = add_member(state, make_member(4, "x-3", "learner", caught_up=False))
    _, verdicts = evaluate_cluster(state, decide(state))
    assert [found for kind, _, found, _ in verdicts if kind == "SizeAligned"] == [reason]


async def test_deadline_of_a_learner_counts_from_when_it_was_added(
    world: World,
) -> None:
    await world.settle("")
    world.want(replicas=5)
    reconcile = world.start("")
    for _ in range(STEPS_MAX):
        await reconcile(KEY)
        if world.plan()["reason"] == "AddingLearner":
            break
        await world.controllers.tick()
    world.controllers.now_ms += LEARNER_STALLED_MS
    await reconcile(KEY)
    status = world.cluster()["status"]
    assert "learner" in {member["role"] for member in status["members"]}
    assert "LearnerStalled" not in {condition["reason"] for condition in status["conditions"]}

    world.controllers.now_ms += LEARNER_STALLED_MS
    await reconcile(KEY)
    status = world.cluster()["status"]
    assert "LearnerStalled" in {condition["reason"] for condition in status["conditions"]}
