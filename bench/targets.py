"""Performance targets relative to ZooKeeper, and their evaluation against benchmark results."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from catch_up import BY_LOG, BY_SNAPSHOT, CatchUpResult, p99_times
from throughput import CellResult

READS_TIMES = 3.3
WRITES_TIMES = 2.0
P99_SHARE = 0.5
CPU_SHARE = 1 / 3
ENSEMBLE_READS_TIMES = 4.0
ENSEMBLE_WRITES_TIMES = {30: 2.5, 300: 3.0}
"""Required write throughput as a multiple of ZooKeeper's, by connection count."""
ENSEMBLE_ONE_TIMES = 1.2
ENSEMBLE_CPU_SHARE = 0.5
BEHIND_P99_TIMES = 2.0

FEW_CONNECTIONS = 10
"""Workloads with at most this many connections have lower throughput targets, because their batches are small."""


@dataclass(frozen=True, slots=True)
class Verdict:
    """The outcome of one performance target across the workloads that it applies to."""

    target: str
    met: int
    cells: int
    worst: str


def evaluate(cells: Sequence[CellResult]) -> list[Verdict]:
    many = [result for result in cells if result.cell.connections > FEW_CONNECTIONS]
    few = [result for result in cells if result.cell.connections <= FEW_CONNECTIONS]
    reads = [result for result in many if result.cell.op in {"get", "mixed"}]
    writes = [result for result in many if result.cell.op in {"set", "create"}]
    verdicts = [
        _at_least(f"gets and mixed: at least {READS_TIMES}x", reads, READS_TIMES),
        _at_least(f"sets and creates: at least {WRITES_TIMES}x", writes, WRITES_TIMES),
        _at_least("1 and 10 connections: at least 1x", few, 1.0),
        _at_most("p99 at most half", list(cells), P99_SHARE, p99_share),
        _at_most("CPU per request at most a third", list(cells), CPU_SHARE, cpu_share),
    ]
    return [verdict for verdict in verdicts if verdict.cells]


def evaluate_ensembles(cells: Sequence[CellResult]) -> list[Verdict]:
    """Evaluate the targets for three-member ensembles."""
    many = [result for result in cells if result.cell.connections > FEW_CONNECTIONS]
    single = [result for result in cells if result.cell.connections == 1]
    several = [result for result in cells if result.cell.connections >= FEW_CONNECTIONS]
    reads = [result for result in many if result.cell.op in {"get", "mixed"}]
    writes = [result for result in many if result.cell.op in {"set", "create"}]
    verdicts = [
        _at_least(
            f"gets and mixed: at least {ENSEMBLE_READS_TIMES:g}x", reads, ENSEMBLE_READS_TIMES
        ),
        *(
            _at_least(
                f"sets and creates, {connections} connections: at least {times:g}x",
                [result for result in writes if result.cell.connections == connections],
                times,
            )
            for connections, times in ENSEMBLE_WRITES_TIMES.items()
        ),
        _at_least(f"1 connection: at least {ENSEMBLE_ONE_TIMES:g}x", single, ENSEMBLE_ONE_TIMES),
        _at_most("CPU per request at most half", several, ENSEMBLE_CPU_SHARE, cpu_share),
    ]
    return [verdict for verdict in verdicts if verdict.cells]


def evaluate_catch_up(results: dict[str, CatchUpResult]) -> list[Verdict]:
    """Evaluate the targets for a member that is catching up."""
    return [
        _one(
            f"p99 at most doubles during catch-up, {way.title}",
            p99_times(results[way.title]),
            BEHIND_P99_TIMES,
        )
        for way in (BY_LOG, BY_SNAPSHOT)
        if way.title in results
    ]


def p99_share(result: CellResult) -> float:
    """Return RaftKeeper's p99 latency as a fraction of ZooKeeper's."""
    medians = result.medians
    return medians["raftkeeper"].p99_us / max(medians["zookeeper"].p99_us, 1e-9)


def cpu_share(result: CellResult) -> float:
    """Return RaftKeeper's CPU time per request as a fraction of ZooKeeper's."""
    medians = result.medians
    zookeeper = max(medians["zookeeper"].cpu_us_per_request, 1e-9)
    return medians["raftkeeper"].cpu_us_per_request / zookeeper


def _at_least(target: str, cells: Sequence[CellResult], times: float) -> Verdict:
    met = sum(result.times() >= times for result in cells)
    worst = min(cells, key=CellResult.times, default=None)
    text = "" if worst is None else f"{worst.times():.2f} ({worst.cell.title})"
    return Verdict(target, met, len(cells), text)


def _at_most(
    target: str, cells: Sequence[CellResult], share: float, of: Callable[[CellResult], float]
) -> Verdict:
    met = sum(of(result) <= share for result in cells)
    worst = max(cells, key=of, default=None)
    text = "" if worst is None else f"{of(worst):.2f} ({worst.cell.title})"
    return Verdict(target, met, len(cells), text)


def _one(target: str, value: float, share: float) -> Verdict:
    return Verdict(target, int(value <= share), 1, f"{value:.2f}")
