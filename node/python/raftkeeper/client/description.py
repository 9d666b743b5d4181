"""Finds out what kind of server a client is connected to, and what a RaftKeeper member says about itself.

Invariant: a server is described as another kind only if it has accepted a session, and then refused the request that
every RaftKeeper member answers. Silence is an error, because the commands do less, and check less, on other servers.
"""

import asyncio
import json
import struct
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, NamedTuple

from raftkeeper.client.errors import ConnectionLost
from raftkeeper.client.session import (
    RETRY_S,
    CannotReach,
    Reply,
    RequestSender,
    Server,
    Session,
    UnusableServer,
    describe_failure,
    status_hint,
)
from raftkeeper.protocol import wire
from raftkeeper.protocol.addresses import format_address
from raftkeeper.protocol.problems import JAVA_LIST_BYTES_MAX

_CLOSE_S: Final = 0.5
"""How long a probe waits for the end of its session, which otherwise expires."""
_STATUS: Final = struct.Struct(">?i")


@dataclass(frozen=True, slots=True)
class ServerDescription:
    """What a client may assume about a server. The defaults are those of ZooKeeper, which tells nothing."""

    is_raftkeeper: bool = False
    """Whether it compares a czxid in a transaction, reveals the kinds of znodes, and has ClickHouse Keeper's reads."""
    request_bytes_max: int = JAVA_LIST_BYTES_MAX
    """The size above which it closes the connection instead of answering a request."""
    cluster_id: str = ""
    digest_algorithm: str | None = None
    enforces_quotas: bool | None = None


OTHER_SERVER: Final = ServerDescription()
"""ZooKeeper or a compatible server. What works there works on RaftKeeper too."""


class Status(NamedTuple):
    """A member's response to an IMPORT_STATUS request."""

    is_superuser: bool
    request_bytes_max: int
    """The size limit of an import, which is above that of an ordinary request."""
    token_file: str
    cluster_id: str
    settings: bytes
    """The member's `id` and `public_settings`, as JSON."""
    awaited: dict[int, int]
    """The number of imported sessions whose clients have not reconnected, by their timeout in milliseconds."""

    @property
    def description(self) -> ServerDescription:
        settings = json.loads(self.settings)
        return ServerDescription(
            is_raftkeeper=True,
            request_bytes_max=settings["client.frame_bytes_max"],
            cluster_id=self.cluster_id,
            digest_algorithm=settings["auth.digest_algorithm"],
            enforces_quotas=settings["features.enforce_quotas"],
        )


def status_request(*, counts_awaited: bool = False) -> bytes:
    return wire.request(wire.IMPORT_STATUS, bytes([counts_awaited]))


def describe(reply: Reply) -> ServerDescription:
    """Describe the server that gave this response to `status_request`."""
    return OTHER_SERVER if reply.error == wire.UNIMPLEMENTED else _parse_status(reply).description


async def read_status(session: RequestSender, *, counts_awaited: bool = False) -> Status:
    """Send IMPORT_STATUS. The awaited sessions are counted only on request, and only for a superuser."""
    (reply,) = await session.send_batch([status_request(counts_awaited=counts_awaited)])
    if reply.error not in {wire.OK, wire.AUTHENTICATION_REQUIRED}:
        raise UnusableServer(
            f"the target is not a RaftKeeper server that supports imports: {wire.describe_error(reply.error)}"
        )
    return _parse_status(reply)


async def probe(server: Server, endpoint: tuple[str, int]) -> ServerDescription:
    """Describe the server at one address. This opens its own session, because other servers close the connection.

    Raises:
        CannotReach: The server accepted no session, or did not answer, within `server.timeout_s`.
        ClientError: It rejected a certificate, a credential or the request.
    """
    failure: OSError | ConnectionLost = TimeoutError()
    with suppress(TimeoutError):
        async with asyncio.timeout(server.timeout_s):
            while True:
                session = Session()
                try:
                    await session.connect(server, endpoint)
                    failure = TimeoutError()
                    return await _ask(session)
                # A member also refuses a session while it has no quorum, or is at a connection limit.
                except (OSError, ConnectionLost) as error:
                    failure = error
                finally:
                    session.abort()
                await asyncio.sleep(RETRY_S)
    raise CannotReach(
        f"cannot tell whether {format_address(*endpoint)} is a RaftKeeper member, because it served no second "
        f"session within {server.timeout_s:g} s: {describe_failure(failure)}",
        status_hint(server),
    )


async def _ask(session: Session) -> ServerDescription:
    replies = session.send_batch([status_request()])
    # RaftKeeper 2.x skips a request that it does not know. Its response to the next one ends the connection.
    closing = session.send_batch([wire.request(wire.CLOSE_SESSION, b"")])
    try:
        (reply,) = await replies
    except ConnectionLost:
        return OTHER_SERVER
    await asyncio.wait([closing], timeout=_CLOSE_S)
    return describe(reply)


def _parse_status(reply: Reply) -> Status:
    error, body = reply
    if error != wire.OK:
        raise UnusableServer(wire.describe_error(error))
    is_superuser, request_bytes_max = _STATUS.unpack_from(body)
    token_file, end = wire.take_buffer(body, _STATUS.size)
    cluster_id, end = wire.take_buffer(body, end)
    settings, end = wire.take_buffer(body, end)
    awaited = dict(struct.iter_unpack(">ii", body[end:]))
    return Status(
        is_superuser, request_bytes_max, token_file.decode(), cluster_id.hex(), settings, awaited
    )
