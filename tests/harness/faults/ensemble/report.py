"""Report a run's results on the console and in the documentation."""

from __future__ import annotations

import statistics
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from .chart import Mark, draw, save
from .recorder import Board
from .run import Happened, Outcome

BEGIN, END = "<!-- run -->", "<!-- /run -->"
"""The markers around the generated section of docs/internals/faults.md."""


def summary(outcome: Outcome) -> str:
    board, verdict = outcome.board, outcome.verdict
    done = (
        f"{len(outcome.happened)} faults in {board.elapsed_s() / 60:.1f} minutes:"
        f" {verdict.operations:,} operations, {verdict.acknowledged_writes:,} acknowledged writes,"
        f" {verdict.unanswered:,} writes without a response ({verdict.unanswered_seen:,} observed"
        f" as applied), {verdict.synced_reads:,} synced reads"
    )
    sessions = (
        f"{board.reconnects:,} connections, {_lost(board)},"
        f" digests agree at {outcome.digests or '(not compared)'}"
    )
    return f"{done}\n{sessions}"


def failures(outcome: Outcome) -> list[str]:
    """Return the failures seen during the run, followed by the violations found in its history."""
    verdict = outcome.verdict
    lines = [*outcome.wrong, *verdict.complaints]
    if verdict.found > len(verdict.complaints):
        lines.append(f"{verdict.found - len(verdict.complaints):,} more violations")
    return lines


def _lost(board: Board) -> str:
    details = ", ".join(
        f"{lost.silence_s:.1f} s idle at {lost.moment_s:.0f} s{', closing' * lost.closing}"
        for lost in board.lost_sessions
    )
    return f"{len(board.lost_sessions)} sessions had expired on reconnect ({details or 'none'})"


def write_docs(outcome: Outcome, docs: Path, date: str) -> None:
    """Update the chart and the generated section of faults.md."""
    marks = [Mark(one.name, one.began_s, one.recovered_s) for one in outcome.happened]
    seconds = outcome.board.seconds[: outcome.board.load_ended_s]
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
        f"Run on {date} with seed {outcome.seed}: {len(outcome.happened)} faults in"
        f" {outcome.minutes:g} minutes and {verdict.operations:,} operations, including"
        f" {verdict.acknowledged_writes:,} acknowledged writes and {verdict.synced_reads:,} synced"
        f" reads. {verdict.unanswered:,} writes got no response, and {verdict.unanswered_seen:,} of"
        " those were observed as applied. "
        + ("No violations were found." if outcome.good else "**Violations are listed below.**")
    )
    yield ""
    headings = ("fault", "times", "longest gap between acknowledged writes, median / worst")
    yield f"| {' | '.join(headings)} | recovery time, median / worst |"
    yield "|---|---|---|---|"
    groups: defaultdict[str, list[Happened]] = defaultdict(list)
    for one in outcome.happened:
        groups[one.name].append(one)
    for name, group in sorted(groups.items()):
        gaps = [one.gap_s for one in group]
        waits = [one.recovered_s - one.ended_s for one in group]
        yield f"| {name} | {len(group)} | {_spread(gaps)} | {_spread(waits)} |"
    for wrong in (*outcome.wrong, *verdict.complaints):
        yield f"- {wrong}"


def _spread(values: list[float]) -> str:
    return f"{statistics.median(values):.2f} / {max(values):.2f} s"
