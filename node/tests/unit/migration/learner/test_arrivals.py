"""Tests for the rule that decides whether the clients have reached the target."""

import pytest

from raftkeeper.migration.learner.arrivals import Arrivals


@pytest.mark.parametrize(
    ("elapsed_s", "awaited", "new", "expected"),
    [
        (1, 0, 0, "arrived"),
        (4.9, 20, 0, "waiting"),
        (5, 20, 0, "missing"),
        (5, 2, 0, "arrived"),
        (5, 3, 0, "missing"),
        (1, 20, 20, "waiting"),
        (5, 20, 20, "arrived"),
        (5, 20, 1, "missing"),
        (10, 0, 0, "missing"),  # they may have expired
    ],
)
def test_verdict(elapsed_s: float, awaited: int, new: int, expected: str) -> None:
    arrivals = Arrivals([10_000] * 20, 0.5)
    arrivals.update(elapsed_s, {10_000: awaited}, new)
    assert (arrivals.is_decided, arrivals.has_failed) == (
        expected != "waiting",
        expected == "missing",
    )


def test_expired_session_is_not_counted_and_does_not_lengthen_the_pause() -> None:
    arrivals = Arrivals([4000, *[40_000] * 19], 0.5)
    arrivals.update(1, {4000: 1, 40_000: 1}, 0)
    arrivals.update(20, {40_000: 1}, 0)
    assert arrivals.describe() == "18 of 20 sessions resumed, after a pause of at most 1.5 s"


def test_source_without_sessions_needs_no_wait() -> None:
    arrivals = Arrivals([], 0.5)
    assert (arrivals.is_decided, arrivals.has_failed) == (True, False)


@pytest.mark.parametrize(
    ("connections", "resumed", "has_failed"),
    [(2, 2, False), (2, 1, True), (3, 2, False), (3, 1, True), (0, 0, True), (99, 10, False)],
)
def test_sessions_of_dead_clients_are_not_expected(
    connections: int, resumed: int, has_failed: bool
) -> None:
    arrivals = Arrivals([10_000] * 10, 0.5, connections)
    arrivals.update(5, {10_000: 10 - resumed}, 0)
    assert arrivals.has_failed == has_failed
