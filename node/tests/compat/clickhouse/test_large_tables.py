"""ClickHouse works with large tables on a member that has the operator's default memory limit.

Each test makes ClickHouse send requests above ZooKeeper's limit of 1 MiB. Background tasks only log their failures and
retry, so every test also fails on a Keeper error in ClickHouse's log.
"""

from __future__ import annotations

import struct
import time
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest
from tests.compat.clickhouse.engine import Engine
from tests.integration.node_process import NodeProcess
from tests.integration.wire import Wire

from raftkeeper.testing import client_wire as wire

pytestmark = [
    pytest.mark.compat,
    pytest.mark.timeout(1800),
    pytest.mark.skipif(not Engine.runs_here(), reason="for Linux on x86-64"),
]

COUNT = 20_000
POD_MEMORY_BYTES = 1 << 30
DEADLINE_S = 600
SEQUENTIAL = 2

SHARD = "/clickhouse/tables/0f8fad5b-d9cb-469f-a165-70867728950e"
TABLE, REPLICA = f"{SHARD}/01", "chi-main-main-0-0"
CREATE_TABLE = f"""
CREATE TABLE d.t (k UInt32) ENGINE = ReplicatedMergeTree('{TABLE}', '{REPLICA}') PARTITION BY k ORDER BY ()
SETTINGS cleanup_delay_period = 1, max_cleanup_delay_period = 1, cleanup_delay_period_random_add = 0,
    min_replicated_logs_to_keep = 10, replicated_deduplication_window = 10, finished_mutations_to_keep = 10,
    old_parts_lifetime = 0
"""
LOG_ENTRY = """format version: 4
create_time: 2026-01-01 00:00:00
source replica: other
block_id: \nget
0_{0}_{0}_0
"""
MUTATION = """format version: 1
create time: 2026-01-01 00:00:00
source replica: other
block numbers count: 0
commands: DELETE WHERE k = {0}
alter version: -1"""


@pytest.fixture
def node(tmp_path: Path) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path, memory_limit_bytes=POD_MEMORY_BYTES) as running:
        yield running


@pytest.fixture
def engine(node: NodeProcess, tmp_path: Path) -> Iterator[Engine]:
    with Engine(tmp_path / "engine", [node.port]) as running:
        running.query("CREATE DATABASE d ENGINE = Atomic")
        yield running
        assert running.keeper_errors() == []


def test_table_with_many_parts(engine: Engine) -> None:
    """Each part is in its own partition, so a mutation locks all of them with one multi."""
    engine.query(CREATE_TABLE)
    engine.query("SYSTEM STOP MERGES d.t")
    engine.query("SYSTEM STOP CLEANUP d.t")
    for first in range(0, COUNT, 1000):
        engine.query(
            f"INSERT INTO d.t SETTINGS max_partitions_per_insert_block = 0"
            f" SELECT number FROM numbers({first}, 1000)"
        )
    assert children(engine, f"replicas/{REPLICA}/parts") == COUNT
    engine.query("DETACH TABLE d.t SYNC")
    attach(engine)
    assert engine.query("SELECT count() FROM d.t") == [[str(COUNT)]]
    wait_for_cleanup(engine, "log")
    engine.query("SYSTEM STOP MERGES d.t")
    engine.query("SYSTEM STOP REPLICATION QUEUES d.t")
    engine.query("ALTER TABLE d.t DELETE WHERE k = 1 SETTINGS mutations_sync = 0")
    assert children(engine, "mutations") == 1
    drop(engine)


def test_replica_with_a_long_queue(engine: Engine, node: NodeProcess) -> None:
    """The replica has fallen behind another one, whose entries the test writes."""
    engine.query(CREATE_TABLE)
    engine.query("SYSTEM STOP REPLICATION QUEUES d.t")
    append(node, "log/log-", map(LOG_ENTRY.format, range(COUNT)))
    wait_for_cleanup(engine, "log")
    engine.query("DETACH TABLE d.t SYNC")
    attach(engine)
    engine.query("SYSTEM STOP REPLICATION QUEUES d.t")
    wait_for(engine, f"SELECT queue_size > {COUNT * 0.9} FROM system.replicas")
    drop(engine)


def test_table_with_many_mutations(engine: Engine, node: NodeProcess) -> None:
    """The test writes the entries itself, and they affect no parts."""
    engine.query(CREATE_TABLE)
    engine.query("DETACH TABLE d.t SYNC")
    append(node, "mutations/", map(MUTATION.format, range(COUNT)))
    attach(engine)
    wait_for_cleanup(engine, "mutations")
    drop(engine)


@pytest.mark.parametrize(("rows", "value_bytes"), [(100_000, 1), (2000, 10_000)])
def test_keeper_map_is_written_and_read_in_single_requests(
    engine: Engine, rows: int, value_bytes: int
) -> None:
    engine.query("CREATE TABLE d.t (k UInt64, v String) ENGINE = KeeperMap('/t') PRIMARY KEY k")
    engine.query(f"INSERT INTO d.t SELECT number, repeat('x', {value_bytes}) FROM numbers({rows})")
    engine.query("ALTER TABLE d.t UPDATE v = upper(v) WHERE 1")
    keys = f"(SELECT number AS k FROM numbers({rows}))"
    for source in (
        "d.t",
        f"d.t WHERE k IN {keys}",
        f"{keys} n JOIN d.t USING k SETTINGS join_algorithm = 'direct'",
    ):
        total = engine.query(f"SELECT sum(countSubstrings(v, 'X')) FROM {source}")
        assert total == [[str(rows * value_bytes)]]
    engine.query("DELETE FROM d.t WHERE k > 0")
    assert engine.query("SELECT count() FROM d.t") == [["1"]]
    engine.query("DROP TABLE d.t SYNC")


def append(node: NodeProcess, prefix: str, values: Iterable[str]) -> None:
    """Create a sequential znode below the table for each value."""
    header, end = struct.pack(">i?i", wire.CREATE, False, -1), struct.pack(">i?i", -1, True, -1)
    creates = [
        header + wire.create_body(f"{TABLE}/{prefix}", value.encode(), SEQUENTIAL)
        for value in values
    ]
    with Wire(node.port, DEADLINE_S) as client:
        client.handshake(40_000)
        for first in range(0, len(creates), 1000):
            reply = client.call(wire.MULTI, b"".join(creates[first : first + 1000]) + end)
            assert reply.body.startswith(header[:4])


def attach(engine: Engine) -> None:
    engine.query("ATTACH TABLE d.t")
    wait_for(engine, "SELECT NOT is_readonly FROM system.replicas")


def drop(engine: Engine) -> None:
    engine.query("DROP TABLE d.t SYNC")
    assert engine.query(f"SELECT name FROM system.zookeeper WHERE path = '{SHARD}'") == []


def children(engine: Engine, path: str) -> int:
    return int(engine.query(f"SELECT numChildren {znode(path)}")[0][0])


def znode(path: str) -> str:
    """Return the clauses that select one znode below the table."""
    parent, _, name = f"{TABLE}/{path}".rpartition("/")
    return f"FROM system.zookeeper WHERE path = '{parent}' AND name = '{name}'"


def wait_for_cleanup(engine: Engine, path: str) -> None:
    wait_for(engine, f"SELECT numChildren < 100 {znode(path)}")


def wait_for(engine: Engine, condition: str) -> None:
    """Wait until the query returns 1. Fail early on a Keeper error."""
    deadline = time.monotonic() + DEADLINE_S
    while engine.query(condition) != [["1"]]:
        assert engine.keeper_errors() == []
        assert time.monotonic() < deadline, f"not true after {DEADLINE_S} s: {condition}"
        time.sleep(0.5)
