"""Measure how long upgrades and failures interrupt clients.

Run from bench/ as root: `python -m failover.availability`.
"""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

import machine
from pages import MEASUREMENTS, write_section

from harness.faults.ensemble.testbed import EXIT_UNSUPPORTED, UnsupportedError

from ..testbed_process import MeasurementError
from .events import EVENTS
from .measure import measure_events
from .report import render


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--repetitions", type=int, default=5, help="how often to run each event")
    parser.add_argument(
        "--only", nargs="+", choices=EVENTS, help="run only these events, and do not write the page"
    )
    parser.add_argument("--docs", type=Path, help=f"update {MEASUREMENTS} in this directory")
    arguments = parser.parse_args()
    machine.require_release_build()
    if arguments.repetitions < 1:
        parser.error(f"--repetitions must be at least 1, got {arguments.repetitions}")
    provenance = machine.provenance("make bench NAME=availability")
    try:
        results = measure_events(arguments.only or list(EVENTS), arguments.repetitions)
    except UnsupportedError as error:
        print(f"this machine cannot run the fault testbed: {error}", file=sys.stderr)
        return EXIT_UNSUPPORTED
    except MeasurementError as error:
        print(f"the measurement failed: {error}", file=sys.stderr)
        return 1
    page = render(results, provenance)
    print(page)
    if arguments.docs and not arguments.only:
        write_section(arguments.docs / MEASUREMENTS, page)
    return 0


if __name__ == "__main__":
    sys.exit(main())
