"""Render the measurements as a section of docs/internals/measurements.md."""

from __future__ import annotations

import statistics
from collections.abc import Iterator, Mapping

import machine
from pages import table

from raftkeeper.server.settings.config import Config

from .measure import Results, System

HEADER = ("leader fault", "system", "runs", "raw, median / worst", "kazoo, median / worst")
TRANSFERS_HEADER = ("system", "transfers", "gap, median / worst", "writes", "failed writes")


def render(results: Mapping[System, Results], provenance: str) -> str:
    """Return the page as Markdown."""
    ensemble = Config().ensemble
    return f"""\
## Failover time

{provenance}
Three RaftKeeper nodes and three ZooKeeper {machine.ZOOKEEPER_VERSION} servers took turns on one machine, with fsync.

RaftKeeper's election timeout is {ensemble.election_ticks * ensemble.tick_ms:,} ms, its default.
ZooKeeper has the timeouts of its sample configuration (`tickTime=2000`,
`syncLimit=5`), and notices a silent leader sooner if you lower them.

### Loss of the leader

A gap lasts from the fault until a surviving member acknowledges a write that was sent after the fault. *Raw* is a
client that writes continuously and reconnects within 5 ms. *kazoo* uses that library's default backoff. Both are
connected to a surviving member. The leader's own clients wait longer: see the
[availability budget](#availability-budget).

{table(HEADER, _fault_rows(results))}
The followers notice a killed leader at once, because the kernel resets its connections. They notice a frozen or
partitioned leader only after a random time between one and two election timeouts. The faults follow each other
without a pause.

Partitions drop all packets between the leader and its followers. They need the testbed of the
[fault tests](faults.md), and are measured only for RaftKeeper. Their gap is the longest interval between
acknowledgements around the fault.

### Leadership transfers

Three clients write at each member. The gap is the longest interval between acknowledgements at any of them. A write
also counts as failed if it lost its connection.

{table(TRANSFERS_HEADER, _transfer_rows(results))}"""


def _fault_rows(results: Mapping[System, Results]) -> Iterator[list[str]]:
    faults = {
        "killed (SIGKILL)": "kills",
        "frozen (SIGSTOP)": "freezes",
        "partitioned": "partitions",
    }
    for fault, name in faults.items():
        for system, own in results.items():
            if (gaps := getattr(own, name)).raw:
                runs = str(len(gaps.raw))
                yield [fault, system.title, runs, _spread(gaps.raw), _spread(gaps.kazoo)]


def _transfer_rows(results: Mapping[System, Results]) -> Iterator[list[str]]:
    for system, own in results.items():
        if gaps_ms := own.transfers.gaps_ms:
            counts = (f"{own.transfers.acknowledged:,}", str(own.transfers.failed))
            yield [system.title, str(len(gaps_ms)), _spread(gaps_ms), *counts]


def _spread(values: list[float]) -> str:
    return f"{statistics.median(values):,.0f} / {max(values):,.0f} ms"
