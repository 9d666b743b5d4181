"""Parses ClickHouse Keeper's changelogs into the requests that follow a snapshot, in execution order.

    record  = SipHash-2-4 of the rest u64, version u8, index u64, term u64, kind i32, length u64, content
    request = session i64, length i32, then in wire format: xid i32, op i32, body;
              newer releases append: time i64, zxid i64, digest version u8, digest u64, more

Numbers are little-endian, except in the wire format. When a new leader overwrites entries, the changelog repeats an
index, and that record replaces the earlier entry and all entries after it. The files are therefore read twice: once
to find the valid records, and once to yield them.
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
    CorruptFile,
    Progress,
    ignore_progress,
)
from raftkeeper.migration.offline.records import LogRequest, parse_logged_request

VERSION_MAX = 2
REQUEST = 1
"""The record kind that holds a client request. The other kinds are internal to Raft."""

BATCH_MARK = struct.pack("<q", -(1 << 63))
"""Marker of a changelog record that holds several requests.

That format was proposed for ClickHouse but not released.
"""

_CHECKSUM = struct.Struct("<Q")
_HEADER = struct.Struct("<BQQiQ")
_STAMPS = struct.Struct("<qq")
_NO_KEY = bytes(16)

_RECORD_START = re.compile(
    rb"(?=.{8}[\0-%c](?!\0{8}).{5}\0{3}.{5}\0{3}..\0\0.{4}\0{4})" % VERSION_MAX, re.DOTALL
)
"""Matches bytes that look like the start of a record header (small numbers, non-zero index). Matches may overlap."""


@dataclass(frozen=True, slots=True)
class LogRecord:
    index: int
    term: int
    kind: int
    content: bytes


def read_changelogs(
    files: Sequence[Path],
    after: int,
    warnings: list[str],
    *,
    needed: int = 0,
    progress: Progress = ignore_progress,
) -> Iterator[LogRequest]:
    """Yield the requests after index `after`.

    Uncommitted requests are yielded too, because the changelog does not record which entries were
    committed. A server that was shut down cleanly has no uncommitted entries.

    Args:
        files: The changelogs, ordered by first index.
        after: The last index in the snapshot.
        warnings: Receives warnings for the report.
        needed: The index that the log must reach.
        progress: Receives the number of bytes read.
    """
    first, ordinals = _find_live_records(files, warnings)
    slot = after + 1 - first
    if ordinals and first > after + 1:
        message = f"the log starts at entry {first}, but the snapshot ends at entry {after}"
        raise CorruptFile(files[0], 0, message)
    if max(after, first + len(ordinals) - 1) < needed:
        message = f"the log does not reach entry {needed}, which a newer snapshot contains"
        raise CorruptFile(files[-1] if files else "the log", 0, message)
    for number, (content, record) in enumerate(_read_records(files, [], progress)):
        if slot >= len(ordinals):
            return
        if number == ordinals[slot]:
            slot += 1
            if record.kind == REQUEST:
                try:
                    yield _parse_request(record)
                except (ValueError, struct.error) as error:
                    raise content.corrupt(f"cannot decode entry {record.index}: {error}") from error


def read_positions(log: Path) -> Iterator[tuple[int, int]]:
    """Yield (term, index) of each record. Stops at corruption, which `read_changelogs` reports."""
    with suppress(CorruptFile):
        for _, record in _read_records([log], [], ignore_progress):
            yield record.term, record.index


def _find_live_records(files: Sequence[Path], warnings: list[str]) -> tuple[int, Sequence[int]]:
    """Return the first log index, and the position of the latest record for each index from there on."""
    first, ordinals = 0, array("Q")
    for number, (content, record) in enumerate(_read_records(files, warnings, ignore_progress)):
        if not ordinals:
            first = record.index
        slot = record.index - first
        if slot > len(ordinals):
            expected = first + len(ordinals)
            raise content.corrupt(
                f"gap in the log: expected entry {expected}, found {record.index}"
            )
        if slot < 0:
            first, slot = record.index, 0
        del ordinals[slot:]
        ordinals.append(number)
    return first, ordinals


def _read_records(
    files: Sequence[Path], warnings: list[str], progress: Progress
) -> Iterator[tuple[Content, LogRecord]]:
    """Yield all records. A torn record at the end is skipped if no valid record follows it."""
    for path in files:
        is_last = path == files[-1]
        content = Content(path, uncompress_log(path, progress, may_be_truncated=is_last))
        while not content.is_at_end():
            try:
                record = content.take(_parse_record)
            except CorruptFile:
                rest = content.take_rest()
                if not _is_end(rest, is_last=is_last):
                    raise
                if rest.strip(b"\0"):
                    warnings.append(f"{path}: skipped the incomplete last entry")
                break
            yield content, record


def _is_end(rest: bytes, *, is_last: bool) -> bool:
    """Return whether `rest` can be ignored as the end of the log: preallocated zeros or a torn final write."""
    end = len(rest.rstrip(b"\0"))
    if not end:
        return True
    # A killed server leaves a large preallocated file that is mostly zeros. To save time, stop searching for
    # records where the trailing zeros begin.
    starts = _RECORD_START.finditer(rest, 0, end + _CHECKSUM.size)
    return is_last and not any(_is_record(rest, start.start()) for start in starts)


def _is_record(data: bytes, pos: int) -> bool:
    try:
        return bool(_parse_record(data, pos))
    except (ValueError, IndexError, struct.error):
        return False


def _parse_record(data: bytes, pos: int) -> tuple[LogRecord, int]:
    (checksum,) = _CHECKSUM.unpack_from(data, pos)
    start = pos + _CHECKSUM.size
    version, index, term, kind, length = _HEADER.unpack_from(data, start)
    if version > VERSION_MAX or index == 0 or length > RECORD_BYTES_MAX:
        raise ValueError("invalid changelog record header")
    begin, end = start + _HEADER.size, start + _HEADER.size + length
    if end > len(data):
        raise IndexError
    if siphashc.siphash(_NO_KEY, data[start:end]) != checksum:
        raise ValueError("record checksum mismatch")
    return LogRecord(index, term, kind, data[begin:end]), end


def _parse_request(record: LogRecord) -> LogRequest:
    data = record.content
    if data.startswith(BATCH_MARK):
        raise ValueError(
            "the entry contains several requests, but only one request per entry is supported"
        )
    request, end = parse_logged_request(data)
    stamps = data[end : end + _STAMPS.size]
    time_ms, zxid = _STAMPS.unpack(stamps.ljust(_STAMPS.size, b"\0"))
    has_zxid = len(stamps) == _STAMPS.size
    return LogRequest(
        record.index, record.term, zxid if has_zxid else record.index, time_ms, *request
    )
