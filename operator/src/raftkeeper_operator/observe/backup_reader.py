"""Observation of a cluster's backups, their Jobs and the Jobs' termination messages."""

from collections.abc import Mapping

import pydantic
import structlog

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.backup import BackupScheduleSpec, BackupSpec
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.clients.resources import BACKUPS, JOBS, PODS, SCHEDULES
from raftkeeper_operator.manifests.backup_job import CONTAINER, job_name, removal_name
from raftkeeper_operator.observe.fields import (
    Object,
    get_field,
    is_deleting,
    label,
    milliseconds,
    name_of,
    uid_of,
)
from raftkeeper_operator.observe.observed_backups import (
    ObservedBackup,
    ObservedBackups,
    ObservedJob,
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
        await _read_backup(kube, namespace, body, spec, jobs)
        for body in backups.values()
        if (spec := _backup_spec(body)) is not None
    ]
    return (
        ObservedBackups(
            observation.state.now_ms,
            _blocked_reason(observation),
            tuple(observed_backups),
            tuple(schedule for body in schedules.values() if (schedule := _read_schedule(body))),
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


def _blocked_reason(observation: Observation) -> str:
    if observation.state.deleting:
        return "the cluster is being deleted"
    if observation.state.desired.hibernate:
        return "the cluster is hibernated"
    return "" if observation.state.ensemble is not None else "the cluster has no leader"


def _backup_spec(body: Object) -> BackupSpec | None:
    try:
        return BackupSpec.model_validate(body.get("spec") or {})
    except pydantic.ValidationError as error:
        # The API server enforces the same schema, so this object was created under a different CRD
        # version.
        log.warning("backup.spec_invalid", backup=name_of(body), error=str(error))
        return None


async def _read_backup(
    kube: Kube, namespace: str, body: Object, spec: BackupSpec, jobs: Bodies
) -> ObservedBackup:
    name, uid = name_of(body), uid_of(body)
    phase = str(get_field(body, "status", "phase") or "")
    job = _owned_job(jobs.get(job_name(name)), uid)
    removal = _owned_job(jobs.get(removal_name(name)), uid)
    termination_message = ""
    if job is not None and phase == "Running" and _terminal_condition(job):
        termination_message = await _termination_message(kube, namespace, job)
    return ObservedBackup(
        name,
        uid,
        milliseconds(get_field(body, "metadata", "creationTimestamp")),
        spec,
        phase,
        milliseconds(get_field(body, "status", "completedAt")),
        label(body, labels.SCHEDULE),
        _read_job(job, termination_message) if job is not None else None,
        _read_job(removal, "") if removal is not None else None,
    )


def _owned_job(job: Object | None, uid: str) -> Object | None:
    """Return the Job if this backup owns it, ignoring one left by an earlier backup of the same name."""
    owners = get_field(job or {}, "metadata", "ownerReferences") or []
    return job if any(owner.get("uid") == uid for owner in owners) else None


def _terminal_condition(job: Object) -> str:
    """Return `Complete` or `Failed` for a finished Job, or '' while it is running."""
    for item in get_field(job, "status", "conditions") or []:
        if item.get("status") == "True" and item.get("type") in {"Complete", "Failed"}:
            return str(item["type"])
    return ""


def _read_job(job: Object, termination_message: str) -> ObservedJob:
    ended = _terminal_condition(job)
    if not termination_message and ended == "Failed":
        conditions = get_field(job, "status", "conditions") or []
        termination_message = next(
            (str(c.get("message")) for c in conditions if c.get("type") == ended), ""
        )
    return ObservedJob(
        name_of(job), uid_of(job), bool(ended), ended == "Complete", termination_message
    )


async def _termination_message(kube: Kube, namespace: str, job: Object) -> str:
    """Return the termination message of the Job's newest pod that has one."""
    selector = f"batch.kubernetes.io/job-name={name_of(job)}"
    pods = await kube.list_objects(PODS, namespace, labels=selector)
    pods.sort(key=lambda pod: str(get_field(pod, "metadata", "creationTimestamp")))
    for pod in reversed(pods):
        for status in get_field(pod, "status", "containerStatuses") or []:
            termination_message = get_field(status, "state", "terminated", "message")
            if status.get("name") == CONTAINER and termination_message:
                return str(termination_message)
    return ""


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
