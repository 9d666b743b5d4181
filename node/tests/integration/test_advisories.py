"""Tests that a real node resists the attacks in ZooKeeper's security advisories, which SECURITY.md lists."""

import struct
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.cluster import Node, four_letter
from harness.frames import add_watch_frame
from harness.polling import wait_until
from harness.raw_client import RawClient
from raftkeeper.cli.output import terminal_safe
from raftkeeper.protocol import wire

SET_ACL, DELETE_CONTAINER, UNIMPLEMENTED = 7, 20, -6
READ, ALL = 1, 31
SECRET = "super:xQJmxLMiHGwaqBvst5y6rkB6HQs="


def acl(permissions: int, scheme: str = "world", name: str = "anyone") -> bytes:
    return struct.pack(">ii", 1, permissions) + wire.string(scheme) + wire.string(name)


def set_acl_body(path: str, new: bytes) -> bytes:
    return wire.string(path) + new + struct.pack(">i", -1)


def connect(node: Node, credential: str = "") -> RawClient:
    client = RawClient(node.port, timeout_s=60).handshake(timeout_ms=40_000)
    if credential:
        client.sock.sendall(wire.auth_frame("digest", credential))
        assert client.read_response().error == wire.OK
    return client


def create_private(owner: RawClient, path: str) -> None:
    body = wire.create_body(path, b"", acl=acl(ALL, "auth", ""))
    assert owner.call(wire.CREATE, body).error == wire.OK


def events(client: RawClient) -> list[str]:
    """Return the paths of the watch events that the client has been sent."""
    xid, paths = client.send(wire.SYNC, wire.string("/")), []
    while (response := client.read_response()).xid != xid:
        if response.xid == wire.XID_EVENT:
            paths.append(wire.parse_event(response.body)[1])
    return paths


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    directory = tmp_path_factory.mktemp("advisories")
    with Node(directory, admin=True, log_audit_file=directory / "audit.log") as node:
        yield node


def test_acl_revocation_applies_to_pipelined_writes(node: Node) -> None:
    with connect(node) as client:
        client.create("/revoked", b"before")
        revoke = wire.request_frame(1, SET_ACL, set_acl_body("/revoked", acl(READ)))
        write = wire.request_frame(2, wire.SET_DATA, wire.set_body("/revoked", b"after"))
        grant = wire.request_frame(3, SET_ACL, set_acl_body("/revoked", acl(ALL)))
        client.sock.sendall(revoke + write + grant)
        errors = [client.read_response().error for _ in range(3)]
        assert errors == [wire.OK, wire.NO_AUTH, wire.NO_AUTH]
        assert client.get("/revoked").data() == b"before"


def test_delete_container_cannot_bypass_an_acl(node: Node) -> None:
    with connect(node, "owner:password") as owner, connect(node) as attacker:
        create_private(owner, "/parent")
        create_private(owner, "/parent/empty")
        assert attacker.call(DELETE_CONTAINER, wire.string("/parent/empty")).error == UNIMPLEMENTED
        assert owner.exists("/parent/empty").error == wire.OK


def test_persistent_watch_does_not_reveal_unreadable_paths(node: Node) -> None:
    with connect(node, "owner:password") as owner, connect(node) as attacker:
        owner.create("/watched")
        attacker.sock.sendall(add_watch_frame(100, "/watched"))
        assert attacker.read_response().error == wire.OK
        create_private(owner, "/watched/private")
        owner.create("/watched/public")
        assert events(attacker) == ["/watched/public"]


def test_restored_watch_does_not_reveal_unreadable_paths(node: Node) -> None:
    with connect(node, "owner:password") as owner, connect(node) as attacker:
        create_private(owner, "/private")
        owner.create("/public")
        exists_watches = struct.pack(">i", 2) + wire.string("/private") + wire.string("/public")
        body = struct.pack(">qi", 0, 0) + exists_watches + struct.pack(">i", 0)
        attacker.sock.sendall(wire.request_frame(wire.XID_SET_WATCHES, wire.SET_WATCHES, body))
        assert events(attacker) == ["/public"]


def test_client_cannot_forge_audit_fields_or_lines(node: Node) -> None:
    forged = "x\tresult=forged\nforged"
    with connect(node, f"{forged}:password") as client:
        client.create("/audited")
        body = set_acl_body("/audited", acl(ALL, "digest", f"{forged}:hash"))
        assert client.call(SET_ACL, body).error == wire.OK
    path = node.directory / "audit.log"
    wait_until(lambda: path.read_text().count("znode=/audited") == 2, "both writes are audited")
    lines = path.read_text().splitlines()
    assert sum("forged" in line for line in lines) == 2
    assert all(line.count("\tresult=") == 1 for line in lines)


def test_audit_log_escapes_control_characters_in_every_field(node: Node) -> None:
    controls = "".join(map(chr, [*range(0x20), *range(0x7F, 0xA0)]))
    hostile = f"é{controls}\u061c\u200f\u2028\u202e\u2066\ufeff"
    with connect(node, f"{hostile}:password") as client:
        body = set_acl_body(f"/{hostile}", acl(ALL, "digest", f"{hostile}:hash"))
        assert client.call(SET_ACL, body).error != wire.OK
    path = node.directory / "audit.log"
    wait_until(lambda: "znode=/é" in path.read_text(), "the write is audited")
    assert path.read_text().count(terminal_safe(hostile)) == 3, "the user, the znode and the ACL"


def test_admin_api_requires_authentication_even_from_loopback(node: Node) -> None:
    headers = {"X-Forwarded-For": "127.0.0.1", "Forwarded": "for=127.0.0.1"}
    url = f"http://{node.host}:{node.admin_port}/v1/snapshot"
    with pytest.raises(urllib.error.HTTPError) as caught:
        urllib.request.urlopen(urllib.request.Request(url, b"", headers), timeout=60)
    with caught.value as response:
        assert response.code == 401


@pytest.mark.parametrize("command", ["snapshot", "restore"])
def test_http_port_has_no_snapshot_or_restore_command(node: Node, command: str) -> None:
    with pytest.raises(urllib.error.HTTPError) as caught:
        node.http_get(f"/commands/{command}")
    with caught.value as response:
        assert response.code == 404


@pytest.mark.parametrize("form", ["json", "console"])
def test_logs_contain_no_forged_lines_or_secrets(tmp_path: Path, form: str) -> None:
    settings = {"auth_ensemble_names": "ours", "auth_super_digest": SECRET}
    with Node(tmp_path, log_format=form, log_level="debug", **settings) as node:
        for scheme, credential in (("ensemble", "x\nforged"), ("x\nforged", ""), ("token", SECRET)):
            with connect(node, "user:our-password") as client:
                client.sock.sendall(wire.auth_frame(scheme, credential))
                assert client.closed_by_server()
        settings_report = four_letter(node.port, "conf")
        node.stop()
        log = node.log_path.read_text()
    assert "client" in log
    assert "\nforged" not in log
    assert not any(secret in log + settings_report for secret in (SECRET[6:], "our-password"))


@pytest.mark.slow
def test_node_restarts_with_a_deep_tree_and_invalid_quotas(tmp_path: Path) -> None:
    """The node restarts twice: first from its log, and then from a snapshot."""
    depth = 3_000
    quotas = {
        "/zookeeper/quota/zookeeper_limits": b"count=1",
        "/zookeeper/quota/zookeeper_stats": b"\xff",
        "/zookeeper/quota/a": b"",
        "/zookeeper/quota/a/zookeeper_limits": b"count=x,bytes=99999999999999999999,=",
        "/zookeeper/quota/a/zookeeper_stats": b"count=9223372036854775807,bytes",
    }
    with Node(tmp_path, features_enforce_quotas="true", snapshot_on_exit="true") as node:
        with connect(node) as client:
            for path, data in quotas.items():
                assert client.create(path, data).error == wire.OK
            assert client.create("/a", b"counted").error == wire.OK
            for first in range(1, depth, 100):
                paths = ["/d" * level for level in range(first, first + 100)]
                for path in paths:
                    client.send(wire.CREATE, wire.create_body(path, b""))
                assert {client.read_response().error for _ in paths} == {wire.OK}
        for stop in (node.kill, node.stop):
            stop()
            with connect(node.start()) as client:
                assert client.exists("/d" * depth).error == wire.OK
                assert client.set("/a", b"still counted").error == wire.OK
        assert list((node.data_directory / "snapshots").glob("*.snap"))
