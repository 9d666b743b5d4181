"""Tests for the handshake of the load generator's connections."""

import signal
import socket
import threading
import time

from harness.polling import TIMEOUT_S
from raftkeeper._engine import LoadConnection
from raftkeeper.bench.connections import _receive_frame
from raftkeeper.protocol.wire import buffer


def test_interrupted_read_is_retried() -> None:
    reader = threading.get_ident()

    def interrupt_and_respond() -> None:
        # Nothing shows when the read has begun, so repeat the signal.
        for _ in range(10):
            time.sleep(0.01)
            signal.pthread_kill(reader, signal.SIGCONT)
        server.sendall(buffer(b"response"))

    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(listener.getsockname()) as client,
        listener.accept()[0] as server,
    ):
        connection = LoadConnection(client.fileno(), None, "", TIMEOUT_S)
        previous = signal.signal(signal.SIGCONT, lambda *_: None)
        responder = threading.Thread(target=interrupt_and_respond)
        responder.start()
        try:
            assert _receive_frame(connection) == b"response"
        finally:
            responder.join()
            signal.signal(signal.SIGCONT, previous)
