"""Tests of what `raftkeeper events` says about rejected clients, health checks and expired sessions."""

import socket
import ssl
import struct
from collections.abc import Iterator
from contextlib import suppress
from datetime import timedelta
from pathlib import Path

import pytest

from harness.cluster import Node
from harness.cluster.certificates import CertificateAuthority
from harness.command import run_command
from harness.polling import wait_until
from harness.raw_client import RawClient, RawConnection
from raftkeeper.client.probes import ProbeError, send_command
from raftkeeper.protocol import wire


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    with Node(
        tmp_path, tls=True, admin=True, client_tls_client_auth="need", session_min_timeout_ms=500
    ) as node:
        yield node


def events(node: Node, *flags: str) -> str:
    output = run_command("events", *flags, "--endpoints", f"127.0.0.1:{node.admin_port}").stdout
    return " ".join(output.split())


def ask(node: Node, context: ssl.SSLContext) -> None:
    with suppress(ProbeError):
        send_command(f"127.0.0.1:{node.tls_port}", "ruok", 30, context)


def test_failed_authentication_is_described_in_plain_words(node: Node, tmp_path: Path) -> None:
    expired = node.authority.issue("old", tmp_path / "old.pem", validity=timedelta(days=-1))
    untrusted = CertificateAuthority(tmp_path / "other").issue("other", tmp_path / "other.pem")
    for certificate in (None, expired, expired, untrusted):
        ask(node, node.authority.client_context(certificate))
    with RawClient(node.port).handshake() as client:
        client.sock.sendall(wire.auth_frame("unknown", "hunter2"))
        assert client.read_response().error == wire.AUTH_FAILED
    wait_until(lambda: len(node.events("client.rejected")) == 4)
    wait_until(lambda: node.events("client.auth_failed"))
    shown = events(node)
    assert "the client sent no certificate" in shown
    assert "certificate or its CA has expired (count 2, first from 127.0.0.1)" in shown
    assert "is not signed by a CA in client.tls_ca" in shown
    assert "its scheme is unknown" in shown
    assert "hunter2" not in shown


def test_tcp_health_check_logs_nothing(node: Node) -> None:
    before = len(node.log_records())
    for port in (node.port, node.tls_port, node.admin_port, node.http_port):
        for resets in (False, True):
            with socket.create_connection(("127.0.0.1", port)) as sock:
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", resets, 0))
    # The warning about a real failure shows that the log is up to date.
    ask(node, node.authority.client_context())
    wait_until(lambda: "no certificate" in str(node.events("client.rejected")))
    assert len([one for one in node.log_records()[before:] if one["level"] == "warning"]) == 1
    assert node.metric("unsuccessful_handshake") == 1


def test_expiries_are_folded_and_a_cut_list_says_so(node: Node) -> None:
    for _ in range(60):
        with RawConnection(node.port) as connection:
            connection.sock.sendall(wire.connect_frame(500))
            connection.sock.recv(1)
    wait_until(lambda: "60 sessions expired" in events(node))
    shown = events(node)
    assert "started version" in shown
    assert "left out" not in shown
    shown = events(node, "--kind", "session")
    assert shown.count("expired") == 50
    assert "left out" in shown
