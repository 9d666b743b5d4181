"""Tests for the diagnostic endpoints, roles and audit records of a real node's admin API."""

import re
from collections.abc import Iterator

import pytest
from kazoo.client import KazooClient
from kazoo.security import make_digest_acl
from tests.integration.admin_caller import READER_TOKEN, Caller, write_reader_token

from harness.cluster.node import Node
from harness.kazoo_client import kazoo_client
from harness.polling import wait_until
from raftkeeper.client.admin import AdminError, znode_auth
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol.admin_models.route import Role
from raftkeeper.protocol.wire import format_hex

ALICE_ONLY = [make_digest_acl("alice", "hunter2", all=True)]


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    directory = tmp_path_factory.mktemp("diagnostics")
    with Node(
        directory,
        admin=True,
        admin_reader_token_file=write_reader_token(directory),
        log_audit_file=directory / "audit.log",
        log_slow_request_ms=1,
    ) as running:
        yield running


@pytest.fixture
def admin(node: Node) -> Caller:
    return Caller(node)


@pytest.fixture
def reader(node: Node) -> Caller:
    return Caller(node, READER_TOKEN)


@pytest.fixture
def client(node: Node) -> Iterator[KazooClient]:
    with kazoo_client(node.address, auth_data=[("digest", "alice:hunter2")]) as client:
        yield client


def session_of(client: KazooClient) -> str:
    return format_hex(client.client_id[0])


def test_reader_role_is_rejected_by_every_admin_only_route(node: Node, reader: Caller) -> None:
    for route in routes.ROUTES.values():
        if route.role is Role.ADMIN:
            path = re.sub(r"\{\w+\}", "1", route.path)
            with pytest.raises(AdminError) as caught:
                reader.client.ask(reader.endpoint, route.method, path)
            assert caught.value.code == "FORBIDDEN", path
    assert reader(routes.SUMMARY).access == "reader"
    assert node.events("admin.forbidden")


def test_children_endpoint_returns_pages_of_children_with_their_stats(
    client: KazooClient, reader: Caller
) -> None:
    client.create("/paged")
    names = [f"c {number}&é" for number in range(5)]
    stats = [client.create(f"/paged/{name}", b"abc", include_data=True)[1] for name in names]
    first = reader(routes.CHILDREN, path="/paged", limit=3)
    second = reader(routes.CHILDREN, path="/paged", limit=3, cursor=first.cursor)
    children = first.children + second.children
    assert ([child.name for child in children], first.total, second.cursor) == (names, 5, None)
    assert [(child.stat.czxid, child.stat.data_length) for child in children if child.stat] == [
        (hex(stat.czxid), 3) for stat in stats
    ]
    assert [
        child.name for child in reader(routes.CHILDREN, path="/paged", contains="3&").children
    ] == [names[3]]
    assert reader.error(routes.CHILDREN, path="/paged", cursor="?") == "BAD_REQUEST"
    assert reader.error(routes.CHILDREN, path="/missing") == "NO_NODE"
    assert reader.error(routes.CHILDREN, path="/x" * 16_000) == "NO_NODE"
    assert reader.error(routes.CHILDREN, path="/paged", limit=501) == "BAD_REQUEST"


def test_znode_endpoint_reports_the_ephemeral_owner_and_watchers(
    client: KazooClient, reader: Caller
) -> None:
    client.create("/lock", ephemeral=True)
    client.get("/lock", watch=lambda _: None)
    znode = reader(routes.ZNODE, path="/lock")
    assert (znode.kind, znode.stat.ephemeral_owner) == ("ephemeral", session_of(client))
    assert [(entry.scheme, entry.permissions) for entry in znode.acl] == [("world", "cdrwa")]
    assert [(watch.session, watch.kinds) for watch in znode.watches] == [
        (session_of(client), ("data",))
    ]
    detail = reader(routes.SESSION, id=session_of(client))
    assert (detail.ephemeral_paths, detail.watches) == (("/lock",), znode.watches)
    assert detail.session.connection is not None
    assert ("digest", "alice") in [
        (one.scheme, one.id) for one in detail.session.connection.identities
    ]
    for query in ({}, {"order": "watches"}, {"ids": f"0xffffffffffffffff,{session_of(client)}"}):
        assert [one.id for one in reader(routes.SESSIONS, **query).sessions] == [session_of(client)]


def test_tree_reads_check_acls_and_are_audited(
    node: Node, client: KazooClient, admin: Caller, reader: Caller
) -> None:
    client.create("/closed", acl=ALICE_ONLY)
    client.create("/closed/child")
    alice = Caller(node, READER_TOKEN, znode_auth(["alice:hunter2"]))
    denied = (
        reader,
        Caller(node, headers=znode_auth()),
        Caller(node, READER_TOKEN, znode_auth(["alice:guess"])),
    )
    for route in (routes.ZNODE, routes.CHILDREN, routes.USAGE):
        assert [caller.error(route, path="/closed") for caller in denied] == ["NO_AUTH"] * 3
    for caller in (alice, admin):
        assert caller(routes.CHILDREN, path="/closed").total == 1
    assert [
        child.stat for child in reader(routes.CHILDREN, path="/", contains="closed").children
    ] == [None]
    reader.error(routes.ZNODE, path="/forged\nuser=admin")

    audit = node.directory / "audit.log"
    wait_until(
        lambda: "/forged\\nuser=admin" in audit.read_text(), "the reads are in the audit log"
    )
    start = "user=reader token\tip=127.0.0.1\toperation=admin.children\tidentities=ip:127.0.0.1"
    assert f"{start}\tparameters=path=/closed\tresult=failure\n" in audit.read_text()
    assert f"{start},digest:alice\tparameters=path=/closed\tresult=success\n" in audit.read_text()
    assert "hunter2" not in audit.read_text() + node.log_path.read_text()


def test_reader_role_cannot_see_paths_below_an_acl_protected_znode(
    client: KazooClient, admin: Caller, reader: Caller
) -> None:
    client.create("/vault", acl=ALICE_ONLY)
    client.create("/vault/secret-directory")
    path = client.create("/vault/secret-directory/secret-lock", ephemeral=True)
    client.get(path, watch=lambda _: None)

    def is_hot_and_slow() -> bool:
        for write in [client.set_async(path, b"x" * 50_000) for _ in range(50)]:
            write.get()
        return path in repr(admin(routes.HOT_PATHS)) and path in repr(admin(routes.SLOW_REQUESTS))

    wait_until(is_hot_and_slow, "the path is listed as hot and as slow")
    assert path in repr(admin(routes.SESSION, id=session_of(client)))
    assert "secret" in repr(admin(routes.USAGE))
    assert "secret" not in repr(reader(routes.USAGE))
    for response in (
        reader(routes.HOT_PATHS),
        reader(routes.SLOW_REQUESTS),
        reader(routes.SESSION, id=session_of(client)),
    ):
        assert "/vault/<hidden>" in repr(response)
        assert "secret" not in repr(response)


@pytest.mark.slow
def test_missing_path_is_hidden_only_if_it_may_have_been_deleted_since_the_request(
    client: KazooClient, reader: Caller
) -> None:
    client.create("/polled")
    client.create("/busy/closed/secret", makepath=True)
    client.set_acls("/busy/closed", ALICE_ONLY)

    def is_listed(path: str, shown: str) -> bool:
        for read in [client.exists_async(path) for _ in range(50)]:
            read.get()
        return shown in [one.path for one in reader(routes.HOT_PATHS, limit=500).paths]

    missing = "/polled/missing/leaf"
    wait_until(lambda: is_listed(missing, missing), "the missing path is shown", interval_s=0.5)
    wait_until(lambda: is_listed("/busy/closed/secret", "/busy/closed/<hidden>"))
    client.delete("/busy/closed", recursive=True)
    assert "secret" not in repr(reader(routes.HOT_PATHS, limit=500))
    client.delete("/busy")
    client.create("/busy")
    assert "secret" not in repr(reader(routes.HOT_PATHS, limit=500))


def test_deep_path_is_redacted_beyond_the_acl_check_limit(
    client: KazooClient, reader: Caller
) -> None:
    top = "/" + "n" * 100_000
    for depth in range(30):
        client.create(top + "/d" * depth)
    client.create(top + "/d" * 30, ephemeral=True)
    (shown,) = reader(routes.SESSION, id=session_of(client)).ephemeral_paths
    client.delete(top, recursive=True)
    assert shown.removeprefix(top) == "/d" * 20 + "/<hidden>"


def test_usage_endpoint_reports_subtree_sizes(client: KazooClient, reader: Caller) -> None:
    client.create("/usage/large/a", b"x" * 5_000, makepath=True)
    client.create("/usage/small", b"x")
    usage = reader(routes.USAGE, path="/usage", depth=1)
    assert (usage.total.znodes, usage.total.data_bytes) == (4, 5_001)
    assert [row.path for row in usage.subtrees] == ["/usage/large", "/usage/small"]
    assert (usage.child_lists[0].path, usage.child_lists[0].children) == ("/usage", 2)


def test_closing_a_session_deletes_its_ephemerals_and_records_the_cause(
    client: KazooClient, admin: Caller
) -> None:
    client.create("/owned", ephemeral=True)
    session = session_of(client)
    assert admin(routes.CLOSE_SESSION, id=session).session.ephemerals == 1
    assert admin.error(routes.ZNODE, path="/owned") == "NO_NODE"
    assert admin.error(routes.CLOSE_SESSION, id=session) == "UNKNOWN_SESSION"
    (ended,) = admin(routes.ENDED_SESSIONS, id=session).sessions
    assert (ended.cause, ended.ephemerals, ended.address) == ("closed_by_admin", 1, "127.0.0.1")
    messages = [event.message for event in admin(routes.EVENTS, kind="admin").events]
    assert f"close session {session}, requested by token from 127.0.0.1: succeeded" in messages


def test_throttle_applies_to_a_session_or_an_address_until_it_is_removed(
    client: KazooClient, admin: Caller
) -> None:
    session = session_of(client)
    for target in (session, "127.0.0.1"):
        (throttle,) = admin(routes.SET_THROTTLE, target=target, requests_per_second=50).throttles
        assert (throttle.target, throttle.requests_per_second) == (target, 50)
        connection = admin(routes.SESSION, id=session).session.connection
        assert connection is not None
        assert connection.throttle == 50
        assert [admin(routes.REMOVE_THROTTLE, target=target).changed for _ in range(2)] == [
            True,
            False,
        ]
    assert (
        admin.error(routes.SET_THROTTLE, target="0x1", requests_per_second=1) == "UNKNOWN_SESSION"
    )
    assert (
        admin.error(routes.SET_THROTTLE, target="example.org", requests_per_second=1)
        == "BAD_REQUEST"
    )


def test_log_level_override_expires_and_does_not_hide_admin_api_events(
    node: Node, admin: Caller
) -> None:
    logged = len(node.events("admin.request"))
    assert admin(routes.SET_LOG_LEVEL, level="error").remaining_ms is None
    assert len(node.events("admin.request")) == logged
    assert "log level to error" in admin(routes.EVENTS, kind="admin", limit=1).events[0].message
    admin(routes.SET_LOG_LEVEL, level="error", duration_ms=50)
    wait_until(
        lambda: admin(routes.SUMMARY).log_level == "info", "the configured level is restored"
    )


def test_time_series_endpoint_reports_read_traffic(client: KazooClient, reader: Caller) -> None:
    def shows_reads() -> bool:
        client.exists("/")
        return any(
            sample.reads_per_second and sample.znodes for sample in reader(routes.SERIES).samples
        )

    wait_until(shows_reads, "a sample includes the reads")
