"""A sparse in-memory index of log entry locations and terms, with one extent per 256 KiB of log.

If a new block starts at an index that is already in the log, it supersedes all entries from that index on. A
follower can thus resolve a conflict without overwriting anything on disk.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from dataclasses import dataclass, replace

from raftkeeper.storage.layout import RESTART
from raftkeeper.storage.segments import Segment
from raftkeeper.storage.storage_options import EXTENT_BYTES

Records = Sequence[tuple[int, int, int, *tuple[object, ...]]]
"""Log records, of which only the index, term and kind are used."""


@dataclass(slots=True)
class Extent:
    """A run of adjacent log blocks in one segment that hold consecutive entries."""

    first: int
    last: int
    segment: Segment
    start: int
    end: int


class LogIndex:
    """The in-memory index of the log: where its entries are stored, and which term each entry has."""

    def __init__(self) -> None:
        self.extents: list[Extent] = []
        self._run_starts: list[int] = []
        self._run_terms: list[int] = []

    @property
    def is_empty(self) -> bool:
        return not self.extents

    @property
    def first_index(self) -> int:
        """The first entry's index. The log must not be empty."""
        return self.extents[0].first

    @property
    def last_index(self) -> int:
        """The last entry's index. The log must not be empty."""
        return self.extents[-1].last

    @property
    def last_term(self) -> int:
        """The last entry's term. The log must not be empty."""
        return self._run_terms[-1]

    @property
    def term_starts(self) -> tuple[tuple[int, int], ...]:
        return tuple(zip(self._run_starts, self._run_terms, strict=True))

    def term_at(self, index: int) -> int | None:
        if self.is_empty or not self.first_index <= index <= self.last_index:
            return None
        return self._run_terms[bisect_right(self._run_starts, index) - 1]

    def add_block(self, segment: Segment, start: int, end: int, records: Records) -> None:
        """Add a block to the index.

        The block must extend the log without a gap, replace a suffix of the log, or restart it.
        """
        if records[0][2] == RESTART:
            self.forget()
            segment.last_index = max(segment.last_index, records[0][0])
            records = records[1:]
            if not records:
                return
        first, last = records[0][0], records[-1][0]
        tail = self.extents[-1] if self.extents else None
        replaces = tail is not None and first <= tail.last
        if replaces:
            self._truncate_from(first)
        for record in records:
            if not self._run_terms or record[1] != self._run_terms[-1]:
                self._run_starts.append(record[0])
                self._run_terms.append(record[1])
        segment.last_index = max(segment.last_index, last)
        if (
            tail is not None
            and not replaces  # start a new extent when entries are overwritten
            and tail.segment is segment
            and tail.end == start
            and tail.last + 1 == first
            and end - tail.start <= EXTENT_BYTES
        ):
            tail.last, tail.end = last, end
        else:
            self.extents.append(Extent(first, last, segment, start, end))

    def extend_last_extent(self, end: int, last: int) -> None:
        """Add the adjacent blocks up to offset `end`, which continue the last term up to entry `last`."""
        tail = self.extents[-1]
        tail.last, tail.end = last, end
        tail.segment.last_index = max(tail.segment.last_index, last)

    def before_tail(self, last: int, bytes_max: int) -> int:
        """Return the highest index to purge so that about `bytes_max` bytes of entries up to `last` remain.

        Sizes are counted in whole extents. The result is 0 if the log is empty.
        """
        total = 0
        for extent in reversed(self.extents):
            if extent.first > last:
                continue
            total += extent.end - extent.start
            if total > bytes_max:
                return min(extent.last, last)
        return 0 if self.is_empty else self.first_index - 1

    def first_index_from(self, segment: Segment) -> int:
        """Return the index of the first entry in `segment` or a later one, or 0 if there is none."""
        at = bisect_left(self.extents, segment.sequence, key=lambda extent: extent.segment.sequence)
        return self.extents[at].first if at < len(self.extents) else 0

    def locate(self, first: int, last: int, bytes_max: int) -> list[Extent]:
        """Return copies of the extents that hold entries `first` to `last`, stopping after about `bytes_max` bytes.

        Each copy is trimmed to the requested range. The result is empty if `first` is not in the log.
        """
        found: list[Extent] = []
        at = bisect_right(self.extents, first, key=lambda extent: extent.first) - 1
        while 0 <= at < len(self.extents) and bytes_max > 0:
            extent = self.extents[at]
            until = min(last, extent.last)
            if until < first:
                break
            found.append(replace(extent, first=first, last=until))
            first, at, bytes_max = until + 1, at + 1, bytes_max - (extent.end - extent.start)
        return found

    def drop_segment(self, segment: Segment) -> None:
        """Remove the entries of the log's first segment from the index."""
        keep = next(
            (i for i, extent in enumerate(self.extents) if extent.segment is not segment),
            len(self.extents),
        )
        if not keep:
            return
        del self.extents[:keep]
        if self.is_empty:
            self.forget()
            return
        run = bisect_right(self._run_starts, self.first_index) - 1
        del self._run_starts[:run]
        del self._run_terms[:run]
        self._run_starts[0] = self.first_index

    def forget(self) -> None:
        self.extents.clear()
        self._run_starts.clear()
        self._run_terms.clear()

    def _truncate_from(self, index: int) -> None:
        while self.extents and self.extents[-1].first >= index:
            self.extents.pop()
        if self.extents:
            self.extents[-1].last = index - 1
        keep = bisect_right(self._run_starts, index - 1)
        del self._run_starts[keep:]
        del self._run_terms[keep:]
