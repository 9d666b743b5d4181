"""Measure how long upgrades and failures interrupt applications and model clients.

Run from bench/ as root: `python -m failover.availability`.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterator
from pathlib import Path

import machine
from pages import MEASUREMENTS, write_section

from harness.faults.ensemble.testbed import EXIT_UNSUPPORTED, UnsupportedError

from ..testbed_process import MeasurementError
from .applications import events as application_events
from .applications import report as application_report
from .applications.deployments import SYSTEMS
from .applications.measure import measure_applications
from .events import EVENTS
from .measure import measure_events
from .report import render


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--rounds", type=int, default=3, help="runs of each event with applications; 0 skips them"
    )
    parser.add_argument(
        "--repetitions",
        type=int,
        default=5,
        help="runs of each event with model clients; 0 skips them",
    )
    parser.add_argument(
        "--only",
        nargs="+",
        choices=[*application_events.EVENTS, *EVENTS],
        help="run only these events, and do not write the page",
    )
    parser.add_argument("--docs", type=Path, help=f"update {MEASUREMENTS} in this directory")
    arguments = parser.parse_args()
    machine.require_release_build()
    if min(arguments.rounds, arguments.repetitions) < 0:
        parser.error("--rounds and --repetitions must not be negative")
    try:
        for section in _measure_sections(arguments.only, arguments.rounds, arguments.repetitions):
            print(section)
            if arguments.docs and not arguments.only:
                write_section(arguments.docs / MEASUREMENTS, section)
    except UnsupportedError as error:
        print(f"this machine cannot run the fault testbed: {error}", file=sys.stderr)
        return EXIT_UNSUPPORTED
    except MeasurementError as error:
        print(f"the measurement failed: {error}", file=sys.stderr)
        return 1
    return 0


def _measure_sections(only: list[str] | None, rounds: int, repetitions: int) -> Iterator[str]:
    provenance = machine.provenance("make bench NAME=availability")
    names = [name for name in application_events.EVENTS if not only or name in only]
    if names and rounds:
        results = measure_applications(list(SYSTEMS), names, rounds)
        yield application_report.render(results, rounds, provenance)
    names = [name for name in EVENTS if not only or name in only]
    if names and repetitions:
        yield render(measure_events(names, repetitions), provenance)


if __name__ == "__main__":
    sys.exit(main())
