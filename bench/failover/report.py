"""Render the measurements as docs/internals/failover.md."""

from __future__ import annotations

import platform
import statistics
import time
from collections.abc import Iterator

from raftkeeper.server.settings.config import Config
from raftkeeper.server.settings.node_settings import build_settings

from .measure import Gaps, Transfers


def render(
    kills: dict[str, Gaps],
    freezes: dict[str, Gaps],
    partitions: Gaps,
    transfers: Transfers,
    command: str,
) -> str:
    date = time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime())
    lines = [
        "# Failover time",
        "",
        (
            f"Measured on {date} with `{command}` ({platform.system()}, Python {platform.python_version()})."
            " Three RaftKeeper nodes and three ZooKeeper 3.9.7 servers ran alternately on one machine with two"
            " CPUs, with default settings and fsync enabled."
        ),
        "",
        (
            "A gap lasts from the fault until a surviving node acknowledges a write that was "
            "sent after the fault. *Raw* is a client that writes continuously and reconnects "
            "within 5 ms. *kazoo* uses that library's default backoff."
        ),
        "",
        "| leader fault | service | runs | raw, median / worst | kazoo, median / worst |",
        "|---|---|---|---|---|",
        *_rows("killed (SIGKILL)", kills),
        *_rows("frozen (SIGSTOP)", freezes),
        *_rows("partitioned (all packets dropped)", {"raftkeeper": partitions}),
        "",
        *_describe_partitions(partitions),
        "",
        _describe_timeout([*_raftkeeper_gaps(freezes), *partitions.raw]),
    ]
    if transfers.gaps_ms:
        lines += [
            "",
            (
                f"Leadership was transferred {len(transfers.gaps_ms)} times under load (nine clients, three at"
                f" each node, {transfers.acknowledged:,} writes): the longest interval between"
                f" acknowledgements on any client was {_spread(transfers.gaps_ms)} (median / worst);"
                f" {transfers.failed} writes failed or lost their connection."
            ),
        ]
    return "\n".join(lines) + "\n"


def _describe_partitions(partitions: Gaps) -> Iterator[str]:
    if not partitions.raw:
        yield "Partitions were not measured in this run."
        return
    yield (
        "A *partitioned* leader keeps running, but all packets between it and the followers "
        "are dropped, so the failure is detected only by timeout. Its gap is the longest "
        "interval between acknowledgements around the fault. These runs use the network "
        "namespaces, disk images and settings of the [fault tests](faults.md), which take "
        "snapshots more often but keep the default election timeout. That testbed does not "
        "support ZooKeeper."
    )


def _describe_timeout(silent_ms: list[float]) -> str:
    settings = build_settings(Config())
    tick_ms = settings.tick_s * 1000
    shortest_ms = settings.election_ticks * tick_ms
    text = (
        f"RaftKeeper's default election timeout is {shortest_ms:,.0f} ms (`ensemble.election_ticks` ="
        f" {settings.election_ticks}, `ensemble.tick_ms` = {tick_ms:,.0f}). Each member waits a random time"
        f" between that and {settings.election_ticks_longest * tick_ms:,.0f} ms before it starts an election."
        " The target for a frozen or partitioned leader is at most two election timeouts:"
        f" {2 * shortest_ms:,.0f} ms."
    )
    if silent_ms:
        longer = sum(gap_ms > 2 * shortest_ms for gap_ms in silent_ms)
        text += f" Of the {len(silent_ms)} such *raw* gaps above, {longer or 'none'} took longer."
    return text


def _raftkeeper_gaps(gaps: dict[str, Gaps]) -> list[float]:
    return gaps["raftkeeper"].raw if "raftkeeper" in gaps else []


def _rows(what: str, gaps: dict[str, Gaps]) -> Iterator[str]:
    for kind, one in gaps.items():
        if one.raw:
            yield (
                f"| {what} | {kind} | {len(one.raw)} | {_spread(one.raw)} | {_spread(one.kazoo)} |"
            )


def _spread(values: list[float]) -> str:
    return f"{statistics.median(values):,.0f} / {max(values):,.0f} ms"
