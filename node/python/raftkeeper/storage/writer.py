"""The log writer, which passes entries to the disk thread and reports when they are durable.

The hot path is in Rust: `crates/engine/src/wal/writer.rs` batches records into blocks, and
`node/crates/bindings/src/log_writer.rs` exposes `write` and `poll`. This module creates and removes segments and
handles failures. It runs on the event loop and never blocks; the disk and files threads wake the loop through a
`WakeupChannel`.

A failed write or fsync is fatal, but a full disk is not. The next segment is allocated well in advance. If the
allocation fails, the writes that were already accepted still fit, and the server has time to reject new ones.
While space is being freed, it delays them instead.
"""

import errno
import logging
from collections.abc import Callable, Iterator
from concurrent.futures import Executor, Future
from contextlib import suppress
from pathlib import Path
from typing import Protocol, Self, TypeGuard

from raftkeeper._engine import LogWriter
from raftkeeper.storage.files import (
    NO_DESCRIPTOR,
    NO_SUCH_PATH,
    NOT_WRITABLE,
    DiskWrite,
    Files,
    is_shortage,
)
from raftkeeper.storage.hard_state import MARK_OFFSET, HardStateFile
from raftkeeper.storage.layout import LOG
from raftkeeper.storage.log_scan import LogImage
from raftkeeper.storage.segments import Segment, SegmentAllocator, remove_segments
from raftkeeper.storage.storage_errors import StorageFailed
from raftkeeper.storage.storage_options import StorageOptions
from raftkeeper.storage.wal import Record, Wal, read_extents
from raftkeeper.storage.write_depth import Fsync, WriteDepth
from raftkeeper.storage.zero_fill import ZeroFill

_log = logging.getLogger("raftkeeper.storage")


_STOP = "The node is stopping because the state on disk is unknown. Check the disk, then restart the node"

RECLAIM_TICKS_MAX = 40
"""For how many 250 ms ticks writes may wait for space that is being freed, before they are rejected."""
FREEING_TICKS = 4
"""For how many ticks a removed segment counts as being freed. XFS returns its space in the background."""


class SpaceManager(Protocol):
    """Frees disk space for the log. Implemented by the server's `Retention`."""

    def reserved_bytes(self) -> int:
        """Return how much of the log's volume a new segment must leave free."""

    def is_reclaiming(self) -> bool:
        """Return whether space is about to be freed."""

    def has_lost_files(self) -> bool:
        """Return whether files that a restart needs were missing at the last check."""

    def check_soon(self) -> None:
        """Free space if necessary, because a segment was allocated or could not be."""


class Wakeup(Protocol):
    """Wakes the event loop from another thread. Implemented by the engine's `FdWakeup`."""

    def notify(self) -> None: ...
    def drain(self) -> None: ...


class Disk(Protocol):
    """The interface of the engine's `DiskThread`, which tests replace with a fake."""

    def write_sync(
        self,
        fd: int,
        offset: int,
        data: bytes,
        note: DiskWrite | None = None,
        overlaps: bool = False,  # noqa: FBT001, FBT002 - the engine passes it by position
    ) -> int: ...
    def done(self) -> tuple[int, str, int]: ...
    def fsync_us(self) -> list[Fsync]: ...
    def close(self) -> None: ...


class Writer(LogWriter):
    """Appends to the log on the disk threads, and creates and removes segments in the background."""

    space: SpaceManager | None = None

    # The Rust base class takes its arguments in `__new__` rather than `__init__`, so pass them to it here.
    def __new__(
        cls,
        _files: Files,
        _directory: Path,
        options: StorageOptions,
        *,
        log: LogImage,
        hard_state: HardStateFile,
        disk: Disk,
        wakeup: Wakeup,
        **_: object,
    ) -> Self:
        return super().__new__(
            cls,
            disk,
            wakeup,
            hard_state,
            (hard_state.fd, MARK_OFFSET, hard_state.mark),
            log.last_crc,
            log.segments[-1],
            segment_bytes=options.segment_bytes,
            block_bytes_max=options.block_bytes_max,
            reserve_bytes=max(
                options.segment_bytes // 4,
                options.record_bytes_max
                + max(options.record_bytes_max, options.large_write_bytes_max),
            ),
        )

    def __init__(
        self,
        files: Files,
        directory: Path,
        options: StorageOptions,
        *,
        log: LogImage,
        hard_state: HardStateFile,
        allocator: SegmentAllocator,
        disk: Disk,
        executor: Executor,
        wakeup: Wakeup,
    ) -> None:
        self._files = files
        self._directory = directory
        self.wal = Wal(files, log, self)
        """The open log. Others may query it, but only the writer changes it."""
        self._hard_state = hard_state
        self._allocator = allocator
        self._disk = disk
        self._executor = executor
        self._wakeup = wakeup
        self._tail_entries, self._tail_bytes = options.tail_entries, options.tail_bytes
        self._block_bytes_max = options.block_bytes_max
        self._mark_ticks = options.mark_ticks
        self._write_depth = WriteDepth(options.write_depth_max)
        self._ticks = self._shortage_tick = self._freeing_until_tick = 0
        self._making: Future[Segment] | None = None
        self._fill = ZeroFill()
        """The pace of the segment that is being made."""
        self._removing: Future[None] | None = None
        self._to_remove: list[Segment] = []
        """Segments awaiting removal.

        While `_removing` is in progress, only the background thread may modify the list.
        """
        self._failure: StorageFailed | None = None
        self._make_spare()

    # Callbacks from the Rust base class, called by `poll`

    def _on_disk_failed(self, text: str, number: int) -> None:
        self._failure = StorageFailed(
            self._directory, f"writing the log failed: {text} (errno {number})", _STOP
        )
        raise self._failure

    def _on_segment_needed(self) -> None:
        self._check_threads()
        if not self.allocation_error:  # After a failed attempt, leave the retry to `tick`.
            self._make_spare()

    def tick(self) -> None:
        """Collect finished segment operations, retry failed ones, and periodically fsync the log's durable position.

        Raises:
            StorageFailed: A write, fsync or segment operation has failed.
        """
        self._check_threads()
        self._make_spare()
        self._remove()
        self._update_expectation()
        self.wal.follow()
        self._ticks += 1
        if self._mark_ticks and self._ticks % self._mark_ticks == 0:
            self.sync_mark()

    def read(self, first: int, last: int) -> Iterator[Record]:
        """Iterate over the durable entries from `first` to `last`, inclusive. See `read_entries` for errors."""
        return self.wal.read(first, last)

    def read_later(self, first: int, last: int, bytes_max: int) -> Future[list[Record]]:
        """Read about `bytes_max` of the durable entries from `first` to `last` in the background, one call at a time.

        The result is empty if `first` is not in the log. The read fails if the entries are purged meanwhile.
        """
        extents = self.wal.locate(first, last, bytes_max)
        return self._executor.submit(read_extents, self._files, extents)

    @property
    def has_room_for_queue(self) -> bool:
        """Whether the records that are queued now will be written without another segment, unless one is released."""
        # Later records can join their last block, which is written as a whole.
        return self.available_bytes >= self._block_bytes_max

    @property
    def is_removing(self) -> bool:
        return bool(self._to_remove)

    def release_spare(self) -> bool:
        """Remove the preallocated segment in the background. It is allocated again as soon as `space` allows.

        Returns:
            Whether waiting will yield space: segments are being removed, or the spare is still being filled, and can
            be released once `space` is told of it.
        """
        if not self._to_remove and self._making is None:
            self._to_remove = self.wal.detach_spare()
            self._remove()
        # A retry after a shortage is likely to fail again, so it holds no space to wait for.
        is_filling = self._making is not None and not self.allocation_error
        return self.is_removing or is_filling

    @property
    def first_index(self) -> int:
        """The index of the first entry on disk, or 0 if the log is empty."""
        return self.wal.first_index

    def indexes_until(self, last: int) -> range:
        """Return the range of indexes on disk, up to `last`. If the log is empty, the range starts at `last + 1`."""
        return range(self.first_index or last + 1, last + 1)

    def bytes_until(self, index: int) -> int:
        """Return the disk space that `purge(index)` would free."""
        return sum(segment.size for segment in self.wal.purgeable(index))

    def purge(self, index: int) -> int:
        """Remove, in the background, the segments whose entries are all at or below `index`.

        Returns:
            The first remaining index, or 0 if the log is empty.
        """
        if not self._to_remove:
            self._to_remove = self.wal.detach_purgeable(index)
            self._remove()
        return self.wal.first_index

    def before_tail(self, last: int) -> int:
        """Return the highest index that can be purged while keeping enough entries for lagging followers."""
        by_bytes = self.wal.before_tail(last, self._tail_bytes)
        return max(by_bytes, last - self._tail_entries, 0)

    def collect_fsyncs(self) -> list[Fsync]:
        """Return the fsyncs since the last call, and adjust `depth` to their durations. Call this periodically."""
        fsyncs = self._disk.fsync_us()
        self.depth = self._write_depth.update(fsyncs)
        return fsyncs

    def close(self) -> None:
        """Flush the pending records for which the log has space, stop the threads and close the files."""
        if self._failure is None:
            self.sync_mark(closed=True)
        self._disk.close()
        # No log write is left to disturb, and the shutdown waits for the fill.
        self._fill.log_room_bytes = 0
        self._executor.shutdown(wait=True)
        if self._making is not None and self._making.exception() is None:
            self._making.result().close(self._files)
        self.wal.close()
        self._files.close(self._hard_state.fd)

    def _make_spare(self) -> None:
        # Until the spare exists, every completed write leads here. After a shortage, writes may be waiting for it.
        self._fill.log_room_bytes = 0 if self.allocation_error else self.available_bytes
        # Wait for removals, which free space and may include a file of the same name.
        if self._making or self._to_remove or self._failure or not self.needed_segment_bytes:
            return
        self.wal.follow()  # closes any segment that has filled up
        reserved_bytes = self.space.reserved_bytes() if self.space else 0
        self._making = self._submit(
            self._allocate, self.wal.next_sequence, self.needed_segment_bytes, reserved_bytes
        )

    def _allocate(self, sequence: int, size: int, reserved_bytes: int) -> Segment:
        """Create a segment and open its descriptors. Runs in the background."""
        if reserved_bytes and self._files.free_bytes(self._directory / LOG) < size + reserved_bytes:
            raise OSError(errno.ENOSPC, "the remaining space is reserved")
        segment = self._allocator.make(sequence, size, self._fill)
        try:
            segment.open_for_writing(self._files, self._write_depth.maximum)
        except OSError:
            segment.close(self._files)
            raise
        return segment

    def _update_expectation(self) -> None:
        """Stop expecting space, and report the shortage, once nothing is being freed or that takes too long."""
        if not self.expects_space:
            return
        is_freeing = self._removing is not None or self._ticks < self._freeing_until_tick
        is_expected = self.space is not None and (is_freeing or self.space.is_reclaiming())
        if not is_expected or self._ticks >= self._shortage_tick + RECLAIM_TICKS_MAX:
            self.expects_space = False
            _log.error("cannot create the next log segment: %s", self.allocation_error)

    def _remove(self) -> None:
        if self._removing is None and self._to_remove and self._failure is None:
            directory = self._to_remove[0].path.parent
            self._removing = self._submit(remove_segments, self._files, directory, self._to_remove)

    def _submit[**P, R](self, work: Callable[P, R], *args: P.args, **kwargs: P.kwargs) -> Future[R]:
        future = self._executor.submit(work, *args, **kwargs)
        future.add_done_callback(lambda _: self._wakeup.notify())
        return future

    def _check_threads(self) -> None:
        """Collect finished segment operations, and raise StorageFailed after a fatal error."""
        if self._failure is not None:
            raise self._failure
        if self._making is not None and self._making.done():
            making, self._making = self._making, None
            self._on_made(making)
        if self._removing is not None and self._removing.done():
            error, self._removing = self._removing.exception(), None
            self._freeing_until_tick = self._ticks + FREEING_TICKS
            if error is not None and not self._can_retry(error):
                self._fail_on(error, "removing old log segments failed")

    def _on_made(self, making: Future[Segment]) -> None:
        error = making.exception()
        if self._can_retry(error):
            if not self.allocation_error:
                self.expects_space, self._shortage_tick = True, self._ticks
            self.allocation_error = self._describe_allocation_error(error)
            self._update_expectation()
        elif error is not None:
            self._fail_on(error, "creating the next log segment failed")
        else:
            self.wal.add_spare(making.result())
            if self.allocation_error and not self.expects_space:
                _log.warning("%s: created the next log segment; writes can resume", self._directory)
            self.allocation_error, self.expects_space = "", False
        if self.space is not None:
            self.space.check_soon()

    def _can_retry(self, error: BaseException | None) -> TypeGuard[OSError]:
        """Return whether the node keeps running after this error in creating or removing a segment.

        If the directory has been deleted or replaced, the node's memory may be the last copy of the data.
        """
        if not isinstance(error, OSError):
            return False
        if error.errno in NOT_WRITABLE:
            # The administrator may have recreated or copied the directory with the wrong owner.
            return self._has_lost_files()
        return is_shortage(error) or error.errno in NO_SUCH_PATH

    def _has_lost_files(self) -> bool:
        """Return whether the member has lost files. The directory may have been replaced since the last check."""
        if self.space is not None and self.space.has_lost_files():
            return True
        # A path that does not even answer shows a failed disk.
        with suppress(OSError):
            return not self.wal.list_segments()[-1].is_in_place(self._files)
        return False

    def _describe_allocation_error(self, error: OSError) -> str:
        if error.errno in NOT_WRITABLE:
            return f"{self._directory / LOG} is not writable; correct that, and do not restart the member"
        if error.errno in NO_SUCH_PATH:
            return f"{self._directory / LOG} is missing; recreate it, and do not restart the member"
        if error.errno in NO_DESCRIPTOR:
            return f"no file descriptor left for the log in {self._directory}; raise the open file limit"
        return (
            f"no space left for the log in {self._directory / LOG}; grow its volume, or "
            "remove any discarded-* directories"
        )

    def _fail_on(self, error: BaseException, problem: str) -> None:
        self._failure = StorageFailed(self._directory, f"{problem}: {error}", _STOP)
        raise self._failure from error
