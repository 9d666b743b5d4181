"""Ensemble health checks over the client port.

The checks use only the four-letter commands `mntr`, `conf` and `envi`. They need no admin token and also work against
ZooKeeper.
"""

import re
import ssl
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from enum import StrEnum

from raftkeeper.client.dial import dial
from raftkeeper.protocol.addresses import CLIENT_PORT, split_address
from raftkeeper.protocol.serving_state import NO_LEADER, ServingState

RESPONSE_BYTES_MAX = 4 * 1024 * 1024
"""Upper bound on the response to a four-letter command."""

NOT_SERVING = "not currently serving requests"
"""Part of the response of a server that accepts no sessions."""

_SERVER_ID = re.compile(r"^serverId=(\d+)$", re.MULTILINE)
_MEMBER = re.compile(r"^server\.(\d+)=[^;\n]*(?:;(.*))?$", re.MULTILINE)
_STATE = re.compile(r"^raftkeeper\.state=(.*)\nraftkeeper\.reason=(.*)$", re.MULTILINE)
_WILDCARD_HOSTS = ("0.0.0.0:", "[::]:", "[0:0:0:0:0:0:0:0]:")


class ProbeError(Exception):
    """A server could not be reached, or did not return its metrics."""


class NotServing(ProbeError):
    """A server responded, but accepts no sessions."""


class Health(StrEnum):
    """The overall state of an ensemble."""

    HEALTHY = "healthy"
    DEGRADED = "degraded"
    """Serving, but a member is down or lagging, or some writes are rejected."""
    UNAVAILABLE = "unavailable"
    """No reachable member accepts sessions."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberCondition:
    """The state of one member, used as input to `assess_health`. It is read from `mntr` or the admin API."""

    name: str
    responded: bool
    unreachable: bool
    """Whether a request to the member failed. False if no request was sent because its address is unknown."""
    serving: bool = False
    standalone: bool = False
    memory_alarm: bool = False
    fault: str = ""
    """The `fault` of the member's state, which is printed after its name."""
    replication: tuple[int, int] | None = None
    """The number of voters in sync and the total number of voters. Only the leader reports these."""


@dataclass(slots=True)
class MemberReport:
    """The result of probing one server."""

    address: str
    id: int | None = None
    role: str = "unknown"
    """The server's mode, or its state if it is not serving."""
    responded: bool = False
    state: ServingState | None = None
    """None if the server did not respond, or is not serving and does not say why."""
    error: str = ""
    metrics: dict[str, str] = field(default_factory=dict)
    """The output of `mntr`, without the `zk_` prefix."""
    peers: dict[int, str] = field(default_factory=dict)
    """Each member's client address by ID, according to this server.

    The address is empty if a member advertises none.
    """
    has_plaintext_port: bool = False
    """Whether the server has a plaintext port, in which case it advertises that one."""

    def condition(self) -> MemberCondition:
        """Extract the inputs to `assess_health` from the metrics."""
        metrics, replication = self.metrics, None
        if self.role == "leader" and {"quorum_size", "synced_followers"} <= metrics.keys():
            replication = int(metrics["synced_followers"]) + 1, int(metrics["quorum_size"])
        return MemberCondition(
            name=f"member {self.id}" if self.id else self.address,
            responded=self.responded,
            unreachable=bool(self.error) and not self.responded,
            serving=self.state is not None and self.state.is_serving,
            standalone=self.role == "standalone",
            memory_alarm=metrics.get("memory_alarm") == "1",
            fault=self.state.fault if self.state else "is not serving clients",
            replication=replication,
        )


def send_command(
    address: str, command: str, timeout_s: float, tls: ssl.SSLContext | None = None
) -> str:
    """Send a four-letter command and return the response. Raises ProbeError on failure."""
    try:
        endpoint = split_address(address, CLIENT_PORT)
    except ValueError as error:
        raise ProbeError(str(error)) from None
    try:
        with dial(endpoint, timeout_s, tls) as sock:
            sock.sendall(command.encode())
            response = b""
            while (chunk := sock.recv(65536)) and len(response) < RESPONSE_BYTES_MAX:
                response += chunk
    except TimeoutError as error:
        raise ProbeError(
            f"{address} did not respond within {timeout_s:g} s; if this is a TLS port, pass --ca"
        ) from error
    except OSError as error:
        raise ProbeError(f"cannot reach {address}: {error.strerror or error}") from error
    return response.decode(errors="replace")


def fetch_metrics(
    address: str, timeout_s: float, tls: ssl.SSLContext | None = None
) -> dict[str, str]:
    """Return the `mntr` metrics, keyed by name without the `zk_` prefix. Raise ProbeError on failure."""
    text = send_command(address, "mntr", timeout_s, tls)
    if "not executed" in text:
        raise ProbeError(
            f"{address} does not allow the mntr command; add mntr to four_letter.whitelist"
        )
    if NOT_SERVING in text:
        raise NotServing(f"{address} is not serving clients")
    if "\t" not in text:
        raise ProbeError(f"{address} returned no metrics: {text.strip() or 'empty response'}")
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
        reports += pool.map(lambda peer: _probe(peers[peer], peer, timeout_s, peer_tls), others)
    return sorted(reports, key=lambda report: (report.id is None, report.id))


def _probe(
    address: str, member_id: int | None, timeout_s: float, tls: ssl.SSLContext | None
) -> MemberReport:
    report = MemberReport(address, member_id)
    if not address:
        return report
    try:
        report.metrics = fetch_metrics(address, timeout_s, tls)
        report.role = report.metrics.get("server_state", "unknown")
        report.state = (
            ServingState.READ_ONLY if report.role == "read-only" else ServingState.SERVING
        )
    except NotServing as error:
        report.role, report.error = "not serving", str(error)
        # ZooKeeper reports no state, and a later release may report one that is unknown here.
        with suppress(ProbeError, ValueError):
            if match := _STATE.search(send_command(address, "envi", timeout_s, tls)):
                report.error += f": {match[2]}" if match[2] else ""
                report.role = report.state = ServingState(match[1])
    except ProbeError as error:
        report.role, report.error = "unreachable", str(error)
        return report
    report.responded = True
    # `conf` only provides this member's ID and the addresses of its peers. The health report is still useful
    # without them, so ignore a failure.
    with suppress(ProbeError):
        conf = send_command(address, "conf", timeout_s, tls)
        if match := _SERVER_ID.search(conf):
            report.id = int(match[1])
        report.has_plaintext_port = bool(re.search(r"^clientPort=[1-9]", conf, re.MULTILINE))
        report.peers = {
            int(peer): "" if client.startswith(_WILDCARD_HOSTS) else client
            for peer, client in _MEMBER.findall(conf)
        }
    return report


def assess_health(members: Sequence[MemberCondition]) -> tuple[Health, str]:
    """Return the ensemble's health and the reason for it."""
    faulty = [member for member in members if member.responded and member.fault]
    problems = [f"{member.name} {member.fault}" for member in faulty]
    if not any(member.serving for member in members):
        if {member.fault for member in members if member.responded} <= {NO_LEADER}:
            return Health.UNAVAILABLE, "no reachable member has a leader"
        return Health.UNAVAILABLE, "; ".join(["no reachable member is serving clients", *problems])
    if any(member.memory_alarm for member in members):
        problems.insert(0, "the memory alarm is active, so writes that add data are rejected")
    summary = _replication_summary(members, problems)
    return (Health.DEGRADED, "; ".join(problems)) if problems else (Health.HEALTHY, summary)


def _replication_summary(members: Sequence[MemberCondition], problems: list[str]) -> str:
    """Return a summary of how many voters are in sync, and append any replication problems to `problems`."""
    replication = next((member.replication for member in members if member.replication), None)
    if replication is None:
        if unreachable := sum(member.unreachable for member in members):
            problems.append(f"{unreachable} of {len(members)} servers unreachable")
        is_standalone = all(member.standalone for member in members)
        return "standalone node" if is_standalone else "the ensemble has a leader"
    # Use the leader's count of synced followers, because a member can be healthy but unreachable
    # from this host.
    in_sync, voters = replication
    summary = f"{in_sync} of {voters} voters in sync"
    if in_sync < voters:
        problems.append(summary)
    return summary
