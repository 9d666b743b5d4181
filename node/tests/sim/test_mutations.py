"""Tests that each injected bug is caught by the checker recorded in mutations.toml."""

import tomllib
from itertools import chain, islice

import pytest
from tests.sim.reseed import MUTATIONS_FILE, SEEDS_TRIED, candidates, search

from harness.explorer.catalog import BUGS
from harness.sim.checkers import CHECKERS
from harness.sim.mutations.core import MUTATIONS
from harness.sim.run import run_seed

CAUGHT = tomllib.loads(MUTATIONS_FILE.read_text(encoding="utf-8"))
SIMULATIONS_MAX = {"core": 2_000, "node": 500}
"""The length of the search at each level, if the recorded seed misses its bug. Either takes about five minutes."""


def test_every_mutation_has_a_seed_or_an_exhaustive_search_that_detects_it() -> None:
    assert sorted({*CAUGHT, *BUGS}) == sorted(MUTATIONS)
    assert len(MUTATIONS) >= 10


def test_every_checker_detects_at_least_one_mutation() -> None:
    """A checker that never reports a failure could be broken without anyone noticing."""
    caught = {entry["checker"] for entry in CAUGHT.values()}
    assert [checker.__name__ for checker in CHECKERS if checker.__name__ not in caught] == []


@pytest.mark.parametrize("name", sorted(CAUGHT))
@pytest.mark.slow
def test_checker_detects_its_mutation(name: str) -> None:
    assert_detected(name, CAUGHT[name]["seed"])


def test_search_continues_if_the_recorded_seed_misses_its_bug() -> None:
    name = "learner_counted_in_a_quorum"
    missing = next(
        seed for seed in range(1, SEEDS_TRIED) if run_seed(seed, mutation=name).failure is None
    )
    assert_detected(name, missing)


def assert_detected(name: str, first_seed: int) -> None:
    """Assert that the recorded checker detects an injected bug, with `first_seed` or in a bounded search."""
    checker = CAUGHT[name]["checker"]
    limit = SIMULATIONS_MAX[MUTATIONS[name].level]
    others = islice(candidates(name, range(1, SEEDS_TRIED)), limit)
    assert search(name, chain([first_seed], others), checker), (
        f"{checker} did not detect {name} with seed {first_seed}, or with up to {limit} others."
        " To search further, run `python -m tests.sim.reseed 20000` in node"
    )


def test_mutation_is_reverted_after_simulation() -> None:
    before = run_seed(1, keep="all").digest
    run_seed(1, mutation="read_without_a_quorum")
    assert run_seed(1, keep="all").digest == before
