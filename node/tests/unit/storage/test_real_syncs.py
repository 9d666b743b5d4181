"""Tests that syncs reach the operating system.

No crash test would notice a missing one: most use a fake file system, and SIGKILL keeps the page cache.
`test_disk_thread.py` covers the syncs of the log writer threads.
"""

import errno
import fcntl
import os
from pathlib import Path

import pytest

from raftkeeper.backup.repository import BackupRecord, DirectoryRepository
from raftkeeper.server.peers.authentication import make_secret_file
from raftkeeper.storage import SnapshotMeta, SnapshotStore
from raftkeeper.storage.files import RealFiles, replace_file

Syncs = list[tuple[str, bytes | list[str]]]


@pytest.fixture
def syncs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Syncs:
    """Record the path of each synced file or directory, with its contents at that moment."""
    recorded: Syncs = []

    def record(fd: int) -> None:
        paths = (tmp_path, *tmp_path.rglob("*"))
        path = next(path for path in paths if os.path.samestat(path.stat(), os.fstat(fd)))
        contents = RealFiles().names(path) if path.is_dir() else path.read_bytes()
        recorded.append((str(path.relative_to(tmp_path)), contents))

    monkeypatch.delattr(fcntl, "F_FULLFSYNC", raising=False)
    monkeypatch.setattr(os, "fsync", record)
    return recorded


def test_each_new_directory_is_synced_into_its_parent(tmp_path: Path, syncs: Syncs) -> None:
    RealFiles().make_directory(tmp_path / "data" / "log")
    assert syncs == [(".", ["data"]), ("data", ["log"])]


def test_replaced_file_is_synced_before_its_name(tmp_path: Path, syncs: Syncs) -> None:
    replace_file(RealFiles(), tmp_path / "identity", b"new")
    assert syncs == [("identity.tmp", b"new"), (".", ["identity"])]


def test_failed_sync_keeps_the_old_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(fd: int) -> None:
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    path = tmp_path / "identity"
    path.write_bytes(b"old")
    monkeypatch.delattr(fcntl, "F_FULLFSYNC", raising=False)
    monkeypatch.setattr(os, "fsync", fail)
    with pytest.raises(OSError, match="Input/output error"):
        replace_file(RealFiles(), path, b"new")
    assert path.read_bytes() == b"old"


def test_written_or_received_snapshot_is_synced_before_its_name(
    tmp_path: Path, syncs: Syncs
) -> None:
    def take_synced_file() -> bytes:
        (path,) = tmp_path.iterdir()
        contents = path.read_bytes()
        assert syncs == [(f"{path.name}.tmp", contents), (".", [path.name])]
        path.unlink()
        syncs.clear()
        return contents

    store = SnapshotStore(RealFiles(), tmp_path)
    store.begin(SnapshotMeta(7, 1, 0, b"members", store.cluster_id)).finish()
    written = take_synced_file()
    incoming = store.receive(7, 1, len(written))
    incoming.add(written)
    incoming.finish()
    assert take_synced_file() == written


def test_backup_is_synced_after_its_directory_and_record(tmp_path: Path, syncs: Syncs) -> None:
    record = BackupRecord("one", 7, 1, 0, 0, 5, sha256="", cluster_id="", taken_at="")
    (tmp_path / "source").write_bytes(b"state")
    DirectoryRepository(tmp_path / "backups").store(record, tmp_path / "source")
    assert [(name.partition("~")[0], contents) for name, contents in syncs] == [
        (".", ["backups", "source"]),
        ("backups/one.snap.json", record.encode()),
        ("backups", ["one.snap.json"]),
        ("backups/one.snap", b"state"),
        ("backups", ["one.snap", "one.snap.json"]),
    ]


def test_peer_secret_is_synced(tmp_path: Path, syncs: Syncs) -> None:
    make_secret_file(tmp_path / "secret")
    assert [contents for _, contents in syncs] == [(tmp_path / "secret").read_bytes(), ["secret"]]
