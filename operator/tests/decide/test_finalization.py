"""Tests of when the operator raises the feature level."""

from dataclasses import replace

import pytest
from tests.decide.states import change_member, change_node, change_pod, healthy_cluster, want

from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.finalization import describe_rollback, finalize_when_due
from raftkeeper_operator.decide.plan import FinalizeUpgrade
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import ObservedState, Revisions

DAY_MS = 86_400_000


def upgraded(soaked_ms: int, in_use: int = 1) -> ObservedState:
    """Return a cluster whose members have all supported level 2 for `soaked_ms`."""
    state = healthy_cluster()
    for number, pod in enumerate(state.pods, 1):
        state = change_node(
            state, pod.name, version="0.2.0", feature_level=2, ensemble_feature_level=in_use
        )
        state = change_member(state, number, feature_level=2)
    return replace(
        state,
        now_ms=state.now_ms + soaked_ms,
        previous=replace(state.previous, soaking_since_ms=state.now_ms),
        revisions=Revisions("v1", "", ("v1",), good_level=2),
    )


def test_level_rises_after_a_day() -> None:
    assert decide(upgraded(DAY_MS - 1)).action is None
    action = decide(upgraded(DAY_MS)).action
    assert isinstance(action, FinalizeUpgrade)
    assert action.level == 2


def test_status_says_whether_a_rollback_is_possible() -> None:
    assert describe_rollback(Facts(upgraded(0))) == "Possible"
    assert describe_rollback(Facts(upgraded(0, in_use=2))) == "SameFeatureLevelOnly"


def test_level_stays_unless_the_release_has_proved_itself() -> None:
    state = upgraded(DAY_MS)
    for unproved in (
        want(state, soak_period_ms=None),
        want(state, revision="v0", version="0.1.0"),
        change_pod(state, state.pods[1].name, ready_since_ms=state.now_ms - 60_000),
        change_pod(state, state.pods[1].name, ready=False),
        change_member(state, 2, feature_level=1),
        change_member(state, 2, active=False),
        replace(state, revisions=replace(state.revisions, good_level=1)),
    ):
        assert finalize_when_due(Facts(unproved)) is None


@pytest.mark.parametrize(
    ("version", "needs_level"), [("0.3.0", True), ("0.2.1", False), ("0.1.0", False)]
)
def test_level_rises_before_the_next_minor_release(version: str, needs_level: bool) -> None:
    state = want(upgraded(0), revision="v2", version=version)
    assert finalize_when_due(Facts(state)) is None, "the rollout may still be paused or queued"
    started = replace(
        state, stateful_sets=tuple(replace(one, revision="v2") for one in state.stateful_sets)
    )
    assert isinstance(decide(started).action, FinalizeUpgrade) == needs_level


def test_level_rises_if_an_image_without_a_version_is_two_levels_ahead() -> None:
    action = decide(change_member(upgraded(0), 2, feature_level=3)).action
    assert isinstance(action, FinalizeUpgrade)
    assert action.level == 2
