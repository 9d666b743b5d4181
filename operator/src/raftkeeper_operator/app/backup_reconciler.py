"""Reconciliation of a cluster's backups. It runs after the main action of each reconcile.

API server errors are logged and retried in the next reconcile, so they never block work on the
cluster itself.
"""

import time
from dataclasses import replace

import structlog

from raftkeeper_operator.act.backup_actions import BackupContext, act_on_backup, put_status
from raftkeeper_operator.app.health import Key
from raftkeeper_operator.clients.errors import Conflict, KubeError, NotFound, Rejected
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.clients.resources import BACKUPS, SCHEDULES
from raftkeeper_operator.decide.backups.backup_plan import (
    decide_backups,
    next_due_ms,
    success_deadline_ms,
    why_backups_wait,
)
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.observe.backup_reader import read_backups, read_schedule
from raftkeeper_operator.observe.backup_record import ENDED, status_of
from raftkeeper_operator.observe.fields import get_field, name_of
from raftkeeper_operator.observe.observed_backups import ObservedBackups
from raftkeeper_operator.observe.observer import Observation
from raftkeeper_operator.report.backup_status import (
    ended_backup_report,
    pending_backup_report,
    schedule_report,
    started_backup_report,
)
from raftkeeper_operator.report.cluster_status import timestamp
from raftkeeper_operator.report.metrics import Metrics

log = structlog.get_logger(__name__)

NOTHING_DUE_S = 3_600.0
RUNNING_S = 5.0
"""Polling interval while a Job is running, in case its completion event is missed."""


async def reconcile_backups(kube: Kube, observation: Observation) -> tuple[Observation, float]:
    """Execute all due backup actions.

    Returns:
        The observation with its backups filled in, and the number of seconds until the next action
        is due.
    """
    if observation.state.deleting or observation.state.desired.paused:
        return observation, NOTHING_DUE_S
    try:
        observed, backups, schedules = await read_backups(kube, observation)
        observed = replace(observed, blocked_reason=why_backups_wait(Facts(observation.state)))
        context = BackupContext(kube, observation, observed, backups, schedules)
        acted = await _act(context)
        if not acted:
            await _report(context)
    except KubeError as error:
        log.warning("backups.failed", cluster=observation.cluster.name, error=str(error))
        if isinstance(error, Rejected):  # a retry alone will not help
            return replace(observation, backups_error=str(error)), RUNNING_S
        return observation, RUNNING_S
    return replace(observation, backups=observed), 0.0 if acted else _seconds_until_due(observed)


async def _act(context: BackupContext) -> bool:
    actions = decide_backups(context.observed)
    for action in actions:
        try:
            await act_on_backup(context, action)
        except (Conflict, NotFound) as error:
            log.info("backups.stale", action=repr(action), error=str(error))
        else:
            log.info(
                "backups.action_executed",
                cluster=context.observation.cluster.name,
                action=repr(action),
            )
    if actions:
        await _report_schedules(context)
    return bool(actions)


async def _report(context: BackupContext) -> None:
    observed = context.observed
    for backup in observed.backups:
        if (body := context.backups.get(backup.name)) is None:
            continue
        if backup.ended:
            status, verdict = ended_backup_report(status_of(body))
        elif backup.job is not None:
            started_at = get_field(body, "status", "startedAt") or timestamp(observed.now_ms)
            status, verdict = started_backup_report(backup.job, started_at)
        else:
            status, verdict = pending_backup_report(observed)
        await put_status(context.kube, BACKUPS, body, status, verdict, now_ms=observed.now_ms)
    await _report_schedules(context)


async def _report_schedules(context: BackupContext) -> None:
    for schedule in context.observed.schedules:
        body = context.schedules[schedule.name]
        before = {**(get_field(body, "status") or {}), **context.scheduled.get(schedule.name, {})}
        status, verdict = schedule_report(context.observed, schedule, before)
        await put_status(
            context.kube, SCHEDULES, body, status, verdict, now_ms=context.observed.now_ms
        )


def _seconds_until_due(observed: ObservedBackups) -> float:
    if any(backup.is_started or backup.removal is not None for backup in observed.backups):
        return RUNNING_S
    due = [next_due_ms(schedule, observed.now_ms) for schedule in observed.schedules]
    soonest = min((due_ms for due_ms in due if due_ms), default=0)
    if not soonest:
        return NOTHING_DUE_S
    return min(NOTHING_DUE_S, max(1.0, (soonest - observed.now_ms) / 1000))


async def report_orphans(kube: Kube, namespaces: tuple[str, ...], clusters: set[Key]) -> None:
    """Set ClusterNotFound on schedules and unfinished backups whose cluster does not exist."""
    now_ms = time.time_ns() // 1_000_000
    for resource, kind in ((BACKUPS, "Complete"), (SCHEDULES, "Scheduled")):
        for namespace in namespaces or ("",):
            async for body in (
                one async for page in kube.pages(resource, namespace) for one in page
            ):
                body_namespace = str(get_field(body, "metadata", "namespace"))
                cluster = str(get_field(body, "spec", "cluster"))
                if (body_namespace, cluster) in clusters:
                    continue
                message = (
                    f"RaftKeeperCluster {cluster} does not exist in namespace {body_namespace}"
                )
                verdict = (kind, "False", "ClusterNotFound", message)
                status = status_of(body)
                if resource is BACKUPS and status.get("phase") in ENDED:
                    status, verdict = ended_backup_report(status)
                try:
                    await put_status(kube, resource, body, dict(status), verdict, now_ms=now_ms)
                except Conflict, NotFound:
                    log.info("backups.orphan_not_found", name=name_of(body))
                except Rejected as error:
                    log.warning("status.write_failed", name=name_of(body), error=str(error))


async def export_deadlines(kube: Kube, namespaces: tuple[str, ...], metrics: Metrics) -> None:
    """Export when each schedule needs its next successful backup, whether or not its cluster is being reconciled."""
    deadlines_s = {}
    for namespace in namespaces or ("",):
        for body in await kube.list_objects(SCHEDULES, namespace):
            schedule = read_schedule(body)
            if schedule is not None and (deadline_ms := success_deadline_ms(schedule)):
                key = (body["metadata"]["namespace"], schedule.spec.cluster, schedule.name)
                deadlines_s[key] = deadline_ms / 1000
    metrics.set_backup_deadlines(deadlines_s)
