"""Atomic replacement of all of a member's data. The old data is moved to a subdirectory and never deleted.

The data consists of many files in several directories, so it cannot be renamed atomically. The new data is instead
prepared in a staging directory, and is committed by writing a single file named `swap`. Once that file is durable,
any process that opens the data directory completes the swap:

    fill staging/ ──► write swap: "out" ──► move the old data to discarded-<epoch>/
                  ──► write swap: "in"  ──► move the new data in ──► remove swap

Every step is idempotent, so it can be repeated after a crash.
"""

import errno
import json
import logging
import os
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path

from raftkeeper.storage.files import (
    Files,
    RealFiles,
    opened,
    read_whole,
    replace_file,
    translate_os_errors,
)
from raftkeeper.storage.hard_state import HardStateFile
from raftkeeper.storage.identity import Identity, read_identity, write_identity
from raftkeeper.storage.layout import (
    CORRUPT_MARKER,
    DISCARDED,
    DIVERGED,
    HARD_STATE,
    IDENTITY,
    LOCK,
    LOG,
    SNAPSHOTS,
    STAGING,
    SWAP,
    segment_sequence,
    snapshot_position,
)
from raftkeeper.storage.misnamed_segments import check_segment_names
from raftkeeper.storage.segments import SegmentAllocator
from raftkeeper.storage.snapshots import SnapshotStore
from raftkeeper.storage.storage_errors import StorageError, corruption_error
from raftkeeper.storage.storage_options import StorageOptions

_log = logging.getLogger("raftkeeper.storage")

_OUT, _IN = "out", "in"
"""The stages of a swap: move the old data out, then move the new data in."""


class DirectorySwap:
    """Staged replacement data for a locked directory. It has no effect until `commit`."""

    def __init__(self, files: Files, root: Path) -> None:
        self._files = files
        self._root = root
        self._staging = root / STAGING
        files.make_directory(self._staging / SNAPSHOTS)
        for directory in (self._staging, self._staging / SNAPSHOTS):
            for name in _files_in(files, directory):  # Remove files left by an interrupted swap.
                files.remove(directory / name)
        self.snapshots = SnapshotStore(files, self._staging / SNAPSHOTS)

    def commit(self, identity: Identity, term: int | None) -> None:
        """Commit the staged data durably. `term` is None for a member that has no hard state yet."""
        files, staging = self._files, self._staging
        if term is not None:
            HardStateFile.create(files, staging / HARD_STATE, term)
        write_identity(files, staging / IDENTITY, identity)
        for directory in (staging / SNAPSHOTS, staging):
            files.sync_directory(directory)
        if any(_old_data(files, self._root)):
            _write_stage(files, self._root, _free_name(files, self._root, identity), _OUT)
        else:
            _write_stage(files, self._root, "", _IN)


def finish_swap(
    files: Files, root: Path, segment_bytes: int, random_bytes: Callable[[int], bytes]
) -> Path | None:
    """Complete a committed swap, if there is one.

    Returns:
        The directory that holds the old data, `root` if there was no old data, or None if no swap
        was pending.
    """
    try:
        old_dir, stage = _read_stage(files, root)
    except FileNotFoundError:
        return None
    # The previous process may have been killed before it synced the swap file and the new log. Sync their
    # directories before continuing the swap, or a power failure could undo an earlier step while keeping a later
    # one.
    for directory in (root, root / LOG):
        files.sync_directory(directory)
    if stage == _OUT:
        _move_out(files, root, root / old_dir)
        _write_stage(files, root, old_dir, _IN)
    _move_in(files, root, segment_bytes, random_bytes)
    files.remove(root / SWAP)
    files.sync_directory(root)
    for directory in (root / STAGING / SNAPSHOTS, root / STAGING):
        with suppress(OSError):  # a leftover empty directory is harmless
            files.remove_directory(directory)
    if old_dir:
        _log.warning("%s: replaced the data; the old data is in %s", root, root / old_dir)
    return root / old_dir


def is_swapping(root: Path) -> bool:
    """Return whether a swap is committed but not yet finished."""
    return (root / SWAP).exists()


def discard_data(
    path: Path,
    options: StorageOptions,
    epoch: int,
    *,
    files: Files | None = None,
    random_bytes: Callable[[int], bytes] = os.urandom,
) -> Path | None:
    """Move data that predates a forced recovery to `discarded-<epoch>/`, whether or not it is corrupt.

    The directory is left empty, with a new incarnation that records the epoch.

    Args:
        path: The data directory.
        options: Segment size and retention limits.
        epoch: The recovery epoch. Data from this epoch or a later one is kept.
        files: The file system. Defaults to the real one.
        random_bytes: The source of the new incarnation.

    Returns:
        The directory that now holds the old data, or None if nothing was moved.

    Raises:
        StorageError: A file operation failed, or the directory has misnamed segments.
    """
    files = files or RealFiles()
    path = path.absolute()
    with translate_os_errors(path, "discarding the old data"):
        for directory in (path, path / LOG, path / SNAPSHOTS):
            files.make_directory(directory)
        try:
            lock_fd = files.lock(path / LOCK)
        except BlockingIOError:
            return None  # Another process holds the lock. `DataDirectory.open` reports that later.
        with opened(files, lock_fd):
            check_segment_names(files, path)
            finish_swap(files, path, options.segment_bytes, random_bytes)
            try:
                identity = read_identity(files, path / IDENTITY)
            except StorageError:
                identity = None
            if identity is not None and identity.recovery_epoch >= epoch:
                return None
            if identity is not None and identity.is_waiting:
                write_identity(
                    files, path / IDENTITY, Identity.waiting(identity.incarnation, epoch)
                )
                return None
            if not any(_old_data(files, path)):
                return None
            DirectorySwap(files, path).commit(Identity.waiting(random_bytes(16), epoch), term=None)
            return finish_swap(files, path, options.segment_bytes, random_bytes)


def _move_out(files: Files, root: Path, old_dir: Path) -> None:
    """Move each old file to the same relative path under `old_dir`. A log on a separate volume stays on that volume."""
    old_log_dir = old_dir / LOG
    for directory in (old_dir, old_log_dir, old_dir / SNAPSHOTS):
        files.make_directory(directory)
    # `raftkeeper data inspect` expects a lock file. Create one in `old_dir`, so that the command can open the old
    # data.
    files.close(files.create(old_dir / LOCK))
    for old in list(_old_data(files, root)):
        new = old_dir / old.relative_to(root)
        try:
            files.rename(old, new)
        except OSError as error:
            if error.errno != errno.EXDEV or old.parent != root / LOG:
                raise
            old_log_dir = root / LOG / old_dir.name
            files.make_directory(old_log_dir)
            files.rename(old, old_log_dir / old.name)
    for directory in (
        old_log_dir,
        old_dir / SNAPSHOTS,
        old_dir,
        root / LOG,
        root / SNAPSHOTS,
        root,
    ):
        files.sync_directory(directory)


def _move_in(
    files: Files, root: Path, segment_bytes: int, random_bytes: Callable[[int], bytes]
) -> None:
    staging = root / STAGING
    identity = read_identity(files, staging / IDENTITY) or read_identity(files, root / IDENTITY)
    if identity is None:
        raise corruption_error(
            staging / IDENTITY, "the identity file of the staged data is missing"
        )
    has_segments = any(segment_sequence(name) for name in files.names(root / LOG))
    if not identity.is_waiting and not has_segments:
        allocator = SegmentAllocator(
            files,
            root / LOG,
            segment_bytes=segment_bytes,
            cluster_id=identity.cluster_id,
            random_bytes=random_bytes,
        )
        files.close(allocator.make(1).fd)
    for name in _files_in(files, staging / SNAPSHOTS):
        files.rename(staging / SNAPSHOTS / name, root / SNAPSHOTS / name)
    files.sync_directory(root / SNAPSHOTS)
    for name in (HARD_STATE, IDENTITY):
        if name in _files_in(files, staging):
            files.rename(staging / name, root / name)
    files.sync_directory(root)


def _old_data(files: Files, root: Path) -> Iterable[Path]:
    """Yield the old data files, starting with the identity so that no node can start on partially moved data."""
    existing = set(files.names(root))
    for name in (IDENTITY, HARD_STATE, CORRUPT_MARKER, DIVERGED):
        if name in existing:
            yield root / name
    for name in files.names(root / LOG):
        if segment_sequence(name) is not None:
            yield root / LOG / name
    for name in files.names(root / SNAPSHOTS):
        if snapshot_position(name) is not None:
            yield root / SNAPSHOTS / name


def _free_name(files: Files, root: Path, identity: Identity) -> str:
    """Return an unused `discarded-*` directory name. Data can be discarded more than once in the same epoch."""
    number, epoch = 1, identity.recovery_epoch
    while True:
        name = f"{DISCARDED}-{epoch}" if number == 1 else f"{DISCARDED}-{epoch}-{number}"
        if not _files_in(files, root / name) and not _files_in(files, root / LOG / name):
            return name
        number += 1


def _files_in(files: Files, directory: Path) -> list[str]:
    """List a directory, except for its log and snapshot subdirectories. A missing directory is treated as empty."""
    try:
        names = files.names(directory)
    except FileNotFoundError:
        return []
    return [name for name in names if name not in {LOG, SNAPSHOTS}]


def _write_stage(files: Files, root: Path, old_dir: str, stage: str) -> None:
    body = json.dumps({"old_dir": old_dir, "stage": stage}).encode()
    replace_file(files, root / SWAP, body + b"\n")


def _read_stage(files: Files, root: Path) -> tuple[str, str]:
    path = root / SWAP
    try:
        value = json.loads(read_whole(files, path))
        old_dir, stage = value["old_dir"], value["stage"]
    except (ValueError, KeyError, TypeError) as error:
        raise corruption_error(
            path, "the marker file of an unfinished data replacement is malformed"
        ) from error
    if not (old_dir.startswith(DISCARDED) or (not old_dir and stage == _IN)) or stage not in {
        _OUT,
        _IN,
    }:
        raise corruption_error(
            path,
            f"the marker file of an unfinished data replacement has an invalid stage "
            f"{stage!r} or directory {old_dir!r}",
        )
    return old_dir, stage
