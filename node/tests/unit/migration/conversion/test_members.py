"""Tests for selecting the member to convert, and for members whose log ends before their snapshot."""

import json
import os
from pathlib import Path

import pytest
from tests.unit.migration.conversion import raftkeeper_cpp_writer as writer
from tests.unit.migration.conversion.test_raftkeeper_cpp_source import (
    INDEX,
    TERM,
    ZXID,
    append,
    creation,
    requests,
    write_raftkeeper,
)
from tests.unit.migration.conversion.test_zookeeper_source import content, load
from tests.unit.migration.conversion.zookeeper_files import Server, log, snapshot

from raftkeeper.cli.main import main
from raftkeeper.migration.conversion.content import ConversionError
from raftkeeper.migration.conversion.detection import detect_source
from raftkeeper.migration.conversion.records import LogRequest

EPOCH = 1 << 32


@pytest.fixture
def members(tmp_path: Path) -> tuple[Path, Path]:
    """Two empty data directories: one for a stale member and one for an up-to-date member."""
    for name in ("stale", "recent"):
        (tmp_path / name).mkdir()
    return tmp_path / "stale", tmp_path / "recent"


def check_selection(
    members: tuple[Path, Path], capsys: pytest.CaptureFixture[str], position: str
) -> None:
    for order in (members, members[::-1]):
        assert main(["data", "convert", *map(str, order), "--dry-run", "--json"]) == 0
        report = json.loads(capsys.readouterr().out)
        assert (report["selected"], report["position"]) == (str(members[1]), position)


def write_zookeeper(directory: Path, writes: int, epoch: int, prefix: str = "/") -> Server:
    """Write the files of a ZooKeeper member whose current epoch is `epoch`. All writes are in epoch 1."""
    directory.mkdir(parents=True, exist_ok=True)
    server = Server(zxid=EPOCH)
    (directory / "snapshot.0").write_bytes(snapshot(server.tree.items(), {}, server.acls))
    for number in range(writes):
        server.begin()
        server.record(*server.create(f"{prefix}{number}", None))
    (directory / "log.100000001").write_bytes(log(server.transactions))
    (directory / "currentEpoch").write_text(str(epoch))
    return server


def test_raftkeeper_v2_member_is_selected_by_log_index(
    members: tuple[Path, Path], capsys: pytest.CaptureFixture[str]
) -> None:
    """In RaftKeeper 2.x, some reads consume a zxid, so a stale member can have the higher zxid."""
    stale, recent = members
    write_raftkeeper(stale, zxid=ZXID + 500)
    (stale / "last_committed_index.bin").write_bytes((INDEX + 1).to_bytes(8, "little"))
    write_raftkeeper(recent)
    check_selection(members, capsys, f"term {TERM}, log index {INDEX + 3}")


def test_member_selection_prefers_later_term_over_longer_log(
    members: tuple[Path, Path], capsys: pytest.CaptureFixture[str]
) -> None:
    """The new leader's configuration entry has replaced the old leader's uncommitted entries."""
    stale, recent = members
    write_raftkeeper(stale)
    append(stale, 6, 1, creation("/uncommitted"))
    write_raftkeeper(recent)
    configuration = LogRequest(INDEX + 3, TERM + 1, 0, 0, 0, 0, b"members")
    entries = [*map(writer.log_entry, requests()[:2]), writer.log_entry(configuration, kind=2)]
    next(recent.glob("log_*")).write_bytes(writer.LOG_HEAD + b"".join(entries))
    for member in members:  # releases before 2.1 do not record which entries are committed
        (member / "last_committed_index.bin").unlink()
    check_selection(members, capsys, f"term {TERM + 1}, log index {INDEX + 3}")


@pytest.mark.parametrize(("writes", "epoch"), [(2, 2), (4, 1)])
def test_zookeeper_member_is_selected_by_epoch_then_zxid(
    members: tuple[Path, Path], capsys: pytest.CaptureFixture[str], writes: int, epoch: int
) -> None:
    write_zookeeper(members[0], writes, epoch)
    write_zookeeper(members[1], 3, 2)
    check_selection(members, capsys, "epoch 2, zxid 0x100000003")


def test_corrupt_member_directory_fails_the_conversion(
    members: tuple[Path, Path], capsys: pytest.CaptureFixture[str]
) -> None:
    """The corrupt member cannot be skipped, because it may have the most recent data."""
    for member in members:
        write_zookeeper(member, 3, 1)
    (members[1] / "log.100000001").write_bytes(b"corrupt" * 9)
    assert main(["data", "convert", *map(str, members), "--dry-run"]) == 1
    assert f"You can omit {members[1]}" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("zxid", "epoch", "has_log"),
    [(2 * EPOCH, 2, True), (2 * EPOCH, 3, False), (EPOCH + 3, 2, False), (EPOCH + 3, 1, False)],
)
def test_member_whose_log_ends_before_its_snapshot_is_converted(
    tmp_path: Path, zxid: int, epoch: int, *, has_log: bool
) -> None:
    """A ZooKeeper log can end before the snapshot.

    A new leader consumes a zxid without logging it, and a snapshot received from the leader has no matching log
    entries.
    """
    directory = tmp_path / "data/version-2"
    server = write_zookeeper(directory, 3, epoch)
    file = directory / f"snapshot.{zxid:x}"
    file.write_bytes(snapshot(server.tree.items(), {}, server.acls))
    os.utime(file, (1, 1))
    if not has_log:
        (directory / "log.100000001").unlink()
        with pytest.raises(ConversionError, match="--log-dir"):
            load(directory.parent)
    (tmp_path / "datalog/version-2").mkdir(parents=True)
    source = detect_source(directory.parent, None if has_log else tmp_path / "datalog")
    loaded = source.load(lambda _: None, verify_digest=True)
    assert content(loaded)[0] == server.tree
    assert "dataLogDir" in loaded.warnings[0]


@pytest.mark.parametrize(
    ("logs", "named"), [("far/away/version-2", "text"), ("data/version-2", "text/version-2")]
)
@pytest.mark.parametrize("command", [["data", "convert", "--dry-run"], ["import", "position"]])
def test_log_directory_that_zookeeper_does_not_use_is_refused(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], command: list[str], logs: str, named: str
) -> None:
    directory = tmp_path / "data/version-2"
    server = write_zookeeper(directory, 3, 2)
    (directory / f"snapshot.{EPOCH + 2:x}").write_bytes(
        snapshot(server.tree.items(), {}, server.acls)
    )
    os.renames(directory / "log.100000001", tmp_path / logs / "log.100000001")
    (tmp_path / named).mkdir(parents=True)
    (tmp_path / "text/zookeeper.log").touch()
    assert main([*command, str(directory.parent), f"--log-dir={tmp_path}/text"]) == 1
    assert "is not this member's log directory" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("zxids", "epoch", "logs"),
    [
        ([EPOCH], 1, "far/away"),
        ([EPOCH + 2], 1, "far/away"),
        ([EPOCH + 1, EPOCH + 2], 2, "far/away"),
        ([EPOCH + 2], 2, "datalog"),
    ],
)
def test_conversion_fails_if_a_separate_log_directory_is_not_specified(
    tmp_path: Path, zxids: list[int], epoch: int, logs: str
) -> None:
    directory = tmp_path / "data/version-2"
    server = write_zookeeper(directory, 3, epoch)
    os.renames(directory / "log.100000001", tmp_path / logs / "version-2/log.100000001")
    for zxid in zxids:
        (directory / f"snapshot.{zxid:x}").write_bytes(
            snapshot(server.tree.items(), {}, server.acls)
        )
    with pytest.raises(ConversionError, match="--log-dir"):
        load(directory.parent)
