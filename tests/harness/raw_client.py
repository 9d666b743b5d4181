"""A blocking socket client that sends exactly the bytes a test asks for, including malformed ones.

It has no background thread, sends no pings and never reconnects.
"""

import socket
from typing import Self

from raftkeeper.protocol import wire
from raftkeeper.protocol.wire import Response

FRAME_BYTES_MAX = 1 << 30


class RawConnection:
    """A TCP connection that reads length-prefixed frames."""

    def __init__(self, port: int, timeout_s: float = 60.0, host: str = "127.0.0.1") -> None:
        self.sock = socket.create_connection((host, port), timeout_s)
        self._received = bytearray()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the socket without ending the session."""
        self.sock.close()

    def read_frame(self) -> bytes:
        """Return the payload of the next frame. Raises EOFError if the server closed the connection."""
        length = int.from_bytes(self._read(4), "big", signed=True)
        if not 0 <= length <= FRAME_BYTES_MAX:
            raise ValueError(f"the server sent an invalid frame length: {length}")
        return self._read(length)

    def closed_by_server(self) -> bool:
        """Discard incoming data, and return whether the server closed the connection before the timeout."""
        try:
            while self.sock.recv(65536):
                pass
        except ConnectionResetError:
            return True
        except TimeoutError:
            return False
        return True

    def _read(self, length: int) -> bytes:
        while len(self._received) < length:
            chunk = self.sock.recv(65536)
            if not chunk:
                raise EOFError("the server closed the connection")
            self._received += chunk
        data = bytes(self._received[:length])
        del self._received[:length]
        return data


class RawClient(RawConnection):
    """A blocking ZooKeeper client that adds helpers for well-formed requests to `RawConnection`."""

    session = 0
    password = wire.NO_PASSWORD
    timeout_ms = 0
    _xid = 0

    def handshake(
        self,
        timeout_ms: int = 10_000,
        session: int = 0,
        password: bytes = wire.NO_PASSWORD,
        last_zxid: int = 0,
    ) -> Self:
        """Open a new session or resume `session`. Afterwards, `timeout_ms` is 0 if the session has expired."""
        self.sock.sendall(wire.connect_frame(timeout_ms, session, password, last_zxid))
        self.timeout_ms, self.session, self.password = wire.parse_connect_response(
            self.read_frame()
        )
        return self

    def send(self, op: int, body: bytes) -> int:
        """Send a request without waiting for the response, and return its xid."""
        self._xid += 1
        self.sock.sendall(wire.request_frame(self._xid, op, body))
        return self._xid

    def read_response(self) -> Response:
        """Return the next response or watch event."""
        return wire.parse_response(self.read_frame())

    def call(self, op: int, body: bytes) -> Response:
        """Send a request and return its response, skipping watch events."""
        xid = self.send(op, body)
        while (response := self.read_response()).xid != xid:
            assert response.xid == wire.XID_EVENT, f"got xid {response.xid}, expected {xid}"
        return response

    def create(self, path: str, data: bytes = b"", flags: int = wire.PERSISTENT) -> Response:
        """Send a create request and return its response."""
        return self.call(wire.CREATE, wire.create_body(path, data, flags))

    def get(self, path: str) -> Response:
        """Send a getData request and return its response."""
        return self.call(wire.GET_DATA, wire.read_body(path))

    def set(self, path: str, data: bytes) -> Response:
        """Send a setData request and return its response."""
        return self.call(wire.SET_DATA, wire.set_body(path, data))

    def exists(self, path: str) -> Response:
        """Send an exists request and return its response."""
        return self.call(wire.EXISTS, wire.read_body(path))
