"""Tests of the bounded in-memory history of log events."""

import json
import subprocess
import sys
from itertools import count
from pathlib import Path
from typing import get_args

from tests.unit.server.logs.logged_warnings import find_warnings

import raftkeeper
from raftkeeper.protocol.admin_models.member import EventKind
from raftkeeper.server.basics import limits
from raftkeeper.server.logs.event_history import EXEMPT, MESSAGES, EventHistory


def test_flood_of_one_event_does_not_evict_others() -> None:
    history = EventHistory(count().__next__)
    history.record("info", {"event": "ensemble.leader", "leader": 2, "term": 7})
    for _ in range(limits.EVENTS_KEPT * 3):
        history.record("warning", {"event": "log.fsync_slow", "duration_ms": 1500})
    events = history.newest(10_000)
    assert len(events) == limits.EVENTS_KEPT + 1
    assert events[0].message.startswith("an fsync of the log took 1500 ms")
    assert events[-1].message == "member 2 is the leader of term 7"
    assert history.newest(10) == [*events[:9], events[-1]]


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


def test_every_warning_of_the_node_is_recorded_or_exempt() -> None:
    history, warnings = EventHistory(count().__next__), find_warnings()
    for name, level in warnings.items():
        history.record(level, {"event": name, "reason": "why"})
    events = history.newest()
    assert len(warnings) > 50
    assert {event.name for event in events} == warnings.keys() - EXEMPT.keys()
    assert all(event.message and event.kind in get_args(EventKind) for event in events)


NEW_WARNINGS = """
import json, logging
from raftkeeper.server.logs import logger
logger.set_up_logging("error", "json")
log = logger.get_logger("test")
log.warning("fan.too_loud", reason="it rattles", rpm=9000, password="hunter2", path="/hunter2")
log.critical("fan.broke", reason="hunter2", exc_info=ValueError("hunter2"))
log.info("fan.started")
logging.getLogger("raftkeeper.storage").warning("a block is %s", "torn")
logging.getLogger("raftkeeper.storage").info("all is well")
logging.getLogger("asyncio").error("hunter2")
events = logger.history.newest()[::-1]
assert "hunter2" not in repr(events)
print(json.dumps([[event.kind, event.message] for event in events]))
"""


def test_new_warning_of_any_logger_becomes_an_event_without_its_secrets() -> None:
    done = subprocess.run(
        [sys.executable, "-c", NEW_WARNINGS], capture_output=True, text=True, check=True
    )
    assert json.loads(done.stdout) == [
        ["health", "fan too loud (rpm 9000): it rattles"],
        ["health", "fan broke: unexpected ValueError; see the node's log"],
        ["disk", "storage warning: a block is torn"],
        ["health", "library error: see the node's log for a message from asyncio"],
    ]
    assert "torn" not in done.stderr


def test_repeats_are_summed_up_for_a_minute_and_rarely_saved() -> None:
    history = EventHistory(count(step=50).__next__)
    for number in range(1_201):
        history.record(
            "warning", {"event": "client.rejected", "reason": "no", "address": f"a{number}"}
        )
    assert [event.message for event in history.newest()] == [
        "rejected a client: no (count 1, first from a1200)",
        "rejected a client: no (count 1200, first from a0)",
    ]
    assert len(history.unsaved) == 12
    restarted = EventHistory(count().__next__)
    restarted.restore(history.unsaved)
    assert len(restarted.newest()) == 2


def test_client_cannot_add_events_by_varying_the_reason() -> None:
    history = EventHistory(count().__next__)
    for number in range(1_000):
        history.record("warning", {"event": "sasl.auth_failed", "reason": f"{number} bytes"})
    others, *distinct = history.newest()
    assert len(distinct) == limits.EVENT_TOPICS_MAX
    assert others.message.endswith("see the node's log (count 995)")
