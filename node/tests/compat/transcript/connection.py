"""A TCP connection that exchanges length-prefixed frames without decoding them.

Every wait has a deadline. A closed connection is returned as `None` rather than raised, because
disconnects are part of the compared behavior.
"""

from __future__ import annotations

import socket
import struct

REPLY_DEADLINE_S = 10.0

FRAME_BYTES_MAX = 64 * 1024 * 1024
"""Larger than any response in the tests. A longer frame indicates a corrupt stream."""


class ReceiveTimeoutError(Exception):
    """No frame arrived before the deadline."""


class Connection:
    """A client socket. `receive` returns a frame's payload, or None once the server has closed the connection."""

    def __init__(self, host: str, port: int) -> None:
        self._socket = socket.create_connection((host, port), timeout=REPLY_DEADLINE_S)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._received = bytearray()

    def send_frame(self, payload: bytes) -> bool:
        """Send a frame. Return False if the server has closed the connection."""
        return self.send_bytes(struct.pack(">i", len(payload)) + payload)

    def send_bytes(self, data: bytes) -> bool:
        try:
            self._socket.sendall(data)
        except OSError:
            return False
        return True

    def receive(self, deadline_s: float = REPLY_DEADLINE_S) -> bytes | None:
        head = self._read(4, deadline_s)
        if head is None:
            return None
        (length,) = struct.unpack(">i", head)
        if not 0 <= length <= FRAME_BYTES_MAX:
            raise ValueError(f"the server sent a frame of length {length}")
        return self._read(length, deadline_s)

    def silent_for(self, seconds: float) -> bool:
        """Return whether the connection stays open and receives nothing for `seconds`."""
        try:
            self._received += self._recv(seconds)
        except ReceiveTimeoutError:
            return True
        return False

    def close(self) -> None:
        self._socket.close()

    def _read(self, count: int, deadline_s: float) -> bytes | None:
        while len(self._received) < count:
            chunk = self._recv(deadline_s)
            if not chunk:
                return None
            self._received += chunk
        data = bytes(self._received[:count])
        del self._received[:count]
        return data

    def _recv(self, deadline_s: float) -> bytes:
        self._socket.settimeout(deadline_s)
        try:
            return self._socket.recv(65_536)
        except TimeoutError as error:
            raise ReceiveTimeoutError from error
        except OSError:
            return b""
