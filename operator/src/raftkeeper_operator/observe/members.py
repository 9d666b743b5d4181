"""Queries to the members' admin API: each node's status, then the membership from the leader.

The leader confirms its leadership with a read index before responding. Without a confirmed leader,
no membership is reported.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

from raftkeeper_operator.api.names import ADMIN_PORT, Names
from raftkeeper_operator.clients.keeper import JsonObject, KeeperAccess, KeeperClient, KeeperError
from raftkeeper_operator.observe.ensemble import (
    DisruptionVerdict,
    Ensemble,
    HeldGrant,
    Member,
    NodeStatus,
    PeerError,
    ShedRound,
    SiteReport,
)
from raftkeeper_operator.observe.fields import get_field
from raftkeeper_operator.observe.observed_import import ImportRecord

PODS_MAX = 64
"""Maximum number of pods that are queried in one site, which is more than a spec can ask for."""
LEADERS_MAX = 3
"""Maximum number of nodes that are asked to confirm their claim to lead."""


class AdminPort(NamedTuple):
    """A node's admin API, and the credentials for it."""

    access: KeeperAccess
    endpoint: str


Answers = dict[AdminPort, JsonObject | KeeperError]


@dataclass(frozen=True, slots=True)
class MemberResponses:
    """The admin API responses of a cluster's pods: each node's status, and the membership from the leader."""

    nodes: Mapping[str, NodeStatus]
    """Status of each pod that responded, keyed by pod name."""
    unresponsive: Mapping[str, str]
    """Error for each pod that did not respond, keyed by pod name."""
    ensemble: Ensemble | None = None
    leader: AdminPort | None = None
    other_sites: tuple[SiteReport, ...] = ()
    """The answers of the other sites, which are asked only if this site's pods lead to no leader."""


def admin_endpoint(host: str) -> str:
    """Return the address of the admin API on a host name or an IP address."""
    return f"[{host}]:{ADMIN_PORT}" if ":" in host else f"{host}:{ADMIN_PORT}"


async def query_members(
    keeper: KeeperClient, access: KeeperAccess, endpoints: Mapping[str, str]
) -> MemberResponses:
    """Query all pods concurrently, then get the membership from the leader with the highest term.

    If the leader is not among the pods, look for it where they say it is, and then in all other sites.
    """
    if len(endpoints) > PODS_MAX:
        raise ValueError(f"{len(endpoints)} pods are labeled as members; the limit is {PODS_MAX}")
    names = access.names
    answers = await _ask(
        keeper.status, (AdminPort(access, endpoint) for endpoint in endpoints.values())
    )
    by_pod = {pod: answers[AdminPort(access, endpoint)] for pod, endpoint in endpoints.items()}
    nodes = {pod: read_status(one, names) for pod, one in by_pod.items() if isinstance(one, dict)}
    errors = {pod: str(one) for pod, one in by_pod.items() if pod not in nodes}
    ensemble, leader = await _find_leader(keeper, answers)
    reports: list[SiteReport] = []
    if leader is None and names is not None:
        followed = (m for node in nodes.values() for m in node.config if m.id == node.leader_id)
        hosts = sorted({member.pod for member in followed if member.is_foreign})[:LEADERS_MAX]
        ports = (AdminPort(replace(access, server_name=h), admin_endpoint(h)) for h in hosts)
        ensemble, leader = await _find_leader(keeper, await _ask(keeper.status, ports))
    if leader is None and names is not None:
        asked = await asyncio.gather(*(_ask_site(keeper, access, *s) for s in names.other_sites))
        reports = [report for report, _ in asked]
        answers = {port: answer for _, found in asked for port, answer in found.items()}
        ensemble, leader = await _find_leader(keeper, answers)
    return MemberResponses(nodes, errors, ensemble, leader, tuple(reports))


async def _ask(
    query: Callable[[KeeperAccess, str], Awaitable[JsonObject]], ports: Iterable[AdminPort]
) -> Answers:
    async def ask(port: AdminPort) -> tuple[AdminPort, JsonObject | KeeperError]:
        try:
            return port, await query(*port)
        except KeeperError as error:
            return port, error

    return dict(await asyncio.gather(*map(ask, ports)))


async def _find_leader(
    keeper: KeeperClient, answers: Answers
) -> tuple[Ensemble | None, AdminPort | None]:
    statuses = {port: answer for port, answer in answers.items() if isinstance(answer, dict)}
    leaders = [port for port, status in statuses.items() if status.get("role") == "leader"]
    leaders.sort(key=lambda port: -int(statuses[port].get("term") or 0))
    # Ask them at once, so that they share one deadline.
    for port, response in (await _ask(keeper.members, leaders[:LEADERS_MAX])).items():
        if isinstance(response, dict):
            return read_ensemble(response, statuses[port], port.access.names), port
    return None, None


async def _ask_site(
    keeper: KeeperClient, access: KeeperAccess, name: str, domain: str
) -> tuple[SiteReport, Answers]:
    try:
        addresses = (await keeper.resolve(domain))[:PODS_MAX]
    except KeeperError as error:
        return SiteReport(name, str(error)), {}
    access = replace(access, server_name=domain)
    answers = await _ask(
        keeper.status, (AdminPort(access, admin_endpoint(one)) for one in addresses)
    )
    nodes = [read_status(answer) for answer in answers.values() if isinstance(answer, dict)]
    if any(node.member_id for node in nodes):
        return SiteReport(name, "it has members, but no leader", has_ensemble=True), answers
    problems = [str(answer) for answer in answers.values() if isinstance(answer, KeeperError)]
    problems += ["a pod is still reading its disk" for node in nodes if node.state != "waiting"]
    return SiteReport(name, next(iter(problems), "")), answers


def read_status(response: Mapping[str, Any], site: Names | None = None) -> NodeStatus:
    """Parse a /v1/status response, tolerating fields that other versions omit.

    `site` has the local names if the ensemble has several sites.
    """
    number, text = _reader(response)
    idle_ms = get_field(response, "progress", "idle_ms")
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
        lost_tail=(
            int(get_field(response, "lost_tail", "term") or 0),
            int(get_field(response, "lost_tail", "index") or 0),
        ),
        commit_index=number("commit_index"),
        config_index=number("config_index"),
        draining=bool(response.get("draining")),
        removed=text("state") == "removed",
        corruption=text("corruption"),
        writes_rejected=str(get_field(response, "disk", "writes_rejected") or ""),
        lost_files=str(get_field(response, "disk", "lost_files") or ""),
        diverged=text("diverged"),
        memory_level=str(get_field(response, "memory", "level") or ""),
        memory_reason=str(get_field(response, "memory", "reason") or ""),
        disk_warning=str(get_field(response, "disk", "warning") or ""),
        clients=number("clients"),
        shed_rounds=_read_shed_rounds(response.get("shed_rounds")),
        reason=text("reason"),
        work=str(get_field(response, "progress", "work") or ""),
        work_idle_ms=None if idle_ms is None else int(idle_ms),
        peer_errors=tuple(map(_read_peer_error, response.get("peer_errors") or ())),
        recovery_epoch=int(get_field(response, "identity", "recovery_epoch") or 0),
        config=tuple(_read_member(row, 0, site) for row in response.get("config") or []),
    )


def read_ensemble(
    response: Mapping[str, Any], status: Mapping[str, Any], site: Names | None = None
) -> Ensemble:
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
        members=tuple(_read_member(row, leader_id, site) for row in response.get("members") or []),
        recovery_epoch=int(get_field(status, "identity", "recovery_epoch") or 0),
        import_record=_read_import_record(status.get("import")),
        leader_state=str(status.get("state") or ""),
        is_held=bool(status.get("held")),
        grant=_read_grant(response.get("grant")),
    )


def _read_grant(row: Mapping[str, Any] | None) -> HeldGrant | None:
    if not row:
        return None
    number, text = _reader(row)
    return HeldGrant(number("member_id"), text("holder"), number("granted_ms"))


def _read_verdict(row: Mapping[str, Any] | None) -> DisruptionVerdict:
    if not row:
        return DisruptionVerdict()
    return DisruptionVerdict(
        bool(row.get("safe")), str(row.get("reason")), bool(row.get("needs_grant"))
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


def _read_member(row: Mapping[str, Any], leader_id: int, site: Names | None) -> Member:
    number, text = _reader(row)
    leads = number("id") == leader_id
    role, address = text("role"), text("address")
    return Member(
        id=number("id"),
        role="outgoing" if role == "leaving" else role,
        address=address,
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
        feature_level=number("feature_level"),
        client_address=text("client_address"),
        fault=text("fault"),
        unlinked=frozenset(map(int, row.get("unlinked") or ())),
        restart_blocker=text("restart_blocker"),
        stop=_read_verdict(row.get("stop")),
        stop_with_new_files=_read_verdict(row.get("stop_with_new_files")),
        removal=_read_verdict(row.get("removal")),
        is_foreign=site is not None and address != site.peer_address(address.partition(".")[0]),
    )


def _reader(response: Mapping[str, Any]) -> Any:
    def number(key: str) -> int:
        return int(response.get(key) or 0)

    def text(key: str) -> str:
        return str(response.get(key) or "")

    return number, text
