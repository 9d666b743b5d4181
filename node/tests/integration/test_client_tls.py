"""Tests for client TLS: authentication, certificate reloading and resistance to stalled handshakes."""

import socket
import ssl
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError
from kazoo.security import ACL, Id, Permissions

from harness.cluster import Node
from harness.cluster.certificates import CertificateAuthority, subject
from harness.frames import read_request_frame
from harness.kazoo_client import kazoo_client
from harness.polling import TIMEOUT_S, wait_until
from raftkeeper.protocol.wire import (
    CREATE,
    GET_DATA,
    PERSISTENT,
    SET_DATA,
    connect_frame,
    create_body,
    request_frame,
    set_body,
    string,
)

Connect = Callable[..., KazooClient]

# Ignore warnings about unclosed TLS sockets, because kazoo leaves them to the garbage collector.
pytestmark = pytest.mark.filterwarnings(
    "ignore:unclosed <ssl.SSLSocket:ResourceWarning",
    "ignore:Exception ignored in. <ssl.SSLSocket:pytest.PytestUnraisableExceptionWarning",
)


@pytest.fixture
def connect() -> Iterator[Connect]:
    clients: list[KazooClient] = []

    def make(node: Node, certificate: Path | None = None) -> KazooClient:
        client = KazooClient(
            f"127.0.0.1:{node.tls_port}",
            timeout=10,
            use_ssl=True,
            ca=str(node.authority.file),
            certfile=certificate and str(certificate),
            keyfile=certificate and str(certificate),
        )
        clients.append(client)
        client.start(TIMEOUT_S)
        return client

    yield make
    for client in clients:
        client.stop()
        client.close()


def test_large_and_pipelined_requests_work_over_tls(tmp_path: Path, connect: Connect) -> None:
    with Node(tmp_path, tls=True) as node:
        client = connect(node)
        for length in range(1_000_000, 0, -90_001):
            client.create(f"/large-{length}", b"x" * length)
        pending = [client.create_async(f"/n-{number:03d}") for number in range(300)]
        assert [response.get(timeout=20) for response in pending] == [
            f"/n-{n:03d}" for n in range(300)
        ]
        with kazoo_client(f"127.0.0.1:{node.port}", timeout=10) as plain:
            assert plain.get("/large-1000000")[0] == b"x" * 1_000_000


def test_each_frame_is_sent_in_its_own_tls_record(tmp_path: Path) -> None:
    """The kazoo client and ZooKeeper's C client poll the socket, so they miss a second frame in the same TLS record."""
    with (
        Node(tmp_path, tls=True) as node,
        socket.create_connection(("127.0.0.1", node.tls_port), 5) as sock,
        node.authority.client_context().wrap_socket(sock, server_hostname="localhost") as secure,
    ):
        secure.sendall(connect_frame(10_000))
        assert read_record(secure)
        secure.sendall(request_frame(1, CREATE, create_body("/a", b"one", PERSISTENT)))
        assert read_record(secure)[:4] == bytes([0, 0, 0, 1])
        watching = request_frame(2, GET_DATA, string("/a") + b"\1")
        changing = request_frame(3, SET_DATA, set_body("/a", b"two", -1))
        secure.sendall(
            watching
            + changing
            + read_request_frame(4, GET_DATA, "/a")
            + read_request_frame(5, GET_DATA, "/a")
        )
        xids = [int.from_bytes(read_record(secure)[:4], signed=True) for _ in range(5)]
        assert xids == [2, -1, 3, 4, 5]


def read_record(secure: ssl.SSLSocket) -> bytes:
    """Read one frame, and assert that its last TLS record contained nothing else."""
    length = int.from_bytes(secure.recv(4))
    frame = b""
    while len(frame) < length:
        frame += secure.recv(length - len(frame))
    assert secure.pending() == 0
    return frame


def test_openssl_client_can_send_ruok_over_tls(tmp_path: Path) -> None:
    with Node(tmp_path, tls=True) as node:
        done = subprocess.run(
            [
                *("openssl", "s_client", "-connect", f"127.0.0.1:{node.tls_port}", "-quiet"),
                *("-CAfile", str(node.authority.file), "-verify_return_error"),
            ],
            input=b"ruok",
            capture_output=True,
            timeout=20,
            check=False,
        )
        assert done.stdout == b"imok", done.stderr


def test_client_certificate_subject_is_matched_against_x509_acls(
    tmp_path: Path, connect: Connect
) -> None:
    with Node(
        tmp_path, tls=True, client_tls_client_auth="want", auth_super_subject=subject("root")
    ) as node:
        reader = node.authority.issue("reader", tmp_path / "reader.pem")
        root = node.authority.issue("root", tmp_path / "root.pem")
        acl = [ACL(Permissions.ALL, Id("x509", subject("reader")))]
        owner = connect(node, reader)
        owner.create("/own", b"mine", acl=acl)
        anonymous = connect(node)
        with pytest.raises(NoAuthError):
            anonymous.get("/own")
        assert connect(node, reader).get("/own")[0] == b"mine"
        assert connect(node, root).get("/own")[0] == b"mine"
        assert owner.get_acls("/own")[0][0].id == Id("x509", subject("reader"))


def test_mutual_tls_rejects_missing_and_untrusted_certificates(
    tmp_path: Path, connect: Connect
) -> None:
    with Node(tmp_path, tls=True, client_tls_client_auth="need") as node:
        client = node.authority.issue("client", tmp_path / "client.pem")
        connect(node, client).create("/in")
        untrusted = CertificateAuthority(tmp_path / "other").issue("client", tmp_path / "no.pem")
        for certificate in (None, untrusted):
            # With TLS 1.3, the client's handshake succeeds even if the server rejects its certificate. The error
            # appears on the first read, so send a command.
            with pytest.raises((ssl.SSLError, ConnectionError)):
                send_ruok(node, node.authority.client_context(certificate))
        wait_until(lambda: node.metric("unsuccessful_handshake") == 2)
        assert node.metric("outstanding_tls_handshake") == 0


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_client_certificate_without_extensions_is_accepted(
    tmp_path: Path, version: ssl.TLSVersion
) -> None:
    """Certificates without extensions are common: `openssl x509 -req` and ZooKeeper's own script produce them."""
    with Node(tmp_path, tls=True, client_tls_client_auth="need") as node:
        context = node.authority.client_context(
            node.authority.issue_without_extensions("old", tmp_path / "old.pem")
        )
        context.minimum_version = context.maximum_version = version
        assert send_ruok(node, context) == b"imok"


def test_plaintext_port_can_be_disabled(tmp_path: Path, connect: Connect) -> None:
    with Node(tmp_path, tls=True, client_plaintext="false") as node:
        connect(node).create("/in")
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(("127.0.0.1", node.port), 5)


def certificate_serial(node: Node) -> str:
    """Return the serial number of the certificate that the node presents to a new connection."""
    with (
        socket.create_connection(("127.0.0.1", node.tls_port), 5) as sock,
        node.authority.client_context().wrap_socket(sock, server_hostname="localhost") as secure,
    ):
        return str((secure.getpeercert() or {})["serialNumber"])


def test_renewed_certificate_is_reloaded_but_an_invalid_file_is_ignored(
    tmp_path: Path, connect: Connect
) -> None:
    with Node(tmp_path, tls=True) as node:
        client = connect(node)
        session = client.client_id
        before = certificate_serial(node)
        node.authority.issue("node", node.certificate)
        wait_until(lambda: certificate_serial(node) != before)
        after = certificate_serial(node)
        node.certificate.write_text("half of a certif")
        wait_until(lambda: bool(node.events("files.reload_failed")))
        assert certificate_serial(node) == after
        client.create("/still")
        assert client.client_id == session


def test_idle_and_non_tls_connections_do_not_block_clients(
    tmp_path: Path, connect: Connect
) -> None:
    with Node(tmp_path, tls=True) as node:
        address = ("127.0.0.1", node.tls_port)
        silent = [socket.create_connection(address, 5) for _ in range(100)]
        garbled = [socket.create_connection(address, 5) for _ in range(10)]
        for sock in garbled:
            sock.sendall(b"ruok" * 100)
        wait_until(lambda: node.metric("unsuccessful_handshake") == 10)
        assert node.metric("outstanding_tls_handshake") == 100
        connect(node).create("/in")
        for sock in (*silent, *garbled):
            sock.close()
        wait_until(lambda: node.metric("outstanding_tls_handshake") == 0)
        assert node.metric("num_alive_connections") == 1


@pytest.mark.parametrize(
    ("sent", "takes_slots"),
    [
        (b"", False),
        (b"\x16", False),
        (b"\x16\x03\x01\x02\x00" + bytes(256), False),
        pytest.param(b"\x16\x03\x01\x00\x04\x01\x00\x02\x00", True, marks=pytest.mark.slow),
    ],
    ids=["silent", "one byte", "half a record", "first record of a longer ClientHello"],
)
def test_stalled_handshakes_do_not_block_other_clients(
    tmp_path: Path, sent: bytes, *, takes_slots: bool
) -> None:
    with Node(tmp_path, tls=True) as node, ExitStack() as stack:
        address = ("127.0.0.1", node.tls_port)
        for _ in range(300):
            stack.enter_context(socket.create_connection(address, 30, ("127.0.0.2", 0))).sendall(
                sent
            )
        if takes_slots:
            # The newest socket goes first, so a client that came now could get a slot before they are all taken.
            wait_until(lambda: node.metric("raftkeeper_connection_slots_evicted_total"))
        late = socket.create_connection(address, 30)
        with node.authority.client_context().wrap_socket(
            late, server_hostname="localhost"
        ) as secure:
            secure.sendall(b"ruok")
            assert secure.recv(100) == b"imok"
        assert bool(node.metric("tls_handshake_exceeded")) == takes_slots
        assert bool(node.metric("raftkeeper_connection_slots_evicted_total")) == takes_slots


def test_shutdown_does_not_wait_for_pending_handshakes(tmp_path: Path) -> None:
    with Node(tmp_path, tls=True) as node:
        silent = [socket.create_connection(("127.0.0.1", node.tls_port), 5) for _ in range(5)]
        wait_until(lambda: node.metric("outstanding_tls_handshake") == 5)
        assert node.terminate() == 0
        assert not [line for line in node.log_records() if line["level"] in {"error", "critical"}]
        for sock in silent:
            sock.close()


def test_invalid_certificate_fails_startup(tmp_path: Path) -> None:
    node = Node(tmp_path, tls=True)
    node.certificate.write_text("no certificate")
    node.launch()
    assert node.wait() == 1
    (failed,) = node.events("node.failed")
    assert failed["reason"].startswith("cannot load client.tls_certificate, tls_key or tls_ca")


def send_ruok(node: Node, context: ssl.SSLContext) -> bytes:
    with (
        socket.create_connection(("127.0.0.1", node.tls_port), 5) as sock,
        context.wrap_socket(sock, server_hostname="localhost") as secure,
    ):
        secure.sendall(b"ruok")
        response = secure.recv(100)
        if not response:
            raise ConnectionResetError("closed without a response")
        return response
