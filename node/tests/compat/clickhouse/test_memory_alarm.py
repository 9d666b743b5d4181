"""Tests that ClickHouse can free space while the memory alarm is active."""

from itertools import count
from pathlib import Path

import pytest
from tests.compat.clickhouse.engine import Engine
from tests.compat.clickhouse.server import QueryError

from harness.cluster import Node
from harness.polling import wait_until
from harness.raw_client import RawClient
from raftkeeper.protocol import wire

pytestmark = [
    pytest.mark.compat,
    pytest.mark.timeout(900),
    pytest.mark.skipif(not Engine.runs_here(), reason="requires Linux on x86-64"),
]

EPHEMERAL, SEQUENTIAL = 1, 2


def run_away(node: Node) -> None:
    """Write ever smaller znodes of each kind, in new sessions, until all of them are rejected."""
    names = count()
    for size in (900_000, 4000, 100, 0):
        for flags in (wire.PERSISTENT, EPHEMERAL, SEQUENTIAL):
            for _ in range(3):
                with RawClient(node.port, timeout_s=60).handshake(40_000) as client:
                    client.create("/runaway")
                    while not client.create(f"/runaway/{next(names)}-", bytes(size), flags).error:
                        pass
    assert node.metric("raftkeeper_memory_alarm") == 1


def test_clickhouse_removes_data_and_reconnects_despite_runaway_writers(tmp_path: Path) -> None:
    with (
        Node(tmp_path / "node", memory_limit_bytes=128 << 20) as node,
        Engine(tmp_path / "engine", [node.port]) as engine,
    ):
        engine.query(
            "CREATE TABLE t (p UInt64, v UInt64) ENGINE = ReplicatedMergeTree('/tables/t', 'r1')"
            " PARTITION BY p ORDER BY v"
        )
        for value in range(2):
            engine.query(f"INSERT INTO t SELECT number, {value} FROM numbers(20)")
        run_away(node)
        engine.query("ALTER TABLE t DROP PARTITION 1")
        engine.query("OPTIMIZE TABLE t PARTITION 2 FINAL")
        engine.query("ALTER TABLE t DELETE WHERE v = 1 SETTINGS mutations_sync = 2")
        assert engine.query("SELECT count() FROM t") == [["19"]]

        node.restart()
        wait_until(
            lambda: engine.query("ALTER TABLE t DROP PARTITION 2") == [],
            "the table has left read-only mode",
            retry_on=(QueryError,),
        )

        def insert_forever() -> None:
            for value in range(2, 10_000):
                engine.query(
                    f"INSERT INTO t SETTINGS insert_keeper_max_retries = 0 VALUES (3, {value})"
                )

        with pytest.raises(QueryError):
            insert_forever()
        assert node.metric("raftkeeper_memory_alarm") == 1
        engine.query("TRUNCATE TABLE t")
        assert engine.query("SELECT count() FROM t") == [["0"]]
