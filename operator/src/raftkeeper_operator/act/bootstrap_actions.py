"""Carries out actions on the bootstrap ConfigMap. It is created once, and replaced only in the version that was
observed.
"""

from dataclasses import replace

from raftkeeper_operator.act.action_context import ActionContext, PreconditionFailed, create_owned
from raftkeeper_operator.api import labels
from raftkeeper_operator.api.names import MEMBER_COMPONENT
from raftkeeper_operator.clients.resources import PODS, VOLUME_CLAIMS
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import (
    CloseBootstrap,
    CreateBootstrapConfig,
    OpenBootstrap,
    StartRecovery,
)
from raftkeeper_operator.decide.quorum import majority_is_lost
from raftkeeper_operator.manifests.bootstrap_config import (
    build_bootstrap_config,
    build_closed_bootstrap_config,
    build_recovery_config,
)
from raftkeeper_operator.observe.fields import Object, label, name_of, uid_of
from raftkeeper_operator.observe.members import ask_members
from raftkeeper_operator.observe.observed_state import RecoveryOrder
from raftkeeper_operator.observe.volume_claims import is_member_claim


async def create_bootstrap_config(context: ActionContext, action: CreateBootstrapConfig) -> None:
    """Conflict when the ConfigMap exists already."""
    now_ms = context.clients.clock_ms()
    made = build_bootstrap_config(context.seen.cluster, action.members, now_ms, action.recovery)
    await create_owned(context, made)


async def open_bootstrap(context: ActionContext, action: OpenBootstrap) -> None:
    """Replaces the ConfigMap, if it is still in the observed version."""
    made = build_bootstrap_config(context.seen.cluster, action.members, context.clients.clock_ms())
    await _replace(context, made, action.resource_version)


async def close_bootstrap(context: ActionContext, action: CloseBootstrap) -> None:
    """Nothing opens it again."""
    made = build_closed_bootstrap_config(context.seen.cluster, action.cluster_id, action.recovery)
    await _replace(context, made, action.resource_version)


async def start_recovery(context: ActionContext, action: StartRecovery) -> None:
    """Starts a forced recovery. It cannot be undone, so everything that it was decided on is checked again now."""
    await _refuse_if_more_is_there(context, action)
    await _refuse_if_alive(context)
    order = RecoveryOrder(action.epoch, action.survivor)
    made = build_recovery_config(context.seen.cluster, action.cluster_id, order.text, action.pods)
    await _replace(context, made, action.resource_version)


async def _refuse_if_more_is_there(context: ActionContext, action: StartRecovery) -> None:
    """A pod or volume that is new since the observation may hold data that were believed to be lost."""
    selector = f"{labels.CLUSTER}={context.seen.cluster.name}"
    kube, namespace = context.clients.kube, context.namespace
    pods = await kube.list_objects(PODS, namespace, labels=selector)
    claims = await kube.list_objects(VOLUME_CLAIMS, namespace, labels=selector)
    found = [pod for pod in pods if label(pod, labels.COMPONENT) == MEMBER_COMPONENT]
    found += [claim for claim in claims if is_member_claim(claim)]
    known = {*action.pods, *action.volumes}
    if new := [name_of(item) for item in found if uid_of(item) not in known]:
        raise PreconditionFailed(f"{', '.join(sorted(new))} appeared since the observation")


async def _refuse_if_alive(context: ActionContext) -> None:
    access, state = context.seen.access, context.seen.state
    if access is None:
        raise PreconditionFailed("no member can be asked for the leader")
    answers = await ask_members(context.clients.keeper, access, context.seen.endpoints)
    pods = tuple(replace(pod, node=answers.nodes.get(pod.name)) for pod in state.pods)
    facts = Facts(replace(state, pods=pods, ensemble=answers.ensemble))
    if facts.state.ensemble is not None:
        raise PreconditionFailed("there is a leader")
    if not majority_is_lost(facts):
        raise PreconditionFailed("a majority of the voters can come back")


async def _replace(context: ActionContext, made: Object, resource_version: str) -> None:
    made["metadata"]["resourceVersion"] = resource_version
    await context.clients.kube.replace(made)
