"""Tests for failpoints, which terminate the operator before or after a chosen action."""

import pytest

from raftkeeper_operator.act.failpoints import Failpoints
from raftkeeper_operator.app.settings import read_settings


def triggered_at(
    spec: str, *visits: tuple[str, str], annotation: str = "", honor_annotations: bool = True
) -> list[int]:
    """Check each (phase, action) pair in `visits`, and return the indexes of those that trigger a failpoint."""
    exits: list[int] = []
    now = [0]
    failpoints = Failpoints(spec, lambda: exits.append(now[0]), honor_annotations=honor_annotations)
    for number, (phase, action) in enumerate(visits):
        now[0] = number
        failpoints.check(phase, action, annotation)
    return exits


VISITS = [
    ("before", "EvictPod"),
    ("after", "EvictPod"),
    ("before", "PromoteLearner"),
    ("after", "PromoteLearner"),
]


def test_failpoint_triggers_only_at_the_named_action() -> None:
    assert triggered_at("after:PromoteLearner", *VISITS) == [3]
    assert triggered_at("before:*", *VISITS) == [0]
    assert triggered_at("after:*#2", *VISITS) == [3]
    assert triggered_at("", *VISITS) == []


def test_failpoint_annotation_triggers_only_if_it_is_valid() -> None:
    assert triggered_at("", *VISITS, annotation="before:PromoteLearner") == [2]
    assert triggered_at("", *VISITS, annotation="nonsense") == []


def test_failpoint_annotations_are_ignored_unless_enabled() -> None:
    """If annotations were always honored, anyone who can edit one cluster could crash the shared operator."""
    assert triggered_at("", *VISITS, annotation="before:*", honor_annotations=False) == []
    assert triggered_at(
        "after:EvictPod", *VISITS, annotation="before:*", honor_annotations=False
    ) == [1]
    assert not read_settings([], {}).cluster_failpoints
    environment = {"RAFTKEEPER_OPERATOR_CLUSTER_FAILPOINTS": "true"}
    assert read_settings([], environment).cluster_failpoints


def test_invalid_failpoint_flag_is_rejected() -> None:
    with pytest.raises(ValueError, match="such as after:PromoteLearner"):
        Failpoints("afterwards:PromoteLearner")
