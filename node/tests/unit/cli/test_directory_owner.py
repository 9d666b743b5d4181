"""Tests that no command fills a data directory with files that its owner cannot open."""

import os
import shlex
import sys
from pathlib import Path

import pytest

from raftkeeper.cli.directory_owner import check_new_directory, check_used_directory
from raftkeeper.cli.main import main
from raftkeeper.server.basics.node_error import WrongUser
from raftkeeper.storage.layout import LOCK

SERVICE_USER = os.geteuid() or 4242

WRITERS = {
    "restore a backup": "restore / --from-backup missing.snap --to-data-dir {}",
    "restore the history": "restore / --zxid 0x1 --from-data-dir missing --to-data-dir {}",
    "restore below it": "restore / --from-backup missing.snap --to-data-dir {}/new/data",
    "convert": "data convert missing --to {}",
    "recover": "data recover --data-dir {} --epoch 1 --address a:1 --acknowledge-data-loss",
    "server": "server --storage-data-dir {} --console",
}


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a directory that a service has used, and act as root."""
    directory = tmp_path / "service data"
    directory.mkdir(mode=0o700)
    (directory / LOCK).touch()
    for path in (directory, directory / LOCK):
        os.chown(path, SERVICE_USER, -1)
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    return directory


@pytest.mark.parametrize("command", WRITERS.values(), ids=WRITERS)
def test_root_is_refused_before_writing_and_gets_the_command_for_the_owner(
    command: str,
    directory: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    arguments = [word.format(directory) for word in command.split()]
    monkeypatch.setattr(sys, "argv", ["/opt/bin/raftkeeper", *arguments])
    assert main(arguments) == 1
    advice = next(line for line in capsys.readouterr().err.splitlines() if line.startswith("  "))
    assert shlex.split(advice)[0] in {"runuser", "setpriv"}
    assert shlex.split(advice)[-len(sys.argv) :] == sys.argv
    assert [path.name for path in directory.iterdir()] == [LOCK]


@pytest.mark.parametrize("flag", ["--dry-run", "--bootstrap-only"])
def test_dry_run_and_init_container_are_not_refused(
    flag: str, directory: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    main(["restore", "/", "--from-backup", "missing.snap", "--to-data-dir", str(directory), flag])
    assert "owner" not in capsys.readouterr().err


def test_export_is_not_refused_because_no_node_opens_it(
    directory: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    main(["data", "export", "missing", "--to", str(directory / "export")])
    assert "owner" not in capsys.readouterr().err


def test_root_is_offered_to_take_over_only_an_empty_directory(directory: Path) -> None:
    def hint() -> str:
        with pytest.raises(WrongUser) as raised:
            check_new_directory(directory)
        return raised.value.hint

    assert "chown" not in hint()
    (directory / LOCK).unlink()
    assert "chown" in hint()


def test_normal_user_may_fill_a_shared_directory_but_not_a_private_one(
    directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: SERVICE_USER)
    check_new_directory(directory)
    check_used_directory(directory)

    monkeypatch.setattr(os, "geteuid", lambda: SERVICE_USER + 1)
    check_new_directory(directory / "own")
    check_new_directory(directory)

    monkeypatch.setattr(os, "access", lambda *_: False)
    with pytest.raises(WrongUser) as raised:
        check_new_directory(directory)
    assert "  sudo " in raised.value.hint


def test_recovery_accepts_a_volume_that_was_handed_to_a_new_user(
    directory: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: SERVICE_USER + 1)
    main([word.format(directory) for word in WRITERS["recover"].split()])
    assert "owner" not in capsys.readouterr().err
