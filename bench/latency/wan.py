"""A TCP proxy that delays the traffic between members, and needs neither root nor netem.

`harness.tcp_proxy` is unsuitable here because it wakes up for every message. Under load, it takes CPU time from the
servers and penalizes the system that sends more messages. This proxy wakes up once per millisecond, whatever the
message rate.
"""

from __future__ import annotations

import selectors
import socket
import threading
import time
from collections import deque
from contextlib import suppress
from typing import Self

from harness.cluster.lifetime import Lifetime
from harness.cluster.ports import HOST, free_port

TICK_S = 0.001
READ_BYTES = 1 << 18
QUEUED_CHUNKS_MAX = 1024
"""The maximum number of chunks queued in each direction of a connection.

At one chunk per tick, this is enough for a one-way delay of one second.
"""
CONNECT_DEADLINE_S = 1.0


class _Stream:
    """One direction of a proxied connection."""

    def __init__(self, source: socket.socket, sink: socket.socket) -> None:
        self.source = source
        self.sink = sink
        self.chunks: deque[tuple[float, bytes]] = deque()
        """The data with its delivery time. An empty chunk marks the end of the stream."""

    def receive(self, due: float) -> bool:
        """Queue the available data for delivery at `due`. Return False at the end of the stream."""
        if len(self.chunks) >= QUEUED_CHUNKS_MAX:
            return True
        try:
            data = self.source.recv(READ_BYTES)
        except OSError:
            data = b""
        self.chunks.append((due, data))
        return bool(data)

    def deliver(self, now: float) -> bool:
        """Send the data that is due. Return False if the connection has ended."""
        while self.chunks and self.chunks[0][0] <= now:
            due, data = self.chunks.popleft()
            if not data:
                return False
            try:
                sent = self.sink.send(data)
            except BlockingIOError:
                sent = 0
            except OSError:
                return False
            if sent < len(data):
                self.chunks.appendleft((due, data[sent:]))
                break
        return True


class WanProxy(Lifetime):
    """Forwards loopback ports in a background thread, and delays each direction by half of `rtt_ms`."""

    def __init__(self) -> None:
        self.rtt_ms = 0
        """The round-trip time, which can be changed at any time."""
        self._selector = selectors.DefaultSelector()
        self._listeners: list[socket.socket] = []
        self._accepted: list[tuple[socket.socket, int, float]] = []
        """Connections that are not forwarded yet, with their target port and deadline."""
        self._connections: list[tuple[_Stream, _Stream]] = []
        self._closing = False
        self._thread = threading.Thread(target=self._run, name="wan-proxy", daemon=True)

    def forward(self, target_port: int) -> int:
        """Open a port that forwards to `target_port`, and return it. Call this before `start`."""
        port = free_port()
        listener = socket.create_server((HOST, port))
        self._listeners.append(listener)
        self._selector.register(listener, selectors.EVENT_READ, target_port)
        return port

    def start(self) -> Self:
        self._thread.start()
        return self

    def close(self) -> None:
        self._closing = True
        if self._thread.is_alive():
            self._thread.join()
        for connection in tuple(self._connections):
            self._disconnect(connection)
        for sock in (*self._listeners, *(sock for sock, _, _ in self._accepted)):
            sock.close()
        self._selector.close()

    def _run(self) -> None:
        while not self._closing:
            time.sleep(TICK_S)
            now = time.monotonic()
            # Delay the data by half the round-trip time. Polling already adds one tick on average (half before the
            # data is read and half before it is sent), so subtract that tick.
            due = now + self.rtt_ms / 2000 - TICK_S
            for key, _ in self._selector.select(0):
                assert isinstance(key.fileobj, socket.socket)
                if not isinstance(key.data, _Stream):
                    sock, _ = key.fileobj.accept()
                    self._accepted.append((sock, key.data, now + CONNECT_DEADLINE_S))
                elif not key.data.receive(due):
                    self._selector.unregister(key.fileobj)
            self._connect_accepted(now)
            for connection in tuple(self._connections):
                if not all(stream.deliver(now) for stream in connection):
                    self._disconnect(connection)

    def _connect_accepted(self, now: float) -> None:
        accepted, self._accepted = self._accepted, []
        for near, port, deadline in accepted:
            try:
                far = socket.create_connection((HOST, port), CONNECT_DEADLINE_S)
            except OSError:
                # A ZooKeeper follower may connect to the proxy before the leader has opened its port. Keep retrying
                # until the deadline.
                if now < deadline:
                    self._accepted.append((near, port, deadline))
                else:
                    near.close()
                continue
            connection = (_Stream(near, far), _Stream(far, near))
            self._connections.append(connection)
            for stream in connection:
                stream.source.setblocking(False)
                stream.source.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                self._selector.register(stream.source, selectors.EVENT_READ, stream)

    def _disconnect(self, connection: tuple[_Stream, _Stream]) -> None:
        self._connections.remove(connection)
        for stream in connection:
            with suppress(KeyError):  # A stream that has ended is already unregistered.
                self._selector.unregister(stream.source)
            stream.source.close()
