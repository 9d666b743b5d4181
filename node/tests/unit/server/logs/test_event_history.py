"""Tests of the bounded in-memory history of log events."""

from itertools import count
from pathlib import Path
from typing import get_args

import raftkeeper
from raftkeeper.protocol.admin_models.member import EventKind
from raftkeeper.server.basics import limits
from raftkeeper.server.logs.event_history import MESSAGES, EventHistory


def test_flood_of_one_event_does_not_evict_others() -> None:
    history = EventHistory(count().__next__)
    history.record("info", {"event": "ensemble.leader", "leader": 2, "term": 7})
    for _ in range(limits.EVENTS_KEPT * 3):
        history.record("warning", {"event": "log.fsync_slow", "duration_ms": 1500})
    events = history.newest(10_000)
    assert len(events) == limits.EVENTS_KEPT + 1
    assert events[0].message == "an fsync of the log took 1500 ms"
    assert events[-1].message == "member 2 is the leader of term 7"


def test_events_are_selected_by_kind_time_and_count() -> None:
    history = EventHistory(count(100).__next__)
    for name in (
        "node.serving",
        "ensemble.no_leader",
        "client.closed",
        "storage.full",
        "ensemble.leader",
    ):
        history.record("info", {"event": name})
    assert [event.time_ms for event in history.newest(9)] == [103, 102, 101, 100]
    assert [event.time_ms for event in history.newest(9, kind="election")] == [103, 101]
    assert [event.time_ms for event in history.newest(9, since_ms=102)] == [103, 102]
    assert [event.name for event in history.newest(1)] == ["ensemble.leader"]


def test_long_fields_are_truncated_and_configuration_problems_are_omitted() -> None:
    history = EventHistory(count().__next__)
    history.record(
        "error", {"event": "config.reload_failed", "problems": "hunter2", "effect": "x" * 9_000}
    )
    (event,) = history.newest(1)
    assert "hunter2" not in repr(event)
    assert len(repr(event)) < 2 * limits.EVENT_FIELD_MAX


def test_event_history_table_matches_the_log_events_and_api_kinds() -> None:
    files = Path(raftkeeper.__file__).parent.rglob("*.py")
    source = "".join(file.read_text() for file in files if file.name != "event_history.py")
    assert [
        name for names in MESSAGES.values() for name in names if f'"{name}"' not in source
    ] == []
    assert set(MESSAGES) == set(get_args(EventKind))
