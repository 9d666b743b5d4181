"""Builds the operator's observed state from the model."""

from dataclasses import replace
from decimal import Decimal
from typing import TYPE_CHECKING

from tests.model.kubernetes import (
    OBSERVER_SET,
    SILENT_REVISION,
    ModelClaim,
    ModelPod,
    ModelStatefulSet,
    corruption_reason,
)
from tests.model.releases import level_of
from tests.model.scheduler import SHARING_REVISION, ModelNode, request_of

from raftkeeper_operator.observe.ensemble import Ensemble, NodeStatus
from raftkeeper_operator.observe.observed_state import (
    BootstrapConfig,
    DisruptionBudget,
    LocalNode,
    ObservedState,
    Pod,
    RecoveryOrder,
    Requests,
    RollbackPlacement,
    StatefulSet,
    Volume,
)

if TYPE_CHECKING:
    from tests.model.world import World

ZONES = ("a", "b", "c", "d")


def observe(world: World) -> ObservedState:
    """Return the current observed state."""
    kube = world.kube
    responds = world.ensemble.serves() and not world.unreachable_ticks and not world.is_isolated
    return ObservedState(
        world.now_ms,
        world.uid,
        "x",
        "ns",
        world.generation,
        world.desired,
        deleting=world.deleting,
        stateful_sets=tuple(
            _observe_stateful_set(world, stateful_set)
            for stateful_set in kube.stateful_sets.values()
        ),
        pods=tuple(_observe_pod(world, pod) for pod in kube.pods.values()),
        volumes=tuple(_observe_claim(world, claim) for claim in kube.claims.values()),
        bootstrap=_observe_bootstrap(world),
        revisions=replace(
            world.revisions, other_requirements=kube.other_requirements(world.revisions.good)
        ),
        requests=_requests(world),
        budget=_observe_budget(world),
        orphans=tuple(
            ("StatefulSet", s.name) for s in kube.stateful_sets.values() if s.uid in kube.orphans
        ),
        drifted=world.drifted,
        ensemble=_ensemble_with_levels(world) if responds else None,
        live_zones=_live_zones(world),
        open_nodes=_open_nodes(world),
        local_nodes=_local_nodes(world),
        rollback_placement=_rollback_placement(world),
        recovery_request=world.recovery_request,
        previous=world.previous,
    )


def _requests(world: World) -> dict[str, Requests]:
    in_use = (*world.kube.pods.values(), *world.kube.stateful_sets.values())
    revisions = {world.desired.revision, *world.revisions.known, *(one.revision for one in in_use)}
    return {revision: {"memory": Decimal(request_of(revision))} for revision in revisions}


def _live_zones(world: World) -> frozenset[str]:
    if (nodes := _open_nodes(world)) is not None:
        return frozenset(nodes.values())
    return frozenset({"", *ZONES} - world.kube.zones_down)


def _open_nodes(world: World) -> dict[str, str] | None:
    if (pool := world.kube.pool) is None:
        return None
    nodes = pool.nodes.values()
    return {node.name: node.zone for node in nodes if not (node.cordoned or node.is_dead)}


def _local_nodes(world: World) -> dict[str, LocalNode]:
    kube, pool = world.kube, world.kube.pool
    if pool is None or pool.binding != "node":
        return {}
    target, found = world.revisions.target(world.desired.revision), {}
    for claim in kube.claims.values():
        name, node = claim.name.partition("-")[2], pool.nodes.get(claim.node)
        current = kube.stateful_sets.get(claim.stateful_set) or kube.pods.get(name)
        if node is None or current is None or not claim.bound:
            continue
        pod = kube.pods.get(name, current)
        failure = "has the taint node.kubernetes.io/unreachable" if node.is_dead else ""
        pinned = kube.pods[name].pinned_zone if name in kube.pods else current.zone
        zones = (pinned,) if pinned else world.allowed_zones(claim.stateful_set)
        others = (pool.nodes[other] for other in _open_nodes(world) or () if other != node.name)
        found[name] = LocalNode(
            node.name,
            why_closed="is cordoned" if node.cordoned else failure,
            pod_exclusions=_exclusions(node, pod.revision, pod.allowed_zones),
            template_exclusions=_exclusions(node, current.revision, current.allowed_zones),
            target_exclusions=_exclusions(node, target, zones),
            alternatives=frozenset(n.name for n in others if not _exclusions(n, target, zones)),
            target_allows_no_node=not any(n.is_selected_by(target) for n in pool.nodes.values()),
        )
    return found


def _exclusions(node: ModelNode, revision: str, zones: tuple[str, ...]) -> frozenset[str]:
    is_allowed = node.is_selected_by(revision) and (not zones or node.zone in zones)
    return frozenset(() if is_allowed else {"the node selector or affinity"})


def _excluded_nodes(world: World, revision: str, zones: tuple[str, ...]) -> frozenset[str]:
    nodes = world.kube.pool.nodes.values() if world.kube.pool is not None else ()
    return frozenset(node.name for node in nodes if _exclusions(node, revision, zones))


def _rollback_placement(world: World) -> RollbackPlacement | None:
    pool, good = world.kube.pool, world.revisions.good
    if pool is None or world.desired.revision not in world.kube.other_requirements(good):
        return None
    nodes = {node.name: node.added_ms for node in pool.nodes.values() if node.is_selected_by(good)}
    return RollbackPlacement(
        nodes,
        requires_own_node=good != SHARING_REVISION,
        excluded_nodes=_excluded_nodes(world, good, ()),
    )


def _is_cordoned(world: World, pod: ModelPod) -> bool:
    node = world.kube.pool.nodes.get(pod.node) if world.kube.pool else None
    return node.cordoned if node is not None else pod.uid in world.kube.cordoned


def _observe_budget(world: World) -> DisruptionBudget | None:
    if world.kube.budget is None:
        return None
    return DisruptionBudget(world.kube.budget, str(world.kube.budget_version))


def _observe_bootstrap(world: World) -> BootstrapConfig | None:
    data = world.kube.bootstrap
    if data is None:
        return None
    return BootstrapConfig(
        data["open"] == "true",
        str(world.kube.bootstrap_version),
        data["members"],
        int(data["opened_ms"]),
        data["cluster_id"],
        RecoveryOrder.parse(data["recovery"] or data["suspended"]),
        frozenset(data["uninformed"].split(",")) - {""},
        bool(data["isolated"]),
        data["request"],
    )


def _observe_stateful_set(world: World, stateful_set: ModelStatefulSet) -> StatefulSet:
    return StatefulSet(
        stateful_set.name,
        stateful_set.zone,
        stateful_set.uid,
        str(stateful_set.version),
        stateful_set.replicas,
        stateful_set.revision,
        stateful_set.storage_bytes,
        stateful_set.log_bytes,
        current=stateful_set.deletes_volumes == world.desired.delete_volumes
        and stateful_set.allowed_zones == world.allowed_zones(stateful_set.name),
        placement=",".join(stateful_set.allowed_zones),
        deletes_volumes=stateful_set.deletes_volumes,
        observed=stateful_set.observed,
        data_class=stateful_set.storage_class,
        creation_error=stateful_set.creation_error,
        excluded_nodes=_excluded_nodes(world, stateful_set.revision, stateful_set.allowed_zones),
    )


def _observe_pod(world: World, pod: ModelPod) -> Pod:
    why = world.kube.why_no_volume(pod) or world.kube.why_unschedulable(pod)
    bad = pod.revision in world.kube.bad_revisions and not why and not pod.running
    responds = pod.running and not world.unreachable_ticks and pod.revision != SILENT_REVISION
    return Pod(
        pod.name,
        pod.stateful_set,
        pod.ordinal,
        pod.uid,
        pod.revision,
        pod.created_ms,
        # Only the kubelet would report that a container has stopped.
        running=pod.running or (pod.has_started and world.kube.is_on_dead_node(pod)),
        ready=bool(pod.ready_since_ms),
        ready_since_ms=pod.ready_since_ms,
        unready_since_ms=pod.unready_since_ms,
        has_been_ready=pod.has_been_ready,
        terminating=pod.terminating,
        unschedulable=why if not pod.running else "",
        start_blocker=_start_blocker(world, pod),
        scheduled_ms=pod.scheduled_ms,
        runnable_since_ms=pod.runnable_since_ms,
        problem="ImagePullBackOff" if bad else "",
        cannot_start=bad and bool(pod.scheduled_ms),
        # Without a limit, each pod has a node of its own.
        node_name=pod.node or (f"node-of-{pod.uid}" if pod.runnable_since_ms else ""),
        zone=pod.zone,
        cordoned=_is_cordoned(world, pod),
        placement=",".join(pod.allowed_zones),
        node=_observe_node(world, pod) if responds else None,
    )


def _start_blocker(world: World, pod: ModelPod) -> str:
    if world.kube.is_on_dead_node(pod):
        return f"its node {pod.node} is not ready"
    return "" if pod.runnable_since_ms else "it is not scheduled yet"


def _observe_node(world: World, pod: ModelPod) -> NodeStatus:
    disk = world.claim_of(pod).disk
    ensembles = (world.ensemble, *world.replaced)
    logged = next((e for e in ensembles if e.cluster_id == disk.cluster_id), None)
    corruption = corruption_reason(world.claim_of(pod), world.log_of(pod))
    empty = "starting" if corruption else "waiting"
    return NodeStatus(
        state="member" if disk.member_id else empty,
        corruption=corruption,
        feature_level=level_of(pod.revision),
        ensemble_feature_level=world.level_in_use * (disk.member_id in world.ensemble.up),
        member_id=disk.member_id,
        cluster_id=disk.cluster_id,
        incarnation=disk.incarnation,
        draining=pod.draining,
        removed=world.is_removed(pod),
        clients=0,
        memory_level="ok",
        last_term=disk.term,
        last_index=disk.last_index,
        recovery_epoch=disk.recovery_epoch,
        config=logged.members if logged and disk.member_id else (),
        config_index=logged.config_index if logged else 0,
    )


def _observe_claim(world: World, claim: ModelClaim) -> Volume:
    return Volume(
        claim.name,
        claim.stateful_set,
        claim.ordinal,
        claim.uid,
        claim.label_member,
        claim.label_cluster,
        claim.bytes,
        claim.bytes if claim.bound else 0,
        claim.retired_ms,
        claim.terminating,
        zone=_zone_of_claim(world, claim),
        node_names=_nodes_of_claim(world, claim),
        is_zonal=world.kube.pool is not None and world.kube.pool.binding == "zone",
        lost=bool(claim.lost_since_ms),
        lost_since_ms=claim.lost_since_ms,
        expandable=True,
        is_log=claim.is_log,
        owner_uids=claim.owner_uids,
        storage_class=claim.storage_class,
        unbound=not claim.bound,
        class_error="there is no such class" if world.kube.has_no_class(claim) else "",
        recovery=claim.label_recovery,
    )


def _nodes_of_claim(world: World, claim: ModelClaim) -> frozenset[str] | None:
    pool = world.kube.pool
    if pool is None or not claim.bound or pool.binding == "nothing":
        return None
    return frozenset(node.name for node in pool.nodes.values() if pool.can_mount(claim, node))


def _zone_of_claim(world: World, claim: ModelClaim) -> str:
    if (pool := world.kube.pool) is not None:
        return claim.zone if pool.binding == "zone" or pool.local_volumes_name_zones else ""
    is_observer = claim.stateful_set == OBSERVER_SET
    return claim.zone if is_observer else claim.stateful_set.partition("-")[2]


def _ensemble_with_levels(world: World) -> Ensemble | None:
    ensemble = world.ensemble.view()
    if ensemble is None or not world.has_releases:
        return ensemble
    levels = {world.member_of(pod): level_of(pod.revision) for pod in world.kube.pods.values()}
    members = (replace(one, feature_level=levels.get(one.id, 0)) for one in ensemble.members)
    return replace(ensemble, members=tuple(members))
