"""A pipelined ZooKeeper session for bulk reads and writes.

kazoo needs an object, a lock and a thread switch for each request, which makes it ten times slower
for millions of
requests. A lost session is never resumed. Callers open a new one and compare the trees, so that
they miss no change.
"""

import asyncio
import ipaddress
import ssl
import struct
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Final, NamedTuple, Protocol

from raftkeeper.client import wire

TIMEOUT_MS: Final = 30_000
"""The session timeout, long enough to survive a garbage collection pause on a JVM server."""
PING_S: Final = 8.0
SILENT_PINGS_MAX: Final = 3
"""The number of consecutive pings without any incoming data after which the connection is aborted."""
CONNECT_S: Final = 10.0
"""The time limit for connecting and authenticating to one address."""
RETRY_S: Final = 0.5
"""The pause before trying all addresses again."""
READERS: Final = 16
"""The number of parallel read sessions.

ZooKeeper has a high latency per request on one connection: under write load, 9,000 reads took 21 s
on one connection and 1 s on sixteen.
"""
SHARE_MIN: Final = 8
"""The smallest number of requests worth sending on a separate session."""
REPLY_BYTES_MAX: Final = 1 << 30
"""The largest accepted frame. A larger length indicates that the server speaks another protocol."""

_LENGTH_AND_XID = struct.Struct(">II")
_REPLY_HEADER = struct.Struct(">iqi")


class MigrationError(Exception):
    """A fatal error, with a message for the user."""


class CannotReach(MigrationError):
    """No server accepted a session before the timeout, or the server does not serve reads."""


class CannotWrite(MigrationError):
    """The target is currently rejecting all writes."""


class UnusableServer(MigrationError):
    """A server cannot be used, and retrying will not change that. Another member may be usable."""


class ConnectionLost(Exception):
    """The connection closed. Requests in flight may or may not have been applied."""


class Reply(NamedTuple):
    """The error code and undecoded body of a response."""

    error: int
    body: bytes


class AnswerSource(Protocol):
    """An object that executes requests: a session, a pool of sessions, or an in-process engine."""

    def ask(self, requests: Sequence[bytes]) -> "asyncio.Future[list[Reply]]":
        """Send the requests, and return a future for their responses in request order."""


class SingleSession(AnswerSource, Protocol):
    """An AnswerSource that executes requests in order, on one server."""

    @property
    def zxid(self) -> int:
        """The zxid of the latest response."""


@dataclass(frozen=True, slots=True)
class Server:
    """The addresses and credentials for connecting to an ensemble."""

    addresses: str
    """Comma-separated `host:port` pairs."""
    identities: tuple[tuple[str, str], ...] = ()
    tls: ssl.SSLContext | None = None

    def endpoints(self) -> list[tuple[str, int]]:
        """Parse `addresses` into hosts and ports. Raises MigrationError if an address is malformed."""
        found = []
        for address in self.addresses.split(","):
            host, _, port = address.strip().rpartition(":")
            if not host or not port.isdecimal():
                raise MigrationError(f"invalid address {address!r}, expected host:port")
            found.append((host.strip("[]"), int(port)))
        return found


class Session(asyncio.Protocol):
    """A session on a single connection. Use `connected` to open one."""

    def __init__(self, on_event: Callable[[int, str], None]) -> None:
        self._on_event = on_event
        self._held = bytearray()
        self._xid = 0
        self._answered_xid = 0
        self._asked: deque[tuple[int, list[Reply], asyncio.Future[list[Reply]]]] = deque()
        """The batches in flight, oldest first: (request count, responses so far, future)."""
        self._first: asyncio.Future[list[Reply]] | None = None
        self._transport: asyncio.Transport | None = None
        self._pings: asyncio.TimerHandle | None = None
        self._silent_pings = 0
        self.is_lost = False
        self.has_dropped_request = False
        """The server skipped a request without a response."""
        self.endpoint = ("", 0)
        """Host and port of the server."""
        self.is_local = False
        """The server is on this host."""
        self.zxid = 0
        """The zxid of the latest completed batch."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        own, peer = (transport.get_extra_info(name) for name in ("sockname", "peername"))
        if own and peer:
            self.is_local = own[0] == peer[0] or ipaddress.ip_address(peer[0]).is_loopback

    def connection_lost(self, exc: Exception | None) -> None:
        self.is_lost = True
        if self._pings is not None:
            self._pings.cancel()
        waiting = [future for _, _, future in self._asked]
        waiting += [self._first] if self._first is not None else []
        self._asked.clear()
        for future in waiting:
            if not future.done():
                future.set_exception(ConnectionLost())
                # Mark the exception as retrieved, in case the caller was cancelled.
                future.exception()

    def data_received(self, data: bytes) -> None:
        self._silent_pings = 0
        held = self._held
        held += data
        at, end = 0, len(held)
        while end - at >= 4:
            length = int.from_bytes(held[at : at + 4], "big")
            if length > REPLY_BYTES_MAX:
                self.abort()
                return
            if end - at - 4 < length:
                break
            self._take(bytes(held[at + 4 : at + 4 + length]))
            at += 4 + length
        del held[:at]

    async def begin(self, server: Server) -> None:
        """Open the session and authenticate.

        Raises:
            ConnectionLost: The server rejected the session or closed the connection.
            MigrationError: The server rejected a credential.
        """
        (answer,) = await self._say_first(wire.connect_frame(TIMEOUT_MS))
        if int.from_bytes(answer.body[4:8], "big", signed=True) <= 0:
            raise ConnectionLost
        for scheme, credential in server.identities:
            (answer,) = await self._say_first(wire.auth_frame(scheme, credential))
            if int.from_bytes(answer.body[12:16], "big", signed=True) != wire.OK:
                raise MigrationError(f"{server.addresses} rejected the {scheme} credentials")
        self._first = None
        self._ping()

    def ask(self, requests: Sequence[bytes]) -> "asyncio.Future[list[Reply]]":
        """Send a batch of requests immediately.

        Args:
            requests: Encoded requests without length or xid, as returned by `wire.request`.

        Returns:
            A future for all responses, in request order. It raises ConnectionLost if the connection
            closes first.
        """
        future: asyncio.Future[list[Reply]] = asyncio.get_running_loop().create_future()
        if not requests:
            future.set_result([])
        elif self.is_lost or self._transport is None:
            future.set_exception(ConnectionLost())
        else:
            frames: list[bytes] = []
            xid = self._xid
            for request in requests:
                xid = (xid + 1) & 0x7FFFFFFF
                frames += (_LENGTH_AND_XID.pack(len(request) + 4, xid), request)
            self._xid = xid
            self._asked.append((len(requests), [], future))
            self._transport.write(b"".join(frames))
        return future

    def abort(self) -> None:
        """Close the connection, leaving the session to expire."""
        if self._transport is not None:
            self._transport.abort()

    async def close(self) -> None:
        """End the session if the server is still reachable, and close the connection."""
        try:
            await asyncio.wait_for(self.ask([wire.request(wire.CLOSE_SESSION, b"")]), CONNECT_S)
        except (ConnectionLost, TimeoutError):
            pass
        self.abort()

    def _say_first(self, frame: bytes) -> "asyncio.Future[list[Reply]]":
        self._first = asyncio.get_running_loop().create_future()
        if self._transport is None or self.is_lost:
            raise ConnectionLost
        self._transport.write(frame)
        return self._first

    def _take(self, frame: bytes) -> None:
        if self._first is not None:
            if not self._first.done():
                self._first.set_result([Reply(wire.OK, frame)])
            return
        xid, zxid, error = _REPLY_HEADER.unpack_from(frame)
        if xid == wire.XID_EVENT:
            self._on_event(*wire.parse_event(frame[16:]))
        elif xid != wire.XID_PING and self._asked:
            # The server skipped a request, so later responses would be matched to the wrong
            # requests.
            if xid != (self._answered_xid + 1) & 0x7FFFFFFF:
                self.has_dropped_request = True
                self.abort()
                return
            self._answered_xid = xid
            count, replies, future = self._asked[0]
            replies.append(tuple.__new__(Reply, (error, frame[16:])))
            if len(replies) == count:
                self.zxid = zxid
                self._asked.popleft()
                if not future.done():
                    future.set_result(replies)

    def _ping(self) -> None:
        self._silent_pings += 1
        if self._silent_pings > SILENT_PINGS_MAX:
            self.abort()
        elif self._transport is not None and not self.is_lost:
            self._transport.write(wire.ping_frame())
            self._pings = asyncio.get_running_loop().call_later(PING_S, self._ping)


Check = Callable[[Session], Awaitable[None]]


class Readers:
    """A pool of sessions for reads, with no ordering between sessions. Use `read_by_many` to open one."""

    def __init__(self, sessions: Sequence[AnswerSource]) -> None:
        self._sessions = sessions

    def ask(self, requests: Sequence[bytes]) -> "asyncio.Future[list[Reply]]":
        """Split reads across the sessions and return a future for the responses, in request order.

        Each session sends `sync` first, because its server may be lagging.
        """
        share = max(-(-len(requests) // len(self._sessions)), SHARE_MIN)
        starts = range(0, len(requests), share)
        asked = [
            session.ask([wire.path_request(wire.SYNC, "/"), *requests[start : start + share]])
            for start, session in zip(starts, self._sessions, strict=False)
        ]
        answer = asyncio.ensure_future(_join(asked))
        answer.add_done_callback(lambda done: done.cancelled() or done.exception())
        return answer


async def _join(asked: "Sequence[asyncio.Future[list[Reply]]]") -> list[Reply]:
    return [reply for replies in await asyncio.gather(*asked) for reply in replies[1:]]


@asynccontextmanager
async def read_by_many(first: Session, server: Server) -> AsyncIterator[Readers]:
    """Yield a pool of `first` and as many additional sessions as the server's connection limit allows."""
    others = [_open(server, 0, lambda *_: None) for _ in range(READERS - 1)]
    opened = await asyncio.gather(*others, return_exceptions=True)
    sessions = [session for session in opened if isinstance(session, Session)]
    try:
        yield Readers([first, *sessions])
    finally:
        await asyncio.gather(*(session.close() for session in sessions))


@asynccontextmanager
async def connected(
    server: Server,
    timeout_s: float,
    on_event: Callable[[int, str], None] = lambda *_: None,
    check: Check | None = None,
) -> AsyncIterator[Session]:
    """Open a session, and close it when the block exits.

    Args:
        server: The addresses to try, in order, and the credentials.
        timeout_s: How long to keep retrying.
        on_event: Called with the type and path of each watch event.
        check: Called on each new session. It raises OSError to retry later, or UnusableServer to
            exclude that address.

    Raises:
        CannotReach: No address accepted a session within `timeout_s`.
        UnusableServer: `check` excluded every address.
        MigrationError: An address is malformed, a certificate is not trusted, or a credential was
            rejected.
    """
    session = await _open(server, timeout_s, on_event, check)
    try:
        yield session
    finally:
        await session.close()


async def _open(
    server: Server,
    timeout_s: float,
    on_event: Callable[[int, str], None],
    check: Check | None = None,
) -> Session:
    loop = asyncio.get_running_loop()
    deadline = loop.time() + timeout_s
    endpoints, unusable = server.endpoints(), ""
    while True:
        for host, port in list(endpoints):
            session = Session(on_event)
            session.endpoint = host, port
            try:
                async with asyncio.timeout(CONNECT_S):
                    await loop.create_connection(
                        lambda made=session: made, host, port, ssl=server.tls
                    )
                    await session.begin(server)
                    if check is not None:
                        await check(session)
                return session
            except UnusableServer as error:
                await session.close()
                endpoints.remove((host, port))
                unusable = f"; {host}:{port}: {error}"
                if not endpoints:
                    raise UnusableServer(f"{host}:{port}: {error}") from None
            except ssl.SSLCertVerificationError as error:
                raise MigrationError(
                    f"cannot verify the certificate of {host}:{port}: {error}"
                ) from error
            except (OSError, TimeoutError, ConnectionLost) as error:
                session.abort()
                reason = str(error) or "the server rejected the session"
            except MigrationError:
                session.abort()
                raise
        if loop.time() > deadline:
            raise CannotReach(f"cannot reach {server.addresses}: {reason}{unusable}")
        await asyncio.sleep(RETRY_S)
