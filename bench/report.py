"""Writes benchmark reports as Markdown and JSON.

A partial run is merged into the previous report in the output directory. Only a complete report is
published to the documentation; the raw JSON is never committed.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Any

import catch_up
from catch_up import CatchUpResult
from chart import draw
from idle import IdleResult
from load import Sample
from pages import table
from plan import Cell, Plan
from servers import REPOSITORY
from targets import Verdict, evaluate, evaluate_catch_up, evaluate_ensembles
from throughput import CellResult

MIB = 1 << 20
PAGE = REPOSITORY / "docs" / "internals" / "benchmarks.md"
DEFAULT_OUTPUT = REPOSITORY / "build" / "bench-report"


@dataclass(frozen=True, slots=True)
class Measured:
    """When, on which machine and with which settings a benchmark ran."""

    date: str
    command: str
    machine: dict[str, str]
    turns: int
    measured_s: float
    warm_up_s: float
    server_warm_up_s: float

    @classmethod
    def by(cls, plan: Plan, *, date: str, command: str, machine: dict[str, str]) -> Measured:
        return cls(
            date,
            command,
            machine,
            plan.turns,
            plan.measured_s,
            plan.warm_up_s,
            plan.server_warm_up_s,
        )


@dataclass(frozen=True, slots=True)
class Report:
    """Benchmark results. `parts` names the benchmarks that ran, and records when and how each was measured."""

    parts: dict[str, Measured]
    cells: list[CellResult] = field(default_factory=list)
    ensembles: list[CellResult] = field(default_factory=list)
    behind: dict[str, CatchUpResult] = field(default_factory=dict)
    idle: dict[str, IdleResult] = field(default_factory=dict)


FIELDS = {
    "throughput": "cells",
    "ensemble": "ensembles",
    "behind": "behind",
    "idle": "idle",
}
"""The `Report` field that holds the results of each benchmark, in report order."""


def write(report: Report, directory: Path) -> None:
    """Merge `report` into the saved report in `directory`.

    If the merged report is complete and `directory` is the default, also update the documentation.
    """
    directory.mkdir(parents=True, exist_ok=True)
    path = directory / "benchmarks.json"
    if path.exists():
        report = merge(report, read(path.read_text()))
    markdown = render_markdown(report)
    (directory / "benchmarks.md").write_text(markdown)
    path.write_text(json.dumps(asdict(report), indent=1) + "\n")
    if directory.resolve() == DEFAULT_OUTPUT and report.parts.keys() == FIELDS.keys():
        PAGE.write_text(markdown)
        draw(report.cells, report.ensembles)


def merge(new: Report, old: Report) -> Report:
    """Merge two reports, taking results from `old` only for benchmarks that are missing from `new`."""
    missing = [part for part in old.parts if part in FIELDS and part not in new.parts]
    retained = {FIELDS[part]: getattr(old, FIELDS[part]) for part in missing}
    parts = {part: new.parts.get(part) or old.parts.get(part) for part in FIELDS}
    known = {part: measured for part, measured in parts.items() if measured}
    return replace(new, parts=known, **retained)


def read(text: str) -> Report:
    """Parse a JSON report."""
    raw = json.loads(text)
    return Report(
        parts={part: Measured(**measured) for part, measured in raw["parts"].items()},
        cells=[_read_cell(one) for one in raw["cells"]],
        ensembles=[_read_cell(one) for one in raw["ensembles"]],
        behind={kind: _read_behind(one) for kind, one in raw["behind"].items()},
        idle={kind: IdleResult(**one) for kind, one in raw["idle"].items()},
    )


def _read_cell(raw: dict[str, Any]) -> CellResult:
    return CellResult(
        cell=Cell(**raw["cell"]),
        medians={kind: Sample(**one) for kind, one in raw["medians"].items()},
        turns={kind: [Sample(**one) for one in turns] for kind, turns in raw["turns"].items()},
    )


def _read_behind(raw: dict[str, Any]) -> CatchUpResult:
    windows = {name: [Sample(**one) for one in raw[name]] for name in ("before", "during", "after")}
    return CatchUpResult(raw["znodes"], raw["catch_up_s"], **windows)


def render_markdown(report: Report) -> str:
    sections = [
        _head(report),
        _targets("Standalone targets", evaluate(report.cells)),
        _targets(
            "Ensemble targets",
            [*evaluate_ensembles(report.ensembles), *evaluate_catch_up(report.behind)],
        ),
        *_operations("One node", report.cells),
        *_operations("Three nodes", report.ensembles),
        _behind(report.behind),
        _idle(report.idle),
        _methodology(report.parts),
    ]
    return "\n".join(section for section in sections if section)


def _head(report: Report) -> str:
    newest = max(report.parts.values(), key=lambda measured: measured.date)
    per_part = {"node", "processor", "other load"}
    rows = [(name, value) for name, value in newest.machine.items() if name not in per_part]
    measured = [
        (
            part,
            one.date,
            one.machine["processor"],
            f"`{one.command}`",
            one.machine["node"],
            one.machine.get("other load", "not recorded"),
        )
        for part, one in report.parts.items()
    ]
    return (
        "# Benchmarks\n\nGenerated by `make bench`. Absolute figures depend on the machine and "
        "its load; the ratios to\nZooKeeper are more stable.\n\n"
        "![Requests per second with one node and with three](throughput.svg)\n\n"
        + table(("part", "date", "CPU", "command", "version", "other load"), measured)
        + "\n"
        + table(("environment", "value"), rows)
    )


def _targets(title: str, verdicts: Sequence[Verdict]) -> str:
    if not verdicts:
        return ""
    rows = [
        (verdict.target, f"{verdict.met} of {verdict.cells}", verdict.worst) for verdict in verdicts
    ]
    return f"## {title}\n\n" + table(("target", "cells met", "worst"), rows)


def _operations(title: str, cells: Sequence[CellResult]) -> list[str]:
    operations = dict.fromkeys(result.cell.op for result in cells)
    return [_operation(f"{title}: {op}", op, cells) for op in operations]


_CELL_HEADER = (
    "connections x depth",
    "value",
    "node ops/s",
    "ZooKeeper ops/s",
    "speedup",
    "node p50 / p99 / p99.9 ms",
    "ZooKeeper p50 / p99 / p99.9 ms",
    "CPU µs per request, node / ZooKeeper",
    "errors",
)


def _operation(title: str, op: str, cells: Sequence[CellResult]) -> str:
    rows = [_cell_row(result) for result in cells if result.cell.op == op]
    return f"## {title}\n\n" + table(_CELL_HEADER, rows)


def _cell_row(result: CellResult) -> tuple[str, ...]:
    node, zookeeper = result.medians["raftkeeper"], result.medians["zookeeper"]
    return (
        f"{result.cell.connections} x {result.cell.depth}",
        f"{result.cell.value_bytes} B",
        f"{node.per_second:,.0f}",
        f"{zookeeper.per_second:,.0f}",
        f"{result.times():.2f}",
        _latencies(node),
        _latencies(zookeeper),
        f"{node.cpu_us_per_request:.1f} / {zookeeper.cpu_us_per_request:.1f}",
        f"{node.errors} / {zookeeper.errors}",
    )


def _latencies(sample: object) -> str:
    names = ("p50_us", "p99_us", "p99_9_us")
    return " / ".join(f"{getattr(sample, name) / 1000:.2f}" for name in names)


def _behind(results: dict[str, CatchUpResult]) -> str:
    if not results:
        return ""
    znodes = next(iter(results.values())).znodes
    rows = [
        (
            kind,
            f"{one.catch_up_s:.1f} s",
            *(
                f"{catch_up.median(samples, 'p99_us') / 1000:.2f} ms"
                f" at {catch_up.median(samples, 'per_second'):,.0f}/s"
                for samples in (one.before, one.during, one.after)
            ),
            f"{catch_up.p99_times(one):.2f}",
            str(sum(sample.errors for sample in one.before + one.during + one.after)),
        )
        for kind, one in results.items()
    ]
    header = ("ensemble", "caught up in", "p99 before", "p99 during", "p99 after", "ratio")
    header += ("errors",)
    return (
        f"## Three nodes: catching up on {znodes:,} znodes\n\n"
        + table(header, rows)
        + "\nOne member is stopped while the znodes are created, then restarted. The load "
        f"({catch_up.CELL.title}) runs against the other two. Each p99 is the median of "
        f"{catch_up.WINDOW_S:g} s windows, and *ratio* is the p99 during catch-up divided by the "
        "p99 before it. Catch-up by log uses the default settings; catch-up by snapshot takes "
        "a snapshot every 32 MiB of log.\n"
    )


def _idle(results: dict[str, IdleResult]) -> str:
    if not results:
        return ""
    sessions = next(iter(results.values())).sessions
    rows = [
        (
            kind,
            f"{one.cpu_share * 100:.1f} %",
            f"{one.cpu_us_per_ping:.0f} µs",
            _mib(one.resident_with),
            f"{one.bytes_per_session / 1024:.1f} KiB",
            f"{one.pong_p99_us / 1000:.2f} ms",
            f"{one.open_s:.1f} s",
            str(one.lost),
        )
        for kind, one in results.items()
    ]
    header = ("server", "CPU", "CPU per ping", "resident", "memory per session")
    header += ("ping p99", "time to open", "lost")
    return f"## {sessions:,} idle sessions that ping every 10 s\n\n" + table(header, rows)


def _methodology(parts: dict[str, Measured]) -> str:
    turns = [
        f"- {part}: each figure is the median of {one.turns} runs of {one.measured_s:g} s, "
        f"after {one.warm_up_s:g} s of warm-up. The servers alternate within each cell, and "
        f"both were under load for {one.server_warm_up_s:g} s before the first cell.\n"
        for part, one in parts.items()
        if part in {"throughput", "ensemble"}
    ]
    return (
        "## Methodology\n\n"
        + "".join(turns)
        + "- The load is a closed loop: every connection keeps *depth* requests in flight, so a slower"
        " server receives fewer. Latency is measured from when a request enters the send buffer.\n"
        "- The mixed workload is 1% create, 1% delete, 8% set, 45% get and 45% list (100 children with"
        " 50-byte names). Gets and sets choose among 1,000 znodes.\n"
        "- The servers and the load generator share the machine's CPUs and disk, with fsync enabled."
        " ZooKeeper uses its defaults, except for the heap size and the connection limit.\n"
        "- With three nodes, connections are spread evenly over the leader and the followers.\n"
        "- CPU is user and system time, summed over all threads and server processes.\n"
        "- Write unavailability after a leader failure is measured in [failover.md](failover.md).\n"
    )


def _mib(count: float) -> str:
    return f"{count / MIB:,.0f} MiB"
