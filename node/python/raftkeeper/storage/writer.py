"""Turns what the core wants persisted into jobs of the disk thread, and tells what is durable.

What every write passes is in the engine (`crates/engine/src/wal/writer.rs`): it gathers records, gives them their place in the
log, and hands them to the disk's thread. `write` and `poll` are in its binding, `node/crates/bindings/src/log_writer.rs`.

Here is what comes once for many of them: segments are made and removed, and
failures end the node. Everything runs on the loop's thread and never waits. The disk thread and the files thread wake
the loop through the driver's eventfd.

A failed write or fsync is final. A full disk is not: the next segment is made long before it is
needed, so while that fails, what was accepted still fits, and the driver can refuse the rest.
"""

import logging
from collections.abc import Callable, Iterator
from concurrent.futures import Executor, Future
from pathlib import Path
from typing import ParamSpec, Protocol, Self, TypeVar

from raftkeeper._engine import LogWriter
from raftkeeper.storage.files import NO_DESCRIPTOR, DiskWrite, Files, is_shortage
from raftkeeper.storage.hard_state import MARK_OFFSET, HardStateFile
from raftkeeper.storage.log_scan import LogImage
from raftkeeper.storage.segments import Segment, SegmentMaker, remove_segments
from raftkeeper.storage.storage_errors import StorageFailed
from raftkeeper.storage.storage_options import BLOCK_BYTES_MAX, StorageOptions
from raftkeeper.storage.wal import Record, Wal

_log = logging.getLogger("raftkeeper.storage")

P = ParamSpec("P")
R = TypeVar("R")

_STOP = "The node stops, because nobody knows what is on the disk now. Check the disk, start again"


class Wakeup(Protocol):
    """How other threads wake the loop; the engine's `EventFdWakeup` or a twin of it."""

    def notify(self) -> None: ...
    def drain(self) -> None: ...


class Disk(Protocol):
    """What the engine's DiskThread does, and its faulty twin."""

    def write_sync(
        self, fd: int, offset: int, data: bytes, note: DiskWrite | None = None
    ) -> int: ...
    def done(self) -> tuple[int, str, int]: ...
    def fsync_us(self) -> list[int]: ...
    def close(self) -> None: ...


class Writer(LogWriter):
    """Drives the disk thread; the files thread makes and removes segments."""

    # What is in the engine has to be made first.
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
            block_bytes_max=min(BLOCK_BYTES_MAX, options.segment_bytes // 4),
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
        maker: SegmentMaker,
        disk: Disk,
        executor: Executor,
        wakeup: Wakeup,
    ) -> None:
        self._files = files
        self._directory = directory
        self._wal = Wal(files, log, self)
        self._hard_state = hard_state
        self._maker = maker
        self._disk = disk
        self._executor = executor
        self._wakeup = wakeup
        self._tail_entries, self._tail_bytes = options.tail_entries, options.tail_bytes
        self._mark_ticks = options.mark_ticks
        self._ticks = 0
        self._making: Future[Segment] | None = None
        self._removing: Future[None] | None = None
        self._to_remove: list[Segment] = []
        """Segments still to be removed. While `_removing` is under way only the files thread may touch the list."""
        self._failure: StorageFailed | None = None
        self._make_spare()

    # -- what `LogWriter.poll` calls

    def _on_disk_failed(self, text: str, errno: int) -> None:
        self._failure = StorageFailed(
            self._directory, f"writing the log failed: {text} (errno {errno})", _STOP
        )
        raise self._failure

    def _on_segment_needed(self) -> None:
        self._check_threads()
        if not self.allocation_error:  # otherwise the next tick tries again
            self._make_spare()

    # -- housekeeping

    def tick(self) -> None:
        """Takes over what the files thread has removed, tries again what it could not do, and now and then makes
        the mark of the log's end durable.
        """
        self._check_threads()
        self._make_spare()
        self._remove()
        self._wal.follow()
        self._ticks += 1
        if self._mark_ticks and self._ticks % self._mark_ticks == 0:
            self.sync_mark()

    def read(self, first: int, last: int) -> Iterator[Record]:
        """Durable entries first..last, streamed from disk."""
        return self._wal.read(first, last)

    def purge(self, index: int) -> int:
        """Drops whole segments whose entries are all at or below `index`, in the background.

        Returns the first index that is left, or 0 where the log holds no entries.
        """
        if not self._to_remove:
            self._to_remove = self._wal.detach_purgeable(index)
            self._remove()
        return self._wal.first_index

    def before_tail(self, last: int) -> int:
        """The entry before those that are kept up to `last` for followers that lag a little."""
        by_bytes = self._wal.before_tail(last, self._tail_bytes)
        return max(by_bytes, last - self._tail_entries, 0)

    def fsync_us(self) -> list[int]:
        return self._disk.fsync_us()

    def metrics(self) -> dict[str, float]:
        return {
            "log_blocks": self.blocks,
            "log_bytes": self.bytes_written,
            "log_disk_bytes": self._wal.disk_bytes,
            "log_first_index": self._wal.first_index,
            "log_last_index": self._wal.last_index,
            "log_waiting_bytes": self.waiting_bytes,
            "log_full": float(bool(self.full)),
        }

    def close(self) -> None:
        """Finishes what was handed over and fits, then ends the threads and closes the files."""
        if self._failure is None:
            self.sync_mark(closed=True)
        self._disk.close()
        self._executor.shutdown(wait=True)
        if self._making is not None and self._making.exception() is None:
            self._making.result().close(self._files)
        self._wal.close()
        self._files.close(self._hard_state.fd)

    # -- inside

    def _make_spare(self) -> None:
        if self._making is None and self.needs_segment and self._failure is None:
            self._wal.follow()  # a segment is full: its file may be closed
            self._making = self._submit(self._maker.make, self._wal.next_sequence)

    def _remove(self) -> None:
        if self._removing is None and self._to_remove and self._failure is None:
            directory = self._to_remove[0].path.parent
            self._removing = self._submit(remove_segments, self._files, directory, self._to_remove)

    def _submit(self, work: Callable[P, R], *args: P.args, **kwargs: P.kwargs) -> "Future[R]":
        future = self._executor.submit(work, *args, **kwargs)
        future.add_done_callback(lambda _: self._wakeup.notify())
        return future

    def _check_threads(self) -> None:
        """Takes over what the files thread has finished."""
        if self._failure is not None:
            raise self._failure
        if self._making is not None and self._making.done():
            making, self._making = self._making, None
            self._on_made(making)
        if self._removing is not None and self._removing.done():
            error, self._removing = self._removing.exception(), None
            if error is not None and not is_shortage(error):
                self._fail_on(error, "removing old segments of the log failed")

    def _on_made(self, making: "Future[Segment]") -> None:
        error = making.exception()
        if is_shortage(error):
            lacks = "file descriptor" if error.errno in NO_DESCRIPTOR else "space"
            if not self.allocation_error:
                _log.error("%s: no %s for the next segment of the log", self._directory, lacks)
            self.allocation_error = f"no {lacks} left for the log in {self._directory}"
        elif error is not None:
            self._fail_on(error, "making the next segment of the log failed")
        else:
            self._wal.add_spare(making.result())
            if self.allocation_error:
                _log.warning("%s: the log can grow again", self._directory)
            self.allocation_error = ""

    def _fail_on(self, error: BaseException, doing: str) -> None:
        self._failure = StorageFailed(self._directory, f"{doing}: {error}", _STOP)
        raise self._failure from error
