"""Tests for the decisions that start, finish, schedule and prune backups."""

from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

import pytest

from raftkeeper_operator.api.backup import BackupScheduleSpec, BackupSpec
from raftkeeper_operator.decide.backups import backup_plan
from raftkeeper_operator.decide.backups.backup_plan import (
    CONCURRENT_BACKUPS_MAX,
    CreateBackup,
    DeleteBackup,
    DeleteBackupFile,
    FinishBackup,
    StartBackup,
    decide_backups,
    next_due_ms,
    outdated,
)
from raftkeeper_operator.observe.observed_backups import (
    ObservedBackup,
    ObservedBackups,
    ObservedJob,
    ObservedSchedule,
)
from raftkeeper_operator.report.backup_status import backup_condition, schedule_report

HOUR_MS = 3_600_000
NOW_MS = int(datetime(2026, 5, 1, 12, 30, tzinfo=UTC).timestamp()) * 1000
BASE_SPEC = {"cluster": "zoo", "destination": {"volume": {"claimName": "backups"}}}
SPEC = BackupSpec.model_validate(BASE_SPEC)
DONE = ObservedJob(
    "j", "ju", done=True, succeeded=True, termination_message='{"sha256": "x", "znodes": 5}'
)


def backup(name: str, phase: str = "", age_h: float = 1, **more: Any) -> ObservedBackup:
    created_ms = NOW_MS - int(age_h * HOUR_MS)
    return ObservedBackup(name, f"uid-{name}", created_ms, SPEC, phase, **more)


def schedule(text: str = "0 * * * *", last_h: float = 0.4, **spec: Any) -> ObservedSchedule:
    made = BackupScheduleSpec.model_validate({**BASE_SPEC, "schedule": text, **spec})
    created_ms = NOW_MS - 1000 * HOUR_MS
    return ObservedSchedule("s", "su", created_ms, made, NOW_MS - int(last_h * HOUR_MS))


def observed(
    *backups: ObservedBackup, schedules: tuple[ObservedSchedule, ...] = ()
) -> ObservedBackups:
    return ObservedBackups(NOW_MS, "", backups, schedules)


def test_backups_start_oldest_first_up_to_the_concurrency_limit() -> None:
    many = [backup(f"b{age}", age_h=age) for age in range(1, 5)]
    started = decide_backups(observed(*many))
    assert started == (StartBackup("b4", "uid-b4"), StartBackup("b3", "uid-b3"))
    running = [backup(f"r{n}", "Running", job=ObservedJob("j", "u", done=False)) for n in range(2)]
    assert len(running) == CONCURRENT_BACKUPS_MAX
    assert decide_backups(observed(*many, *running)) == ()


def test_no_backup_starts_without_a_leader() -> None:
    waiting = replace(
        observed(backup("b"), schedules=(schedule(last_h=9),)), blocked_reason="no leader"
    )
    assert decide_backups(waiting) == ()


def test_successful_job_finishes_its_backup() -> None:
    (action,) = decide_backups(observed(backup("b", "Running", job=DONE)))
    assert action == FinishBackup("b", "uid-b", {"sha256": "x", "znodes": 5})


def test_failed_job_reports_its_error() -> None:
    for termination_message, message in (
        ('{"error": "the bucket refused"}', "the bucket refused"),
        (
            "Job has reached the specified backoff limit",
            "Job has reached the specified backoff limit",
        ),
        ("", "the backup Job reported no result"),
    ):
        job = ObservedJob("j", "u", done=True, termination_message=termination_message)
        (action,) = decide_backups(observed(backup("b", "Running", job=job)))
        assert action == FinishBackup("b", "uid-b", None, message)


def test_backup_fails_if_its_job_reports_no_checksum() -> None:
    (action,) = decide_backups(
        observed(backup("b", "Running", job=replace(DONE, termination_message="[]")))
    )
    assert isinstance(action, FinishBackup)
    assert action.result is None


def test_running_backup_fails_if_its_job_was_deleted() -> None:
    (action,) = decide_backups(observed(backup("b", "Running")))
    assert isinstance(action, FinishBackup)
    assert action.result is None


def test_finished_backup_is_never_changed() -> None:
    ended = (backup("a", "Succeeded", job=DONE), backup("b", "Failed"))
    assert decide_backups(observed(*ended)) == ()


def test_scheduled_backup_is_named_after_its_due_time() -> None:
    """A deterministic name prevents duplicates if the action is repeated."""
    (action,) = decide_backups(observed(schedules=(schedule(last_h=0.6),)))
    due_ms = NOW_MS - HOUR_MS // 2
    assert action == CreateBackup("s", "su", "s-202605011200", due_ms)


def test_only_the_latest_missed_backup_is_created() -> None:
    (action,) = decide_backups(observed(schedules=(schedule(last_h=500),)))
    assert isinstance(action, CreateBackup)
    assert action.backup == "s-202605011200"


def test_schedule_creates_no_backup_when_not_due_suspended_or_busy() -> None:
    running = backup("b", "Running", schedule="s", job=ObservedJob("j", "u", done=False))
    for found in (
        observed(schedules=(schedule(last_h=0.4),)),
        observed(schedules=(schedule(last_h=9, suspend=True),)),
        observed(schedules=(schedule("0 0 30 2 *", last_h=9),)),
        observed(running, schedules=(schedule(last_h=9),)),
    ):
        assert decide_backups(found) == ()


def test_suspended_or_invalid_schedule_has_no_due_time() -> None:
    assert next_due_ms(schedule(), NOW_MS) == NOW_MS + HOUR_MS // 2
    assert next_due_ms(schedule(suspend=True), NOW_MS) == 0
    assert next_due_ms(schedule("61 * * * *"), NOW_MS) == 0


def scheduled_backups(*ages_h: float, phase: str = "Succeeded") -> list[ObservedBackup]:
    return [backup(f"{phase[0]}{age}", phase, age_h=age, schedule="s") for age in ages_h]


def test_pruning_deletes_backup_data_before_the_resource() -> None:
    kept = schedule(retention={"keepLast": 2})
    made = scheduled_backups(1, 2, 3)
    assert decide_backups(observed(*made, schedules=(kept,))) == (DeleteBackupFile("S3", "uid-S3"),)
    removing = replace(made[2], removal=ObservedJob("r", "u", done=False))
    assert decide_backups(observed(*made[:2], removing, schedules=(kept,))) == ()
    failed = replace(made[2], removal=ObservedJob("r", "u", done=True))
    assert decide_backups(observed(*made[:2], failed, schedules=(kept,))) == ()
    removed = replace(made[2], removal=replace(DONE, name="r"))
    assert decide_backups(observed(*made[:2], removed, schedules=(kept,))) == (
        DeleteBackup("S3", "uid-S3"),
    )


def test_latest_successful_backup_is_never_pruned() -> None:
    kept = schedule(retention={"keepLast": 1, "maxAge": "1h"})
    made = [*scheduled_backups(50), *scheduled_backups(1, 2, phase="Failed")]
    assert decide_backups(observed(*made, schedules=(kept,))) == (DeleteBackup("F2", "uid-F2"),)


@pytest.mark.parametrize(
    ("retention", "kept"),
    [({"maxAge": "720h"}, 48), ({"maxAge": "10h"}, 10), ({"maxAge": "1h"}, 7), ({}, 7)],
)
def test_backup_is_kept_while_either_limit_keeps_it(retention: dict[str, str], kept: int) -> None:
    made, hourly = scheduled_backups(*range(1, 49)), schedule(retention=retention)
    assert outdated(observed(*made, schedules=(hourly,)), hourly) == tuple(made[kept:])


def test_failed_backups_are_not_kept_for_their_age() -> None:
    made = scheduled_backups(1, 2, 3, phase="Failed")
    hourly = schedule(retention={"keepLast": 1, "maxAge": "720h"})
    assert outdated(observed(*made, schedules=(hourly,)), hourly) == tuple(made[1:])


def test_manual_backups_are_never_pruned() -> None:
    kept = schedule(retention={"keepLast": 1})
    manual = [backup(f"h{age}", "Succeeded", age_h=age) for age in (1, 2, 3)]
    assert decide_backups(observed(*manual, schedules=(kept,))) == ()


def test_retention_never_deletes_the_backups_of_an_earlier_ensemble() -> None:
    def taken(age_h: int, cluster_id: str) -> ObservedBackup:
        name = f"b{age_h}"
        return backup(name, "Succeeded", age_h, schedule="s", cluster_id=cluster_id, sha256=name)

    backups = [
        *(taken(age, "empty") for age in (1, 2, 3)),
        *(taken(age, "lost") for age in (4, 5, 99)),
    ]
    policy = schedule(retention={"keepLast": 2, "maxAge": "2h"})
    actions = decide_backups(observed(*backups, schedules=(policy,)))
    assert actions == (DeleteBackupFile("b3", "uid-b3", "b3"),)


@pytest.mark.parametrize(
    ("count", "last_h", "is_created"), [(3, 1.5, True), (4, 1.5, False), (4, 3.5, True)]
)
def test_schedule_with_too_many_backups_slows_down_and_deletes_none(
    monkeypatch: pytest.MonkeyPatch, *, count: int, last_h: float, is_created: bool
) -> None:
    monkeypatch.setattr(backup_plan, "FULL_PACE_BACKUPS_MAX", 4)
    hourly = schedule(last_h=last_h, retention={"keepLast": 1, "maxAge": "12h"})
    state = observed(*scheduled_backups(*range(4, 4 + count)), schedules=(hourly,))
    assert [type(action) for action in decide_backups(state)] == [CreateBackup] * is_created
    status, (_, _, reported, message) = schedule_report(state, hourly, {})
    assert reported == "OnSchedule"
    assert "at most one every 3h" in message
    assert status["nextScheduledAt"] == f"2026-05-01T{13 if is_created else 14}:00:00Z"


@pytest.mark.parametrize(("text", "is_announced"), [("*/5 * * * *", False), ("* * * * *", True)])
def test_slowing_down_is_announced_before_the_first_backup(text: str, is_announced: bool) -> None:
    monthly = schedule(text, retention={"maxAge": "720h"})
    _, verdict = schedule_report(observed(schedules=(monthly,)), monthly, {})
    assert ("at most one every 4m20s" in verdict[3]) == is_announced


@pytest.mark.parametrize(
    ("phase", "reason"), [("Succeeded", "LastBackupSucceeded"), ("Failed", "BackupFailed")]
)
def test_slowed_schedule_is_as_healthy_as_its_latest_backup(
    monkeypatch: pytest.MonkeyPatch, phase: str, reason: str
) -> None:
    monkeypatch.setattr(backup_plan, "FULL_PACE_BACKUPS_MAX", 4)
    hourly = schedule(retention={"maxAge": "12h"})
    latest = backup("latest", phase, schedule="s", completed_ms=NOW_MS)
    state = observed(latest, *scheduled_backups(4, 5, 6, 7), schedules=(hourly,))
    assert backup_condition(state, {})[2] == reason
    message = schedule_report(state, hourly, {})[1][3]
    assert ("latest failed" in message) == (phase == "Failed")
    assert "every 3h" in message


def test_limit_of_an_uneven_schedule_is_announced_at_any_time() -> None:
    uneven = schedule("0,1 * * * *", retention={"maxAge": "8760h"})
    for minute in range(60):
        state = replace(observed(schedules=(uneven,)), now_ms=NOW_MS + minute * 60_000)
        assert "at most one every" in schedule_report(state, uneven, {})[1][3]


def test_stuck_removals_do_not_hold_up_those_at_another_destination() -> None:
    moved = BackupSpec.model_validate(BASE_SPEC | {"destination": {"s3": {"bucket": "new"}}})
    stuck = ObservedJob("j", "u", done=False)
    old = [replace(one, removal=stuck) for one in scheduled_backups(*range(3, 200))]
    new = [replace(one, spec=moved) for one in scheduled_backups(1, 2)]
    state = observed(*new, *old, schedules=(schedule(retention={"keepLast": 1}),))
    assert decide_backups(state) == (DeleteBackupFile(new[1].name, new[1].uid),)


def test_expired_backups_are_removed_in_batches() -> None:
    hourly = schedule(retention={"keepLast": 1})
    made = list(scheduled_backups(*range(1, 300)))
    made[-1] = replace(made[-1], removal=ObservedJob("j", "u", done=False))
    actions = decide_backups(observed(*made, schedules=(hourly,)))
    assert len(actions) == backup_plan.REMOVALS_MAX - 1
