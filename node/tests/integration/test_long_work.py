"""Tests of long work on real nodes, whose snapshots are slowed until the test has seen their progress.

See docs/design/storage.md#long-work-has-no-deadline.
"""

import re
from pathlib import Path

import pytest

from harness.cluster import Node
from harness.cluster.admin import AdminEnsemble
from harness.cluster.node import TOKEN
from harness.polling import TIMEOUT_S, wait_until
from harness.raw_client import RawClient
from harness.snapshot_delay import SnapshotDelay
from raftkeeper.backup.creating import create_backup
from raftkeeper.backup.repository import BackupError, open_repository
from raftkeeper.backup.sources import STALLED_MS
from raftkeeper.client.admin import Access, AdminClient, AdminError
from raftkeeper.protocol import wire

ZNODES = 2_000
SLOW_MS, FOREVER_MS = 20, 600_000


def fill(node: Node, prefix: str) -> None:
    with RawClient(node.port) as client:
        client.handshake()
        for number in range(ZNODES):
            client.send(wire.CREATE, wire.create_body(f"{prefix}{number}", b""))
        for _ in range(ZNODES):
            client.read_response()


def test_backup_and_startup_show_their_progress(tmp_path: Path) -> None:
    delay = SnapshotDelay(tmp_path / "delay")
    node = Node(tmp_path / "node", admin=True, snapshot_on_exit="true")
    node.environment |= delay.install()
    endpoint = f"127.0.0.1:{node.admin_port}"
    client = AdminClient(Access((endpoint,), TOKEN, timeout_s=TIMEOUT_S))
    written: set[int] = set()

    def progress(stage: str, done: int, _total: int) -> None:
        if stage == "Writing a snapshot":
            written.add(done)
        if len(written) == 3:
            delay.set(0)

    with node:
        fill(node, "/a")
        delay.set(SLOW_MS)
        create_backup(client, open_repository(str(tmp_path / "backups"))[0], progress=progress)
        assert len(written) >= 3

        fill(node, "/b")
        node.stop()
        assert len(node.events("snapshot.taken")) == 2

        delay.set(SLOW_MS)
        node.launch()
        loading = re.compile(r"reading the data: loading the snapshot \(\d+%\)")
        wait_until(
            lambda: loading.match(node.readiness()[1].get("reason", "")), "the load is reported"
        )
        wait_until(
            lambda: "loading" in client.ask(endpoint, "GET", "/v1/status")["progress"]["work"],
            "the status shows the load",
        )
        delay.set(0)


@pytest.mark.slow
def test_stalled_backup_asks_no_other_member_and_the_next_one_does(tmp_path: Path) -> None:
    delay = SnapshotDelay(tmp_path / "delay")
    ensemble = AdminEnsemble(tmp_path)
    ensemble.nodes[3].environment |= delay.install()
    ensemble.nodes[3].settings["ensemble_priority"] = 0
    repository, _ = open_repository(str(tmp_path / "backups"))
    with ensemble:
        wait_until(
            lambda: ensemble.leader() != 3 and ensemble.status(3)["ready"], "member 3 follows"
        )
        leader = ensemble.leader()
        client = ensemble.client(3, leader, timeout_s=2)
        delay.set(FOREVER_MS)
        with pytest.raises(BackupError, match=f"stopped waiting for {ensemble.endpoint(3)}"):
            create_backup(client, repository)
        assert not ensemble.nodes[leader].events("snapshot.begin")
        wait_until(
            lambda: ensemble.status(3)["snapshot"]["progress"]["idle_ms"] >= STALLED_MS,
            "the status shows the stall",
        )
        client = ensemble.client(3, leader, timeout_s=TIMEOUT_S)
        assert create_backup(client, repository).member_id == leader
        delay.set(0)


def test_timeout_may_exceed_what_a_member_accepts(tmp_path: Path) -> None:
    with Node(tmp_path, admin=True) as node:
        endpoint = f"127.0.0.1:{node.admin_port}"
        client = AdminClient(Access((endpoint,), TOKEN, timeout_s=3_600))
        assert client.take_snapshot(endpoint)["bytes"]


def test_stopping_node_does_not_compress_the_chunks_of_its_aborted_snapshot(tmp_path: Path) -> None:
    delay = SnapshotDelay(tmp_path / "delay")
    node = Node(tmp_path / "node", admin=True)
    node.environment |= delay.install()
    endpoint = f"127.0.0.1:{node.admin_port}"
    client = AdminClient(Access((endpoint,), TOKEN, timeout_s=TIMEOUT_S))

    def stop_node(_stage: str, done: int, _total: int) -> None:
        if done and not node.events("node.stopping"):
            node.stop()

    with node:
        fill(node, "/a")
        delay.set(500)  # All chunks together would take minutes.
        with pytest.raises(AdminError):
            client.take_snapshot(endpoint, stop_node)
        assert node.events("node.stopped")
