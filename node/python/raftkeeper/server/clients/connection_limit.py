"""Derives the limit on client connections from the open file limit and the memory budget."""

import resource
import sys
from dataclasses import dataclass
from typing import Final

from raftkeeper.server.basics import limits
from raftkeeper.server.basics.node_error import NodeError
from raftkeeper.server.logs.logger import get_logger
from raftkeeper.server.memory.budget import MemoryBudget
from raftkeeper.server.settings.client_sections import Client

log = get_logger(__name__)

CONNECTION_BYTES: Final = 5 * 1024
"""Memory of an idle connection: about 1 KiB in the node, and 4 KiB in the kernel."""

TLS_CONNECTION_BYTES: Final = 11 * 1024
"""Client memory budget per TLS connection: 8 KiB of TLS state, and an allowance for watches and requests."""

CONNECTIONS_MAX: Final = 1_000_000
"""Upper bound on the derived limit, equal to the highest value of client.connections_max."""

LOW_CONNECTION_LIMIT: Final = 10_000
"""The node logs a warning if the open file limit lowers the derived connection limit below this value."""

RESERVE_PARTS: Final = 8
"""Clients that resume a session may exceed the connection limit by `limit / RESERVE_PARTS` connections."""

PER_ADDRESS_PERCENT: Final = 75
"""The default limit for one client address, as a percentage of the connection limit."""

MACOS_OPEN_FILES_MAX: Final = 10_240
"""OPEN_MAX on macOS. The system may reject a higher open file limit even if the hard limit is unlimited."""


@dataclass(frozen=True, slots=True)
class ConnectionLimit:
    """The effective limits on a node's client connections."""

    total: int = 0
    reconnect_reserve: int = 0
    """Extra connections allowed on top of `total`, only for clients that resume a session."""
    per_address: int = 0
    """The limit for one client address, or 0 for none."""
    source: str = ""
    """What determines `total`: "setting", "memory" or "open_files"."""


def establish_connection_limit(client: Client, budget: MemoryBudget) -> ConnectionLimit:
    """Determine and log the connection limit, and raise the process's open file limit to match.

    Raises:
        NodeError: The open file limit is too low for a single connection.
    """
    total, source = client.connections_max, "setting"
    if not total:
        fitting = budget.sockets_bytes // CONNECTION_BYTES
        if client.tls_port:
            fitting = min(fitting, budget.clients_bytes // TLS_CONNECTION_BYTES)
        total, source = min(_without_reserve(fitting), CONNECTIONS_MAX), "memory"
    sockets = _raise_open_files(total + total // RESERVE_PARTS)
    # Some sockets are reserved for clients that resume a session. If there are too few file descriptors and
    # `connections_max` is set explicitly, give up that reserve before lowering the limit.
    fitting = sockets if client.connections_max else _without_reserve(sockets)
    if fitting < total:
        if client.connections_max or fitting < LOW_CONNECTION_LIMIT:
            log.warning(
                "client.connections_max_lowered",
                wanted=total,
                effective=fitting,
                hint="raise the open file limit (ulimit -n, or LimitNOFILE in a systemd unit)",
            )
        total, source = fitting, "open_files"
    per_address = client.connections_per_address_max
    if per_address < 0:
        per_address = max(total * PER_ADDRESS_PERCENT // 100, 1)
    reserve = min(total // RESERVE_PARTS, sockets - total)
    log.info(
        "client.connection_limit",
        source=source,
        connections_max=total,
        reconnect_reserve=reserve,
        connections_per_address_max=per_address,
    )
    return ConnectionLimit(total, reserve, per_address, source)


def _without_reserve(sockets: int) -> int:
    return sockets - sockets // (RESERVE_PARTS + 1)


def _raise_open_files(sockets: int) -> int:
    """Raise the open file limit to make room for `sockets` client connections, if possible.

    Return the number of client connections that fit within the resulting limit.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = sockets + limits.SPARE_DESCRIPTORS
    if soft == resource.RLIM_INFINITY:
        return sockets
    if soft < wanted:
        allowed = wanted if hard == resource.RLIM_INFINITY else min(wanted, hard)
        if sys.platform == "darwin":
            allowed = max(soft, min(allowed, MACOS_OPEN_FILES_MAX))
        resource.setrlimit(resource.RLIMIT_NOFILE, (allowed, hard))
        soft = allowed
    if soft <= limits.SPARE_DESCRIPTORS:
        raise NodeError(
            f"the open file limit (ulimit -n) is {soft}, but the node needs "
            f"{limits.SPARE_DESCRIPTORS} descriptors in addition to client connections: raise "
            "it to 1024 or more"
        )
    return soft - limits.SPARE_DESCRIPTORS
