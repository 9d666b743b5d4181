"""Writes the charts of the performance page."""

import io
from pathlib import Path

import matplotlib as mpl
from matplotlib.figure import Figure


def save(figure: Figure, path: Path) -> None:
    """Write a chart as SVG on one line, so that it does not dominate diffs and has no trailing whitespace."""
    # Omit the date and use a constant salt for the element IDs, so that the same results produce an identical file.
    with mpl.rc_context({"svg.hashsalt": "raftkeeper"}), io.StringIO() as svg:
        figure.savefig(svg, format="svg", metadata={"Date": None})
        path.write_text(" ".join(svg.getvalue().split()).replace("> <", "><") + "\n", "utf-8")
