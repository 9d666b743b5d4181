"""Draws a chart for each part of the latency benchmark."""

from __future__ import annotations

import io
from collections.abc import Callable, Sequence
from pathlib import Path

import matplotlib as mpl
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.lines import Line2D
from matplotlib.ticker import FuncFormatter, LogLocator, NullFormatter

from .parts import Case, Part
from .results import BASELINE, RAFTKEEPER, ZOOKEEPER, Results, Summary

COLORS = {RAFTKEEPER: "#3f51b5", BASELINE: "#e0a040", ZOOKEEPER: "#a9adb8"}
WIDTH_INCHES = 9

Metric = tuple[str, Callable[[Case, Summary], float]]
"""The title of a chart panel, and a function that extracts the value to plot from a result."""
P50: Metric = ("p50 latency, ms", lambda _, one: one.p50_ms)
P99: Metric = ("p99 latency, ms", lambda _, one: one.p99_ms)
CPU: Metric = ("CPU per operation, µs", lambda _, one: one.cpu_us)
RATE: Metric = ("Completed per second", lambda _, one: one.per_second)
P50_RTT: Metric = ("p50 latency, round trips", lambda case, one: one.p50_ms / case.rtt_ms)
P99_RTT: Metric = ("p99 latency, round trips", lambda case, one: one.p99_ms / case.rtt_ms)


def draw(part: Part, results: Results) -> Figure:
    """Return a line chart if the cases differ only in offered load, and a bar chart otherwise."""
    if part.setup.wan:
        return _draw_bars(results, (P50_RTT, P99_RTT))
    if all(case.rate for case in results):
        return _draw_curves(results, (P50, P99, CPU, RATE))
    return _draw_bars(results, (RATE, P50, CPU))


def format_number(value: float) -> str:
    """Round to three significant digits, and format without an exponent."""
    rounded = float(f"{value:.3g}")
    return f"{rounded:,.0f}" if rounded >= 100 else f"{value:#.3g}"


def _draw_curves(results: Results, metrics: Sequence[Metric]) -> Figure:
    figure = Figure(figsize=(WIDTH_INCHES, 6.4), layout="constrained")
    rates = [case.rate or 0 for case in results]
    for axes, (title, value_of) in zip(figure.subplots(2, 2).flat, metrics, strict=True):
        for name in _systems(results):
            values = [value_of(case, by_name[name]) for case, by_name in results.items()]
            axes.plot(rates, values, color=COLORS[name], linewidth=2, label=name)
            faces = ["white" if one[name].saturated else COLORS[name] for one in results.values()]
            axes.scatter(rates, values, facecolors=faces, edgecolors=COLORS[name], zorder=3)
        axes.set(xscale="log", yscale="log")
        axes.set_xticks(rates, [f"{rate / 1000:g}k" if rate >= 1000 else rate for rate in rates])
        low, high = axes.get_ylim()
        axes.yaxis.set_major_locator(LogLocator(subs=(1, 2, 5) if high / low < 500 else (1,)))
        axes.yaxis.set_major_formatter(FuncFormatter(lambda value, _: f"{value:,g}"))
        axes.yaxis.set_minor_formatter(NullFormatter())
        axes.minorticks_off()
        axes.grid(alpha=0.25)
        _style(axes, title)
    figure.supxlabel("Offered writes per second (all axes are logarithmic)", fontsize=10)
    hollow = Line2D([], [], color="gray", marker="o", mfc="white", linestyle="", label="saturated")
    _add_legend(figure, hollow)
    return figure


def _draw_bars(results: Results, metrics: Sequence[Metric]) -> Figure:
    names = _systems(results)
    height_inches = 0.9 + 0.25 * len(results) * (len(names) + 0.4)
    figure = Figure(figsize=(WIDTH_INCHES, height_inches), layout="constrained")
    panels = figure.subplots(1, len(metrics), sharey=True)
    thickness = 0.8 / len(names)
    for axes, (title, value_of) in zip(panels, metrics, strict=True):
        for position, name in enumerate(names):
            values = [value_of(case, by_name[name]) for case, by_name in results.items()]
            offset = (position - (len(names) - 1) / 2) * thickness
            rows = [row + offset for row in range(len(values))]
            bars = axes.barh(rows, values, thickness, color=COLORS[name], label=name)
            axes.bar_label(bars, [format_number(value) for value in values], padding=3)
        axes.set_yticks(range(len(results)), [case.title for case in results])
        axes.set_xticks([])
        axes.margins(x=0.25)
        axes.tick_params(left=False)
        axes.spines["bottom"].set_visible(False)
        _style(axes, title)
    panels[0].invert_yaxis()
    _add_legend(figure)
    return figure


def _style(axes: Axes, title: str) -> None:
    axes.set_title(title, loc="left", fontweight="bold", fontsize=10)
    axes.spines[["top", "right"]].set_visible(False)


def _add_legend(figure: Figure, *extra: Line2D) -> None:
    handles = [*figure.axes[0].get_legend_handles_labels()[0], *extra]
    figure.legend(handles=handles, loc="outside upper right", ncols=len(handles), frameon=False)


def _systems(results: Results) -> list[str]:
    return list(next(iter(results.values())))


def save(figure: Figure, path: Path) -> None:
    """Write a chart as SVG on one line, so that it does not dominate diffs."""
    # Omit the date and use a constant salt for the element IDs, so that the same results produce an identical file.
    with mpl.rc_context({"svg.hashsalt": "raftkeeper"}), io.StringIO() as svg:
        figure.savefig(svg, format="svg", metadata={"Date": None})
        path.write_text(" ".join(svg.getvalue().split()).replace("> <", "><") + "\n", "utf-8")
