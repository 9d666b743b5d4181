"""Compare RaftKeeper with ZooKeeper, standalone and as three-member ensembles (`make bench`).

Writes the report to build/bench-report. A complete report also updates docs/internals/benchmarks.md
and its chart.
"""

from __future__ import annotations

import argparse
import shlex
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import catch_up
import idle
import machine
import report
import throughput
from plan import Plan, plan_all, plan_default, plan_quick
from rich.console import Console
from rich.markdown import Markdown
from servers import REPOSITORY

PARTS: dict[str, Callable[[Path, Plan, Callable[[str], None]], Any]] = {
    "throughput": throughput.measure,
    "ensemble": throughput.measure_ensembles,
    "behind": catch_up.measure,
    "idle": idle.measure,
}
"""The benchmarks that can be selected with --only, in execution order."""
WIDTH_WITHOUT_TERMINAL = 160


def main() -> int:
    arguments = _arguments()
    plan = _plan(arguments)
    # Without a terminal, Rich would truncate the tables to 80 columns, so set the width explicitly.
    console = Console() if sys.stdout.isatty() else Console(width=WIDTH_WITHOUT_TERMINAL)
    directory: Path = arguments.directory
    directory.mkdir(parents=True, exist_ok=True)
    started = time.monotonic()

    def log(line: str) -> None:
        console.print(
            f"[{time.monotonic() - started:6.1f} s] {line}", markup=False, highlight=False
        )

    selected = [part for part in PARTS if part in (arguments.only or PARTS)]
    described = machine.describe(directory)
    command = shlex.join(["python", "bench/run.py", *sys.argv[1:]])
    parts: dict[str, report.Measured] = {}
    figures: dict[str, Any] = {}
    for part in selected:
        date = time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime())
        figures[report.FIELDS[part]] = PARTS[part](directory, plan, log)
        parts[part] = report.Measured.by(plan, date=date, command=command, machine=described)
    result = report.Report(parts=parts, **figures)
    console.print(Markdown(report.render_markdown(result)))
    if not arguments.quick:
        report.write(result, arguments.output)
        console.print(f"written to {arguments.output}")
    return 0


def _plan(arguments: argparse.Namespace) -> Plan:
    if arguments.quick:
        return plan_quick()
    return plan_all() if arguments.all else plan_default()


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    size = parser.add_mutually_exclusive_group()
    size.add_argument(
        "--quick", action="store_true", help="run a two-minute smoke test and write no report"
    )
    size.add_argument("--all", action="store_true", help="run the full matrix (about an hour)")
    parser.add_argument(
        "--only", action="append", choices=PARTS, help="run only this benchmark (repeatable)"
    )
    parser.add_argument(
        "--directory",
        type=Path,
        default=REPOSITORY / "build" / "bench",
        help="data directory for the servers, on the disk to be measured",
    )
    parser.add_argument(
        "--output",
        type=Path,
        default=report.DEFAULT_OUTPUT,
        help="report directory; any other than the default leaves the documentation unchanged",
    )
    arguments = parser.parse_args()
    arguments.directory = arguments.directory.resolve()
    return arguments


if __name__ == "__main__":
    sys.exit(main())
