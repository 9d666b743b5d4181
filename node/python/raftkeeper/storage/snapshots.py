"""The snapshot directory: writing snapshots, finding the newest valid one, and removing old ones.

A snapshot is renamed into place only after it is complete, durable and verified. A `SnapshotJob`'s methods block:
run them on a worker thread, one at a time. Only `compress` may have a thread of its own.

Snapshots are created, received and sent on different threads. To add, rename or remove a snapshot, a thread must
take the store's lock before listing the directory, and hold it until the change is complete.
"""

import errno
import logging
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from compression import zstd
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Self

from raftkeeper.process.progress import Progress, no_progress
from raftkeeper.storage.files import (
    Files,
    FileStatus,
    opened,
    skip_if_unusable,
    translate_os_errors,
)
from raftkeeper.storage.layout import (
    is_unfinished,
    quarantine_path,
    snapshot_name,
    snapshot_position,
    temporary_path,
)
from raftkeeper.storage.snapshot_file import (
    CompressedChunk,
    SnapshotMeta,
    Summary,
    encode_chunk,
    encode_header,
    read_chunks,
    read_contents,
    read_raw_bytes,
)
from raftkeeper.storage.snapshot_transfer import IncomingSnapshot, SnapshotFile
from raftkeeper.storage.storage_errors import StorageError, corruption_error
from raftkeeper.storage.storage_options import SNAPSHOT_SYNC_BYTES

_log = logging.getLogger("raftkeeper.storage")

_ZSTD_LEVEL = 1
"""The fastest compression level, so that snapshots take little CPU time away from requests."""


@dataclass(frozen=True, slots=True)
class _Position:
    """The fields encoded in a snapshot's file name."""

    index: int
    term: int
    installed: bool
    path: Path


class SnapshotStore:
    """Manages the snapshot files in one directory: creates, receives, verifies and removes them."""

    cluster_id = b""
    """This member's cluster ID. Must be set before any snapshot is received."""

    def __init__(self, files: Files, directory: Path) -> None:
        self.progress: Progress = no_progress
        """Receives the progress of selecting, receiving and reading a snapshot, which precede its use."""
        self._files = files
        self._directory = directory
        self._part: tuple[int, int, int] = (0, 0, 0)
        self._incoming: IncomingSnapshot | None = None
        self._lock = threading.Lock()
        self._received: list[str] = []
        """The file names of the snapshots that this process received, oldest first."""
        self._protected = ""
        """The file name of the last received snapshot, which retention skips until the next local snapshot begins.

        A snapshot that repairs diverged state can be older than all local ones. Retention would otherwise remove it
        before it is loaded.
        """
        self._verified: dict[Path, FileStatus] = {}
        """The status that each snapshot file had when this process last verified it."""

    def newest_valid(self, cluster_id: bytes) -> tuple[SnapshotMeta | None, StorageError | None]:
        """Find the newest snapshot that passes verification, logging and skipping corrupt ones.

        Skipping is safe, because recovery fails unless the log covers everything after the returned
        snapshot.

        Returns:
            The snapshot's metadata (None if there is no valid one), and the error of the newest
            corrupt snapshot, if any.

        Raises:
            StorageError: A snapshot does not belong to `cluster_id`.
        """
        corruption = None
        for position in self._positions():
            try:
                meta = self._check(position, self.progress)
            except StorageError as error:
                _log.error("%s. Skipping this snapshot", error)
                corruption = corruption or error
                continue
            if meta.cluster_id != cluster_id:
                raise StorageError(
                    position.path,
                    "this snapshot belongs to another cluster",
                    "Restore this member's own files; never mix files from different data directories",
                )
            return meta, corruption
        return None, corruption

    def newest_unverified(self) -> SnapshotMeta | None:
        """Return the metadata of the newest snapshot without verifying its chunks, or None if there is no snapshot.

        Raises:
            StorageError: The header is corrupt.
        """
        for position in self._positions():
            with opened(self._files, self._files.open(position.path)) as fd:
                meta, _ = read_contents(self._files, fd, position.path)
            return replace(meta, installed=meta.installed or position.installed)
        return None

    def read(self, meta: SnapshotMeta) -> Iterator[bytes]:
        """Yield the decompressed chunks of a snapshot in order.

        Raises:
            StorageError: The file is corrupt.
        """
        path = self._directory / snapshot_name(meta.index, meta.term, installed=meta.installed)
        with opened(self._files, self._files.open(path)) as fd:
            _, chunks = read_contents(self._files, fd, path, self.progress)
            yield from chunks

    def measure(self, index: int) -> tuple[int, int]:
        """Return the file size and the uncompressed size of the snapshot at `index`, or zeros if there is none."""
        for position in self._positions():
            if position.index == index:
                with opened(self._files, self._files.open(position.path)) as fd:
                    return self._files.size(fd), read_raw_bytes(self._files, fd)
        return 0, 0

    def begin(self, meta: SnapshotMeta) -> SnapshotJob:
        """Start writing a snapshot. Only one may be in progress at a time.

        Returns:
            The job to which the caller adds chunks.

        Raises:
            ValueError: A snapshot at or after `meta.index` already exists.
            StorageError: The file cannot be created.
        """
        newest = next(iter(self._positions()), None)
        if newest is not None and newest.index >= meta.index:
            raise ValueError(f"a snapshot at entry {newest.index} already exists")
        self._protected = ""
        path = self._directory / snapshot_name(meta.index, meta.term, installed=meta.installed)
        with translate_os_errors(path, "creating a snapshot"):
            return SnapshotJob(self, self._files, path, meta)

    def newest(self) -> SnapshotFile | None:
        """Open the newest snapshot for sending, or return None if there is none."""
        with self._lock:
            for position in self._positions():
                return SnapshotFile(self._files, position.path, position.index, position.term)
        return None

    def newest_index(self) -> int:
        """Return the index of the newest snapshot, or 0 if there is none."""
        return next((position.index for position in self._positions()), 0)

    def headers(self) -> list[tuple[SnapshotMeta, int]]:
        """Return the metadata and file size of each snapshot with a valid header, newest first."""
        found, files = [], self._files
        for position in self._positions():
            # Skip a snapshot that another thread has just deleted. Also skip a corrupt one, which
            # recovery reports separately.
            with (
                suppress(FileNotFoundError, StorageError),
                opened(files, files.open(position.path)) as fd,
            ):
                meta, _ = read_contents(files, fd, position.path)
                found.append((meta, files.size(fd)))
        return found

    def release(self, kept: Sequence[int]) -> None:
        """Remove, oldest first, the snapshots whose index is below `kept[-1]` and not in `kept`."""
        with self._lock:
            if self._incoming and not self._incoming.is_open and self._part[0] < kept[-1]:
                self._remove_part()  # The member has caught up without finishing this transfer.
            for position in reversed(self._positions()):
                is_kept = position.index in kept or position.index > kept[-1]
                if not is_kept and position.path.name != self._protected:
                    self._files.remove(position.path)
                    self._files.sync_directory(self._directory)

    def awaited_bytes(self, after_index: int) -> int:
        """Return how much is missing of the snapshot being received, or 0 if there is none beyond `after_index`."""
        (index, _, size), incoming = self._part, self._incoming
        return size - (incoming.offset if incoming else 0) if index > after_index else 0

    def quarantine_corrupt(
        self, index_max: int | None = None, progress: Progress = no_progress
    ) -> None:
        """Rename corrupt snapshots to `*.corrupt`, starting with the newest and stopping at the first valid one.

        Snapshots after `index_max` are ignored, if it is given.
        """
        for position in self._positions():
            if index_max is not None and position.index > index_max:
                continue
            with suppress(FileNotFoundError):  # removed by another thread
                if self._verify_or_quarantine(position, progress):
                    return

    def find_intact_index(self, index_max: int) -> int:
        """Return the index of the newest snapshot up to `index_max` that a restart could load, or 0.

        A file is read only if it has changed since it was verified. A complete copy is as good as the original. Any
        other file is quarantined, so that a new snapshot can take its name.

        Raises:
            OSError: The disk has failed to answer.
        """
        with skip_if_unusable():
            for position in self._positions():
                if position.index <= index_max and self._is_intact(position):
                    return position.index
        return 0

    def receive(self, index: int, term: int, size: int) -> IncomingSnapshot:
        """Start receiving a snapshot, or resume this process's previous attempt. Only one may be in progress at a time.

        Args:
            index: The index of the snapshot's last entry.
            term: The term of that entry.
            size: The file size in bytes.

        Returns:
            The partial snapshot. Its `offset` is the position from which to request data.

        Raises:
            StorageError: The file cannot be created.
        """
        path = temporary_path(self._directory / snapshot_name(index, term, installed=True))
        offset = 0
        if self._part == (index, term, size) and self._incoming is not None:
            with suppress(FileNotFoundError), opened(self._files, self._files.open(path)) as fd:
                offset = min(self._incoming.offset, self._files.size(fd))
        else:
            self._remove_part()
            self._part, self._incoming = (index, term, size), None
        with translate_os_errors(path, "receiving a snapshot"):
            self._incoming = IncomingSnapshot(self, self._files, path, self._part, offset)
        return self._incoming

    def accept(self, part: Path, index: int, term: int) -> SnapshotMeta:
        """Verify a received file and rename it into place. Called by `IncomingSnapshot.finish`."""
        meta = check_snapshot(self._files, part, self.progress)
        if (meta.index, meta.term, meta.cluster_id) != (index, term, self.cluster_id):
            raise corruption_error(
                part,
                "the received snapshot's index, term or cluster ID differs from what was announced",
            )
        name = snapshot_name(index, term, installed=True)
        with self._lock:
            self._rename_verified(part, self._directory / name)
            self._part = (0, 0, 0)
            existing = {position.path.name for position in self._positions()} - {name}
            self._received = [*(other for other in self._received if other in existing), name]
            self._protected = name
        return replace(meta, installed=True)

    def publish(self, written: Path, path: Path, is_wanted: Callable[[], bool]) -> None:
        """Rename a finished snapshot into place, unless it was canceled. Called by `SnapshotJob.finish`."""
        with self._lock:
            if not is_wanted():
                raise OSError(errno.ECANCELED, "the snapshot was canceled")
            self._rename_verified(written, path)

    def keep_only(self, meta: SnapshotMeta) -> None:
        """Remove the snapshots that hold diverged state, keeping `meta` and those received after it.

        Snapshots received after `meta` must stay because the Raft core already knows about them.
        """
        name = snapshot_name(meta.index, meta.term, installed=meta.installed)
        with self._lock:
            later = self._received[self._received.index(name) :] if name in self._received else []
            for position in self._positions():
                if position.path.name not in {name, *later}:
                    self._files.remove(position.path)
            self._files.sync_directory(self._directory)

    def remove_unfinished(self) -> None:
        for name in self._files.names(self._directory):
            if is_unfinished(name):
                self._files.remove(self._directory / name)

    def _positions(self) -> list[_Position]:
        """List all snapshots, newest first."""
        found = [
            _Position(*position, self._directory / name)
            for name in self._files.names(self._directory)
            if (position := snapshot_position(name))
        ]
        return sorted(found, key=lambda found: (found.index, found.installed), reverse=True)

    def _remove_part(self) -> None:
        index, term, size = self._part
        if size:
            with suppress(OSError):  # If the removal fails, the next startup removes the file.
                name = snapshot_name(index, term, installed=True)
                self._files.remove(temporary_path(self._directory / name))

    def _rename_verified(self, verified: Path, path: Path) -> None:
        """Durably rename a verified file into place, and forget the status of the snapshots that are gone."""
        existing = (position.path for position in self._positions())
        self._verified = {one: status for one in existing if (status := self._verified.get(one))}
        self._verified[path] = self._files.status(verified)
        self._files.rename(verified, path)
        self._files.sync_directory(self._directory)

    def _is_intact(self, position: _Position) -> bool:
        with skip_if_unusable():
            is_unchanged = self._files.status(position.path) == self._verified.get(position.path)
            return is_unchanged or self._verify_or_quarantine(position, no_progress)
        return False

    def _verify_or_quarantine(self, position: _Position, progress: Progress) -> bool:
        """Return whether a snapshot is valid. If it is not, rename it to `*.corrupt`."""
        try:
            self._check(position, progress)
        except StorageError as error:
            _log.error("%s. Quarantining this snapshot", error)
            with self._lock:
                self._files.rename(position.path, quarantine_path(position.path))
                self._files.sync_directory(self._directory)
            return False
        return True

    def _check(self, position: _Position, progress: Progress = no_progress) -> SnapshotMeta:
        # The status comes first, so that a change during the verification causes another one.
        status = self._files.status(position.path)
        self._verified.pop(position.path, None)
        meta = check_snapshot(self._files, position.path, progress)
        if (meta.index, meta.term) != (position.index, position.term):
            raise corruption_error(
                position.path, "the snapshot's file name does not match its header"
            )
        self._verified[position.path] = status
        return replace(meta, installed=meta.installed or position.installed)


def check_snapshot(files: Files, path: Path, progress: Progress = no_progress) -> SnapshotMeta:
    """Verify a whole snapshot file and return its metadata. Raise StorageError if it is corrupt."""
    with opened(files, files.open(path)) as fd:
        meta, chunks = read_chunks(files, fd, path, progress)
        for _ in chunks:
            pass
    return meta


class SnapshotJob:
    """A snapshot that is being written. Call `abandon` after any error."""

    def __init__(self, store: SnapshotStore, files: Files, path: Path, meta: SnapshotMeta) -> None:
        self._store = store
        self._files = files
        self._path = path
        self._temporary = temporary_path(path)
        self._compressor = zstd.ZstdCompressor(level=_ZSTD_LEVEL)
        self._summary = Summary()
        self._synced_bytes = 0
        self._canceled = False
        self._fd: int | None = files.create(self._temporary)
        try:
            self._write(encode_header(meta))
        except OSError:
            self.abandon()
            raise

    @property
    def file_bytes(self) -> int:
        return self._summary.file_bytes

    def add(self, piece: bytes) -> None:
        """Compress and append one chunk of engine state. Raise StorageError if the write fails."""
        self.append(self.compress(piece))

    def compress(self, piece: bytes | bytearray) -> CompressedChunk:
        """Compress one chunk of engine state. Another thread may append the earlier chunks meanwhile."""
        frame = self._compressor.compress(piece, zstd.ZstdCompressor.FLUSH_FRAME)
        return CompressedChunk(frame, len(piece))

    def append(self, chunk: CompressedChunk) -> None:
        """Append a compressed chunk. Raise StorageError if the write fails."""
        with translate_os_errors(self._path, "writing a snapshot"):
            self._write(encode_chunk(chunk.frame, chunk.raw_bytes))
        self._summary.chunks += 1
        self._summary.raw_bytes += chunk.raw_bytes

    def write_all(self, pieces: Iterable[bytes], progress: Progress) -> None:
        """Append every chunk of a state, and finish the snapshot. On failure, abandon it and raise StorageError."""
        with self.finishing(progress):
            for piece in pieces:
                self.add(piece)
                progress("Writing snapshot chunks", self._summary.chunks, 0)

    @contextmanager
    def finishing(self, progress: Progress) -> Iterator[Self]:
        """Finish the snapshot after the `with` block, or abandon it if either fails."""
        try:
            yield self
            self.finish(progress)
        except BaseException:
            self.abandon()
            raise

    def finish(self, progress: Progress = no_progress) -> None:
        """Sync and verify the snapshot, and rename it into place.

        Raises:
            StorageError: A file operation or the verification failed, or the job was canceled.
        """
        files = self._files
        with translate_os_errors(self._path, "finishing a snapshot"):
            files.write(self._open_fd, self._summary.trailer(), self._summary.file_bytes)
            files.sync(self._open_fd)
            self._close()
            check_snapshot(files, self._temporary, progress)
            self._store.publish(self._temporary, self._path, lambda: not self._canceled)

    def cancel(self) -> None:
        """Prevent the snapshot from being renamed into place. Thread-safe; `abandon` must still be called."""
        self._canceled = True

    def abandon(self) -> None:
        """Remove the temporary file. If that fails, the next start removes it."""
        self._close()
        with suppress(OSError):
            self._files.remove(self._temporary)

    @property
    def _open_fd(self) -> int:
        if self._fd is None:
            raise OSError(errno.EBADF, "the snapshot was abandoned")
        return self._fd

    def _close(self) -> None:
        if self._fd is not None:
            self._files.close(self._fd)
            self._fd = None

    def _write(self, data: bytes) -> None:
        self._files.write(self._open_fd, data, self._summary.file_bytes)
        self._summary.add(data)
        if self._summary.file_bytes - self._synced_bytes >= SNAPSHOT_SYNC_BYTES:
            self._files.sync(self._open_fd)
            self._synced_bytes = self._summary.file_bytes
