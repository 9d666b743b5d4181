"""Tests that clients that read slowly keep their sessions and use a bounded amount of server memory."""

import contextlib
import socket
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.integration.test_hostile_clients import read_monitor

from harness.cluster import Node
from harness.frames import read_request_frame
from harness.raw_client import RawClient
from raftkeeper.protocol.wire import (
    EPHEMERAL,
    GET_DATA,
    PING,
    SET_DATA,
    XID_PING,
    request_frame,
    set_body,
)

pytestmark = pytest.mark.slow

MIB = 1024 * 1024
PING_EVERY_S = 0.5


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    with Node(tmp_path, tls=True, session_min_timeout_ms=2000) as node:
        yield node


@pytest.fixture
def witness(node: Node) -> Iterator[RawClient]:
    """Yield a well-behaved client that has created a 1 MB znode."""
    with RawClient(node.port) as client:
        client.handshake(timeout_ms=30_000)
        client.create("/big", b"x" * 1_000_000)
        yield client


def resident_bytes(node: Node) -> int:
    return int(dict(read_monitor(node))["zk_resident_memory_bytes"])


def read_slowly(sock: socket.socket, rate: float, seconds: float) -> int:
    """Read and discard about `rate` bytes per second while pinging, and return the number of bytes read."""
    begin, pinged, taken = time.monotonic(), 0.0, 0
    while (passed := time.monotonic() - begin) < seconds:
        if passed - pinged > PING_EVERY_S:
            pinged = passed
            sock.sendall(request_frame(XID_PING, PING))
        if (due := int(passed * rate) - taken) > 0:
            taken += len(sock.recv(min(due, 65536)))
        else:
            time.sleep(0.01)
    return taken


@pytest.mark.parametrize(("rate", "secure"), [(4e6, False), (5e4, False), (5e4, True)])
def test_slow_reader_keeps_its_session(
    node: Node, witness: RawClient, rate: float, secure: bool
) -> None:
    """A slow reader pings on time, but the pings wait behind its backlog. The session must not expire."""
    with contextlib.ExitStack() as stack:
        slow = stack.enter_context(RawClient(node.tls_port if secure else node.port))
        if secure:
            slow.sock = node.authority.client_context().wrap_socket(
                slow.sock, server_hostname="localhost"
            )
            stack.enter_context(slow.sock)
        slow.handshake(timeout_ms=2000)
        assert slow.create("/alive", flags=EPHEMERAL).error == 0
        slow.sock.sendall(read_request_frame(7, GET_DATA, "/big") * 200)
        assert read_slowly(slow.sock, rate, seconds=4.0) > 0
        assert witness.exists("/alive").error == 0


def test_reads_queued_behind_a_write_use_bounded_memory(node: Node, witness: RawClient) -> None:
    before = resident_bytes(node)
    count, data = 300, b"y" * 1_000_000
    greedy = [RawClient(node.port).handshake() for _ in range(2)]
    with contextlib.ExitStack() as stack:
        for client in greedy:
            stack.enter_context(client)
            write = request_frame(1, SET_DATA, set_body("/big", data))
            client.sock.sendall(write + read_request_frame(2, GET_DATA, "/big") * count)
        for client in greedy:
            assert client.read_response().xid == 1
            assert witness.get("/witness").xid > 0
        assert resident_bytes(node) - before < 50 * MIB
        for client in greedy:
            assert {client.read_response().data() for _ in range(count)} == {data}
