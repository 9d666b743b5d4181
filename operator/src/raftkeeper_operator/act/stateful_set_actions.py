"""Carries out actions on StatefulSets, and on the ConfigMap that records their templates.

A StatefulSet is read, changed in one respect, and replaced in the version that was observed. So changes that
somebody else has made in between are never lost.
"""

import json
from collections.abc import Callable

from raftkeeper_operator.act.action_context import (
    ActionContext,
    PreconditionFailed,
    create_owned,
    get_owned,
)
from raftkeeper_operator.api import labels
from raftkeeper_operator.api.names import zone_of_label
from raftkeeper_operator.clients.resources import CONFIG_MAPS, STATEFUL_SETS
from raftkeeper_operator.decide.plan import (
    CreateStatefulSet,
    DeleteStatefulSet,
    OrphanStatefulSet,
    RecordGoodRevision,
    RejectRevision,
    RetainVolumes,
    ScaleStatefulSet,
    SetPodTemplate,
    UpdateStatefulSet,
)
from raftkeeper_operator.manifests.pod_template import build_revisions, for_stateful_set
from raftkeeper_operator.manifests.stateful_set import build_stateful_set
from raftkeeper_operator.observe.fields import Object, label, part, version_of
from raftkeeper_operator.observe.stored_state import (
    GOOD,
    GOOD_LEVEL,
    REJECTED,
    TEMPLATE_PREFIX,
    WHY_REJECTED,
    templates_of,
)

RETENTION_POLICY = "persistentVolumeClaimRetentionPolicy"
MUTABLE = ("template", "updateStrategy", "minReadySeconds", RETENTION_POLICY)
"""Fields of a StatefulSet's spec that can be changed, beside its replicas."""


async def create_stateful_set(context: ActionContext, action: CreateStatefulSet) -> None:
    """Conflict when there is one of this name already."""
    template = await _keep_template(context, action.revision)
    made = build_stateful_set(
        context.seen.cluster,
        action.zone or None,
        replicas=action.replicas,
        template=template,
        revision=action.revision,
        data_bytes=action.storage_bytes,
        log_bytes=action.log_bytes,
    )
    await create_owned(context, made)


async def update_stateful_set(context: ActionContext, action: UpdateStatefulSet) -> None:
    """Updates everything but the replicas, the claim templates and the revision of the pod template."""
    seen = context.seen.state.stateful_set(action.stateful_set)
    if seen is None:
        raise PreconditionFailed(f"there is no StatefulSet {action.stateful_set}")
    template = await _keep_template(context, seen.revision)

    def change(body: Object) -> None:
        zone = zone_of_label(label(body, labels.ZONE))
        wanted = build_stateful_set(
            context.seen.cluster, zone, replicas=0, template=template, revision=seen.revision
        )
        for kind in ("labels", "annotations"):
            mine = wanted["metadata"].get(kind) or {}
            body["metadata"][kind] = {**(body["metadata"].get(kind) or {}), **mine}
        body["metadata"]["ownerReferences"] = wanted["metadata"]["ownerReferences"]
        for name in MUTABLE:
            body["spec"][name] = wanted["spec"][name]

    await _change(context, action.stateful_set, action.resource_version, change)


async def set_replicas(context: ActionContext, action: ScaleStatefulSet) -> None:
    """More pods or fewer."""

    def change(body: Object) -> None:
        body["spec"]["replicas"] = action.replicas

    await _change(context, action.stateful_set, action.resource_version, change)


async def retain_volumes(context: ActionContext, action: RetainVolumes) -> None:
    """Changes only this policy. The recorded template is not needed: the cluster may be in deletion."""

    def change(body: Object) -> None:
        before = body["spec"].get(RETENTION_POLICY) or {}
        body["spec"][RETENTION_POLICY] = {**before, "whenDeleted": "Retain"}

    await _change(context, action.stateful_set, action.resource_version, change)


async def set_template(context: ActionContext, action: SetPodTemplate) -> None:
    """Restarts no pod, because the update strategy is OnDelete."""
    template = await _keep_template(context, action.revision)

    def change(body: Object) -> None:
        zone = zone_of_label(label(body, labels.ZONE))
        made = for_stateful_set(context.seen.cluster, template, action.revision, zone)
        body["spec"]["template"] = made

    await _change(context, action.stateful_set, action.resource_version, change)


async def orphan_stateful_set(context: ActionContext, action: OrphanStatefulSet) -> None:
    """Deletes the StatefulSet and leaves its pods."""
    await context.clients.kube.orphan(
        STATEFUL_SETS, context.namespace, action.stateful_set, uid=action.uid
    )


async def delete_stateful_set(context: ActionContext, action: DeleteStatefulSet) -> None:
    """Deletes an empty StatefulSet, if it is still in the observed version.

    What it owns stays. With `whenDeleted: Delete` it may own volumes in quarantine, which Kubernetes would
    delete with it. (Its ControllerRevisions stay too: some kilobytes that nobody reads.)
    """
    await context.clients.kube.orphan(
        STATEFUL_SETS,
        context.namespace,
        action.stateful_set,
        uid=action.uid,
        version=action.resource_version,
    )


async def record_good_revision(context: ActionContext, action: RecordGoodRevision) -> None:
    """Records the good revision, and perhaps a rejected one. Templates of other revisions are dropped, except
    the wanted one.
    """
    wanted = context.seen.template
    kept = {action.revision, action.rejected, wanted.revision}

    def change(data: dict[str, str]) -> None:
        if action.revision == wanted.revision:
            data.setdefault(TEMPLATE_PREFIX + action.revision, _as_text(wanted.template))
        data[GOOD] = action.revision
        data[GOOD_LEVEL] = str(action.level)
        data[REJECTED] = action.rejected
        if not action.rejected:
            data.pop(WHY_REJECTED, None)
        for key in list(data):
            if key.startswith(TEMPLATE_PREFIX) and key.removeprefix(TEMPLATE_PREFIX) not in kept:
                del data[key]

    await _record(context, change, action.resource_version)


async def reject_revision(context: ActionContext, action: RejectRevision) -> None:
    """Records a rejected revision. It is not tried again until the spec asks for another one."""

    def change(data: dict[str, str]) -> None:
        data[REJECTED] = action.revision
        data[WHY_REJECTED] = action.why

    await _record(context, change, action.resource_version)


async def _change(
    context: ActionContext,
    stateful_set: str,
    resource_version: str,
    change: Callable[[Object], None],
) -> None:
    body = await context.clients.kube.get(STATEFUL_SETS, context.namespace, stateful_set)
    if body is None or version_of(body) != resource_version:
        raise PreconditionFailed(f"StatefulSet {stateful_set} has changed since the decision")
    change(body)
    await context.clients.kube.replace(body)


async def _keep_template(context: ActionContext, revision: str) -> Object:
    """The template of a revision. The spec's own template is recorded before any StatefulSet gets it."""
    kept = templates_of(await _revisions(context))
    if revision in kept:
        return kept[revision]
    if revision != context.seen.template.revision:
        raise PreconditionFailed(f"the template of revision {revision} was not recorded")
    template = context.seen.template.template

    def change(data: dict[str, str]) -> None:
        data[TEMPLATE_PREFIX + revision] = _as_text(template)

    await _record(context, change)
    return template


def _as_text(template: Object) -> str:
    return json.dumps(template, sort_keys=True)


async def _revisions(context: ActionContext) -> Object | None:
    return await get_owned(context, CONFIG_MAPS, context.seen.cluster.names.revisions_config)


async def _record(
    context: ActionContext, change: Callable[[dict[str, str]], None], version: str | None = None
) -> None:
    """Changes the ConfigMap of revisions: in the version `version`, or in the current one if that is None."""
    cluster, kube = context.seen.cluster, context.clients.kube
    body = await _revisions(context)
    if version is not None and version_of(body or {}) != version:
        raise PreconditionFailed("the record of revisions has changed since the decision")
    data = dict(part(body or {}, "data") or {})
    before = dict(data)
    change(data)
    if body is None:
        await create_owned(context, build_revisions(cluster, data))
    elif data != before:
        await kube.replace({**body, "data": data})
