"""Tests that a member whose state has diverged detects the divergence and repairs itself."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.integration.inspect_command import run_inspect

from harness.cluster import Ensemble
from harness.engines import engine_with
from harness.faulty_files import CountingWakeup
from harness.kazoo_client import kazoo_client
from harness.polling import wait_until
from raftkeeper.raft import EntryKind, Membership
from raftkeeper.storage import DataDirectory, DataFault, SnapshotMeta, StorageOptions

pytestmark = pytest.mark.slow


@pytest.fixture
def ensemble(tmp_path: Path) -> Iterator[Ensemble]:
    with Ensemble(tmp_path) as running:
        yield running


def snapshot_without(data_path: Path, znode: bytes) -> None:
    """Make a stopped node diverge by giving it a snapshot that omits the entry that created a znode."""
    data = DataDirectory.open(data_path, StorageOptions(record_bytes_max=4 << 20))
    recovered = data.recover()
    assert data.identity is not None
    engine = engine_with()
    writer = data.start_writer(wakeup=CountingWakeup(), disk=NoDisk())
    records = list(writer.read(1, recovered.last_index))
    assert any(znode in payload for _, _, _, payload in records)
    for index, _, kind, payload in records:
        skip = kind != EntryKind.BATCH or znode in payload
        engine.apply(index, b"" if skip else payload, 0)
    index, zxid = engine.snapshot_begin()
    configs = [payload for _, _, kind, payload in records if kind == EntryKind.CONFIG]
    job = data.snapshots.begin(
        SnapshotMeta(
            index=index,
            term=records[-1][1],
            zxid=zxid,
            membership=Membership.decode(configs[-1]).encode(),
            cluster_id=data.identity.cluster_id,
        )
    )
    while piece := engine.snapshot_next(1 << 20):
        job.add(piece)
    job.finish()
    writer.close()
    data.close()


class NoDisk:
    """A fake disk thread that discards writes. It lets the test open a log writer just to read the log."""

    def write_sync(
        self, fd: int, offset: int, data: bytes, note: object = None, overlaps: bool = False
    ) -> int:
        return 0

    def done(self) -> tuple[int, str, int]:
        return (0, "", 0)

    def fsync_us(self) -> list[tuple[int, bool]]:
        return []

    def close(self) -> None: ...


def test_diverged_member_repairs_itself(ensemble: Ensemble) -> None:
    leader = ensemble.leader()
    diverged = next(number for number in ensemble.nodes if number != leader)
    with kazoo_client(ensemble.hosts(leader), timeout=10) as writer:
        writer.create("/a", b"right")
        writer.create("/forgotten", b"right")
        node = ensemble.nodes[diverged]
        wait_until(
            lambda: ensemble_has(ensemble, diverged, "/forgotten"),
            "the member has applied the write",
        )
        node.kill()
        snapshot_without(node.directory / "data", b"/forgotten")
        node.launch()
        wait_until(lambda: bool(node.events("digest.diverged")), "the divergence is detected")
        wait_until(lambda: bool(node.events("digest.repaired")), "the state is repaired")
        wait_until(lambda: node.readiness()[0] == 200, "the member is ready again")
        assert ensemble_has(ensemble, diverged, "/forgotten")
        assert not (node.directory / "data" / "diverged").exists()


def test_member_marked_as_diverged_repairs_itself_after_a_restart(
    ensemble: Ensemble,
) -> None:
    leader = ensemble.leader()
    diverged = next(number for number in ensemble.nodes if number != leader)
    node = ensemble.nodes[diverged]
    node.kill()
    directory = node.directory / "data"
    data = DataDirectory.open(directory, StorageOptions(record_bytes_max=4 << 20))
    healthy = tuple(number for number in ensemble.nodes if number != diverged)
    data.mark_diverged(DataFault("the state of this member differs", healthy))
    data.close()
    inspected = run_inspect(directory)
    inspected.check_returncode()
    assert "the state of this member differs" in inspected.stdout
    assert "good" not in inspected.stdout
    node.launch()
    wait_until(lambda: bool(node.events("digest.repaired")), "the state is repaired")
    (known,) = node.events("digest.diverged")
    assert known["effect"] == "recorded by a previous run"
    wait_until(node.check_ready, "the member is ready again")
    assert not (directory / "diverged").exists()


def test_members_serve_again_after_their_markers_are_deleted(ensemble: Ensemble) -> None:
    """This is the runbook's advice for when no healthy member remains."""
    with kazoo_client(ensemble.hosts(), timeout=10) as client:
        client.create("/kept")
    for node in ensemble.nodes.values():
        node.kill()
        data = DataDirectory.open(node.data_directory, StorageOptions(record_bytes_max=4 << 20))
        data.mark_diverged(DataFault("the state of this member differs", ()))
        data.close()
    for node in ensemble.nodes.values():
        (node.data_directory / "diverged").unlink()
        node.launch()
    for node in ensemble.nodes.values():
        wait_until(node.check_ready, "the member is ready again")
    assert ensemble_has(ensemble, ensemble.leader(), "/kept")


def ensemble_has(ensemble: Ensemble, number: int, path: str) -> bool:
    with kazoo_client(ensemble.hosts(number), timeout=10) as client:
        return client.exists(path) is not None
