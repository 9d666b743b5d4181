"""Observation of an import's Jobs, and of the pods that use its source volumes."""

from collections.abc import Iterable
from dataclasses import replace

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.imports import SourceMember
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.clients.resources import JOBS, PODS, STATEFUL_SETS
from raftkeeper_operator.manifests.cluster_context import ClusterContext
from raftkeeper_operator.manifests.import_job import (
    CONTAINER,
    IMPORT_COMPONENT,
    import_digest,
    import_selector,
    source_claims,
)
from raftkeeper_operator.observe.container_errors import container_status
from raftkeeper_operator.observe.fields import (
    Object,
    annotation,
    condition,
    controller_of,
    get_field,
    is_deleting,
    is_owned,
    label,
    milliseconds,
    name_of,
    parse_json_object,
    uid_of,
)
from raftkeeper_operator.observe.jobs import evaluate_job, list_job_pods
from raftkeeper_operator.observe.observed_import import COPY, ImportJob, ObservedImport


async def read_import(kube: Kube, cluster: ClusterContext, template: Object) -> ObservedImport:
    """Return the state of the import Jobs. `template` is the member pod template that the Jobs are built from."""
    spec = cluster.spec.bootstrap.import_
    if spec is None:
        return ObservedImport()
    bodies = await list_import_jobs(kube, cluster)
    wanted = import_digest(cluster, template) if bodies else ""
    jobs = tuple([await _read_job(kube, body, wanted) for body in bodies])
    if spec.ensemble and spec.ensemble.takeover and not cluster.importing:
        source = await kube.get(
            STATEFUL_SETS, cluster.namespace, spec.ensemble.takeover.stateful_set
        )
        if source is not None:
            return _with_source(ObservedImport(jobs), source)
    if spec.volumes is None or not (spec.cutover and cluster.importing):
        return ObservedImport(jobs)
    users = await volume_users(kube, cluster.namespace, spec.volumes.members)
    return ObservedImport(jobs, tuple(sorted(users)))


def _with_source(observed: ObservedImport, source: Object) -> ObservedImport:
    """Add the state of the StatefulSet that a takeover has replaced."""
    gates = get_field(source, "spec", "template", "spec", "schedulingGates") or ()
    is_gated = {"name": labels.SUPERSEDED} in gates
    # A gate holds only the pods that are created after it.
    runs = get_field(source, *(("status", "readyReplicas") if is_gated else ("spec", "replicas")))
    name = name_of(source)
    return replace(observed, restarted=name if runs else "", ungated="" if is_gated else name)


async def list_import_jobs(kube: Kube, cluster: ClusterContext) -> list[Object]:
    """Return the cluster's import Jobs by name, including restored ones, which have no controller."""
    selector = ",".join(f"{key}={value}" for key, value in import_selector(cluster.name).items())
    listed = await kube.list_objects(JOBS, cluster.namespace, labels=selector)
    return sorted(
        (body for body in listed if is_owned(body, cluster.name, cluster.uid)), key=name_of
    )


async def _read_job(kube: Kube, body: Object, wanted: str) -> ImportJob:
    pods = await list_job_pods(kube, body)
    job = await evaluate_job(kube, body, pods, CONTAINER)
    pod = next((pod for pod in pods if not is_deleting(pod)), {})
    result = parse_json_object(job.termination_message)
    member = annotation(body, labels.SOURCE_MEMBER)
    is_rehearsal = bool(annotation(body, labels.REHEARSAL))
    position = tuple(result.get("position") or ())
    return ImportJob(
        job.name,
        job.uid,
        member=int(member) if member.isdecimal() else COPY,
        is_rehearsal=is_rehearsal,
        # Replacing a Job is always safe, so a restored one is replaced instead of adopted.
        current=annotation(body, labels.IMPORT_DIGEST) == wanted and bool(controller_of(body)),
        pod=name_of(pod),
        pod_uid=uid_of(pod),
        cutover=bool(annotation(pod, labels.CUTOVER)),
        problem=str(result.get("error") or job.problem),
        finished_ms=_finished_ms(body, pod) if job.done else 0,
        # An inspection Job reports its log position only in its pod's termination message. If the pod is gone, the
        # result is lost, so treat the Job as failed.
        succeeded=job.succeeded and (bool(position) or is_rehearsal or not member),
        cutover_failed=bool(result.get("cutover_failed")),
        position=position,
        server=str(result.get("server") or ""),
        source_id=result.get("member"),
        votes=bool(result.get("votes", True)),
        # An older image reports only the position. Its epoch or term is 0 only on a standalone ZooKeeper.
        voters_needed=int(result.get("needed") or (2 if position and position[0] else 1)),
    )


def _finished_ms(job: Object, pod: Object) -> int:
    """Return the time at which the Job's container ended, falling back to the Job's failure or creation time."""
    return (
        milliseconds(
            get_field(container_status(pod, CONTAINER), "state", "terminated", "finishedAt")
        )
        or milliseconds(condition(job, "Failed").get("lastTransitionTime"))
        or milliseconds(get_field(job, "metadata", "creationTimestamp"))
    )


async def volume_users(
    kube: Kube, namespace: str, members: Iterable[SourceMember]
) -> dict[str, str]:
    """Return the Kubernetes node of each unfinished pod that mounts a volume of `members`, except for importers."""
    claims = {claim for member in members for claim in source_claims(member)}
    users = {}
    async for page in kube.pages(PODS, namespace):
        for pod in page:
            mounted = {
                get_field(volume, "persistentVolumeClaim", "claimName")
                for volume in get_field(pod, "spec", "volumes") or []
            }
            finished = get_field(pod, "status", "phase") in {"Succeeded", "Failed"}
            if (
                mounted & claims
                and not finished
                and label(pod, labels.COMPONENT) != IMPORT_COMPONENT
            ):
                users[name_of(pod)] = str(get_field(pod, "spec", "nodeName") or "")
    return users
