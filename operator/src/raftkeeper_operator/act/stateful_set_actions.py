"""Handlers for actions on StatefulSets and the revisions Secret.

Updates are read-modify-write, conditional on the observed resource version, so concurrent changes
are never lost.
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
from raftkeeper_operator.api.names import claim_names, zone_of_label
from raftkeeper_operator.clients.resources import SECRETS, STATEFUL_SETS, VOLUME_CLAIMS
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
from raftkeeper_operator.manifests.credentials import build_revisions
from raftkeeper_operator.manifests.pod_template import for_stateful_set
from raftkeeper_operator.manifests.stateful_set import build_stateful_set
from raftkeeper_operator.observe.fields import Object, label, uid_of, version_of
from raftkeeper_operator.observe.secret_data import decode
from raftkeeper_operator.observe.stored_state import (
    GOOD,
    GOOD_LEVEL,
    GOOD_PINS,
    REJECTED,
    TEMPLATE_PREFIX,
    WHY_REJECTED,
    templates_of,
)

RETENTION_POLICY = "persistentVolumeClaimRetentionPolicy"
MUTABLE = ("template", "updateStrategy", "minReadySeconds", RETENTION_POLICY)
"""Mutable fields of a StatefulSet's spec, other than `replicas`."""


async def create_stateful_set(context: ActionContext, action: CreateStatefulSet) -> None:
    """Create a StatefulSet. Raise Conflict if it already exists."""
    await _check_claims(context, action.stateful_set, range(action.replicas))
    template = await _ensure_template_recorded(context, action.revision)
    manifest = build_stateful_set(
        context.observation.cluster,
        action.zone or None,
        replicas=action.replicas,
        template=template,
        revision=action.revision,
        data_bytes=action.storage_bytes,
        log_bytes=action.log_bytes,
    )
    await create_owned(context, manifest)


async def update_stateful_set(context: ActionContext, action: UpdateStatefulSet) -> None:
    """Update a StatefulSet to match the spec, keeping its replica count, claim templates and pod template revision."""
    observed = context.observation.state.stateful_set(action.stateful_set)
    if observed is None:
        raise PreconditionFailed(f"StatefulSet {action.stateful_set} does not exist")
    template = await _ensure_template_recorded(context, observed.revision)

    def change(body: Object) -> None:
        zone = zone_of_label(label(body, labels.ZONE))
        wanted = build_stateful_set(
            context.observation.cluster,
            zone,
            replicas=0,
            template=template,
            revision=observed.revision,
        )
        for kind in ("labels", "annotations"):
            desired = wanted["metadata"].get(kind) or {}
            body["metadata"][kind] = {**(body["metadata"].get(kind) or {}), **desired}
        body["metadata"]["ownerReferences"] = wanted["metadata"]["ownerReferences"]
        for name in MUTABLE:
            body["spec"][name] = wanted["spec"][name]

    await _change(context, action.stateful_set, action.resource_version, change)


async def set_replicas(context: ActionContext, action: ScaleStatefulSet) -> None:
    """Scale a StatefulSet."""
    observed = context.observation.state.stateful_set(action.stateful_set)
    added = range(observed.replicas if observed else 0, action.replicas)
    await _check_claims(context, action.stateful_set, added)

    def change(body: Object) -> None:
        body["spec"]["replicas"] = action.replicas

    await _change(context, action.stateful_set, action.resource_version, change)


async def retain_volumes(context: ActionContext, action: RetainVolumes) -> None:
    """Set a StatefulSet's claim retention policy to Retain.

    Only this field is changed. A full update would need the recorded pod template, which may already be gone if the
    cluster is being deleted.
    """

    def change(body: Object) -> None:
        before = body["spec"].get(RETENTION_POLICY) or {}
        body["spec"][RETENTION_POLICY] = {**before, "whenDeleted": "Retain"}

    await _change(context, action.stateful_set, action.resource_version, change)


async def set_template(context: ActionContext, action: SetPodTemplate) -> None:
    """Set the pod template. No pod restarts, because the update strategy is OnDelete."""
    template = await _ensure_template_recorded(context, action.revision)

    def change(body: Object) -> None:
        zone = zone_of_label(label(body, labels.ZONE))
        manifest = for_stateful_set(context.observation.cluster, template, action.revision, zone)
        body["spec"]["template"] = manifest

    await _change(context, action.stateful_set, action.resource_version, change)


async def orphan_stateful_set(context: ActionContext, action: OrphanStatefulSet) -> None:
    """Delete the StatefulSet, leaving its pods running."""
    await context.clients.kube.orphan(
        STATEFUL_SETS, context.namespace, action.stateful_set, uid=action.uid
    )


async def delete_stateful_set(context: ActionContext, action: DeleteStatefulSet) -> None:
    """Delete an empty StatefulSet, provided that it is unchanged since the observation.

    The StatefulSet's dependents are orphaned rather than deleted. With `whenDeleted: Delete`, the dependents may
    include retired volumes that must be kept. Orphaning also leaves a few small ControllerRevisions behind.
    """
    await context.clients.kube.orphan(
        STATEFUL_SETS,
        context.namespace,
        action.stateful_set,
        uid=action.uid,
        version=action.resource_version,
    )


async def record_good_revision(context: ActionContext, action: RecordGoodRevision) -> None:
    """Record the last healthy pod template revision and the rolled-back revision in the revisions Secret.

    The Secret keeps the pod templates of these two revisions and of the desired revision. Other templates are
    deleted.
    """
    wanted = context.observation.template
    kept = {action.revision, action.rejected, wanted.revision}

    def change(data: dict[str, str]) -> None:
        if action.revision == wanted.revision:
            data.setdefault(TEMPLATE_PREFIX + action.revision, _as_text(wanted.template))
        data[GOOD] = action.revision
        data[GOOD_LEVEL] = str(action.level)
        data[GOOD_PINS] = "true" if action.pins_certificates else ""
        data[REJECTED] = action.rejected
        if not action.rejected:
            data.pop(WHY_REJECTED, None)
        for key in list(data):
            if key.startswith(TEMPLATE_PREFIX) and key.removeprefix(TEMPLATE_PREFIX) not in kept:
                del data[key]

    await _record(context, change, action.resource_version)


async def reject_revision(context: ActionContext, action: RejectRevision) -> None:
    """Record that a pod template revision was rolled back, so that it is not retried until the spec changes."""

    def change(data: dict[str, str]) -> None:
        data[REJECTED] = action.revision
        data[WHY_REJECTED] = action.why

    await _record(context, change, action.resource_version)


async def _check_claims(context: ActionContext, stateful_set: str, ordinals: range) -> None:
    """Raise PreconditionFailed if a new pod would mount a claim that was not observed to be the cluster's own."""
    state = context.observation.state
    own = {volume.uid for volume in state.volumes}
    for ordinal in ordinals:
        pod = f"{stateful_set}-{ordinal}"
        if state.pod(pod) is not None:
            continue  # it already mounts its claims
        for name in claim_names(pod, has_log=bool(state.desired.log_bytes)):
            claim = await context.clients.kube.get(VOLUME_CLAIMS, context.namespace, name)
            if claim is not None and uid_of(claim) not in own:
                raise PreconditionFailed(f"claim {name} appeared after the cluster was last read")


async def _change(
    context: ActionContext,
    stateful_set: str,
    resource_version: str,
    change: Callable[[Object], None],
) -> None:
    body = await context.clients.kube.get(STATEFUL_SETS, context.namespace, stateful_set)
    if body is None or version_of(body) != resource_version:
        raise PreconditionFailed(f"StatefulSet {stateful_set} was modified concurrently or deleted")
    change(body)
    await context.clients.kube.replace(body)


async def _ensure_template_recorded(context: ActionContext, revision: str) -> Object:
    """Return a revision's pod template. If the desired revision is not in the revisions Secret, store it first."""
    kept = templates_of(await _revisions(context))
    if revision in kept:
        return kept[revision]
    if revision != context.observation.template.revision:
        raise PreconditionFailed(
            f"the pod template of revision {revision} is not in the revisions Secret"
        )
    template = context.observation.template.template

    def change(data: dict[str, str]) -> None:
        data[TEMPLATE_PREFIX + revision] = _as_text(template)

    await _record(context, change)
    return template


def _as_text(template: Object) -> str:
    return json.dumps(template, sort_keys=True)


async def _revisions(context: ActionContext) -> Object | None:
    return await get_owned(context, SECRETS, context.observation.cluster.names.revisions_secret)


async def _record(
    context: ActionContext, change: Callable[[dict[str, str]], None], version: str | None = None
) -> None:
    """Update the revisions Secret. If `version` is given, fail unless it is the current resource version."""
    cluster = context.observation.cluster
    kube = context.clients.kube
    body = await _revisions(context)
    if version is not None and version_of(body or {}) != version:
        raise PreconditionFailed("the revisions Secret was modified concurrently")
    data = decode(body)
    before = dict(data)
    change(data)
    if body is None:
        await create_owned(context, build_revisions(cluster, data))
    elif data != before:
        await kube.replace({**body, "data": build_revisions(cluster, data)["data"]})
