"""Status of backups and schedules, and the cluster's BackupHealthy condition."""

from collections.abc import Mapping
from typing import Any

from raftkeeper_operator.api.scalars import format_duration
from raftkeeper_operator.api.status import BackupReference
from raftkeeper_operator.decide.backups.backup_plan import (
    FULL_PACE_BACKUPS_MAX,
    is_slowed,
    next_due_ms,
    slowed_interval_ms,
)
from raftkeeper_operator.decide.backups.cron import InvalidSchedule, Schedule, parse_schedule
from raftkeeper_operator.observe.observed_backups import (
    ObservedBackup,
    ObservedBackups,
    ObservedJob,
    ObservedSchedule,
)
from raftkeeper_operator.report.cluster_status import timestamp
from raftkeeper_operator.report.verdict import Verdict, with_stalled

Status = dict[str, Any]

DAY_MS = 86_400_000


def pending_backup_report(observed: ObservedBackups) -> tuple[Status, Verdict]:
    """Return the status and condition of a backup that has not started."""
    why = observed.blocked_reason or "other backups of the cluster are ahead in the queue"
    message = f"waiting: {why}"
    return {"phase": "Pending", "message": message}, (
        "Complete",
        "False",
        "BackupRunning",
        message,
    )


def started_backup_report(job: ObservedJob, started_at: str) -> tuple[Status, Verdict]:
    """Return the status and condition of a backup whose Job has not ended."""
    phase = "Running" if job.has_run else "Pending"
    status: Status = {"phase": phase, "jobName": job.name, "startedAt": started_at}
    message = "the backup Job is running" if job.has_run else "the backup Job has not started yet"
    if job.problem:
        status["message"] = job.problem
        message = f"the backup Job has not succeeded yet: {job.problem}"
    return status, ("Complete", "False", "BackupRunning", message)


def ended_backup_report(status: Status) -> tuple[Status, Verdict]:
    """Return the status and condition of a backup that has succeeded or failed."""
    if status["phase"] == "Failed":
        return status, ("Complete", "False", "BackupFailed", status.get("message", ""))
    message = f"{status.get('znodes')} znodes, {status.get('bytes')} bytes"
    return status, ("Complete", "True", "BackupSucceeded", message)


def with_progress(verdict: Verdict) -> list[Verdict]:
    """Return the condition of a backup or schedule, followed by those that kstatus reads."""
    _, _, reason, message = verdict
    is_waiting = reason in {"BackupRunning", "ClusterNotFound"}
    return with_stalled([verdict, ("Reconciling", str(is_waiting), reason, message)])


def schedule_report(
    observed: ObservedBackups, schedule: ObservedSchedule, before: Mapping[str, Any]
) -> tuple[Status, Verdict]:
    """Return the status and condition of a schedule."""
    status: Status = {
        key: before[key] for key in ("lastScheduledAt", "lastBackup") if before.get(key)
    }
    backups = observed.of(schedule.name)
    succeeded = [backup for backup in backups if backup.phase == "Succeeded"]
    if succeeded:
        status["lastSuccessfulAt"] = timestamp(succeeded[0].completed_ms)
    elif before.get("lastSuccessfulAt"):
        status["lastSuccessfulAt"] = before["lastSuccessfulAt"]
    pause_ms = slowed_interval_ms(schedule) if is_slowed(observed, schedule) else 0
    after_ms = max(observed.now_ms, schedule.last_scheduled_ms + pause_ms - 1)
    if due_ms := next_due_ms(schedule, after_ms):
        status["nextScheduledAt"] = timestamp(due_ms)
    return status, _schedule_condition(observed, schedule)


def _schedule_condition(observed: ObservedBackups, schedule: ObservedSchedule) -> Verdict:
    if schedule.spec.suspend:
        return "Scheduled", "False", "Suspended", "spec.suspend is set"
    try:
        times = parse_schedule(schedule.spec.schedule)
    except InvalidSchedule as error:
        return "Scheduled", "False", "ScheduleInvalid", f"spec.schedule: {error}"
    limit = _describe_limit(schedule, times)
    backups = observed.of(schedule.name)
    ended = [backup for backup in backups if backup.ended]
    if ended and ended[0].phase == "Failed":
        message = f"{ended[0].name} failed; the next backup will run as scheduled{limit}"
        return "Scheduled", "True", "OnSchedule", message
    waiting = f"; on hold while {observed.blocked_reason}" if observed.blocked_reason else ""
    return "Scheduled", "True", "OnSchedule", f"backups run as scheduled{waiting}{limit}"


def _describe_limit(schedule: ObservedSchedule, times: Schedule) -> str:
    """Return a message suffix if the spec is too frequent for its `maxAge`, or ''. Slowing down is not a fault."""
    interval_ms = slowed_interval_ms(schedule)
    if times.times_per_day() * interval_ms <= DAY_MS:
        return ""
    return (
        f"; with {FULL_PACE_BACKUPS_MAX} backups or more, this schedule takes at most one every "
        f"{format_duration(interval_ms)}. Shorten spec.retention.maxAge, or back up less often"
    )


def backup_condition(
    observed: ObservedBackups | None, before: Mapping[str, Any], error: str = ""
) -> Verdict:
    """Compute the BackupHealthy condition from the schedules and the latest finished backup.

    If the backups could not be listed, keep the previous condition, unless the `error` is permanent.
    """
    kind = "BackupHealthy"
    if error:
        return kind, "False", "BackupFailed", f"backups cannot be reconciled: {error}"
    if observed is None and before:
        return kind, before["status"], before["reason"], before.get("message", "")
    # An invalid schedule starts no backup that could fail, so an old success would be reported forever.
    if invalid := _invalid_schedule(observed):
        return kind, "False", "ScheduleInvalid", invalid
    ended = _finished(observed)
    if not ended:
        return kind, "Unknown", "NoBackup", "there is no backup of this cluster"
    if ended[-1].phase == "Failed":
        why = f": {ended[-1].message}" if ended[-1].message else ""
        return kind, "False", "BackupFailed", f"{ended[-1].name} failed{why}"
    return kind, "True", "LastBackupSucceeded", f"{ended[-1].name} succeeded"


def last_backup(observed: ObservedBackups | None, before: Mapping[str, Any]) -> Status:
    """Return the `lastBackup` field of the cluster status."""
    succeeded = [backup for backup in _finished(observed) if backup.phase == "Succeeded"]
    if succeeded:
        # Backups can run at the same time, so the last to finish may not have the most entries.
        same = (backup for backup in succeeded if backup.cluster_id == succeeded[-1].cluster_id)
        newest = max(same, key=lambda backup: (backup.index, backup.completed_ms, backup.name))
        reference = BackupReference(
            name=newest.name,
            at=timestamp(newest.completed_ms),
            cluster_id=newest.cluster_id or None,
            index=newest.index or None,
            term=newest.term or None,
        )
        return {"lastBackup": reference.model_dump(by_alias=True, exclude_none=True)}
    kept = before.get("lastBackup") if observed is None else None
    return {"lastBackup": kept} if kept else {}


def _invalid_schedule(observed: ObservedBackups | None) -> str:
    """Describe the first invalid schedule that is not suspended, or return "" if there is none."""
    if observed is None:
        return ""
    for schedule in observed.schedules:
        _, _, reason, message = _schedule_condition(observed, schedule)
        if reason == "ScheduleInvalid":
            return f"schedule {schedule.name}: {message}"
    return ""


def _finished(observed: ObservedBackups | None) -> list[ObservedBackup]:
    """Return the finished backups, oldest first."""
    backups = observed.backups if observed is not None else ()
    return sorted((b for b in backups if b.ended), key=lambda b: (b.completed_ms, b.name))
