"""Tests for version and feature level compatibility during upgrades."""

from dataclasses import replace

import pytest
from tests.decide.states import (
    NOW,
    add_pod,
    break_pod,
    change_member,
    change_node,
    change_pod,
    change_stateful_set,
    decide_when_granted,
    healthy_cluster,
    leaderless,
    make_pod,
    make_waiting,
    want,
)
from tests.decide.states import decide_after_budget as decide

from raftkeeper_operator.decide.availability.version_skew import level_in_use
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import (
    EvictPod,
    RecordGoodRevision,
    RejectRevision,
    SetPodTemplate,
)
from raftkeeper_operator.observe.observed_state import ObservedState, Revisions


def running(version: str, level: int = 1) -> ObservedState:
    """Return a three-member cluster that runs `version` and whose spec asks for revision v2."""
    revisions = Revisions("v1", "", ("v1", "v2"), good_level=level)
    state = replace(want(healthy_cluster(), revision="v2"), revisions=revisions)
    for pod in state.pods:
        state = change_node(
            state, pod.name, version=version, feature_level=level, ensemble_feature_level=level
        )
    return state


def first_pod_updated(level: int, others: int = 1, **desired: object) -> ObservedState:
    """Return a cluster with one upgraded pod.

    The upgraded pod supports feature level `level`, and has not contacted its peers yet. The other pods support
    level `others`.
    """
    state = change_stateful_set(want(running("1.1.0", others), **desired), "x", revision="v2")
    state = change_pod(state, "x-2", revision="v2")
    return change_node(state, "x-2", feature_level=level, ensemble_feature_level=0)


@pytest.mark.parametrize(
    ("current", "wanted", "rejected"),
    [
        ("1.1.0", "1.2.0", False),
        ("1.1.0", "1.1.9", False),
        ("1.2.0", "1.1.0", False),
        ("1.9.0", "2.0.0", False),
        ("1.1.0", "1.3.0", True),
        ("1.3.0", "1.1.0", True),
        ("1.1.0", "3.0.0", True),
        ("1.1.0", "", False),
        ("", "1.3.0", False),
    ],
)
def test_upgrade_is_limited_to_one_minor_version(current: str, wanted: str, rejected: bool) -> None:
    state = want(running(current), version=wanted)
    plan = decide(state)
    if not rejected:
        assert plan.action == SetPodTemplate("x", "v2", "rv-x")
        return
    assert (plan.action, plan.reason, plan.target) == (None, "VersionSkew", "x-0")
    assert f"runs version {current}" in plan.message
    plan = decide(change_stateful_set(state, "x", revision="v2"))
    assert (plan.action, plan.reason) == (None, "VersionSkew")


def test_rollback_skips_the_version_check() -> None:
    state = want(running("1.1.0"), version="1.9.0")
    state = change_stateful_set(state, "x", revision="v2")
    state = replace(state, revisions=Revisions("v1", "v2", ("v1", "v2")))
    assert decide(state).action == SetPodTemplate("x", "v1", "rv-x")


@pytest.mark.parametrize(
    ("level", "others", "words"),
    [
        (3, 1, "its feature level is 3, but that of x-0 is 1"),
        (1, 2, "it supports only feature level 1, but level 2 is active"),
    ],
)
def test_incompatible_feature_level_rolls_back_immediately(
    level: int, others: int, words: str
) -> None:
    plan = decide(first_pod_updated(level, others))
    assert plan.action == RejectRevision("v2")
    assert isinstance(plan.action, RejectRevision)
    assert words in plan.action.why
    assert words in plan.message


def test_incompatible_feature_level_rolls_back_immediately_without_a_leader() -> None:
    state = leaderless(first_pod_updated(1, others=2), NOW)
    for pod in state.pods:
        state = change_pod(state, pod.name, ready=False, unready_since_ms=NOW)
    assert decide(state).action == RejectRevision("v2")


def test_on_failure_pause_prevents_a_feature_level_rollback() -> None:
    plan = decide(first_pod_updated(1, 2, on_failure="Pause"))
    assert (plan.action, plan.reason) == (None, "VersionSkew")


def test_rollout_requires_the_new_pod_to_support_the_active_feature_level() -> None:
    assert decide_when_granted(first_pod_updated(2)).action == EvictPod("x-1", "uid-x-1")
    assert (
        decide_when_granted(change_node(first_pod_updated(1, 2), "x-1", feature_level=1)).name
        == "RejectRevision"
    )
    mixed = change_node(first_pod_updated(1, 2), "x-1", feature_level=1)
    for pod in ("x-0", "x-1"):
        mixed = change_node(mixed, pod, ensemble_feature_level=1)
    assert decide_when_granted(mixed).action == EvictPod("x-1", "uid-x-1")


def test_active_feature_level_is_the_highest_ever_reported() -> None:
    state = first_pod_updated(1, 2)
    assert level_in_use(Facts(state), excluding="x-2") == 2
    assert level_in_use(Facts(change_pod(state, "x-1", node=None)), excluding="x-2") == 2
    for pod in ("x-0", "x-1"):
        state = change_node(state, pod, ensemble_feature_level=1)
    assert level_in_use(Facts(state)) == 1
    unreachable = change_pod(change_pod(state, "x-0", node=None), "x-1", node=None)
    previous = replace(unreachable.previous, feature_level=2)
    assert level_in_use(Facts(replace(unreachable, previous=previous)), excluding="x-2") == 2


def test_downgrade_is_allowed_until_the_feature_level_is_raised() -> None:
    state = first_pod_updated(1, 2)
    for pod in ("x-0", "x-1"):
        state = change_node(state, pod, ensemble_feature_level=1)
    assert decide_when_granted(state).action == EvictPod("x-1", "uid-x-1")


def test_rollback_below_the_active_feature_level_is_blocked() -> None:
    state = first_pod_updated(2, 2)
    for pod in ("x-0", "x-1"):
        state = change_pod(state, pod, revision="v2")
    state = break_pod(state, "x-2")
    revisions = Revisions("v1", "", ("v1", "v2"), good_level=1)
    plan = decide(replace(state, revisions=revisions))
    assert (plan.action, plan.reason) == (None, "UpgradeStalled")
    assert "supports feature level 1 while level 2 is active" in plan.message


def test_feature_level_of_the_known_good_revision_is_recorded() -> None:
    state = replace(want(running("1.1.0", 2), revision="v1"), revisions=Revisions("v1"))
    assert decide(state).action == RecordGoodRevision("v1", "", 2)


def test_rollback_message_includes_the_reason() -> None:
    revisions = Revisions("v1", "v2", ("v1", "v2"), good_level=1, why_rejected="x-2: no such image")
    plan = decide(replace(running("1.1.0"), revisions=revisions))
    assert plan.reason == "RolledBack"
    assert "(x-2: no such image)" in plan.message


def test_incompatible_pod_is_not_added_as_a_learner() -> None:
    state = want(
        change_stateful_set(running("1.1.0", 2), "x", replicas=5), replicas=5, revision="v1"
    )
    state = add_pod(state, make_pod("x-3", make_waiting("life-9"), ready=False))
    state = add_pod(state, make_pod("x-4", make_waiting("life-10"), ready=False))
    state = replace(state, revisions=Revisions("v1", "", ("v1",), good_level=2))
    plan = decide(change_node(state, "x-3", feature_level=1))
    assert (plan.action, plan.reason, plan.target) == (None, "VersionSkew", "x-3")
    assert decide(change_node(state, "x-3", feature_level=2)).name == "AddLearner"


def test_feature_level_check_uses_the_recorded_level_without_a_leader() -> None:
    state = leaderless(first_pod_updated(4), NOW)
    for pod in ("x-0", "x-1"):
        state = change_node(state, pod, ensemble_feature_level=0)
    assert decide(state).name != "RejectRevision"
    known = replace(state.previous, feature_level=1)
    plan = decide(replace(state, previous=known))
    assert plan.action == RejectRevision("v2")
    assert "the active level is 1" in plan.message


def test_incompatible_pod_on_the_old_revision_does_not_cause_a_rollback() -> None:
    state = change_pod(first_pod_updated(1, 1), "x-0", revision="v2")
    state = change_node(state, "x-1", feature_level=4, ensemble_feature_level=0)
    state = change_member(state, 2, active=False, caught_up=False)
    assert decide(state).name != "RejectRevision"
