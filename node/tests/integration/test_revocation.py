"""Tests that a reload ends whatever only the previous files authorized, and that a failed reload is reported."""

import http.client
import json
import re
import signal
import socket
import ssl
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from tests.integration.peer_nodes import PeerNode, on_uvloop, stop
from tests.integration.test_peers_secret import NEW, OURS, secret
from tests.integration.test_peers_tls import Authority

from harness.cluster import Node
from harness.cluster.certificates import VALIDITY, CertificateAuthority
from harness.cluster.node import TOKEN
from harness.polling import async_wait_until, wait_until
from harness.raw_client import RawClient
from raftkeeper.protocol import wire
from raftkeeper.server.ports.tls import PeerTlsSettings

VERSIONS = [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3]


class Secured:
    """A node whose client and admin ports trust two CAs, with a client certificate from each."""

    def __init__(self, directory: Path) -> None:
        self.kept, self.removed = (CertificateAuthority(directory / one) for one in "ab")
        self.ca = directory / "trusted.pem"
        self.ca.write_bytes(self.kept.file.read_bytes() + self.removed.file.read_bytes())
        self.config = directory / "node.toml"
        self.config.write_text('[admin]\ntls_admin_names = ["person"]\n')
        self.node = Node(directory, tls=self.kept, admin=True, config=self.config)
        self.node.settings |= {
            "client_tls_ca": self.ca,
            "client_tls_client_auth": "need",
            "admin_tls_certificate": self.node.certificate,
            "admin_tls_client_ca": self.ca,
        }

    def client_of(self, authority: CertificateAuthority) -> ssl.SSLContext:
        return self.kept.client_context(authority.issue("person", authority.directory / "own.pem"))

    def connect(
        self, port: int, context: ssl.SSLContext, session: ssl.SSLSession | None = None
    ) -> ssl.SSLSocket:
        sock = socket.create_connection((self.node.host, port), 60)
        return context.wrap_socket(sock, server_hostname="localhost", session=session)

    def remove_ca(self) -> None:
        """Remove one CA, and wait until the node has noticed without being contacted on a TLS port."""
        new = self.ca.with_suffix(".new")
        new.write_bytes(self.kept.file.read_bytes())
        new.replace(self.ca)
        wait_until(lambda: len(self.node.events("files.reloaded")) == 2)

    def gauge(self, name: str, labels: str) -> float:
        found = re.search(
            rf"^{name}{{{labels}}} (.*)$", self.node.http_get("/metrics"), re.MULTILINE
        )
        assert found
        return float(found[1])


@pytest.fixture
def secured(tmp_path: Path) -> Iterator[Secured]:
    secured = Secured(tmp_path)
    with secured.node:
        yield secured


def send(sock: ssl.SSLSocket, line: str, headers: str = "Content-Length: 0") -> None:
    sock.sendall(f"{line} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n\r\n".encode())


def receive(sock: ssl.SSLSocket) -> tuple[int, bytes]:
    with closing(http.client.HTTPResponse(sock)) as response:
        response.begin()
        return response.status, response.read()


def request(sock: ssl.SSLSocket, line: str = "GET /v1/status") -> tuple[int, bytes]:
    send(sock, line)
    return receive(sock)


def ruok(sock: ssl.SSLSocket) -> bytes:
    sock.sendall(b"ruok")
    return sock.recv(4)


@pytest.mark.parametrize("version", VERSIONS)
def test_removed_ca_loses_its_open_and_resumed_connections(
    secured: Secured, version: ssl.TLSVersion
) -> None:
    former, current = secured.client_of(secured.removed), secured.client_of(secured.kept)
    former.maximum_version = current.maximum_version = version
    admin_port, client_port = secured.node.admin_port, secured.node.tls_port
    with (
        secured.connect(admin_port, former) as revoked,
        secured.connect(admin_port, current) as unaffected,
        secured.connect(client_port, former) as client,
    ):
        assert (request(revoked)[0], request(unaffected)[0], ruok(client)) == (200, 200, b"imok")
        sessions = revoked.session, client.session
        secured.remove_ca()
        assert (request(revoked)[0], request(unaffected)[0]) == (401, 200)
        with pytest.raises(OSError), secured.connect(admin_port, former, sessions[0]) as resumed:
            request(resumed)

    def is_rejected() -> bool:
        try:
            with secured.connect(client_port, former, sessions[1]) as resumed:
                return not ruok(resumed)
        except OSError:
            return True

    wait_until(is_rejected, "the client port rejects the resumed session")


@pytest.mark.parametrize("version", VERSIONS)
def test_admin_port_issues_no_session_tickets(secured: Secured, version: ssl.TLSVersion) -> None:
    """A client could renew a ticket forever, and never have its certificate verified again."""
    context = secured.client_of(secured.kept)
    context.maximum_version = version
    with secured.connect(secured.node.admin_port, context) as connection:
        assert request(connection)[0] == 200  # TLS 1.3 sends tickets after the handshake
        assert connection.session is not None
        assert not connection.session.has_ticket


def test_connection_that_a_reload_leaves_unverified_is_not_kept_alive(secured: Secured) -> None:
    context, port = secured.client_of(secured.kept), secured.node.admin_port
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    with (
        secured.connect(port, context) as first,
        secured.connect(port, context, first.session) as resumed,
    ):
        assert resumed.session_reused
        assert request(resumed)[0] == 200
        secured.remove_ca()
        assert request(resumed)[0] == 401
        with pytest.raises(OSError):
            request(resumed)
        with secured.connect(port, context, first.session) as again:
            assert request(again)[0] == 200


@pytest.mark.parametrize("credential", ["ca", "token", "deleted token file", "name"])
def test_revocation_aborts_a_request_in_progress_and_replaces_the_superuser_token(
    secured: Secured, credential: str
) -> None:
    node = secured.node
    by_token = "token" in credential
    context = secured.kept.client_context() if by_token else secured.client_of(secured.removed)
    authorization = f"Authorization: Bearer {TOKEN}\r\n" * by_token
    with secured.connect(node.admin_port, context) as slow:
        send(slow, "POST /v1/superuser-token", f"{authorization}Content-Length: 0")
        token = bytes.fromhex(json.loads(receive(slow)[1])["token"])
        assert is_superuser_token(node, token)
        send(slow, "POST /v1/drain", f"{authorization}Content-Length: 2")  # the body never arrives
        with secured.connect(node.admin_port, secured.client_of(secured.kept)) as other:
            request(other)  # by now, the node has authorized the slow request
        if credential == "ca":
            secured.remove_ca()
        elif credential == "token":
            node.token_file.write_text("another token for tests only\n")
        elif credential == "name":
            secured.config.write_text('[admin]\ntls_admin_names = ["somebody else"]\n')
            node.process.send_signal(signal.SIGHUP)
        else:
            node.token_file.unlink()
        with pytest.raises(ConnectionError):
            receive(slow)
    assert not is_superuser_token(node, token)
    assert node.is_ready()


def is_superuser_token(node: Node, token: bytes) -> bool:
    with RawClient(node.port, 60) as client:
        client.handshake().sock.sendall(wire.buffer(AUTH_XID + wire.auth_request("token", token)))
        return not client.read_response().error


AUTH_XID = wire.XID_AUTH.to_bytes(4, signed=True)


def test_failed_reloads_and_expiry_are_exported(secured: Secured) -> None:
    node = secured.node

    def failures() -> list[float]:
        settings = ("client.tls", "admin.tls", "admin.token_file", "config")
        return [secured.gauge("raftkeeper_reload_failed", f'setting="{one}"') for one in settings]

    assert failures() == [0, 0, 0, 0]
    for setting in ("client.tls", "admin.tls"):
        start, expiry = (
            secured.gauge(
                f"raftkeeper_certificate_{end}_timestamp_seconds",
                f'position="1",setting="{setting}"',
            )
            for end in ("start", "expiry")
        )
        assert expiry - start == VALIDITY.total_seconds()
        labels = f'position="2",setting="{setting}"'
        assert secured.gauge("raftkeeper_ca_expiry_timestamp_seconds", labels) > expiry
    node.certificate.write_text("half a certificate")
    secured.config.write_text("[admin")
    node.process.send_signal(signal.SIGHUP)
    wait_until(lambda: failures() == [1, 1, 0, 1])
    secured.kept.issue("node", node.certificate)
    wait_until(lambda: failures() == [0, 0, 0, 1])


@pytest.mark.parametrize("revoker", [0, 1], ids=["lower ID", "higher ID"])
@on_uvloop
async def test_peer_link_ends_when_its_ca_is_removed(tmp_path: Path, revoker: int) -> None:
    authorities = [Authority(tmp_path / name) for name in "ab"]
    unused = Authority(tmp_path / "unused")
    nodes, files = [], []
    for number, authority in enumerate(authorities, 1):
        own, ca = authority.sign(f"node-{number}"), tmp_path / f"trusted-{number}.pem"
        ca.write_bytes(b"".join(one.file.read_bytes() for one in (*authorities, unused)))
        settings = PeerTlsSettings(own.certificate_file, own.key_file, ca)
        nodes.append(await PeerNode(number, tls=settings).serve())
        files.append(ca)
    node, other = nodes[revoker], nodes[1 - revoker]
    nodes[0].set_peers(nodes[1])
    await async_wait_until(lambda: node.is_up(other) and other.is_up(node))
    credentials = node.transport._credentials
    assert credentials.tls is not None
    # Removing a CA that the link does not depend on must not interrupt it.
    files[revoker].write_bytes(b"".join(one.file.read_bytes() for one in authorities))
    tls = credentials.tls
    await async_wait_until(lambda: tls.newest() and tls.files.reloads == 1)
    assert len(credentials._still_open()) == 1
    files[revoker].write_bytes(authorities[revoker].file.read_bytes())
    await async_wait_until(lambda: tls.newest() and tls.files.reloads == 2)
    await async_wait_until(lambda: not node.is_up(other) and not other.is_up(node))
    await stop(*nodes)


@pytest.mark.parametrize("revoker", [0, 1], ids=["lower ID", "higher ID"])
@on_uvloop
async def test_peer_link_ends_when_its_secret_is_removed(tmp_path: Path, revoker: int) -> None:
    files = [secret(tmp_path, OURS), secret(tmp_path, OURS)]
    nodes = [await PeerNode(n, secret_file=file).serve() for n, file in enumerate(files, 1)]
    node, other = nodes[revoker], nodes[1 - revoker]
    nodes[0].set_peers(nodes[1])
    await async_wait_until(lambda: node.is_up(other) and other.is_up(node))
    credentials = node.transport._credentials
    assert credentials.secret_file is not None
    files[revoker].write_text(f"{NEW}\n{OURS}")
    credentials.secret_file.newest()
    assert len(credentials._still_open()) == 1
    files[revoker].write_text(NEW)
    credentials.secret_file.newest()
    await async_wait_until(lambda: not node.is_up(other) and not other.is_up(node))
    await stop(*nodes)


def test_no_start_or_reload_makes_every_client_an_administrator(tmp_path: Path) -> None:
    secured = Secured(tmp_path)
    node, admins = secured.node, tmp_path / "admins.pem"
    admins.write_bytes(secured.kept.file.read_bytes())
    node.settings["admin_tls_client_ca"] = admins
    with node:
        secured.config.write_text("[admin]\ntls_admin_names = []\n")
        node.process.send_signal(signal.SIGHUP)
        (failed,) = wait_until(lambda: node.events("config.reload_failed"))
        assert "any client would have the admin role" in failed["problems"]
        node.stop()
        node.launch()
        assert node.process.wait(60) == 1
        assert "any client would have the admin role" in node.log_tail()

        admins.write_bytes(CertificateAuthority(tmp_path / "own").file.read_bytes())
        node.start()
        admins.write_bytes(secured.kept.file.read_bytes())
        wait_until(
            lambda: any("any client" in one["reason"] for one in node.events("files.reload_failed"))
        )
        assert not node.events("files.reloaded")
