"""A session with a server: many requests at once, their answers in order, and the events of a watch.

kazoo makes an object, a lock and a thread's turn of every request, which is ten times the time for millions of them.
A session that is lost is not taken up again: who uses it opens another and compares, so nothing is missed.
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
"""Long enough for a garbage collection of an old server."""
PING_S: Final = 8.0
SILENT_PINGS_MAX: Final = 3
"""So many without any byte from the server, and the connection is given up."""
CONNECT_S: Final = 10.0
"""For connection, session and identity at one address."""
RETRY_S: Final = 0.5
"""Between two rounds over all addresses."""
READERS: Final = 16
"""Connections that are read from at once. ZooKeeper takes the next request of a connection after many turns of its
threads: 9,000 requests took it 21 s over one connection while clients wrote, and 1 s over sixteen."""
SHARE_MIN: Final = 8
"""Requests that are worth a connection of their own."""
REPLY_BYTES_MAX: Final = 1 << 30
"""A length beyond it is no answer of a ZooKeeper, but another protocol."""

_LENGTH_AND_XID = struct.Struct(">II")
_REPLY_HEADER = struct.Struct(">iqi")


class MigrationError(Exception):
    """It cannot go on. The text is a sentence for a person."""


class CannotReach(MigrationError):
    """No address of a side has given a session in time, or its server serves no reads."""


class CannotWrite(MigrationError):
    """The target refuses all writes at present."""


class UnusableServer(MigrationError):
    """A server cannot be used, and retrying will not change that. Another member may be usable."""


class ConnectionLost(Exception):
    """The session is gone, with whatever was unanswered."""


class Reply(NamedTuple):
    """An error code, and what came with it."""

    error: int
    body: bytes


class AnswerSource(Protocol):
    """A session, or an engine in this process."""

    def ask(self, requests: Sequence[bytes]) -> "asyncio.Future[list[Reply]]":
        """Answers come together, in the order of the requests."""


class SingleSession(AnswerSource, Protocol):
    """An AnswerSource that executes requests in order, on one server."""

    @property
    def zxid(self) -> int:
        """The zxid of the latest response."""


@dataclass(frozen=True, slots=True)
class Server:
    """How an ensemble is reached, and as whom."""

    addresses: str
    """host:port,host:port"""
    identities: tuple[tuple[str, str], ...] = ()
    tls: ssl.SSLContext | None = None

    def endpoints(self) -> list[tuple[str, int]]:
        found = []
        for address in self.addresses.split(","):
            host, _, port = address.strip().rpartition(":")
            if not host or not port.isdecimal():
                raise MigrationError(f"{address!r} is not host:port")
            found.append((host.strip("[]"), int(port)))
        return found


class Session(asyncio.Protocol):
    """Made by `connected`."""

    def __init__(self, on_event: Callable[[int, str], None]) -> None:
        self._on_event = on_event
        self._held = bytearray()
        self._xid = 0
        self._answered_xid = 0
        self._asked: deque[tuple[int, list[Reply], asyncio.Future[list[Reply]]]] = deque()
        """(how many answers, those that came, whom to tell), in the order of asking."""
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
        """Of the newest answer."""

    # -- asyncio's side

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
                future.exception()  # whoever has stopped waiting need not be told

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

    # -- ours

    async def begin(self, server: Server) -> None:
        """Session and identities. ConnectionLost when the server does not want us."""
        (answer,) = await self._say_first(wire.connect_frame(TIMEOUT_MS))
        if int.from_bytes(answer.body[4:8], "big", signed=True) <= 0:
            raise ConnectionLost
        for scheme, credential in server.identities:
            (answer,) = await self._say_first(wire.auth_frame(scheme, credential))
            if int.from_bytes(answer.body[12:16], "big", signed=True) != wire.OK:
                raise MigrationError(f"{server.addresses} does not accept the {scheme} identity")
        self._first = None
        self._ping()

    def ask(self, requests: Sequence[bytes]) -> "asyncio.Future[list[Reply]]":
        """Sends all of them now. Their answers come together, in the same order."""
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
        """Ends the connection; the session ends by its timeout."""
        if self._transport is not None:
            self._transport.abort()

    async def close(self) -> None:
        """Ends the session, if the server still listens."""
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
            # A request was dropped. Each answer from here on would be taken for that of another.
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
    """Sessions side by side, made by `read_by_many`. They only read: nobody knows which of them is asked first."""

    def __init__(self, sessions: Sequence[AnswerSource]) -> None:
        self._sessions = sessions

    def ask(self, requests: Sequence[bytes]) -> "asyncio.Future[list[Reply]]":
        """As a session does. Each may be at another server, so it first takes in what is known elsewhere by now."""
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
    """With as many more sessions as the server gives at once: it may have a limit for each address."""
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
    """A session, closed in the end. CannotReach when no address has given one within this time.

    `check` runs on each new session. It raises OSError to retry later, or UnusableServer to exclude that address.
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
                raise MigrationError(f"{host}:{port} is not trusted: {error}") from error
            except (OSError, TimeoutError, ConnectionLost) as error:
                session.abort()
                reason = str(error) or "no session was given"
            except MigrationError:
                session.abort()
                raise
        if loop.time() > deadline:
            raise CannotReach(f"cannot reach {server.addresses}: {reason}{unusable}")
        await asyncio.sleep(RETRY_S)
