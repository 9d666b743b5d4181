"""Tests of writing, verifying and retaining snapshots."""

import errno
import random
import threading
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from harness.faulty_files import FaultyFiles, Survival
from harness.polling import TIMEOUT_S
from raftkeeper.storage.layout import snapshot_name
from raftkeeper.storage.snapshot_file import SnapshotMeta
from raftkeeper.storage.snapshots import SnapshotStore
from raftkeeper.storage.storage_errors import StorageError, StorageFull
from raftkeeper.storage.storage_options import SNAPSHOT_SYNC_BYTES

ROOT = Path("/snapshots")
CLUSTER = b"cluster-of-tests"
CHUNKS = [b"one", bytes(5000), b"", random.Random(1).randbytes(2000)]


class HookedFiles(FaultyFiles):
    """A fake file system that calls a hook before the first file is removed."""

    on_remove: Callable[[], None] | None = None

    def remove(self, path: Path) -> None:
        hook, self.on_remove = self.on_remove, None
        if hook is not None:
            hook()
        super().remove(path)


@pytest.fixture
def files() -> FaultyFiles:
    files = FaultyFiles()
    files.make_directory(ROOT)
    return files


@pytest.fixture
def store(files: FaultyFiles) -> SnapshotStore:
    return SnapshotStore(files, ROOT)


def meta_of(index: int) -> SnapshotMeta:
    return SnapshotMeta(index, 3, index * 10, b'{"voters":[1]}', CLUSTER)


def take(store: SnapshotStore, index: int) -> None:
    job = store.begin(meta_of(index))
    for chunk in CHUNKS:
        job.add(chunk)
    job.finish()


def test_snapshot_round_trips(store: SnapshotStore) -> None:
    assert store.newest_valid(CLUSTER) == (None, None)
    take(store, 7)
    meta, error = store.newest_valid(CLUSTER)
    assert (meta, error) == (meta_of(7), None)
    assert list(store.read(meta)) == CHUNKS


def test_snapshot_preserves_config_index(store: SnapshotStore) -> None:
    store.begin(replace(meta_of(7), config_index=3)).finish()
    assert store.newest_valid(CLUSTER) == (replace(meta_of(7), config_index=3), None)


def test_every_bit_flip_and_truncation_is_detected(
    files: FaultyFiles, store: SnapshotStore
) -> None:
    take(store, 7)
    content = files.content(files.paths()[0])
    original = bytes(content)
    for at in range(len(original)):
        content[at] ^= 1 << (at % 8)
        found, error = store.newest_valid(CLUSTER)
        assert found is None
        assert error is not None
        content[at] = original[at]
    for length in range(0, len(original), 7):
        content[:] = original[:length]
        found, error = store.newest_valid(CLUSTER)
        assert found is None
        assert error is not None
    content[:] = original + b"\0"
    found, error = store.newest_valid(CLUSTER)
    assert found is None
    assert error is not None
    content[:] = original
    assert store.newest_valid(CLUSTER) == (meta_of(7), None)


def test_corrupt_snapshot_is_logged_and_skipped(
    files: FaultyFiles, store: SnapshotStore, caplog: pytest.LogCaptureFixture
) -> None:
    take(store, 7)
    take(store, 9)
    files.content(files.paths()[-1])[30] ^= 1
    found, error = store.newest_valid(CLUSTER)
    assert found == meta_of(7)
    assert error is not None
    assert error.path.name.startswith(f"{9:020d}")
    assert "Skipping this snapshot" in caplog.text


def test_renamed_or_foreign_snapshot_is_rejected(files: FaultyFiles, store: SnapshotStore) -> None:
    take(store, 7)
    with pytest.raises(StorageError, match="another cluster"):
        store.newest_valid(b"another cluster!")
    path = files.paths()[0]
    files.rename(path, path.with_name(path.name.replace("7", "8", 1)))
    found, error = store.newest_valid(CLUSTER)
    assert found is None
    assert "does not match its header" in str(error)


def test_snapshot_must_be_newer_than_existing_ones(store: SnapshotStore) -> None:
    take(store, 7)
    for index in (6, 7):
        with pytest.raises(ValueError, match="already exists"):
            store.begin(meta_of(index))


def test_snapshot_write_on_a_full_disk_fails_and_leaves_no_files(
    files: FaultyFiles, store: SnapshotStore
) -> None:
    job = store.begin(meta_of(7))
    files.capacity_bytes = files.used_bytes + 100
    with pytest.raises(StorageFull, match="Free some disk space"):
        job.add(random.Random(2).randbytes(5000))
    job.abandon()
    job.abandon()
    with pytest.raises(StorageError, match="the snapshot was abandoned"):
        job.add(b"x")
    assert files.paths() == []
    files.capacity_bytes = 1 << 30
    take(store, 7)


def test_canceled_snapshot_is_not_published(files: FaultyFiles, store: SnapshotStore) -> None:
    take(store, 7)
    job = store.begin(meta_of(9))
    job.add(b"wrong")
    job.cancel()
    with pytest.raises(StorageError, match="canceled"):
        job.finish()
    job.abandon()
    assert store.newest_index() == 7
    assert len(files.paths()) == 1


def test_snapshot_directory_changes_are_serialized() -> None:
    """Without locking, one thread could remove a snapshot file that another thread has just listed."""
    files = HookedFiles()
    files.make_directory(ROOT)
    store = SnapshotStore(files, ROOT)
    for index in (5, 7):
        take(store, index)
    job = store.begin(meta_of(9))
    other = threading.Thread(target=job.finish)

    def on_remove() -> None:
        other.start()
        other.join(0.2)  # give the other thread time to block on the lock
        assert other.is_alive()

    files.on_remove = on_remove
    store.keep_only(meta_of(7))
    other.join(TIMEOUT_S)
    assert not other.is_alive()
    names = [path.name for path in files.paths()]
    assert names == [snapshot_name(index, 3, installed=False) for index in (7, 9)]


def test_failed_fsync_leaves_no_snapshot(files: FaultyFiles, store: SnapshotStore) -> None:
    job = store.begin(meta_of(7))
    job.add(b"x")
    files.fail_at = {files.steps + 2: errno.EIO}
    with pytest.raises(StorageError, match="finishing a snapshot failed"):
        job.finish()
    job.abandon()
    assert store.newest_valid(CLUSTER) == (None, None)


def test_large_snapshot_is_synced_incrementally(files: FaultyFiles, store: SnapshotStore) -> None:
    seen: list[str] = []
    job = store.begin(meta_of(7))
    files.on_step = seen.append
    job.add(random.Random(3).randbytes(SNAPSHOT_SYNC_BYTES))
    assert "sync" in seen
    assert job.file_bytes > SNAPSHOT_SYNC_BYTES


def test_previous_snapshot_is_used_after_a_corrupt_one_is_quarantined(
    files: FaultyFiles, store: SnapshotStore
) -> None:
    take(store, 7)
    take(store, 9)
    store.quarantine_corrupt()
    assert store.newest_index() == 9
    path = max(files.paths())
    files.rot(path, 40, 3)
    store.quarantine_corrupt()
    assert store.newest_index() == 7
    after = files.after_crash(Survival.LOST, random.Random(1))
    assert [path.name for path in after.paths()][1].endswith(".snap.corrupt")
    take(store, 9)
    assert store.newest_index() == 9


def test_quarantine_ends_at_the_newest_valid_snapshot(
    files: FaultyFiles, store: SnapshotStore
) -> None:
    for index in (3, 5, 7, 9):
        take(store, index)
    oldest, _valid, *newer = sorted(files.paths())
    for path in (oldest, *newer):
        files.rot(path, 40, 3)
    store.quarantine_corrupt()
    assert [path.suffix for path in sorted(files.paths())] == [".snap"] * 2 + [".corrupt"] * 2


def test_snapshot_that_is_removed_after_the_listing_is_passed_over(
    files: FaultyFiles, store: SnapshotStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    take(store, 7)
    take(store, 9)
    names = files.names(ROOT)
    files.remove(max(files.paths()))
    monkeypatch.setattr(files, "names", lambda _: names)
    store.quarantine_corrupt()
    assert store.find_intact_index(9) == 7


def test_snapshot_that_has_failed_a_verification_is_not_intact(
    files: FaultyFiles, store: SnapshotStore
) -> None:
    take(store, 7)
    files.rot(max(files.paths()), 40, 3)  # The file's status stays the same.
    assert store.newest_valid(CLUSTER)[0] is None
    assert store.find_intact_index(7) == 0


def test_only_existing_snapshots_are_remembered_as_verified(
    files: FaultyFiles, store: SnapshotStore
) -> None:
    take(store, 5)
    take(store, 7)
    files.remove(min(files.paths()))
    take(store, 9)
    assert set(store._verified) == set(files.paths())


def test_failed_snapshot_start_leaks_no_resources(files: FaultyFiles, store: SnapshotStore) -> None:
    files.capacity_bytes = 10
    for _ in range(3):
        with pytest.raises(StorageFull, match="creating a snapshot failed: No space"):
            store.begin(meta_of(7))
    assert files.paths() == []
    assert files.open_count == 0
    files.capacity_bytes = 1 << 20
    take(store, 7)


def test_snapshot_that_reads_back_corrupt_is_not_published(
    files: FaultyFiles, store: SnapshotStore
) -> None:
    job = store.begin(meta_of(7))
    job.add(b"state")
    files.rot(files.paths()[0], job.file_bytes - 1, 0)
    with pytest.raises(StorageError, match="checksum mismatch in a snapshot chunk"):
        job.finish()
    assert store.newest_index() == 0


def test_removed_snapshots_do_not_return_after_a_power_failure(
    files: FaultyFiles, store: SnapshotStore
) -> None:
    for index in (7, 8, 9):
        take(store, index)
    store.release([8, 9])
    assert (len(files.paths()), files.unsynced_paths()) == (2, [])
    store.keep_only(meta_of(8))
    assert (store.newest_index(), files.unsynced_paths()) == (8, [])


def test_release_keeps_snapshots_taken_since_the_choice(store: SnapshotStore) -> None:
    for index in range(1, 6):
        take(store, index)
    store.release([2])
    assert [meta.index for meta, _ in store.headers()] == [5, 4, 3, 2]
