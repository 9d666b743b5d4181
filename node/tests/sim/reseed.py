"""Find simulator seeds that expose the injected bugs, and update those in mutations.toml.

Any change to timing alters the run that each seed produces. test_mutations.py then searches for another seed each time
it runs. If that makes it slow, or its search is too short, record new seeds:

    cd node && ../.venv/bin/python -m tests.sim.reseed [SEEDS_TRIED]

A new seed must trigger the same checker as the old seed. Bugs that no seed catches are listed at
the end. For each of them, find out whether the change made the bug harmless or broke the checker.
"""

import os
import re
import sys
import tomllib
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ProcessPoolExecutor, as_completed
from pathlib import Path
from typing import NamedTuple

from harness.sim.mutations.core import MUTATIONS
from harness.sim.options import Options, draw_options
from harness.sim.run import run_seed

MUTATIONS_FILE = Path(__file__).parent / "mutations.toml"
SEEDS_TRIED = 5_000
"""The default number of seeds to try per bug. Trying all of them takes about 15 minutes."""
SEEDS_PER_TASK = 100
"""The number of consecutive seeds in one worker task."""
MESSAGE_LENGTH_MAX = 100
"""The maximum length of a recorded checker message."""


def _ends_with_an_outage(options: Options) -> bool:
    return options.outages and not (options.restores or options.moves or options.incidents)


CAN_EXPOSE: dict[str, Callable[[Options], object]] = {
    "divergence_not_persisted": lambda one: one.intervals.divergence and one.intervals.crash,
    "healed_ahead_of_the_log": lambda one: one.intervals.divergence,
    "fsync_error_lost": lambda one: one.intervals.disk_error and one.disk.overlaps,
    "readable_taken_for_durable": lambda one: one.intervals.disk_error,
    "stale_block_kept": lambda one: one.disk.overlaps,
    "committed_entries_not_compared": lambda one: one.restores and not (one.moves or one.incidents),
    "terms_reused_after_a_restore": lambda one: one.restores and not (one.moves or one.incidents),
    "session_ids_counted": lambda one: one.restores and not (one.moves or one.incidents),
    "vote_ignores_lost_tail": lambda one: one.intervals.lost_tail,
    "startup_leaves_the_mark_behind": lambda one: one.intervals.lost_tail,
    "buffer_survives_a_truncation": lambda one: one.intervals.disk_stall,
    "buffered_entry_evicted": lambda one: one.intervals.disk_stall,
    "leader_offers_buffered_entries": lambda one: one.intervals.disk_stall,
    "offer_commits_buffered_entries": lambda one: one.intervals.disk_stall,
    "writes_outlive_the_lease": _ends_with_an_outage,
    "late_batches_accepted": _ends_with_an_outage,
    "level_raised_without_unreachable_members": lambda one: one.mixed_releases,
    "level_forgotten_by_a_change": lambda one: one.mixed_releases,
}
"""Bugs that few seeds catch. Skipping the seeds that lack the necessary faults shortens the search severalfold."""


class Catch(NamedTuple):
    """A simulator seed that exposes an injected bug, and the message of the checker that reported it."""

    seed: int
    message: str


def catch(name: str, seed: int, checker: str) -> Catch | None:
    """Return a `Catch` if `seed` exposes the injected bug, otherwise None.

    `checker` must fail when the bug is injected.

    Raises:
        AssertionError: The seed also fails without the injected bug, so it has found a real one.
    """
    level = MUTATIONS[name].level
    failure = run_seed(seed, level=level, mutation=name).failure
    if failure is None or failure.checker != checker:
        return None
    without_bug = run_seed(seed, level=level)
    assert without_bug.failure is None, f"without an injected bug: {without_bug.summary}"
    return Catch(seed, failure.message)


def candidates(name: str, seeds: Iterable[int]) -> Iterator[int]:
    """Yield the seeds that have the faults that the injected bug needs."""
    for seed in seeds:
        if name not in CAN_EXPOSE or CAN_EXPOSE[name](draw_options(seed)):
            yield seed


def search(name: str, seeds: Iterable[int], checker: str) -> Catch | None:
    """Return the first of `seeds` that exposes the injected bug, or None."""
    return next((found for seed in seeds if (found := catch(name, seed, checker))), None)


def rewrite(text: str, name: str, found: Catch) -> str:
    """Return the TOML text with this bug's seed and message replaced."""
    block = re.search(rf"^\[{name}\]\n(?:.+\n)*", text, flags=re.MULTILINE)
    if block is None:
        raise LookupError(f"{MUTATIONS_FILE} has no {name}")
    message = found.message[:MESSAGE_LENGTH_MAX].replace("\\", "\\\\").replace('"', '\\"')
    changed = re.sub(r"^seed = .*$", f"seed = {found.seed}", block[0], flags=re.MULTILINE)
    changed = re.sub(
        r"^message = .*$", lambda _: f'message = "{message}"', changed, flags=re.MULTILINE
    )
    return text.replace(block[0], changed)


def main() -> int:
    tried = int(sys.argv[1]) if len(sys.argv) > 1 else SEEDS_TRIED
    listed = tomllib.loads(MUTATIONS_FILE.read_text(encoding="utf-8"))
    checkers = {name: str(entry["checker"]) for name, entry in listed.items()}
    with ProcessPoolExecutor(os.cpu_count()) as pool:
        now = {
            name: pool.submit(catch, name, listed[name]["seed"], checkers[name]) for name in listed
        }
        uncaught = {name for name, future in now.items() if future.result() is None}
        for first in range(1, tried, SEEDS_PER_TASK):
            seeds = range(first, first + SEEDS_PER_TASK)
            names = {
                pool.submit(search, name, list(candidates(name, seeds)), checkers[name]): name
                for name in sorted(uncaught)
            }
            for future in as_completed(names):
                name = names[future]
                found = future.result()
                if found is not None:
                    uncaught.discard(name)
                    MUTATIONS_FILE.write_text(
                        rewrite(MUTATIONS_FILE.read_text(encoding="utf-8"), name, found),
                        encoding="utf-8",
                    )
                    print(f"{name}: seed {found.seed}: {found.message}", flush=True)
    for name in sorted(uncaught):
        print(f"{name}: none of {tried} seeds catches it", flush=True)
    return 1 if uncaught else 0


if __name__ == "__main__":
    sys.exit(main())
