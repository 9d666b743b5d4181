"""Claims about `raftkeeper data convert` and `raftkeeper data export` as commands."""

from __future__ import annotations

import json
import os
import random
import shlex
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest
from tests.unit.migration.offline.test_keeper_source import write_clickhouse, write_raftkeeper
from tests.unit.migration.offline.test_zookeeper_source import furnish, live
from tests.unit.migration.offline.zookeeper_files import Server, log, read_snapshot

from raftkeeper.cli.main import main
from raftkeeper.migration.offline.report import warn_of_schemes
from raftkeeper.server.node_error import NodeError
from raftkeeper.server.settings.config import Config
from raftkeeper.server.startup import lock_data


@pytest.fixture
def old(tmp_path: Path) -> Path:
    """The folder of a ZooKeeper with one session."""
    folder = tmp_path / "zookeeper" / "version-2"
    folder.mkdir(parents=True)
    server = Server()
    server.begin()
    server.open_session(7)
    for path, owner in (("/a", 0), ("/a/lock", 7)):
        server.begin()
        server.note(*server.create(path, b"data", owner=owner), 7)
    live(server, folder, random.Random(1))
    return folder.parent


def contents(folder: Path) -> dict[Path, tuple[bytes, int]]:
    files = [path for path in folder.rglob("*") if path.is_file()]
    return {path: (path.read_bytes(), path.stat().st_mtime_ns) for path in files}


def test_data_go_there_and_back(
    tmp_path: Path, old: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The source stays as it was, and the report says what came along."""
    before = contents(old)
    assert main(["data", "convert", str(old), "--to", str(tmp_path / "new"), "--json"]) == 0
    report = json.loads(capsys.readouterr().out)
    assert contents(old) == before
    assert (
        main(["data", "export", str(tmp_path / "new"), "--to", str(tmp_path / "back"), "--json"])
        == 0
    )
    exported = json.loads(capsys.readouterr().out)
    tree, sessions = read_snapshot(Path(exported["file"]).read_bytes())
    assert len(tree) == report["znodes"] == exported["znodes"]
    assert len(sessions) == report["sessions"]
    assert int(exported["zxid"], 16) > int(report["zxid"], 16), "new zxids are above all old ones"


def test_acls_that_nobody_can_open_are_named() -> None:
    """Schemes of plug-ins; those that clients have here are none."""
    (remark,) = warn_of_schemes(["world", "sasl", "ours"])
    assert "ACLs of scheme ours" in remark


def test_dry_run_writes_nothing(
    tmp_path: Path, old: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """It reads everything all the same."""
    assert main(["data", "convert", str(old), "--to", str(tmp_path / "new"), "--dry-run"]) == 0
    assert "znodes" in capsys.readouterr().out
    assert not (tmp_path / "new").exists()


def test_report_says_how_to_start(
    tmp_path: Path, old: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """A user has no other paper at hand."""
    assert main(["data", "convert", str(old), "--to", str(tmp_path / "new")]) == 0
    last = capsys.readouterr().out.splitlines()[-1]
    assert last.endswith(f"raftkeeper server --storage-data-dir {tmp_path / 'new'}")


def test_snapshot_can_be_restored_elsewhere(
    tmp_path: Path, old: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The report names it. So a cluster on Kubernetes can begin with converted data."""
    assert main(["data", "convert", str(old), "--to", str(tmp_path / "new"), "--json"]) == 0
    report = json.loads(capsys.readouterr().out)
    other = str(tmp_path / "other")
    assert main(["backup", "restore", report["snapshot"], "--data-dir", other]) == 0
    assert json.loads(capsys.readouterr().out)["znodes"] == report["znodes"]


def test_data_of_another_server_are_not_mixed_with_ours(
    tmp_path: Path, old: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """ClickHouse Keeper has folders of the same names as ours, `log` and `snapshots`."""
    folder = tmp_path / "coordination"
    shutil.copytree(old / "version-2", folder / "snapshots")
    arguments = ["data", "convert", str(folder / "snapshots"), "--to", str(folder)]
    assert main(arguments) == 1
    assert "is not empty, there is snapshots/" in capsys.readouterr().err
    assert [path.name for path in folder.iterdir()] == ["snapshots"]


def test_running_server_is_refused(
    tmp_path: Path, old: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """What it writes later would be lost. It may be read to try the conversion."""
    with next(old.glob("version-2/log.*")).open("r+b"):
        assert main(["data", "convert", str(old), "--to", str(tmp_path / "new")]) == 1
        assert f"process {os.getpid()} writes to {old}" in capsys.readouterr().err
        assert main(["data", "convert", str(old), "--dry-run"]) == 0
    assert main(["data", "convert", str(old), "--to", str(tmp_path / "new")]) == 0


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["data", "convert", "{old}"], "pass the new data directory with --to"),
        (["data", "convert", "{old}/none", "--to", "{new}"], "is no folder"),
        (["data", "convert", "{old}/..", "--to", "{new}"], "holds no data that this program knows"),
        (["data", "convert", "{old}", "--to", "{used}"], "is not empty, there is hard_state"),
        (["data", "convert", "{old}", "--to", "{new}", "--address", "zk1"], "expected host:port"),
        (["data", "convert", "{old}", "--to", "{old}"], "is a source directory"),
        (["data", "convert", "{old}", "--to", "{old}/.."], "is not empty, there is used"),
        (["data", "convert", "{old}", "--to", "{snapshot}"], "Not a directory"),
        (["data", "convert", "{old}", "--log-dir", "{old}/..", "--to", "{new}"], "and no log"),
        (["data", "export", "{used}", "--to", "{old}"], "is not empty"),
        (["data", "export", "{old}", "--to", "{new}"], "is not a data directory"),
        (["data", "export", "{used}", "--to", "{snapshot}"], "Not a directory"),
    ],
)
def test_refusal_is_a_sentence(
    tmp_path: Path,
    old: Path,
    capsys: pytest.CaptureFixture[str],
    arguments: list[str],
    message: str,
) -> None:
    """And an exit code; nothing is written."""
    new, used = tmp_path / "new", tmp_path / "used"
    assert main(["data", "convert", str(old), "--to", str(used)]) == 0
    snapshot = next(old.glob("version-2/snapshot.*"))
    names = {"old": old, "new": new, "used": used, "snapshot": snapshot}
    given = [argument.format(**names) for argument in arguments]
    assert main(given) == (2 if "--address" in given or "--to" not in given else 1)
    assert message in capsys.readouterr().err
    assert not new.exists()


@pytest.mark.parametrize("size", [1_000_000, 3_000_000])
def test_export_reports_the_required_jute_maxbuffer(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], size: int
) -> None:
    """ZooKeeper does not start from a snapshot with a much larger znode."""
    server = Server(zxid=1)
    server.note(*server.create("/big", bytes(size)))
    (tmp_path / "log.1").write_bytes(log(server.transactions))
    assert main(["data", "convert", str(tmp_path), "--to", str(tmp_path / "new")]) == 0
    assert main(["data", "export", str(tmp_path / "new"), "--to", str(tmp_path / "back")]) == 0
    advice = capsys.readouterr().out.partition("-Djute.maxbuffer=")[2]
    assert int(advice.split()[0]) > size if size > 1 << 20 else not advice


@pytest.mark.parametrize(
    ("write", "inner"),
    [
        (furnish, "version-2"),
        (furnish, "data/version-2"),
        (furnish, ""),
        (write_clickhouse, "log"),
        (write_clickhouse, "coordination/log"),
        (write_raftkeeper, "data/log"),
    ],
)
def test_server_rejects_the_data_of_another_server(
    tmp_path: Path, write: Callable[[Path], object], inner: str
) -> None:
    """It writes nothing, and prints a convert command that works."""
    directory = tmp_path / "old volume"
    (directory / inner).mkdir(parents=True)
    write(directory / inner)
    before = contents(directory)
    with pytest.raises(NodeError) as raised:
        lock_data(Config.model_validate({"storage": {"data_dir": directory}}))
    assert contents(directory) == before
    command = str(raised.value).split("`")[1].replace("NEW_DIRECTORY", str(tmp_path / "new"))
    assert main(shlex.split(command)[1:]) == 0
