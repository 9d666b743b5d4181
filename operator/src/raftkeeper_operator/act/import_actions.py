"""Handlers for actions on the Jobs that import another ensemble's data.

A stale action is harmless, because the ensemble rejects writes from an import Job that has been superseded.
"""

from raftkeeper_operator.act.action_context import ActionContext, NameConflict
from raftkeeper_operator.api import labels
from raftkeeper_operator.clients.errors import Conflict
from raftkeeper_operator.clients.resources import JOBS, PODS
from raftkeeper_operator.decide.plan import (
    DeleteImportJob,
    InspectSource,
    RequestCutover,
    StartImport,
)
from raftkeeper_operator.manifests.import_job import (
    build_copy_job,
    build_inspection_job,
    build_rehearsal_job,
    source_member,
)
from raftkeeper_operator.observe.fields import Object, label, name_of
from raftkeeper_operator.observe.imports import volume_users


async def inspect_source(context: ActionContext, action: InspectSource) -> None:
    """Create the Job that inspects the volumes of one member of the ensemble being imported."""
    cluster, template = context.observation.cluster, context.observation.working_template
    if action.rehearse_on:
        member = source_member(cluster, action.member)
        users = await volume_users(context.clients.kube, context.namespace, [member])
        node = max(users.values(), default="")
        job = build_rehearsal_job(cluster, template, action.member, action.rehearse_on, node)
    else:
        job = build_inspection_job(cluster, template, action.member)
    await _create(context, job)


async def start_import(context: ActionContext, action: StartImport) -> None:
    """Create the Job that copies the source ensemble's data into this cluster."""
    observation = context.observation
    job = build_copy_job(
        observation.cluster,
        observation.working_template,
        pods=action.pods,
        member=action.member,
        position=action.position,
    )
    await _create(context, job)


async def request_cutover(context: ActionContext, action: RequestCutover) -> None:
    """Request the cutover by annotating the importer's pod.

    The importer reads the annotation through the Kubernetes downward API.
    """
    patch = {"metadata": {"uid": action.uid, "annotations": {labels.CUTOVER: "true"}}}
    await context.clients.kube.patch(PODS, context.namespace, action.pod, patch)


async def delete_import_job(context: ActionContext, action: DeleteImportJob) -> None:
    """Delete a Job and its pod."""
    await context.clients.kube.delete(JOBS, context.namespace, action.job, uid=action.uid)


async def _create(context: ActionContext, job: Object) -> None:
    """Create a Job. Raise NameConflict if an unrelated Job of the same name exists."""
    kube, name = context.clients.kube, name_of(job)
    try:
        await kube.create(job)
    except Conflict:
        for other in await kube.list_objects(JOBS, context.namespace):
            if name_of(other) == name and label(other, labels.CLUSTER) != label(
                job, labels.CLUSTER
            ):
                raise NameConflict(JOBS.kind, name) from None
        raise
