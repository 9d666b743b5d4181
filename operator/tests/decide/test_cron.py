"""Tests for cron schedules."""

from datetime import UTC, datetime

import pytest

from raftkeeper_operator.decide.backups.cron import InvalidSchedule, parse_schedule


def at(text: str) -> int:
    return int(datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp()) * 1000


@pytest.mark.parametrize(
    ("expression", "after", "due"),
    [
        ("0 3 * * *", "2026-05-01T02:59:59", "2026-05-01T03:00"),
        ("0 3 * * *", "2026-05-01T03:00:00", "2026-05-02T03:00"),
        ("*/15 * * * *", "2026-05-01T10:01", "2026-05-01T10:15"),
        ("5-10/5,40 8 * * *", "2026-05-01T08:05", "2026-05-01T08:10"),
        ("5-10/5,40 8 * * *", "2026-05-01T08:10", "2026-05-01T08:40"),
        ("0 0 31 * *", "2026-04-30T12:00", "2026-05-31T00:00"),
        ("0 0 29 2 *", "2026-03-01T00:00", "2028-02-29T00:00"),
        ("30 1 * * 1", "2026-05-01T00:00", "2026-05-04T01:30"),
        ("0 0 * * 7", "2026-05-01T00:00", "2026-05-03T00:00"),
        ("0 0 * * 0", "2026-05-01T00:00", "2026-05-03T00:00"),
        ("0 0 2 * 5", "2026-04-30T00:00", "2026-05-01T00:00"),
        ("0 12 * 12 *", "2026-12-31T12:00", "2027-12-01T12:00"),
        ("@hourly", "2026-05-01T10:00", "2026-05-01T11:00"),
        ("@monthly", "2026-05-01T00:00", "2026-06-01T00:00"),
        ("50/5 * * * *", "2026-05-01T10:51", "2026-05-01T10:55"),
    ],
)
def test_next_after_returns_the_next_scheduled_time(expression: str, after: str, due: str) -> None:
    assert parse_schedule(expression).next_after(at(after)) == at(due)


def test_latest_returns_the_last_scheduled_time_in_the_interval() -> None:
    now = at("2026-05-01T10:07:30")
    year_ago = at("2025-05-01T00:00")
    assert parse_schedule("* * * * *").latest(year_ago, now) == at("2026-05-01T10:07")
    assert parse_schedule("0 0 1 1 *").latest(year_ago, now) == at("2026-01-01T00:00")
    assert parse_schedule("0 3 * * *").latest(0, at("2026-05-01T03:00")) == at("2026-05-01T03:00")
    assert parse_schedule("0 3 * * *").latest(at("2026-05-01T03:00"), now) == 0


@pytest.mark.parametrize(
    ("expression", "words"),
    [
        ("0 3 * *", "has 4 fields"),
        ("0 0 3 * * *", "has 6 fields"),
        ("60 3 * * *", "'60 3 .*bad minute"),
        ("0 x * * *", "'0 x .*bad hour"),
        ("0 3 0 * *", "bad day-of-month"),
        ("0 3 * 13 *", "bad month"),
        ("0 3 * * 8", "bad day-of-week"),
        ("0 5-3 * * *", "bad hour"),
        ("*/0 * * * *", "bad minute"),
        ("0 0 30 2 *", "bad day-of-month"),
        ("@never x x x x", "'@never .*bad minute"),
    ],
)
def test_invalid_cron_expression_is_rejected_with_a_specific_error(
    expression: str, words: str
) -> None:
    with pytest.raises(InvalidSchedule, match=words):
        parse_schedule(expression)


def test_latest_returns_the_later_of_two_runs_one_minute_apart() -> None:
    schedule = parse_schedule("0,1 * * * *")
    hour_ms = 3_600_000
    assert schedule.latest(0, 10 * hour_ms + 30 * 60_000) == 10 * hour_ms + 60_000
