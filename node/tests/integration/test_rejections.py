"""Tests that the log, the timeline and the commands name the limit that a client has run into."""

import socket
import ssl
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

import pytest

from harness.cluster import Node
from harness.command import run_command
from harness.frames import read_request_frame
from harness.polling import wait_until
from harness.raw_client import RawClient, RawConnection
from raftkeeper.protocol import wire

MIB = 1 << 20


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    """Yield a node with low limits. Each test has its own cause, because a repetition is logged only later."""
    with Node(
        tmp_path_factory.mktemp("node"),
        tls=True,
        admin=True,
        client_unsent_bytes_max=MIB // 2,
        client_memory_bytes_max=4 * MIB,
        client_connections_per_address_max=20,
    ) as node:
        yield node


def logged(node: Node, cause: str) -> list[dict[str, Any]]:
    """Wait until the node has logged this cause of rejections, and return those lines."""
    return wait_until(lambda: [line for line in node.log_records() if line.get("cause") == cause])


def test_rejected_watches_are_logged_once_and_appear_in_the_timeline(node: Node) -> None:
    with RawClient(node.port).handshake() as client:
        paths = (f"/{number:01000}" for number in range(3000))
        requests = [read_request_frame(1, wire.EXISTS, path, watch=True) for path in paths]
        errors = []
        for request in requests:
            client.sock.sendall(request)
            errors.append(client.read_response().error)
    assert errors.count(wire.THROTTLED) > 100
    (line,) = logged(node, "watches")
    assert (line["event"], line["level"]) == ("client.limit_reached", "warning")
    assert (line["setting"], line["limit"]) == ("client.memory_bytes_max", 4 * MIB)
    endpoint = f"127.0.0.1:{node.admin_port}"
    shown = run_command("events", "--kind", "limit", "--json", "--endpoints", endpoint).stdout
    assert f"{line['reason']} (count {line['count']}, first from 127.0.0.1)" in shown


def test_commands_and_the_log_name_the_limit_on_a_list(node: Node) -> None:
    # The list must take several slices. Otherwise the node closes the connection instead of rejecting the read.
    with RawClient(node.port).handshake() as client:
        client.create("/wide")
        for first in range(0, 30_000, 1000):
            for number in range(first, first + 1000):
                client.send(wire.CREATE, wire.create_body(f"/wide/{number:040}", b"", 0))
            assert not any(client.read_response().error for _ in range(1000))
    explanation = wire.describe_list_error(wire.BAD_ARGUMENTS)
    for command in (("ls", "/wide"), ("find", "/"), ("du", "/"), ("shell", "-c", "ls /wide")):
        failed = run_command(*command, "--server", node.address, code=1)
        assert f"/wide: {explanation}" in failed.stderr
    (line,) = logged(node, "response_size")
    assert (line["setting"], line["limit"]) == ("client.unsent_bytes_max", MIB // 2)


def test_command_and_the_log_name_the_limit_on_a_request(node: Node) -> None:
    failed = run_command("set", "/", "-", "--server", node.address, stdin=bytes(2 * MIB), code=1)
    assert "client.frame_bytes_max" in failed.stderr
    (line,) = logged(node, "request_size")
    assert (line["setting"], line["limit"]) == ("client.frame_bytes_max", 0xFFFFF)


def test_limit_on_the_connections_of_an_address_is_logged(node: Node) -> None:
    with ExitStack() as stack, suppress(EOFError, ConnectionError):
        for _ in range(21):
            stack.enter_context(RawClient(node.port)).handshake()
    (line,) = logged(node, "connections_per_address")
    assert (line["setting"], line["limit"]) == ("client.connections_per_address_max", 20)


def test_tls_client_on_the_plaintext_port_is_named(node: Node) -> None:
    with socket.create_connection(("127.0.0.1", node.port)) as sock, pytest.raises(OSError):
        ssl.create_default_context().wrap_socket(sock, server_hostname="localhost")
    (line,) = logged(node, "tls_on_plaintext_port")
    assert (line["event"], line["address"]) == ("client.wrong_port", "127.0.0.1")


@pytest.mark.parametrize("data", [wire.connect_frame(10_000), b"ruok"], ids=["session", "ruok"])
def test_plaintext_client_on_the_tls_port_is_named(node: Node, data: bytes) -> None:
    def named() -> int:
        return sum("does not use TLS" in line["reason"] for line in node.events("client.rejected"))

    before = named()
    with RawConnection(node.tls_port) as connection:
        connection.sock.sendall(data)
        assert connection.closed_by_server()
    wait_until(lambda: named() > before)
    assert logged(node, "plaintext_on_tls_port")[0]["event"] == "client.wrong_port"


def test_another_protocol_is_not_reported_as_a_large_request(tmp_path: Path) -> None:
    with Node(tmp_path, client_connections_max=1, client_connections_per_address_max=0) as node:
        with RawConnection(node.port) as stray:
            stray.sock.sendall(b"GET / HTTP/1.1\r\n\r\n")
            assert stray.closed_by_server()
        with ExitStack() as stack, suppress(EOFError, ConnectionError):
            for _ in range(2):
                stack.enter_context(RawClient(node.port)).handshake()
        assert logged(node, "connections")[0]["setting"] == "client.connections_max"
        assert [line["cause"] for line in node.events("client.limit_reached")] == ["connections"]
