"""A user-space TCP proxy that injects delay, bandwidth limits, resets, stalls and flipped bits, in either direction.

The proxy runs on the test's event loop, and needs neither root nor netem. Changes apply to both existing and new
connections. It cannot simulate packet loss; freeze one direction instead.
"""

import asyncio
import socket
import struct
import threading
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Self

from raftkeeper.protocol import wire

_CHUNK_BYTES = 64 * 1024
_CHUNKS_ON_THE_WAY = 256
"""The maximum number of chunks that the proxy reads ahead.

It limits the delayed data to 16 MiB for each direction of a connection.
"""
_RESPONSE_TIMEOUT_S = 60
_RESET_AT_CLOSE = struct.pack("ii", 1, 0)


type Chunks = "asyncio.Queue[tuple[float, bytes]]"
"""A queue of chunks with their delivery times. An empty chunk marks the end of the stream."""


@dataclass(slots=True)
class Direction:
    """The settings for one direction of all connections. They can be changed at any time."""

    delay_s: float = 0.0
    bytes_per_s: int = 0
    """The bandwidth limit in bytes per second. 0 means unlimited."""
    passed_bytes: int = 0
    flip_bit: int | None = None
    """The position of a bit to flip in the next data. It is reset when the bit has been flipped."""
    open: asyncio.Event = field(default_factory=asyncio.Event)
    """Set while this direction is forwarding. While it is clear, incoming data is buffered."""

    def __post_init__(self) -> None:
        self.open.set()

    def freeze(self) -> None:
        """Stop forwarding until `thaw` is called."""
        self.open.clear()

    def thaw(self) -> None:
        """Resume forwarding, starting with the buffered data."""
        self.open.set()


class TcpProxy:
    """A TCP proxy that forwards a loopback port to `target`, and can delay, freeze or reset the connections."""

    def __init__(self, target: tuple[str, int], port: int = 0) -> None:
        self.target = target
        self.port = port
        self.forward = Direction()
        """The direction from the connecting side to the target."""
        self.reverse = Direction()
        self.connections = 0
        """The total number of accepted connections."""
        self._listener: socket.socket | None = None
        self._accepting: asyncio.Task[None] | None = None
        self._carried: set[_Connection] = set()

    async def __aenter__(self) -> Self:
        self.listen()
        return self

    async def __aexit__(self, *_error: object) -> None:
        await self.close()

    @property
    def address(self) -> str:
        """The address to connect to."""
        return f"127.0.0.1:{self.port}"

    def listen(self) -> None:
        """Start or resume accepting connections."""
        listener = socket.socket()
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.setblocking(False)
        listener.bind(("127.0.0.1", self.port))
        listener.listen(64)
        self.port = listener.getsockname()[1]
        self._listener = listener
        self._accepting = asyncio.get_running_loop().create_task(self._accept(listener))

    def refuse(self) -> None:
        """Close the listening socket, so that new connections are refused."""
        if self._listener is not None and self._accepting is not None:
            # Cancel the accept task first. Once the listener is closed, a new socket may reuse its file descriptor,
            # and the task must not keep waiting on that descriptor.
            self._accepting.cancel()
            self._listener.close()
            self._listener = None

    def cut(self) -> None:
        """Reset all connections, as a crashing process does."""
        for connection in tuple(self._carried):
            connection.end(reset=True)
        self._carried.clear()

    def freeze(self) -> None:
        """Stop forwarding in both directions."""
        self.forward.freeze()
        self.reverse.freeze()

    def thaw(self) -> None:
        """Resume forwarding in both directions."""
        self.forward.thaw()
        self.reverse.thaw()

    def on_data(self, connection: object, way: Direction, data: bytes) -> None:
        """Do nothing. A subclass can record the data that a connection receives."""

    async def close(self) -> None:
        """Close the listener and all connections."""
        self.refuse()
        tasks = [task for connection in self._carried for task in connection.tasks]
        if self._accepting is not None:
            tasks.append(self._accepting)
        for connection in tuple(self._carried):
            connection.end(reset=False)
        self._carried.clear()
        if tasks:
            await asyncio.wait(tasks)

    async def _accept(self, listener: socket.socket) -> None:
        loop = asyncio.get_running_loop()
        while True:
            near, _ = await loop.sock_accept(listener)
            self.connections += 1
            connection = _Connection(near, socket.socket())
            self._carried.add(connection)
            connection.start(self._connect(connection))

    async def _connect(self, connection: _Connection) -> None:
        loop = asyncio.get_running_loop()
        try:
            await loop.sock_connect(connection.far, self.target)
        except OSError:
            self._end(connection, reset=True)
            return
        self._carry(connection)

    def _carry(self, connection: _Connection) -> None:
        for source, sink, way in (
            (connection.near, connection.far, self.forward),
            (connection.far, connection.near, self.reverse),
        ):
            chunks: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(_CHUNKS_ON_THE_WAY)
            connection.start(self._read(connection, chunks, source, way))
            connection.start(self._write(connection, chunks, sink, way))

    async def _read(
        self, connection: _Connection, chunks: Chunks, source: socket.socket, way: Direction
    ) -> None:
        """Read chunks ahead of their delivery time, so that a delay does not reduce throughput."""
        loop = asyncio.get_running_loop()
        data = b"first"
        while data:
            try:
                data = await loop.sock_recv(source, _CHUNK_BYTES)
            except OSError:
                self._end(connection, reset=True)
                return
            self.on_data(connection, way, data)
            await chunks.put((loop.time() + way.delay_s, data))

    async def _write(
        self, connection: _Connection, chunks: Chunks, sink: socket.socket, way: Direction
    ) -> None:
        loop = asyncio.get_running_loop()
        while True:
            due, data = await chunks.get()
            await asyncio.sleep(max(0.0, due - loop.time()))
            await way.open.wait()
            if not data:
                # One side closed the connection. Close both directions, since members never use
                # half-open connections.
                self._end(connection, reset=False)
                return
            if way.bytes_per_s:
                await asyncio.sleep(len(data) / way.bytes_per_s)
            if way.flip_bit is not None:
                data, way.flip_bit = with_flipped_bit(data, way.flip_bit), None
            try:
                await loop.sock_sendall(sink, data)
            except OSError:
                self._end(connection, reset=True)
                return
            way.passed_bytes += len(data)

    def _end(self, connection: _Connection, *, reset: bool) -> None:
        self._carried.discard(connection)
        connection.end(reset=reset)


class RequestProxy(TcpProxy):
    """A proxy for ZooKeeper's protocol that forwards one request at a time, and lets a test act around each.

    It does not support watches, because it expects exactly one response to each request.
    """

    def __init__(self, target: tuple[str, int]) -> None:
        super().__init__(target)
        self.intercept: Callable[[bytes, Callable[[], bytes]], bytes | None] = forward_request
        """Gets each request, and a function that has the server execute it. Returns the response, or None for a reset.

        It runs on the proxy's event loop, so no other request is in progress.
        """

    def _carry(self, connection: _Connection) -> None:
        connection.start(self._serve(connection))

    async def _serve(self, connection: _Connection) -> None:
        loop, received = asyncio.get_running_loop(), bytearray()
        connection.far.settimeout(_RESPONSE_TIMEOUT_S)
        with suppress(OSError):
            while data := await loop.sock_recv(connection.near, _CHUNK_BYTES):
                received += data
                for request in list(wire.take_frames(received)):
                    response = self.intercept(request, partial(_exchange, connection.far, request))
                    if response is None:
                        raise ConnectionResetError
                    await loop.sock_sendall(connection.near, wire.buffer(response))
        self._end(connection, reset=True)


def forward_request(_request: bytes, execute: Callable[[], bytes]) -> bytes:
    return execute()


def _exchange(server: socket.socket, request: bytes) -> bytes:
    server.sendall(wire.buffer(request))
    received = bytearray()
    while data := server.recv(_CHUNK_BYTES):
        received += data
        for response in wire.take_frames(received):
            return response
    raise ConnectionResetError


@contextmanager
def in_thread[P: TcpProxy](proxy: P) -> Iterator[P]:
    """Run a proxy on an event loop of its own, for a test that blocks."""
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    try:
        yield asyncio.run_coroutine_threadsafe(proxy.__aenter__(), loop).result()
    finally:
        asyncio.run_coroutine_threadsafe(proxy.close(), loop).result()
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


def with_flipped_bit(data: bytes, bit: int) -> bytes:
    """Return `data` with one bit flipped. Bit 0 is the lowest bit of the first byte."""
    flipped = bytearray(data)
    flipped[bit // 8] ^= 1 << bit % 8
    return bytes(flipped)


class _Connection:
    """A proxied connection: two sockets and the tasks that forward its data."""

    def __init__(self, near: socket.socket, far: socket.socket) -> None:
        self.near = near
        self.far = far
        self.tasks: set[asyncio.Task[None]] = set()
        for sock in (near, far):
            sock.setblocking(False)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def start(self, body: Coroutine[object, object, None]) -> None:
        self.tasks.add(asyncio.get_running_loop().create_task(body))

    def end(self, *, reset: bool) -> None:
        """Close the connection. Tasks are canceled first, because the sockets' descriptors may be reused."""
        for task in self.tasks:
            if task is not asyncio.current_task():
                task.cancel()
        loop = asyncio.get_running_loop()
        for sock in (self.near, self.far):
            # A canceled task stops polling its socket only later, when another one may have the same descriptor.
            if sock.fileno() >= 0:
                loop.remove_reader(sock)
                loop.remove_writer(sock)
            if reset:
                with suppress(OSError):
                    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_AT_CLOSE)
            sock.close()
