"""Tests that effects do not displace their cause from the timeline."""

from dataclasses import replace

from raftkeeper.diagnostics.folding import RUN_GAP_MS, fold_expiries, fold_repeats, select_entries
from raftkeeper.diagnostics.reports import TimelineEntry
from raftkeeper.protocol.admin_models.member import Event, Events

ELECTION = TimelineEntry(
    time_ms=0, kind="election", name="ensemble.leader", level="info", message="", member_ids=(1,)
)
EXPIRY = replace(ELECTION, kind="session", name="session.expired", session_id="0x1")


def folded(*reasons: str) -> list[str]:
    """Return the messages of warnings that are ten seconds apart, after folding. `renewed` is their recovery."""
    events = [
        Event(
            sequence=number,
            time_ms=number * 10_000,
            kind="network",
            name="lease",
            level="info" if reason == "renewed" else "warning",
            message=reason,
            fields={"reason": reason, "count": 2},
        )
        for number, reason in enumerate(reasons)
    ]
    return [
        one.message for one in reversed(fold_repeats(Events(events=tuple(events[::-1]))).events)
    ]


def test_repeats_are_folded_but_another_reason_and_a_relapse_are_not() -> None:
    assert folded("a", "a", "b", "a", "a", "renewed", "a") == [
        "a; 6 more in the next 40 s",
        "b",
        "renewed",
        "a",
    ]


def test_disk_that_is_full_again_does_not_end_with_its_recovery() -> None:
    names = ["storage.full", "storage.space_available"] * 4 + ["storage.full"]
    events = [
        Event(
            sequence=at, time_ms=at, kind="disk", name=name, level="warning", message="", fields={}
        )
        for at, name in enumerate(names)
    ]
    assert fold_repeats(Events(events=tuple(events[::-1]))).events[0] == events[-1]


def test_run_of_expiries_is_one_entry_that_admits_an_incomplete_count() -> None:
    later = replace(EXPIRY, time_ms=2 * RUN_GAP_MS)
    run, single = fold_expiries([*[EXPIRY] * 60, later], has_older=True)
    assert run.message == "at least 60 sessions expired within 1 s, including 0x1"
    assert single == later


def test_frequent_events_give_way_to_an_older_rare_one() -> None:
    flaps = [replace(ELECTION, name="peer.connected", time_ms=time) for time in range(99)]
    assert select_entries([ELECTION, *flaps], 10) == (ELECTION, *flaps[-9:])


def test_clients_cannot_fill_the_timeline_with_different_events() -> None:
    rejections = [replace(ELECTION, kind="access", name=str(number)) for number in range(99)]
    assert select_entries([ELECTION, *rejections], 10) == (ELECTION, *rejections[-9:])
