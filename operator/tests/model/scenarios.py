"""Runs the model with a limited pool of nodes: node-pool upgrades, pairs of spec changes, and random seeds."""

import argparse
import sys
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass
from typing import TypeAlias

from tests.model.ensemble import InvariantViolation
from tests.model.node_pools import PoolUpgrade, pool_upgrades
from tests.model.pairs import Pair, pairs
from tests.model.run import Decide
from tests.model.scarcity import play_scarce_seed

from raftkeeper_operator.decide import rules


@dataclass(frozen=True)
class Seed:
    number: int

    def play(self, decide: Decide) -> None:
        play_scarce_seed(decide, self.number)


Scenario: TypeAlias = PoolUpgrade | Pair | Seed


def _violation(scenario: Scenario) -> str:
    try:
        scenario.play(rules.decide)
    except InvariantViolation as violation:
        return str(violation)
    return ""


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
    scenarios, failed = list(_scenarios(options)), 0
    with ProcessPoolExecutor(options.jobs) as processes:
        for scenario, text in zip(scenarios, processes.map(_violation, scenarios), strict=True):
            if text:
                # Only the first failure comes with its last events.
                print(f"{scenario}: {text.splitlines()[0] if failed else text}", flush=True)
                failed += 1
    print(f"{len(scenarios) - failed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
