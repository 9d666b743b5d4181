"""Tests with file systems that lack an operation, as some network mounts do."""

import errno
import fcntl
import os
import stat
from pathlib import Path

import pytest

from raftkeeper.backup.repository import DirectoryRepository
from raftkeeper.storage import DataDirectory, StorageError, StorageOptions
from raftkeeper.storage.files import RealFiles
from raftkeeper.storage.segments import SegmentAllocator


def fail_with(code: int) -> None:
    raise OSError(code, os.strerror(code))


def fail_directory_fsync(monkeypatch: pytest.MonkeyPatch, code: int) -> None:
    fsync = os.fsync
    monkeypatch.setattr(
        os, "fsync", lambda fd: fail_with(code) if stat.S_ISDIR(os.fstat(fd).st_mode) else fsync(fd)
    )


@pytest.mark.parametrize("code", [errno.EINVAL, errno.ENOTSUP])
@pytest.mark.parametrize("exists", [False, True])
def test_data_directory_without_directory_fsync_is_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, code: int, exists: bool
) -> None:
    if exists:
        DataDirectory.open(tmp_path / "data", StorageOptions()).close()
    fail_directory_fsync(monkeypatch, code)
    with pytest.raises(StorageError, match=r"does not support fsync of a directory.*ext4"):
        DataDirectory.open(tmp_path / "data", StorageOptions())


def test_failed_directory_fsync_is_not_blamed_on_the_file_system(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    fail_directory_fsync(monkeypatch, errno.EIO)
    with pytest.raises(StorageError, match="health of the disk"):
        DataDirectory.open(tmp_path, StorageOptions())


@pytest.mark.parametrize("code", [errno.ENOLCK, errno.ENOSYS])
def test_data_directory_without_locks_is_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, code: int
) -> None:
    monkeypatch.setattr(fcntl, "flock", lambda *_: fail_with(code))
    with pytest.raises(StorageError, match=r"does not support flock.*ext4"):
        DataDirectory.open(tmp_path, StorageOptions())


def test_space_is_reserved_without_fallocate(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "posix_fallocate", lambda *_: fail_with(errno.ENOTSUP), raising=False)
    files = RealFiles()
    segment = SegmentAllocator(
        files, tmp_path, segment_bytes=65_536, cluster_id=b"", random_bytes=bytes
    ).make(1)
    segment.close(files)
    assert segment.path.read_bytes()[512:] == bytes(65_536 - 512)


def test_backup_directory_without_fsync_warns_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "old.snap").touch()
    fail_directory_fsync(monkeypatch, errno.EINVAL)
    DirectoryRepository(tmp_path).delete("old")
    assert not (tmp_path / "old.snap").exists()
    assert capsys.readouterr().err.count("does not support fsync of a directory") == 1
