"""A chart of the throughput per second during an ensemble fault test, with the injected faults marked."""

from __future__ import annotations

import math
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

import matplotlib as mpl
from matplotlib.figure import Figure

from harness import svg

# Maximum seconds per chart row. A longer run is split into rows of equal length, so that the fault
# names fit.
ROW_S_MAX = 330


class Mark(NamedTuple):
    """The time span of one fault, from its injection until the ensemble had recovered."""

    name: str
    began_s: float
    recovered_s: float


def draw(title: str, writes: Sequence[int], reads: Sequence[int], marks: Sequence[Mark]) -> Figure:
    """Plot `writes` and `reads`, which hold one count per second."""
    rows = max(1, math.ceil(len(writes) / ROW_S_MAX))
    row_s = max(1, math.ceil(len(writes) / rows))
    figure = Figure(figsize=(12, 0.6 + 3.3 * rows), layout="constrained")
    figure.suptitle(title)
    for row, axes in enumerate(figure.subplots(rows, sharey=True, squeeze=False)[:, 0]):
        begin, end = row * row_s, (row + 1) * row_s
        for label, counts in ("answered writes", writes), ("completed reads", reads):
            shown = counts[begin:end]
            axes.plot([begin + at + 0.5 for at in range(len(shown))], shown, label=label, lw=1)
        for mark in marks:
            if mark.recovered_s > begin and mark.began_s < end:
                axes.axvspan(mark.began_s, mark.recovered_s, color="tab:red", alpha=0.15, lw=0)
            if begin <= mark.began_s < end:
                above = axes.get_xaxis_transform()
                axes.text(mark.began_s, 1.02, mark.name, transform=above, rotation=58, size=7)
        axes.set(xlim=(begin, end), xlabel="seconds", ylabel="operations per second")
        axes.grid(axis="y", alpha=0.4)
    figure.axes[0].set_ylim(bottom=0)
    figure.legend(handles=figure.axes[0].lines, loc="outside lower center", ncols=2)
    return figure


def save(figure: Figure, file: Path) -> None:
    """Write a reproducible SVG file in which the text remains searchable."""
    with mpl.rc_context({"svg.fonttype": "none"}):
        svg.save(figure, file)
