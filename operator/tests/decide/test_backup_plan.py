"""Decisions about backups: which are started, finished, created and deleted, and when nothing is done."""

from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

from raftkeeper_operator.api.backup import BackupScheduleSpec, BackupSpec
from raftkeeper_operator.decide.backup_plan import (
    CONCURRENT_BACKUPS_MAX,
    CreateBackup,
    DeleteBackup,
    DeleteBackupFile,
    FinishBackup,
    StartBackup,
    decide_backups,
    next_due_ms,
)
from raftkeeper_operator.observe.observed_backups import (
    ObservedBackup,
    ObservedBackups,
    ObservedJob,
    ObservedSchedule,
)

HOUR_MS = 3_600_000
NOW_MS = int(datetime(2026, 5, 1, 12, 30, tzinfo=UTC).timestamp()) * 1000
PLACE = {"cluster": "zoo", "destination": {"volume": {"claimName": "backups"}}}
SPEC = BackupSpec.model_validate(PLACE)
DONE = ObservedJob(
    "j", "ju", done=True, succeeded=True, termination_message='{"sha256": "x", "znodes": 5}'
)


def backup(name: str, phase: str = "", age_h: float = 1, **more: Any) -> ObservedBackup:
    created_ms = NOW_MS - int(age_h * HOUR_MS)
    return ObservedBackup(name, f"uid-{name}", created_ms, SPEC, phase, **more)


def schedule(text: str = "0 * * * *", last_h: float = 0.4, **spec: Any) -> ObservedSchedule:
    made = BackupScheduleSpec.model_validate({**PLACE, "schedule": text, **spec})
    created_ms = NOW_MS - 1000 * HOUR_MS
    return ObservedSchedule("s", "su", created_ms, made, NOW_MS - int(last_h * HOUR_MS))


def observed(
    *backups: ObservedBackup, schedules: tuple[ObservedSchedule, ...] = ()
) -> ObservedBackups:
    return ObservedBackups(NOW_MS, "", backups, schedules)


def test_a_new_backup_is_started() -> None:
    """The oldest one is started first, and only a few run at the same time."""
    many = [backup(f"b{age}", age_h=age) for age in range(1, 5)]
    started = decide_backups(observed(*many))
    assert started == (StartBackup("b4", "uid-b4"), StartBackup("b3", "uid-b3"))
    running = [backup(f"r{n}", "Running", job=ObservedJob("j", "u", done=False)) for n in range(2)]
    assert len(running) == CONCURRENT_BACKUPS_MAX
    assert decide_backups(observed(*many, *running)) == ()


def test_nothing_is_started_without_a_leader() -> None:
    """The backup waits until there is a leader."""
    waiting = replace(
        observed(backup("b"), schedules=(schedule(last_h=9),)), blocked_reason="no leader"
    )
    assert decide_backups(waiting) == ()


def test_a_job_that_ended_well_finishes_its_backup() -> None:
    """The result is in the Job's termination message."""
    (action,) = decide_backups(observed(backup("b", "Running", job=DONE)))
    assert action == FinishBackup("b", "uid-b", {"sha256": "x", "znodes": 5})


def test_a_job_that_failed_says_why() -> None:
    """The message is the Job's own, or else that of Kubernetes."""
    for termination_message, message in (
        ('{"error": "the bucket refused"}', "the bucket refused"),
        (
            "Job has reached the specified backoff limit",
            "Job has reached the specified backoff limit",
        ),
        ("", "its Job failed without a message"),
    ):
        job = ObservedJob("j", "u", done=True, termination_message=termination_message)
        (action,) = decide_backups(observed(backup("b", "Running", job=job)))
        assert action == FinishBackup("b", "uid-b", None, message)


def test_a_job_that_says_nothing_has_not_succeeded() -> None:
    """A backup without a digest counts as failed."""
    (action,) = decide_backups(
        observed(backup("b", "Running", job=replace(DONE, termination_message="[]")))
    )
    assert isinstance(action, FinishBackup)
    assert action.result is None


def test_a_job_that_is_gone_ends_its_backup() -> None:
    """Its result is not known, so the backup counts as failed."""
    (action,) = decide_backups(observed(backup("b", "Running")))
    assert isinstance(action, FinishBackup)
    assert action.result is None


def test_what_has_ended_stays_ended() -> None:
    """A finished backup does not change, whatever its Job reports later."""
    ended = (backup("a", "Succeeded", job=DONE), backup("b", "Failed"))
    assert decide_backups(observed(*ended)) == ()


def test_a_due_backup_is_made_with_its_moment_in_the_name() -> None:
    """Two operators choose the same name, so there is only one backup."""
    (action,) = decide_backups(observed(schedules=(schedule(last_h=0.6),)))
    due_ms = NOW_MS - HOUR_MS // 2
    assert action == CreateBackup("s", "su", "s-202605011200", due_ms)


def test_many_missed_backups_are_made_once() -> None:
    """After a long pause only the last missed backup is made."""
    (action,) = decide_backups(observed(schedules=(schedule(last_h=500),)))
    assert isinstance(action, CreateBackup)
    assert action.backup == "s-202605011200"


def test_no_backup_is_made_before_its_time_or_while_one_runs() -> None:
    """None is made if the schedule is not due, suspended or wrong, or if its last backup still runs."""
    running = backup("b", "Running", schedule="s", job=ObservedJob("j", "u", done=False))
    for found in (
        observed(schedules=(schedule(last_h=0.4),)),
        observed(schedules=(schedule(last_h=9, suspend=True),)),
        observed(schedules=(schedule("0 0 30 2 *", last_h=9),)),
        observed(running, schedules=(schedule(last_h=9),)),
    ):
        assert decide_backups(found) == ()


def test_next_due_is_after_now() -> None:
    """The operator starts a step at this time. 0 means never."""
    assert next_due_ms(schedule(), NOW_MS) == NOW_MS + HOUR_MS // 2
    assert next_due_ms(schedule(suspend=True), NOW_MS) == 0
    assert next_due_ms(schedule("61 * * * *"), NOW_MS) == 0


def of_schedule(*ages_h: float, phase: str = "Succeeded") -> list[ObservedBackup]:
    return [backup(f"{phase[0]}{age}", phase, age_h=age, schedule="s") for age in ages_h]


def test_those_beyond_the_count_lose_their_files() -> None:
    """The oldest backups are deleted: first the file, and then the resource."""
    kept = schedule(retention={"keepLast": 2})
    made = of_schedule(1, 2, 3)
    assert decide_backups(observed(*made, schedules=(kept,))) == (DeleteBackupFile("S3", "uid-S3"),)
    removing = replace(made[2], removal=ObservedJob("r", "u", done=False))
    assert decide_backups(observed(*made[:2], removing, schedules=(kept,))) == ()
    failed = replace(made[2], removal=ObservedJob("r", "u", done=True))
    assert decide_backups(observed(*made[:2], failed, schedules=(kept,))) == ()
    removed = replace(made[2], removal=replace(DONE, name="r"))
    assert decide_backups(observed(*made[:2], removed, schedules=(kept,))) == (
        DeleteBackup("S3", "uid-S3"),
    )


def test_the_newest_that_succeeded_always_stays() -> None:
    """Its age does not matter, nor how many backups have failed since."""
    kept = schedule(retention={"keepLast": 1, "maxAge": "1h"})
    made = [*of_schedule(50), *of_schedule(1, 2, phase="Failed")]
    assert decide_backups(observed(*made, schedules=(kept,))) == (DeleteBackup("F2", "uid-F2"),)


def test_those_of_people_are_never_removed() -> None:
    """The retention of a schedule applies only to backups that the schedule has made."""
    kept = schedule(retention={"keepLast": 1})
    by_hand = [backup(f"h{age}", "Succeeded", age_h=age) for age in (1, 2, 3)]
    assert decide_backups(observed(*by_hand, schedules=(kept,))) == ()
