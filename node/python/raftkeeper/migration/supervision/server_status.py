"""Asks the servers of a source or target for their status, with four-letter commands."""

import asyncio
import re
import ssl
from typing import Final

from raftkeeper.client.probes import exchange_command
from raftkeeper.client.session import CONNECT_S, Server
from raftkeeper.protocol.addresses import format_address

PROBE_S: Final = 2.0
"""How long to wait for a server that should be down. The address of a deleted pod drops packets."""


async def zookeeper_modes(server: Server, timeout_s: float = CONNECT_S) -> dict[str, str]:
    """Return the mode, such as `leader`, of each address that serves clients. Other products have the mode `other`."""
    endpoints = server.endpoints()
    responses = await asyncio.gather(
        *(ask_server(server, one, "srvr", timeout_s) for one in endpoints)
    )
    modes = {}
    for endpoint, response in zip(endpoints, responses, strict=True):
        if mode := re.search(r"^Mode: (\S+)", response, re.MULTILINE):
            modes[format_address(*endpoint)] = mode[1] if is_zookeeper(response) else "other"
    return modes


def is_zookeeper(status: str) -> bool:
    """Return whether a response to `srvr` is Apache ZooKeeper's."""
    return re.match(r"Zookeeper version: (?!\S*raftkeeper)", status) is not None


def is_raftkeeper_cpp(status: str) -> bool:
    """Return whether a response to `srvr` is that of RaftKeeper 2.x."""
    return status.startswith("RaftKeeper version")


def counts_asking_connection(status: str) -> bool:
    """Return whether a response to `srvr` counts its own connection. Keeper and RaftKeeper 2.x count sessions."""
    return not (status.startswith("ClickHouse Keeper") or is_raftkeeper_cpp(status))


async def ask_server(
    server: Server, endpoint: tuple[str, int], command: str, timeout_s: float = CONNECT_S
) -> str:
    """Send a four-letter command to one address of `server`, and return its response, or '' if there is none."""
    for name in (*server.tls_names, endpoint[0]):
        try:
            return await exchange_command(endpoint, command, timeout_s, server.tls, name)
        except ssl.SSLCertVerificationError:
            continue  # the certificate may have another of the accepted names
        except OSError:
            break
    return ""


def anonymous_context() -> ssl.SSLContext:
    """Return TLS settings that verify nothing and have no certificate. Use them only to send no secret."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context
