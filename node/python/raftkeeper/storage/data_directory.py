"""The data directory as a whole: lock, identity, recovery, writer, snapshots. The package's entry point."""

import os
from collections.abc import Callable, Iterator
from concurrent.futures import Executor, ThreadPoolExecutor
from pathlib import Path

from raftkeeper._engine import DiskThread, EventFdWakeup
from raftkeeper.storage.data_faults import DataFault, drop_fault, read_fault, write_fault
from raftkeeper.storage.directory_swap import DirectorySwap, finish_swap
from raftkeeper.storage.files import Files, RealFiles, translated
from raftkeeper.storage.identity import Identity, read_identity, write_identity
from raftkeeper.storage.layout import (
    DAMAGED_MARK,
    DIVERGED,
    HARD_STATE,
    IDENTITY,
    LOCK,
    LOG,
    SNAPSHOTS,
    SUCCESSOR,
    segment_sequence,
)
from raftkeeper.storage.recovery import (
    Recovered,
    go_on_with_what_is_left,
    recover,
    remove_outdated_spares,
)
from raftkeeper.storage.segments import SegmentMaker
from raftkeeper.storage.snapshots import SnapshotStore
from raftkeeper.storage.storage_errors import DAMAGE_WAY_OUT, StorageError
from raftkeeper.storage.storage_options import StorageOptions
from raftkeeper.storage.wal import Record, read_entries
from raftkeeper.storage.writer import Disk, Wakeup, Writer

_CONFIG_KIND = 3
"""The kind of records that carry memberships (EntryKind.CONFIG; storage does not know Raft)."""


class DataDirectory:
    """One process at a time. `open`, then `create` where there is no identity, then `recover`."""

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
        """Why the state made of these data is wrong; None when it is not known to be."""
        self.snapshots = SnapshotStore(files, path / SNAPSHOTS, options)
        self._options = options
        self._files = files
        self._lock_fd = lock_fd
        self._random_bytes = random_bytes
        self._recovered: Recovered | None = None

    @classmethod
    def open(
        cls,
        path: Path,
        options: StorageOptions,
        *,
        files: Files | None = None,
        random_bytes: Callable[[int], bytes] = os.urandom,
        restoring: bool = False,
    ) -> "DataDirectory":
        """Makes the directory where there is none, and locks it.

        `restoring`: the caller restores a backup, so it may open a directory with an unfinished restore.
        """
        files = files or RealFiles()
        path = path.absolute()
        with translated(path, "opening the data directory"):
            for directory in (path, path / LOG, path / SNAPSHOTS):
                files.make_directory(directory)
            try:
                lock_fd = files.lock(path / LOCK)
            except BlockingIOError:
                raise StorageError(
                    path,
                    "another process uses this data directory",
                    "Stop it, or choose another directory",
                ) from None
        try:
            with translated(path, "finishing the replacement of the data"):
                finish_swap(files, path, options.segment_bytes, random_bytes)
            identity = read_identity(files, path / IDENTITY)
            if identity is None:
                _check_untouched(files, path)
                if not restoring:
                    _check_not_half_restored(files, path)
            else:
                check_not_damaged(files, path, identity)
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
        """Binds the empty directory to a member, for good; durable on return.

        A directory that waits (see `Identity.waiting`) is bound once more, when an ensemble takes it in.
        """
        if self.identity is not None and not self.identity.may_become(identity):
            raise ValueError(f"{self.path} belongs to {self.identity} already")
        with translated(self.path, "creating the data directory"):
            write_identity(self._files, self.path / IDENTITY, identity)
        self.identity = identity

    def mark_damaged(self, reason: str) -> None:
        """No node starts on these data any more; durable on return."""
        path, identity = self.path / DAMAGED_MARK, self._known_identity
        with translated(path, "condemning the data"):
            write_fault(self._files, path, identity.incarnation, DataFault(reason))

    def mark_diverged(self, fault: DataFault) -> None:
        """The state made of these data is wrong, also after a start; durable on return."""
        path, identity = self.path / DIVERGED, self._known_identity
        with translated(path, "noting that the state is wrong"):
            write_fault(self._files, path, identity.incarnation, fault)
        self.diverged = fault

    def mark_healed(self) -> None:
        """The wrong state has been replaced, and no file here leads back to it."""
        if self.diverged is not None:
            with translated(self.path / DIVERGED, "noting that the state is right again"):
                drop_fault(self._files, self.path / DIVERGED)
            self.diverged = None

    def recover(self) -> Recovered:
        """Reads everything that was durable. Raises StorageError on damage."""
        identity = self._known_identity
        self.snapshots.cluster_id = identity.cluster_id
        with translated(self.path, "recovering"):
            self._recovered = recover(
                self._files,
                self.path,
                cluster_id=identity.cluster_id,
                snapshots=self.snapshots,
                maker=self._maker(),
                config_kind=_CONFIG_KIND,
            )
        return self._recovered

    def read_recovered(self, recovered: Recovered) -> Iterator[Record]:
        """Reads every entry behind the snapshot, if the directory will not be written."""
        first = recovered.snapshot.index + 1 if recovered.snapshot else 1
        return read_entries(self._files, recovered.log.index, first, recovered.last_index)

    def release_recovered(self) -> None:
        """Closes what `recover` opened, in place of a writer."""
        recovered, self._recovered = self._recovered, None
        if recovered is not None:
            self._files.close(recovered.hard_state_file.fd)
            for segment in (*recovered.log.segments, *recovered.log.spares):
                segment.close(self._files)

    def prepare_swap(self) -> DirectorySwap:
        """Begins new data for this directory. They do not count before `replace`."""
        with translated(self.path, "preparing other data"):
            return DirectorySwap(self._files, self.path, self._options)

    def replace(self, swap: DirectorySwap, identity: Identity, term: int) -> Path:
        """Replaces the data of this directory. Must not be called while a writer runs.

        Returns where the old data are now; the directory's own path when there were none.
        """
        with translated(self.path, "replacing the data"):
            swap.commit(identity, term)
            aside = finish_swap(
                self._files, self.path, self._options.segment_bytes, self._random_bytes
            )
        if aside is None:
            raise ValueError("a replacement was committed and is not there")
        self.identity = identity
        return aside

    def start_writer(
        self,
        notify_fd: int = -1,
        *,
        wakeup: Wakeup | None = None,
        disk: Disk | None = None,
        executor: Executor | None = None,
    ) -> Writer:
        """Starts the writer, once, after `recover`. `notify_fd` is the driver's eventfd; tests bring threads of their
        own.

        If `Recovered.lost` is not None, this accepts the loss.
        """
        recovered, self._recovered = self._recovered, None
        if recovered is None:
            raise ValueError("recover first, and start one writer for it")
        with translated(self.path, "cutting off the log"):
            go_on_with_what_is_left(self._files, recovered)
            remove_outdated_spares(self._files, recovered.log.spares, self._options.segment_bytes)
        writer = Writer(
            self._files,
            self.path,
            self._options,
            log=recovered.log,
            hard_state=recovered.hard_state_file,
            maker=self._maker(),
            disk=disk or DiskThread(notify_fd),
            executor=executor or ThreadPoolExecutor(1, thread_name_prefix="raftkeeper-files"),
            wakeup=wakeup or EventFdWakeup(notify_fd),
        )
        if recovered.restart is not None:
            writer.write(0, None, [], restart=recovered.restart)
        return writer

    def close(self) -> None:
        """Releases the directory. The writer is closed by its owner, before."""
        self._files.close(self._lock_fd)

    @property
    def _known_identity(self) -> Identity:
        if self.identity is None or self.identity.is_waiting:
            raise ValueError(f"{self.path} has no identity yet; create it first")
        return self.identity

    def _maker(self) -> SegmentMaker:
        return SegmentMaker(
            self._files,
            self.path / LOG,
            segment_bytes=self._options.segment_bytes,
            cluster_id=self._known_identity.cluster_id,
            random_bytes=self._random_bytes,
        )


def check_not_damaged(files: Files, path: Path, identity: Identity) -> None:
    """Raises StorageError where an earlier life of the member has found its disk to be wrong."""
    fault = read_fault(files, path / DAMAGED_MARK, identity.incarnation)
    if fault is not None:
        raise StorageError(path / LOG, fault.reason, DAMAGE_WAY_OUT)


def read_diverged(files: Files, path: Path, identity: Identity | None) -> DataFault | None:
    """The fault because of which a start on these data serves nobody. None if there is none."""
    return read_fault(files, path / DIVERGED, identity.incarnation) if identity else None


def _check_not_half_restored(files: Files, path: Path) -> None:
    try:
        files.names(path / SUCCESSOR)
    except FileNotFoundError:
        return
    raise StorageError(
        path,
        "a restore or a conversion into this directory was begun and is not finished",
        "Run `raftkeeper restore` or `raftkeeper convert` again, or empty the directory",
    )


def _check_untouched(files: Files, path: Path) -> None:
    """Without an identity there must be nothing else: it is the first thing written."""
    strangers = [name for name in files.names(path) if name == HARD_STATE]
    strangers += [name for name in files.names(path / LOG) if segment_sequence(name)]
    if strangers:
        raise StorageError(
            path / IDENTITY, f"the identity is missing beside {strangers[0]}", DAMAGE_WAY_OUT
        )
