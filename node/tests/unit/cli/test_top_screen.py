"""Tests of how `top` fits its events on the screen."""

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from raftkeeper.cli.on_call.top_screen import draw
from raftkeeper.client.health import Health
from raftkeeper.diagnostics.dashboard import Dashboard
from raftkeeper.diagnostics.reports import TimelineEntry, TimelineReport


@pytest.mark.parametrize(
    ("effects", "is_cut", "has_note"), [(5, False, False), (5, True, True), (6, False, True)]
)
def test_cut_event_list_says_so_and_keeps_the_cause(
    effects: int, is_cut: bool, has_note: bool
) -> None:
    cause = TimelineEntry(
        time_ms=0,
        kind="membership",
        name="rare",
        level="info",
        message="cause",
        member_ids=(1, 2, 3),
    )
    effect = replace(cause, name="frequent", message="effect")
    events = TimelineReport(
        collected_ms=0, failures=(), entries=(cause, *[effect] * effects), is_cut=is_cut
    )
    overview: Any = SimpleNamespace(
        health=Health.HEALTHY, reason="standalone node", problems=(), summary=None, collected_ms=0
    )
    dashboard = Dashboard(overview=overview, load={}, activity=None, events=events, errors=())
    screen = "\n".join(line.text for line in draw(dashboard, "events", 80, 10, 0))
    assert screen.endswith("cause")
    assert ("(more in `raftkeeper events`)" in screen) == has_note
