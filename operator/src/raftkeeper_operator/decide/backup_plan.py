"""What to do about backups: start, finish, create those that are due, delete old ones. Pure.

Backups do not disturb an ensemble, so they are not part of the cluster's plan: they are handled beside it.
Every action is safe to repeat.
"""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, TypeAlias

from raftkeeper_operator.decide.cron import InvalidSchedule, parse_schedule
from raftkeeper_operator.observe.observed_backups import (
    ObservedBackup,
    ObservedBackups,
    ObservedJob,
    ObservedSchedule,
)

RUNNING_AT_ONCE = 2
"""Backups of one cluster at a time. A member sends at most four snapshots at a time, and other members need
some of these."""


@dataclass(frozen=True, slots=True)
class StartBackup:
    """Create the Job of the backup."""

    backup: str
    uid: str


@dataclass(frozen=True, slots=True)
class FinishBackup:
    """Write the result of the backup into its status."""

    backup: str
    uid: str
    result: dict[str, Any] | None
    """What the Job reported; None when it failed."""
    message: str = ""


@dataclass(frozen=True, slots=True)
class CreateBackup:
    """Create a RaftKeeperBackup for a schedule. Its name contains the time at which it is due, so it is created
    only once.
    """

    schedule: str
    uid: str
    backup: str
    due_ms: int


@dataclass(frozen=True, slots=True)
class DeleteBackupFile:
    """Create the Job that deletes the file of an outdated backup."""

    backup: str
    uid: str


@dataclass(frozen=True, slots=True)
class DeleteBackup:
    """Delete the RaftKeeperBackup of a file that is gone."""

    backup: str
    uid: str


BackupAction: TypeAlias = (
    StartBackup | FinishBackup | CreateBackup | DeleteBackupFile | DeleteBackup
)


def decide_backups(observed: ObservedBackups) -> tuple[BackupAction, ...]:
    """Everything that is due now."""
    actions = list(_finish(observed))
    actions += _start(observed)
    for schedule in observed.schedules:
        actions += _make_due(observed, schedule)
        actions += _remove_outdated(observed, schedule)
    return tuple(actions)


def next_due_ms(schedule: ObservedSchedule, now_ms: int) -> int:
    """When a schedule wants its next backup; 0 for never."""
    if schedule.spec.suspend:
        return 0
    try:
        return parse_schedule(schedule.spec.schedule).next_after(now_ms)
    except InvalidSchedule:
        return 0


def _finish(observed: ObservedBackups) -> Iterator[BackupAction]:
    for backup in observed.backups:
        if backup.phase != "Running":
            continue
        if backup.job is None:
            gone = "its Job is gone, so its result is not known"
            yield FinishBackup(backup.name, backup.uid, None, gone)
        elif backup.job.done:
            yield _outcome(backup, backup.job)


def _outcome(backup: ObservedBackup, job: ObservedJob) -> FinishBackup:
    said = _parse_result(job.termination_message)
    if job.succeeded and "sha256" in said:
        return FinishBackup(backup.name, backup.uid, said)
    message = str(
        said.get("error") or job.termination_message or "its Job failed without a message"
    )
    return FinishBackup(backup.name, backup.uid, None, message)


def _parse_result(termination_message: str) -> dict[str, Any]:
    try:
        said = json.loads(termination_message)
    except ValueError:
        return {}
    return said if isinstance(said, dict) else {}


def _start(observed: ObservedBackups) -> list[BackupAction]:
    if observed.why_not:
        return []
    running = sum(backup.phase == "Running" for backup in observed.backups)
    waiting = [backup for backup in observed.backups if backup.phase in {"", "Pending"}]
    waiting.sort(key=lambda backup: (backup.created_ms, backup.name))
    room = max(0, RUNNING_AT_ONCE - running)
    return [StartBackup(backup.name, backup.uid) for backup in waiting[:room]]


def _make_due(observed: ObservedBackups, schedule: ObservedSchedule) -> Iterator[BackupAction]:
    if schedule.spec.suspend or observed.why_not:
        return
    if any(not backup.ended for backup in observed.of(schedule.name)):
        # One backup at a time is enough, even if it takes longer than the time between two.
        return
    since_ms = max(schedule.last_scheduled_ms, schedule.created_ms)
    try:
        # If several were missed, for instance because no operator ran, only the last one is made.
        due_ms = parse_schedule(schedule.spec.schedule).latest(since_ms, observed.now_ms)
    except InvalidSchedule:
        return
    if due_ms:
        moment = datetime.fromtimestamp(due_ms // 1000, UTC)
        name = f"{schedule.name}-{moment:%Y%m%d%H%M}"
        yield CreateBackup(schedule.name, schedule.uid, name, due_ms)


def _remove_outdated(
    observed: ObservedBackups, schedule: ObservedSchedule
) -> Iterator[BackupAction]:
    for backup in outdated(observed, schedule):
        if backup.phase == "Failed" or (backup.removal is not None and backup.removal.succeeded):
            yield DeleteBackup(backup.name, backup.uid)
        elif backup.removal is None:
            yield DeleteBackupFile(backup.name, backup.uid)


def outdated(observed: ObservedBackups, schedule: ObservedSchedule) -> tuple[ObservedBackup, ...]:
    """Backups that exceed a limit of the retention. The newest successful backup is always kept."""
    retention = schedule.spec.retention
    found = []
    for phase in ("Succeeded", "Failed"):
        same = [backup for backup in observed.of(schedule.name) if backup.phase == phase]
        for place, backup in enumerate(same):
            age_ms = observed.now_ms - backup.created_ms
            too_old = retention.max_age_ms is not None and age_ms > retention.max_age_ms
            newest = place == 0 and phase == "Succeeded"
            if not newest and (place >= retention.keep_last or too_old):
                found.append(backup)
    return tuple(found)
