"""Conversion of the admin API's responses to the observed state. What a response leaves unknown is never safe."""

from dataclasses import replace

from raftkeeper_operator.api.names import Names
from raftkeeper_operator.clients import keeper_models as models
from raftkeeper_operator.observe.ensemble import (
    DisruptionVerdict,
    Ensemble,
    HeldGrant,
    Member,
    NodeStatus,
    PeerError,
    ShedRound,
)
from raftkeeper_operator.observe.observed_import import ImportRecord


def read_status(status: models.Status, site: Names | None = None) -> NodeStatus:
    """Convert a node's status. `site` has the local names if the ensemble has several sites."""
    identity, disk, memory, tail = status.identity, status.disk, status.memory, status.lost_tail
    return NodeStatus(
        state=identity.state,
        member_id=identity.member_id,
        cluster_id=identity.cluster_id,
        incarnation=identity.incarnation,
        recovery_epoch=identity.recovery_epoch,
        role=status.role,
        leader_id=status.leader_id,
        version=status.version,
        feature_level=status.feature_level,
        ensemble_feature_level=status.ensemble_feature_level,
        term=status.term,
        last_term=status.last_term,
        last_index=status.last_index,
        lost_tail=(tail.term, tail.index) if tail else (0, 0),
        commit_index=status.commit_index,
        config_index=status.config_index,
        draining=status.draining,
        removed=status.state == "removed",
        corruption=status.corruption,
        writes_rejected=disk.writes_rejected if disk else "",
        lost_files=disk.lost_files if disk else None,
        disk_warning=disk.warning if disk else "",
        diverged=status.diverged,
        memory_level=memory.level if memory else "",
        memory_reason=memory.reason if memory else "",
        clients=status.clients,
        shed_rounds=tuple(ShedRound(**dict(done)) for done in status.shed_rounds),
        reason=status.reason,
        work=status.progress.work,
        work_idle_ms=status.progress.idle_ms,
        peer_errors=tuple(
            PeerError(error.message, is_dns_failure=error.kind == "dns")
            for error in status.peer_errors
        ),
        config=tuple(_read_member(row, site) for row in status.config),
        applications_sha256=status.applications_sha256 or "",
        pins_certificates=status.pins_certificates,
    )


def read_ensemble(
    response: models.Members, status: models.Status, site: Names | None = None
) -> Ensemble:
    """Convert the leader's membership and its status."""
    return Ensemble(
        cluster_id=status.identity.cluster_id,
        config_index=response.config_index,
        term=response.term,
        commit_index=response.commit_index,
        leader_id=response.leader_id,
        next_id=response.next_id,
        is_joint=response.is_joint,
        transferring=status.transferring_to != 0,
        members=tuple(_read_progress(row, response.leader_id, site) for row in response.members),
        recovery_epoch=status.identity.recovery_epoch,
        import_record=_read_import_record(status.import_) if status.import_ else None,
        leader_state=status.state,
        is_held=status.held is not False,
        grant=HeldGrant(**dict(response.grant)) if response.grant else None,
    )


def _read_import_record(record: models.Import) -> ImportRecord:
    # The importer's name starts with its host name, which in Kubernetes is the pod name.
    pod = record.importer.partition("/")[0]
    return ImportRecord(pod, record.phase, record.znodes, record.message)


def _read_member(row: models.MemberJson, site: Names | None) -> Member:
    pod = row.address.partition(".")[0]
    return Member(
        id=row.id,
        role="outgoing" if row.role == "leaving" else row.role,
        address=row.address,
        incarnation=row.incarnation,
        zone=row.zone,
        priority=row.priority,
        client_address=row.client_address,
        is_foreign=site is not None and row.address != site.peer_address(pod),
    )


def _read_progress(row: models.MemberProgress, leader_id: int, site: Names | None) -> Member:
    # The leader does not track replication to itself.
    leads = row.id == leader_id
    return replace(
        _read_member(row, site),
        caught_up=leads or bool(row.caught_up),
        active=leads or bool(row.active),
        match_index=row.match_index or 0,
        last_contact_ms=row.last_contact_ms or 0,
        ineligible=row.ineligible or "",
        feature_level=row.feature_level,
        fault=row.fault or "",
        unlinked=row.unlinked or frozenset(),
        restart_blocker=row.restart_blocker or "",
        stop=_read_verdict(row.stop),
        stop_with_new_files=_read_verdict(row.stop_with_new_files),
        removal=_read_verdict(row.removal),
    )


def _read_verdict(verdict: models.Verdict | None) -> DisruptionVerdict:
    return DisruptionVerdict(**dict(verdict)) if verdict else DisruptionVerdict()
