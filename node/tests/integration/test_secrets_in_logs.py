"""Sends a canary secret in every position of a request to every listener, and searches the logs for it."""

import base64
import socket
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

import pytest

from harness.cluster.node import TOKEN
from harness.cluster.ports import free_port
from harness.console import NodeWithConsole
from harness.polling import wait_until
from harness.raw_client import RawClient
from raftkeeper.protocol import wire

pytestmark = pytest.mark.slow

CANARY = b"c4n4rys3cr3t"
PASSWORD = base64.b64encode(b"ann:" + CANARY)


def http_requests(port: int) -> list[bytes]:
    head = f"HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\nAuthorization: Bearer {TOKEN}\r\n".encode()
    form = f"Origin: http://127.0.0.1:{port}\r\nContent-Type: application/x-www-form-urlencoded"
    return [
        b"GET /v1/sessions/0x1?a=b %bZnode-Auth: digest %b\r\nCookie: a=b\r\n\r\n"
        % (head, PASSWORD),
        b"GET /v1/znode %bZnode-Auth: digest %b\r\n\r\n" % (head, PASSWORD),
        b'PUT /v1/log-level %bTransfer-Encoding: chunked\r\n\r\n7\r\n{"a":1}\r\n0\r\n\r\n' % head,
        b"POST /login %b%b\r\nContent-Length: 19\r\n\r\ntoken=a" % (head, form.encode()),
    ]


def mutations(request: bytes, separators: Sequence[bytes]) -> Iterator[bytes]:
    for at in range(len(request) + 1):
        for separator in separators:
            yield request[:at] + separator + CANARY + request[at:]


def send(port: int, data: bytes) -> None:
    """Send bytes, and wait until the server has answered them or closed the connection."""
    with socket.create_connection(("127.0.0.1", port), 60) as sock, suppress(ConnectionError):
        sock.sendall(data)
        with suppress(OSError):
            sock.shutdown(socket.SHUT_WR)
        sock.settimeout(0.02)  # an incomplete request is never answered
        with suppress(TimeoutError):
            sock.recv(1)


def test_no_listener_logs_a_secret(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    # Lift the log's rate limit in the node and in its console, or it would hide most lines.
    (tmp_path / "sitecustomize.py").write_text(
        "from raftkeeper.server.basics import limits\nlimits.LOG_BURST_LINES = 10**9\n"
    )
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    (users := tmp_path / "users").write_text("ann:password\n")
    console, peer, audit = free_port(), free_port(), tmp_path / "audit.log"
    with NodeWithConsole(
        tmp_path / "node",
        admin=True,
        log_level="debug",
        log_audit_file=audit,
        auth_sasl_users_file=users,
        console_port=console,
        ensemble_members=f"1=127.0.0.1:{peer}",
        ensemble_member=1,
        ensemble_bootstrap="true",
        peer_port=peer,
    ) as node:
        wait_until(lambda: "Console:" in node.log_path.read_text(), "the console listens")
        for port in (node.admin_port, node.http_port, console):
            for request in http_requests(port):
                for data in mutations(request, (b"", b"\n", b"\r")):
                    send(port, data)
        colonless = http_requests(node.admin_port)[1].replace(PASSWORD, base64.b64encode(CANARY))
        send(node.admin_port, colonless.replace(b"/v1/znode ", b"/v1/znode?path=/ "))

        sasl = wire.request_frame(1, wire.SASL, wire.buffer(b"username=ann"))
        session = wire.connect_frame(10_000) + wire.auth_frame("digest", "ann:secret") + sasl
        for port in (node.port, peer):
            for request in (session, http_requests(port)[0][:40]):
                for data in mutations(request, (b"",)):
                    send(port, data)
        for scheme in (CANARY.decode(), "ensemble", "ip", "x509", "sasl"):
            send(node.port, wire.connect_frame(10_000) + wire.auth_frame(scheme, CANARY.decode()))
        with RawClient(node.port) as client:  # the user name and the password are swapped
            challenge = client.handshake().call(wire.SASL, wire.buffer(b"")).body[4:]
            fields = b',nc=00000001,cnonce="a",digest-uri="zookeeper/a",response=0,username="%b"'
            client.call(wire.SASL, wire.buffer(challenge + fields % CANARY))
        node.stop()
    lines = (node.log_path.read_text() + audit.read_text()).splitlines()
    secrets = (CANARY.decode(), TOKEN[2:-2], PASSWORD.decode()[:-4])
    assert [line for line in lines if any(secret in line for secret in secrets)][:5] == []
    assert [line for line in lines if "internal_error" in line or "Traceback" in line][:5] == []
    for event in ("http.bad_request", "admin.unauthenticated", "wrong password"):
        assert any(event in line for line in lines), event
    assert not any("log.suppressed" in line for line in lines)
