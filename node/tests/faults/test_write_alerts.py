"""Evaluates the alerts on stopped writes with promtool, for timelines that would take too long with real nodes."""

import shutil
from collections.abc import Mapping

import pytest

from harness.faults.diagnosis.alerts import STEP_S, Recording, RuleSet, Scrape, rule_sets
from raftkeeper.server.write_path.write_stalls import WriteStalls

pytestmark = [
    pytest.mark.skipif(not shutil.which("promtool"), reason="promtool is not on PATH"),
    pytest.mark.parametrize("rules", rule_sets(), ids=lambda rules: rules.name),
]

SECOND_US = 1_000_000
BEGIN_S = 1_000
"""When the timelines begin. The members have been running for long by then."""
ALERTS = ("WritesStopped", "WritesStalling")

Timelines = Mapping[int, str]
"""What each member does, with one character for 5 s: `.` writes, `s` is stalled, and `x` is down or starting."""


def record(timelines: Timelines) -> Recording:
    """Return the metrics that the members' `WriteStalls` yield."""
    recording = Recording()
    for slot, timeline in timelines.items():
        stalls, scrapes = WriteStalls(), recording.scrapes.setdefault(slot, [])
        for now_s in range(1, BEGIN_S + len(timeline) * STEP_S):
            doing = "." if now_s < BEGIN_S else timeline[(now_s - BEGIN_S) // STEP_S]
            if doing == "x":
                stalls = WriteStalls()
            elif doing == ".":
                stalls.record_writable(now_s * SECOND_US)
            start_us, end_us = stalls.recent_outage(now_s * SECOND_US) or (0, 0)
            values = {
                "raftkeeper_write_outage_start_timestamp_seconds": (start_us or 0) / SECOND_US,
                "raftkeeper_write_outage_end_timestamp_seconds": end_us / SECOND_US,
                "raftkeeper_write_stalls_total": stalls.count,
            }
            if now_s >= BEGIN_S - STEP_S:
                exported = values.items() if stalls.has_been_writable else ()
                scrapes.append(Scrape(now_s, {(name, ()): value for name, value in exported}))
    return recording


def everyone(timeline: str) -> Timelines:
    return dict.fromkeys((1, 2, 3), timeline)


@pytest.mark.parametrize(
    "timelines",
    [
        pytest.param(everyone("ssss........"), id="20 s"),
        pytest.param({1: "ssssss......", 2: "xxxxxx......", 3: "xxxxxx......"}, id="majority down"),
        pytest.param(everyone("xxxxxxxxxxxx"), id="all down"),
    ],
)
def test_outage_fires_within_a_minute_however_the_scrapes_fall(
    rules: RuleSet, timelines: Timelines
) -> None:
    recording, names = record(timelines), ALERTS[:1]
    for phase_s in range(0, rules.scrape_interval_s, STEP_S):
        assert not recording.check(
            rules, names, until_s=BEGIN_S + 60, then_s=0, among=names, phase_s=phase_s
        )


@pytest.mark.parametrize(
    ("timelines", "expected"),
    [
        pytest.param(everyone("s...s..."), [], id="two short stalls"),
        pytest.param(everyone("s...s...s."), ["WritesStalling"], id="three short stalls"),
        pytest.param({**everyone("." * 20), 3: "s" * 20}, [], id="one member cut off"),
        pytest.param({**everyone("." * 8), 3: "s.s.s.s."}, [], id="one member flapping"),
        pytest.param(
            {n: "." * 8 * n + "s" * 6 + "." * (30 - 8 * n) for n in (1, 2, 3)},
            [],
            id="cut off in turn",
        ),
        pytest.param(
            {n: "." * 8 * n + "x" * 6 + "." * (30 - 8 * n) for n in (1, 2, 3)},
            [],
            id="rolling restart",
        ),
    ],
)
def test_only_stalls_of_the_whole_ensemble_count(
    rules: RuleSet, timelines: Timelines, expected: list[str]
) -> None:
    until_s = BEGIN_S + len(timelines[1]) * STEP_S
    assert not record(timelines).check(rules, expected, until_s=until_s, then_s=60, among=ALERTS)
