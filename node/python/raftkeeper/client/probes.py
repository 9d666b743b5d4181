"""Probes an ensemble's members over the client port, for the health rule in `health.py`.

The probes use only the four-letter commands `mntr`, `conf` and `envi`. They need no admin token and also work against
ZooKeeper.
"""

import asyncio
import json
import re
import ssl
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import zip_longest

from raftkeeper.client.dial import open_socket
from raftkeeper.process.daemon_threads import start_in_daemon_thread
from raftkeeper.protocol.addresses import CLIENT_PORT, split_address
from raftkeeper.protocol.problems import Problem, Runbook, find_waiting
from raftkeeper.protocol.serving_state import ServingState

RESPONSE_BYTES_MAX = 4 * 1024 * 1024
"""Upper bound on the response to a four-letter command."""

NOT_SERVING = "not currently serving requests"
"""Part of the response of a server that accepts no sessions."""

STATUS_COMMANDS = ("mntr", "envi")
"""The commands that a node must allow for its health to be checked. Only ZooKeeper needs `conf`."""

_NOT_ALLOWED = "is not executed"
"""Part of the response to a command that the whitelist lacks."""
_ALLOW_COMMANDS = f"four_letter.whitelist must include {' and '.join(STATUS_COMMANDS)}"

_X509_EXPIRED = 10
"""OpenSSL's X509_V_ERR_CERT_HAS_EXPIRED."""
_EXPIRED_ALERTS = ("SSLV3_ALERT_CERTIFICATE_EXPIRED", "SSLV3_ALERT_CERTIFICATE_UNKNOWN")
"""What a server sends for an expired client certificate. It sends the second for other faults of one too."""

_SERVER_ID = re.compile(r"\bserverId=(\d+)")
_MEMBER = re.compile(r"(?<!\S)server\.(\d+)=([^;\s]*)(?:;([^;\s]*))?(?:;(\S*))?")
"""A server line: its ID, its peer ports and role, its client address, and the TLS address of ZooKeeper 3.10."""
_CLUSTER_ID = re.compile(r"^raftkeeper\.cluster_id=(\w+)$", re.MULTILINE)
_PROBLEMS = re.compile(r"^raftkeeper\.problems=(.*)$", re.MULTILINE)
_PROBLEM_KINDS = re.compile(r"^raftkeeper\.problem_kinds=(.*)$", re.MULTILINE)
_APPLICATIONS = re.compile(r"^raftkeeper\.applications=(\w+)$", re.MULTILINE)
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


class CertificateRefused(ProbeError):
    """The TLS handshake failed, because a certificate of either side has expired, or may have."""


class CommandNotAllowed(ProbeError):
    """A server responded, but its whitelist lacks the command."""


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
    is_certificate_refused: bool = False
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
    applications: str = ""
    """The fingerprint of the lines of `auth.applications_file` in force, or '' if the server reports none."""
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
        advice = "; if this is a TLS port, pass --ca" if tls is None else ""
        raise ProbeError(f"{address} did not respond within {timeout_s:g} s{advice}") from error
    except OSError as error:
        if getattr(error, "verify_code", None) == _X509_EXPIRED:
            raise CertificateRefused(
                f"the certificate of {address}, or its CA, has expired"
            ) from error
        if getattr(error, "reason", None) in _EXPIRED_ALERTS:
            raise CertificateRefused(
                f"{address} rejects your certificate, which may have expired"
            ) from error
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
    waiting = find_waiting(problem for report in reports for problem in report.problems)
    for report in reports:
        if report.id in waiting and not report.responded:
            report.role, report.error = "waiting", ""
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
        report.is_certificate_refused = isinstance(error, CertificateRefused)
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
    if match := _APPLICATIONS.search(details):
        report.applications = match[1]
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
