"""Collects everything that a reconcile needs to know about a cluster into one immutable value.

Kubernetes objects are read first, then each member's status, then the membership, so that the
observed membership is never older than the observed pods.
"""

import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

import pydantic

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.cluster import ClusterSpec
from raftkeeper_operator.clients.keeper import KeeperAccess, KeeperClient
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.clients.resources import (
    BUDGETS,
    CERTIFICATES,
    CLUSTERS,
    CONFIG_MAPS,
    SECRETS,
    STATEFUL_SETS,
    VOLUME_CLAIMS,
)
from raftkeeper_operator.manifests.cluster_context import ClusterContext, OperatorContext
from raftkeeper_operator.manifests.pod_template import PodTemplate, build_pod_template
from raftkeeper_operator.manifests.supporting_objects import UNHEALTHY_POD_EVICTION_POLICY
from raftkeeper_operator.observe.admission import as_admitted, injected_tolerations
from raftkeeper_operator.observe.applications import has_list, read_applications
from raftkeeper_operator.observe.claim_ownership import read_claims
from raftkeeper_operator.observe.client_addresses import read_assigned_hosts, read_client_addresses
from raftkeeper_operator.observe.credentials import read_credentials
from raftkeeper_operator.observe.data_source import (
    read_actual_source,
    read_wanted_source,
    without_other_import,
)
from raftkeeper_operator.observe.drift import Applied, find_drift, is_current
from raftkeeper_operator.observe.ensemble import Ensemble
from raftkeeper_operator.observe.exposure import read_exposure, read_withheld_services
from raftkeeper_operator.observe.fields import (
    Object,
    annotation,
    get_field,
    is_deleting,
    milliseconds,
    name_of,
    uid_of,
    version_of,
)
from raftkeeper_operator.observe.imports import read_import
from raftkeeper_operator.observe.infrastructure import (
    Infrastructure,
    KubernetesNode,
    KubernetesNodes,
)
from raftkeeper_operator.observe.local_nodes import read_local_nodes
from raftkeeper_operator.observe.members import MemberResponses, admin_endpoint, query_members
from raftkeeper_operator.observe.objects import Objects, find_orphans, members_of, read_objects
from raftkeeper_operator.observe.observed_backups import ObservedBackups
from raftkeeper_operator.observe.observed_state import (
    DisruptionBudget,
    ObservedState,
    Pod,
    PreviousStatus,
    Requests,
    Revisions,
    RollbackPlacement,
    StatefulSet,
    Volume,
    is_import_complete,
)
from raftkeeper_operator.observe.pending_upgrades import PendingUpgrades
from raftkeeper_operator.observe.referenced_objects import (
    ReferencedSecrets,
    find_restore,
    inspect_referenced_secrets,
)
from raftkeeper_operator.observe.resource_requests import read_requests
from raftkeeper_operator.observe.secret_data import read_access, read_certificates
from raftkeeper_operator.observe.spec import (
    keep_log_as_bootstrapped,
    read_desired,
    read_previous_status,
    read_recovery_request,
    read_transfer_request,
)
from raftkeeper_operator.observe.stored_state import (
    client_ports_of,
    last_good_template,
    read_bootstrap_config,
    read_revisions,
    target_template,
    templates_of,
)
from raftkeeper_operator.observe.volume_claims import Storage, is_lost, read_volume
from raftkeeper_operator.observe.warning_events import creation_error
from raftkeeper_operator.observe.workloads import (
    read_pod,
    read_stateful_set,
    revision_of,
    with_progress_time,
)

SPEC_DEPTH_MAX = 32
SPEC_VALUES_MAX = 20_000
"""Limits for a spec, whose pod templates have no schema. Every reconcile copies and hashes them."""


class InvalidSpec(Exception):
    """The spec cannot be parsed, or refers to a backup that cannot be restored."""


@dataclass(frozen=True)
class Observation:
    """The observed state of a cluster, plus the raw Kubernetes objects that action handlers and reporting need."""

    state: ObservedState
    body: Object
    """The RaftKeeperCluster."""
    cluster: ClusterContext
    template: PodTemplate
    """The desired pod template."""
    objects: Objects
    responses: MemberResponses = field(default_factory=lambda: MemberResponses({}, {}))
    access: KeeperAccess | None = None
    endpoints: Mapping[str, str] = field(default_factory=dict)
    """Admin API host and port, keyed by pod name."""
    backups: ObservedBackups | None = None
    """Backups, added by the backup reconciler. None if they could not be listed."""
    backups_error: str = ""
    """Why a request of the backup reconciler was rejected."""
    referenced_secrets: ReferencedSecrets = field(default_factory=ReferencedSecrets)
    """Problems with Secrets that the spec references."""
    last_good: Object | None = None
    """The last pod template on which all voters were healthy, or None if none is recorded."""

    application_secrets: Mapping[str, Object] = field(default_factory=dict, repr=False)
    """The desired content of the applications' Secrets, by name."""
    without_zones: bool = False
    """True if none of the Kubernetes nodes has the zone label."""

    @property
    def working_template(self) -> Object:
        """The base pod template for Jobs: the last healthy template, or the desired one if none is recorded."""
        return self.last_good or self.template.template


class Observer:
    """Reads the state of clusters from Kubernetes and from the members' admin API.

    Between reconciles, it remembers when each leader and each lost volume was first seen, and
    caches the upgrade queue.
    """

    def __init__(
        self,
        kube: Kube,
        keeper: KeeperClient,
        infrastructure: Infrastructure,
        operator: OperatorContext,
        *,
        applied: Applied,
        clock_ms: Callable[[], int] = lambda: time.time_ns() // 1_000_000,
    ) -> None:
        self._kube = kube
        self._keeper = keeper
        self._infrastructure = infrastructure
        self._operator = operator
        self._applied = applied
        self._clock_ms = clock_ms
        self._pending_upgrades = PendingUpgrades(kube, operator, clock_ms)
        self._leaders: dict[str, tuple[int, int, int]] = {}
        self._losses: dict[str, dict[str, int]] = {}
        self._progress: dict[str, dict[str, int]] = {}
        """The time of each pod's last progress, by the UIDs of its cluster and itself."""

    async def observe(self, namespace: str, name: str) -> Observation | None:
        """Observe a cluster.

        Returns:
            The observation, or None if the cluster does not exist.

        Raises:
            InvalidSpec: The spec cannot be used.
            KubeError: A required request to the API server failed.
        """
        body = await self._kube.get(CLUSTERS, namespace, name)
        if body is None:
            return None
        cluster = self._cluster(body)
        objects = await read_objects(self._kube, namespace, name, cluster.uid)
        bootstrap = read_bootstrap_config(objects.get(CONFIG_MAPS, cluster.names.bootstrap_config))
        if get_field(body, "status", "clusterId") or (
            bootstrap is not None and bootstrap.cluster_id
        ):
            spec = keep_log_as_bootstrapped(cluster.spec, objects.of(STATEFUL_SETS).values())
            cluster = replace(cluster, spec=spec)
        restore, problem = await find_restore(self._kube, cluster, objects)
        if problem:
            raise InvalidSpec(problem)
        source = await read_wanted_source(self._kube, cluster)
        cluster = replace(cluster, restore=restore, wanted_source=source)
        pods = members_of(objects)
        credentials = await read_credentials(self._kube, cluster)
        cluster = replace(
            cluster,
            existing_pods=frozenset(pods),
            superuser_fingerprint=credentials.superuser_fingerprint,
            has_list=has_list(cluster, objects),
        )
        template = build_pod_template(cluster)
        revisions_secret = objects.get(SECRETS, cluster.names.revisions_secret)
        revisions = read_revisions(revisions_secret, template)
        last_good = last_good_template(revisions, revisions_secret)
        target = target_template(template, revisions, revisions_secret)
        cluster = replace(cluster, served=client_ports_of(target, pods))
        endpoints = {pod: host for pod, item in pods.items() if (host := _endpoint(item))}
        access, problem = await self._access(cluster, objects)
        responses = MemberResponses({}, dict.fromkeys(endpoints, problem))
        if access is not None:
            responses = await query_members(self._keeper, access, endpoints)
        if bootstrap is not None and bootstrap.is_isolated:
            # A sole voter leads even in isolation, but its membership is as old as its restored volume.
            responses = replace(responses, ensemble=None, leader=None)
        previous = read_previous_status(body, cluster.names)
        source = read_actual_source(cluster, objects, bootstrap, responses, previous)
        cluster = replace(cluster, actual_source=source)
        if cluster.spec.bootstrap.import_ is not None:
            responses = await without_other_import(self._kube, cluster, responses, previous)
            complete = is_import_complete(responses.ensemble, previous)
            cluster = replace(cluster, importing=not complete)
        secrets = await inspect_referenced_secrets(
            self._kube,
            cluster,
            self._clock_ms(),
            issuers=CERTIFICATES.kind not in objects.absent_kinds,
        )
        routes = () if cluster.serves_plain else cluster.names.route_hosts
        cluster = replace(
            cluster,
            exposure=read_exposure(cluster, objects, last_good),
            assigned_hosts=read_assigned_hosts(cluster, objects, responses.ensemble),
            why_no_routes=credentials.why_no_routes or secrets.why_not_covered(cluster, routes),
        )
        observation = Observation(
            ObservedState(0, "", "", "", 0, read_desired(cluster, "")),
            body,
            cluster,
            template,
            objects,
            responses,
            access,
            endpoints,
            last_good=last_good,
            referenced_secrets=secrets,
        )
        kube_nodes = await self._infrastructure.kube_nodes()
        zones = kube_nodes.zones(cluster.spec.placement.topology_key)
        state = await self._state(observation, pods, revisions, kube_nodes)
        state = await self._with_claims(observation, state)
        local_nodes = await self._nodes_of_local_volumes(state.volumes)
        applications, wanted = read_applications(cluster, objects, secrets, self._applied)
        return replace(
            observation,
            application_secrets=wanted,
            state=replace(
                state,
                applications=applications,
                local_nodes=read_local_nodes(cluster, objects, target, local_nodes, kube_nodes),
                withheld_services=read_withheld_services(cluster),
                unusable_credentials=credentials.problems,
                unusable_certificates=secrets.unusable,
            ),
            without_zones=kube_nodes.known and bool(kube_nodes.nodes) and not zones,
        )

    def forget(self, uid: str) -> None:
        """Drop the state kept for a deleted cluster."""
        self._leaders.pop(uid, None)
        self._losses.pop(uid, None)
        self._progress.pop(uid, None)

    def _cluster(self, body: Object) -> ClusterContext:
        meta = body["metadata"]
        _check_size(body.get("spec"))
        try:
            spec = ClusterSpec.model_validate(body.get("spec") or {})
        except pydantic.ValidationError as error:
            first = error.errors()[0]
            where = ".".join(map(str, first["loc"]))
            raise InvalidSpec(f"spec.{where}: {first['msg']}") from error
        return ClusterContext(
            meta["name"],
            meta["namespace"],
            meta["uid"],
            spec,
            self._operator,
            annotation(body, labels.RESTART),
        )

    async def _access(
        self, cluster: ClusterContext, objects: Objects
    ) -> tuple[KeeperAccess | None, str]:
        names, found = cluster.names, []
        for name in (names.admin_secret, cluster.peer_tls_secret):
            secret = objects.get(SECRETS, name)
            if secret is None and name not in names.generated_secrets:
                # A user-provided Secret does not have the cluster's labels, so it is missing from `objects`.
                secret = await self._kube.get(SECRETS, cluster.namespace, name)
            found.append(secret)
        return read_access(cluster, *found)

    async def _state(
        self,
        observation: Observation,
        pods: Mapping[str, Object],
        revisions: Revisions,
        kube_nodes: KubernetesNodes,
    ) -> ObservedState:
        cluster, objects, body = observation.cluster, observation.objects, observation.body
        names, topology = cluster.names, cluster.spec.placement.topology_key
        zones, now_ms = kube_nodes.zones(topology), self._clock_ms()
        ensemble = observation.responses.ensemble
        if ensemble is not None:
            since_ms = self._leader_since(cluster.uid, ensemble.term, ensemble.leader_id, body)
            ensemble = replace(ensemble, leader_since_ms=since_ms)
        ids = {str(member.id): member.pod for member in ensemble.members} if ensemble else {}
        parsed = _pods(observation, pods, zones, kube_nodes)
        stateful_sets = await self._stateful_sets(observation, pods)
        previous = read_previous_status(body, names)
        return ObservedState(
            now_ms=now_ms,
            uid=cluster.uid,
            name=cluster.name,
            namespace=cluster.namespace,
            generation=int(get_field(body, "metadata", "generation") or 0),
            desired=read_desired(cluster, observation.template.revision),
            deleting=is_deleting(body),
            stateful_sets=_with_excluded_nodes(observation, stateful_sets, parsed, kube_nodes),
            pods=self._with_progress(
                cluster.uid, parsed, _new_learners(ensemble, previous), now_ms
            ),
            bootstrap=read_bootstrap_config(objects.get(CONFIG_MAPS, names.bootstrap_config)),
            source=cluster.actual_source,
            revisions=revisions,
            requests=_requests(observation, pods),
            budget=_budget(objects.get(BUDGETS, names.disruption_budget)),
            orphans=find_orphans(objects, names),
            drifted=find_drift(cluster, objects, self._applied),
            certificates=read_certificates(cluster, objects),
            ensemble=ensemble,
            other_sites=observation.responses.other_sites,
            live_zones=kube_nodes.live_zones(topology),
            open_nodes=kube_nodes.open_nodes(topology),
            rollback_placement=_rollback_placement(observation, revisions, kube_nodes),
            transfer_request=read_transfer_request(body, ids),
            recovery_request=read_recovery_request(body),
            upgrade_queue=await self._pending_upgrades.queue_of(
                body, objects.of(STATEFUL_SETS).values()
            ),
            previous=previous,
            client_addresses=read_client_addresses(cluster, objects),
            imports=await read_import(self._kube, cluster, observation.working_template),
        )

    def _with_progress(
        self, uid: str, pods: tuple[Pod, ...], added: set[str], now_ms: int
    ) -> tuple[Pod, ...]:
        # Being added to the ensemble is progress. The pod may have waited for hours for the rest of its scale-up.
        known = self._progress.get(uid, {}) | {pod.uid: now_ms for pod in pods if pod.name in added}
        pods = tuple(with_progress_time(pod, known.get(pod.uid, 0), now_ms) for pod in pods)
        self._progress[uid] = {pod.uid: pod.progressed_ms for pod in pods}
        return pods

    async def _stateful_sets(
        self, observation: Observation, pods: Mapping[str, Object]
    ) -> tuple[StatefulSet, ...]:
        found = []
        for name, body in sorted(observation.objects.of(STATEFUL_SETS).items()):
            current = is_current(observation.cluster, observation.template.template, body)
            stateful_set = read_stateful_set(body, current=current)
            wanted = (f"{name}-{ordinal}" for ordinal in range(stateful_set.replicas))
            existing = [pods[pod] for pod in wanted if pod in pods]
            if len(existing) < stateful_set.replicas:
                error = await creation_error(self._kube, body, existing)
                stateful_set = replace(stateful_set, creation_error=error)
            found.append(stateful_set)
        return tuple(found)

    async def _with_claims(self, observation: Observation, state: ObservedState) -> ObservedState:
        cluster = observation.cluster
        labeled = observation.objects.of(VOLUME_CLAIMS)
        own, foreign = await read_claims(self._kube, cluster, state, labeled)
        # The storage behind a foreign claim does not matter.
        unknown = Storage({}, None, None)
        return replace(
            state,
            volumes=await self._volumes(cluster, own),
            foreign_claims=tuple(read_volume(c, unknown) for c in sorted(foreign, key=name_of)),
            backup_claim=await self._backup_claim(cluster),
        )

    async def _backup_claim(self, cluster: ClusterContext) -> Volume | None:
        if cluster.restore is None or cluster.restore.volume is None:
            return None
        name = cluster.restore.volume.claim_name
        if (claim := await self._kube.get(VOLUME_CLAIMS, cluster.namespace, name)) is None:
            return None
        storage = await self._infrastructure.storage([claim])
        return read_volume(claim, storage, cluster.spec.placement.topology_key)

    async def _volumes(self, cluster: ClusterContext, claims: list[Object]) -> tuple[Volume, ...]:
        storage = await self._infrastructure.storage(claims)
        topology = cluster.spec.placement.topology_key
        uid, now_ms, before = cluster.uid, self._clock_ms(), self._losses.get(cluster.uid, {})
        lost = [uid_of(claim) for claim in claims if is_lost(claim, storage, topology)]
        self._losses[uid] = since_ms = {claim: before.get(claim, now_ms) for claim in lost}
        found = [
            read_volume(item, storage, topology, lost_since_ms=since_ms.get(uid_of(item), 0))
            for item in claims
        ]
        return tuple(
            sorted(found, key=lambda volume: (volume.stateful_set, volume.ordinal, volume.is_log))
        )

    async def _nodes_of_local_volumes(
        self, volumes: tuple[Volume, ...]
    ) -> dict[str, KubernetesNode]:
        """Return the current state of the node that has each pod's local volume, by pod name."""
        names = {f"{v.stateful_set}-{v.ordinal}": v.local_node for v in volumes if v.local_node}
        nodes = {name: await self._infrastructure.current_node(name) for name in {*names.values()}}
        return {pod: node for pod, name in names.items() if (node := nodes[name]) is not None}

    def _leader_since(self, uid: str, term: int, leader_id: int, body: Object) -> int:
        """Return when this leader was first seen.

        After an operator restart, the time is read from the cluster status.
        """
        known = self._leaders.get(uid)
        if known is not None and known[:2] == (term, leader_id):
            return known[2]
        status = get_field(body, "status") or {}
        since_ms = 0
        if (status.get("term"), get_field(status, "leader", "id")) == (term, leader_id):
            since_ms = milliseconds(get_field(status, "leader", "since"))
        self._leaders[uid] = (term, leader_id, since_ms or self._clock_ms())
        return self._leaders[uid][2]


def _check_size(spec: object) -> None:
    level = [spec]
    values = 0
    for _ in range(SPEC_DEPTH_MAX):
        parents = (one for one in level if isinstance(one, dict | list))
        level = [v for one in parents for v in (one.values() if isinstance(one, dict) else one)]
        values += len(level)
    if level or values > SPEC_VALUES_MAX:
        raise InvalidSpec(
            f"spec: it has more than {SPEC_DEPTH_MAX} levels or {SPEC_VALUES_MAX} values; check its pod templates"
        )


def _pods(
    observation: Observation,
    pods: Mapping[str, Object],
    zones: Mapping[str, str],
    kube_nodes: KubernetesNodes,
) -> tuple[Pod, ...]:
    responses, stateful_sets = observation.responses, observation.objects.of(STATEFUL_SETS)
    hosts = kube_nodes.states()
    return tuple(
        replace(
            read_pod(body, zones, responses.nodes.get(name), hosts),
            revision=revision_of(body, stateful_sets.get(name.rpartition("-")[0], {})),
            status_error=responses.unresponsive.get(name, ""),
            is_no_longer_admitted=kube_nodes.no_longer_admits(body["spec"]),
        )
        for name, body in pods.items()
    )


def _requests(observation: Observation, pods: Mapping[str, Object]) -> dict[str, Requests]:
    objects, wanted = observation.objects, observation.template
    recorded = templates_of(objects.get(SECRETS, observation.cluster.names.revisions_secret))
    in_use = (body["spec"]["template"] for body in objects.of(STATEFUL_SETS).values())
    return read_requests(recorded | {wanted.revision: wanted.template}, (*pods.values(), *in_use))


def _endpoint(pod: Mapping[str, Any]) -> str:
    """Return the admin API address of a running pod, or ''.

    Use the IP address, because the operator may run where cluster DNS names do not resolve.
    """
    address = str(get_field(pod, "status", "podIP") or "")
    if not address or get_field(pod, "status", "phase") != "Running":
        return ""
    return admin_endpoint(address)


def _new_learners(ensemble: Ensemble | None, previous: PreviousStatus) -> set[str]:
    """Return the pods of the learners that have been added since the last status."""
    listed = {member.id for member in previous.members}
    members = ensemble.members if ensemble is not None else ()
    return {member.pod for member in members if not member.votes and member.id not in listed}


def _with_excluded_nodes(
    observation: Observation,
    stateful_sets: tuple[StatefulSet, ...],
    pods: tuple[Pod, ...],
    kube_nodes: KubernetesNodes,
) -> tuple[StatefulSet, ...]:
    is_leaving = any(pod.cordoned or pod.is_no_longer_admitted or pod.terminating for pod in pods)
    if all(pod.ready for pod in pods) and not is_leaving:
        return stateful_sets  # there may be thousands of nodes, and no pod needs another
    injected = injected_tolerations(observation.cluster, observation.objects)
    bodies = observation.objects.of(STATEFUL_SETS)
    found = []
    for stateful_set in stateful_sets:
        pod_spec = as_admitted(bodies[stateful_set.name]["spec"]["template"], injected)
        found.append(replace(stateful_set, excluded_nodes=kube_nodes.excluded_nodes(pod_spec)))
    return tuple(found)


def _rollback_placement(
    observation: Observation, revisions: Revisions, kube_nodes: KubernetesNodes
) -> RollbackPlacement | None:
    is_moving = observation.template.revision in revisions.other_requirements
    if not is_moving or observation.last_good is None:
        return None  # a rollback would not change where the pods may run
    injected = injected_tolerations(observation.cluster, observation.objects)
    return kube_nodes.placement_of(as_admitted(observation.last_good, injected))


def _budget(body: Mapping[str, Any] | None) -> DisruptionBudget | None:
    if body is None:
        return None
    count = get_field(body, "spec", "minAvailable")
    # Kubernetes does not store this default.
    policy = get_field(body, "spec", "unhealthyPodEvictionPolicy") or "IfHealthyBudget"
    return DisruptionBudget(
        count if isinstance(count, int) else -1,
        version_of(body),
        has_other_policy=policy != UNHEALTHY_POD_EVICTION_POLICY,
    )
