"""The package's entry point: locks a data directory, recovers it and starts the writer."""

import logging
import os
from collections.abc import Callable, Iterator
from concurrent.futures import Executor, ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from raftkeeper._engine import DiskThread
from raftkeeper.storage.data_faults import DataFault, read_fault, remove_fault, write_fault
from raftkeeper.storage.directory_swap import DirectorySwap, finish_swap
from raftkeeper.storage.files import Files, RealFiles, translate_os_errors
from raftkeeper.storage.identity import Identity, read_identity, write_identity
from raftkeeper.storage.known_file import KnownFile
from raftkeeper.storage.layout import (
    CORRUPT_MARKER,
    DIVERGED,
    HARD_STATE,
    IDENTITY,
    LOCK,
    LOG,
    SNAPSHOTS,
    STAGING,
    segment_sequence,
)
from raftkeeper.storage.misnamed_segments import check_segment_names
from raftkeeper.storage.recovery import (
    Recovered,
    check_mark_covers_log,
    mark_kept_blocks,
    prepare_log_for_writing,
    recover,
    remove_outdated_spares,
)
from raftkeeper.storage.segments import Segment, SegmentAllocator
from raftkeeper.storage.snapshots import SnapshotStore
from raftkeeper.storage.storage_errors import StorageError, corruption_error
from raftkeeper.storage.storage_options import StorageOptions
from raftkeeper.storage.wakeup import CLOSED, WakeupChannel
from raftkeeper.storage.wal import Record, read_entries
from raftkeeper.storage.writer import Disk, Wakeup, Writer

_log = logging.getLogger("raftkeeper.storage")


class FileReport(NamedTuple):
    """What a restart would find of the files that a running member knows."""

    lost_names: list[str]
    """Those of `identity` and `hard_state` that are deleted, emptied or replaced."""
    lost_segments: list[Segment]
    snapshot_index: int
    """The index of the newest snapshot that is intact, or 0."""


class DataDirectory:
    """A data directory, locked by this process. Call `open`, then `create` if it has no identity, then `recover`."""

    def __init__(
        self,
        path: Path,
        options: StorageOptions,
        *,
        files: Files,
        lock_fd: int,
        identity: Identity | None,
        random_bytes: Callable[[int], bytes],
    ) -> None:
        self.path = path
        self.identity = identity
        self.diverged = read_diverged(files, path, identity)
        """The recorded state divergence, or None if there is none."""
        self.snapshots = SnapshotStore(files, path / SNAPSHOTS)
        self._options = options
        self._files = files
        self._lock_fd = lock_fd
        self._random_bytes = random_bytes
        self._recovered: Recovered | None = None
        self._known_files: list[KnownFile] = []
        """The identity and hard state files, once the writer has started."""

    @classmethod
    def open(
        cls,
        path: Path,
        options: StorageOptions,
        *,
        files: Files | None = None,
        random_bytes: Callable[[int], bytes] = os.urandom,
        restoring: bool = False,
        recovery_epoch: int = 0,
    ) -> DataDirectory:
        """Create the directory if necessary, lock it, and finish any interrupted data swap.

        Args:
            path: The data directory.
            options: Segment size and retention limits.
            files: The file system. Defaults to the real one.
            random_bytes: The source of segment salts.
            restoring: Accept a directory that contains an unfinished restore.
            recovery_epoch: The forced recovery that the caller performs if the data predates it. Such data is
                accepted even if it is marked corrupt for having lost entries, because the recovery accepts that loss.

        Returns:
            The locked directory. Its `identity` is None if it is new.

        Raises:
            StorageError: The directory is in use, inaccessible, corrupt or partially restored, or has misnamed
                segments.
        """
        files = files or RealFiles()
        path = path.absolute()
        with translate_os_errors(path, "opening the data directory"):
            for directory in (path, path / LOG, path / SNAPSHOTS):
                files.make_directory(directory)
            # Find out now whether the file system can sync a directory, instead of at the next log segment.
            files.sync_directory(path)
            try:
                lock_fd = files.lock(path / LOCK)
            except BlockingIOError:
                raise StorageError(
                    path,
                    "the data directory is locked by another process",
                    "Stop that process, or choose another directory",
                ) from None
        try:
            with translate_os_errors(path / LOG, "listing the log segments"):
                check_segment_names(files, path)
            with translate_os_errors(path, "finishing an interrupted data replacement"):
                finish_swap(files, path, options.segment_bytes, random_bytes)
            identity = read_identity(files, path / IDENTITY)
            if identity is None:
                _check_untouched(files, path)
                if not restoring:
                    _check_not_half_restored(files, path)
            elif identity.recovery_epoch >= recovery_epoch:
                check_not_corrupt(files, path, identity)
        except BaseException:
            files.close(lock_fd)
            raise
        return cls(
            path,
            options,
            files=files,
            lock_fd=lock_fd,
            identity=identity,
            random_bytes=random_bytes,
        )

    def create(self, identity: Identity) -> None:
        """Durably bind the directory to a member.

        A node with a waiting identity (`Identity.waiting`) calls this again when it joins an ensemble.

        Raises:
            ValueError: The directory already belongs to a member, or has a different incarnation.
            StorageError: The identity file cannot be written.
        """
        if self.identity is not None and not self.identity.may_become(identity):
            raise ValueError(
                f"{self.path} already belongs to member {self.identity.member_id} of cluster "
                f"{self.identity.cluster_id.hex()}"
            )
        with translate_os_errors(self.path, "creating the data directory"):
            write_identity(self._files, self.path / IDENTITY, identity)
        self.identity = identity

    def mark_corrupt(self, reason: str) -> None:
        """Durably mark the data as corrupt, so that later starts fail with `reason`."""
        path, identity = self.path / CORRUPT_MARKER, self._known_identity
        with translate_os_errors(path, "marking the data as corrupt"):
            write_fault(self._files, path, identity.incarnation, DataFault(reason))

    def mark_diverged(self, fault: DataFault) -> None:
        """Durably record that the state built from this data has diverged from the other members."""
        path, identity = self.path / DIVERGED, self._known_identity
        with translate_os_errors(path, "marking the state as diverged"):
            write_fault(self._files, path, identity.incarnation, fault)
        self.diverged = fault

    def clear_diverged(self) -> None:
        """Remove the divergence marker. Call this only after every file that holds the diverged state is gone."""
        if self.diverged is not None:
            with translate_os_errors(self.path / DIVERGED, "removing the divergence marker"):
                remove_fault(self._files, self.path / DIVERGED)
            self.diverged = None

    def recover(self, *, is_forced: bool = False) -> Recovered:
        """Read and verify the hard state, the newest valid snapshot and the log.

        Afterwards, the durability mark covers the whole log, so the next start notices the loss of any entry in it.

        Args:
            is_forced: Read the data for a forced recovery, which accepts a log and a data volume that were copied at
                different moments. Do not start a writer afterwards.

        Returns:
            The durable state. Check its `lost` field before calling `start_writer`.

        Raises:
            StorageError: A file is corrupt, missing or inconsistent with the others.
        """
        identity = self._known_identity
        self.snapshots.cluster_id = identity.cluster_id
        with translate_os_errors(self.path, "recovering the data directory"):
            self._recovered = recover(
                self._files,
                self.path,
                cluster_id=identity.cluster_id,
                snapshots=self.snapshots,
                allocator=self._allocator(),
                is_forced=is_forced,
            )
            if (
                not is_forced
            ):  # A forced recovery acknowledges nothing, and keeps the old files as they are.
                mark_kept_blocks(self._files, self._recovered)
                check_mark_covers_log(self._files, self.path, self._recovered)
        return self._recovered

    def read_recovered(self, recovered: Recovered) -> Iterator[Record]:
        """Iterate over the log entries after the snapshot, without starting a writer."""
        first = recovered.snapshot.index + 1 if recovered.snapshot else 1
        return read_entries(self._files, recovered.log.index, first, recovered.last_index)

    def release_recovered(self) -> None:
        """Close the files that `recover` opened. Call this instead of `start_writer` after read-only use."""
        recovered, self._recovered = self._recovered, None
        if recovered is not None:
            self._files.close(recovered.hard_state_file.fd)
            for segment in (*recovered.log.segments, *recovered.log.spares):
                segment.close(self._files)

    def check_files(self, segments: list[Segment], snapshot_index_max: int) -> FileReport:
        """Compare the directory with the files that the running member knows. Any thread may call this.

        Args:
            segments: The log segments to look for.
            snapshot_index_max: The index of the newest snapshot that is known to be durable.

        Raises:
            OSError: The disk has failed to answer.
        """
        return FileReport(
            [file.path.name for file in self._known_files if not file.is_intact(self._files)],
            [segment for segment in segments if not segment.is_in_place(self._files)],
            self.snapshots.find_intact_index(snapshot_index_max),
        )

    def prepare_swap(self) -> DirectorySwap:
        """Create a staging area for replacement data. It has no effect until `replace` is called."""
        with translate_os_errors(self.path, "staging the replacement data"):
            return DirectorySwap(self._files, self.path)

    def replace(self, swap: DirectorySwap, identity: Identity, term: int) -> Path:
        """Atomically replace the directory's data with staged data. Must not be called while a writer is running.

        Args:
            swap: The staged data, from `prepare_swap`.
            identity: The member's new identity.
            term: The term to store in the new hard state.

        Returns:
            The directory that now holds the old data, or `self.path` if there was no old data.

        Raises:
            StorageError: A file operation failed.
        """
        with translate_os_errors(self.path, "replacing the data"):
            swap.commit(identity, term)
            old_data = finish_swap(
                self._files, self.path, self._options.segment_bytes, self._random_bytes
            )
        if old_data is None:
            raise ValueError(
                f"cannot finish replacing the data in {self.path}: the marker file is missing"
            )
        self.identity = identity
        return old_data

    def start_writer(
        self,
        channel: WakeupChannel = CLOSED,
        *,
        wakeup: Wakeup | None = None,
        disk: Disk | None = None,
        executor: Executor | None = None,
    ) -> Writer:
        """Start the log writer. Call this once, after `recover`.

        If `Recovered.lost` reports missing entries, starting the writer accepts that loss.

        Args:
            channel: The channel through which background threads wake the event loop.
            wakeup: Replaces the channel in tests.
            disk: Replaces the disk thread in tests.
            executor: Replaces the threads that create, remove and read segments in tests.

        Returns:
            The writer. The caller must close it before closing the directory.

        Raises:
            StorageError: The log cannot be prepared for writing.
        """
        recovered, self._recovered = self._recovered, None
        if recovered is None:
            raise ValueError("start_writer() must be called exactly once after recover()")
        active, options = recovered.log.segments[-1], self._options
        with translate_os_errors(self.path, "opening the log for writing"):
            prepare_log_for_writing(self._files, recovered)
            if not self._files.direct_sector_bytes(active.path):
                options = replace(options, write_depth_max=1)
                reason = f"the file system of {active.path.parent} does not support direct I/O"
                effect = "the log uses buffered writes, which are as durable but cannot overlap"
                _log.info("storage.buffered_writes", extra={"reason": reason, "effect": effect})
            for segment in (active, *recovered.log.spares):
                segment.open_for_writing(self._files, options.write_depth_max)
            remove_outdated_spares(self._files, recovered.log.spares, options.segment_bytes)
            identity, status = self.path / IDENTITY, self._files.status
            self._known_files = [
                KnownFile.of(identity, status(identity), is_final=True),
                KnownFile.of(self.path / HARD_STATE, status(recovered.hard_state_file.fd)),
            ]
        writer = Writer(
            self._files,
            self.path,
            options,
            log=recovered.log,
            hard_state=recovered.hard_state_file,
            allocator=self._allocator(),
            disk=disk or DiskThread(channel.write_fd, options.write_depth_max),
            executor=executor or ThreadPoolExecutor(3, thread_name_prefix="raftkeeper-files"),
            wakeup=wakeup or channel.wakeup(),
        )
        if recovered.restart is not None:
            writer.write(0, None, [], restart=recovered.restart)
        return writer

    def close(self) -> None:
        """Release the directory lock. The writer must already be closed."""
        self._files.close(self._lock_fd)

    @property
    def _known_identity(self) -> Identity:
        if self.identity is None or self.identity.is_waiting:
            raise ValueError(f"{self.path} has no identity yet; create it first")
        return self.identity

    def _allocator(self) -> SegmentAllocator:
        return SegmentAllocator(
            self._files,
            self.path / LOG,
            segment_bytes=self._options.segment_bytes,
            cluster_id=self._known_identity.cluster_id,
            random_bytes=self._random_bytes,
        )


def check_not_corrupt(files: Files, path: Path, identity: Identity) -> None:
    """Raise StorageError if an earlier run marked this directory as corrupt."""
    fault = read_fault(files, path / CORRUPT_MARKER, identity.incarnation)
    if fault is not None:
        raise corruption_error(path / LOG, fault.reason)


def read_diverged(files: Files, path: Path, identity: Identity | None) -> DataFault | None:
    """Return the recorded state divergence, or None. A diverged member must not serve clients."""
    return read_fault(files, path / DIVERGED, identity.incarnation) if identity else None


def _check_not_half_restored(files: Files, path: Path) -> None:
    try:
        files.names(path / STAGING)
    except FileNotFoundError:
        return
    raise StorageError(
        path,
        "the directory contains an unfinished restore or conversion",
        "Run `raftkeeper restore` or `raftkeeper data convert` again, or empty the directory",
    )


def _check_untouched(files: Files, path: Path) -> None:
    """Raise StorageError if a directory without an identity file contains data.

    A node always writes its identity first, so the file must have been lost.
    """
    data_files = [name for name in files.names(path) if name == HARD_STATE]
    data_files += [name for name in files.names(path / LOG) if segment_sequence(name)]
    if data_files:
        raise corruption_error(
            path / IDENTITY, f"the identity file is missing, but {data_files[0]} exists"
        )
