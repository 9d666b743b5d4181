"""Tests that a member with corrupt files reports the problem and does not affect the rest of the ensemble."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.integration.inspect_command import run_inspect

from harness.cluster import Node
from harness.cluster.admin import AdminEnsemble
from harness.faults.kill.torn_write import sector_bytes
from harness.kazoo_client import kazoo_client
from harness.polling import wait_until
from harness.segments import find_segments
from raftkeeper._engine import encode_mark, scan_block
from raftkeeper.client.health import assess_reports
from raftkeeper.client.probes import probe_ensemble
from raftkeeper.storage.data_faults import DataFault, write_fault
from raftkeeper.storage.files import RealFiles
from raftkeeper.storage.hard_state import MARK_OFFSET, LogMark
from raftkeeper.storage.identity import read_identity
from raftkeeper.storage.layout import CORRUPT_MARKER, IDENTITY

pytestmark = pytest.mark.slow


@pytest.fixture
def ensemble(tmp_path: Path) -> Iterator[AdminEnsemble]:
    with AdminEnsemble(tmp_path) as running:
        with kazoo_client(running.hosts(), timeout=10) as client:
            for number in range(50):
                client.create(f"/n-{number}", b"x" * 1000)
        yield running


def corrupt_log(data: Path) -> None:
    segment = find_segments(data)[0]
    content = bytearray(segment.read_bytes())
    content[10_000] ^= 0xFF
    segment.write_bytes(content)


def corrupt_identity(data: Path) -> None:
    identity = data / "identity"
    identity.write_bytes(identity.read_bytes().replace(b'"member_id": ', b'"member_id": 1'))


def lose_hard_state(data: Path) -> None:
    """Delete the stored term and vote. Without them, the member could vote twice in one term."""
    (data / "hard_state").unlink()


def lose_log(data: Path) -> None:
    """Delete the log, as if a separate log volume had been replaced."""
    shutil.rmtree(data / "log")


def lose_all_but_the_log(data: Path) -> None:
    """Simulate the replacement of the data volume when the log is on a separate volume."""
    for name in ("identity", "hard_state"):
        (data / name).unlink()
    shutil.rmtree(data / "snapshots")


def find_last_block(data: Path) -> tuple[Path, int, int]:
    """Return the segment file, start offset and end offset of the last log block."""
    found = []
    for segment in find_segments(data):
        content = segment.read_bytes()
        salt, offset = int.from_bytes(content[16:24], "little"), sector_bytes(segment)
        while block := scan_block(content, offset, salt):
            found.append((segment, offset, block[1]))
            offset = block[1]
    return found[-1]


def corrupt_last_block(data: Path) -> None:
    """Corrupt the last log block, which `hard_state` records as durable."""
    segment, start, _ = find_last_block(data)
    content = bytearray(segment.read_bytes())
    content[start + 40] ^= 0xFF
    segment.write_bytes(content)


@pytest.mark.parametrize(
    "corrupt",
    [corrupt_log, corrupt_identity, lose_hard_state, lose_log, lose_all_but_the_log],
)
def test_corrupt_member_is_live_but_not_ready(ensemble: AdminEnsemble, corrupt: object) -> None:
    number = next(n for n in ensemble.nodes if n != ensemble.leader())
    node = ensemble.nodes[number]
    node.kill()
    assert callable(corrupt)
    corrupt(node.directory / "data")
    node.launch()
    wait_until(lambda: bool(node.events("node.data_corrupt")), "the corruption is detected")
    status = ensemble.status(number)
    assert (status["role"], status["ready"]) == ("corrupt", False)
    assert status["corruption"] == status["reason"]
    assert "restart the member with an empty one" in status["corruption"]
    assert '"live": true' in node.http_get("/health/live")
    code, body = node.readiness()
    assert (code, body["reason"]) == (503, status["corruption"])
    with kazoo_client(
        ensemble.hosts(*(n for n in ensemble.nodes if n != number)), timeout=10
    ) as client:
        client.create("/after")
    assert node.terminate() == 1
    assert not node.events("node.failed")


def zero_half_of_the_log(data: Path) -> None:
    segment, _, end = find_last_block(data)
    content = segment.read_bytes()
    segment.write_bytes(content[: end // 2].ljust(len(content), b"\0"))


@pytest.mark.parametrize("corrupt", [corrupt_last_block, zero_half_of_the_log])
def test_member_with_a_truncated_log_recovers_from_its_peers(
    ensemble: AdminEnsemble, corrupt: object
) -> None:
    number = next(n for n in ensemble.nodes if n != ensemble.leader())
    node = ensemble.nodes[number]
    node.kill()
    assert callable(corrupt)
    corrupt(node.directory / "data")
    assert (
        "will be replicated from the other members" in run_inspect(node.directory / "data").stdout
    )
    node.launch()
    wait_until(lambda: node.readiness()[0] == 200, "the member is ready again")
    (event,) = node.events("log.tail_lost")
    assert "was durable up to byte" in event["reason"]
    with kazoo_client(ensemble.hosts(number), timeout=10) as client:
        assert len([name for name in client.get_children("/") if name.startswith("n-")]) == 50


@pytest.mark.parametrize("truncated", [(1, 2, 3), (1,)], ids=["all", "one, and one member down"])
def test_truncated_logs_are_named_as_the_reason_for_no_leader(
    ensemble: AdminEnsemble, truncated: tuple[int, ...]
) -> None:
    # Member 2 misses the last write, so only member 3 could make up for the truncation of member 1.
    ensemble.nodes[2].kill()
    with kazoo_client(ensemble.hosts(1, 3), timeout=10) as client:
        client.retry(client.ensure_path, "/last")
    for number in (1, 3):
        ensemble.nodes[number].kill()
    for number in truncated:
        zero_half_of_the_log(ensemble.nodes[number].directory / "data")
    running = {2, *truncated}
    for number in running:
        ensemble.nodes[number].launch()

    def is_explained() -> bool:
        reports = probe_ensemble(ensemble.hosts(*running).split(","), timeout_s=5)
        problems = assess_reports(reports).problems
        named = {one.member_id for one in problems if one.runbook == "log-truncated"}
        return named - {None} == set(truncated) and (len(running) < 3 or None in named)

    wait_until(is_explained, "the health check names the truncated logs")
    wait_until(lambda: "truncated log" in ensemble.status(1)["reason"], "member 1 gives the reason")
    status = ensemble.status(1)
    assert status["lost_tail"]["index"] > status["last_index"]
    assert (ensemble.status(2)["lost_tail"] is None) == (2 not in truncated)
    if 3 not in running:
        ensemble.nodes[3].launch()
        wait_until(lambda: ensemble.nodes[1].readiness()[0] == 200, "member 1 has caught up")
        with kazoo_client(ensemble.hosts(1), timeout=10) as client:
            assert client.retry(client.exists, "/last")
        assert ensemble.status(1)["lost_tail"] is None


def test_loss_of_acknowledged_entries_is_reported_as_corruption(
    ensemble: AdminEnsemble,
) -> None:
    """Corrupt the last log block and reset the record of how much of the log is durable.

    A power failure can cause this. The member cannot detect the loss on its own, so it must report corruption when
    the leader reveals the missing entries.
    """
    number = next(n for n in ensemble.nodes if n != ensemble.leader())
    node = ensemble.nodes[number]
    node.kill()
    data = node.directory / "data"
    corrupt_last_block(data)
    slots = (data / "hard_state").read_bytes()[:MARK_OFFSET]
    (data / "hard_state").write_bytes(slots + encode_mark(LogMark()))
    node.launch()
    assert node.wait() == 1
    (failed,) = node.events("node.failed")
    assert failed["level"] == "error"
    assert "had acknowledged entry" in failed["reason"]
    assert "restart the member with an empty one" in failed["reason"]
    node.launch()
    wait_until(lambda: bool(node.events("node.data_corrupt")), "the corruption is reported")
    status = ensemble.status(number)
    assert status["role"] == "corrupt"
    assert "had acknowledged entry" in status["corruption"]
    node.kill()
    inspected = run_inspect(data)
    assert inspected.returncode == 1
    assert "had acknowledged entry" in inspected.stderr


def test_ensemble_recovers_after_corruption_markers_are_removed(
    ensemble: AdminEnsemble,
) -> None:
    marks = [node.directory / "data" / CORRUPT_MARKER for node in ensemble.nodes.values()]
    for node, mark in zip(ensemble.nodes.values(), marks, strict=True):
        node.kill()
        identity = read_identity(RealFiles(), mark.with_name(IDENTITY))
        assert identity is not None
        write_fault(RealFiles(), mark, identity.incarnation, DataFault("injected by the test"))
        node.launch()
    for node, mark in zip(ensemble.nodes.values(), marks, strict=True):
        wait_until(
            lambda node=node: bool(node.events("node.data_corrupt")), "the corruption is reported"
        )
        node.kill()
        mark.unlink()
        node.launch()
    for node in ensemble.nodes.values():
        wait_until(node.check_ready, "the member is ready again")
    with kazoo_client(ensemble.hosts(), timeout=10) as client:
        assert len([name for name in client.get_children("/") if name.startswith("n-")]) == 50


def test_standalone_node_with_a_corrupt_log_exits(tmp_path: Path) -> None:
    with Node(tmp_path) as node, kazoo_client(f"127.0.0.1:{node.port}", timeout=10) as client:
        for number in range(50):
            client.create(f"/n-{number}", b"x" * 1000)
    corrupt_log(tmp_path / "data")
    node.launch()
    assert node.wait() == 1
    assert len(node.events("node.failed")) == 1


def test_unwritable_data_directory_fails_startup(tmp_path: Path) -> None:
    node = Node(tmp_path, storage_data_dir="/proc/raftkeeper")
    node.launch()
    assert node.wait() == 1
    (failed,) = node.events("node.failed")
    assert "/proc/raftkeeper" in failed["reason"]
