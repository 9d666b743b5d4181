"""Tests for sequence counters near and beyond ZooKeeper's 31 bits, with real nodes."""

import json
from pathlib import Path

import pytest
from tests.unit.migration.conversion.test_raftkeeper_cpp_source import znode

from harness.cluster import Node
from harness.cluster.admin import AdminEnsemble
from harness.command import run_command
from harness.polling import wait_until
from harness.raw_client import RawClient
from raftkeeper.migration.conversion.raftkeeper_cpp_replay import Replay
from raftkeeper.migration.conversion.records import SnapshotHeader
from raftkeeper.migration.conversion.source import new_state
from raftkeeper.migration.conversion.targets import write_first_member
from raftkeeper.protocol import wire

METRIC = "raftkeeper_sequence_usage_ratio"

pytestmark = pytest.mark.slow


def converted_node(directory: Path, counter: int) -> Node:
    """Return a node in whose data the next child of /queue gets the number `counter`."""
    state = new_state("keeper", verify_digest=False)
    header = SnapshotHeader(log_index=1, term=1, zxid=1000, next_session=1)
    Replay(state).apply_snapshot([header, znode("/", creates=1), znode("/queue", creates=counter)])
    state.finish()
    node = Node(directory / "converted", admin=True, auth_skip_acl="true")
    write_first_member(state, node.data_directory, "")
    return node


def create_next(node: Node, *, as_clickhouse: bool = True) -> int:
    """Create a sequential child of /queue, and return its number."""
    with RawClient(node.port) as client:
        client.handshake()
        if as_clickhouse:
            client.get("/keeper/feature_flags")
        return int(
            client.create("/queue/n", flags=wire.SEQUENTIAL).data().removeprefix(b"/queue/n")
        )


def test_node_warns_before_the_limit_of_the_client_that_uses_the_counter(tmp_path: Path) -> None:
    with converted_node(tmp_path, 1_700_000_000) as node:
        create_next(node)
        assert node.metric(METRIC) == pytest.approx(0.17)
        create_next(node, as_clickhouse=False)
        assert node.metric(METRIC) == pytest.approx(1_700_000_000 / 2**31)
        (warning,) = wait_until(lambda: node.events("sequence_counter.near_limit"))
        assert (warning["path"], warning["limit"]) == ("/queue", 2**31)


def test_counter_survives_restarts_backups_and_restores(tmp_path: Path) -> None:
    first, backups = (1 << 32) + 5, tmp_path / "backups"
    with converted_node(tmp_path, first) as node:
        assert create_next(node) == first
        node.kill()
        node.start()
        assert create_next(node) == first + 1
        run_command("backup", "create", backups, "--endpoints", f"{node.host}:{node.admin_port}")
        node.stop()
        exported = run_command(
            "data", "export", node.data_directory, "--to", tmp_path / "exported", "--json"
        )
        assert json.loads(exported.stdout)["overflowed_counters"] == ["/queue"]

    restored = Node(tmp_path / "restored")
    run_command("restore", "/", "--from-backup", backups, "--to-data-dir", restored.data_directory)
    with restored:
        assert create_next(restored) == first + 2

    with AdminEnsemble(tmp_path / "ensemble") as ensemble:
        nodes = list(ensemble.nodes.values())
        (backup,) = backups.glob("*.snap")
        run_command(
            "restore", "/queue", "--from-backup", backup, "--into", nodes[0].address, "--yes"
        )
        assert [create_next(node) for node in nodes] == [first + 2, first + 3, first + 4]
        with RawClient(nodes[0].port) as client:
            zxid = client.handshake().create("/restore-point").zxid
            assert create_next(nodes[1]) == first + 5
            remove_recursive = wire.string("/queue") + (100).to_bytes(4)
            assert client.call(503, remove_recursive).error == wire.OK
        endpoints = ",".join(map(ensemble.endpoint, ensemble.nodes))
        run_command("restore", "/queue", "--zxid", hex(zxid), "--yes", "--endpoints", endpoints)
        assert create_next(nodes[2]) == first + 6
