"""Queries to the members' admin API: each node's status, then the membership from the leader.

The leader confirms its leadership with a read index before responding. Without a confirmed leader,
no membership is reported.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import NamedTuple

from raftkeeper_operator.api.names import ADMIN_PORT
from raftkeeper_operator.api.status import PODS_MAX
from raftkeeper_operator.clients.keeper import KeeperAccess, KeeperClient, KeeperError
from raftkeeper_operator.clients.keeper_models import Members, Status
from raftkeeper_operator.observe.admin_responses import read_ensemble, read_status
from raftkeeper_operator.observe.ensemble import Ensemble, NodeStatus, SiteReport

LEADERS_MAX = 3
"""Maximum number of nodes that are asked to confirm their claim to lead."""


class AdminPort(NamedTuple):
    """A node's admin API, and the credentials for it."""

    access: KeeperAccess
    endpoint: str


Answers = dict[AdminPort, Status | KeeperError]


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
    nodes = {pod: read_status(one, names) for pod, one in by_pod.items() if isinstance(one, Status)}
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


async def _ask[Answer: (Status, Members)](
    query: Callable[[KeeperAccess, str], Awaitable[Answer]], ports: Iterable[AdminPort]
) -> dict[AdminPort, Answer | KeeperError]:
    async def ask(port: AdminPort) -> tuple[AdminPort, Answer | KeeperError]:
        try:
            return port, await query(*port)
        except KeeperError as error:
            return port, error

    return dict(await asyncio.gather(*map(ask, ports)))


async def _find_leader(
    keeper: KeeperClient, answers: Answers
) -> tuple[Ensemble | None, AdminPort | None]:
    statuses = {port: answer for port, answer in answers.items() if isinstance(answer, Status)}
    leaders = [port for port, status in statuses.items() if status.role == "leader"]
    leaders.sort(key=lambda port: -statuses[port].term)
    # Ask them at once, so that they share one deadline.
    for port, response in (await _ask(keeper.members, leaders[:LEADERS_MAX])).items():
        if isinstance(response, Members):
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
    nodes = [read_status(answer) for answer in answers.values() if isinstance(answer, Status)]
    if any(node.member_id for node in nodes):
        return SiteReport(name, "it has members, but no leader", has_ensemble=True), answers
    problems = [str(answer) for answer in answers.values() if isinstance(answer, KeeperError)]
    problems += ["a pod is still reading its disk" for node in nodes if node.state != "waiting"]
    return SiteReport(name, next(iter(problems), "")), answers
