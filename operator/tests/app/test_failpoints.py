"""Failpoints end the process at the named place, and nowhere else."""

import pytest

from raftkeeper_operator.app.failpoints import Failpoints
from raftkeeper_operator.app.settings import read_settings


def passes(
    everywhere: str, *visits: tuple[str, str], annotation: str = "", obeys: bool = True
) -> list[int]:
    """The numbers of the calls at which the process would have ended."""
    deaths: list[int] = []
    now = [0]
    failpoints = Failpoints(everywhere, lambda: deaths.append(now[0]), honor_annotations=obeys)
    for number, (place, action) in enumerate(visits):
        now[0] = number
        failpoints.check(place, action, annotation)
    return deaths


VISITS = [
    ("before", "EvictPod"),
    ("after", "EvictPod"),
    ("before", "PromoteLearner"),
    ("after", "PromoteLearner"),
]


def test_the_named_place_is_fatal_and_no_other() -> None:
    """A failpoint names one kind of action or any, before or after it."""
    assert passes("after:PromoteLearner", *VISITS) == [3]
    assert passes("before:*", *VISITS) == [0]
    assert passes("after:*#2", *VISITS) == [3]
    assert passes("", *VISITS) == []


def test_an_annotation_counts_for_itself() -> None:
    """The calls of an annotation are counted separately. An annotation that is no failpoint is ignored."""
    assert passes("", *VISITS, annotation="before:PromoteLearner") == [2]
    assert passes("", *VISITS, annotation="nonsense") == []


def test_an_annotation_ends_no_operator_that_was_not_told_to_obey_it() -> None:
    """Otherwise everybody who may edit one cluster could stop the operator of all."""
    assert passes("", *VISITS, annotation="before:*", obeys=False) == []
    assert passes("after:EvictPod", *VISITS, annotation="before:*", obeys=False) == [1]
    assert not read_settings([], {}).cluster_failpoints
    told = {"RAFTKEEPER_OPERATOR_CLUSTER_FAILPOINTS": "true"}
    assert read_settings([], told).cluster_failpoints


def test_a_wrong_one_on_the_command_line_is_refused() -> None:
    """Otherwise a test with a typing error would wait for ever."""
    with pytest.raises(ValueError, match="write after:PromoteLearner"):
        Failpoints("afterwards:PromoteLearner")
