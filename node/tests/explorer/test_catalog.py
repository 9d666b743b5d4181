"""Runs CI's exhaustive searches of the real core, and checks that the searches find the injected bugs."""

from itertools import combinations

import pytest

from harness.explorer.bounds import Goal
from harness.explorer.catalog import BUGS, SEARCHES
from harness.explorer.pairs import FEATURES
from harness.explorer.search import Search
from harness.explorer.traces import show_trace
from harness.sim.mutations.core import injected
from harness.sim.run import MUTATIONS

IN_CI = [name for name, plan in SEARCHES.items() if not plan.is_large]
STATES_MAX = 500_000
"""Several times the size of CI's largest search. It ends a search that a change to the core has made endless."""


@pytest.mark.slow
@pytest.mark.parametrize("name", IN_CI)
def test_real_core_is_safe_in_every_state(name: str) -> None:
    bounds, goals, _ = SEARCHES[name]
    result = Search(bounds).run(STATES_MAX)
    if result.failure is not None:
        pytest.fail(show_trace(bounds, result.moves, result.failure), pytrace=False)
    assert result.is_complete
    assert set(goals) <= result.reached


@pytest.mark.slow
@pytest.mark.parametrize("name", BUGS)
def test_search_finds_injected_bug(name: str) -> None:
    bounds = SEARCHES[BUGS[name].search].bounds
    with injected(MUTATIONS[name]):
        result = Search(bounds).run(STATES_MAX)
        assert result.failure is not None
        trace = show_trace(bounds, result.moves, result.failure)
    assert result.failure.checker == BUGS[name].checker, trace


def test_every_bug_in_commit_offers_and_disk_stalls_has_a_search() -> None:
    names = {
        name
        for name, mutation in MUTATIONS.items()
        if mutation.level == "core"
        and mutation.apply.__module__.endswith((".commit_offers", ".disk_stalls"))
    }
    assert names
    assert names - BUGS.keys() == set()


def test_ci_pursues_every_goal() -> None:
    assert {goal for name in IN_CI for goal in SEARCHES[name].goals} == set(Goal)


@pytest.mark.parametrize(("one", "other"), list(combinations(FEATURES, 2)))
def test_ci_has_a_search_that_reaches_each_pair_of_features(one: str, other: str) -> None:
    pair = {FEATURES[one], FEATURES[other]}
    assert any(pair <= set(SEARCHES[name].goals) for name in IN_CI)
