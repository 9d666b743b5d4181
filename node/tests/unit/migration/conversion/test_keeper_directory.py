"""Tests that every command that meets ClickHouse Keeper's files refuses them, and points to a znode copy."""

from pathlib import Path

import pytest

from raftkeeper.cli.main import main
from raftkeeper.server.basics.node_error import NodeError
from raftkeeper.server.lifecycle.startup import lock_data
from raftkeeper.server.settings.config import Config

ADVICE = ("ClickHouse Keeper data", "raftkeeper migrate", "raftkeeper config translate")

FILES = [
    "snapshot_200.bin",
    "snapshots/snapshot_1000_0123456789abcdef.bin.zstd",
    "log/changelog_1_100000.bin",
    "coordination/log/changelog_1_100000.bin.zstd",
]


@pytest.fixture(params=FILES)
def keeper(request: pytest.FixtureRequest, tmp_path: Path) -> Path:
    """A directory with one of Keeper's files, at any depth at which users may point to it."""
    directory = tmp_path / "keeper"
    file = directory / request.param
    file.parent.mkdir(parents=True)
    file.write_bytes(b"content")
    return directory


def check_advice(message: str) -> None:
    text = " ".join(message.split())
    assert [advice for advice in ADVICE if advice not in text] == []
    assert "data convert" not in text


@pytest.mark.parametrize(
    "command",
    [
        "data convert {keeper} --to {new}",
        "data convert {keeper} --dry-run",
        "data convert {empty} --log-dir {keeper} --to {new}",
        "data inspect {keeper}",
        "data export {keeper} --to {new}",
    ],
)
def test_command_points_to_a_znode_copy(
    keeper: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str], command: str
) -> None:
    paths = {"keeper": keeper, "empty": tmp_path / "empty", "new": tmp_path / "new"}
    paths["empty"].mkdir()
    assert main([word.format(**paths) for word in command.split()]) != 0
    check_advice(capsys.readouterr().err)
    assert not paths["new"].exists()


@pytest.mark.parametrize("command", ["position {keeper}", "directory {keeper} 127.0.0.1:1"])
def test_import_job_reports_the_advice_to_the_operator(
    keeper: Path, tmp_path: Path, command: str
) -> None:
    result = tmp_path / "result"
    arguments = [word.format(keeper=keeper) for word in command.split()]
    assert main(["import", *arguments, "--result-file", str(result)]) == 1
    check_advice(result.read_text())
    assert "spec.bootstrap.import.ensemble" in result.read_text()


def test_server_does_not_start_beside_the_files(keeper: Path) -> None:
    before = sorted(keeper.rglob("*"))
    with pytest.raises(NodeError) as raised:
        lock_data(Config.model_validate({"storage": {"data_dir": keeper}}))
    check_advice(str(raised.value))
    assert sorted(keeper.rglob("*")) == before
