"""The status of backups and schedules, and the cluster's condition for its backups. Pure."""

from collections.abc import Mapping
from typing import Any

from raftkeeper_operator.decide.backup_plan import next_due_ms
from raftkeeper_operator.decide.cron import InvalidSchedule, parse_schedule
from raftkeeper_operator.observe.observed_backups import (
    ObservedBackup,
    ObservedBackups,
    ObservedSchedule,
)
from raftkeeper_operator.report.cluster_status import timestamp
from raftkeeper_operator.report.verdict import Verdict

Status = dict[str, Any]


def judge_waiting(observed: ObservedBackups) -> tuple[Status, Verdict]:
    """For a backup that has not started."""
    why = observed.why_not or "other backups of the cluster run first"
    message = f"it waits: {why}"
    return {"phase": "Pending", "message": message}, (
        "Complete",
        "False",
        "BackupRunning",
        message,
    )


def schedule_report(
    observed: ObservedBackups, schedule: ObservedSchedule, before: Mapping[str, Any]
) -> tuple[Status, Verdict]:
    """For a schedule: its last backups, and when the next one is due."""
    status: Status = {
        key: before[key] for key in ("lastScheduledAt", "lastBackup") if before.get(key)
    }
    made = observed.of(schedule.name)
    succeeded = [backup for backup in made if backup.phase == "Succeeded"]
    if succeeded:
        status["lastSuccessfulAt"] = timestamp(succeeded[0].completed_ms)
    elif before.get("lastSuccessfulAt"):
        status["lastSuccessfulAt"] = before["lastSuccessfulAt"]
    if due_ms := next_due_ms(schedule, observed.now_ms):
        status["nextScheduledAt"] = timestamp(due_ms)
    return status, _judge(observed, schedule)


def _judge(observed: ObservedBackups, schedule: ObservedSchedule) -> Verdict:
    if schedule.spec.suspend:
        return "Scheduled", "False", "Suspended", "spec.suspend is set"
    try:
        parse_schedule(schedule.spec.schedule)
    except InvalidSchedule as error:
        return "Scheduled", "False", "ScheduleInvalid", f"spec.schedule: {error}"
    made = observed.of(schedule.name)
    ended = [backup for backup in made if backup.ended]
    if ended and ended[0].phase == "Failed":
        message = f"{ended[0].name} failed; the next one is made when it is due"
        return "Scheduled", "True", "OnSchedule", message
    waiting = f"; none while {observed.why_not}" if observed.why_not else ""
    return "Scheduled", "True", "OnSchedule", f"backups are made when they are due{waiting}"


def judge_backups(observed: ObservedBackups | None, before: Mapping[str, Any]) -> Verdict:
    """The cluster's condition, by the newest finished backup. It does not change when backups could not be read."""
    kind = "BackupHealthy"
    if observed is None and before:
        return kind, before["status"], before["reason"], before.get("message", "")
    ended = _ended(observed)
    if not ended:
        return kind, "Unknown", "NoBackup", "there is no backup of this cluster"
    if ended[-1].phase == "Failed":
        return kind, "False", "BackupFailed", f"{ended[-1].name} failed"
    return kind, "True", "LastBackupSucceeded", f"{ended[-1].name} succeeded"


def last_backup(observed: ObservedBackups | None, before: Mapping[str, Any]) -> Status:
    """The part of the cluster's status that names the newest backup that succeeded."""
    succeeded = [backup for backup in _ended(observed) if backup.phase == "Succeeded"]
    if succeeded:
        newest = succeeded[-1]
        return {"lastBackup": {"name": newest.name, "at": timestamp(newest.completed_ms)}}
    kept = before.get("lastBackup") if observed is None else None
    return {"lastBackup": kept} if kept else {}


def _ended(observed: ObservedBackups | None) -> list[ObservedBackup]:
    """Oldest first."""
    backups = observed.backups if observed is not None else ()
    return sorted((b for b in backups if b.ended), key=lambda b: (b.completed_ms, b.name))
