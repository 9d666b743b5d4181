"""Tests a znode copy from a real ClickHouse Keeper, and that ClickHouse accepts the gaps in its sequence numbers.

Embedded engines cannot fetch parts from each other, so a second replica is checked by the fetches that it queues.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest
from kazoo.exceptions import NoNodeError
from tests.compat.clickhouse.engine import Engine
from tests.compat.clickhouse.keeper_snapshot import (
    imitate_conversion,
    list_persistent,
    set_cversions,
    take_numbers,
)
from tests.compat.clickhouse.server import QueryError
from tests.integration.migration_process import DEADLINE_S, MigrationProcess

from harness.cluster import Keeper, Node
from harness.kazoo_client import kazoo_client
from harness.polling import wait_until
from harness.raw_client import RawClient
from raftkeeper.protocol import wire

pytestmark = [
    pytest.mark.compat,
    pytest.mark.timeout(900),
    pytest.mark.skipif(not Engine.runs_here(), reason="requires Linux on x86-64"),
]
both_origins = pytest.mark.parametrize("is_converted", [False, True], ids=["plain", "converted"])

TABLE = (
    "CREATE TABLE d.t (n UInt64, v UInt64) ENGINE = ReplicatedMergeTree('/test/t', '{replica}')"
    " PARTITION BY n % 2 ORDER BY n"
)
FAST_CLEANUP = (
    "ALTER TABLE d.t MODIFY SETTING cleanup_delay_period = 1, max_cleanup_delay_period = 1,"
    " cleanup_delay_period_random_add = 0"
)
DATABASE = "CREATE DATABASE r ENGINE = Replicated('/test/r', 'one', '{replica}') SETTINGS logs_to_keep = 10"


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    with Node(tmp_path / "node") as running:
        yield running


@contextmanager
def replica(directory: Path, server: Keeper | Node) -> Iterator[Engine]:
    """Run the ClickHouse replica that is named after its directory. Afterward, end its registrations."""
    # Embedded engines all have the same server UUID, so under one path they would end each other's sessions.
    settings = f"<sessions_path>/clickhouse/sessions/{directory.name}</sessions_path>"
    engine = Engine(directory, [server.port], settings)
    engine.replica = directory.name
    engine.environment["CHDB_AS_SERVER"] = "1"
    with engine:
        engine.query("SET distributed_ddl_task_timeout = 0, async_insert = 0, mutations_sync = 1")
        wait_for(engine, "SELECT count() FROM system.replicas WHERE is_readonly", [0])
        yield engine
    # The engine exits without closing its session, whose expiry would change the tree later.
    with kazoo_client(server.address) as client:
        for path in ("/test/t/replicas/{}/is_active", "/test/r/replicas/one|{}/active"):
            with suppress(NoNodeError):
                client.delete(path.format(directory.name))


def numbers(engine: Engine, query: str) -> list[int]:
    return [int(value) for (value,) in engine.query(query)]


def wait_for(engine: Engine, query: str, expected: list[int]) -> None:
    wait_until(lambda: numbers(engine, query) == expected, query, retry_on=(QueryError,))


def create_table(engine: Engine) -> None:
    engine.query("CREATE DATABASE d")
    engine.query(TABLE)


def insert(engine: Engine, rows: range) -> None:
    for row in rows:
        engine.query(f"INSERT INTO d.t (n) VALUES ({row})")


def start_copy(keeper: Keeper, node: Node, *options: str) -> MigrationProcess:
    # The login check needs srvr, which the embedded Keeper disables.
    # The engine that embeds it is also a client, and the other engines exit without closing their sessions.
    accepted = "--accept=login", "--accept=clients"
    return MigrationProcess(keeper.address, node.address, "--znode-copy", *accepted, *options)


def copy(keeper: Keeper, node: Node, *options: str) -> dict[str, Any]:
    """Copy the tree, and return the report."""
    with start_copy(keeper, node, *options) as migration:
        report = migration.follow().cut_over()
    assert report["done"]
    return report


def compare_next_numbers(keeper: Keeper, node: Node) -> dict[str, int]:
    """Check that no parent assigns a lower number on the target than on the source, and return the gaps."""
    with kazoo_client(keeper.address) as source, kazoo_client(node.address) as target:
        parents = list_persistent(source)
        expected, found = take_numbers(source, parents), take_numbers(target, parents)
    gaps = {path: found[path] - expected[path] for path in parents}
    assert {path: gap for path, gap in gaps.items() if gap < 0} == {}
    return gaps


@both_origins
def test_every_insert_is_readable_after_a_copy(
    keeper: Keeper, node: Node, tmp_path: Path, *, is_converted: bool
) -> None:
    with replica(tmp_path / "first", keeper) as first:
        create_table(first)
        insert(first, range(40))
    if is_converted:
        imitate_conversion(keeper)
    with start_copy(keeper, node) as migration:
        migration.follow()
        with replica(tmp_path / "first", keeper) as first:
            insert(first, range(40, 50))
            first.query("OPTIMIZE TABLE d.t FINAL")
        assert migration.cut_over()["done"]
    assert compare_next_numbers(keeper, node)["/test/t/block_numbers/0"] > 0
    with replica(tmp_path / "first", node) as first:
        insert(first, range(50, 70))
        assert numbers(first, "SELECT n FROM d.t ORDER BY n") == list(range(70))
        first.query("OPTIMIZE TABLE d.t FINAL")
    with replica(tmp_path / "first", node) as first:
        assert numbers(first, "SELECT n FROM d.t ORDER BY n") == list(range(70))


def test_replicas_of_a_table_accept_large_gaps(keeper: Keeper, node: Node, tmp_path: Path) -> None:
    with replica(tmp_path / "lagging", keeper) as lagging:
        create_table(lagging)
    with replica(tmp_path / "first", keeper) as first:
        create_table(first)
        insert(first, range(4))
        first.query("ALTER TABLE d.t UPDATE v = v + 1 WHERE 1")
    names = (
        "log",
        "mutations",
        "block_numbers/0",
        "replicas/first/queue",
        "replicas/lagging/queue",
    )
    parents = [f"/test/t/{name}" for name in names]
    set_cversions(keeper, dict.fromkeys(parents, 1_500_000_000))
    with start_copy(keeper, node, "--dry-run") as refused:
        assert refused.process.wait(DEADLINE_S) == 1
        assert "failed on [log_gaps], [high_block_numbers]" in refused.stderr()
    report = copy(keeper, node, "--accept=log_gaps", "--accept=high_block_numbers")
    # The log's cversion now contradicts its newest entry, so it gets the bound too.
    assert list(report["log_gaps"]["first"]) == ["/test/t/log"]
    assert list(report["high_block_numbers"]["first"]) == ["/test/t/block_numbers/0"]
    gaps = compare_next_numbers(keeper, node)
    assert all(gaps[path] > 1_000_000_000 for path in parents)

    with replica(tmp_path / "first", node) as first:
        first.query(FAST_CLEANUP)
        insert(first, range(4, 8))
        first.query("ALTER TABLE d.t UPDATE v = v + 1 WHERE 1")
        first.query("OPTIMIZE TABLE d.t FINAL")
        first.query("ALTER TABLE d.t ADD COLUMN extra UInt8")
        assert numbers(first, "SELECT v FROM d.t ORDER BY n") == [2] * 4 + [1] * 4
        parts = first.query("SELECT name FROM system.parts WHERE table = 't' AND active")
        assert len(parts) == 2

        def check_follows(other: Engine) -> None:
            queued = "SELECT new_part_name FROM system.replication_queue"
            wait_until(lambda: all(part in other.query(queued) for part in parts))
            wait_for(other, "SELECT count() FROM system.mutations", [2])
            wait_for(other, "SELECT count(extra) FROM d.t", [0])

        with kazoo_client(node.address) as client:
            assert client.get("/test/t/replicas/lagging/is_lost")[0] == b"0"
        with replica(tmp_path / "lagging", node) as lagging:
            check_follows(lagging)
        with replica(tmp_path / "new", node) as new:
            new.query("CREATE DATABASE d")
            new.query(TABLE.replace("v UInt64", "v UInt64, extra UInt8"))
            check_follows(new)


@both_origins
def test_replica_that_starts_late_is_not_marked_as_lost(
    keeper: Keeper, node: Node, tmp_path: Path, *, is_converted: bool
) -> None:
    """With a gap, the late replica's log pointer would lie before every entry that the next cleanup keeps."""
    with replica(tmp_path / "first", keeper) as first:
        create_table(first)
        first.query(FAST_CLEANUP)
        insert(first, range(15))
        wait_for_cleanup(keeper, "/test/t/log/log-0000000000")
    if is_converted:
        imitate_conversion(keeper)
    with replica(tmp_path / "late", keeper) as late:
        create_table(late)
        late.query("TRUNCATE TABLE d.t")
    assert copy(keeper, node)["log_gaps"]["count"] == 0
    with kazoo_client(node.address) as client:
        oldest = min(client.get_children("/test/t/log"))
    with replica(tmp_path / "first", node) as first:
        insert(first, range(15, 45))
        wait_for_cleanup(node, f"/test/t/log/{oldest}")
        with kazoo_client(node.address) as client:
            # Otherwise, a later cleanup would mark the replica.
            pointer = int(client.get("/test/t/replicas/late/log_pointer")[0])
            assert f"log-{pointer:010}" in client.get_children("/test/t/log")
            assert client.get("/test/t/replicas/late/is_lost")[0] == b"0"


def wait_for_cleanup(server: Keeper | Node, entry: str) -> None:
    with kazoo_client(server.address) as client:
        wait_until(lambda: not client.exists(entry), f"ClickHouse deletes {entry}")


@both_origins
def test_queue_is_exact_unless_its_newest_entry_was_deleted(
    keeper: Keeper, node: Node, *, is_converted: bool
) -> None:
    with kazoo_client(keeper.address) as client:
        for queue, deleted in (("/test/trimmed", 0), ("/test/cut", 4)):
            entries = [
                client.create(f"{queue}/query-", sequence=True, makepath=True) for _ in range(5)
            ]
            client.delete(entries[deleted])
    if is_converted:
        imitate_conversion(keeper)
    assert list(copy(keeper, node, "--accept=log_gaps")["log_gaps"]["first"]) == ["/test/cut"]
    assert compare_next_numbers(keeper, node)["/test/trimmed"] == 0


@both_origins
def test_lagging_replica_of_a_database_keeps_its_rows(
    keeper: Keeper, node: Node, tmp_path: Path, *, is_converted: bool
) -> None:
    """After a gap above `logs_to_keep`, the replica would be recovered, with an empty table."""
    with replica(tmp_path / "first", keeper) as first:
        first.query(DATABASE)
        first.query("CREATE TABLE r.own (n UInt64) ENGINE = MergeTree ORDER BY n")
    if is_converted:
        imitate_conversion(keeper)
    with replica(tmp_path / "first", keeper) as first:
        for number in range(20):
            first.query(f"CREATE VIEW r.view{number} AS SELECT 1")
    with replica(tmp_path / "lagging", keeper) as lagging:
        lagging.query(DATABASE)
        lagging.query("SYSTEM SYNC DATABASE REPLICA r")
        lagging.query("INSERT INTO r.own VALUES (1)")
    copy(keeper, node)
    gaps = compare_next_numbers(keeper, node)

    with replica(tmp_path / "first", node) as first:
        first.query("ALTER TABLE r.own ADD COLUMN extra UInt8 DEFAULT 7")
    with replica(tmp_path / "lagging", node) as lagging:
        wait_for(lagging, "SELECT count() FROM r.own WHERE extra = 0", [0])
        assert numbers(lagging, "SELECT extra FROM r.own") == [7]
    with replica(tmp_path / "new", node) as new:
        new.query(DATABASE)
        wait_for(new, "SELECT count() FROM system.tables WHERE database = 'r'", [21])
    assert gaps["/test/r/counter"] == 0


def test_wrapped_cversion_is_refused(keeper: Keeper, node: Node) -> None:
    with kazoo_client(keeper.address) as client:
        client.create("/test")
    set_cversions(keeper, {"/test": (1 << 31) - 1})
    with kazoo_client(keeper.address) as client:
        client.create("/test/child")
    with start_copy(keeper, node) as migration:
        assert migration.process.wait(DEADLINE_S) == 1
        assert "'/test': its cversion has wrapped" in migration.stderr()


def test_dry_run_lists_the_names_that_the_target_rejects(keeper: Keeper, node: Node) -> None:
    with RawClient(keeper.port) as client:
        client.handshake()
        for path in ("/😀".encode(), b"/a\xff", b"/a\xff/b", b"/a\0", b"/..", "/é".encode()):
            body = wire.buffer(path) + wire.buffer(b"") + wire.OPEN_ACL + bytes(4)
            assert client.call(wire.CREATE, body).error == wire.OK
    for option in ("--dry-run", "--cutover"):
        with start_copy(keeper, node, option) as migration:
            invalid = migration.report(1)["invalid"]["first"]
        assert set(invalid) == {"/😀", r"/a\xff", "/a\0", "/.."}
