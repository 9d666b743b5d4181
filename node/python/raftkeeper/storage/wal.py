"""The write-ahead log as a sequence of segments, for reading and purging.

The engine's `LogWriter` appends to it. A block is indexed as soon as it is assigned an offset, which is safe because a
failed write stops the node.
"""

from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import takewhile
from pathlib import Path

from raftkeeper._engine import LogWriter, scan_block
from raftkeeper.storage.files import Files, skip_if_unusable, translate_os_errors
from raftkeeper.storage.log_index import Extent, LogIndex
from raftkeeper.storage.log_scan import LogImage
from raftkeeper.storage.segments import CLOSED, Segment
from raftkeeper.storage.storage_errors import SegmentMissing, StorageError, corruption_error

Record = tuple[int, int, int, bytes]
"""A log record: (index, term, kind, payload). The Raft core's `Entry` has the same shape."""


class Wal:
    """The open log: its full segments, the active segment, and preallocated spares."""

    def __init__(self, files: Files, image: LogImage, log: LogWriter) -> None:
        self.is_applied: Callable[[int], bool] = lambda _index: True
        """Returns whether an entry has been applied, so that the member itself will not read it again."""
        self._files = files
        self._log = log
        self._segments = image.segments
        self._spares: deque[Segment] = deque()
        self._index = image.index
        for spare in image.spares:
            self.add_spare(spare)

    @property
    def next_sequence(self) -> int:
        return (self._spares or self._segments)[-1].sequence + 1

    @property
    def first_index(self) -> int:
        """The index of the first entry on disk, or 0 if the log is empty."""
        self.follow()
        return 0 if self._index.is_empty else self._index.first_index

    @property
    def last_index(self) -> int:
        """The index of the last entry on disk, or 0 if the log is empty."""
        self.follow()
        return 0 if self._index.is_empty else self._index.last_index

    @property
    def has_full_segment(self) -> bool:
        """Whether a segment precedes the active one, so that a snapshot could free space."""
        self.follow()
        return len(self._segments) > 1

    def bytes_after(self, index: int) -> int:
        """Return the size of the blocks after entry `index`, interpolating within the extent that holds it."""
        self.follow()
        return sum(
            int((one.end - one.start) * min(1, (one.last - index) / (one.last - one.first + 1)))
            for one in takewhile(lambda one: one.last > index, reversed(self._index.extents))
        )

    def list_segments(self) -> list[Segment]:
        """Return all segments in order, including the spares."""
        return [*self._segments, *self._spares]

    def detach_spare(self) -> list[Segment]:
        """Detach and return the last empty segment, if there is one. The caller removes the file."""
        self.follow()
        self._log.remove_spare()
        return [self._spares.pop()] if self._spares else []

    def add_spare(self, segment: Segment) -> None:
        """Append an empty segment to the log, so that any records that were waiting for space can be written."""
        self._spares.append(segment)
        self._log.add_segment(segment)

    def follow(self) -> None:
        """Index the blocks written since the last call, and close full segments once they are durable.

        Every read calls this first. Call it periodically too, so that unindexed blocks do not accumulate.
        """
        for sequence, start, end, records in self._log.take_block_positions():
            while self._segments[-1].sequence < sequence:
                self._segments.append(self._spares.popleft())
            segment = self._segments[sequence - self._segments[0].sequence]
            segment.end = end
            self._index.add_block(segment, start, end, records)
        for segment in reversed(self._segments[:-1]):
            if segment.fd == CLOSED:
                break
            # A member with a backlog must be able to read on if the file is deleted. Only one full segment waits for
            # that, which bounds the descriptors.
            is_awaited = segment is self._segments[-2] and not self.is_applied(segment.last_index)
            if segment.sequence < self._log.durable_segment and not is_awaited:
                segment.close(self._files)

    def read(self, first: int, last: int) -> Iterator[Record]:
        """Iterate over the durable entries from `first` to `last`, inclusive."""
        self.follow()
        return read_entries(self._files, self._index, first, last)

    def before_tail(self, last: int, bytes_max: int) -> int:
        """Return the highest index to purge so that about `bytes_max` bytes of entries up to `last` remain."""
        self.follow()
        return self._index.before_tail(last, bytes_max)

    def detach_purgeable(self, index: int) -> list[Segment]:
        """Detach and return the oldest segments whose entries are all at or below `index`.

        The active segment is never detached. The caller removes the files.
        """
        purgeable = self.purgeable(index)
        del self._segments[: len(purgeable)]
        for segment in purgeable:
            self._index.drop_segment(segment)
        return purgeable

    def purgeable(self, index: int) -> list[Segment]:
        """Return the segments that `detach_purgeable` would detach."""
        self.follow()
        # Stop at the first segment whose file is still open, because a write to it may still be in progress.
        return list(
            takewhile(lambda one: one.last_index <= index and one.fd == CLOSED, self._segments[:-1])
        )

    def first_index_after_purge(self, index: int) -> int:
        """Return what `first_index` would be after `detach_purgeable(index)`."""
        purged = len(self.purgeable(index))
        return self._index.first_index_from(self._segments[purged])

    def locate(self, first: int, last: int, bytes_max: int) -> list[Extent]:
        """Return where the entries from `first` on are stored. See `LogIndex.locate`."""
        self.follow()
        return self._index.locate(first, last, bytes_max)

    def close(self) -> None:
        for segment in self.list_segments():
            segment.close(self._files)


def read_entries(files: Files, index: LogIndex, first: int, last: int) -> Iterator[Record]:
    """Yield the durable entries from `first` to `last`, inclusive, reading one extent at a time.

    Only the thread that closes the segments may call this.

    Raises:
        KeyError: An entry is not in the log.
        SegmentMissing: Another process has changed a segment's file, and no open descriptor has the entries.
        StorageFull: No file descriptor is available.
        StorageError: A block is corrupt or cannot be read.
    """
    while first <= last:
        extents = index.locate(first, last, 1)
        if not extents:
            raise KeyError(f"entry {first} is not in the log")
        for extent in extents:
            yield from _read_extent(files, extent, fallback_fd=extent.segment.fd)
        first = extents[-1].last + 1


def read_extents(files: Files, extents: list[Extent]) -> list[Record]:
    """Read the entries that `LogIndex.locate` has found. Any thread may call this. See `read_entries` for errors."""
    records = []
    for extent in extents:
        # Another thread could close the segment's own descriptor during the read.
        records += _read_extent(files, extent, fallback_fd=CLOSED)
    return records


def _read_extent(files: Files, extent: Extent, *, fallback_fd: int) -> list[Record]:
    """Read an extent from its file or, if that is not in its place, from `fallback_fd` unless it is CLOSED."""
    segment, wanted = extent.segment, range(extent.first, extent.last + 1)

    def decode(data: bytes) -> list[Record]:
        return decode_blocks(data, segment.salt, wanted, segment.path, extent.start)

    with translate_os_errors(segment.path, "reading the log"):
        try:
            with skip_if_unusable():
                return decode(segment.read(files, extent.start, extent.end))
        except OSError, StorageError:
            # A fault of the member's own file stops the node. The work of another process must not.
            if segment.is_in_place(files):
                raise
        if fallback_fd != CLOSED:
            with suppress(StorageError):  # The open file may be the one that was emptied.
                return decode(files.read(fallback_fd, extent.end - extent.start, extent.start))
    hint = "Do not restart the member; see docs/runbook/files-missing.md"
    problem = "the log segment is missing, emptied, replaced or not writable"
    raise SegmentMissing(segment.path, problem, hint)


def decode_blocks(
    data: bytes, salt: int, wanted: range, path: Path, file_offset: int = 0
) -> list[Record]:
    """Decode the `wanted` entries from consecutive blocks, which were read at `file_offset` of `path`.

    Raises:
        StorageError: A block is corrupt.
    """
    records: list[Record] = []
    offset = 0
    # Stop at the last wanted entry, because a later block may not be on disk yet.
    while not records or records[-1][0] < wanted.stop - 1:
        block = scan_block(data, offset, salt)
        if block is None:
            raise corruption_error(path, "a log block is corrupt", offset=file_offset + offset)
        locations, offset, _, _ = block
        records += [
            (number, term, kind, data[at : at + length])
            for number, term, kind, at, length in locations
            if number in wanted
        ]
    return records
