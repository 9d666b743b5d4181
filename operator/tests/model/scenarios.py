"""Runs the model with a limited pool of nodes: outages, node-pool upgrades, sieges, pairs of spec changes, and seeds.

By default, the seeds are fixed, so the result depends only on the commit (docs/internals/releasing.md).
"""

import argparse
import sys
from collections.abc import Iterable, Iterator, Mapping
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass

from tests.model.changes_in_outages import ChangeInOutage, changes_in_outages
from tests.model.ensemble import InvariantViolation
from tests.model.last_copies import Siege, sieges
from tests.model.node_pools import PoolUpgrade, pool_upgrades
from tests.model.pairs import Pair, pairs
from tests.model.run import Decide
from tests.model.scarcity import Stall, play_scarce_seed

from raftkeeper_operator.decide import rules

FIRST_FIXED_SEED = 13_000_000
FIXED_SEEDS = 1_000


@dataclass(frozen=True)
class Seed:
    number: int

    def play(self, decide: Decide) -> None:
        play_scarce_seed(decide, self.number)


@dataclass(frozen=True)
class AcceptedFailure:
    """How a seed fails, and why the operator is not changed for it."""

    error: str
    """The start of the violation, as `describe` words it."""
    reason: str


ACCEPTED_FAILURES: Mapping[int, AcceptedFailure] = {
    13000575: AcceptedFailure(
        "stall: Stalled names no step",
        "two voters have their volumes on one node, and after a rollback to Preferred, the one that "
        "still has the anti-affinity keeps the other off it",
    ),
}
"""The seeds that must keep failing in a known way. They run with the fixed seeds, whatever their numbers."""

type Scenario = ChangeInOutage | PoolUpgrade | Siege | Pair | Seed


def describe(violation: InvariantViolation) -> str:
    """Return the first line of a violation, which says whether it is only a stall."""
    summary = str(violation).splitlines()[0]
    return f"stall: {summary}" if isinstance(violation, Stall) else summary


def judge(
    results: Iterable[tuple[Scenario, InvariantViolation | None]],
    accepted_failures: Mapping[int, AcceptedFailure],
    *,
    allows_stalls: bool = False,
) -> bool:
    """Print each violation, and return whether every scenario has passed, or failed in its accepted way.

    With `allows_stalls`, a stall is listed without failing the run.
    """
    passed = accepted = stalled = failed = 0
    for scenario, violation in results:
        expected = accepted_failures.get(scenario.number) if isinstance(scenario, Seed) else None
        outcome = describe(violation) if violation else "it passes"
        if expected is None and violation is None:
            passed += 1
        elif expected is not None and outcome.startswith(expected.error):
            print(f"{scenario} fails as accepted: {expected.reason}", flush=True)
            accepted += 1
        elif allows_stalls and isinstance(violation, Stall):
            print(f"{scenario} is listed: {outcome}", flush=True)
            stalled += 1
        else:
            expectation = f"; expected {expected.error!r} (ACCEPTED_FAILURES)" if expected else ""
            print(f"{scenario} failed: {outcome}{expectation}", flush=True)
            if violation and not failed:
                # Only the first failure comes with its last events.
                print(str(violation).partition("\n")[2], flush=True)
            failed += 1
    tolerated = f"{stalled} stalled" if allows_stalls else f"{accepted} failed as accepted"
    print(f"{passed} passed, {tolerated}, {failed} failed")
    return not failed


def _violation(scenario: Scenario) -> InvariantViolation | None:
    try:
        scenario.play(rules.decide)
    except InvariantViolation as violation:
        return violation
    return None


def _scenarios(options: argparse.Namespace) -> Iterator[Scenario]:
    if options.only in {None, "outages"}:
        yield from changes_in_outages()
    if options.only in {None, "pools"}:
        yield from pool_upgrades()
    if options.only in {None, "sieges"}:
        yield from sieges()
    if options.only in {None, "pairs"}:
        yield from pairs()
    if options.only in {None, "seeds"}:
        first = FIRST_FIXED_SEED if options.first is None else options.first
        listed = ACCEPTED_FAILURES if options.first is None else ()
        yield from map(Seed, sorted({*range(first, first + options.seeds), *listed}))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=("outages", "pools", "sieges", "pairs", "seeds"))
    parser.add_argument("--first", type=int, help="the first seed (default: the fixed seeds)")
    parser.add_argument("--seeds", type=int, default=FIXED_SEEDS, help="the number of seeds")
    parser.add_argument("--jobs", type=int, help="the number of processes (default: one per CPU)")
    parser.add_argument(
        "--allow-stalls",
        action="store_true",
        help="list stalls, and fail only for other violations",
    )
    options = parser.parse_args()
    scenarios = list(_scenarios(options))
    # A seed that is asked for by its number shows its failure.
    accepted_failures = ACCEPTED_FAILURES if options.first is None else {}
    with ProcessPoolExecutor(options.jobs) as processes:
        results = zip(scenarios, processes.map(_violation, scenarios), strict=True)
        return 0 if judge(results, accepted_failures, allows_stalls=options.allow_stalls) else 1


if __name__ == "__main__":
    sys.exit(main())
