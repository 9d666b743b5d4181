"""Tests for the rule that decides whether the clients have reached the target."""

import pytest

from raftkeeper.migration.takeover.arrivals import Arrivals


@pytest.mark.parametrize(
    ("elapsed_s", "awaited", "expected"),
    [
        (1, 0, "arrived"),
        (4.9, 20, "waiting"),
        (4.9, 1, "waiting"),
        (5, 20, "missing"),
        (5, 1, "missing"),
        (10, 0, "missing"),  # they may have expired
    ],
)
def test_verdict(elapsed_s: float, awaited: int, expected: str) -> None:
    arrivals = Arrivals([10_000] * 20, 0.5)
    arrivals.update(elapsed_s, {10_000: awaited})
    assert arrivals.is_decided == (expected != "waiting")
    assert arrivals.has_failed == (expected == "missing")


def test_expired_session_is_not_counted_and_does_not_lengthen_the_pause() -> None:
    arrivals = Arrivals([4000, *[40_000] * 19], 0.5)
    arrivals.update(1, {4000: 1, 40_000: 1})
    arrivals.update(20, {40_000: 1})
    assert arrivals.describe() == "18 of 20 sessions resumed, after a pause of at most 1.5 s"


def test_source_without_sessions_needs_no_wait() -> None:
    arrivals = Arrivals([], 0.5)
    assert (arrivals.is_decided, arrivals.has_failed) == (True, False)


@pytest.mark.parametrize(
    ("clients", "resumed", "has_failed"),
    [(2, 2, False), (2, 1, True), (3, 2, True), (9, 8, True), (0, 0, True), (99, 10, False)],
)
def test_sessions_of_dead_clients_are_not_expected(
    clients: int, resumed: int, has_failed: bool
) -> None:
    arrivals = Arrivals([10_000] * 10, 0.5, clients)
    arrivals.update(5, {10_000: 10 - resumed})
    assert arrivals.has_failed == has_failed


@pytest.mark.parametrize("imported", [0, 2])
@pytest.mark.parametrize("was_connected", [False, True])
def test_session_that_expired_during_the_cutover_is_missing_if_it_had_a_client(
    imported: int, was_connected: bool
) -> None:
    arrivals = Arrivals([10_000] * imported, 0.5, imported + was_connected, expired=1)
    assert arrivals.is_decided == (imported == 0)
    arrivals.update(1, {})
    assert arrivals.is_decided
    assert arrivals.has_failed == was_connected
    assert "1 more expired on the source" in arrivals.describe()
    assert "applications of the expired sessions" in arrivals.advise()
