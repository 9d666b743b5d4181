"""Tests that a member that stops or is drained frees ClickHouse's locks, and no others."""

from pathlib import Path

import pytest

from harness.cluster import Node
from harness.cluster.admin import AdminEnsemble
from harness.polling import wait_until
from harness.raw_client import RawClient
from raftkeeper.protocol import wire

FILTERED_LIST = 500
TIMEOUT_MS = 600_000
"""So long that no session expires during a test."""


def lock(client: RawClient, path: str, *, is_clickhouse: bool) -> None:
    """Create an ephemeral znode. Both kinds of client read the feature flags, but only ClickHouse does so first."""
    client.handshake(TIMEOUT_MS)
    if is_clickhouse:
        client.get("/keeper/feature_flags")
        client.call(FILTERED_LIST, wire.read_body("/") + b"\0")
    assert client.create(path, flags=wire.EPHEMERAL).error == wire.OK
    client.get("/keeper/feature_flags")


def held_locks(node: Node) -> list[str]:
    with RawClient(node.port) as client:
        client.handshake()  # a write, which is ordered after any closed session
        return [path for path in ("/clickhouse", "/java") if client.exists(path).error == wire.OK]


@pytest.mark.parametrize("how", ["stop the leader", "drain a follower"])
def test_member_closes_only_the_sessions_of_clickhouse(tmp_path: Path, how: str) -> None:
    with AdminEnsemble(tmp_path, session_max_timeout_ms=TIMEOUT_MS) as ensemble:
        number = ensemble.leader() if how == "stop the leader" else ensemble.leader() % 3 + 1
        node = ensemble.nodes[number]
        with RawClient(node.port) as clickhouse, RawClient(node.port) as java:
            lock(clickhouse, "/clickhouse", is_clickhouse=True)
            lock(java, "/java", is_clickhouse=False)
            if how == "stop the leader":
                node.stop()
            else:
                ensemble.client().ask(ensemble.endpoint(number), "POST", "/v1/drain")
        wait_until(lambda: held_locks(ensemble.nodes[number % 3 + 1]) == ["/java"])


def test_standalone_node_closes_the_sessions_of_clickhouse(tmp_path: Path) -> None:
    with Node(tmp_path, session_max_timeout_ms=TIMEOUT_MS) as node:
        with RawClient(node.port) as clickhouse, RawClient(node.port) as java:
            lock(clickhouse, "/clickhouse", is_clickhouse=True)
            lock(java, "/java", is_clickhouse=False)
            node.restart()
        assert held_locks(node) == ["/java"]
