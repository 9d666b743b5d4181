"""The simulator's command line: `python -m harness.sim`.

    --seeds 10000 --jobs 2        run ten thousand simulations in two processes
    --seed 4711 --trace t.txt     run one, print its options and save its full trace
    --mutation NAME               inject a bug, to verify that it is caught
    --level core|node|both        simulate only the core and storage, or full nodes with clients (slower)

Exit codes: 0 success, 2 usage error, 10 crash, 11 safety violation, 12 no progress. If simulations fail in
different ways, the most severe failure sets the code: safety violation, then crash, then no progress.
"""

import argparse
import sys
import time
from collections import Counter
from collections.abc import Generator, Iterable
from contextlib import closing
from multiprocessing import get_context
from pathlib import Path

from harness.sim.failure import Kind
from harness.sim.mutations.core import MUTATIONS
from harness.sim.run import LEVELS, Job, Outcome, run_job, run_seed

FAILURES_MAX = 20
"""The number of failures after which a run stops, unless --keep-going is given."""
PROGRESS_S = 20.0
_SEVERITY = (Kind.SAFETY, Kind.CRASH, Kind.LIVENESS)


def main(arguments: list[str] | None = None) -> int:
    """Run the simulator and return the exit code."""
    options = _parse(arguments)
    if options.mutations:
        for mutation in MUTATIONS.values():
            print(f"{mutation.name:<32} {mutation.level:<5} {mutation.description}")
        return 0
    if options.seed is not None:
        return _run_single(options)
    levels = LEVELS if options.level == "both" else (options.level,)
    seeds = range(options.first, options.first + options.seeds)
    # Alternate between core-only and full-node simulations, so that an interrupted run has covered
    # both.
    jobs = [(seed, levels[seed % len(levels)], options.mutation) for seed in seeds]
    started = time.monotonic()
    failures = _run_many(jobs, options.jobs, options.keep_going)
    print(
        f"{len(jobs)} seeds requested, {len(failures)} failed, {time.monotonic() - started:.0f} s"
    )
    return _exit_code(failures)


def _parse(arguments: list[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m harness.sim",
        description="Run deterministic simulations of an ensemble under random faults.",
    )
    parser.add_argument(
        "--seeds", type=int, default=300, help="number of seeds to run (default: 300)"
    )
    parser.add_argument("--first", type=int, default=1, help="first seed to run (default: 1)")
    parser.add_argument("--seed", type=int, help="run only this seed, and print its options")
    parser.add_argument("--trace", type=Path, help="with --seed, write the full trace to this file")
    parser.add_argument(
        "--jobs", type=int, default=1, help="number of worker processes (default: 1)"
    )
    parser.add_argument("--level", choices=(*LEVELS, "both"), default="both")
    parser.add_argument("--mutation", choices=sorted(MUTATIONS), default="", metavar="NAME")
    parser.add_argument(
        "--mutations", action="store_true", help="list the bugs that can be injected"
    )
    parser.add_argument(
        "--keep-going", action="store_true", help=f"continue after {FAILURES_MAX} failures"
    )
    options = parser.parse_args(arguments)
    if options.seed is not None and options.level == "both":
        options.level = LEVELS[options.seed % len(LEVELS)]
    return options


def _run_single(options: argparse.Namespace) -> int:
    keep = "all" if options.trace else "last"
    outcome = run_seed(options.seed, level=options.level, mutation=options.mutation, keep=keep)
    print("\n".join(outcome.options))
    if options.trace:
        options.trace.write_text("\n".join(outcome.lines) + "\n", encoding="utf-8")
        print(f"trace of {len(outcome.lines)} lines in {options.trace}, sha256 {outcome.digest}")
    else:
        print("\n".join(outcome.lines))
    print(f"{outcome.summary}; {outcome.simulated_ms} ms simulated in {outcome.took_s:.2f} s")
    return _exit_code([outcome] if outcome.failure else [])


def _run_many(jobs: list[Job], processes: int, keep_going: bool) -> list[Outcome]:
    """Run the jobs and return the outcomes that failed."""
    failures: list[Outcome] = []
    counts: Counter[str] = Counter()
    done, reported_at = 0, time.monotonic()
    with closing(_outcomes(jobs, processes)) as outcomes:
        for outcome in outcomes:
            done += 1
            counts.update(outcome.counts)
            if outcome.failure is not None:
                failures.append(outcome)
                _report_failure(outcome)
                if len(failures) >= FAILURES_MAX and not keep_going:
                    print(f"stopped after {FAILURES_MAX} failures")
                    break
            if time.monotonic() - reported_at > PROGRESS_S:
                reported_at = time.monotonic()
                print(f"  {done} of {len(jobs)}, {len(failures)} failed", flush=True)
    events = ["becomes", "crashes", "wiped", "partition", "stalls", "disk full", "bit rot"]
    events += ["rejects data", "changes", "transfers", "restores", "raises", "loses buffer"]
    print("totals: " + ", ".join(f"{event} {counts[event]}" for event in events))
    return failures


def _outcomes(jobs: Iterable[Job], processes: int) -> Generator[Outcome]:
    if processes <= 1:
        yield from map(run_job, jobs)
        return
    with get_context("spawn").Pool(processes) as pool:
        yield from pool.imap_unordered(run_job, jobs, chunksize=4)


def _report_failure(outcome: Outcome) -> None:
    print(outcome.summary)
    print(
        f"  reproduce with: python -m harness.sim --seed {outcome.seed} --level {outcome.level}"
        " --trace trace.txt",
        flush=True,
    )


def _exit_code(failures: list[Outcome]) -> int:
    kinds = {outcome.failure.kind for outcome in failures if outcome.failure is not None}
    return next((int(kind) for kind in _SEVERITY if kind in kinds), 0)


if __name__ == "__main__":
    sys.exit(main())
