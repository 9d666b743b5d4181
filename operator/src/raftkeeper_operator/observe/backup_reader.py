"""Observation of a cluster's backups and their Jobs."""

import json
from collections.abc import Mapping
from dataclasses import replace

import pydantic
import structlog

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.backup import BackupScheduleSpec, BackupSpec
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.clients.kube_access import ByteBudget
from raftkeeper_operator.clients.resources import BACKUPS, JOBS, SCHEDULES
from raftkeeper_operator.manifests.backup_job import CONTAINER, job_name, job_revision, removal_name
from raftkeeper_operator.observe.backup_record import ENDED, is_from_other_namespace, status_of
from raftkeeper_operator.observe.fields import (
    Object,
    controller_of,
    get_field,
    is_deleting,
    label,
    milliseconds,
    name_of,
    uid_of,
)
from raftkeeper_operator.observe.jobs import read_job, terminal_condition
from raftkeeper_operator.observe.observed_backups import (
    ObservedBackup,
    ObservedBackups,
    ObservedSchedule,
)
from raftkeeper_operator.observe.observer import Observation

log = structlog.get_logger(__name__)

Bodies = Mapping[str, Object]

PAGE_OBJECTS = 250
"""Backups and their Jobs are small, and there can be thousands."""
SUMMARY_BYTES = 256
"""What a backup without its object counts against the byte budget, besides its message."""
STALE_REPORTS_MAX = 200
"""Maximum number of ended backups whose status one reconcile rewrites. A restored namespace has lost all of them."""


async def read_backups(
    kube: Kube, observation: Observation
) -> tuple[ObservedBackups, Bodies, Bodies]:
    """Return the observed backups, the objects of those whose status may change, and the schedules' objects.

    The objects are keyed by name. Retention can keep more backups than one list may load, so only the current page
    and what is kept from earlier ones count against the byte budget.
    """
    namespace, cluster = observation.cluster.namespace, observation.cluster.name
    backups, bodies = await _list_backups(kube, namespace, cluster)
    schedules = _for_cluster(await kube.list_objects(SCHEDULES, namespace), cluster)
    jobs = await _list_jobs(kube, namespace, cluster, backups) if backups else {}
    return (
        ObservedBackups(
            observation.state.now_ms,
            backups=tuple([await _with_jobs(kube, backup, jobs) for backup in backups]),
            schedules=tuple(
                schedule for body in schedules.values() if (schedule := read_schedule(body))
            ),
            job_revision=job_revision(observation.cluster, observation.working_template),
        ),
        bodies,
        schedules,
    )


async def _list_backups(
    kube: Kube, namespace: str, cluster: str
) -> tuple[list[ObservedBackup], Bodies]:
    """Return the cluster's backups without their Jobs, and the objects of those whose status may change."""
    backups: list[ObservedBackup] = []
    bodies: dict[str, Object] = {}
    specs: dict[str, BackupSpec | None] = {}  # a schedule's backups share one
    budget, kept_bytes, stale_reports = ByteBudget(), 0, 0
    async for page in kube.pages(BACKUPS, namespace, objects=PAGE_OBJECTS, budget=budget):
        for name, body in _for_cluster(page, cluster).items():
            spec_text = json.dumps(body["spec"])
            if spec_text not in specs:
                specs[spec_text] = _backup_spec(body)
                kept_bytes += len(spec_text)
            if (spec := specs[spec_text]) is None:
                continue
            backup = _read_backup(body, spec)
            backups.append(backup)
            kept_bytes += SUMMARY_BYTES + len(backup.message)
            if backup.ended:
                if _has_final_report(body) or stale_reports == STALE_REPORTS_MAX:
                    continue
                stale_reports += 1
            bodies[name] = body
            kept_bytes += len(json.dumps(body))
        budget.used = kept_bytes
    return backups, bodies


def _has_final_report(body: Object) -> bool:
    """Return whether the status has the backup's result and its conditions. Neither changes again."""
    status = body.get("status") or {}
    is_current = status.get("observedGeneration") == get_field(body, "metadata", "generation")
    return status.get("phase") in ENDED and is_current and bool(status.get("conditions"))


async def _list_jobs(
    kube: Kube, namespace: str, cluster: str, backups: list[ObservedBackup]
) -> Bodies:
    """Return the cluster's Jobs by name, except the finished ones whose result a backup's status already holds."""
    reported = {job_name(backup.name) for backup in backups if backup.ended}
    jobs: dict[str, Object] = {}
    budget, kept_bytes = ByteBudget(), 0
    async for page in kube.pages(
        JOBS, namespace, labels=f"{labels.CLUSTER}={cluster}", objects=PAGE_OBJECTS, budget=budget
    ):
        for job in page:
            if name_of(job) not in reported or not terminal_condition(job):
                jobs[name_of(job)] = job
                kept_bytes += len(json.dumps(job))
        budget.used = kept_bytes
    return jobs


def _for_cluster(bodies: list[Object], cluster: str) -> dict[str, Object]:
    return {
        name_of(body): body
        for body in bodies
        if get_field(body, "spec", "cluster") == cluster and not is_deleting(body)
    }


def _backup_spec(body: Object) -> BackupSpec | None:
    try:
        return BackupSpec.model_validate(body.get("spec") or {})
    except pydantic.ValidationError as error:
        # Ignore the backup. The API server enforces the same schema, so an invalid spec must have been
        # created under a different CRD version.
        log.warning("backup.spec_invalid", backup=name_of(body), error=str(error))
        return None


def _read_backup(body: Object, spec: BackupSpec) -> ObservedBackup:
    status = status_of(body)
    # A restored object is newer than its backup, and retention goes by age.
    times = (get_field(body, "metadata", "creationTimestamp"), status.get("startedAt"))
    return ObservedBackup(
        name_of(body),
        uid_of(body),
        min(filter(None, map(milliseconds, times)), default=0),
        spec,
        str(status.get("phase") or ""),
        milliseconds(status.get("completedAt")),
        "" if is_from_other_namespace(body) else label(body, labels.SCHEDULE),
        message=str(status.get("message") or ""),
        cluster_id=str(status.get("clusterId") or ""),
        sha256=str(status.get("sha256") or ""),
        index=int(status.get("index") or 0),
        term=int(status.get("term") or 0),
    )


async def _with_jobs(kube: Kube, backup: ObservedBackup, jobs: Bodies) -> ObservedBackup:
    job = _owned_job(jobs.get(job_name(backup.name)), backup.uid)
    # A Job without an owner may have been orphaned by an earlier backup of this name. Its result is no new backup.
    if job and (controller_of(job) or backup.phase not in {"", "Pending"}):
        backup = replace(backup, job=await read_job(kube, job, CONTAINER))
    if removal := _owned_job(jobs.get(removal_name(backup.name)), backup.uid):
        backup = replace(backup, removal=await read_job(kube, removal, CONTAINER))
    return backup


def _owned_job(job: Object | None, uid: str) -> Object | None:
    """Return the Job unless it has a controller other than the backup with this UID.

    The Job may be left over from an earlier backup with the same name.
    """
    return job if controller_of(job or {}) in {"", uid} else None


def read_schedule(body: Object) -> ObservedSchedule | None:
    """Parse a schedule, or return None if its spec is invalid."""
    try:
        spec = BackupScheduleSpec.model_validate(body.get("spec") or {})
    except pydantic.ValidationError as error:
        log.warning("schedule.spec_invalid", schedule=name_of(body), error=str(error))
        return None
    return ObservedSchedule(
        name_of(body),
        uid_of(body),
        milliseconds(get_field(body, "metadata", "creationTimestamp")),
        spec,
        milliseconds(get_field(body, "status", "lastScheduledAt")),
        milliseconds(get_field(body, "status", "lastSuccessfulAt")),
    )
