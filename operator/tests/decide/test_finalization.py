"""Tests of when the operator raises the feature level."""

from dataclasses import replace

import pytest
from tests.decide.states import (
    change_ensemble,
    change_member,
    change_node,
    change_pod,
    decide_when_granted,
    healthy_cluster,
    want,
)

from raftkeeper_operator.decide.availability.version_skew import (
    hold_until_finalizable,
    why_incompatible,
)
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import FinalizeUpgrade
from raftkeeper_operator.decide.rollouts.finalization import describe_rollback, finalize_when_due
from raftkeeper_operator.decide.rollouts.rollout import roll_out
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.ensemble import Member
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
        change_ensemble(state, is_joint=True),
        replace(state, revisions=replace(state.revisions, good_level=1)),
    ):
        assert finalize_when_due(Facts(unproved)) is None


def rolling_out(version: str) -> ObservedState:
    """Return a soaking cluster whose pod template has just been set to `version`."""
    state = want(upgraded(0), revision="v2", version=version)
    return replace(
        state, stateful_sets=tuple(replace(one, revision="v2") for one in state.stateful_sets)
    )


def test_level_stays_until_the_next_release_has_run() -> None:
    assert decide_when_granted(rolling_out("0.3.0")).reason == "RestartingPod"


@pytest.mark.parametrize(
    ("version", "is_held"), [("0.3.0", True), ("0.2.1", False), ("0.1.0", False)]
)
def test_dead_observer_holds_only_the_next_minor_release(version: str, is_held: bool) -> None:
    state = rolling_out(version)
    assert state.ensemble is not None
    members = (*state.ensemble.members, Member(9, "learner", "x-observer-0.x:2888", "9" * 32))
    plan = roll_out(Facts(replace(state, ensemble=replace(state.ensemble, members=members))))
    assert plan is not None
    assert (plan.action is None) == is_held
    assert ("x-observer-0 (member 9) is unreachable" in plan.message) == is_held


def test_unreachable_member_does_not_hold_a_rollback() -> None:
    state = change_member(rolling_out("0.3.0"), 3, active=False)
    assert state.ensemble is not None
    assert hold_until_finalizable(Facts(state), state.ensemble, state.pods[0]) is not None
    rejected = replace(state, revisions=replace(state.revisions, rejected="v2"))
    assert hold_until_finalizable(Facts(rejected), state.ensemble, state.pods[0]) is None


def test_next_release_is_compatible_while_there_is_no_leader() -> None:
    state = replace(change_node(upgraded(0), "x-0", feature_level=3), ensemble=None)
    assert not why_incompatible(Facts(state), state.pods[0])


def test_level_rises_once_a_member_is_two_levels_ahead() -> None:
    action = decide(change_member(upgraded(0), 2, feature_level=3)).action
    assert isinstance(action, FinalizeUpgrade)
    assert action.level == 2
