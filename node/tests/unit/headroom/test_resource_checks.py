"""Tests of the memory and disk checks that precede long commands."""

import os
import shutil
from pathlib import Path

import pytest
from tests.unit.backup.test_content import snapshot
from typer.testing import CliRunner

from raftkeeper.backup.restoring import RestoreTarget, restore_member
from raftkeeper.cli.app import app
from raftkeeper.headroom.resource_checks import SKIP_VARIABLE, check_disk, check_memory
from raftkeeper.server.basics.node_error import InsufficientResources
from raftkeeper.server.memory.budget import MIB
from raftkeeper.server.memory.system import read_attainable, read_process_bytes

RESTORE = "restore / --from-backup {backup} --to-data-dir {new}"
RECOVER = "data recover --data-dir {data} --epoch 1 --address a:1 --acknowledge-data-loss"
EXPORT = "data export {data} --to {new}"


def exhaust(resource: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the operating system report that it has no `memory` or no `disk space`."""
    sysconf = os.sysconf
    if resource == "memory":
        monkeypatch.setattr(
            os, "sysconf", lambda name: 0 if name == "SC_PHYS_PAGES" else sysconf(name)
        )
    else:
        monkeypatch.setattr(shutil, "disk_usage", lambda _path: (100, 100, 0))


@pytest.mark.parametrize("resource", ["memory", "disk space"])
def test_commands_refuse_a_tree_that_does_not_fit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, resource: str
) -> None:
    backup, data, new = snapshot(tmp_path), tmp_path / "data", tmp_path / "new"
    restore_member(RestoreTarget(data, ""), str(backup))
    exhaust(resource, monkeypatch)
    for command in (RESTORE, f"{RESTORE} --dry-run", RECOVER, EXPORT):
        result = CliRunner().invoke(app, command.format(backup=backup, data=data, new=new))
        assert result.exit_code == 1, command
        assert f"not enough {resource}" in result.output, command
        assert not list(new.glob("*"))


def test_restore_needs_room_for_two_copies(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    backup = snapshot(tmp_path)
    monkeypatch.setattr(shutil, "disk_usage", lambda _path: (MIB, 0, backup.stat().st_size))
    with pytest.raises(InsufficientResources):
        restore_member(RestoreTarget(tmp_path / "data", ""), str(backup))


def test_checks_can_be_skipped(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(SKIP_VARIABLE, "1")
    check_memory(1 << 62)
    check_disk(tmp_path, 1 << 62)


def test_volume_without_a_size_is_not_checked(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(shutil, "disk_usage", lambda _path: (0, 0, 0))
    check_disk(tmp_path, 1)


def test_memory_of_other_processes_is_not_attainable(tmp_path: Path) -> None:
    (tmp_path / "proc/self").mkdir(parents=True)
    (tmp_path / "proc/meminfo").write_text("MemAvailable:  102400 kB\n")
    assert round((read_attainable(tmp_path).limit_bytes - read_process_bytes()) / MIB, -2) == 100
    (tmp_path / "proc/self/cgroup").write_text("0::/\n")
    (tmp_path / "proc/self/mountinfo").write_text("1 1 0:1 / / rw - cgroup2 cgroup2 rw\n")
    (tmp_path / "memory.max").write_text(str(1 << 40))
    (tmp_path / "memory.stat").write_text(f"anon {1 << 40}\n")
    assert read_attainable(tmp_path).cgroup == tmp_path
