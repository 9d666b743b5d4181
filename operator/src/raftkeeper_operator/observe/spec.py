"""Parsing of a RaftKeeperCluster's spec, its previous status, and the requests made through its annotations."""

from collections.abc import Iterable, Mapping
from typing import Any

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.cluster import ClusterSpec
from raftkeeper_operator.api.imports import RELEASED_PHASES
from raftkeeper_operator.api.names import LOG_CLAIM, PEER_PORT, Names
from raftkeeper_operator.api.recovery_request import REQUEST_CHARACTERS_MAX, REQUEST_NAME
from raftkeeper_operator.api.scalars import parse_quantity, parse_seconds_ms
from raftkeeper_operator.api.status import BackupReference
from raftkeeper_operator.api.storage import LogVolume
from raftkeeper_operator.manifests.cluster_context import ClusterContext
from raftkeeper_operator.manifests.exposure import has_login, wants_login
from raftkeeper_operator.observe.desired_state import DesiredState
from raftkeeper_operator.observe.ensemble import Member
from raftkeeper_operator.observe.fields import (
    Object,
    annotation,
    class_of,
    condition,
    get_field,
    milliseconds,
    name_of,
)
from raftkeeper_operator.observe.observed_import import ImportRecord, ImportRequest
from raftkeeper_operator.observe.observed_state import (
    LostFiles,
    PreviousStatus,
    RecoveryOrder,
    Rejection,
    TransferRequest,
)

LEADERLESS_REASONS = frozenset(
    {"Bootstrapping", "NoLeader", "QuorumLost", "AddressChanged", "Waking"}
)
"""Reasons of the Ready condition that indicate the absence of a leader."""
TRANSFER_REQUEST = labels.TRANSFER_LEADER.rpartition("/")[2]


def read_desired(cluster: ClusterContext, revision: str) -> DesiredState:
    """Convert the spec to a `DesiredState`."""
    spec = cluster.spec
    storage, upgrade, disruption = spec.storage, spec.upgrade, spec.disruption
    multi_site = spec.multi_site
    return DesiredState(
        replicas=spec.replicas,
        revision=revision,
        address_suffix=cluster.names.peer_address(""),
        site=multi_site.local_site if multi_site else "",
        sites=tuple((site.name, site.domain) for site in multi_site.sites) if multi_site else (),
        version=cluster.target_version or "",
        zones=tuple(spec.placement.zones),
        leader_zones=tuple(spec.placement.leader_zones),
        observers=spec.observers.replicas,
        observer_zones=tuple(spec.observers.placement.zones),
        requires_own_node=spec.placement.node_anti_affinity == "Required",
        # Without zones, the StatefulSets that are being emptied keep the default policy that they had.
        requires_zones=spec.placement.zone_policy != "Preferred",
        paused=spec.paused,
        hibernate=spec.hibernate,
        storage_bytes=parse_quantity(storage.data.size),
        log_bytes=parse_quantity(storage.log.size) if storage.log is not None else 0,
        data_class=storage.data.storage_class_name or "",
        log_class=(storage.log.storage_class_name or "") if storage.log is not None else "",
        when_scaled=storage.retention.when_scaled,
        quarantine_ttl_ms=storage.retention.quarantine_for_ms,
        delete_volumes=storage.retention.when_deleted == "Delete",
        strategy=upgrade.strategy,
        on_failure=upgrade.on_failure,
        min_healthy_ms=parse_seconds_ms(upgrade.min_healthy_seconds),
        progress_deadline_ms=upgrade.progress_deadline_ms,
        soak_period_ms=upgrade.soak_period_ms,
        pod_disruption_budget=disruption.pod_disruption_budget,
        allow_single_node_drain=disruption.allow_single_node_drain,
        nodes_are_never_deleted=disruption.nodes_are_never_deleted,
        rebalance_clients=disruption.rebalance_clients,
        replace_after_ms=disruption.replace_after_ms,
        restore=spec.bootstrap.restore is not None,
        source=cluster.wanted_source,
        import_request=_read_import_request(cluster),
    )


def _read_import_request(cluster: ClusterContext) -> ImportRequest | None:
    spec = cluster.spec.bootstrap.import_
    if spec is None:
        return None
    members = len(spec.volumes.members) if spec.volumes else 0
    takeover = bool(spec.ensemble and spec.ensemble.takeover)
    return ImportRequest(
        spec.cutover,
        members,
        takeover,
        accepts_missing_clients="clients" in spec.accept,
        accepts_missing_voters="voters" in spec.accept,
        # The importer of a running source compares the logins itself.
        may_drop_login=bool(members) and "login" not in spec.accept and not has_login(cluster),
        wants_login=wants_login(cluster),
    )


def keep_log_as_bootstrapped(spec: ClusterSpec, stateful_sets: Iterable[Object]) -> ClusterSpec:
    """Override `storage.log` in the spec to match the existing StatefulSets.

    The API server rejects changes to `storage.log` after bootstrap, but a change made just before bootstrap can
    slip through. The existing members cannot apply such a change, so it is ignored.
    """
    stateful_set = next(iter(stateful_sets), None)
    if stateful_set is None:
        return spec
    templates = get_field(stateful_set, "spec", "volumeClaimTemplates") or []
    claim = next((template for template in templates if name_of(template) == LOG_CLAIM), None)
    if (claim is None) == (spec.storage.log is None):
        return spec
    size = str(get_field(claim or {}, "spec", "resources", "requests", "storage"))
    log = LogVolume(size=size, storage_class_name=class_of(claim) or None) if claim else None
    return spec.model_copy(update={"storage": spec.storage.model_copy(update={"log": log})})


def read_previous_status(body: Mapping[str, Any], names: Names) -> PreviousStatus:
    """Parse the previous status, ignoring missing fields."""
    status = get_field(body, "status") or {}
    ready = condition(body, "Ready")
    leaderless = ready.get("status") != "True" and ready.get("reason") in LEADERLESS_REASONS
    # Ready cannot tell, because it is Unknown while the spec is invalid.
    is_outage = not status.get("leader") and ready.get("reason") != "Hibernated"
    answer = _last_answer(body, REQUEST_NAME)
    backup = status.get("lastBackup")
    return PreviousStatus(
        cluster_id=str(status.get("clusterId") or ""),
        leaderless_since_ms=milliseconds(ready.get("lastTransitionTime")) if leaderless else 0,
        outage_revision=str(status.get("revision") or "") if is_outage else "",
        repair_revision=str(status.get("repairRevision") or ""),
        was_asleep=ready.get("reason") in {"Hibernated", "Waking"},
        members=tuple(_read_member(row, names) for row in status.get("members") or []),
        lost_files=_read_lost_files(status),
        order=_read_order(status.get("recovery") or {}, names),
        is_isolated=get_field(status, "recovery", "phase") == "Isolated",
        answered_request=str(answer.get("token") or ""),
        answered_ms=milliseconds(answer.get("at")),
        plan_reason=str(get_field(status, "plan", "reason") or ""),
        plan_since_ms=milliseconds(get_field(status, "plan", "since")),
        rejections={
            row["pod"]: Rejection(row["revision"], milliseconds(row["since"]))
            for row in status.get("rejectedPods") or []
        },
        feature_level=int(status.get("featureLevel") or 0),
        soaking_since_ms=milliseconds(status.get("soakingSince")),
        completed_import=_read_completed_import(status.get("import") or {}),
        import_failure=str(get_field(status, "import", "lastFailure") or ""),
        last_backup=BackupReference.model_validate(backup) if backup else None,
    )


def _read_lost_files(status: Object) -> dict[str, LostFiles]:
    return {
        row["pod"]: LostFiles(
            row["podUid"], row["restarts"], row["clusterId"], row["memberId"], row["problem"]
        )
        for row in status.get("lostFiles") or []
    }


def _read_order(recovery: Object, names: Names) -> RecoveryOrder | None:
    epoch, survivor = int(recovery.get("epoch") or 0), str(recovery.get("survivor") or "")
    if not epoch:
        return None
    if survivor and recovery.get("phase") in {"Recovering", "Stalled"}:
        return RecoveryOrder(epoch, names.peer_address(survivor))
    return RecoveryOrder.completed(epoch)


def _last_answer(body: Mapping[str, Any], name: str) -> Object:
    """Return the entry of status.requests for this kind of request, or an empty one."""
    rows = get_field(body, "status", "requests") or []
    return next((row for row in rows if row.get("name") == name), {})


def read_recovery_request(body: Mapping[str, Any]) -> str:
    """Return the value of the recover annotation, or '' if there is none."""
    annotations = get_field(body, "metadata", "annotations") or {}
    if labels.RECOVER not in annotations:
        return ""
    # An empty value is what a failed command substitution leaves, and needs an answer too.
    return str(annotations[labels.RECOVER])[:REQUEST_CHARACTERS_MAX] or "(empty)"


def _read_completed_import(status: Object) -> ImportRecord | None:
    for phase, shown in RELEASED_PHASES.items():
        if status.get("phase") == shown:
            return ImportRecord(
                "", phase, int(status.get("znodes") or 0), status.get("message") or ""
            )
    return None


def _read_member(row: Object, names: Names) -> Member:
    role, pod = str(row.get("role") or ""), str(row.get("pod") or "")
    is_foreign = "." in pod
    return Member(
        id=int(row.get("id") or 0),
        role={"follower": "voter", "observer": "learner"}.get(role, role),
        address=f"{pod}:{PEER_PORT}" if is_foreign else names.peer_address(pod),
        is_foreign=is_foreign,
        incarnation=str(row.get("incarnation") or ""),
        zone=str(row.get("zone") or ""),
        match_index=int(row.get("matchIndex") or 0),
    )


def read_transfer_request(
    body: Mapping[str, Any], members: Mapping[str, str]
) -> TransferRequest | None:
    """Parse the transfer-leader annotation, or return None if it is absent or already handled.

    `members` maps member IDs to pod names.
    """
    token, _, target = annotation(body, labels.TRANSFER_LEADER).partition("/")
    if token in {"", _last_answer(body, TRANSFER_REQUEST).get("token")}:
        return None
    return TransferRequest(token, members.get(target, target))
