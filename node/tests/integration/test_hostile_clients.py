"""Tests that a misbehaving client affects only its own connection."""

import socket
import struct
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from harness.cluster import Node
from harness.frames import read_request_frame
from harness.polling import wait_until
from harness.raw_client import RawClient
from raftkeeper.protocol.wire import GET_DATA, buffer


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    """Yield a node with a small output buffer limit and a stall timeout of one second."""
    with Node(
        tmp_path, client_unsent_bytes_max=4 * 1024 * 1024, client_unsent_stall_ms=1000
    ) as node:
        yield node


@pytest.fixture
def witness(node: Node) -> Iterator[RawClient]:
    """Yield a well-behaved client, and check after the test that the misbehaving client did not affect it."""
    with RawClient(node.port) as client:
        client.handshake(timeout_ms=30_000)
        client.create("/witness", b"here")
        yield client
        assert client.get("/witness").data() == b"here"


@pytest.mark.usefixtures("witness")
@pytest.mark.parametrize(
    "data",
    [
        b"GET / HTTP/1.1\r\n\r\n",
        struct.pack(">i", 2**31 - 1),
        struct.pack(">i", -1),
        struct.pack(">i", 0),
        buffer(b"\xff" * 45),
        bytes(range(255, -1, -1)) * 64,
    ],
    ids=["http", "length of 2 GiB", "negative length", "empty", "no handshake", "noise"],
)
def test_invalid_handshake_closes_the_connection(node: Node, data: bytes) -> None:
    with RawClient(node.port) as hostile:
        hostile.sock.sendall(data)
        if data == buffer(b"\xff" * 45):
            hostile.sock.shutdown(socket.SHUT_WR)
        assert hostile.closed_by_server()


@pytest.mark.usefixtures("witness")
@pytest.mark.parametrize("length", [2**31 - 1, -5, 0x100000])
def test_invalid_frame_length_closes_the_connection(node: Node, length: int) -> None:
    with RawClient(node.port) as hostile:
        hostile.handshake()
        hostile.sock.sendall(struct.pack(">i", length) + b"x" * 100)
        assert hostile.closed_by_server()


def test_partial_frame_does_not_block_other_clients(node: Node, witness: RawClient) -> None:
    with RawClient(node.port) as slow:
        slow.handshake()
        request = read_request_frame(1, GET_DATA, "/witness")
        slow.sock.sendall(request[:7])
        for _ in range(3):
            assert witness.get("/witness").error == 0
        slow.sock.sendall(request[7:])
        assert slow.read_response().data() == b"here"


def test_client_that_never_reads_is_dropped_before_memory_use_grows(
    node: Node, witness: RawClient
) -> None:
    witness.create("/big", b"x" * 1_000_000)
    before = int(dict(read_monitor(node))["zk_resident_memory_bytes"])
    request = read_request_frame(1, GET_DATA, "/big")
    with RawClient(node.port) as greedy:
        greedy.handshake()
        greedy.sock.settimeout(2.0)  # The server may stop reading.
        try:
            greedy.sock.sendall(request * 5_000)
        except TimeoutError, ConnectionError:
            pass
        wait_until(lambda: bool(node.events("client.closed")))
        assert witness.get("/witness").error == 0
    assert "client.unsent_" in node.events("client.closed")[0]["reason"]
    (line, *_) = wait_until(lambda: node.events("client.limit_reached"))
    assert line["setting"] in node.events("client.closed")[0]["reason"]
    after = int(dict(read_monitor(node))["zk_resident_memory_bytes"])
    assert after - before < 100 * 1024 * 1024


@pytest.mark.usefixtures("witness")
def test_responses_are_not_lost_under_backpressure(node: Node) -> None:
    request = read_request_frame(7, GET_DATA, "/big")
    with RawClient(node.port) as client:
        client.handshake()
        client.create("/big", b"x" * 100_000)
        client.sock.sendall(request * 200)
        sizes = {len(client.read_response().data()) for _ in range(200)}
    assert sizes == {100_000}


def test_connections_above_the_per_address_limit_are_rejected(tmp_path: Path) -> None:
    with Node(tmp_path, client_connections_per_address_max=2) as node:
        first, second = RawClient(node.port).handshake(), RawClient(node.port).handshake()
        with RawClient(node.port) as third:
            assert third.closed_by_server()
        wait_until(lambda: bool(node.events("client.rejected")))
        second.sock.close()
        wait_until(lambda: session_of(node.port) != 0)
        first.sock.close()


def test_node_at_its_connection_limit_accepts_only_resumed_sessions(tmp_path: Path) -> None:
    limits = {"client_connections_max": 16, "client_connections_per_address_max": 0}
    with Node(tmp_path, **limits) as node, ExitStack() as stack:  # type: ignore[arg-type]
        assert node.metric("raftkeeper_connections_max") == 16
        assert 'connection_limit_info{source="setting"} 1.0' in node.http_get("/metrics")
        moving, *_ = [stack.enter_context(RawClient(node.port)).handshake() for _ in range(16)]
        assert session_of(node.port) == 0
        (rejection, *_) = wait_until(lambda: node.events("client.rejected"))
        assert "client.connections_max" in rejection["reason"]
        resumed = stack.enter_context(RawClient(node.port))
        resumed.handshake(session=moving.session, password=moving.password)
        assert resumed.session == moving.session
        assert resumed.exists("/").error == 0


def session_of(port: int) -> int:
    """Open a session and return its ID, or 0 if the connection was rejected."""
    try:
        with RawClient(port) as client:
            return client.handshake().session
    except EOFError, ConnectionError:
        return 0


def read_monitor(node: Node) -> list[tuple[str, str]]:
    pairs = [line.partition("\t") for line in node.four_letter("mntr").splitlines()]
    return [(name, value) for name, _, value in pairs]


def test_malformed_http_requests_do_not_fill_the_log(node: Node) -> None:
    count = 200
    for _ in range(count):
        with socket.create_connection(("127.0.0.1", node.http_port), 30) as sock:
            sock.sendall(b"GET / HTTP/1.1\r\n" + b"\1" * 4000 + b"\r\n\r\n")
            assert b" 400 " in sock.recv(100)
    assert node.terminate() == 0
    logged = node.events("http.bad_request")
    suppressed = sum(sum(line["counts"].values()) for line in node.events("log.suppressed"))
    assert 0 < suppressed == count - len(logged)
    assert max(len(str(line)) for line in logged) < 4000
