"""Tests on real file systems that a running member notices replaced files, and raises no false alarm."""

import os
import shutil
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
from tests.unit.storage.restartable_directory import CLUSTER, OPTIONS, settle

from harness import block_device
from harness.block_device import BlockDevice, FileSystem
from harness.faulty_files import CountingWakeup, FaultyDisk, FaultyFiles, InlineExecutor
from raftkeeper.storage import DataDirectory, Identity, SnapshotMeta
from raftkeeper.storage.files import Files, RealFiles, opened, replace_file
from raftkeeper.storage.layout import HARD_STATE, LOG, SNAPSHOTS

UNSUPPORTED = block_device.why_unsupported()


def needs_mounts(test: Callable[..., None]) -> Callable[..., None]:
    return pytest.mark.slow(pytest.mark.skipif(bool(UNSUPPORTED), reason=UNSUPPORTED)(test))


class RunningMember:
    """The storage of a member, on the real file system."""

    def __init__(self, data: DataDirectory) -> None:
        if data.identity is None:
            data.create(Identity(CLUSTER, 1, b"i" * 16))
        recovered = data.recover()
        self._data = data
        self._last_index = recovered.last_index
        self._snapshot_index = recovered.snapshot.index if recovered.snapshot else 0
        disk = FaultyDisk(RealFiles())  # type: ignore[arg-type]
        self.writer = data.start_writer(
            wakeup=CountingWakeup(), disk=disk, executor=InlineExecutor()
        )

    def write(self, count: int) -> None:
        for index in range(self._last_index + 1, self._last_index + 1 + count):
            self.writer.write(index, (1, 1), [(index, 1, 2, b"x" * 1400)])
            settle(self.writer)
            self.writer.tick()
            self._last_index = index

    def take_snapshot(self) -> None:
        self._data.snapshots.begin(SnapshotMeta(self._last_index, 1, 0, b"", CLUSTER)).finish()
        self._snapshot_index = self._last_index

    def list_lost(self) -> list[str]:
        report = self._data.check_files(self.writer.wal.list_segments(), self._snapshot_index)
        snapshot = [SNAPSHOTS] if report.snapshot_index != self._snapshot_index else []
        return [*report.lost_names, *(one.path.name for one in report.lost_segments), *snapshot]

    def list_open_segments(self) -> list[str]:
        return [one.path.name for one in self.writer.wal.list_segments() if one.write_fds]


@contextmanager
def running(path: Path) -> Iterator[RunningMember]:
    with ExitStack() as stack:
        data = DataDirectory.open(path, OPTIONS)
        stack.callback(data.close)
        member = RunningMember(data)
        stack.callback(member.writer.close)
        member.write(12)
        member.take_snapshot()
        yield member


@contextmanager
def mounted(path: Path, *arguments: str | Path) -> Iterator[None]:
    path.mkdir(parents=True, exist_ok=True)
    subprocess.run(["mount", *arguments, path], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", path], check=True)


def assert_no_false_alarm(path: Path) -> None:
    """Run two processes in turn, and check the files after each step."""
    for _ in range(2):
        with running(path) as member:
            for _ in range(8):
                assert member.list_lost() == []
                member.write(1)
            # The kubelet changes the group and mode of a volume's files for `fsGroup`.
            for file in (*path.iterdir(), *(path / LOG).iterdir(), *(path / SNAPSHOTS).iterdir()):
                file.chmod(file.stat().st_mode | 0o060)
                os.utime(file)
            assert member.list_lost() == []


def link(path: Path, target: Path) -> None:
    target.mkdir(parents=True)
    path.parent.mkdir(exist_ok=True)
    path.symlink_to(target)


@pytest.mark.parametrize("linked", ["", "data", "data/log", "data/snapshots"])
def test_links_are_no_loss(tmp_path: Path, linked: str) -> None:
    if linked:
        link(tmp_path / linked, tmp_path / "elsewhere")
    assert_no_false_alarm(tmp_path / "data")


@needs_mounts
@pytest.mark.parametrize("file_system", ["ext4", "xfs"])
def test_volumes_are_no_loss(tmp_path: Path, file_system: FileSystem) -> None:
    with BlockDevice(tmp_path / "volume", file_system) as device:
        assert_no_false_alarm(device.path / "data")
        link(tmp_path / "linked" / LOG, device.path / "linked")
        assert_no_false_alarm(tmp_path / "linked")
        (device.path / "mounted").mkdir()
        with mounted(tmp_path / "mounted" / LOG, "--bind", device.path / "mounted"):
            assert_no_false_alarm(tmp_path / "mounted")


@needs_mounts
@pytest.mark.parametrize("has_two_file_systems", [False, True])
def test_overlay_is_no_loss(tmp_path: Path, *, has_two_file_systems: bool) -> None:
    """An overlay copies a file of its lower layer when it is opened, and may then report another inode."""
    with BlockDevice(tmp_path / "volume") as device:
        lower = (tmp_path if has_two_file_systems else device.path) / "lower"
        with running(lower / "data"):
            pass
        for name in ("upper", "work"):
            (device.path / name).mkdir()
        layers = f"lowerdir={lower},upperdir={device.path}/upper,workdir={device.path}/work"
        with mounted(tmp_path / "overlay", "-t", "overlay", "-o", f"{layers},xino=off", "overlay"):
            assert_no_false_alarm(tmp_path / "overlay" / "data")


def expected_losses(member: RunningMember, changed: str) -> list[str]:
    """Return the files that the member still writes to in a directory. A complete copy of the others is no loss."""
    return {
        "": [HARD_STATE, *member.list_open_segments()],
        LOG: member.list_open_segments(),
        SNAPSHOTS: [],
    }[changed]


@pytest.mark.parametrize("changed", ["", LOG, SNAPSHOTS])
def test_copy_behind_a_link_is_a_loss_until_the_original_is_back(
    tmp_path: Path, changed: str
) -> None:
    path = tmp_path / "data" / changed
    with running(tmp_path / "data") as member:
        shutil.copytree(path, tmp_path / "copy")
        path.rename(tmp_path / "original")
        assert member.list_lost()
        path.symlink_to(tmp_path / "copy")
        assert member.list_lost() == expected_losses(member, changed)
        path.unlink()
        path.symlink_to(tmp_path / "original")
        assert member.list_lost() == []
        path.unlink()
        (tmp_path / "original").rename(path)
        assert member.list_lost() == []


@needs_mounts
@pytest.mark.parametrize("changed", ["", LOG])
def test_copy_that_is_mounted_over_a_directory_is_a_loss(tmp_path: Path, changed: str) -> None:
    path = tmp_path / "data" / changed
    with running(tmp_path / "data") as member:
        shutil.copytree(path, tmp_path / "copy")
        with mounted(path, "--bind", tmp_path / "copy"):
            assert member.list_lost() == expected_losses(member, changed)
        assert member.list_lost() == []


def test_empty_file_is_a_loss_until_the_original_is_back(tmp_path: Path) -> None:
    path = tmp_path / "data" / HARD_STATE
    with running(tmp_path / "data") as member:
        path.rename(tmp_path / "original")
        path.touch()
        assert member.list_lost() == [HARD_STATE]
        (tmp_path / "original").rename(path)
        assert member.list_lost() == []


def test_copy_of_a_segment_stays_a_loss_once_the_original_is_full(tmp_path: Path) -> None:
    path = tmp_path / "data" / LOG
    with running(tmp_path / "data") as member:
        *_, spare = member.list_open_segments()
        shutil.copy2(path / spare, tmp_path / "copy")
        # Set the time back, so that the next write changes it even within one tick of the file system's clock.
        os.utime(tmp_path / "copy", ns=(0, 0))
        (tmp_path / "copy").rename(path / spare)
        member.write(12)
        assert spare not in member.list_open_segments()
        assert member.list_lost() == [spare]


@pytest.mark.parametrize("files", [RealFiles(), FaultyFiles()], ids=["real", "fake"])
def test_status_follows_the_file_and_not_its_name(tmp_path: Path, files: Files) -> None:
    files.make_directory(tmp_path)
    replace_file(files, path := tmp_path / "file", b"old")
    with opened(files, files.open(path)) as fd:
        original = files.status(fd)
        assert (files.status(path), original.size) == (original, 3)
        files.rename(path, tmp_path / "renamed")
        assert files.status(tmp_path / "renamed") == original
        with pytest.raises(FileNotFoundError):
            files.status(path)
        replace_file(files, path, b"new")
        assert files.status(path).identity != original.identity
        files.write(fd, b"longer", 0)
        assert files.status(fd)[:2] == (original.identity, 6)
