"""Claims about a member whose files are damaged: it stays, says what is wrong, and harms nobody."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from tests.integration.inspect_command import inspect_folder

from harness.cluster import Node
from harness.cluster.admin import AdminEnsemble
from harness.polling import wait_until
from raftkeeper._engine import encode_mark, scan_block
from raftkeeper.storage.data_faults import DataFault, write_fault
from raftkeeper.storage.files import RealFiles
from raftkeeper.storage.hard_state import MARK_OFFSET, LogMark
from raftkeeper.storage.identity import read_identity
from raftkeeper.storage.layout import CORRUPT_MARKER, IDENTITY
from raftkeeper.storage.segments import HEADER_BYTES

pytestmark = pytest.mark.slow


@pytest.fixture
def ensemble(tmp_path: Path) -> Iterator[AdminEnsemble]:
    """All three serve, and hold something."""
    with AdminEnsemble(tmp_path) as running:
        client = KazooClient(running.hosts(), timeout=10)
        client.start(timeout=20)
        for number in range(50):
            client.create(f"/n-{number}", b"x" * 1000)
        client.stop()
        client.close()
        yield running


def damage_log(data: Path) -> None:
    """One byte in the middle of what is written."""
    segment = next(path for path in sorted((data / "log").iterdir()) if path.suffix == ".log")
    content = bytearray(segment.read_bytes())
    content[10_000] ^= 0xFF
    segment.write_bytes(content)


def damage_identity(data: Path) -> None:
    """Its checksum does not agree any more."""
    identity = data / "identity"
    identity.write_bytes(identity.read_bytes().replace(b'"member_id": ', b'"member_id": 1'))


def lose_hard_state(data: Path) -> None:
    """Term and vote: whoever lost them might vote twice."""
    (data / "hard_state").unlink()


def lose_log(data: Path) -> None:
    """The log has a volume of its own, and that is a new one."""
    shutil.rmtree(data / "log")


def lose_all_but_the_log(data: Path) -> None:
    """The other of the two volumes is a new one."""
    for name in ("identity", "hard_state"):
        (data / name).unlink()
    shutil.rmtree(data / "snapshots")


def find_last_block(data: Path) -> tuple[Path, int, int]:
    """File, first byte, and behind the last."""
    found = []
    for segment in sorted((data / "log").glob("*.log")):
        content = segment.read_bytes()
        salt, offset = int.from_bytes(content[16:24], "little"), HEADER_BYTES
        while block := scan_block(content, offset, salt):
            found.append((segment, offset, block[1]))
            offset = block[1]
    return found[-1]


def damage_last_block(data: Path) -> None:
    """Nothing lies behind it, and the mark beside the hard state knows that it was durable."""
    segment, start, _ = find_last_block(data)
    content = bytearray(segment.read_bytes())
    content[start + 40] ^= 0xFF
    segment.write_bytes(content)


@pytest.mark.parametrize(
    "hurt",
    [damage_log, damage_identity, lose_hard_state, lose_log, lose_all_but_the_log],
)
def test_damaged_member_stays_and_says_so_while_the_others_go_on(
    ensemble: AdminEnsemble, hurt: object
) -> None:
    """Alive, not ready, the reason in its status; it neither votes nor answers clients."""
    number = next(n for n in ensemble.nodes if n != ensemble.leader())
    node = ensemble.nodes[number]
    node.kill()
    assert callable(hurt)
    hurt(node.directory / "data")
    node.launch()
    wait_until(lambda: bool(node.events("node.data_corrupt")), "it finds the damage")
    status = ensemble.status(number)
    assert (status["role"], status["ready"]) == ("corrupt", False)
    assert status["corruption"] == status["reason"]
    assert "start it with an empty directory" in status["corruption"]
    assert '"live": true' in node.http_get("/health/live")
    code, body = node.readiness()
    assert (code, body["reason"]) == (503, status["corruption"])
    client = KazooClient(ensemble.hosts(*(n for n in ensemble.nodes if n != number)), timeout=10)
    client.start(timeout=20)
    client.create("/after")
    client.stop()
    client.close()
    assert node.terminate() == 1
    assert not node.events("node.failed")


def zero_half_of_the_log(data: Path) -> None:
    """As a file system may leave a file that was being written."""
    segment, _, end = find_last_block(data)
    content = segment.read_bytes()
    segment.write_bytes(content[: end // 2].ljust(len(content), b"\0"))


@pytest.mark.parametrize("hurt", [damage_last_block, zero_half_of_the_log])
def test_member_that_has_lost_the_end_of_its_log_gets_it_from_the_others(
    ensemble: AdminEnsemble, hurt: object
) -> None:
    """It says so, serves again by itself, and nothing is missing."""
    number = next(n for n in ensemble.nodes if n != ensemble.leader())
    node = ensemble.nodes[number]
    node.kill()
    assert callable(hurt)
    hurt(node.directory / "data")
    assert "the other members bring back" in inspect_folder(node.directory / "data").stdout
    node.launch()
    wait_until(lambda: node.readiness()[0] == 200, "it serves again")
    (said,) = node.events("log.tail_lost")
    assert "was durable up to byte" in said["reason"]
    client = KazooClient(ensemble.hosts(number), timeout=10)
    client.start(timeout=20)
    assert len([name for name in client.get_children("/") if name.startswith("n-")]) == 50
    client.stop()
    client.close()


def test_member_that_lost_what_it_acknowledged_says_so_from_the_next_start_on(
    ensemble: AdminEnsemble,
) -> None:
    """Where only the leader can tell: a power cut took the mark back, and the last block looks torn. It
    dies once, without a traceback.
    """
    number = next(n for n in ensemble.nodes if n != ensemble.leader())
    node = ensemble.nodes[number]
    node.kill()
    data = node.directory / "data"
    damage_last_block(data)
    slots = (data / "hard_state").read_bytes()[:MARK_OFFSET]
    (data / "hard_state").write_bytes(slots + encode_mark(LogMark()))
    node.launch()
    assert node.wait() == 1
    (failed,) = node.events("node.failed")
    assert failed["level"] == "error"
    assert "had acknowledged entry" in failed["reason"]
    assert "restart the member with an empty one" in failed["reason"]
    node.launch()
    wait_until(lambda: bool(node.events("node.data_corrupt")), "it stays and says so")
    status = ensemble.status(number)
    assert status["role"] == "corrupt"
    assert "had acknowledged entry" in status["corruption"]
    node.kill()
    inspected = inspect_folder(data)
    assert inspected.returncode == 1
    assert "had acknowledged entry" in inspected.stderr


def test_majority_that_takes_its_disks_for_damaged_comes_back_with_everything(
    ensemble: AdminEnsemble,
) -> None:
    """As the runbook says: the files `corrupt` go, and nothing else was changed."""
    marks = [node.directory / "data" / CORRUPT_MARKER for node in ensemble.nodes.values()]
    for node, mark in zip(ensemble.nodes.values(), marks, strict=True):
        node.kill()
        identity = read_identity(RealFiles(), mark.with_name(IDENTITY))
        assert identity is not None
        write_fault(RealFiles(), mark, identity.incarnation, DataFault("somebody said so"))
        node.launch()
    for node, mark in zip(ensemble.nodes.values(), marks, strict=True):
        wait_until(lambda node=node: bool(node.events("node.data_corrupt")), "it votes no more")
        node.kill()
        mark.unlink()
        node.launch()
    for node in ensemble.nodes.values():
        wait_until(node.check_ready, "it serves again")
    client = KazooClient(ensemble.hosts(), timeout=10)
    client.start(timeout=20)
    assert len([name for name in client.get_children("/") if name.startswith("n-")]) == 50
    client.stop()
    client.close()


def test_node_that_is_alone_ends_with_the_reason(tmp_path: Path) -> None:
    """Nobody else serves meanwhile: who started it should see it at once."""
    with Node(tmp_path) as node:
        client = KazooClient(f"127.0.0.1:{node.port}", timeout=10)
        client.start(timeout=20)
        for number in range(50):
            client.create(f"/n-{number}", b"x" * 1000)
        client.stop()
        client.close()
    damage_log(tmp_path / "data")
    node.launch()
    assert node.wait() == 1
    assert len(node.events("node.failed")) == 1


def test_folder_that_cannot_be_written_is_one_sentence(tmp_path: Path) -> None:
    """A read-only file system under the data folder, or another's."""
    node = Node(tmp_path, storage_data_dir="/proc/raftkeeper")
    node.launch()
    assert node.wait() == 1
    (failed,) = node.events("node.failed")
    assert "/proc/raftkeeper" in failed["reason"]
