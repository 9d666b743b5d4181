"""Measure failover times. Run from bench/: `python -m failover --docs ../docs/internals`.

ZooKeeper needs Java and Maven; use --only raftkeeper to skip it. Partitions are measured only when
run as root.
"""

from __future__ import annotations

import argparse
import asyncio
import sys
from pathlib import Path

from harness.cluster import SERVERS, Ensemble

from .measure import Gaps, Transfers, measure_freezes, measure_kills, measure_transfers
from .partition import measure_partitions
from .report import render
from .testbed_process import MeasurementError

KINDS = ("raftkeeper", "zookeeper")
BLOCK = 10
"""The number of leader kills to measure in a row before switching between RaftKeeper and ZooKeeper."""


async def measure(
    arguments: argparse.Namespace,
) -> tuple[dict[str, Gaps], dict[str, Gaps], Transfers]:
    """Measure RaftKeeper and ZooKeeper alternately, so that changes in machine load affect both equally."""
    kinds = [arguments.only] if arguments.only else list(KINDS)
    kills, freezes = ({kind: Gaps() for kind in kinds} for _ in range(2))
    transfers = Transfers()
    # Leader freezes and leadership transfers are measured in the first iteration, so the loop must run once even if
    # no kills are requested.
    for begin in range(0, max(arguments.kills, 1), BLOCK):
        for kind in kinds:
            if not _has_work(arguments, kind):
                continue
            with Ensemble(server=SERVERS[kind]) as ensemble:
                count = min(BLOCK, arguments.kills - begin)
                _add(kills[kind], await measure_kills(ensemble, count, _log))
                if begin == 0:
                    _add(freezes[kind], await measure_freezes(ensemble, arguments.freezes, _log))
                if begin == 0 and kind == "raftkeeper":
                    transfers = await measure_transfers(ensemble, arguments.transfers, _log)
    return kills, freezes, transfers


def _has_work(arguments: argparse.Namespace, kind: str) -> bool:
    handed_over = arguments.transfers if kind == "raftkeeper" else 0
    return bool(arguments.kills or arguments.freezes or handed_over)


def _add(total: Gaps, more: Gaps) -> None:
    total.raw += more.raw
    total.kazoo += more.kazoo


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kills", type=int, default=30)
    parser.add_argument("--freezes", type=int, default=10)
    parser.add_argument("--transfers", type=int, default=30)
    parser.add_argument("--partitions", type=int, default=10)
    parser.add_argument("--only", choices=KINDS)
    parser.add_argument("--docs", type=Path, help="write failover.md to this directory")
    arguments = parser.parse_args()
    kills, freezes, transfers = asyncio.run(measure(arguments))
    partitions, failed = Gaps(), False
    if arguments.only != "zookeeper":
        try:
            partitions = measure_partitions(arguments.partitions)
        except MeasurementError as error:
            failed = True
            print(f"partition measurement failed: {error}", file=sys.stderr)
    page = render(kills, freezes, partitions, transfers, "make failover")
    print(page)
    if arguments.docs:
        (arguments.docs / "failover.md").write_text(page)
    return 1 if failed else 0


def _log(line: str) -> None:
    print(line, flush=True)


if __name__ == "__main__":
    sys.exit(main())
