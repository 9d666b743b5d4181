"""Tests that the diagnosis table is complete, and that its comparisons reject a wrong diagnosis."""

from pathlib import Path

import pytest
from tests.unit.server.logs.logged_warnings import find_warnings

from harness.faults.diagnosis import table
from harness.faults.diagnosis.alerts import PREFIX, rule_sets
from harness.faults.diagnosis.expectations import check_events
from harness.faults.ensemble.schedule import ALL_FAULTS
from raftkeeper.protocol.problems import Problem, Runbook
from raftkeeper.server.logs.event_history import MESSAGES

ROOT = Path(__file__).parents[3]


def test_every_fault_has_a_row_and_every_row_a_situation() -> None:
    names = [situation.fault.name for situation in table.SITUATIONS]
    assert {fault.name for fault in ALL_FAULTS} <= set(names)
    assert sorted(table.TABLE) == sorted(names), "add a row to harness/faults/diagnosis/table.py"
    assert set(table.SAMPLE) <= set(names)


def test_rows_name_existing_pages_events_and_alerts() -> None:
    rows = table.TABLE.values()
    pages = {page.stem for page in (ROOT / "docs/runbook").glob("*.md")}
    assert {headline.page for row in rows for headline in row.headlines} - pages == {""}
    events = {name for messages in MESSAGES.values() for name in messages} | set(find_warnings())
    assert {row.event.partition(":")[0] for row in rows} - events == {""}
    for rules in rule_sets():
        names = {rule["alert"] for group in rules.groups for rule in group["rules"]}
        shipped = {name.removeprefix(PREFIX) for name in names} | set(Runbook)
        assert {name for row in rows for name in row.alerts | row.may_fire} <= shipped


@pytest.mark.parametrize(
    ("health", "page", "message", "member_id", "is_right"),
    [
        ("degraded", "storage-stall", "member 2 has a stalled disk", 2, True),
        ("unavailable", "storage-stall", "member 2 has a stalled disk", 2, False),
        ("degraded", "member-lagging", "member 2 has a stalled disk", 2, False),
        ("degraded", "storage-stall", "member 3 has a stalled disk", 3, False),
        ("degraded", "storage-stall", "member 3 has a stalled disk", 2, False),
        ("degraded", "storage-stall", "member 2 is not in sync", 2, False),
    ],
)
def test_headline_needs_the_verdict_the_page_the_member_and_the_cause(
    health: str, page: str, message: str, member_id: int, *, is_right: bool
) -> None:
    (headline,) = table.STALLED
    problem = Problem(runbook=page, message=message, member_id=member_id)
    assert headline.matches(health, [problem], victims=[2]) is is_right


def test_timeline_needs_the_expected_event_and_blames_no_healthy_disk() -> None:
    row = table.TABLE["long replay"]
    started, stalled = ({"name": name, "message": ""} for name in (row.event, "storage.stalled"))
    failures = [check_events(row, entries) for entries in ([started], [], [started, stalled])]
    assert list(map(len, failures)) == [0, 1, 1]
