"""Tests of `DataDirectory` on real files."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from raftkeeper.storage import DataDirectory, Identity, SnapshotMeta, StorageError, StorageOptions
from raftkeeper.storage.wakeup import WakeupChannel

IDENTITY = Identity(b"cluster-of-tests", 1, b"first-life-of-it")
OPTIONS = StorageOptions(segment_bytes=64 * 1024, record_bytes_max=16 * 1024)


def write_something(path: Path) -> None:
    """Write three entries and a snapshot of the first two, then shut down."""
    data = DataDirectory.open(path, OPTIONS)
    if data.identity is None:
        data.create(IDENTITY)
    data.recover()
    fd = os.eventfd(0, os.EFD_CLOEXEC)
    writer = data.start_writer(WakeupChannel(fd, fd))
    writer.write(1, (1, 1), [(1, 1, 3, b"config"), (2, 1, 2, b"a"), (3, 1, 2, b"b")])
    writer.close()
    job = data.snapshots.begin(SnapshotMeta(2, 1, 5, b"config", IDENTITY.cluster_id))
    job.add(b"state")
    job.finish()
    data.close()
    os.close(fd)


def test_recovers_identity_hard_state_snapshot_and_log(tmp_path: Path) -> None:
    write_something(tmp_path / "a" / "b")
    data = DataDirectory.open(tmp_path / "a" / "b", OPTIONS)
    assert data.identity == IDENTITY
    recovered = data.recover()
    assert (recovered.term, recovered.vote) == (1, 1)
    assert recovered.snapshot is not None
    assert list(data.snapshots.read(recovered.snapshot)) == [b"state"]
    assert (recovered.first_index, recovered.last_index) == (1, 3)
    assert recovered.configs == ((1, b"config"),)
    data.close()


def test_locked_data_directory_is_reported(tmp_path: Path) -> None:
    data = DataDirectory.open(tmp_path, OPTIONS)
    code = (
        "import sys; from pathlib import Path;"
        " from raftkeeper.storage import DataDirectory, StorageError, StorageOptions\n"
        "try: DataDirectory.open(Path(sys.argv[1]), StorageOptions())\n"
        "except StorageError as error: print(error)"
    )
    message = subprocess.run(
        [sys.executable, "-c", code, str(tmp_path)], capture_output=True, text=True, check=True
    ).stdout
    assert message == (
        f"{tmp_path}: the data directory is locked by another process."
        " Stop that process, or choose another directory\n"
    )
    data.close()
    DataDirectory.open(tmp_path, OPTIONS).close()


def test_invalid_path_raises_storage_error(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(StorageError, match="opening the data directory failed"):
        DataDirectory.open(tmp_path / "file" / "data", OPTIONS)


@pytest.mark.parametrize(
    ("missing", "message"),
    [
        ("identity", "the identity file is missing"),
        ("hard_state", "term and vote is missing"),
        ("log", "the log is missing"),
    ],
)
def test_missing_identity_hard_state_or_log_fails_startup(
    tmp_path: Path, missing: str, message: str
) -> None:
    """A data directory with missing files must not be mistaken for a new one."""
    write_something(tmp_path)
    target = tmp_path / missing
    for path in target.iterdir() if target.is_dir() else [target]:
        path.unlink()
    with pytest.raises(StorageError, match=message):
        DataDirectory.open(tmp_path, OPTIONS).recover()


def test_purged_log_without_snapshot_fails_startup(tmp_path: Path) -> None:
    data = DataDirectory.open(tmp_path, OPTIONS)
    data.create(IDENTITY)
    data.recover()
    fd = os.eventfd(0, os.EFD_CLOEXEC)
    writer = data.start_writer(WakeupChannel(fd, fd))
    for index in range(1, 20):
        writer.write(index, (1, 1) if index == 1 else None, [(index, 1, 2, bytes(8000))])
    while not writer.idle:
        os.eventfd_read(fd)
        os.eventfd_write(fd, 1)
        os.set_blocking(fd, False)
        writer.poll()
        os.set_blocking(fd, True)
    assert writer.purge(15) > 1
    writer.close()
    data.close()
    os.close(fd)
    data = DataDirectory.open(tmp_path, OPTIONS)
    with pytest.raises(StorageError, match="neither in a snapshot nor in the log"):
        data.recover()


def test_data_directory_methods_called_out_of_order_raise_value_error(tmp_path: Path) -> None:
    data = DataDirectory.open(tmp_path, OPTIONS)
    with pytest.raises(ValueError, match="no identity yet"):
        data.recover()
    data.create(IDENTITY)
    with pytest.raises(ValueError, match="belongs to"):
        data.create(IDENTITY)
    with pytest.raises(ValueError, match="exactly once after recover"):
        data.start_writer()
    data.close()


def test_invalid_options_are_rejected() -> None:
    with pytest.raises(ValueError, match="segment_bytes"):
        StorageOptions(segment_bytes=8192, record_bytes_max=8192)
