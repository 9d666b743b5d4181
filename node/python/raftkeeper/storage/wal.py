"""The log as a row of segments: reading entries back, purging.

`LogWriter` of the engine writes it. A block counts as written from the moment it has its place, because a write that
fails ends the node.
"""

from collections import deque
from collections.abc import Iterator

from raftkeeper._engine import LogWriter, scan_block
from raftkeeper.storage.files import Files, opened, translated
from raftkeeper.storage.log_index import LogIndex
from raftkeeper.storage.log_scan import LogImage
from raftkeeper.storage.segments import CLOSED, Segment
from raftkeeper.storage.storage_errors import DAMAGE_WAY_OUT, StorageError

Record = tuple[int, int, int, bytes]
"""(index, term, kind, payload); an entry of the Raft core is one."""


class Wal:
    """The open log: segments with entries, the last one being written, and spare ones behind them."""

    def __init__(self, files: Files, image: LogImage, log: LogWriter) -> None:
        """`image` is the log as the start has found it, and `log` writes it from then on."""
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
        """The first entry on disk; 0 if there is none."""
        self.follow()
        return 0 if self._index.is_empty else self._index.first_index

    @property
    def last_index(self) -> int:
        """The last entry on disk; 0 if there is none."""
        self.follow()
        return 0 if self._index.is_empty else self._index.last_index

    @property
    def disk_bytes(self) -> int:
        return sum(segment.size for segment in (*self._segments, *self._spares))

    def add_spare(self, segment: Segment) -> None:
        """An empty one, behind all others. What has waited for it is written."""
        self._spares.append(segment)
        self._log.add_segment(segment)

    def follow(self) -> None:
        """Learns where blocks went since the last time, and closes full segments once their blocks are durable.

        All that reads the log begins with it. To be called now and then, too, so that it never has much to learn.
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
            if segment.sequence < self._log.durable_segment:
                segment.close(self._files)

    def read(self, first: int, last: int) -> Iterator[Record]:
        """Reads durable entries first..last."""
        self.follow()
        return read_entries(self._files, self._index, first, last)

    def before_tail(self, last: int, bytes_max: int) -> int:
        """The entry before the newest ones up to `last` that take at most so many bytes."""
        self.follow()
        return self._index.before_tail(last, bytes_max)

    def detach_purgeable(self, index: int) -> list[Segment]:
        """Takes out the oldest segments whose entries are all at or below `index`; the caller
        removes their files. The segment being written always stays.
        """
        self.follow()
        purgeable: list[Segment] = []
        while len(self._segments) > 1 and self._segments[0].last_index <= index:
            if self._segments[0].fd != CLOSED:
                break  # its last block may still be under way
            segment = self._segments.pop(0)
            self._index.drop_segment(segment)
            purgeable.append(segment)
        return purgeable

    def close(self) -> None:
        for segment in (*self._segments, *self._spares):
            segment.close(self._files)


def read_entries(files: Files, index: LogIndex, first: int, last: int) -> Iterator[Record]:
    """Reads durable entries first..last, a part of the disk at a time.

    Raises KeyError if an entry is not in the log, or not any more, and StorageFull if no file can be opened now.
    """
    while first <= last:
        for record in _read_extent(files, index, first, last):
            yield record
            first = record[0] + 1


def _read_extent(files: Files, index: LogIndex, first: int, last: int) -> list[Record]:
    """The entries from `first` on that lie in the same extent."""
    extent = next((e for e in index.extents if e.first <= first <= e.last), None)
    if extent is None:
        raise KeyError(f"entry {first} is not in the log")
    segment = extent.segment
    with (
        translated(segment.path, "reading the log"),
        opened(files, files.open(segment.path)) as fd,
    ):
        data = files.read(fd, extent.end - extent.start, extent.start)
    until = min(last, extent.last)
    records: list[Record] = []
    offset = 0
    # Not to the end of the extent: its last block may still be under way to the disk.
    while not records or records[-1][0] < until:
        block = scan_block(data, offset, segment.salt)
        if block is None:
            raise StorageError(
                segment.path,
                "a block of the log can no longer be read",
                DAMAGE_WAY_OUT,
                offset=extent.start + offset,
            )
        places, offset, _, _ = block
        records += [
            (number, term, kind, data[at : at + length])
            for number, term, kind, at, length in places
            if first <= number <= until
        ]
    return records
