"""Handlers for actions on pods and volume claims. Objects are identified by UID, never by name alone."""

from raftkeeper_operator.act.action_context import ActionContext, PreconditionFailed
from raftkeeper_operator.api import labels
from raftkeeper_operator.api.names import claim_seal
from raftkeeper_operator.clients.resources import CONFIG_MAPS, PODS, VOLUME_CLAIMS
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import (
    AdoptVolume,
    DeleteEmptyVolume,
    DeletePod,
    DeleteVolume,
    EvictPod,
    ExpandVolume,
    RecordRecovery,
    RemoveVolumeOwner,
    RetireVolume,
)
from raftkeeper_operator.observe.ensemble import Ensemble
from raftkeeper_operator.observe.fields import Object, get_field, label, name_of, ordinal_of, uid_of
from raftkeeper_operator.observe.members import query_members
from raftkeeper_operator.observe.stored_state import read_bootstrap_config
from raftkeeper_operator.observe.volume_claims import is_unbound, stateful_set_owners


async def evict(context: ActionContext, action: EvictPod) -> None:
    """Evict a pod, subject to the PodDisruptionBudget."""
    await context.clients.kube.evict(context.namespace, action.pod, uid=action.uid)


async def delete_pod(context: ActionContext, action: DeletePod) -> None:
    """Delete a pod, bypassing the PodDisruptionBudget."""
    await context.clients.kube.delete(PODS, context.namespace, action.pod, uid=action.uid)


async def retire_volume(context: ActionContext, action: RetireVolume) -> None:
    """Mark a volume claim as retired by setting the retirement label and timestamps."""
    retention = context.observation.cluster.spec.storage.retention
    now_s = context.clients.clock_ms() // 1000
    annotations = {labels.RETIRED_AT: str(now_s)}
    state = context.observation.state
    volume = next(volume for volume in state.volumes if volume.name == action.volume)
    is_kept = volume.is_of_other_ensemble(Facts(state).cluster_id)
    if retention.when_scaled == "Quarantine" and not is_kept:
        annotations[labels.DELETE_AFTER] = str(now_s + retention.quarantine_for_ms // 1000)
    await _patch(
        context,
        action.volume,
        action.uid,
        {"labels": {labels.RETIRED: "true"}, "annotations": annotations},
    )


async def adopt_volume(context: ActionContext, action: AdoptVolume) -> None:
    """Label a volume claim as this cluster's own, and unmark it as retired if it is reused."""
    cluster = context.observation.cluster
    metadata: Object = {
        "labels": {labels.CLUSTER: cluster.name, labels.CLAIM: claim_seal(action.volume)}
    }
    if action.reuse:
        metadata["labels"][labels.RETIRED] = None
        metadata["annotations"] = {labels.RETIRED_AT: None, labels.DELETE_AFTER: None}
    await _patch(context, action.volume, action.uid, metadata)


async def label_with_recovery(context: ActionContext, action: RecordRecovery) -> None:
    """Label a volume claim with the cluster's last forced recovery."""
    wanted = {labels.RECOVERY: action.recovery or None, labels.ENSEMBLE: action.cluster_id or None}
    metadata: Object = {"labels": wanted}
    if action.recovery == labels.UNFINISHED:
        # The recovery replaces the claim's ensemble, which ends any quarantine without a deletion.
        metadata["annotations"] = {labels.DELETE_AFTER: None}
    await _patch(context, action.volume, action.uid, metadata)


async def remove_volume_owner(context: ActionContext, action: RemoveVolumeOwner) -> None:
    """Remove a claim's StatefulSet and pod owner references, keeping any others."""
    claim = await _claim(context, action.volume, action.uid)
    owners, tied = get_field(claim, "metadata", "ownerReferences") or [], stateful_set_owners(claim)
    rest = [owner for owner in owners if owner not in tied]
    await _patch(context, action.volume, action.uid, {"ownerReferences": rest})


async def expand_volume(context: ActionContext, action: ExpandVolume) -> None:
    """Raise a claim's storage request."""
    claim = await _claim(context, action.volume, action.uid)
    await context.clients.kube.patch(
        VOLUME_CLAIMS,
        context.namespace,
        action.volume,
        {
            "metadata": {"resourceVersion": claim["metadata"]["resourceVersion"]},
            "spec": {"resources": {"requests": {"storage": str(action.bytes)}}},
        },
    )


async def delete_volume(context: ActionContext, action: DeleteVolume) -> None:
    """Delete a volume and its data, after confirming with the current leader that no member uses it.

    The check is skipped when the whole cluster is being deleted.
    """
    claim = await _claim(context, action.volume, action.uid)
    if not context.observation.state.deleting:
        _check_not_in_use(claim, await _membership(context))
    await _delete_claim(context, claim)


async def delete_empty_volume(context: ActionContext, action: DeleteEmptyVolume) -> None:
    """Delete a volume claim, provided that the volume is still empty and the claim's resource version is unchanged."""
    claim = await _claim(context, action.volume, action.uid)
    if not is_unbound(claim):
        await _check_disk_is_empty(context, action.volume.partition("-")[2])
    await _delete_claim(context, claim)


async def _check_disk_is_empty(context: ActionContext, pod: str) -> None:
    """Verify that the pod's disk is empty and will stay empty, or raise PreconditionFailed.

    Bootstrapping must be disabled, the pod's node must report a disk that has never held data, and
    the leader, if there is one, must not have added that node.
    """
    names, access = context.observation.cluster.names, context.observation.access
    bootstrap = read_bootstrap_config(
        await context.clients.kube.get(CONFIG_MAPS, context.namespace, names.bootstrap_config)
    )
    if bootstrap is None or bootstrap.open or access is None:
        raise PreconditionFailed(
            f"cannot confirm that {pod} has not joined an ensemble since it was observed"
        )
    responses = await query_members(context.clients.keeper, access, context.observation.endpoints)
    node, ensemble = responses.nodes.get(pod), responses.ensemble
    if node is None or not node.is_blank:
        raise PreconditionFailed(f"cannot confirm that {pod} has an empty disk")
    if ensemble is not None and ensemble.of_incarnation(node.incarnation) is not None:
        raise PreconditionFailed(f"{pod} was added to the ensemble since it was observed")


async def _membership(context: ActionContext) -> Ensemble:
    access = context.observation.access
    if access is None:
        raise PreconditionFailed("cannot query the members to check whether the volume is in use")
    responses = await query_members(context.clients.keeper, access, context.observation.endpoints)
    if responses.ensemble is None:
        raise PreconditionFailed(
            "cannot check whether the volume is in use: no leader is reachable"
        )
    return responses.ensemble


def _check_not_in_use(claim: Object, ensemble: Ensemble) -> None:
    """Raise PreconditionFailed if a current member may be using the volume claim, or it is of another ensemble.

    Normally, the claim's labels identify the member that uses it. A member that is still starting may be using a
    claim without such labels. In that case, the claim counts as in use if its pod belongs to a member.
    """
    name = claim["metadata"]["name"]
    member = label(claim, labels.MEMBER)
    if (other := label(claim, labels.ENSEMBLE)) not in {"", ensemble.cluster_id}:
        raise PreconditionFailed(f"volume {name} holds the data of another ensemble, {other}")
    if member.isdecimal() and ensemble.member(int(member)) is not None:
        raise PreconditionFailed(f"volume {name} still holds the data of member {member}")
    known = member.isdecimal() and label(claim, labels.ENSEMBLE) == ensemble.cluster_id
    if not known and ordinal_of(name) >= 0 and ensemble.at(name.partition("-")[2]):
        raise PreconditionFailed(f"volume {name} belongs to the pod of a current member")


async def _claim(context: ActionContext, name: str, uid: str) -> Object:
    claim = await context.clients.kube.get(VOLUME_CLAIMS, context.namespace, name)
    if claim is None or uid_of(claim) != uid:
        raise PreconditionFailed(f"volume {name} was deleted or replaced since it was observed")
    return claim


async def _delete_claim(context: ActionContext, claim: Object) -> None:
    """Delete a claim, provided that it is unchanged since it was read."""
    name = name_of(claim)
    uid = uid_of(claim)
    version = claim["metadata"]["resourceVersion"]
    await context.clients.kube.delete(
        VOLUME_CLAIMS, context.namespace, name, uid=uid, version=version
    )


async def _patch(context: ActionContext, name: str, uid: str, metadata: Object) -> None:
    claim = await _claim(context, name, uid)
    version = claim["metadata"]["resourceVersion"]
    await context.clients.kube.patch(
        VOLUME_CLAIMS,
        context.namespace,
        name,
        {"metadata": {**metadata, "resourceVersion": version}},
    )
