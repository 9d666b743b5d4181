"""Runs the model with a limited pool of nodes: node-pool upgrades, pairs of spec changes, and random seeds."""

import argparse
import sys
from collections.abc import Iterable, Iterator
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass
from typing import TypeAlias

from tests.model.ensemble import InvariantViolation
from tests.model.node_pools import PoolUpgrade, pool_upgrades
from tests.model.pairs import Pair, pairs
from tests.model.run import Decide
from tests.model.scarcity import Stall, play_scarce_seed

from raftkeeper_operator.decide import rules

STALLED_PERCENT_MAX = 1
"""The share of the seeds that may stall. About 0.3% do, after several overlapping events."""


@dataclass(frozen=True)
class Seed:
    number: int

    def play(self, decide: Decide) -> None:
        play_scarce_seed(decide, self.number)


Scenario: TypeAlias = PoolUpgrade | Pair | Seed


def judge(results: Iterable[tuple[Scenario, InvariantViolation | None]]) -> bool:
    """Print each violation, and return whether the run passes. Only the stalls of a few seeds are tolerated."""
    seeds = passed = failed = 0
    stalls = []
    for scenario, violation in results:
        seeds += isinstance(scenario, Seed)
        if violation is None:
            passed += 1
            continue
        summary = str(violation).splitlines()[0]
        if isinstance(scenario, Seed) and isinstance(violation, Stall):
            print(f"{scenario} stalled: {summary}", flush=True)
            stalls.append(f"{scenario}: {violation}")
        else:
            # Only the first failure comes with its last events.
            print(f"{scenario} failed: {summary if failed else violation}", flush=True)
            failed += 1
    stalls_max = seeds * STALLED_PERCENT_MAX // 100
    if len(stalls) > stalls_max:
        print(f"Too many seeds stalled. The first was {stalls[0]}")
    print(f"{passed} passed, {len(stalls)} stalled (at most {stalls_max} may), {failed} failed")
    return not failed and len(stalls) <= stalls_max


def _violation(scenario: Scenario) -> InvariantViolation | None:
    try:
        scenario.play(rules.decide)
    except InvariantViolation as violation:
        return violation
    return None


def _scenarios(options: argparse.Namespace) -> Iterator[Scenario]:
    if options.only in {None, "pools"}:
        yield from pool_upgrades()
    if options.only in {None, "pairs"}:
        yield from pairs()
    if options.only in {None, "seeds"}:
        yield from map(Seed, range(options.first, options.first + options.seeds))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=("pools", "pairs", "seeds"))
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    parser.add_argument("--seeds", type=int, default=1_000, help="the number of seeds")
    parser.add_argument("--jobs", type=int, help="the number of processes (default: one per CPU)")
    options = parser.parse_args()
    scenarios = list(_scenarios(options))
    with ProcessPoolExecutor(options.jobs) as processes:
        results = zip(scenarios, processes.map(_violation, scenarios), strict=True)
        return 0 if judge(results) else 1


if __name__ == "__main__":
    sys.exit(main())
