"""Replaces all data of a member, or none of them. The old data are kept beside the new ones, and never deleted.

The problem: the data of a member are many files in several folders, and no file system renames them all at once. A
process that is killed in between would leave a mixture.

So the new data are made in a folder of their own, where nobody reads them. Then a single file, `swap`, says that they
count. From the moment that it is durable, whoever opens the directory finishes the work:

    successor/ is filled ──► swap says "out" ──► the old data are moved to given-up-<epoch>/
                         ──► swap says "in"  ──► the new data are moved in ──► swap is removed

Each step can be done again after a crash. This module must not know why data are replaced.
"""

import errno
import json
import logging
import os
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path

from raftkeeper.storage.files import Files, RealFiles, opened, read_whole, replace_file, translated
from raftkeeper.storage.hard_state import HardStateFile
from raftkeeper.storage.identity import Identity, read_identity, write_identity
from raftkeeper.storage.layout import (
    DAMAGED_MARK,
    DIVERGED,
    GIVEN_UP,
    HARD_STATE,
    IDENTITY,
    LOCK,
    LOG,
    SNAPSHOTS,
    SUCCESSOR,
    SWAP,
    segment_sequence,
    snapshot_position,
)
from raftkeeper.storage.segments import SegmentMaker
from raftkeeper.storage.snapshots import SnapshotStore
from raftkeeper.storage.storage_errors import DAMAGE_WAY_OUT, StorageError
from raftkeeper.storage.storage_options import StorageOptions

_log = logging.getLogger("raftkeeper.storage")

_OUT, _IN = "out", "in"
"""The next step: to move the old data out, or to move the new ones in."""


class DirectorySwap:
    """New data for a directory that this process has locked. Until `commit` nothing of it counts."""

    def __init__(self, files: Files, root: Path, options: StorageOptions) -> None:
        self._files = files
        self._root = root
        self._folder = root / SUCCESSOR
        files.make_directory(self._folder / SNAPSHOTS)
        for directory in (self._folder, self._folder / SNAPSHOTS):
            for name in _files_in(files, directory):  # of a try that was cut short
                files.remove(directory / name)
        self.snapshots = SnapshotStore(files, self._folder / SNAPSHOTS, options)

    def commit(self, identity: Identity, term: int | None) -> None:
        """From now on the new data count. `term` is None for a member that has no term yet."""
        files, folder = self._files, self._folder
        if term is not None:
            HardStateFile.create(files, folder / HARD_STATE, term)
        write_identity(files, folder / IDENTITY, identity)
        for directory in (folder / SNAPSHOTS, folder):
            files.sync_directory(directory)
        if any(_old_data(files, self._root)):
            _write_stage(files, self._root, _free_name(files, self._root, identity), _OUT)
        else:
            _write_stage(files, self._root, "", _IN)


def finish_swap(
    files: Files, root: Path, segment_bytes: int, random_bytes: Callable[[int], bytes]
) -> Path | None:
    """Finishes a swap that was committed.

    Returns where the old data are now, `root` when there were none; None when there was no swap to finish.
    """
    try:
        aside, stage = _read_stage(files, root)
    except FileNotFoundError:
        return None
    # A process that was killed may have left names that are seen and on no disk: of the stage, and of
    # the new log. Were they lost with the next power cut, what rests on them here would not be: new
    # data would be moved out as old ones, or be without a log.
    for directory in (root, root / LOG):
        files.sync_directory(directory)
    if stage == _OUT:
        _move_out(files, root, root / aside)
        _write_stage(files, root, aside, _IN)
    _move_in(files, root, segment_bytes, random_bytes)
    files.remove(root / SWAP)
    files.sync_directory(root)
    for directory in (root / SUCCESSOR / SNAPSHOTS, root / SUCCESSOR):
        with suppress(OSError):  # an empty folder harms nobody
            files.remove_directory(directory)
    if aside:
        _log.warning("%s: the data were replaced; those of before lie in %s", root, root / aside)
    return root / aside


def is_swapping(root: Path) -> bool:
    """Whether a swap has begun to count and is not finished."""
    return (root / SWAP).exists()


def give_up_data(
    path: Path,
    options: StorageOptions,
    epoch: int,
    *,
    files: Files | None = None,
    random_bytes: Callable[[int], bytes] = os.urandom,
) -> Path | None:
    """Moves the data of an ensemble that was given up aside. Returns where they are then, or None if there were none.

    Data that have passed this epoch stay. All others go, whole or damaged. Then the directory is empty, begins
    another life of its disk, and remembers the epoch.
    """
    files = files or RealFiles()
    path = path.absolute()
    with translated(path, "setting the data aside"):
        for directory in (path, path / LOG, path / SNAPSHOTS):
            files.make_directory(directory)
        try:
            lock_fd = files.lock(path / LOCK)
        except BlockingIOError:
            return None  # whoever opens it next says so
        with opened(files, lock_fd):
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
            DirectorySwap(files, path, options).commit(
                Identity.waiting(random_bytes(16), epoch), term=None
            )
            return finish_swap(files, path, options.segment_bytes, random_bytes)


def _move_out(files: Files, root: Path, aside: Path) -> None:
    """Moves each file to the same place under `aside`. A log on another volume stays on that volume."""
    log_aside = aside / LOG
    for directory in (aside, log_aside, aside / SNAPSHOTS):
        files.make_directory(directory)
    files.close(files.create(aside / LOCK))  # so that the folder can be inspected as any other
    for old in list(_old_data(files, root)):
        new = aside / old.relative_to(root)
        try:
            files.rename(old, new)
        except OSError as error:
            if error.errno != errno.EXDEV or old.parent != root / LOG:
                raise
            log_aside = root / LOG / aside.name
            files.make_directory(log_aside)
            files.rename(old, log_aside / old.name)
    for directory in (log_aside, aside / SNAPSHOTS, aside, root / LOG, root / SNAPSHOTS, root):
        files.sync_directory(directory)


def _move_in(
    files: Files, root: Path, segment_bytes: int, random_bytes: Callable[[int], bytes]
) -> None:
    folder = root / SUCCESSOR
    identity = read_identity(files, folder / IDENTITY) or read_identity(files, root / IDENTITY)
    if identity is None:
        raise StorageError(folder / IDENTITY, "the new identity is missing", DAMAGE_WAY_OUT)
    begun = any(segment_sequence(name) for name in files.names(root / LOG))
    if not identity.is_waiting and not begun:
        maker = SegmentMaker(
            files,
            root / LOG,
            segment_bytes=segment_bytes,
            cluster_id=identity.cluster_id,
            random_bytes=random_bytes,
        )
        files.close(maker.make(1).fd)
    for name in _files_in(files, folder / SNAPSHOTS):
        files.rename(folder / SNAPSHOTS / name, root / SNAPSHOTS / name)
    files.sync_directory(root / SNAPSHOTS)
    for name in (HARD_STATE, IDENTITY):
        if name in _files_in(files, folder):
            files.rename(folder / name, root / name)
    files.sync_directory(root)


def _old_data(files: Files, root: Path) -> Iterable[Path]:
    """Lists the old files, the identity first: once it is moved, no node starts on the rest."""
    there = set(files.names(root))
    for name in (IDENTITY, HARD_STATE, DAMAGED_MARK, DIVERGED):
        if name in there:
            yield root / name
    for name in files.names(root / LOG):
        if segment_sequence(name) is not None:
            yield root / LOG / name
    for name in files.names(root / SNAPSHOTS):
        if snapshot_position(name) is not None:
            yield root / SNAPSHOTS / name


def _free_name(files: Files, root: Path, identity: Identity) -> str:
    """Finds a free name. An epoch has a second one for data that were damaged after it."""
    number, epoch = 1, identity.recovery_epoch
    while True:
        name = f"{GIVEN_UP}-{epoch}" if number == 1 else f"{GIVEN_UP}-{epoch}-{number}"
        if not _files_in(files, root / name) and not _files_in(files, root / LOG / name):
            return name
        number += 1


def _files_in(files: Files, directory: Path) -> list[str]:
    """The files of a directory, without its folders. None if there is no such directory."""
    try:
        names = files.names(directory)
    except FileNotFoundError:
        return []
    return [name for name in names if name not in {LOG, SNAPSHOTS}]


def _write_stage(files: Files, root: Path, aside: str, stage: str) -> None:
    body = json.dumps({"aside": aside, "stage": stage}).encode()
    replace_file(files, root / SWAP, body + b"\n")


def _read_stage(files: Files, root: Path) -> tuple[str, str]:
    path = root / SWAP
    try:
        value = json.loads(read_whole(files, path))
        aside, stage = value["aside"], value["stage"]
    except (ValueError, KeyError, TypeError) as error:
        raise StorageError(path, f"it cannot be read: {error!r}", DAMAGE_WAY_OUT) from error
    if not (aside.startswith(GIVEN_UP) or (not aside and stage == _IN)) or stage not in {_OUT, _IN}:
        raise StorageError(path, "it says what no version of this program wrote", DAMAGE_WAY_OUT)
    return aside, stage
