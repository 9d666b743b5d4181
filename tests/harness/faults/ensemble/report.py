"""Report a run's results on the console and in the documentation."""

from __future__ import annotations

import statistics
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from .chart import Mark, draw, save
from .recorder import Recorder
from .run import FaultRecord, Outcome

BEGIN, END = "<!-- run -->", "<!-- /run -->"
"""The markers around the generated section of docs/internals/faults.md."""


def summary(outcome: Outcome) -> str:
    recorder, verdict = outcome.recorder, outcome.verdict
    done = (
        f"{len(outcome.injected)} faults in {recorder.elapsed_s() / 60:.1f} minutes:"
        f" {verdict.operations:,} operations, {verdict.acknowledged_writes:,} acknowledged writes,"
        f" {verdict.indeterminate:,} writes without a response ({verdict.indeterminate_observed:,} observed"
        f" as applied), {verdict.synced_reads:,} synced reads"
    )
    sessions = (
        f"{recorder.reconnects:,} connections, {_lost(recorder)},"
        f" digests agree at {outcome.digests or '(not compared)'}"
    )
    return f"{done}\n{sessions}"


def failures(outcome: Outcome) -> list[str]:
    """Return the failures seen during the run, followed by the violations found in its history."""
    verdict = outcome.verdict
    lines = [*outcome.errors, *verdict.violations]
    if verdict.found > len(verdict.violations):
        lines.append(f"{verdict.found - len(verdict.violations):,} more violations")
    return lines


def _lost(recorder: Recorder) -> str:
    details = ", ".join(
        f"{lost.silence_s:.1f} s idle at {lost.moment_s:.0f} s{', closing' * lost.closing}"
        for lost in recorder.lost_sessions
    )
    return f"{len(recorder.lost_sessions)} sessions had expired on reconnect ({details or 'none'})"


def write_docs(outcome: Outcome, docs: Path, date: str) -> None:
    """Update the chart and the generated section of faults.md."""
    marks = [Mark(one.name, one.began_s, one.recovered_s) for one in outcome.injected]
    seconds = outcome.recorder.seconds[: outcome.recorder.load_ended_s]
    title = f"Three nodes, {outcome.minutes:g} minutes of faults, seed {outcome.seed}"
    chart = draw(title, [s.writes for s in seconds], [s.reads for s in seconds], marks)
    save(chart, docs / "availability.svg")
    page = docs / "faults.md"
    text = page.read_text()
    before, rest = text.split(BEGIN)
    after = rest.split(END)[1]
    section = "\n".join(_section(outcome, date))
    page.write_text(f"{before}{BEGIN}\n{section}\n{END}{after}")


def _section(outcome: Outcome, date: str) -> Iterator[str]:
    verdict = outcome.verdict
    yield (
        f"Run on {date} with seed {outcome.seed}: {len(outcome.injected)} faults in"
        f" {outcome.minutes:g} minutes and {verdict.operations:,} operations, including"
        f" {verdict.acknowledged_writes:,} acknowledged writes and {verdict.synced_reads:,} synced"
        f" reads. {verdict.indeterminate:,} writes got no response, and {verdict.indeterminate_observed:,} of"
        " those were observed as applied. "
        + ("No violations were found." if outcome.passed else "**Violations are listed below.**")
    )
    yield ""
    headings = ("fault", "times", "longest gap between answered writes, median / worst")
    yield f"| {' | '.join(headings)} | recovery time, median / worst |"
    yield "|---|---|---|---|"
    groups: defaultdict[str, list[FaultRecord]] = defaultdict(list)
    for one in outcome.injected:
        groups[one.name].append(one)
    for name, group in sorted(groups.items()):
        gaps = [one.gap_s for one in group]
        waits = [one.recovered_s - one.ended_s for one in group]
        yield f"| {name} | {len(group)} | {_spread(gaps)} | {_spread(waits)} |"
    for errors in (*outcome.errors, *verdict.violations):
        yield f"- {errors}"


def _spread(values: list[float]) -> str:
    return f"{statistics.median(values):.2f} / {max(values):.2f} s"
