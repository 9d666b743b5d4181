"""Draw the throughput chart of docs/internals/benchmarks.md, and save the charts of all benchmarks.

`make bench` draws it after a complete run. To redraw it: python bench/chart.py build/bench-report/benchmarks.json
"""

from __future__ import annotations

import argparse
from pathlib import Path

import matplotlib as mpl
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from servers import REPOSITORY
from throughput import CellResult

CHART = REPOSITORY / "docs" / "internals" / "throughput.svg"
CONNECTIONS, DEPTH, VALUE_BYTES = 30, 1, 100
OPERATIONS = ("get", "mixed", "set", "create")
SERVERS = {"raftkeeper": ("RaftKeeper", "#3f51b5"), "zookeeper": ("ZooKeeper 3.9", "#a9adb8")}
BAR_HEIGHT = 0.38


def draw(standalone: list[CellResult], ensembles: list[CellResult], path: Path = CHART) -> None:
    """Write an SVG chart of the median throughput of a standalone node and of a three-member ensemble."""
    figure = Figure(figsize=(9, 3.3), layout="constrained")
    left, right = figure.subplots(1, 2, sharex=True, sharey=True)
    _draw_panel(left, "One node", standalone)
    _draw_panel(right, "Three nodes", ensembles)
    left.invert_yaxis()
    right.legend(loc="lower right", frameon=False)
    figure.supxlabel(
        f"Requests per second: {CONNECTIONS} connections, {DEPTH} request in flight each, "
        f"{VALUE_BYTES}-byte values, fsync enabled",
        fontsize=10,
    )
    save(figure, path)


def save(figure: Figure, path: Path) -> None:
    """Write a chart as SVG, or in another format if the suffix of `path` names one."""
    if path.suffix != ".svg":
        figure.savefig(path)
        return
    # By default, Matplotlib writes the date and random element IDs into an SVG file. Omit the date and use a
    # constant salt for the IDs, so that the same results produce an identical file.
    with mpl.rc_context({"svg.hashsalt": "raftkeeper"}):
        figure.savefig(path, metadata={"Date": None})
    path.write_text("".join(f"{line.rstrip()}\n" for line in path.read_text().splitlines()))


def _draw_panel(axes: Axes, title: str, results: list[CellResult]) -> None:
    shown = (CONNECTIONS, DEPTH, VALUE_BYTES)
    medians = {
        result.cell.op: result.medians
        for result in results
        if (result.cell.connections, result.cell.depth, result.cell.value_bytes) == shown
    }
    for position, (kind, (name, color)) in enumerate(SERVERS.items()):
        rates = [medians[op][kind].per_second for op in OPERATIONS]
        offsets = [row + (position - 0.5) * BAR_HEIGHT for row in range(len(rates))]
        bars = axes.barh(offsets, rates, BAR_HEIGHT, label=name, color=color)
        # Round to three significant digits; the rest is measurement noise.
        axes.bar_label(bars, [f"{float(f'{rate:.3g}'):,.0f}" for rate in rates], padding=3)
    axes.set_title(title, loc="left", fontweight="bold")
    axes.set_yticks(range(len(OPERATIONS)), OPERATIONS)
    axes.set_xticks([])
    axes.margins(x=0.2)
    axes.tick_params(left=False)
    axes.spines[["top", "right", "bottom"]].set_visible(False)


def main() -> None:
    import report  # Imported here to avoid a circular import.

    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("results", type=Path, help="the benchmarks.json of a complete run")
    results = report.read(parser.parse_args().results.read_text())
    draw(results.cells, results.ensembles)


if __name__ == "__main__":
    main()
