"""The command line of the exhaustive search: `python -m harness.explorer`.

    (no arguments)                    run the searches of CI
    --large                           run those of the release check
    NAME… --set writes=2              run these searches, here with another bound
    --mutation NAME --trace t.txt     inject a bug, and save the scenario that shows it

Exit codes: 0 if every search was complete, safe and reached its goals, 1 if not, and 2 for a usage error.
"""

import argparse
import ast
import dataclasses
import sys
import textwrap
from pathlib import Path
from typing import Any

from harness.explorer.bounds import Bounds
from harness.explorer.catalog import BUGS, SEARCHES
from harness.explorer.search import STATES_MAX, Result, Search
from harness.explorer.traces import show_trace
from harness.sim import run  # noqa: F401 - registers the mutations
from harness.sim.mutations.core import MUTATIONS, injected


def main(arguments: list[str] | None = None) -> int:
    """Run the searches, up to the first violation, and return the exit code."""
    options = _parse(arguments)
    failed = []
    for name in options.names:
        plan = SEARCHES[name]
        bounds = dataclasses.replace(plan.bounds, **dict(options.set))
        _print(f"{name}: {bounds.describe()}", indent="")
        if bounds.opening:
            _print(f"after: {'; '.join(bounds.opening)}")
        with injected(MUTATIONS.get(options.mutation)):
            result = Search(bounds).run(options.states)
            _print(_summarize(result))
            if result.failure is not None:
                _save(show_trace(bounds, result.moves, result.failure), options.trace)
                return 1
        missed = [goal for goal in plan.goals if goal not in result.reached]
        for goal in plan.goals:
            _print(f"{'NEVER REACHED' if goal in missed else 'reached'}: {goal.value}")
        if missed or not result.is_complete:
            failed.append(name)
    if failed:
        _print(f"Incomplete, or without one of their goals: {', '.join(failed)}", indent="")
    return 1 if failed else 0


def _parse(arguments: list[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m harness.explorer",
        description="Visit every state of small ensembles of real Raft cores.",
        epilog=f"The searches are {', '.join(SEARCHES)}.",
    )
    parser.add_argument("names", nargs="*", metavar="NAME", help="run only these searches")
    parser.add_argument("--large", action="store_true", help="run the release check's searches")
    parser.add_argument(
        "--set",
        type=_parse_bound,
        action="append",
        default=[],
        metavar="BOUND=VALUE",
        help="change a bound, as in writes=2 or slow=1,3",
    )
    parser.add_argument(
        "--mutation", choices=sorted(MUTATIONS), metavar="NAME", help="inject this bug"
    )
    parser.add_argument("--trace", type=Path, help="write the trace of a violation to this file")
    parser.add_argument(
        "--states",
        type=int,
        default=STATES_MAX,
        help=f"give up after the depth that exceeds this many states (default: {STATES_MAX})",
    )
    options = parser.parse_args(arguments)
    if unknown := [name for name in options.names if name not in SEARCHES]:
        parser.error(f"unknown search {unknown[0]!r}; expected one of {', '.join(SEARCHES)}")
    if not options.names and options.mutation in BUGS:
        options.names = [BUGS[options.mutation].search]
    elif not options.names:
        options.names = [name for name, one in SEARCHES.items() if one.is_large == options.large]
    return options


def _parse_bound(text: str) -> tuple[str, Any]:
    name, _, value = text.partition("=")
    defaults = dataclasses.asdict(Bounds())
    if name not in defaults:
        raise argparse.ArgumentTypeError(
            f"unknown bound {name!r}; expected one of {', '.join(defaults)}"
        )
    if isinstance(defaults[name], tuple):
        return name, tuple(int(one) if one.isdigit() else one for one in value.split(",") if one)
    return name, ast.literal_eval(value)


def _summarize(result: Result) -> str:
    if result.failure is not None:
        verdict = f"VIOLATION in {result.depth + 1} steps"
    elif result.is_complete:
        verdict = f"complete and safe, {result.depth} steps deep"
    else:
        verdict = f"INCOMPLETE, safe for {result.depth} steps"
    return f"{verdict}: {result.states:,} states, {result.cpu_s:.1f} s of CPU"


def _save(trace: str, path: Path | None) -> None:
    print(f"\n{trace}", end="")
    if path is not None:
        path.write_text(trace, encoding="utf-8")


def _print(text: str, indent: str = "  ") -> None:
    print(textwrap.fill(text, 80, initial_indent=indent, subsequent_indent="    "), flush=True)


if __name__ == "__main__":
    sys.exit(main())
