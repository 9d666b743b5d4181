"""Reads the whole log at start and tells a torn tail from damage.

The rules, and why they are enough:
- A record of kind RESTART drops the log before it: a snapshot that was received covers its index.
- A block is written only after the one before is durable. So a crash can tear one block, the last:
  behind it there are no blocks, in no segment. It was never promised, and is cut off.
- The mark beside the hard state says how far the log was durable. A log that ends before the mark has lost entries
  that were promised. Then nothing is cut off, and the caller decides.
- Anything else that is not zeros or a whole block is damage, and stops the start: a bad block with a
  good one behind it, a block that does not name the one before it, a missing segment, also the first,
  a step in the indexes, a fall of the terms.
"""

import logging
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from raftkeeper._engine import scan_block
from raftkeeper.storage.files import Files, read_whole
from raftkeeper.storage.hard_state import UNKNOWN_END, LogEnd
from raftkeeper.storage.layout import (
    RESTART,
    SECTOR_BYTES,
    is_unfinished,
    segment_name,
    segment_sequence,
)
from raftkeeper.storage.log_index import LogIndex
from raftkeeper.storage.segments import HEADER_BYTES, Segment, open_segment
from raftkeeper.storage.storage_errors import DAMAGE_WAY_OUT, LOST_END_WAY_OUT, StorageError

_log = logging.getLogger("raftkeeper.storage")

Places = list[tuple[int, int, int, int, int]]


@dataclass(slots=True)
class LogImage:
    """What the log holds. `segments` up to the last with entries, `spares` behind it."""

    segments: list[Segment] = field(default_factory=list)
    spares: list[Segment] = field(default_factory=list)
    index: LogIndex = field(default_factory=LogIndex)
    last_crc: int = 0
    restart_index: int = 0
    """The index of the last RESTART record. When it was written, there was a snapshot of this entry or a later
    one."""
    torn: tuple[Segment, int, int] | None = None
    """What is left of a block behind the last whole one: segment, first byte, behind the last."""
    ends_early: StorageError | None = None
    """Says where the log ends, if it was durable once up to a later place."""
    configs: list[tuple[int, bytes]] = field(default_factory=list)
    """(index, payload) of the records of the kind that was asked for."""


class LogScan:
    """One pass over all segments."""

    def __init__(
        self,
        files: Files,
        directory: Path,
        *,
        cluster_id: bytes,
        collect_kind: int,
        durable_end: LogEnd = UNKNOWN_END,
        begin: LogEnd = UNKNOWN_END,
    ) -> None:
        """`begin`: where to read from, as if all before it had been purged."""
        self._files = files
        self._directory = directory
        self._cluster_id = cluster_id
        self._collect_kind = collect_kind
        self._durable_end = durable_end
        self._begin = begin
        self._opened: list[Segment] = []
        self._image = LogImage()
        self._chained = False

    @property
    def image(self) -> LogImage:
        """What was read so far: after damage, what lies before it."""
        return self._image

    def run(self) -> LogImage:
        """Raises StorageError on damage. A torn tail is overwritten with zeros, unless it was durable once
        (`ends_early`).
        """
        image = self._image
        for segment in self._open_all():
            blocks = self._scan_segment(segment)
            if blocks or not image.segments:
                for earlier in (*image.segments[-1:], *image.spares):
                    earlier.close(self._files)
                image.segments += [*image.spares, segment]
                image.spares = []
            else:
                image.spares.append(segment)
        self._check_beginning()
        image.ends_early = self._find_early_end()
        if image.torn is not None and image.ends_early is None:
            _log.warning(
                "%s: the last block, at byte %d, is torn and was never acknowledged; cutting it off",
                image.torn[0].path,
                image.torn[1],
            )
            cut_torn(self._files, image)
        return image

    def find_next(self, damage: StorageError) -> LogEnd:
        """Finds the next whole block behind the damage that `run` has raised, or else the beginning of the next
        segment. Closes what was opened.
        """
        sequence = segment_sequence(damage.path.name) or 0
        at = max(damage.offset or 0, HEADER_BYTES)
        if self._begin >= (sequence, at):
            at = self._begin.offset + SECTOR_BYTES
        found = LogEnd(sequence + 1, HEADER_BYTES)
        for segment in self._opened:
            segment.close(self._files)
            if segment.sequence != sequence or not damage.offset:
                continue
            data = read_whole(self._files, segment.path)
            for offset in range(at, len(data), SECTOR_BYTES):
                if scan_block(data, offset, segment.salt):
                    found = LogEnd(sequence, offset)
                    break
        return found

    def _open_all(self) -> Iterator[Segment]:
        sequences: list[int] = []
        for name in self._files.names(self._directory):
            sequence = segment_sequence(name)
            if sequence is not None:
                if sequence >= self._begin.segment:
                    sequences.append(sequence)
            elif is_unfinished(name):
                self._files.remove(self._directory / name)
        for expected, sequence in enumerate(sequences, start=sequences[0] if sequences else 0):
            if sequence != expected:
                raise StorageError(
                    self._directory / segment_name(expected),
                    "this segment of the log is missing",
                    DAMAGE_WAY_OUT,
                )
        for sequence in sequences:
            path = self._directory / segment_name(sequence)
            self._opened.append(open_segment(self._files, path, sequence, self._cluster_id))
            yield self._opened[-1]

    def _check_beginning(self) -> None:
        """A segment is removed only when later blocks are durable, so the first one that is left holds a block. If it
        holds none, earlier segments are lost, and with them entries that were acknowledged.
        """
        image = self._image
        if not image.segments or self._chained or image.torn or self._begin.segment:
            return
        first = image.segments[0]
        is_end_missing = self._durable_end > LogEnd(first.sequence, HEADER_BYTES)
        if first.sequence > 1 and not is_end_missing:
            raise StorageError(
                first.path.with_name(segment_name(first.sequence - 1)),
                "this segment of the log is missing",
                DAMAGE_WAY_OUT,
            )

    def _scan_segment(self, segment: Segment) -> int:
        """Reads the blocks of a segment. Returns how many there are."""
        data = self._files.read(segment.fd, segment.size, 0)
        offset = HEADER_BYTES
        if segment.sequence == self._begin.segment:
            offset = self._begin.offset
        count = 0
        while block := scan_block(data, offset, segment.salt):
            if self._image.torn is not None:
                torn_segment, torn_offset, _ = self._image.torn
                raise _damage(torn_segment, torn_offset, "a bad block has good ones behind it")
            places, after, crc, previous = block
            self._check_block(segment, offset, places, previous)
            self._take(segment, offset, after, data, places)
            self._image.last_crc = crc
            self._chained = True
            offset = after
            count += 1
        segment.end = offset
        self._check_rest(segment, data, offset)
        return count

    def _check_block(self, segment: Segment, offset: int, places: Places, previous: int) -> None:
        first, first_term = places[0][0], places[0][1]
        index = self._image.index
        if self._chained and previous != self._image.last_crc:
            raise _damage(segment, offset, "the block before this one is missing")
        is_first = segment.sequence == 1 and offset == HEADER_BYTES
        if not self._chained and is_first and previous != 0:
            raise _damage(segment, offset, "the first block of the log is missing")
        before = None
        if places[0][2] != RESTART:
            last_index = self._image.restart_index if index.is_empty else index.last_index
            if last_index and first > last_index + 1:
                raise _damage(segment, offset, f"entries {last_index + 1} to {first - 1} missing")
            if not index.is_empty:
                # Nearly always the next: no search for its term then.
                next_one = first == last_index + 1
                before = index.last_term if next_one else index.term_at(first - 1)
        terms = [place[1] for place in places]
        # What replaces an entry may be older than it, or the very same: leaders of newer terms bring
        # entries of earlier ones, and two of them in one turn may cut an entry off and bring it back.
        if terms != sorted(terms) or (before is not None and first_term < before):
            raise _damage(segment, offset, f"the term falls at entry {first}")

    def _take(self, segment: Segment, offset: int, after: int, data: bytes, places: Places) -> None:
        image = self._image
        first = places[0][0]
        if places[0][2] == RESTART:
            image.restart_index = first
            image.configs.clear()
        while image.configs and image.configs[-1][0] >= first:
            image.configs.pop()
        image.configs += [
            (index, data[at : at + length])
            for index, _, kind, at, length in places
            if kind == self._collect_kind
        ]
        image.index.add_block(segment, offset, after, places)

    def _check_rest(self, segment: Segment, data: bytes, offset: int) -> None:
        """Behind the last block there are zeros, or one torn block and no whole one."""
        rest = data[offset:]
        if rest == bytes(len(rest)):
            return
        if self._image.torn is not None:
            torn_segment, torn_offset, _ = self._image.torn
            raise _damage(torn_segment, torn_offset, "a bad block has more data behind it")
        for later in range(offset + SECTOR_BYTES, len(data), SECTOR_BYTES):
            if scan_block(data, later, segment.salt):
                raise _damage(segment, offset, "a bad block has good ones behind it")
        self._image.torn = (segment, offset, offset + len(rest.rstrip(b"\0")))

    def _find_early_end(self) -> StorageError | None:
        """Whether something is missing that was durable once."""
        if not self._image.segments:
            return None  # whether that can be is for who knows the hard state and the snapshots
        last = self._image.segments[-1]
        if LogEnd(last.sequence, last.end) >= self._durable_end:
            return None
        segment, offset, _ = self._image.torn or (last, last.end, 0)
        return StorageError(
            segment.path,
            f"the log is damaged or ends here, and was durable up to byte {self._durable_end.offset}"
            f" of segment {self._durable_end.segment}",
            LOST_END_WAY_OUT,
            offset=offset,
        )


def cut_torn(files: Files, image: LogImage) -> None:
    """Writes zeros over what is left of a torn block."""
    if image.torn is not None:
        segment, offset, end = image.torn
        files.write(segment.fd, bytes(end - offset), offset)
        files.sync(segment.fd)


def _damage(segment: Segment, offset: int, what: str) -> StorageError:
    return StorageError(segment.path, what, DAMAGE_WAY_OUT, offset=offset)
