"""Queries to the members' admin API: each node's status, then the membership from the leader.

The leader confirms its leadership with a read index before responding. Without a confirmed leader,
no membership is reported.
"""

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from raftkeeper_operator.clients.keeper import KeeperAccess, KeeperClient, KeeperError
from raftkeeper_operator.observe.ensemble import Ensemble, Member, NodeStatus, PeerError, ShedRound
from raftkeeper_operator.observe.fields import get_field
from raftkeeper_operator.observe.observed_import import ImportRecord


@dataclass(frozen=True, slots=True)
class MemberResponses:
    """The admin API responses of a cluster's pods: each node's status, and the membership from the leader."""

    nodes: Mapping[str, NodeStatus]
    """Status of each pod that responded, keyed by pod name."""
    unresponsive: Mapping[str, str]
    """Error for each pod that did not respond, keyed by pod name."""
    ensemble: Ensemble | None = None
    leader_pod: str = ""


async def query_members(
    keeper: KeeperClient, access: KeeperAccess, endpoints: Mapping[str, str]
) -> MemberResponses:
    """Query all pods concurrently, then get the membership from the leader with the highest term."""
    nodes: dict[str, NodeStatus] = {}
    unresponsive: dict[str, str] = {}
    responses = await asyncio.gather(
        *(keeper.status(access, endpoint) for endpoint in endpoints.values()),
        return_exceptions=True,
    )
    leaders: list[tuple[int, str, dict[str, Any]]] = []
    for pod, response in zip(endpoints, responses, strict=True):
        if isinstance(response, KeeperError):
            unresponsive[pod] = str(response)
        elif isinstance(response, BaseException):
            raise response
        else:
            nodes[pod] = read_status(response)
            if nodes[pod].role == "leader":
                leaders.append((nodes[pod].term, pod, response))
    for _, pod, status in sorted(leaders, key=lambda item: -item[0]):
        try:
            response = await keeper.members(access, endpoints[pod])
        except KeeperError:
            continue
        return MemberResponses(nodes, unresponsive, read_ensemble(response, status), pod)
    return MemberResponses(nodes, unresponsive)


def read_status(response: Mapping[str, Any]) -> NodeStatus:
    """Parse a /v1/status response, tolerating fields that other versions omit."""
    number, text = _reader(response)
    free, log_free = (get_field(response, "disk", key) for key in ("free_bytes", "log_free_bytes"))
    return NodeStatus(
        state=str(get_field(response, "identity", "state") or "starting"),
        member_id=int(get_field(response, "identity", "member_id") or 0),
        cluster_id=str(get_field(response, "identity", "cluster_id") or ""),
        incarnation=str(get_field(response, "identity", "incarnation") or ""),
        role=text("role"),
        leader_id=number("leader_id"),
        version=text("version"),
        feature_level=number("feature_level"),
        ensemble_feature_level=number("ensemble_feature_level"),
        term=number("term"),
        last_term=number("last_term"),
        last_index=number("last_index"),
        commit_index=number("commit_index"),
        config_index=number("config_index"),
        draining=bool(response.get("draining")),
        corruption=text("corruption"),
        writes_rejected=str(get_field(response, "disk", "writes_rejected") or ""),
        diverged=text("diverged"),
        memory_level=str(get_field(response, "memory", "level") or ""),
        memory_reason=str(get_field(response, "memory", "reason") or ""),
        free_bytes=-1 if free is None else int(free),
        log_free_bytes=-1 if log_free is None else int(log_free),
        clients=number("clients"),
        shed_rounds=_read_shed_rounds(response.get("shed_rounds")),
        snapshot_running=bool(get_field(response, "snapshot", "running")),
        reason=text("reason"),
        peer_errors=tuple(map(_read_peer_error, response.get("peer_errors") or ())),
        recovery_epoch=int(get_field(response, "identity", "recovery_epoch") or 0),
        config=tuple(_read_member(row, 0) for row in response.get("config") or []),
    )


def read_ensemble(response: Mapping[str, Any], status: Mapping[str, Any]) -> Ensemble:
    """Parse the leader's /v1/members and /v1/status responses."""
    number, _ = _reader(response)
    leader_id = number("leader_id")
    return Ensemble(
        cluster_id=str(get_field(status, "identity", "cluster_id") or ""),
        config_index=number("config_index"),
        term=number("term"),
        commit_index=number("commit_index"),
        leader_id=leader_id,
        next_id=number("next_id"),
        is_joint=bool(response.get("is_joint")),
        transferring=bool(status.get("transferring_to")),
        members=tuple(_read_member(row, leader_id) for row in response.get("members") or []),
        recovery_epoch=int(get_field(status, "identity", "recovery_epoch") or 0),
        import_record=_read_import_record(status.get("import")),
        leader_state=str(status.get("state") or ""),
    )


def _read_peer_error(row: Mapping[str, Any]) -> PeerError:
    _, text = _reader(row)
    return PeerError(text("message"), is_dns_failure=text("kind") == "dns")


def _read_shed_rounds(rows: list[Mapping[str, Any]] | None) -> tuple[ShedRound, ...] | None:
    if rows is None:
        return None
    keys = ("number", "age_ms", "shed", "imbalance")
    return tuple(ShedRound(*(int(row.get(key) or 0) for key in keys)) for row in rows)


def _read_import_record(record: Mapping[str, Any] | None) -> ImportRecord | None:
    if not record:
        return None
    number, text = _reader(record)
    # The importer's name starts with its host name, which in Kubernetes is the pod name.
    pod = text("importer").partition("/")[0]
    return ImportRecord(pod, text("phase"), number("znodes"), text("message"))


def _read_member(row: Mapping[str, Any], leader_id: int) -> Member:
    number, text = _reader(row)
    leads = number("id") == leader_id
    role = text("role")
    return Member(
        id=number("id"),
        role="outgoing" if role == "leaving" else role,
        address=text("address"),
        incarnation=text("incarnation"),
        zone=text("zone"),
        priority=number("priority"),
        # The leader does not track replication to itself, so always report the leader as caught up
        # and active.
        caught_up=leads or bool(row.get("caught_up")),
        active=leads or bool(row.get("active")),
        match_index=number("match_index"),
        last_contact_ms=number("last_contact_ms"),
        ineligible=text("ineligible"),
        client_address=text("client_address"),
    )


def _reader(response: Mapping[str, Any]) -> Any:
    def number(key: str) -> int:
        return int(response.get(key) or 0)

    def text(key: str) -> str:
        return str(response.get(key) or "")

    return number, text
