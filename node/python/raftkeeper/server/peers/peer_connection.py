"""A connection to another member: how it is dialed, and how two members speak on it in turns.

In turns go handshakes, discovery and snapshots. Frames are read when somebody waits for one; meanwhile the other end is
held back. Every wait has a deadline. Links, which never wait, take such a connection over after the handshake (see
`link`). Who the other is and whether it is wanted is decided elsewhere.
"""

import asyncio
import errno
import socket
from collections.abc import Awaitable, Callable
from typing import cast

from raftkeeper._engine import FrameReader, frame_body
from raftkeeper.server.logs import get_logger
from raftkeeper.server.peers import link_limits
from raftkeeper.server.tls import PeerTls

log = get_logger(__name__)


class ConnectionClosed(Exception):
    """The other end is gone, silent for too long, or speaks nonsense. The text says which."""


class PeerConnection(asyncio.Protocol):
    """One socket. `receive` and `send` are for one task at a time."""

    def __init__(self) -> None:
        self.transport: asyncio.Transport | None = None
        self.peer = "unknown"
        self.error: Exception | None = None
        self._reader = FrameReader(link_limits.HELLO_BYTES_MAX)
        self._waiter: asyncio.Future[None] | None = None
        self._over = False
        self._held = False
        self._unwanted = False
        self._may_write = asyncio.Event()
        self._may_write.set()

    # ---- for the task that speaks ----------------------------------------------------------------

    async def receive(self, bytes_max: int, timeout_s: float) -> bytes:
        """The next frame's body."""
        self._reader.bytes_max = bytes_max
        try:
            async with asyncio.timeout(timeout_s):
                while (body := self._reader.next_body()) is None:
                    if self._over:
                        raise ConnectionClosed(self._why())
                    self._hold(hold=False)
                    self._waiter = asyncio.get_running_loop().create_future()
                    await self._waiter
        except TimeoutError:
            raise ConnectionClosed("no answer in time") from None
        except ValueError as error:
            raise ConnectionClosed(str(error)) from error
        return body

    def say(self, body: bytes) -> None:
        """Sends one frame without waiting."""
        if self.transport is not None and not self.transport.is_closing():
            self.transport.write(frame_body(body))

    async def send(self, body: bytes, timeout_s: float) -> None:
        """Sends one frame, and waits until the other end has taken most of what was sent."""
        if self._over:
            raise ConnectionClosed(self._why())
        self.say(body)
        try:
            async with asyncio.timeout(timeout_s):
                await self._may_write.wait()
        except TimeoutError:
            raise ConnectionClosed("takes nothing any more") from None

    def close(self) -> None:
        """Closes after what was sent."""
        if self.transport is not None:
            self.transport.close()

    def abort(self) -> None:
        """Closes at once; when the connection is not open yet, as soon as it is."""
        self._unwanted = True
        if self.transport is not None:
            self.transport.abort()

    def hand_over(self, owner: asyncio.Protocol) -> bytes:
        """Gives the socket to its next owner, with what was read too far."""
        assert self.transport is not None
        self.transport.set_protocol(owner)
        self._hold(hold=False)
        return self._reader.take_rest()

    # ---- for the loop ----------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """The socket is open, TLS included."""
        self.transport = cast("asyncio.Transport", transport)
        peername = transport.get_extra_info("peername")
        if peername:
            self.peer = f"{peername[0].removeprefix('::ffff:')}:{peername[1]}"
        if self._unwanted:
            self.transport.abort()

    def data_received(self, data: bytes) -> None:
        """More of it; nobody asked yet means that the other end waits."""
        self._reader.add(data)
        if self._waiter is None or self._waiter.done():
            self._hold(hold=True)
        self._wake()

    def eof_received(self) -> None:
        """The other end says no more; the transport closes."""

    def connection_lost(self, exc: Exception | None) -> None:
        """The socket is gone; what was read before can still be received."""
        self._over = True
        self.error = exc
        self._may_write.set()
        self._wake()

    def pause_writing(self) -> None:
        """Enough is on its way."""
        self._may_write.clear()

    def resume_writing(self) -> None:
        """It went out."""
        self._may_write.set()

    def _wake(self) -> None:
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)

    def _hold(self, *, hold: bool) -> None:
        transport = self.transport
        if hold != self._held and transport is not None and not transport.is_closing():
            self._held = hold
            if hold:
                transport.pause_reading()
            else:
                transport.resume_reading()

    def _why(self) -> str:
        return f"the connection ended: {self.error}" if self.error else "the connection was closed"


def prepare(sock: socket.socket) -> None:
    """The options of every socket between members."""
    sock.setblocking(False)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, link_limits.STALL_TIMEOUT_MS)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, link_limits.KEEPALIVE_IDLE_S)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, link_limits.KEEPALIVE_INTERVAL_S)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, link_limits.KEEPALIVE_PROBES)


class DialFailed(Exception):
    """No connection. `refused`: nobody listens there, so the process is gone."""

    def __init__(self, text: str, *, refused: bool = False) -> None:
        super().__init__(text)
        self.refused = refused


def split_address(address: str) -> tuple[str, int]:
    """Host and port of `host:port` or `[::1]:port`. Raises ValueError."""
    host, separator, port = address.rpartition(":")
    host = host.removeprefix("[").removesuffix("]")
    if not separator or not host or not port.isascii() or not port.isdigit():
        raise ValueError(f"{address!r} is no address; it must be host:port")
    if not 1 <= int(port) <= 65535:
        raise ValueError(f"{address!r} has no port between 1 and 65535")
    return host, int(port)


async def dial(address: str, tls: PeerTls | None, attempt: int = 0) -> PeerConnection:
    """One connection, TLS included. Of several addresses of a name each attempt takes the next."""
    loop = asyncio.get_running_loop()
    try:
        host, port = split_address(address)
    except ValueError as error:
        raise DialFailed(str(error)) from error
    try:
        async with asyncio.timeout(link_limits.RESOLVE_TIMEOUT_S):
            places = await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError) as error:  # a timeout is an OSError too
        raise DialFailed(f"{host} has no address: {str(error) or 'no answer in time'}") from error
    if not places:
        raise DialFailed(f"{host} has no address")
    family, kind, protocol, _, place = places[attempt % len(places)]
    sock = socket.socket(family, kind, protocol)
    try:
        prepare(sock)
        async with asyncio.timeout(link_limits.CONNECT_TIMEOUT_S):
            await loop.sock_connect(sock, place)
        connection = await _open(sock, host, tls)
    except OSError as error:  # those of TLS are too
        sock.close()
        refused = error.errno == errno.ECONNREFUSED
        raise DialFailed(
            f"{address}: {str(error) or 'no answer in time'}", refused=refused
        ) from error
    except BaseException:
        sock.close()
        raise
    return connection


async def _open(sock: socket.socket, host: str, tls: PeerTls | None) -> PeerConnection:
    loop = asyncio.get_running_loop()
    connection = PeerConnection()
    if tls is None:
        await loop.create_connection(lambda: connection, sock=sock)
    else:
        await loop.create_connection(
            lambda: connection,
            sock=sock,
            ssl=tls.client(),
            server_hostname=host,
            ssl_handshake_timeout=link_limits.HANDSHAKE_TIMEOUT_S,
        )
    return connection


class Dialer:
    """Tries to link one member again and again, with growing pauses, while it is needed."""

    def __init__(
        self,
        attempt: Callable[[int], Awaitable[None]],
        uniform: Callable[[float, float], float],
    ) -> None:
        self._try = attempt
        self._uniform = uniform
        self._tries = 0
        self._attempts = 0
        self._needed = asyncio.Event()
        self._attempt: asyncio.Task[None] | None = None
        self._needed.set()
        self._task = asyncio.get_running_loop().create_task(self._run())

    def linked(self) -> None:
        """There is a link, made by this dialer or by the other side."""
        self._needed.clear()
        attempt = self._attempt
        if attempt is not None and attempt is not asyncio.current_task():
            attempt.cancel()

    def lost(self, lived_s: float) -> None:
        """There is none any more. One that was short counts as a failed attempt."""
        if lived_s >= link_limits.STABLE_AFTER_S:
            self._tries = 0
        self._needed.set()

    def stop(self) -> None:
        """For good."""
        self._task.cancel()
        if self._attempt is not None and self._attempt is not asyncio.current_task():
            self._attempt.cancel()

    def pause_s(self) -> float:
        """Before the next attempt: doubled each time, and at random up to half of it shorter, so
        that members that lost each other at once do not try in step.
        """
        if not self._tries:
            return 0.0
        pause = min(
            link_limits.BACKOFF_FIRST_S * 2.0 ** min(self._tries - 1, 16),
            link_limits.BACKOFF_LAST_S,
        )
        return pause * self._uniform(0.5, 1.0)

    async def _run(self) -> None:
        while True:
            await self._needed.wait()
            await asyncio.sleep(self.pause_s())
            if not self._needed.is_set():
                continue
            self._tries += 1
            self._attempts += 1
            loop = asyncio.get_running_loop()
            attempt = self._attempt = loop.create_task(self._attempt_once(self._attempts))
            await asyncio.wait({attempt})
            self._attempt = None

    async def _attempt_once(self, attempt: int) -> None:
        try:
            await self._try(attempt)
        except Exception as error:  # the top frame of a task: a bug must not end the trying
            log.critical("peer.dialer_error", exc_info=error)
