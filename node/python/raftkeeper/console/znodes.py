"""Reads and edits znodes over the client protocol, so that ACLs and the audit log apply."""

import asyncio
import json
import struct
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack
from dataclasses import replace
from typing import Final, NamedTuple

from raftkeeper.client.admin import AdminError
from raftkeeper.client.description import ServerDescription, read_status
from raftkeeper.client.errors import ClientError, ConnectionLost, ZnodeError
from raftkeeper.client.session import Reply, Server, Session, UnusableServer, connected
from raftkeeper.client.znodes.subtree import Sender
from raftkeeper.protocol import wire
from raftkeeper.protocol.acls import digest_id
from raftkeeper.protocol.paths import describe_missing_parent
from raftkeeper.protocol.transactions import Seen, check_operation, find_failure, multi_request
from raftkeeper.protocol.wire import AclEntry, decode_acl, encode_acl
from raftkeeper.server.settings.public import APPLICATION_SCHEMES

Identities = tuple[tuple[str, str], ...]

CONNECT_TIMEOUT_S: Final = 2.0
"""Timeout for connecting to one member, so that a hung member does not block the page."""
REQUEST_TIMEOUT_S: Final = 10.0
SESSIONS_MAX: Final = 16
"""Maximum number of pooled ZooKeeper sessions. Users with the same identities share a session."""

_INT: Final = struct.Struct(">i")
_MESSAGES: Final = {
    wire.BAD_VERSION: "another client has changed the znode",
    wire.NODE_EXISTS: "the znode already exists",
    -8: "the path is invalid or reserved, or the request is too large",
    -114: "the ACL has an unknown scheme or an invalid ID, or is too large. An x509 entry needs a trusted certificate",
}


class _OpenSession(NamedTuple):
    address: str
    session: Session
    stack: AsyncExitStack


class SessionPool:
    """A pool with one ZooKeeper session per set of identities. Sessions are opened on demand.

    Args:
        server: The TLS settings, and the identities that every session has.
        find_addresses: Returns the client addresses to try, in order of preference. A session is
            reopened if its address is no longer in the list.
        fetch_token: Returns a member's superuser token by its ID, or None if the console may not have it. It blocks,
            and may raise AdminError.
    """

    def __init__(
        self,
        server: Server,
        find_addresses: Callable[[], Sequence[str]],
        fetch_token: Callable[[int], bytes | None],
    ) -> None:
        self._fetch_token = fetch_token
        self._server = server
        self._find_addresses = find_addresses
        self._sessions: dict[Identities, _OpenSession] = {}
        self._opening = asyncio.Lock()

    @property
    def identities(self) -> Identities:
        """The schemes and credentials that every session has."""
        return self._server.identities

    @property
    def session_ids(self) -> set[str]:
        """The IDs of the open sessions, as the admin API formats them."""
        return {wire.format_hex(one.session.granted.session) for one in self._sessions.values()}

    async def send(self, identities: Identities, requests: Sequence[bytes]) -> list[Reply]:
        """Send requests with the given additional identities.

        Raises:
            ZnodeError: No member serves clients, or the connection was lost. Writes are never resent.
        """
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT_S):
                session = await self._open(identities)
                try:
                    return await session.send_batch(requests)
                except asyncio.CancelledError:
                    # The request timed out or was cancelled. Abort the session, so that later requests reconnect
                    # instead of queuing behind the unanswered request.
                    session.abort()
                    raise
        except ConnectionLost, TimeoutError:
            error = ZnodeError(wire.CONNECTION_LOSS, message="the member did not respond")
            raise error.unanswered() from None

    async def close(self) -> None:
        await asyncio.gather(*(entry.stack.aclose() for entry in self._sessions.values()))

    async def _open(self, identities: Identities) -> Session:
        async with self._opening:
            entry = self._sessions.get(identities)
            if entry is not None:
                if not entry.session.is_lost and entry.address in self._find_addresses():
                    return entry.session
                # Abort instead of closing the session gracefully, because the member may be hung.
                entry.session.abort()
                await self._sessions.pop(identities).stack.aclose()
            if len(self._sessions) >= SESSIONS_MAX:
                await self._sessions.pop(next(iter(self._sessions))).stack.aclose()
            entry = self._sessions[identities] = await self._connect(identities)
            return entry.session

    async def _connect(self, identities: Identities) -> _OpenSession:
        reason = "no member is serving clients"
        stack = AsyncExitStack()
        for address in self._find_addresses():
            server = replace(
                self._server, addresses=address, identities=self._server.identities + identities
            )
            try:
                async with asyncio.timeout(CONNECT_TIMEOUT_S):
                    # `connected` normally retries until its timeout expires. Pass a negative timeout, so that each
                    # address is tried only once.
                    session = await stack.enter_async_context(
                        connected(server, timeout_s=-1, check=self._lift_confinement)
                    )
                return _OpenSession(address, session, stack)
            except UnusableServer as error:
                raise ZnodeError(wire.AUTHENTICATION_REQUIRED, message=str(error)) from error
            except (ClientError, TimeoutError) as error:
                reason = str(error) or f"{address} did not respond"
        raise ZnodeError(wire.CONNECTION_LOSS, message=reason)

    async def _lift_confinement(self, session: Session) -> None:
        """Exempt a session from `auth.applications_file`, if its member has one. ACLs still apply."""
        settings = json.loads((await read_status(session)).settings)
        if APPLICATION_SCHEMES not in settings:
            return
        try:
            token = await asyncio.to_thread(self._fetch_token, settings["id"])
        except AdminError as error:
            raise OSError(str(error)) from error  # the next member is tried
        if token is not None:
            await session.send_batch([wire.auth_request("unconfined", token)])


class Znodes:
    """Reads and writes znodes with one user's identities. Every method raises ZnodeError on failure."""

    def __init__(self, pool: SessionPool, identities: Identities) -> None:
        self._pool = pool
        self._identities = identities

    async def read(self, path: str) -> tuple[bytes | None, wire.Stat]:
        """Return a znode's data, which is None if it is null, and its Stat."""
        body = await self._call(wire.read_request(wire.GET_DATA, path))
        return wire.parse_nullable_data(body), wire.parse_stat(body)

    async def read_many(self, paths: Sequence[str]) -> list[bytes | None]:
        """Return the data of each path, with None for znodes that are missing or unreadable."""
        if not paths:
            return []
        requests = [wire.read_request(wire.GET_DATA, path) for path in paths]
        replies = await self._pool.send(self._identities, requests)
        return [None if reply.error else wire.parse_data(reply.body) for reply in replies]

    async def read_acl(self, path: str) -> tuple[list[AclEntry], wire.Stat]:
        body = await self._call(wire.path_request(wire.GET_ACL, path))
        return decode_acl(wire.parse_acl(body), "surrogateescape"), wire.parse_stat(body)

    async def count_descendants(self, path: str) -> int:
        body = await self._call(wire.path_request(wire.GET_ALL_CHILDREN_NUMBER, path))
        return int.from_bytes(body, "big")

    async def create(self, path: str, data: bytes | None, acl: Sequence[AclEntry]) -> None:
        body = (
            wire.string(path)
            + wire.nullable_buffer(data)
            + encode_acl(acl)
            + _INT.pack(wire.PERSISTENT)
        )
        try:
            await self._write(wire.request(wire.CREATE, body), data)
        except ZnodeError as error:
            if error.error != wire.NO_NODE:
                raise
            raise ZnodeError(error.error, message=describe_missing_parent(path)) from error

    async def write(self, path: str, data: bytes | None, seen: Seen) -> None:
        """Replace the value of the znode that the user has seen. The error is BADVERSION if it has changed."""
        body = wire.string(path) + wire.nullable_buffer(data) + _INT.pack(seen.version)
        request = multi_request([check_operation(path, seen), (wire.SET_DATA, body)])
        position, error = find_failure(wire.OK, await self._write(request, data))
        if (position, error) == (0, wire.NO_AUTH):
            # The check needs the read permission. The admin permission reveals the Stat too.
            if (await self.read_acl(path))[1].czxid != seen.czxid:
                raise _rejection(wire.BAD_VERSION)
            await self._call(wire.request(wire.SET_DATA, body))
        elif error != wire.OK:
            raise _rejection(error)

    async def write_acl(self, path: str, acl: Sequence[AclEntry], version: int) -> None:
        body = wire.string(path) + encode_acl(acl) + _INT.pack(version)
        await self._call(wire.request(wire.SET_ACL, body))

    async def describe_server(self) -> ServerDescription:
        return (await read_status(self)).description

    async def read_digest_algorithm(self) -> str:
        algorithm = (await self.describe_server()).digest_algorithm
        assert algorithm is not None
        return algorithm

    async def read_identities(self, algorithm: str) -> list[tuple[str, str]]:
        """Return the schemes and IDs by which an ACL can name this user."""
        known = wire.parse_identities(await self._call(wire.request(wire.WHO_AM_I, b"")))
        # The response omits the hashes of digest identities.
        digests = [
            (scheme, digest_id(credential, algorithm))
            for scheme, credential in self._pool.identities + self._identities
            if scheme == "digest"
        ]
        others = [(scheme, user) for scheme, user in known if scheme in {"sasl", "x509"} and user]
        return list(dict.fromkeys(digests + others))

    def send_batch(self, requests: Sequence[bytes]) -> asyncio.Future[list[Reply]]:
        return asyncio.ensure_future(self._pool.send(self._identities, requests))

    async def run_blocking[T](self, work: Callable[[Sender], T]) -> T:
        """Run one of the command line's operations on a subtree in a thread, with this user's session."""
        return await asyncio.to_thread(
            work, _BlockingSender(self._pool, self._identities, asyncio.get_running_loop())
        )

    async def _write(self, request: bytes, data: bytes | None) -> bytes:
        """Send a request that carries `data`, unless it is too large for the member."""
        if (
            excess := len(request) + _INT.size - (await self.describe_server()).request_bytes_max
        ) > 0:
            size = len(data or b"")
            message = (
                f"the value has {size:,} bytes, but the member's client.frame_bytes_max leaves room for "
                f"{max(size - excess, 0):,} at this path"
            )
            raise ZnodeError(wire.BAD_ARGUMENTS, message=message)
        return await self._call(request)

    async def _call(self, request: bytes) -> bytes:
        (reply,) = await self._pool.send(self._identities, [request])
        if reply.error != wire.OK:
            raise _rejection(reply.error)
        return reply.body


class _BlockingSender:
    """Sends a thread's requests through the event loop's session."""

    resends = 0

    def __init__(
        self, pool: SessionPool, identities: Identities, loop: asyncio.AbstractEventLoop
    ) -> None:
        self._pool = pool
        self._identities = identities
        self._loop = loop

    def server_path(self, path: str) -> str:
        return path

    def send_idempotent(self, requests: Sequence[bytes]) -> list[Reply]:
        """Send requests once. The pool limits the wait, and the user decides whether to repeat a change."""
        return asyncio.run_coroutine_threadsafe(
            self._pool.send(self._identities, requests), self._loop
        ).result()


def _rejection(error: int) -> ZnodeError:
    """Return the exception for an error code. Its message omits the path, which the page shows."""
    return ZnodeError(error, message=_MESSAGES.get(error) or wire.describe_error(error))
