"""Tests an ensemble whose log indexes and zxids need more than 32 bits."""

import json
from pathlib import Path
from queue import Queue

import pytest
from kazoo.protocol.states import WatchedEvent

from harness.cluster import Node, applied_zxid
from harness.cluster.admin import AdminEnsemble
from harness.command import run_command
from harness.kazoo_client import kazoo_client
from harness.polling import TIMEOUT_S
from raftkeeper.protocol.admin_models.ensemble import AddMember
from raftkeeper.protocol.admin_routes import ADD_MEMBER

WRITES = 60


def read_czxids(node: Node) -> dict[str, int]:
    with kazoo_client(node.address) as client:
        client.sync("/")
        paths = [f"/queue/{name}" for name in client.get_children("/queue")]
        return {path: client.exists(path).czxid for path in paths}


def write_and_watch(node: Node) -> dict[str, int]:
    """Create znodes under a watched parent, and return their czxids."""
    events: Queue[WatchedEvent] = Queue()
    czxids = {}
    with kazoo_client(node.address) as client:
        client.ensure_path("/queue")
        for _ in range(WRITES):
            client.get_children("/queue", watch=events.put)
            path, stat = client.create("/queue/n-", sequence=True, include_data=True)
            assert events.get(timeout=TIMEOUT_S).path == "/queue"
            czxids[path] = stat.czxid
    return czxids


@pytest.mark.parametrize(
    "start_index", [139_000_000_000, 33 * 2**32 - WRITES // 2], ids=["139 billion", "across 2^32"]
)
def test_data_survives_failover_catch_up_restart_and_restore(
    tmp_path: Path, start_index: int
) -> None:
    with AdminEnsemble(tmp_path, start_index=start_index) as ensemble:
        killed = ensemble.nodes[ensemble.leader()]
        killed.kill()
        leader = ensemble.nodes[ensemble.leader()]
        (follower,) = (node for node in ensemble.members if node not in (killed, leader))
        follower.wait_until_ready()
        czxids = write_and_watch(follower)
        first = min(czxids.values())
        assert start_index < first < start_index + WRITES // 2
        assert list(czxids.values()) == list(range(first, first + WRITES))
        assert applied_zxid(follower) > start_index + WRITES

        killed.start()
        assert read_czxids(killed) == czxids

        # No log reaches back to the first index, so a new member can catch up only from a snapshot.
        admin = ensemble.client(timeout_s=TIMEOUT_S)
        for number in ensemble.nodes:
            admin.take_snapshot(ensemble.endpoint(number))
        admin.change(ADD_MEMBER, AddMember(address=ensemble.start_waiting(4)), None)
        added = ensemble.nodes[4]
        added.wait_until_ready()
        assert read_czxids(added) == czxids
        assert added.events("snapshot.restore")[0]["index"] > start_index + WRITES

        ensemble.kill()
        ensemble.start()
        for node in ensemble.members:
            assert read_czxids(node) == czxids

        arguments = ((tmp_path / "backups").as_uri(), "--endpoints", ensemble.endpoint(1), "--json")
        backup = json.loads(run_command("backup", "create", *arguments).stdout)
        assert backup["index"] > start_index + WRITES

    restored = Node(tmp_path / "restored")
    run_command(
        "restore",
        "/",
        "--from-backup",
        backup["location"],
        "--to-data-dir",
        restored.data_directory,
    )
    with restored:
        assert read_czxids(restored) == czxids
        assert min(write_and_watch(restored).values()) > max(czxids.values())
