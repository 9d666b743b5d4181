"""Generates the benchmark summary in README.md."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from load import Sample
from plan import Cell
from servers import KINDS, REPOSITORY
from throughput import CellResult

if TYPE_CHECKING:
    from report import Report

README = REPOSITORY / "README.md"
BEGIN, END = "<!-- figures of `make bench` -->\n", "<!-- end of the figures -->\n"

HEAD = "| {} | RaftKeeper | ZooKeeper 3.9 |\n|---|---|---|\n"
OPERATIONS = {
    "get": "gets",
    "mixed": "mixed reads and writes",
    "set": "sets",
    "create": "creates",
}
MIB = 1 << 20


def write_summary(report: Report, readme: Path = README) -> None:
    """Replace the text between the README's markers with the summary of `report`."""
    before, _, rest = readme.read_text().partition(BEGIN)
    _, _, after = rest.partition(END)
    readme.write_text(f"{before}{BEGIN}\n{make_summary(report)}\n{END}{after}")


def make_summary(report: Report) -> str:
    """Return the summary tables in Markdown."""
    one = _find(report.cells)
    lines = [HEAD.format("one node, 30 connections, 1 / 16 requests in flight, 100 bytes")]
    lines += [
        _row(f"{name} per second", *(_rates(one, op, kind) for kind in KINDS))
        for op, name in OPERATIONS.items()
    ]
    lines.append(_row("sets per second, one connection", *_singles(one)))
    million, idle = report.million, report.idle
    lines += [
        _row(
            "memory with 1,000,000 znodes",
            f"{million['raftkeeper'].resident_full / MIB:.0f} MiB resident",
            f"{(million['zookeeper'].live_heap or 0) / MIB:.0f} MiB of live heap",
        ),
        _row(
            "restart with 1,000,000 znodes, to the first read",
            *(f"{million[kind].restart_after_kill_s:.1f} s" for kind in KINDS),
        ),
        _row(
            "10,000 idle sessions: CPU, memory",
            *(
                f"{idle[kind].cpu_share:.1%}, {idle[kind].resident_with / MIB:.0f} MiB"
                for kind in KINDS
            ),
        ),
    ]
    three = _find(report.ensembles)
    lines.append("\n" + HEAD.format("three nodes, 30 connections, 1 request in flight, 100 bytes"))
    lines += [
        _row(f"{name} per second", *(_round(three[op, 30, 1][kind]) for kind in KINDS))
        for op, name in OPERATIONS.items()
    ]
    lines.append(_row("sets per second, one connection", *_singles(three)))
    return "".join(lines)


Found = dict[tuple[str, int, int], dict[str, Sample]]


def _find(results: list[CellResult]) -> Found:
    """Index the results for 100-byte values by operation, connections and depth."""
    cells: list[tuple[Cell, dict[str, Sample]]] = [(one.cell, one.medians) for one in results]
    return {
        (cell.op, cell.connections, cell.depth): medians
        for cell, medians in cells
        if cell.value_bytes == 100
    }


def _rates(found: Found, op: str, kind: str) -> str:
    return " / ".join(_round(found[op, 30, depth][kind]) for depth in (1, 16))


def _singles(found: Found) -> list[str]:
    return [_round(found["set", 1, 1][kind]) for kind in KINDS]


def _round(sample: Sample) -> str:
    """Format the throughput with three significant digits; further digits are noise."""
    return f"{float(f'{sample.per_second:.3g}'):,.0f}"


def _row(*columns: str) -> str:
    return f"| {' | '.join(columns)} |\n"
