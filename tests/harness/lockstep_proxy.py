"""A proxy that forwards one ZooKeeper request at a time, so that a test can look at the tree between any two."""

import socket
import socketserver
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from io import BufferedIOBase

from harness.cluster.ports import HOST

TIMEOUT_S = 100.0


@contextmanager
def lockstep_proxy(port: int, on_answered: Callable[[bytes], None]) -> Iterator[str]:
    """Yield an address that leads to `port`. Clients must set no watches.

    `on_answered` gets each request after the handshake, without its length, before the client gets the response. If it
    raises an exception, that is raised when the block ends.
    """
    errors: list[Exception] = []

    class Handler(socketserver.StreamRequestHandler):
        disable_nagle_algorithm = True
        timeout = TIMEOUT_S

        def handle(self) -> None:
            with (
                suppress(OSError),
                socket.create_connection((HOST, port), TIMEOUT_S) as server,
                server.makefile("rb") as responses,
            ):
                has_session = False
                while request := _read_frame(self.rfile):
                    server.sendall(request)
                    if not (response := _read_frame(responses)):
                        return
                    try:
                        if has_session:
                            on_answered(request[4:])
                    except Exception as error:
                        errors.append(error)
                    has_session = True
                    self.wfile.write(response)

    with socketserver.ThreadingTCPServer((HOST, 0), Handler) as proxy:
        threading.Thread(target=proxy.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield f"{HOST}:{proxy.server_address[1]}"
        finally:
            proxy.shutdown()
    if errors:
        raise errors[0]


def _read_frame(stream: BufferedIOBase) -> bytes:
    length = stream.read(4)
    return length + stream.read(int.from_bytes(length))
