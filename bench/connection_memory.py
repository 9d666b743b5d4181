"""What memory an idle connection costs a node, plain and over TLS: `python bench/connection_memory.py`.

The sessions are opened over loopback, each pings once, and then they are silent. What the node's resident memory has
grown by is divided by their number. So the session itself and what a handshake leaves behind are in it. What the
kernel keeps for a socket is not.
"""

import argparse
import resource
import socket
import ssl
import sys
import tempfile
from pathlib import Path

import processes
from tests.integration.tls_nodes import TlsNode

from raftkeeper.client import wire

TIMEOUT_MS = 3_600_000
"""No session expires while others are still opened."""
DEADLINE_S = 60.0
TOGETHER = 100
"""Sessions that are opened at once."""
OWN_FILES = 300
"""File descriptors that either side needs beside the measured sockets."""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--connections", type=int, default=15_000)
    count: int = parser.parse_args().connections
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    if count + OWN_FILES > files_max:
        sys.exit(f"{count} connections need `ulimit -Hn` of {count + OWN_FILES}; it is {files_max}")
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    print(f"| {count:,} idle connections | before | with them | each |\n| --- | --- | --- | --- |")
    for title, is_tls in (("plain", False), ("TLS 1.3", True)):
        before, after = measure(count, is_tls=is_tls)
        each = (after - before) / count / 1024
        print(f"| {title} | {before >> 20} MiB | {after >> 20} MiB | {each:.1f} KiB |", flush=True)


def measure(count: int, *, is_tls: bool) -> tuple[int, int]:
    """Resident bytes of a new node, without and with its clients."""
    settings = {
        "session_max_timeout_ms": TIMEOUT_MS,
        "client_connections_max": count + OWN_FILES,
        "client_connections_per_address_max": 0,
    }
    with (
        tempfile.TemporaryDirectory(prefix="raftkeeper-") as directory,
        TlsNode(Path(directory), **settings) as node,
    ):
        port, context = (node.tls_port, node.context()) if is_tls else (node.port, None)
        # The first ones make the node load what every other one uses too.
        clients = open_sessions(port, context, TOGETHER)
        before = processes.resident_bytes(node.running.pid)
        for _ in range(count // TOGETHER):
            clients += open_sessions(port, context, TOGETHER)
        after = processes.resident_bytes(node.running.pid)
        for client in clients:
            client.close()
        return before, after


def open_sessions(port: int, context: ssl.SSLContext | None, count: int) -> list[socket.socket]:
    """Clients with sessions, each of which has pinged. They share the log's fsync."""
    clients = []
    for _ in range(count):
        client = socket.create_connection(("127.0.0.1", port), DEADLINE_S)
        if context is not None:
            client = context.wrap_socket(client, server_hostname="localhost")
        client.sendall(
            wire.connect_frame(TIMEOUT_MS) + wire.request_frame(wire.XID_PING, wire.PING)
        )
        clients.append(client)
    for client in clients:
        for _ in ("connected", "pong"):
            # Each frame comes whole: it is short, and has a TLS record of its own.
            length = int.from_bytes(client.recv(4))
            assert len(client.recv(length)) == length
    return clients


if __name__ == "__main__":
    main()
