"""Tests on real nodes that a reserved subject is an identity only while a line pins its certificate."""

import hashlib
import ssl
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest
from tests.integration.admin_caller import Caller

from harness.cluster import Node
from harness.cluster.certificates import CertificateAuthority
from harness.polling import wait_until
from harness.raw_client import RawClient
from raftkeeper.cli.main import main
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol import wire

SUBJECT = "UID=orders@raftkeeper"
SET_WATCHES, WHO_AM_I = 101, 107
EVERYONE = "/ world:anyone\n"


class Issued(NamedTuple):
    """Two certificates with the same reserved subject, and the CA that signed both."""

    authority: CertificateAuthority
    old: Path
    new: Path


class TlsClient(RawClient):
    """A client of the TLS port, which may offer the TLS session of an earlier connection."""

    def __init__(
        self, node: Node, context: ssl.SSLContext, resumed: ssl.SSLSession | None = None
    ) -> None:
        super().__init__(node.tls_port)
        self.sock = self.secure = context.wrap_socket(
            self.sock, server_hostname="localhost", session=resumed
        )

    def has_identity(self) -> bool:
        return SUBJECT.encode() in self.call(WHO_AM_I, b"").body

    def restore_watch(self, path: str, since: int) -> list[int]:
        """Restore a data watch, and return the xids of the events that it has missed and of the response."""
        body = struct.pack(">qi", since, 1) + wire.string(path) + bytes(8)
        self.sock.sendall(wire.request_frame(-8, SET_WATCHES, body))
        xids = [self.read_response().xid]
        while xids[-1] != -8:
            xids.append(self.read_response().xid)
        return xids


@pytest.fixture(scope="module")
def issued(tmp_path_factory: pytest.TempPathFactory) -> Issued:
    authority = CertificateAuthority(directory := tmp_path_factory.mktemp("issued"))
    old, new = (authority.issue_for(f"/{SUBJECT}", directory / name) for name in ("old", "new"))
    return Issued(authority, old, new)


@pytest.fixture
def node(tmp_path: Path, issued: Issued) -> Iterator[Node]:
    (file := tmp_path / "applications").write_text(pin("/orders", issued.old))
    with start(tmp_path, issued, auth_applications_file=file) as node:
        yield node


def start(directory: Path, issued: Issued, **settings: object) -> Node:
    return Node(
        directory, tls=issued.authority, admin=True, client_tls_client_auth="need", **settings
    )


def connect(node: Node, certificate: Path) -> TlsClient:
    return TlsClient(node, node.authority.client_context(certificate)).handshake(30_000)


def pin(znode: str, certificate: Path, subject: str = SUBJECT) -> str:
    pem = "".join(certificate.read_text().partition(ssl.PEM_FOOTER)[:2])
    return f"{znode} x509:{subject} sha256={hashlib.sha256(ssl.PEM_cert_to_DER_cert(pem)).hexdigest()}\n"


def enforce(node: Node, content: str) -> None:
    (node.directory / "applications").write_text(content)
    expected = hashlib.sha256(content.encode()).hexdigest()
    wait_until(lambda: Caller(node)(routes.STATUS)["applications_sha256"] == expected)


def test_each_certificate_gets_only_the_lines_with_its_own_pin(node: Node, issued: Issued) -> None:
    other_name = pin("/other", issued.old, "UID=other@raftkeeper")
    enforce(node, pin("/orders", issued.old) + pin("/new", issued.new) + other_name)
    with connect(node, issued.old) as old, connect(node, issued.new) as new:
        assert old.has_identity()
        assert new.has_identity()
        paths = ("/orders", "/new", "/other")
        assert [old.create(path).error for path in paths] == [wire.OK, wire.NO_AUTH, wire.NO_AUTH]
        assert [new.create(path).error for path in paths] == [wire.NO_AUTH, wire.OK, wire.NO_AUTH]


@pytest.mark.parametrize("others", ["", EVERYONE], ids=["closed tree", "open tree"])
def test_late_pin_gives_an_open_session_its_identity(
    node: Node, issued: Issued, others: str
) -> None:
    enforce(node, lines := pin("/orders", issued.old) + others)
    with connect(node, issued.old) as old, connect(node, issued.new) as early:
        assert not early.has_identity()
        enforce(node, lines + pin("/orders", issued.new))
        assert early.closed_by_server()
        assert old.has_identity()
    with TlsClient(node, node.authority.client_context(issued.new)) as again:
        assert again.handshake(30_000, early.session, early.password).session == early.session
        assert again.has_identity()


def test_late_pin_loses_no_event_that_an_acl_hid_from_the_client(
    node: Node, issued: Issued
) -> None:
    enforce(node, lines := pin("/orders", issued.old) + EVERYONE)
    with connect(node, issued.old) as owner, connect(node, issued.new) as early:
        own = wire.encode_acl([wire.AclEntry(31, "auth", "")])
        created = owner.call(wire.CREATE, wire.string("/orders") + bytes(4) + own + bytes(4))
        assert early.restore_watch("/orders", created.zxid) == [-8]
        assert owner.set("/orders", b"new").error == wire.OK
        seen = early.exists("/").zxid
        enforce(node, lines + pin("/orders", issued.new))
        assert early.closed_by_server()
    with TlsClient(node, node.authority.client_context(issued.new)) as again:
        again.handshake(30_000, early.session, early.password, seen)
        assert again.restore_watch("/orders", seen) == [-1, -8]


def test_reserved_subject_is_nobody_without_an_applications_file(
    tmp_path: Path, issued: Issued
) -> None:
    settings = {"auth_super_subject": SUBJECT, "auth_required_schemes": "x509"}
    with start(tmp_path, issued, **settings) as node, connect(node, issued.old) as client:
        assert client.exists("/").error == wire.AUTHENTICATION_REQUIRED
        assert Caller(node)(routes.STATUS)["pins_certificates"] is True


@pytest.mark.slow
@pytest.mark.parametrize("is_super", [False, True])
@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_replaced_certificate_is_nobody_on_an_open_connection_or_a_resumed_tls_session(
    tmp_path: Path, issued: Issued, version: ssl.TLSVersion, is_super: bool
) -> None:
    (file := tmp_path / "applications").write_text(EVERYONE + pin("/orders", issued.old))
    context = issued.authority.client_context(issued.old)
    context.minimum_version = context.maximum_version = version
    settings = {"auth_super_subject": SUBJECT} if is_super else {}
    with start(tmp_path, issued, auth_applications_file=file, **settings) as node:
        with TlsClient(node, context).handshake(30_000) as old:
            own = wire.encode_acl([wire.AclEntry(31, "auth", "")])
            body = wire.string("/orders") + wire.string("secret") + own + bytes(4)
            assert old.call(wire.CREATE, body).error == wire.OK
            tls_session = old.secure.session
            enforce(node, EVERYONE + pin("/orders", issued.new))
            assert old.closed_by_server()
        with TlsClient(node, context, tls_session) as again:
            assert again.handshake(30_000, old.session, old.password).session == old.session
            assert not again.secure.session_reused
            assert not again.has_identity()
            assert again.get("/orders").error == wire.NO_AUTH
            assert again.exists("/").error == wire.OK
        with connect(node, issued.new) as new:
            assert new.get("/orders").error == wire.OK


def test_subject_as_keytool_prints_it_gets_its_line_and_can_be_named_in_an_acl(
    node: Node, issued: Issued, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    certificate = node.authority.issue_for("/O=Example, Inc./OU=data/CN=app", tmp_path / "app")
    enforce(node, pin("/orders", issued.old) + '/app x509:CN=app, OU=data, O="Example, Inc."\n')
    options = [f"--server=localhost:{node.tls_port}", f"--ca={node.authority.file}"]
    options += [f"--certificate={certificate}", f"--key={certificate}"]
    entry = r"x509:CN=app,OU=data,O=Example\, Inc."
    assert main(["create", "/app", "value", *options]) == 0
    assert main(["acl", "set", "/app", f"{entry}:cdrwa,ip:10.0.0.1:r", *options]) == 0
    capsys.readouterr()
    assert main(["acl", "get", "/app", *options]) == 0
    assert entry in capsys.readouterr().out


def test_subject_in_another_spelling_is_not_written_to_an_acl_but_stays_where_it_is(
    node: Node, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    certificate = node.authority.issue_for("/OU=data/CN=app", tmp_path / "app")
    enforce(node, "/app x509:CN=app, OU=data\n")
    options = [f"--server=localhost:{node.tls_port}", f"--ca={node.authority.file}"]
    options += [f"--certificate={certificate}", f"--key={certificate}"]
    spaced, normal = "CN=app, OU=data", "CN=app,OU=data"
    acl = [wire.AclEntry(31, "x509", normal), wire.AclEntry(31, "x509", spaced)]
    with connect(node, certificate) as client:
        body = wire.string("/app") + wire.string("old") + wire.encode_acl(acl) + bytes(4)
        assert client.call(wire.CREATE, body).error == wire.OK
    assert main(["export", "/app", *options]) == 0
    exported = capsys.readouterr().out
    assert spaced in exported
    (file := tmp_path / "app.yaml").write_text(exported.replace("old", "new"))
    assert main(["apply", str(file), "--yes", *options]) == 0

    file.write_text(file.read_text() + "/app/child: x\n")
    for command in (
        ["acl", "set", "/app", f"x509:{spaced}:cdrwa"],
        ["create", "/app/child", "", f"x509:{spaced}:cdrwa"],
        ["apply", str(file), "--yes"],
    ):
        capsys.readouterr()
        assert main([*command, *options]) != 0
        assert f"write x509:{normal}:cdrwa" in " ".join(capsys.readouterr().err.split())
