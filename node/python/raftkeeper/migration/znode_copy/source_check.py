"""Identifies the source, and protects the clients of RaftKeeper 2.x from a side effect of the migration's reads.

On RaftKeeper 2.x, each getACL consumes a zxid, but only on the member that serves it. That member's clients then
see zxids that are too high, and the other members refuse their connections.

The migration cannot read ACLs without getACL, so the source member must have no other clients. The checks in this
module do not consume zxids themselves.
"""

import asyncio
import re
from contextlib import suppress
from dataclasses import replace
from typing import Final

from raftkeeper.client.errors import ClientError, ConnectionLost
from raftkeeper.client.session import CONNECT_S, Server, Session, connected
from raftkeeper.migration.supervision.server_status import (
    ask_server,
    is_raftkeeper_cpp,
    is_zookeeper,
)
from raftkeeper.protocol import wire
from raftkeeper.protocol.addresses import format_address
from raftkeeper.transfer.reading import Dialect, detect_dialect

EFFECT: Final = (
    "The migration reads ACLs, which advances the zxid of that member only,"
    " so its clients could no longer fail over"
)


async def identify_source(server: Server, timeout_s: float) -> Dialect:
    """Return the source's dialect. A source hides its sequence counters unless it is known to reveal them."""
    dialect = await detect_dialect(server, timeout_s)
    if dialect.reveals_types:
        return dialect
    # Znodes cannot identify a product: an old Keeper has no /keeper, and a converted one has /zookeeper.
    for endpoint in server.endpoints():
        status = await ask_server(server, endpoint, "srvr")
        if is_zookeeper(status) or is_raftkeeper_cpp(status):
            # Both store only the counter, also for converted data, and compute the cversion from it.
            return dialect
    return replace(dialect, hides_counters=True)


async def check_source(server: Server, session: Session) -> str:
    """Check that reading the source will not harm its clients. Return a notice for the user, or ''.

    Args:
        server: The source as given on the command line.
        session: The only session that this process has with the source.

    Raises:
        ClientError: The source is a member of a RaftKeeper 2.x ensemble, and may have clients.
    """
    member = format_address(*session.endpoint)
    status = await ask_server(server, session.endpoint, "srvr")
    connections = re.search(r"^Connections: (\d+)", status, re.MULTILINE)
    if connections is None:
        if await _drops_unknown_requests(server):
            raise ClientError(
                f"cannot verify that {member} has no clients: srvr returned no connection count, and the member"
                f" behaves like RaftKeeper 2.x. {EFFECT}. Add srvr to four_letter_word_white_list, or use"
                " --skip-source-check if no clients are connected"
            )
        return ""
    if not is_raftkeeper_cpp(status) or await _is_standalone(server, session, status):
        return ""
    if len(server.endpoints()) > 1 or await _has_several_addresses(*session.endpoint):
        raise ClientError(
            f"{server.addresses} is a RaftKeeper 2.x ensemble: expected the address of one member without clients."
            f" {EFFECT}"
        )
    if (clients := int(connections[1]) - 1) > 0:
        raise ClientError(
            f"RaftKeeper 2.x member {member} has {clients} client connections, expected 0. {EFFECT}."
            " Move its clients to the other members, or add a learner and migrate from the learner"
        )
    return f"do not let clients connect to RaftKeeper 2.x member {member} from now on. {EFFECT}"


async def _has_several_addresses(host: str, port: int) -> bool:
    """Return whether a host name resolves to several addresses, as the name of a headless Service does."""
    try:
        async with asyncio.timeout(CONNECT_S):
            found = await asyncio.get_running_loop().getaddrinfo(host, port)
    except OSError as error:  # includes TimeoutError
        raise ClientError(
            f"cannot resolve {host}: {str(error) or 'timed out'}. Use its IP address"
        ) from error
    addresses = {(family, address[0]) for family, _, _, _, address in found}
    # A single host may have both an IPv4 and an IPv6 address. Return True only if one address family has several
    # addresses.
    return len(addresses) > len({family for family, _ in addresses})


async def _is_standalone(server: Server, session: Session, status: str) -> bool:
    # A RaftKeeper 2.x learner also reports "Mode: standalone", because it has no followers. Use `mntr` to tell it
    # apart from a standalone server.
    return "Mode: standalone" in status and "zk_is_leader\t0" not in await ask_server(
        server, session.endpoint, "mntr"
    )


async def _drops_unknown_requests(server: Server) -> bool:
    """Return whether the server silently ignores addWatch, as RaftKeeper 2.x does.

    Other servers respond or close the connection.
    """
    async with connected(server, CONNECT_S) as probe:
        with suppress(ConnectionLost):
            await probe.send_batch([wire.watch_request("/"), wire.read_request(wire.EXISTS, "/")])
        return probe.has_dropped_request
