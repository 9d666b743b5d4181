"""Decisions for backups: start, finish, create on schedule and prune.

Backups do not disrupt the ensemble, so they are reconciled separately from the cluster's plan.
Every action is idempotent.
"""

import math
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from operator import attrgetter
from typing import Any

from raftkeeper_operator.api.scalars import format_duration
from raftkeeper_operator.decide.backups.cron import InvalidSchedule, parse_schedule
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.observe.fields import parse_json_object
from raftkeeper_operator.observe.observed_backups import (
    ObservedBackup,
    ObservedBackups,
    ObservedJob,
    ObservedSchedule,
)

CONCURRENT_BACKUPS_MAX = 2
"""Maximum number of concurrent backups per cluster.

A member streams at most four snapshots at a time, so backups must leave some capacity for its peers.
"""
REMOVALS_MAX = 100
"""Maximum number of removal Jobs per schedule and destination.

A shorter `maxAge` can expire thousands of backups at once. Removals at a former destination may never succeed, and
must not hold up the others. Only an edit of the schedule adds a destination.
"""
FULL_PACE_BACKUPS_MAX = 10_000
"""Number of backups at which a schedule slows down to this many per `maxAge`. It then keeps at most twice as many.

Each is an object in etcd that every reconcile reads. Retention may not delete it early, and backups may not stop.
"""


@dataclass(frozen=True, slots=True)
class StartBackup:
    """Create a backup's Job."""

    backup: str
    uid: str


@dataclass(frozen=True, slots=True)
class FinishBackup:
    """Record a backup's result in its status."""

    backup: str
    uid: str
    result: dict[str, Any] | None
    """The result reported by the Job, or None if it failed."""
    message: str = ""


@dataclass(frozen=True, slots=True)
class CreateBackup:
    """Create a RaftKeeperBackup for a schedule. The backup's name includes its due time, which prevents duplicates."""

    schedule: str
    uid: str
    backup: str
    due_ms: int


@dataclass(frozen=True, slots=True)
class DeleteBackupFile:
    """Create the Job that deletes an expired backup's file, unless another backup has replaced it."""

    backup: str
    uid: str
    sha256: str = ""


@dataclass(frozen=True, slots=True)
class DeleteBackup:
    """Delete a RaftKeeperBackup that no longer has a file."""

    backup: str
    uid: str


@dataclass(frozen=True, slots=True)
class DeleteJob:
    """Delete a backup's Job that timed out, that a sidecar keeps running, or that is outdated and has never run."""

    job: str
    uid: str


type BackupAction = (
    StartBackup | FinishBackup | CreateBackup | DeleteBackupFile | DeleteBackup | DeleteJob
)


def decide_backups(observed: ObservedBackups) -> tuple[BackupAction, ...]:
    """Return all backup actions that are due."""
    actions = list(_finish(observed))
    actions += _start(observed)
    for schedule in observed.schedules:
        actions += _create_due(observed, schedule)
        actions += _remove_outdated(observed, schedule)
    return tuple(actions)


def why_backups_wait(facts: Facts) -> str:
    """Return why no backup can start now, or ''. A hibernation that is postponed is no reason."""
    state = facts.state
    if state.deleting:
        return "the cluster is being deleted"
    if facts.desired.hibernate:
        return "the cluster is hibernated"
    if state.is_held:
        return "the cluster's import has not completed"
    if facts.desired.site and not any(pod.ready for pod in state.pods):
        return "this site has no ready member"
    return "" if state.ensemble is not None else "the cluster has no leader"


def next_due_ms(schedule: ObservedSchedule, now_ms: int) -> int:
    """Return the time of a schedule's next backup, or 0 if it is suspended or invalid."""
    if schedule.spec.suspend:
        return 0
    try:
        return parse_schedule(schedule.spec.schedule).next_after(now_ms)
    except InvalidSchedule:
        return 0


def success_deadline_ms(schedule: ObservedSchedule) -> int:
    """Return the time by which a schedule's next backup should have succeeded, or 0 if it is suspended or invalid.

    It follows from the schedule alone, so it also passes if the cluster is missing, paused or without a leader.
    """
    since_ms = schedule.last_successful_ms or schedule.created_ms
    # The margin covers a schedule that is slowed. It must not skip the time of a backup, so it is added afterward.
    margin_ms = schedule.spec.timeout_ms + slowed_interval_ms(schedule)
    due_ms = next_due_ms(schedule, since_ms)
    return due_ms + margin_ms if due_ms else 0


def slowed_interval_ms(schedule: ObservedSchedule) -> int:
    """Return the shortest interval between a schedule's backups while it is slowed, in whole seconds."""
    return (
        math.ceil((schedule.spec.retention.max_age_ms or 0) / FULL_PACE_BACKUPS_MAX / 1000) * 1000
    )


def is_slowed(observed: ObservedBackups, schedule: ObservedSchedule) -> bool:
    """Return whether `maxAge` keeps so many backups that `slowed_interval_ms` applies."""
    kept = (one for one in observed.of(schedule.name) if _is_kept_for_age(observed, schedule, one))
    return sum(1 for _ in kept) >= FULL_PACE_BACKUPS_MAX


def _is_kept_for_age(
    observed: ObservedBackups, schedule: ObservedSchedule, backup: ObservedBackup
) -> bool:
    max_age_ms = schedule.spec.retention.max_age_ms
    is_young = max_age_ms is not None and observed.now_ms - backup.created_ms <= max_age_ms
    return is_young and backup.phase == "Succeeded"


def _finish(observed: ObservedBackups) -> Iterator[BackupAction]:
    for backup in observed.backups:
        if backup.ended and backup.job and _has_live_pod(backup.job):
            yield DeleteJob(backup.job.name, backup.job.uid)
        if not backup.is_started:
            continue
        if backup.job is None:
            message = "the backup Job no longer exists, so the result is unknown"
            yield FinishBackup(backup.name, backup.uid, None, message)
        elif backup.job.done:
            yield _outcome(backup, backup.job)
        elif _is_replaceable(observed, backup, backup.job):
            yield DeleteJob(backup.job.name, backup.job.uid)
        elif _is_overdue(backup.job, observed.now_ms - backup.spec.timeout_ms):
            failure = (
                f"no pod is running after the timeout of {format_duration(backup.spec.timeout_ms)}"
            )
            yield _outcome(backup, replace(backup.job, failure=failure))


def _is_replaceable(observed: ObservedBackups, backup: ObservedBackup, job: ObservedJob) -> bool:
    """Return whether a Job has never run, and has outdated pod settings. Its Pending backup then starts again."""
    is_waiting = backup.phase != "Running" and not job.has_run
    return is_waiting and job.revision != observed.job_revision


def _has_live_pod(job: ObservedJob) -> bool:
    return job.held_by_sidecar or not job.done


def _is_overdue(job: ObservedJob, cutoff_ms: int) -> bool:
    """Return whether a Job that started by `cutoff_ms` has no running pod. A running one detects its own stalls."""
    has_started = job.started_ms > 0
    return not job.running and has_started and job.started_ms <= cutoff_ms


def _outcome(backup: ObservedBackup, job: ObservedJob) -> FinishBackup:
    result = parse_json_object(job.termination_message)
    if job.succeeded and "sha256" in result:
        return FinishBackup(backup.name, backup.uid, result)
    # If the pod and its termination message are gone, use the last message recorded in the backup's status.
    reported = result.get("error") or job.problem or job.termination_message
    cause = reported or backup.message
    message = "; ".join(str(part) for part in (cause, job.failure) if part)
    return FinishBackup(
        backup.name, backup.uid, None, message or "the backup Job reported no result"
    )


def _start(observed: ObservedBackups) -> list[BackupAction]:
    if observed.blocked_reason:
        return []
    running = sum(backup.is_started for backup in observed.backups)
    waiting = [backup for backup in observed.backups if not (backup.is_started or backup.ended)]
    waiting.sort(key=attrgetter("created_ms", "name"))
    capacity = max(0, CONCURRENT_BACKUPS_MAX - running)
    return [StartBackup(backup.name, backup.uid) for backup in waiting[:capacity]]


def _create_due(observed: ObservedBackups, schedule: ObservedSchedule) -> Iterator[BackupAction]:
    if schedule.spec.suspend or observed.blocked_reason:
        return
    if any(not backup.ended for backup in observed.of(schedule.name)):
        # Do not overlap backups of one schedule, even if a backup outlasts the interval.
        return
    since_ms = max(schedule.last_scheduled_ms, schedule.created_ms)
    if is_slowed(observed, schedule):
        since_ms += slowed_interval_ms(schedule) - 1
    try:
        # If several scheduled times were missed, for example while the operator was down, create a
        # backup only for the latest one.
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
    expired = outdated(observed, schedule)
    removals = Counter(backup.spec.destination for backup in expired if backup.removal is not None)
    for backup in expired:
        if backup.phase == "Failed" or (backup.removal is not None and backup.removal.succeeded):
            yield DeleteBackup(backup.name, backup.uid)
        elif backup.removal is None and removals[backup.spec.destination] < REMOVALS_MAX:
            removals[backup.spec.destination] += 1
            yield DeleteBackupFile(backup.name, backup.uid, backup.sha256)


def outdated(observed: ObservedBackups, schedule: ObservedSchedule) -> tuple[ObservedBackup, ...]:
    """Return the backups that the retention policy no longer keeps.

    A backup is kept if either limit keeps it, as in `raftkeeper backup prune`. So are the backups of other ensembles
    than that of the latest one: if the cluster was re-created empty, they are the only copies of its data.
    """
    retention = schedule.spec.retention
    found = []
    for phase in ("Succeeded", "Failed"):
        same = [backup for backup in observed.of(schedule.name) if backup.phase == phase]
        own = [backup for backup in same if backup.cluster_id == same[0].cluster_id]
        for position, backup in enumerate(own):
            if position >= retention.keep_last and not _is_kept_for_age(observed, schedule, backup):
                found.append(backup)
    return tuple(found)
