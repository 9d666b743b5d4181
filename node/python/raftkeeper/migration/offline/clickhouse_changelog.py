"""The changelogs of ClickHouse Keeper: the requests behind a snapshot, in the order in which they were carried out.

    record  = SipHash-2-4 of the rest u64, version u8, index u64, term u64, kind i32, length u64, content
    request = session i64, length i32 and, on the wire's terms: xid i32, op i32, body;
              then, in newer releases: time i64, zxid i64, digest version u8, digest u64, more

Numbers are little-endian except for those of the wire. A record with an index that was there before replaces it and
everything behind it: a leader had other entries. So the files are read twice, first to learn which records count.
"""

import re
import struct
from array import array
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import siphashc

from raftkeeper.migration.offline.clickhouse_compression import uncompress_log
from raftkeeper.migration.offline.content import (
    RECORD_BYTES_MAX,
    Content,
    DamagedFile,
    Progress,
    ignore_progress,
)
from raftkeeper.migration.offline.records import LogRequest, parse_logged_request

VERSION_MAX = 2
REQUEST = 1
"""The kind of a record that holds a request. The others are for members among themselves."""

BATCH_MARK = struct.pack("<q", -(1 << 63))
"""Begins a content of several requests, a format that was proposed for ClickHouse."""

_CHECKSUM = struct.Struct("<Q")
_HEADER = struct.Struct("<BQQiQ")
_STAMPS = struct.Struct("<qq")
_NO_KEY = bytes(16)

_RECORD_START = re.compile(
    rb"(?=.{8}[\0-%c](?!\0{8}).{5}\0{3}.{5}\0{3}..\0\0.{4}\0{4})" % VERSION_MAX, re.DOTALL
)
"""Of any record: its numbers are small, and its index is not 0. Finds those that overlap, too."""


@dataclass(frozen=True, slots=True)
class LogRecord:
    """As it stands in the file."""

    index: int
    term: int
    kind: int
    content: bytes


def read_changelogs(
    files: Sequence[Path],
    after: int,
    remarks: list[str],
    *,
    needed: int = 0,
    progress: Progress = ignore_progress,
) -> Iterator[LogRequest]:
    """The requests behind the entry `after`. The files are in the order of their first entry.

    The log must reach the entry `needed`.

    An entry that was written, but not accepted by a majority, cannot be told from others. A server that was shut down
    in order has none. `remarks` gets what a person should know.
    """
    counting = _find_records_that_count(files, remarks)
    first = counting.first
    place = after + 1 - first
    if counting.places and first > after + 1:
        said = f"the log begins with entry {first}, and the snapshot ends with {after}"
        raise DamagedFile(files[0], 0, said)
    if max(after, first + len(counting.places) - 1) < needed:
        said = f"entry {needed} is in a newer snapshot, and not in the log"
        raise DamagedFile(files[-1] if files else "the log", 0, said)
    for number, (content, record) in enumerate(_read_records(files, [], progress)):
        if place >= len(counting.places):
            return
        if number == counting.places[place]:
            place += 1
            if record.kind == REQUEST:
                try:
                    yield _parse_request(record)
                except (ValueError, struct.error) as error:
                    raise content.damaged(
                        f"entry {record.index} does not decode: {error}"
                    ) from error


def read_positions(log: Path) -> Iterator[tuple[int, int]]:
    """Yield (term, index) of each record. Stops at corruption, which `read_changelogs` reports."""
    with suppress(DamagedFile):
        for _, record in _read_records([log], [], ignore_progress):
            yield record.term, record.index


@dataclass(slots=True)
class _Counting:
    first: int
    """Index of the first entry."""
    places: "array[int]"
    """Of each entry from there on: how many records stand before the one that counts."""


def _find_records_that_count(files: Sequence[Path], remarks: list[str]) -> _Counting:
    found = _Counting(0, array("Q"))
    for number, (content, record) in enumerate(_read_records(files, remarks, ignore_progress)):
        if not found.places:
            found.first = record.index
        place = record.index - found.first
        if place > len(found.places):
            wanted = found.first + len(found.places)
            raise content.damaged(f"entry {record.index} follows, and {wanted} is missing")
        if place < 0:
            found.first, place = record.index, 0
        del found.places[place:]
        found.places.append(number)
    return found


def _read_records(
    files: Sequence[Path], remarks: list[str], progress: Progress
) -> Iterator[tuple[Content, LogRecord]]:
    """Ends before a record that was not finished, if nothing whole comes behind it."""
    for path in files:
        is_last = path == files[-1]
        content = Content(path, uncompress_log(path, progress, may_be_cut=is_last))
        while not content.is_at_end():
            try:
                record = content.take(_parse_record)
            except DamagedFile:
                rest = content.take_rest()
                if not _is_end(rest, is_last=is_last):
                    raise
                if rest.strip(b"\0"):
                    remarks.append(f"{path}: its last entry was not finished, and is left out")
                break
            yield content, record


def _is_end(rest: bytes, *, is_last: bool) -> bool:
    """Whether the log ends here: with room that was reserved, or with what a killed server left."""
    end = len(rest.rstrip(b"\0"))
    if not end:
        return True
    # Most of a file that a killed server leaves is reserved room, where no record begins.
    starts = _RECORD_START.finditer(rest, 0, end + _CHECKSUM.size)
    return is_last and not any(_is_record(rest, start.start()) for start in starts)


def _is_record(data: bytes, at: int) -> bool:
    try:
        return bool(_parse_record(data, at))
    except (ValueError, IndexError, struct.error):
        return False


def _parse_record(data: bytes, at: int) -> tuple[LogRecord, int]:
    (checksum,) = _CHECKSUM.unpack_from(data, at)
    start = at + _CHECKSUM.size
    version, index, term, kind, length = _HEADER.unpack_from(data, start)
    if version > VERSION_MAX or index == 0 or length > RECORD_BYTES_MAX:
        raise ValueError("this is no record of a changelog")
    begin, end = start + _HEADER.size, start + _HEADER.size + length
    if end > len(data):
        raise IndexError
    if siphashc.siphash(_NO_KEY, data[start:end]) != checksum:
        raise ValueError("the checksum of a record is another")
    return LogRecord(index, term, kind, data[begin:end]), end


def _parse_request(record: LogRecord) -> LogRequest:
    data = record.content
    if data.startswith(BATCH_MARK):
        raise ValueError("it has several requests, which no release of ClickHouse writes")
    request, end = parse_logged_request(data)
    stamps = data[end : end + _STAMPS.size]
    time_ms, zxid = _STAMPS.unpack(stamps.ljust(_STAMPS.size, b"\0"))
    has_zxid = len(stamps) == _STAMPS.size
    return LogRequest(
        record.index, record.term, zxid if has_zxid else record.index, time_ms, *request
    )
