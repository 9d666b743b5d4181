"""Tests for `raftkeeper data inspect` on the data directory of a real node."""

import fcntl
import hashlib
import json
import shutil
import urllib.request
from pathlib import Path
from typing import Any

import pytest
from tests.integration.inspect_command import run_inspect

from harness.cluster import Node
from harness.cluster.ports import free_port
from harness.faults.kill.torn_write import sector_bytes
from harness.raw_client import RawClient
from raftkeeper._engine import encode_mark
from raftkeeper.protocol.wire import EPHEMERAL
from raftkeeper.storage import SnapshotMeta, SnapshotStore
from raftkeeper.storage.files import RealFiles, opened
from raftkeeper.storage.hard_state import MARK_OFFSET, HardStateFile, LogMark
from raftkeeper.storage.snapshot_file import read_chunks

pytestmark = pytest.mark.slow

TOKEN = "a token for tests only"


@pytest.fixture(scope="module")
def origin(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the data directory of a killed node, with a snapshot and later log entries."""
    root = tmp_path_factory.mktemp("inspected")
    token = root / "token"
    token.write_text(TOKEN)
    settings = {"admin_token_file": token, "admin_port": free_port()}
    with Node(root, **settings) as node, RawClient(node.port) as client:
        client.handshake(timeout_ms=30_000)
        client.create("/before", b"saved")
        client.create("/before/child", b"")
        request = urllib.request.Request(
            f"http://127.0.0.1:{node.settings['admin_port']}/v1/snapshot",
            method="POST",
            headers={"Authorization": f"Bearer {TOKEN}"},
        )
        urllib.request.urlopen(request, timeout=10).close()
        client.create("/after", b"logged only", EPHEMERAL)
        node.kill()
    return root / "data"


@pytest.fixture
def directory(origin: Path, tmp_path: Path) -> Path:
    copy = tmp_path / "data"
    shutil.copytree(origin, copy)
    return copy


def report(directory: Path) -> dict[str, Any]:
    value: dict[str, Any] = json.loads(run_inspect(directory, "--json").stdout)
    return value


def fingerprint(directory: Path) -> dict[str, tuple[str, int]]:
    return {
        str(path.relative_to(directory)): (
            hashlib.sha256(path.read_bytes()).hexdigest(),
            path.stat().st_mtime_ns,
        )
        for path in directory.rglob("*")
        if path.is_file()
    }


def last_block(directory: Path) -> tuple[Path, int]:
    """Return the last non-empty log segment and the offset of its last block."""
    used = [one for one in report(directory)["segments"] if one["last_index"]][-1]
    segment = directory / "log" / used["file"]
    return segment, used["used_bytes"] - sector_bytes(segment)


def clear_durability_mark(directory: Path) -> None:
    """Erase the record of how much of the log is durable, as a power failure can.

    Without that record, a corrupt last block looks like a torn write.
    """
    data = bytearray((directory / "hard_state").read_bytes())
    data[MARK_OFFSET:] = encode_mark(LogMark())
    (directory / "hard_state").write_bytes(data)


def flip(path: Path, offset: int) -> None:
    data = bytearray(path.read_bytes())
    data[offset] ^= 0xFF
    path.write_bytes(data)


def test_inspect_reports_identity_term_log_and_snapshots(directory: Path) -> None:
    found = report(directory)
    assert len(found["identity"]["cluster_id"]) == 32
    assert (found["identity"]["member_id"], found["vote"]) == (1, 1)
    assert found["term"] == found["last_term"] >= 1
    assert found["config"]["voters"] == [1]
    (snapshot,) = found["snapshots"]
    assert snapshot["valid"]
    assert snapshot["index"] < found["last_index"] == found["log"]["last_index"]
    assert found["errors"] == []
    result = run_inspect(directory)
    assert result.returncode == 0
    assert found["identity"]["cluster_id"] in result.stdout
    assert result.stdout.split()[:2] == ["status", "ok"]


def test_log_option_lists_requests_without_their_data(directory: Path) -> None:
    text = run_inspect(directory, "--log").stdout
    for line in (
        "voters 1",
        "bootstrap cluster",
        "create session, timeout 30000 ms",
        "create /before, 5 bytes",
        "create /after, 11 bytes, ephemeral",
    ):
        assert line in text, text
    assert "logged only" not in text
    last = report(directory)["last_index"]
    rows = run_inspect(directory, "--log", "--json", "--from", str(last)).stdout.splitlines()
    (row,) = map(json.loads, rows)
    assert (row["index"], row["kind"]) == (last, "batch")
    assert "create /after" in row["requests"][0]


def test_snapshot_option_lists_znodes(directory: Path) -> None:
    result = run_inspect(directory, "--snapshot", "newest", "--json", "--data")
    rows = [json.loads(line) for line in result.stdout.splitlines()]
    by_path = {row["path"]: row for row in rows}
    assert bytes.fromhex(by_path["/before"]["data_hex"]) == b"saved"
    assert (by_path["/before"]["children"], by_path["/before"]["version"]) == (1, 0)
    assert "/zookeeper/config" in by_path
    assert "/after" not in by_path
    assert [row["path"] for row in rows] == sorted(by_path)
    snapshot = report(directory)["snapshots"][0]
    named = run_inspect(directory, "--snapshot", f"{snapshot['index']}-{snapshot['term']}")
    assert "/before/child  0 bytes, version 0" in named.stdout
    missing = run_inspect(directory, "--snapshot", "1-1")
    assert missing.returncode == 2
    assert f"{snapshot['index']}-{snapshot['term']}" in missing.stderr


def test_inspect_does_not_modify_files(directory: Path) -> None:
    segment, block = last_block(directory)
    clear_durability_mark(directory)
    (directory / "log" / "x.tmp").write_bytes(b"left")
    data = bytearray(segment.read_bytes())
    data[block + 100 : block + sector_bytes(segment)] = bytes(sector_bytes(segment) - 100)
    segment.write_bytes(data)
    flip(directory / "hard_state", 10)
    before = fingerprint(directory)
    for options in ((), ("--log",), ("--snapshot", "newest"), ("--json",)):
        assert run_inspect(directory, *options).returncode == 0
    assert fingerprint(directory) == before


def test_bit_flip_in_the_last_durable_log_block_is_reported_as_corruption(directory: Path) -> None:
    segment, block = last_block(directory)
    assert run_inspect(directory).returncode == 0
    flip(segment, block + 40)
    result = run_inspect(directory)
    assert result.returncode == 1
    assert "was durable up to byte" in result.stderr
    assert "the original log files" in result.stderr


def test_torn_log_tail_is_reported_as_repairable(directory: Path) -> None:
    clear_durability_mark(directory)
    intact = report(directory)
    segment, block = last_block(directory)
    flip(segment, block + 40)
    found = report(directory)
    assert found["errors"] == []
    assert found["last_index"] < intact["last_index"]
    assert any(segment.name in repair for repair in found["repairs"])


def test_log_corruption_is_reported_unless_a_snapshot_covers_it(directory: Path) -> None:
    segment, block = last_block(directory)
    intact = report(directory)
    flip(segment, sector_bytes(segment) + 40)
    assert report(directory)["errors"] == []
    assert report(directory)["last_index"] == intact["last_index"]
    flip(segment, sector_bytes(segment) + 40)
    next((directory / "snapshots").glob("*.snap")).unlink()
    flip(segment, block - sector_bytes(segment) + 40)
    result = run_inspect(directory)
    assert result.returncode == 1
    assert f"{segment} at byte" in result.stderr
    assert "restart the member with an empty one" in result.stderr
    found = report(directory)
    assert found["log"]["last_index"] >= 1
    assert "create /before" in run_inspect(directory, "--log").stdout


def test_log_is_listed_despite_a_corrupt_snapshot(directory: Path) -> None:
    (snapshot,) = (directory / "snapshots").glob("*.snap")
    flip(snapshot, snapshot.stat().st_size // 2)
    found = report(directory)
    assert [one["valid"] for one in found["snapshots"]] == [False]
    assert "checksum" in found["snapshots"][0]["error"]
    assert "create /after" in run_inspect(directory, "--log").stdout
    missing = run_inspect(directory, "--snapshot", "newest")
    assert "available: none" in missing.stderr


def test_corrupt_identity_and_hard_state_are_reported(directory: Path) -> None:
    """`hard_state` stores the term and vote twice. Inspect fails only if both copies are corrupt."""
    flip(directory / "hard_state", 10)
    assert report(directory)["term"] >= 1
    flip(directory / "hard_state", 4096 + 10)
    found = report(directory)
    assert found["errors"]
    assert "term and vote are corrupt" in found["errors"][0]
    assert found["log"]["last_index"] > 0
    flip(directory / "identity", 10)
    result = run_inspect(directory)
    assert result.returncode == 1
    assert "identity" in result.stderr


def test_inconsistent_data_files_are_reported(directory: Path) -> None:
    intact = shutil.copytree(directory, directory.with_name("no-log"))
    for segment in (intact / "log").iterdir():
        segment.unlink()
    for snapshot in (intact / "snapshots").iterdir():
        snapshot.unlink()
    result = run_inspect(intact)
    assert result.returncode == 1
    assert "the log is missing" in result.stderr
    older = shutil.copytree(directory, directory.with_name("older-term"))
    HardStateFile.create(RealFiles(), older / "hard_state")
    result = run_inspect(older)
    assert result.returncode == 1
    assert "is older than the log's" in result.stderr


def test_snapshot_in_an_unknown_format_is_reported(directory: Path) -> None:
    (snapshot,) = (directory / "snapshots").glob("*.snap")
    files = RealFiles()
    with opened(files, files.open(snapshot)) as fd:
        meta, _ = read_chunks(files, fd, snapshot)
    assert isinstance(meta, SnapshotMeta)
    snapshot.unlink()
    job = SnapshotStore(files, directory / "snapshots").begin(meta)
    job.add(b"of a format to come")
    job.finish()
    result = run_inspect(directory)
    assert result.returncode == 1
    assert "cannot build the state" in result.stderr
    assert run_inspect(directory, "--log").returncode == 0


def test_locked_or_unrelated_directory_is_rejected(directory: Path, tmp_path: Path) -> None:
    with (directory / "lock").open("rb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        result = run_inspect(directory)
    assert result.returncode == 2
    assert "stop it first" in result.stderr
    assert run_inspect(tmp_path).returncode == 2
    assert run_inspect(tmp_path / "nowhere").returncode == 2
