"""Measures throughput and latency, alternating between the servers so that machine load affects both equally."""

from __future__ import annotations

import statistics
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, fields
from pathlib import Path

import load
import servers
from load import Sample
from plan import VALUE_BYTES, Cell, Plan

Server = servers.Server | servers.Ensemble


@dataclass(frozen=True, slots=True)
class CellResult:
    """The samples of one workload and their medians, by server type."""

    cell: Cell
    medians: dict[str, Sample]
    turns: dict[str, list[Sample]]

    def times(self) -> float:
        """Return the ratio of RaftKeeper's throughput to ZooKeeper's."""
        return self.medians["raftkeeper"].per_second / self.medians["zookeeper"].per_second


def measure(directory: Path, plan: Plan, log: Callable[[str], None]) -> list[CellResult]:
    """Measure the plan's standalone workloads on one server of each type."""
    peers = {kind: servers.make(kind, directory) for kind in servers.KINDS}
    return _measure_cells(peers, plan.cells, plan, log)


def measure_ensembles(directory: Path, plan: Plan, log: Callable[[str], None]) -> list[CellResult]:
    """Measure the plan's ensemble workloads on one ensemble of each type."""
    peers = {kind: servers.make_ensemble(kind, directory) for kind in servers.KINDS}
    return _measure_cells(peers, plan.ensemble_cells, plan, log)


def _measure_cells(
    peers: Mapping[str, Server],
    cells: Sequence[Cell],
    plan: Plan,
    log: Callable[[str], None],
) -> list[CellResult]:
    results = []
    try:
        for peer in peers.values():
            peer.start()
            _prepare(peer, plan)
        for number, cell in enumerate(cells, 1):
            result = _measure_cell(peers, cell, plan)
            results.append(result)
            log(f"{number}/{len(cells)} {cell.title}: {_in_short(result)}")
    finally:
        for peer in peers.values():
            peer.close()
    return results


def _prepare(peer: Server, plan: Plan) -> None:
    for value_bytes in VALUE_BYTES:
        load.prepare(peer, value_bytes)
    share_s = plan.server_warm_up_s / 3
    for op in ("get", "create", "mixed"):
        cell = Cell(op, 30, 16, VALUE_BYTES[0])
        load.measure(peer, cell, warm_up_s=0.1, measured_s=share_s)


def _measure_cell(peers: Mapping[str, Server], cell: Cell, plan: Plan) -> CellResult:
    turns: dict[str, list[Sample]] = {kind: [] for kind in peers}
    for _ in range(plan.turns):
        for kind, peer in peers.items():
            sample = load.measure(peer, cell, warm_up_s=plan.warm_up_s, measured_s=plan.measured_s)
            turns[kind].append(sample)
    medians = {kind: _median(samples) for kind, samples in turns.items()}
    return CellResult(cell, medians, turns)


def _in_short(result: CellResult) -> str:
    node, zookeeper = (result.medians[kind] for kind in servers.KINDS)
    return (
        f"{node.per_second:,.0f} / {zookeeper.per_second:,.0f} = {result.times():.2f} times, "
        f"p99 {node.p99_us / 1000:.2f} / {zookeeper.p99_us / 1000:.2f} ms, "
        f"CPU {node.cpu_us_per_request:.1f} / {zookeeper.cpu_us_per_request:.1f} µs"
    )


def _median(samples: list[Sample]) -> Sample:
    """Return the median of each field across the samples.

    Error counts are summed instead, so that no error is hidden.
    """
    values = {
        field.name: statistics.median(getattr(sample, field.name) for sample in samples)
        for field in fields(Sample)
    }
    values["errors"] = sum(sample.errors for sample in samples)
    return Sample(**values)
