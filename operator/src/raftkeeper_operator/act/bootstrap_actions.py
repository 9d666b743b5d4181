"""Handlers for actions on the bootstrap ConfigMap, and on the requests that lead to them.

An update fails if the ConfigMap changed after it was read.
"""

from dataclasses import replace

from raftkeeper_operator.act.action_context import ActionContext, PreconditionFailed, create_owned
from raftkeeper_operator.api import labels
from raftkeeper_operator.api.names import MEMBER_COMPONENT
from raftkeeper_operator.clients.resources import CLUSTERS, PODS, VOLUME_CLAIMS
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.forced_recovery.recovery_requests import answer_to_request
from raftkeeper_operator.decide.plan import (
    CloseBootstrap,
    CreateBootstrapConfig,
    IsolateMembers,
    OpenBootstrap,
    RemoveRecoveryRequest,
    StartRecovery,
)
from raftkeeper_operator.manifests.bootstrap_config import (
    build_bootstrap_config,
    build_closed_bootstrap_config,
    build_isolation_config,
    build_recovery_config,
)
from raftkeeper_operator.observe.fields import Object, label, name_of, uid_of, version_of
from raftkeeper_operator.observe.members import query_members
from raftkeeper_operator.observe.observed_state import RecoveryOrder
from raftkeeper_operator.observe.spec import read_recovery_request
from raftkeeper_operator.observe.volume_claims import has_member_claim_name


async def create_bootstrap_config(context: ActionContext, action: CreateBootstrapConfig) -> None:
    """Create the bootstrap ConfigMap. Raise Conflict if it already exists."""
    now_ms = context.clients.clock_ms()
    config_map = build_bootstrap_config(
        context.observation.cluster, action.members, now_ms, action.recovery
    )
    await create_owned(context, config_map)


async def open_bootstrap(context: ActionContext, action: OpenBootstrap) -> None:
    """Update the bootstrap ConfigMap to allow the given initial members to create the ensemble."""
    config_map = build_bootstrap_config(
        context.observation.cluster, action.members, context.clients.clock_ms()
    )
    await _replace(context, config_map, action.resource_version)


async def close_bootstrap(context: ActionContext, action: CloseBootstrap) -> None:
    """Update the bootstrap ConfigMap so that no starting pod may create an ensemble."""
    config_map = build_closed_bootstrap_config(
        context.observation.cluster, action.cluster_id, action.recovery
    )
    await _replace(context, config_map, action.resource_version)


async def isolate_members(context: ActionContext, action: IsolateMembers) -> None:
    """Update the bootstrap ConfigMap so that starting members accept neither clients nor peers."""
    last = RecoveryOrder.completed(action.last_epoch).text if action.last_epoch else ""
    config_map = build_isolation_config(
        context.observation.cluster, action.cluster_id, last, action.pods, action.request
    )
    if action.resource_version:
        await _replace(context, config_map, action.resource_version)
    else:
        await create_owned(context, config_map)


async def remove_recovery_request(context: ActionContext, action: RemoveRecoveryRequest) -> None:
    """Remove the recover annotation, provided that it still has the request that was answered."""
    kube, name = context.clients.kube, context.observation.cluster.name
    body = await kube.get(CLUSTERS, context.namespace, name)
    if body is None or read_recovery_request(body) != action.request:
        raise PreconditionFailed(f"the annotation {labels.RECOVER} changed since it was observed")
    metadata = {"resourceVersion": version_of(body), "annotations": {labels.RECOVER: None}}
    await kube.patch(CLUSTERS, context.namespace, name, {"metadata": metadata})


async def start_recovery(context: ActionContext, action: StartRecovery) -> None:
    """Write the forced recovery request to the bootstrap ConfigMap.

    A forced recovery is irreversible, so its preconditions are checked again first.
    """
    await _check_no_new_objects(context, action)
    await _check_request_is_valid(context)
    order = RecoveryOrder(action.epoch, action.survivor)
    config_map = build_recovery_config(
        context.observation.cluster, action.cluster_id, order.text, action.pods, action.request
    )
    await _replace(context, config_map, action.resource_version)


async def _check_no_new_objects(context: ActionContext, action: StartRecovery) -> None:
    """Abort the forced recovery if a member pod or volume has appeared since the cluster was observed.

    A new pod or volume may hold the data that was presumed lost.
    """
    selector = f"{labels.CLUSTER}={context.observation.cluster.name}"
    kube, namespace = context.clients.kube, context.namespace
    pods = await kube.list_objects(PODS, namespace, labels=selector)
    claims = await kube.list_objects(VOLUME_CLAIMS, namespace, labels=selector)
    found = [pod for pod in pods if label(pod, labels.COMPONENT) == MEMBER_COMPONENT]
    found += [claim for claim in claims if has_member_claim_name(claim)]
    known = {*action.pods, *action.volumes}
    if new := [name_of(item) for item in found if uid_of(item) not in known]:
        raise PreconditionFailed(
            "cannot start the recovery: pods or volumes appeared after the cluster was last "
            f"read ({', '.join(sorted(new))})"
        )


async def _check_request_is_valid(context: ActionContext) -> None:
    """Abort the forced recovery if a leader has appeared, or a copy has changed, since the nodes were queried."""
    access, state = context.observation.access, context.observation.state
    if access is None:
        raise PreconditionFailed("cannot query the members to check for a leader")
    responses = await query_members(context.clients.keeper, access, context.observation.endpoints)
    pods = tuple(replace(pod, node=responses.nodes.get(pod.name)) for pod in state.pods)
    # As in the observation, an isolated sole voter does not count as a leader.
    ensemble = None if Facts(state).is_isolated else responses.ensemble
    if answer := answer_to_request(Facts(replace(state, pods=pods, ensemble=ensemble))):
        raise PreconditionFailed(answer.message)


async def _replace(context: ActionContext, config_map: Object, resource_version: str) -> None:
    config_map["metadata"]["resourceVersion"] = resource_version
    await context.clients.kube.replace(config_map)
