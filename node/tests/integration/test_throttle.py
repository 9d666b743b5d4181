"""Tests for client throttling over real sockets."""

import re
from pathlib import Path

import pytest
from tests.integration.admin_caller import Caller

from harness.cluster import Node
from harness.cluster.admin import AdminEnsemble
from harness.polling import wait_until
from harness.raw_client import RawClient
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol import wire
from raftkeeper.protocol.wire import format_hex

SESSION_TIMEOUT_MS = 6_000
REQUESTS_PER_SECOND = 10
BACKLOG_S = 10
"""How long the requests would take at the limit. This is deliberately longer than the session timeout."""


@pytest.mark.slow
def test_throttled_session_on_a_follower_does_not_expire(tmp_path: Path) -> None:
    """The client sends no pings while it waits for responses, like ZooKeeper's C client."""
    with AdminEnsemble(tmp_path) as ensemble:
        follower = ensemble.nodes[ensemble.leader() % 3 + 1]
        admin = Caller(follower)
        with RawClient(follower.port, timeout_s=60.0) as client:
            session = format_hex(client.handshake(SESSION_TIMEOUT_MS).session)
            admin(routes.SET_THROTTLE, target=session, requests_per_second=REQUESTS_PER_SECOND)
            xids = [
                client.send(wire.CREATE, wire.create_body(f"/{number}", b"", wire.EPHEMERAL))
                for number in range(REQUESTS_PER_SECOND * BACKLOG_S)
            ]
            responses = [client.read_response() for _ in xids]
            assert [(response.xid, response.error) for response in responses] == [
                (xid, wire.OK) for xid in xids
            ]
            assert admin(routes.SESSION, id=session).session.ephemerals == len(xids)


@pytest.mark.slow
def test_hung_client_loses_its_lock_despite_a_backlog_of_hours(tmp_path: Path) -> None:
    with AdminEnsemble(tmp_path) as ensemble:
        follower = ensemble.nodes[ensemble.leader() % 3 + 1]
        lock = wire.create_body("/lock", b"", wire.EPHEMERAL)
        with RawClient(follower.port) as holder, RawClient(follower.port) as rival:
            session = format_hex(holder.handshake(SESSION_TIMEOUT_MS).session)
            rival.handshake(SESSION_TIMEOUT_MS)
            assert holder.call(wire.CREATE, lock).error == wire.OK
            Caller(follower)(routes.SET_THROTTLE, target=session, requests_per_second=1)
            for _ in range(20_000):
                holder.send(wire.EXISTS, wire.read_body("/"))
            wait_until(
                lambda: rival.call(wire.CREATE, lock).error == wire.OK, "the lock to be free"
            )


def test_throttle_names_an_address_as_the_member_records_it(tmp_path: Path) -> None:
    with Node(tmp_path, admin=True) as node, RawClient(node.port).handshake() as client:
        admin = Caller(node)
        for nobody in ("0.0.0.0", "::", "::ffff:0.0.0.0", "224.0.0.1"):
            error = admin.error(routes.SET_THROTTLE, target=nobody, requests_per_second=5)
            assert error == "BAD_REQUEST"
        admin(routes.SET_THROTTLE, target="::ffff:127.0.0.1", requests_per_second=5)
        connection = admin(routes.SESSION, id=format_hex(client.session)).session.connection
        assert connection is not None
        assert connection.throttle == 5


def test_throttled_requests_never_lower_a_latency_count(tmp_path: Path) -> None:
    """The throughput of `top` and the console takes a lower count for a reset, and then shows the total."""

    def count_fastest() -> int:
        line = re.search(
            r"request_read_latency_seconds_bucket\{.*?\} (\d+)", node.http_get("/metrics")
        )
        assert line is not None
        return int(line[1])

    with Node(tmp_path, admin=True) as node, RawClient(node.port).handshake(30_000) as client:
        Caller(node)(routes.SET_THROTTLE, target="127.0.0.1", requests_per_second=50)
        for _ in range(100):
            client.send(wire.EXISTS, wire.read_body("/"))
        for _ in range(100):
            client.read_response()
        before = count_fastest()
        assert before > 0
        with RawClient(node.port).handshake() as other:
            other.exists("/")
        assert count_fastest() >= before
