"""Dialing, and request-response connections between members.

Handshakes, discovery and snapshot transfers use `PeerConnection`, which reads only on demand and
applies a deadline to every wait. After the handshake, a `link` can take over the socket.
"""

import asyncio
import errno
import socket
from collections.abc import Awaitable, Callable, Sequence
from typing import cast

from aiohappyeyeballs import AddrInfoType, start_connection

from raftkeeper._engine import FrameReader, frame_body
from raftkeeper.protocol.addresses import (
    NEXT_ADDRESS_DELAY_S,
    format_address,
    host_of,
)
from raftkeeper.server.logs.logger import get_logger
from raftkeeper.server.peers import link_limits
from raftkeeper.server.ports.tls import PeerTls

log = get_logger(__name__)


class ConnectionClosed(Exception):
    """The peer disconnected, timed out or violated the protocol."""


class PeerConnection(asyncio.Protocol):
    """A connection to a peer that sends and receives whole frames, for handshakes and snapshot transfers.

    Only one task at a time may call `receive` or `send`.
    """

    def __init__(self) -> None:
        self.transport: asyncio.Transport | None = None
        self.peer = "unknown"
        self.error: Exception | None = None
        self._reader = FrameReader(link_limits.HELLO_BYTES_MAX)
        self._waiter: asyncio.Future[None] | None = None
        self._closed = False
        self._reading_paused = False
        self._aborted = False
        self._may_write = asyncio.Event()
        self._may_write.set()

    # Methods called by the task that owns the connection

    async def receive(self, bytes_max: int, timeout_s: float) -> bytes:
        """Return the body of the next frame, or raise ConnectionClosed."""
        self._reader.bytes_max = bytes_max
        try:
            async with asyncio.timeout(timeout_s):
                while (body := self._reader.next_body()) is None:
                    if self._closed:
                        raise ConnectionClosed(self._close_reason())
                    self._set_paused(paused=False)
                    self._waiter = asyncio.get_running_loop().create_future()
                    await self._waiter
        except TimeoutError:
            raise ConnectionClosed("timed out waiting for the peer") from None
        except ValueError as error:
            raise ConnectionClosed(str(error)) from error
        return body

    def write(self, body: bytes) -> None:
        """Send a frame without waiting for the buffer to drain."""
        if self.transport is not None and not self.transport.is_closing():
            self.transport.write(frame_body(body))

    async def send(self, body: bytes, timeout_s: float) -> None:
        """Send a frame and wait for the write buffer to drain, or raise ConnectionClosed."""
        if self._closed:
            raise ConnectionClosed(self._close_reason())
        self.write(body)
        try:
            async with asyncio.timeout(timeout_s):
                await self._may_write.wait()
        except TimeoutError:
            raise ConnectionClosed("timed out writing to the peer") from None

    def close(self) -> None:
        """Close the connection after flushing buffered data."""
        if self.transport is not None:
            self.transport.close()

    def abort(self) -> None:
        """Close the connection without flushing. If it is still connecting, close it as soon as it opens."""
        self._aborted = True
        if self.transport is not None:
            self.transport.abort()

    def hand_over(self, owner: asyncio.Protocol) -> bytes:
        """Transfer the socket to another protocol, and return any bytes that were read ahead."""
        assert self.transport is not None
        self.transport.set_protocol(owner)
        self._set_paused(paused=False)
        return self._reader.take_rest()

    # Implementation of asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)
        peername = transport.get_extra_info("peername")
        if peername:
            self.peer = format_address(peername[0].removeprefix("::ffff:"), peername[1])
        if self._aborted:
            self.transport.abort()

    def data_received(self, data: bytes) -> None:
        """Buffer the data, and pause reading unless a task is waiting for it."""
        self._reader.add(data)
        if self._waiter is None or self._waiter.done():
            self._set_paused(paused=True)
        self._wake()

    def eof_received(self) -> None:
        """Let the transport close when the peer does."""

    def connection_lost(self, exc: Exception | None) -> None:
        """Wake any waiting task. Frames that are already buffered can still be received."""
        self._closed = True
        self.error = exc
        self._may_write.set()
        self._wake()

    def pause_writing(self) -> None:
        self._may_write.clear()

    def resume_writing(self) -> None:
        self._may_write.set()

    def _wake(self) -> None:
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)

    def _set_paused(self, *, paused: bool) -> None:
        transport = self.transport
        if paused != self._reading_paused and transport is not None and not transport.is_closing():
            self._reading_paused = paused
            if paused:
                transport.pause_reading()
            else:
                transport.resume_reading()

    def _close_reason(self) -> str:
        return (
            f"the connection was lost: {self.error}" if self.error else "the connection was closed"
        )


def prepare(sock: socket.socket) -> None:
    """Set the socket options used for all peer connections."""
    sock.setblocking(False)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in (
        ("TCP_USER_TIMEOUT", link_limits.STALL_TIMEOUT_MS),  # Linux only
        ("TCP_KEEPIDLE", link_limits.KEEPALIVE_IDLE_S),
        ("TCP_KEEPALIVE", link_limits.KEEPALIVE_IDLE_S),  # the name of TCP_KEEPIDLE on macOS
        ("TCP_KEEPINTVL", link_limits.KEEPALIVE_INTERVAL_S),
        ("TCP_KEEPCNT", link_limits.KEEPALIVE_PROBES),
    ):
        if hasattr(socket, name):
            sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


class DialFailed(Exception):
    """A connection attempt failed.

    `refused` is true if nothing is listening on the peer's port, which means that its process is down.
    """

    def __init__(self, text: str, *, refused: bool = False) -> None:
        super().__init__(text)
        self.refused = refused


class NameNotResolved(DialFailed):
    """A connection attempt failed because the peer's host name did not resolve."""


OpenSocket = Callable[[int, int, int], socket.socket]
"""A function that creates a socket, given its family, type and protocol."""


async def dial_peer(
    address: str,
    addresses: Sequence[AddrInfoType],
    attempt: int,
    *,
    tls: PeerTls | None,
    open_socket: OpenSocket,
) -> PeerConnection:
    """Open a connection to the first of `addresses` that accepts it, or raise DialFailed.

    They are the socket addresses of the host:port `address`, and are tried in parallel, as in RFC 8305. Each
    `attempt` starts with a different one, in case the first belongs to a process that accepts connections but fails
    the handshake.
    """

    def open_prepared(info: AddrInfoType) -> socket.socket:
        sock = open_socket(*info[:3])
        prepare(sock)
        return sock

    first = attempt % len(addresses)
    try:
        async with asyncio.timeout(link_limits.CONNECT_TIMEOUT_S):
            sock = await start_connection(
                [*addresses[first:], *addresses[:first]],
                happy_eyeballs_delay=NEXT_ADDRESS_DELAY_S,
                socket_factory=open_prepared,
            )
        connection = PeerConnection()
        try:
            await _open(connection, sock, host_of(address), tls)
            return connection
        except BaseException:
            # If the dial is canceled as the TLS handshake ends, uvloop closes only the TCP transport. Its TLS layer
            # would then write to that, and log a fatal error.
            connection.abort()
            sock.close()
            raise
    except OSError as error:  # includes TLS errors
        # The error has this code only if every IP address refused the connection.
        refused = error.errno == errno.ECONNREFUSED
        raise DialFailed(f"{address}: {str(error) or 'timed out'}", refused=refused) from error


async def _open(
    connection: PeerConnection, sock: socket.socket, host: str, tls: PeerTls | None
) -> None:
    loop = asyncio.get_running_loop()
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


class Dialer:
    """Redials one member with exponential backoff while it has no link."""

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
        """Stop dialing, because either side has established a link."""
        self._needed.clear()
        attempt = self._attempt
        if attempt is not None and attempt is not asyncio.current_task():
            attempt.cancel()

    def lost(self, lived_s: float) -> None:
        """Resume dialing. The backoff is reset only if the link was stable."""
        if lived_s >= link_limits.STABLE_AFTER_S:
            self._tries = 0
        self._needed.set()

    def stop(self) -> None:
        """Stop dialing permanently."""
        self._task.cancel()
        if self._attempt is not None and self._attempt is not asyncio.current_task():
            self._attempt.cancel()

    def pause_s(self) -> float:
        """Return the delay before the next attempt: exponential backoff with up to 50% jitter."""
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
        except Exception as error:  # an unexpected error must not stop the retries
            log.critical("peer.dialer_error", exc_info=error)
