"""Observation of a cluster's backups and their Jobs."""

from collections.abc import Mapping

import pydantic
import structlog

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.backup import BackupScheduleSpec, BackupSpec
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.clients.resources import BACKUPS, JOBS, SCHEDULES
from raftkeeper_operator.manifests.backup_job import CONTAINER, job_name, removal_name
from raftkeeper_operator.observe.backup_record import is_from_other_namespace, status_of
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


async def read_backups(
    kube: Kube, observation: Observation
) -> tuple[ObservedBackups, Bodies, Bodies]:
    """Return the observed backups, followed by the raw backup and schedule objects keyed by name."""
    namespace, cluster = observation.cluster.namespace, observation.cluster.name
    backups = _for_cluster(await kube.list_objects(BACKUPS, namespace), cluster)
    schedules = _for_cluster(await kube.list_objects(SCHEDULES, namespace), cluster)
    jobs: dict[str, Object] = {}
    if backups:
        found = await kube.list_objects(JOBS, namespace, labels=f"{labels.CLUSTER}={cluster}")
        jobs = {name_of(job): job for job in found}
    observed_backups = [
        await _read_backup(kube, body, spec, jobs)
        for body in backups.values()
        if (spec := _backup_spec(body)) is not None
    ]
    return (
        ObservedBackups(
            observation.state.now_ms,
            backups=tuple(observed_backups),
            schedules=tuple(
                schedule for body in schedules.values() if (schedule := _read_schedule(body))
            ),
        ),
        backups,
        schedules,
    )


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


async def _read_backup(kube: Kube, body: Object, spec: BackupSpec, jobs: Bodies) -> ObservedBackup:
    name = name_of(body)
    uid = uid_of(body)
    status = status_of(body)
    # A restored object is newer than its backup, and retention goes by age.
    times = (get_field(body, "metadata", "creationTimestamp"), status.get("startedAt"))
    phase = str(status.get("phase") or "")
    job = _owned_job(jobs.get(job_name(name)), uid)
    removal = _owned_job(jobs.get(removal_name(name)), uid)
    # Ignore the Job of a finished backup, because the backup's status already holds the result.
    if job is not None and phase != "Running" and terminal_condition(job):
        job = None
    return ObservedBackup(
        name,
        uid,
        min(filter(None, map(milliseconds, times)), default=0),
        spec,
        phase,
        milliseconds(status.get("completedAt")),
        "" if is_from_other_namespace(body) else label(body, labels.SCHEDULE),
        await read_job(kube, job, CONTAINER) if job is not None else None,
        await read_job(kube, removal, CONTAINER) if removal is not None else None,
        str(status.get("message") or ""),
        str(status.get("clusterId") or ""),
        str(status.get("sha256") or ""),
    )


def _owned_job(job: Object | None, uid: str) -> Object | None:
    """Return the Job unless it has a controller other than the backup with this UID.

    The Job may be left over from an earlier backup with the same name.
    """
    return job if controller_of(job or {}) in {"", uid} else None


def _read_schedule(body: Object) -> ObservedSchedule | None:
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
    )
