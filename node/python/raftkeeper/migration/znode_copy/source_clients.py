"""Finds the clients that still use the source when the cutover is requested.

Such a client keeps its locks on the source while others take them on the target, and its later writes are lost. An
ephemeral znode proves that a client uses the copied tree. A connection does so only if the whole tree is copied.
"""

import asyncio
import re
from contextlib import suppress
from dataclasses import replace
from typing import Final

from raftkeeper.client.session import RETRY_S, Server
from raftkeeper.migration.config.zookeeper_members import parse_server_lines
from raftkeeper.migration.supervision.server_status import (
    PROBE_S,
    ask_server,
    counts_asking_connection,
)
from raftkeeper.protocol import wire
from raftkeeper.protocol.addresses import format_address
from raftkeeper.protocol.system_paths import CONFIG
from raftkeeper.server.settings.sources import ConfigError
from raftkeeper.transfer.findings import Findings, PathReport
from raftkeeper.transfer.reading import TreeReader
from raftkeeper.transfer.walk import CHUNK_ZNODES

OBJECTION: Final = "clients"

SESSION_END_S = 45.0
"""How long to wait for the sessions of killed clients to expire. ZooKeeper usually grants at most 40 s."""
DISCONNECT_S = 5.0
"""How long to wait for connections that are closing, or that belong to a health check."""


async def forget_deleted_ephemerals(source: TreeReader, findings: Findings) -> bool:
    """Remove the znodes that are gone from `findings.ephemeral_paths`, and return whether there were any."""
    paths, known = list(findings.ephemeral_paths), len(findings.ephemeral_paths)
    for start in range(0, len(paths), CHUNK_ZNODES):
        chunk = paths[start : start + CHUNK_ZNODES]
        for path, head in zip(chunk, await source.heads(chunk), strict=True):
            is_replaced = isinstance(head, wire.ZnodeMetadata) and not head.stat.is_ephemeral
            if head == wire.NO_NODE or is_replaced:
                findings.ephemeral_paths.discard(path)
    return len(findings.ephemeral_paths) < known


async def count_other_connections(server: Server, source: TreeReader, own: int) -> int:
    """Return how many connections besides this process's `own` stay open. A server that does not tell adds none."""
    members = await _find_members(server, source)
    loop = asyncio.get_running_loop()
    deadline = loop.time() + DISCONNECT_S
    while True:
        # Two addresses may lead to one server, so never add the lists. The members' has each server exactly once.
        counts = await _ask_counts(members) if members else [None]
        total = sum(filter(None, counts))
        if None in counts:
            total = max(total, sum(filter(None, await _ask_counts(server))))
        others = max(total - own, 0)
        if not others or loop.time() >= deadline:
            return others
        await asyncio.sleep(RETRY_S)


async def _find_members(server: Server, source: TreeReader) -> Server | None:
    """Return the presumed client addresses of all members, if the source lists several."""
    with suppress(KeyError, ConfigError):
        config = (await source.contents([CONFIG], PathReport()))[CONFIG]
        lines = parse_server_lines(wire.parse_data(config).decode(errors="replace"))
        _, port = server.endpoints()[0]
        addresses = {
            (line.tls_address if server.tls else line.client_address)
            or format_address(line.member.host, port)
            for line in lines
        }
        if len(addresses) == len(lines) > 1:
            return replace(server, addresses=",".join(addresses))
    return None


async def _ask_counts(server: Server) -> list[int | None]:
    """Return the number of clients at each address, or None where it is not reported."""

    async def ask(endpoint: tuple[str, int]) -> int | None:
        status = await ask_server(server, endpoint, "srvr", PROBE_S)
        found = re.search(r"^Connections: ([0-9]{1,10})$", status, re.MULTILINE)
        return int(found[1]) - counts_asking_connection(status) if found else None

    return await asyncio.gather(*map(ask, set(server.endpoints())))
