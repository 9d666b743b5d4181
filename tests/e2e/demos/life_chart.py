"""Draws a chart of a recorded cluster lifecycle, showing the write rate above one timeline per pod."""

from collections.abc import Sequence
from math import ceil
from pathlib import Path

import matplotlib as mpl
import numpy as np
from matplotlib.figure import Figure
from matplotlib.patches import Patch

from e2e.demos.life import Recording, Sample
from e2e.framework.cache import REPOSITORY, progress

CHART = REPOSITORY / "docs" / "internals" / "life.svg"
NEXT_TAG = "next"
COLORS = {
    "starting": "#d0d7de",
    "learner": "#d4a72c",
    "follower": "#80b3f0",
    "leader": "#0550ae",
    "follower, new image": "#c3a1f0",
    "leader, new image": "#6f2dbd",
}


def write(recording: Recording, path: Path = CHART) -> None:
    """Write the chart. The file format follows the suffix of `path`."""
    samples, summary = recording.samples, recording.summary
    figure = Figure(figsize=(10, 4.6), layout="constrained")
    rate, lanes = figure.subplots(2, sharex=True)
    figure.suptitle(
        f"Create, scale to five, upgrade: {summary['acknowledged']:,} writes acknowledged, "
        f"{summary['missing_count']} lost, longest client pause {summary['gap_max_ms']:,} ms"
    )
    seconds, writes = writes_per_second(samples)
    rate.stairs(writes, seconds, fill=True, color="#2da44e", alpha=0.5)
    rate.set(ylabel="writes per second", ylim=(0, 1.45 * max(writes)))
    for command, settled in zip(recording.commands, recording.settled, strict=True):
        label = f" {command.text}\n done after {settled - command.at:.0f} s"
        rate.text(command.at, rate.get_ylim()[1], label, va="top", fontsize="x-small")
        for axes in (rate, lanes):
            axes.axvline(command.at, color="gray", linestyle=":", linewidth=1)
    pods = sorted({name for sample in samples for name in sample.pods})
    for row, pod in enumerate(pods):
        for state, start, end in state_intervals(samples, pod):
            lanes.barh(row, end - start, left=start, height=0.7, color=COLORS[state])
    lanes.set(xlabel="seconds", yticks=range(len(pods)), yticklabels=pods)
    lanes.invert_yaxis()
    for axes in (rate, lanes):
        axes.spines[["top", "right"]].set_visible(False)
    legend = [Patch(color=color, label=state) for state, color in COLORS.items()]
    figure.legend(handles=legend, loc="outside lower center", ncols=len(legend), frameon=False)
    with mpl.rc_context({"svg.fonttype": "none", "svg.hashsalt": "life"}):
        figure.savefig(path)
    progress(f"wrote {path}")


def writes_per_second(samples: Sequence[Sample]) -> tuple[list[int], list[float]]:
    """Return the time axis in whole seconds, and the write rate for each second.

    The rates are interpolated from the samples.
    """
    times, totals = zip(*((s.at, s.acknowledged) for s in samples if s.acknowledged), strict=True)
    seconds = list(range(ceil(times[0]), int(times[-1]) + 1))
    return seconds, np.diff(np.interp(seconds, times, totals)).tolist()


def state_intervals(samples: Sequence[Sample], pod: str) -> list[tuple[str, float, float]]:
    """Return (state, start, end) for each period in which the pod's state did not change."""
    intervals: list[tuple[str, float, float]] = []
    for sample, following in zip(samples, [*samples[1:], samples[-1]], strict=True):
        state = sample.pods.get(pod)
        if state is None:
            continue
        if state not in COLORS:
            state = "starting"
        elif state in {"follower", "leader"} and sample.images.get(pod) == NEXT_TAG:
            state += ", new image"
        if intervals and intervals[-1][0] == state and intervals[-1][2] == sample.at:
            intervals[-1] = (state, intervals[-1][1], following.at)
        else:
            intervals.append((state, sample.at, following.at))
    return intervals
