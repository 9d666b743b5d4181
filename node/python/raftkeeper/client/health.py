"""The rule for an ensemble's health, and the probes that collect its inputs over the client port.

The probes use only the four-letter commands `mntr`, `conf` and `envi`. They need no admin token and also work against
ZooKeeper.
"""

import asyncio
import json
import re
import ssl
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field, replace
from enum import StrEnum
from itertools import zip_longest
from typing import NamedTuple

from raftkeeper.client.dial import open_socket
from raftkeeper.daemon_threads import start_in_daemon_thread
from raftkeeper.protocol.addresses import CLIENT_PORT, split_address
from raftkeeper.protocol.problems import NOT_IN_SYNC, Problem, ProblemKind, Runbook
from raftkeeper.protocol.serving_state import ServingState
from raftkeeper.wording import count

RESPONSE_BYTES_MAX = 4 * 1024 * 1024
"""Upper bound on the response to a four-letter command."""

NOT_SERVING = "not currently serving requests"
"""Part of the response of a server that accepts no sessions."""

STATUS_COMMANDS = ("mntr", "envi")
"""The commands that a node must allow for its health to be checked. Only ZooKeeper needs `conf`."""

_NOT_ALLOWED = "is not executed"
"""Part of the response to a command that the whitelist lacks."""
_ALLOW_COMMANDS = f"four_letter.whitelist must include {' and '.join(STATUS_COMMANDS)}"

DRAINED = "is drained, so it accepts no clients"

_NONE_SERVES = "no reachable member is serving clients"
_URGENCY: dict[str, int] = {runbook: rank for rank, runbook in enumerate(Runbook)}
_STATES_WITHOUT_LEADER = frozenset({ServingState.ELECTING, ServingState.NO_QUORUM})
_STATES_WITH_PROGRESS = frozenset({ServingState.STARTING, ServingState.CATCHING_UP})
"""The states whose reason says what the member is doing, such as "catching up: replaying the log (42%)"."""

_SERVER_ID = re.compile(r"\bserverId=(\d+)")
_MEMBER = re.compile(r"(?<!\S)server\.(\d+)=([^;\s]*)(?:;([^;\s]*))?(?:;(\S*))?")
"""A server line: its ID, its peer ports and role, its client address, and the TLS address of ZooKeeper 3.10."""
_CLUSTER_ID = re.compile(r"^raftkeeper\.cluster_id=(\w+)$", re.MULTILINE)
_PROBLEMS = re.compile(r"^raftkeeper\.problems=(.*)$", re.MULTILINE)
_PROBLEM_KINDS = re.compile(r"^raftkeeper\.problem_kinds=(.*)$", re.MULTILINE)
_STATE = re.compile(r"^raftkeeper\.state=(.*)\nraftkeeper\.reason=(.*)$", re.MULTILINE)
_PEER_PORTS = re.compile(r"(:[0-9]+){1,2}(\|.*)?$")
_WILDCARD_HOSTS = ("0.0.0.0:", "[::]:", "[0:0:0:0:0:0:0:0]:")


class ProbeError(Exception):
    """A server could not be reached, or did not return its metrics."""


class NotServing(ProbeError):
    """A server responded, but accepts no sessions."""


class Refused(ProbeError):
    """A server's host refused the connection, or the server closed it without a response."""


class NotListening(Refused):
    """A server's host refused the connection, which TLS settings cannot cause."""


class CommandNotAllowed(ProbeError):
    """A server responded, but its whitelist lacks the command."""


class Health(StrEnum):
    """The overall state of an ensemble."""

    HEALTHY = "healthy"
    UNKNOWN = "unknown"
    """No problem is known, but a member that was reached did not reveal its own, or a majority did not respond."""
    DEGRADED = "degraded"
    """Serving, but with at least one problem."""
    UNAVAILABLE = "unavailable"
    """No reachable member accepts sessions."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberCondition:
    """The state of one member, used as input to `assess_health`. It is read from the client port or the admin API."""

    id: int | None
    name: str
    voter: bool
    peer_address: str = ""
    """The member's peer address according to the membership, or '' if that is unknown."""
    responded: bool
    error: str = ""
    """Why the member did not respond. Empty if no request was sent, because its address is unknown."""
    refused: bool = False
    """Whether its client port refused the request. Unlike a timeout, that is rarely due to the caller's network."""
    state: ServingState | None = None
    """None if the member did not respond, or is not serving and does not say why."""
    reason: str = ""
    """Why the member is in that state."""
    in_sync: bool | None = None
    """Whether the leader reports the member in sync, or None if that is unknown."""
    standalone: bool = False
    problems: tuple[Problem, ...] = ()
    """The problems that the member reports. The leader's include those of the members that are behind."""
    why_unchecked: str = ""
    """Why the member's problems are unknown although it was reached, or ''."""
    replication: tuple[int, int] | None = None
    """The number of voters in sync and the total number of voters. Only the leader reports these."""


class Assessment(NamedTuple):
    """The health of an ensemble."""

    health: Health
    reason: str
    """The message of the first problem, or a summary if there are none."""
    problems: tuple[Problem, ...]
    """The current problems, most urgent first."""


@dataclass(slots=True)
class MemberReport:
    """The result of probing one server."""

    address: str
    id: int | None = None
    cluster_id: str = ""
    """Empty if the server does not report one, as ZooKeeper does not."""
    role: str = "unknown"
    """The server's mode, or its state if it is not serving."""
    responded: bool = False
    refused: bool = False
    is_port_closed: bool = False
    """Whether nothing listens on the port. A TLS port refuses a plaintext request too."""
    state: ServingState | None = None
    """None if the server did not respond, or is not serving and does not say why."""
    reason: str = ""
    error: str = ""
    metrics: dict[str, str] = field(default_factory=dict)
    """The output of `mntr`, without the `zk_` prefix."""
    peers: dict[int, str] = field(default_factory=dict)
    """Each member's client address by ID, according to this server.

    The address is empty if a member advertises none.
    """
    peer_addresses: dict[int, str] = field(default_factory=dict)
    """Each member's host and peer ports by ID, according to this server."""
    has_plaintext_port: bool = False
    """Whether the server has a plaintext port, in which case it advertises that one."""
    observers: frozenset[int] = frozenset()
    """The members in `peers` that do not vote."""
    problems: tuple[Problem, ...] = ()
    why_unchecked: str = ""
    """Why `problems` is incomplete although the server was reached, or ''."""


async def exchange_command(
    endpoint: tuple[str, int],
    command: str,
    timeout_s: float,
    tls: ssl.SSLContext | None = None,
    tls_name: str = "",
) -> str:
    """Send a four-letter command and return the response. Canceling the call closes its connection.

    Args:
        endpoint: The server's host and client port.
        command: The command, such as `srvr`.
        timeout_s: The limit for connecting, for the TLS handshake, and for each read.
        tls: The TLS settings, or None for a plaintext port.
        tls_name: The name that the server's certificate must have, if it is not the endpoint's host.

    Raises:
        OSError: The connection failed. This includes TimeoutError and ssl.SSLError.
    """
    server_name = (tls_name or endpoint[0]) if tls else None
    sock = await asyncio.wait_for(open_socket(*endpoint), timeout_s)
    async with asyncio.timeout(timeout_s):
        reader, writer = await asyncio.open_connection(
            sock=sock, ssl=tls, server_hostname=server_name
        )
    try:
        writer.write(command.encode())
        response = b""
        while len(response) < RESPONSE_BYTES_MAX:
            chunk = await asyncio.wait_for(reader.read(RESPONSE_BYTES_MAX), timeout_s)
            if not chunk:  # the server ends its response by closing the connection
                break
            response += chunk
        return response.decode(errors="replace")
    finally:
        # An orderly close of a TLS connection would wait for the server.
        writer.transport.abort()


def send_command(
    address: str, command: str, timeout_s: float, tls: ssl.SSLContext | None = None
) -> str:
    """Run `exchange_command` for a blocking caller. Raises ProbeError on failure."""
    try:
        endpoint = split_address(address, CLIENT_PORT)
    except ValueError as error:
        raise ProbeError(str(error)) from None

    def run() -> str:
        return asyncio.run(exchange_command(endpoint, command, timeout_s, tls))

    try:
        # The caller's thread may already be running an event loop.
        return start_in_daemon_thread("command", run).result()
    except TimeoutError as error:
        raise ProbeError(
            f"{address} did not respond within {timeout_s:g} s; if this is a TLS port, pass --ca"
        ) from error
    except OSError as error:
        reason = error.strerror or str(error) or "it closed the connection"
        kind = Refused if isinstance(error, ConnectionError) else ProbeError
        if isinstance(error, ConnectionRefusedError):
            kind = NotListening
        raise kind(f"cannot reach {address}: {reason}") from error


def fetch_metrics(
    address: str, timeout_s: float, tls: ssl.SSLContext | None = None
) -> dict[str, str]:
    """Return the `mntr` metrics, keyed by name without the `zk_` prefix. Raise ProbeError on failure."""
    text = send_command(address, "mntr", timeout_s, tls)
    if _NOT_ALLOWED in text:
        raise CommandNotAllowed(f"{address} does not allow the mntr command; {_ALLOW_COMMANDS}")
    if NOT_SERVING in text:
        raise NotServing(f"{address} is not serving clients")
    if not text:
        raise Refused(f"{address} returned no metrics: empty response")
    if "\t" not in text:
        raise ProbeError(f"{address} returned no metrics: {text.strip()}")
    pairs = (line.partition("\t") for line in text.splitlines())
    return {name.removeprefix("zk_"): value for name, _, value in pairs}


def probe_ensemble(
    addresses: Sequence[str], timeout_s: float, tls: ssl.SSLContext | None = None
) -> list[MemberReport]:
    """Probe the given servers and any other members found in their configuration. Return reports in member ID order."""
    with ThreadPoolExecutor(16) as pool:
        reports = list(pool.map(lambda address: _probe(address, None, timeout_s, tls), addresses))
        peers = {peer: address for report in reports for peer, address in report.peers.items()}
        ids = {address: peer for peer, address in peers.items()}
        for report in reports:
            report.id = report.id or ids.get(report.address)
        others = peers.keys() - {report.id for report in reports}
        peer_tls = None if any(report.has_plaintext_port for report in reports) else tls

        def find(peer: int) -> MemberReport:
            if peers[peer]:
                return _probe(peers[peer], peer, timeout_s, peer_tls)
            informant = next(report for report in reports if peer in report.peers)
            return _probe_unadvertised(informant, peer, timeout_s, tls)

        found = list(pool.map(find, others))
    # If every advertised address refuses, the caller is probably behind a tunnel or a firewall that rejects. Members
    # that are really down or catching up are still reported, by the leader.
    is_any_reachable = any(report.responded and report.address in ids for report in reports)
    if len(found) > 1 and all(report.refused for report in found) and not is_any_reachable:
        for report in found:
            report.refused = False
    reports += found
    return sorted(reports, key=lambda report: (report.id is None, report.id))


def _probe_unadvertised(
    informant: MemberReport, member_id: int, timeout_s: float, tls: ssl.SSLContext | None
) -> MemberReport:
    """Probe a member that advertises no client address, on its peer host and the port on which `informant` responded.

    That address is a guess, so only a response with the member's own identity counts, and a failure says nothing.
    """
    unknown = MemberReport("", member_id)
    host = _PEER_PORTS.sub("", informant.peer_addresses[member_id])
    if f"{host}:".startswith(_WILDCARD_HOSTS):
        return unknown
    _, port = split_address(informant.address, CLIENT_PORT)
    report = _probe(f"{host}:{port}", None, timeout_s, tls)
    is_same = (report.id, report.cluster_id) == (member_id, informant.cluster_id)
    return report if is_same else unknown


def _probe(
    address: str, member_id: int | None, timeout_s: float, tls: ssl.SSLContext | None
) -> MemberReport:
    report = MemberReport(address, member_id)
    try:
        report.metrics = fetch_metrics(address, timeout_s, tls)
        report.role = report.metrics.get("server_state", "unknown")
        report.state = (
            ServingState.READ_ONLY if report.role == "read-only" else ServingState.SERVING
        )
    except NotServing as error:
        report.role, report.error = "not serving", str(error)
    except CommandNotAllowed as error:
        report.error, report.why_unchecked = str(error), _ALLOW_COMMANDS
        return report
    except ProbeError as error:
        report.role, report.error = "unreachable", str(error)
        report.refused = isinstance(error, Refused)
        report.is_port_closed = isinstance(error, NotListening)
        return report
    report.responded = True
    # The health report is still useful without these commands, which the server may not allow.
    details = ""
    for command in ("conf", "envi"):
        with suppress(ProbeError):
            details += send_command(address, command, timeout_s, tls) + "\n"
    _read_details(report, details)
    if member_id and _has_taken_address(report, member_id):
        # A host that has lost its disk rejoins with a new ID. Its response says nothing about the old member.
        return MemberReport(
            address,
            member_id,
            cluster_id=report.cluster_id,
            role="unreachable",
            error=f"{address} responds as member {report.id}",
        )
    return report


def _has_taken_address(report: MemberReport, member_id: int) -> bool:
    """Return whether the server is another member with this member's peer address.

    A shared client address proves nothing, because it may be that of a load balancer or a tunnel.
    """
    addresses = report.peer_addresses
    if report.id is None or report.id == member_id or member_id not in addresses:
        return False
    return addresses[member_id] == addresses.get(report.id)


def _read_details(report: MemberReport, details: str) -> None:
    """Complete a report from the output of `conf` and `envi`. ZooKeeper's has no state or problems."""
    if match := _SERVER_ID.search(details):
        report.id = int(match[1])
    if match := _CLUSTER_ID.search(details):
        report.cluster_id = match[1]
    report.has_plaintext_port = bool(re.search(r"\bclientPort=[1-9]", details))
    members = _MEMBER.findall(details)
    for peer, spec, client, tls_client in members:
        report.peer_addresses[int(peer)] = re.sub(":(participant|observer)$", "", spec)
        address = client if report.has_plaintext_port else tls_client or client
        report.peers[int(peer)] = "" if address.startswith(_WILDCARD_HOSTS) else address
    report.observers = frozenset(
        int(peer) for peer, spec, *_ in members if spec.endswith(":observer")
    )
    with suppress(ValueError):  # a later release may report a state that is unknown here
        match = _STATE.search(details)
        if match and report.state is None:
            report.error += f": {match[2]}" if match[2] else ""
            report.role = report.state = ServingState(match[1])
            report.reason = match[2]
        elif match and report.state is ServingState.SERVING and ServingState(match[1]).is_serving:
            # `mntr` shows only that the member accepts sessions. It may do so despite a fault.
            report.state = ServingState(match[1])
    with suppress(ValueError, TypeError):
        if match := _PROBLEMS.search(details):
            kinds = _PROBLEM_KINDS.search(details)
            rows = zip_longest(json.loads(match[1]), json.loads(kinds[1]) if kinds else ())
            report.problems = tuple(
                Problem(
                    runbook=str(runbook),
                    message=str(message),
                    member_id=member_id and int(member_id),
                    kind=str(kind or ""),
                )
                for (runbook, message, member_id), kind in rows
            )
            return
    if "raftkeeper" in report.metrics.get("version", ""):
        is_refused = f"envi {_NOT_ALLOWED}" in details
        report.why_unchecked = _ALLOW_COMMANDS if is_refused else "envi got no valid response"
    if report.metrics.get("memory_alarm") == "1":
        message = "writes that add data are rejected, because of the memory alarm"
        report.problems = (Problem(runbook=Runbook.MEMORY_ALARM, message=message),)


def assess_reports(reports: Sequence[MemberReport]) -> Assessment:
    """Return the health of an ensemble from the result of `probe_ensemble`."""
    peers = {member for report in reports for member in report.peers}
    observers = {member for report in reports for member in report.observers}
    addresses = {peer: one for report in reports for peer, one in report.peer_addresses.items()}
    leader = next((one.metrics for one in reports if "synced_followers" in one.metrics), {})
    voters_in_sync = int(leader.get("synced_followers", 0)) + 1
    voters = int(leader.get("quorum_size", len(reports) - len(observers)))
    # The leader reports only totals, so a member is known to be in sync only if all of its kind are.
    in_sync = {
        True: voters_in_sync >= voters,
        False: int(leader.get("synced_observers", 0)) >= len(observers),
    }
    return assess_health(
        [
            MemberCondition(
                id=report.id,
                name=f"member {report.id}" if report.id else report.address,
                voter=report.id in peers - observers or not peers,
                peer_address=addresses.get(report.id or 0, ""),
                responded=report.responded,
                error="" if report.responded or report.why_unchecked else report.error,
                refused=report.refused,
                state=report.state,
                reason=report.reason,
                in_sync=True if leader and in_sync[report.id not in observers] else None,
                standalone=report.role == "standalone",
                problems=report.problems,
                why_unchecked=report.why_unchecked,
                replication=(voters_in_sync, voters)
                if leader and report.metrics is leader
                else None,
            )
            for report in reports
        ],
        {report.address: report.cluster_id for report in reports if report.cluster_id},
    )


def assess_health(
    members: Sequence[MemberCondition], cluster_ids: Mapping[str, str] | None = None
) -> Assessment:
    """Return the ensemble's health and problems. Every tool that reports health uses this rule.

    The first problem is the headline, so a cause comes before its symptoms (docs/design/tools.md#diagnoses).
    `cluster_ids` has the cluster ID that each address has reported.
    """
    unchecked = _find_unchecked(members)
    if unchecked and not any(member.responded for member in members):
        # A member that rejects the request is running, and may well be serving.
        return Assessment(Health.UNKNOWN, unchecked[0].message, tuple(unchecked))
    is_serving = any(member.state and member.state.is_serving for member in members)
    problems = [problem for member in members for problem in _list_problems(member, members)]
    stalled = [member for member in members if has_stalled_disk(member.id, problems)]
    waits = _find_waits(members, problems)
    if stalled or waits:
        # Every member reports a stalled log if most disks hang, or if the quorum needs a member that is behind.
        problems = [one for one in problems if one.kind != ProblemKind.STALLED_LOG]
    # Members report a problem of the shared state separately, with slightly different figures.
    shared = {one.runbook: one for m in members for one in m.problems if one.member_id is None}
    problems = sorted(dict.fromkeys([*problems, *shared.values()]), key=_rank)
    summary = (
        "standalone node" if all(m.standalone for m in members) else "the ensemble has a leader"
    )
    # Use the leader's count of synced followers, because a member can be healthy but unreachable from this host.
    in_sync, voters = next((m.replication for m in members if m.replication), (0, 0))
    if voters:
        summary = f"{in_sync} of {voters} voters in sync"
    if waits:
        # Opening a session is a write. The ensemble has a leader, so a member that lacks its lease is a symptom.
        is_serving = False
        symptoms = {Runbook.NO_LEADER, Runbook.QUORUM_LOST}
        others = [one for one in problems if one.runbook not in symptoms and one not in waits]
        problems = [*waits, *others]
    elif not is_serving:
        others = [one for one in problems if one.runbook != Runbook.NO_LEADER]
        outage = _explain_outage(members, stalled, problems)
        if outage is None:
            cause = _find_cause(problems)
            outage = replace(cause, message=f"{_NONE_SERVES}: {cause.message}")
            others = [one for one in others if one != cause]
        problems = [outage, *others]
    elif in_sync < voters:
        is_down = any(member.voter and not member.responded for member in members)
        runbook = Runbook.MEMBER_DOWN if is_down else Runbook.MEMBER_LAGGING
        # The count is a symptom. It follows the problems that can cause it, and shares the page of the first.
        causes = [one for one in problems if _rank(one) <= _URGENCY[Runbook.MEMBER_LAGGING]]
        runbook_name = next((one.runbook for one in causes if one.member_id), runbook)
        tally = Problem(runbook=runbook_name, message=f"{summary}, {voters // 2 + 1} needed")
        problems.insert(len(causes), tally)
    if split := _find_split(cluster_ids or {}):
        # Every other finding assumes one ensemble, and may be a symptom.
        problems.insert(0, split)
    if not problems and not unchecked:
        unchecked = _find_silent_majority(members)
    if unchecked and not problems:
        return Assessment(Health.UNKNOWN, unchecked[0].message, tuple(unchecked))
    problems += unchecked
    if not problems:
        # The ensemble reports no fault of these members, so the caller probably has no route to them.
        if unreached := [member.name for member in members if not member.responded]:
            summary += f"; not reached, so not checked: {', '.join(unreached)}"
        return Assessment(Health.HEALTHY, summary, ())
    health = Health.DEGRADED if is_serving else Health.UNAVAILABLE
    return Assessment(health, problems[0].message, tuple(problems))


def has_stalled_disk(member_id: int | None, problems: Sequence[Problem]) -> bool:
    """Return whether an ensemble's problems say that this member's own disk is stalled."""
    return any(
        one.member_id == member_id and one.kind == ProblemKind.STALLED_DISK for one in problems
    )


def _find_waits(members: Sequence[MemberCondition], problems: Sequence[Problem]) -> list[Problem]:
    """Return the leader's reports that writes wait for a member to catch up, unless its disk keeps it from that."""
    full = {member.id for member in members if member.state is ServingState.DISK_FULL}
    waits = {
        one.member_id: one
        for member in members
        for one in member.problems
        if one.kind == ProblemKind.WRITES_WAIT
    }
    return [
        wait
        for member_id, wait in waits.items()
        if member_id not in full and not has_stalled_disk(member_id, problems)
    ]


def _rank(problem: Problem) -> float:
    # A missing link does no harm until the next election, and its cause is often a fault of the member at its far end.
    if problem.kind == ProblemKind.MISSING_LINK:
        return _URGENCY[Runbook.MEMBER_LAGGING] + 0.5
    return _URGENCY.get(problem.runbook, len(_URGENCY))


def _find_unchecked(members: Sequence[MemberCondition]) -> list[Problem]:
    """Return one problem for each reason for which members did not reveal their own."""
    names: dict[str, list[str]] = {}
    for member in members:
        if member.why_unchecked:
            names.setdefault(member.why_unchecked, []).append(member.name)
    return [
        Problem(
            runbook=Runbook.NOT_CHECKED, message=f"not checked, because {why} ({', '.join(who)})"
        )
        for why, who in names.items()
    ]


def _find_silent_majority(members: Sequence[MemberCondition]) -> list[Problem]:
    """Return a problem if too few voters responded to confirm a quorum.

    The leader's word is not enough. It counts a voter as in sync for a while after that voter has failed.
    """
    voters = {member.name for member in members if member.voter}
    silent = voters - {member.name for member in members if member.responded}
    reached, quorum = len(voters) - len(silent), len(voters) // 2 + 1
    if not silent or reached >= quorum:
        return []
    message = (
        f"only {reached} of {len(voters)} voters responded, and a quorum needs {quorum}; "
        f"not reached: {', '.join(sorted(silent))}"
    )
    return [Problem(runbook=Runbook.NOT_CHECKED, message=message)]


def _find_split(cluster_ids: Mapping[str, str]) -> Problem | None:
    """Return a problem if the addresses lead to more than one ensemble."""
    ensembles: dict[str, list[str]] = {}
    for address, cluster_id in cluster_ids.items():
        ensembles.setdefault(cluster_id, []).append(address)
    if len(ensembles) < 2:
        return None
    groups = " and ".join(
        f"cluster {cluster_id[:8]} ({', '.join(addresses)})"
        for cluster_id, addresses in ensembles.items()
    )
    message = f"the servers belong to {len(ensembles)} different ensembles: {groups}"
    return Problem(runbook=Runbook.CLUSTER_ID_MISMATCH, message=message)


def _list_problems(member: MemberCondition, members: Sequence[MemberCondition]) -> list[Problem]:
    """Return one member's problems: why it does not serve or follow the leader, and those that it reports."""
    others = [other for other in members if other.id != member.id]
    not_own = {None, *(other.id for other in others)}
    own = [one for one in member.problems if one.member_id not in not_own]
    of_state = _find_lost_member(member, others) or _find_member_problem(member)
    # A member says best what is wrong with it. If it does not respond, the leader may still be in contact with it.
    if of_state is None or not member.responded:
        relayed = (one for other in others for one in other.problems if one.member_id is not None)
        of_state = next((one for one in relayed if one.member_id == member.id), of_state)
    if of_state is None:
        return own
    if of_state.kind == ProblemKind.STALLED_DISK:
        # The state names the stalled disk too, and says what follows from it.
        own = [one for one in own if one.kind != ProblemKind.STALLED_DISK]
    return [of_state, *own]


def _find_lost_member(member: MemberCondition, others: Sequence[MemberCondition]) -> Problem | None:
    """Return how to complete a replacement, if another member runs at the address of one that is gone."""
    if member.responded or member.in_sync or not member.peer_address:
        return None
    running = (one for one in others if one.responded or one.in_sync)
    successor = next((one for one in running if one.peer_address == member.peer_address), None)
    if successor is None:
        return None
    needs_promotion = member.voter and not successor.voter
    command = f"replace {member.id} {successor.id}" if needs_promotion else f"remove {member.id}"
    # The advice has a condition, because a member that has kept its data can return at another address
    # (docs/design/membership.md#moves-and-copies).
    message = (
        f"{member.name} is unreachable, and {successor.name} has its address; "
        f"if {member.name} has lost its data, run `raftkeeper member {command}`"
    )
    return Problem(runbook=Runbook.MEMBER_DOWN, message=message, member_id=member.id)


def _find_member_problem(member: MemberCondition) -> Problem | None:
    """Return why a member does not serve clients or follow the leader, or None if it does."""
    state, runbook, kind = member.state, Runbook.MEMBER_DOWN, ""
    if not member.responded:
        # The leader's count means only that the member has the log, and not that it accepts clients.
        if (member.in_sync and not member.refused) or not member.error:
            return None
        phrase = f"is unreachable ({member.error})"
    elif state is None:
        phrase = "is not serving clients"
    elif not state.is_ready:
        phrase, runbook, kind = state.fault or DRAINED, state.runbook, state.problem_kind
        if state in _STATES_WITH_PROGRESS and member.reason:
            phrase = f"is {member.reason}"
    elif member.in_sync is False:
        phrase, runbook = NOT_IN_SYNC, Runbook.MEMBER_LAGGING
    else:
        return None
    return Problem(
        runbook=runbook, message=f"{member.name} {phrase}", member_id=member.id, kind=kind
    )


def _explain_outage(
    members: Sequence[MemberCondition],
    stalled: Sequence[MemberCondition],
    problems: Sequence[Problem],
) -> Problem | None:
    """Return why no member serves clients, or None if the ensemble's state does not say and a member's fault must.

    `stalled` are the members with a stalled disk.
    """
    voters = {member.name: member for member in members if member.voter}.values()
    # The leader reports only on members that it is in contact with. Their client ports may be closed.
    relayed = {one.member_id for member in members for one in member.problems if one.member_id}
    reached = sum(bool(v.responded or v.why_unchecked or v.id in relayed) for v in voters)
    quorum = len(voters) // 2 + 1
    votes = f"{reached} of {count(len(voters), 'voter')}, {quorum} needed"
    # Only a member that has a leader reports that it is held or drained.
    if any(member.state is ServingState.HELD for member in members):
        message = "the ensemble is held for a migration, so it accepts no clients"
        return Problem(runbook=Runbook.IMPORTING, message=message)
    has_leader = any(member.state is ServingState.DRAINING for member in members)
    if not any(member.responded for member in members):
        return Problem(runbook=Runbook.QUORUM_LOST, message="no member responded")
    if reached < quorum and not has_leader:
        return Problem(runbook=Runbook.QUORUM_LOST, message=f"no quorum: reached {votes}")
    truncated = {one.member_id for one in problems if one.runbook == Runbook.LOG_TRUNCATED}
    if not has_leader and (names := [voter.name for voter in voters if voter.id in truncated]):
        message = f"no leader is elected, and the log is truncated on {', '.join(names)}"
        return Problem(runbook=Runbook.LOG_TRUNCATED, message=message)
    # Votes need a disk too, so this comes before the lack of a leader.
    hung = {member.name: member.id for member in stalled if member.voter}
    if hung and reached - len(hung) < quorum:
        disks = "disks" if len(hung) > 1 else "disk"
        message = f"writes wait for the stalled {disks} of {', '.join(hung)}"
        return Problem(
            runbook=Runbook.STORAGE_STALL, message=message, member_id=next(iter(hung.values()))
        )
    if all(member.state in _STATES_WITHOUT_LEADER for member in members if member.responded):
        return Problem(runbook=Runbook.NO_LEADER, message="no reachable member has a leader")
    if has_leader:
        return Problem(runbook=Runbook.MEMBER_DRAINED, message=_NONE_SERVES)
    return None


def _find_cause(problems: Sequence[Problem]) -> Problem:
    """Return the fault that best explains an outage. `problems` are in order of urgency."""
    # One member lacks a leader because of what is wrong with the others.
    faults = [one for one in problems if _rank(one) <= _URGENCY[Runbook.MEMBER_LAGGING]]
    return next((one for one in faults if one.runbook != Runbook.NO_LEADER), problems[0])
