"""Tests of real nodes whose volumes run out of space."""

import os
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from tests.integration.small_disk import MIB, fill, small_disk

from harness.cluster import Ensemble, Node
from harness.polling import wait_until
from harness.raw_client import RawClient
from raftkeeper.protocol import wire

pytestmark = pytest.mark.slow

VALUE_BYTES = MIB // 8
SMALL: dict[str, Any] = {"storage_segment_bytes": 2 * MIB}


def connect(node: Node) -> RawClient:
    def attempt() -> RawClient:
        with ExitStack() as stack:
            client = stack.enter_context(RawClient(node.port, timeout_s=60)).handshake(40_000)
            stack.pop_all()
            return client

    return wait_until(attempt, "a session opens", retry_on=(OSError, EOFError))


def overwrite(node: Node, mib: int) -> None:
    with connect(node) as client:
        for _ in range(mib * MIB // VALUE_BYTES):
            assert client.set("/", os.urandom(VALUE_BYTES)).error == wire.OK


def test_log_is_released_with_a_warning_and_a_corrupt_snapshot_is_not_relied_on(
    tmp_path: Path,
) -> None:
    node = Node(tmp_path, **SMALL)
    with small_disk(node) as root, node:
        overwrite(node, 24)
        (snapshot,) = wait_until(lambda: list(root.glob("data/snapshots/*.snap")))
        os.truncate(snapshot, snapshot.stat().st_size - 1)
        node.freeze()
        (root / "ballast").write_bytes(bytes(34 * MIB))
        node.thaw()
        wait_until(lambda: node.events("history.released_early"))
        assert list(root.glob("data/snapshots/*.corrupt"))
        assert node.events("history.released_early")[0]["level"] == "warning"
        node.kill()
        overwrite(node.start(), 64)


def test_member_without_a_snapshot_or_any_free_space_recovers(tmp_path: Path) -> None:
    node = Node(tmp_path, **SMALL)
    with small_disk(node) as root, node:
        overwrite(node, 12)
        node.stop()
        assert not list(root.glob("data/snapshots/*"))
        fill(root / "ballast")
        node.start()
        wait_until(lambda: node.events("snapshot.taken"))
        overwrite(node, 32)


def test_full_member_frees_space_without_a_leader(tmp_path: Path) -> None:
    ensemble: Ensemble[Node] = Ensemble(tmp_path, **SMALL)
    node = ensemble.nodes[3]
    with small_disk(node) as root, ensemble:
        overwrite(node, 6)
        node.stop()
        ensemble.kill()
        first, *_, spare = sorted(root.glob("data/log/*.log"))
        assert not any(spare.read_bytes()[4096:])
        assert not list(root.glob("data/snapshots/*"))
        spare.unlink()
        fill(root / "ballast")
        os.truncate(root / "ballast", (root / "ballast").stat().st_size - MIB)
        node.launch()
        wait_until(lambda: spare.exists() and not first.exists())


def test_outgrown_volume_warns_then_rejects_writes_until_it_grows(tmp_path: Path) -> None:
    node = Node(tmp_path, **SMALL)
    with small_disk(node) as root:
        (root / "ballast").write_bytes(bytes(40 * MIB))
        with node, connect(node) as client:
            created = 0
            while not (error := client.create(f"/{created}", os.urandom(VALUE_BYTES)).error):
                created += 1
            assert error == -1  # SYSTEMERROR
            events = [record["event"] for record in node.log_records()]
            assert events.index("storage.nearly_full") < events.index("storage.full")
            assert "grow its volume" in node.events("storage.full")[0]["reason"]
            assert node.metric("raftkeeper_volume_too_small") == 1
            (root / "ballast").unlink()
            wait_until(lambda: not client.create("/later").error)
            assert not any(client.exists(f"/{number}").error for number in range(created))
            wait_until(lambda: node.metric("raftkeeper_volume_too_small") == 0)


def test_high_request_limit_reserves_nothing_and_admits_entries_larger_than_a_segment(
    tmp_path: Path,
) -> None:
    value = os.urandom(5 * MIB)
    ensemble: Ensemble[Node] = Ensemble(tmp_path, client_frame_bytes_max=256 * MIB, **SMALL)
    with small_disk(ensemble.nodes[1]), ensemble:
        with connect(ensemble.nodes[ensemble.leader()]) as client:
            for _ in range(8):
                assert client.set("/", value).error == wire.OK
        ensemble.kill()
        with connect(ensemble.start().nodes[1]) as client:
            assert value in client.get("/").body


def test_request_that_the_volume_cannot_hold_does_not_block_the_log(tmp_path: Path) -> None:
    node = Node(tmp_path, client_frame_bytes_max=256 * MIB, **SMALL)
    with small_disk(node), node:
        with connect(node) as client, pytest.raises((OSError, EOFError)):
            client.set("/", bytes(40 * MIB))
        assert node.events("storage.request_limit_lowered")
        overwrite(node, 1)
