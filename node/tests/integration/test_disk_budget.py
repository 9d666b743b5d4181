"""Tests of real nodes whose volumes run out of space."""

import os
import re
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest
from tests.integration.small_disk import MIB, fill, small_disk

from harness.cluster import Ensemble, Node
from harness.cluster.admin import AdminEnsemble
from harness.command import run_command
from harness.guides import DOCUMENTS
from harness.polling import TIMEOUT_S, wait_until
from harness.raw_client import RawClient
from harness.segments import find_segments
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
        first, *_, spare = find_segments(root / "data")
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


SCALE = 16
"""The tests of the sizing guide divide all sizes by this, as `SMALL` does with a segment."""


def documented_mib(state_mib: int, catch_up_log_mib: int) -> int:
    """Return the size of a single volume that the sizing guide calls enough."""
    page = (DOCUMENTS / "operating/sizing.md").read_text().replace("\n", " ")
    state_factor, fixed_mib, log_factor = re.findall(
        r"(?s)\*\*(\w+) times the state size.*?(\d+) MiB, plus (\w+) times the log", page
    )[0]
    numbers = {"three": 3, "ten": 10}
    return (
        numbers[state_factor.lower()] * state_mib
        + int(fixed_mib) // SCALE
        + numbers[log_factor] * catch_up_log_mib
    )


def create_state(node: Node, mib: int) -> None:
    with connect(node) as client:
        for number in range(mib * MIB // VALUE_BYTES):
            assert client.create(f"/{number}", os.urandom(VALUE_BYTES)).error == wire.OK


@pytest.mark.parametrize("state_mib", [0, 6])
def test_forced_recovery_finds_room_on_the_documented_volumes(
    tmp_path: Path, state_mib: int
) -> None:
    ensemble = AdminEnsemble(tmp_path, **SMALL)
    mib = documented_mib(state_mib, catch_up_log_mib=0)
    survivor, other = ensemble.nodes[1], ensemble.nodes[2]
    with small_disk(survivor, mib), small_disk(other, mib), ensemble:
        create_state(survivor, state_mib)
        overwrite(survivor, mib)  # History fills the volumes.
        ensemble.stop()
        for node in (survivor, other):
            node.settings["peer_address"] = f"{node.host}:{node.settings['peer_port']}"
            node.settings["ensemble_recovery"] = f"1@{survivor.settings['peer_address']}"
            del node.settings["ensemble_member"]
            node.launch()
        survivor.wait_until_ready()
        wait_until(lambda: ensemble.is_waiting(2))
        address = other.settings["peer_address"]
        run_command("member", "add", address, "--endpoints", ensemble.endpoint(1))
        other.wait_until_ready()
        overwrite(other, mib // 4)
        assert not survivor.events("snapshot.failed")


@contextmanager
def writing(node: Node) -> Iterator[None]:
    """Write in the background, as fast as the node accepts it."""
    done = threading.Event()

    def write() -> None:
        while not done.is_set():
            overwrite(node, 1)

    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            yield
        finally:
            done.set()
        writer.result()


def test_leader_warns_if_it_has_no_room_for_the_log_of_a_catch_up(tmp_path: Path) -> None:
    ensemble = AdminEnsemble(tmp_path, peer_snapshot_bytes_per_s=MIB, **SMALL)
    first, second, late = ensemble.members
    with small_disk(first), small_disk(second), ensemble:
        late.stop()
        leader = ensemble.nodes[ensemble.leader()]
        create_state(leader, 8)
        overwrite(leader, 64)
        assert not leader.events("storage.follower_log_released"), "a stopped member needs no log"
        late.launch()
        with writing(leader):
            warning, *_ = wait_until(lambda: leader.events("storage.follower_log_released"))
        assert warning["member"] == 3
        late.wait_until_ready()


def test_member_catches_up_with_one_snapshot_on_the_documented_volumes(tmp_path: Path) -> None:
    state_mib, catch_up_log_mib = 4, 48
    ensemble = AdminEnsemble(
        tmp_path,
        peer_snapshot_bytes_per_s=MIB,
        snapshot_every_log_bytes=256 * MIB // SCALE,
        **SMALL,
    )
    first, second, late = ensemble.members
    mib = documented_mib(state_mib, catch_up_log_mib)
    with small_disk(first, mib), small_disk(second, mib), ensemble:
        late.stop()
        leader = ensemble.nodes[ensemble.leader()]
        create_state(leader, state_mib)
        overwrite(leader, mib)
        late.launch()
        wait_until(lambda: list(late.data_directory.glob("snapshots/*")), "the transfer begins")
        overwrite(leader, catch_up_log_mib)
        with connect(late) as client:
            assert client.set("/", b"").error == wire.OK
        assert len(late.events("peer.snapshot_fetched")) == 1
        assert not leader.events("storage.follower_log_released")


def test_snapshot_is_not_throttled_for_a_member_that_writes_wait_for(tmp_path: Path) -> None:
    state_mib = 4
    # At this rate, the transfer would outlast the wait for it.
    bytes_per_s = int(state_mib * MIB / (3 * TIMEOUT_S))
    ensemble = AdminEnsemble(tmp_path, peer_snapshot_bytes_per_s=bytes_per_s, **SMALL)
    survivor, failed, late = ensemble.members
    # The small disk cannot keep the log that the late member needs.
    with small_disk(survivor), ensemble:
        late.stop()
        ensemble.make_leader(1)
        create_state(survivor, state_mib)
        overwrite(survivor, 64)
        failed.kill()
        late.launch()
        wait_until(lambda: late.events("peer.snapshot_fetched"), "the snapshot has arrived")
        overwrite(survivor, 1)
