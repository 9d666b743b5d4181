"""Parses the log of RaftKeeper 2.x (C++) into the committed requests that follow a snapshot.

    segment = 00 "RaftLog", version u8, entry*    (version 0 has only the entries)
    entry   = term u64, index u64, length u32, CRC u32, kind u8, content
    request = session i64, then in wire format: length i32, xid i32, op i32, body, time i64

Numbers are little-endian, except in the wire format and the time.
"""

import struct
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from raftkeeper.migration.conversion.content import (
    RECORD_BYTES_MAX,
    Content,
    CorruptFile,
    Progress,
    ignore_progress,
    read_chunks,
)
from raftkeeper.migration.conversion.raftkeeper_cpp_snapshot import compute_crc, take_version
from raftkeeper.migration.conversion.records import LogRequest, parse_logged_request

MAGIC = b"\0RaftLog"
VERSION_MAX = 1
REQUEST = 1
"""The value of an entry's `kind` field that marks a client request."""

_ENTRY = struct.Struct("<QQII")
_TIME = struct.Struct(">q")


def read_log(
    segments: Sequence[Path],
    after: int,
    last: int | None,
    *,
    needed: int = 0,
    progress: Progress = ignore_progress,
) -> Iterator[LogRequest]:
    """Yield the requests whose log index is greater than `after` and at most the commit index `last`.

    The segments must be ordered by first index, and the log must reach the index `needed`. Releases
    before 2.1 record no commit index, so `last` is None and all entries are used.
    """
    if last is not None:
        last = needed = max(last, needed)
    expected = 0
    for path in segments:
        content = Content(path, read_chunks(path, progress))
        take_version(content, MAGIC, VERSION_MAX)
        while (last is None or expected <= last) and not content.is_at_end():
            offset = content.offset
            term, index, body = content.take(_parse_entry)
            if index != (expected or index) or (not expected and index > after + 1):
                message = f"gap in the log: expected entry {expected or after + 1}, found {index}"
                raise CorruptFile(path, offset, message)
            expected = index + 1
            if after < index and (last is None or index <= last) and body[0] == REQUEST:
                try:
                    yield _parse_request(term, index, body[1:])
                except (ValueError, struct.error) as error:
                    message = f"cannot decode entry {index}: {error}"
                    raise CorruptFile(path, offset, message) from error
    if max(expected, after + 1) <= needed:
        message = f"committed entry {needed} is missing"
        raise CorruptFile(segments[-1] if segments else "the log", 0, message)


def read_positions(segment: Path) -> Iterator[tuple[int, int]]:
    """Yield (term, index) of each entry. Stops at corruption, which `read_log` reports."""
    content = Content(segment, read_chunks(segment))
    with suppress(CorruptFile):
        take_version(content, MAGIC, VERSION_MAX)
        while not content.is_at_end():
            yield content.take(_parse_entry)[:2]


def read_last_committed(file: Path) -> int:
    """Read the commit index from `last_committed_index.bin`. It may be up to 100 ms out of date."""
    data = file.read_bytes()
    if len(data) != 8:
        raise CorruptFile(file, 0, f"invalid commit index: expected 8 bytes, got {len(data)}")
    return int.from_bytes(data, "little")


def _parse_entry(data: bytes, pos: int) -> tuple[tuple[int, int, bytes], int]:
    term, index, length, crc = _ENTRY.unpack_from(data, pos)
    if not 0 < length <= RECORD_BYTES_MAX:
        raise ValueError(f"invalid entry length {length}")
    begin, end = pos + _ENTRY.size, pos + _ENTRY.size + length
    if end > len(data):
        raise IndexError
    body = data[begin:end]
    if compute_crc(body) != crc:
        raise ValueError("entry checksum mismatch")
    return (term, index, body), end


def _parse_request(term: int, index: int, data: bytes) -> LogRequest:
    request, end = parse_logged_request(data)
    (time_ms,) = _TIME.unpack_from(data, end)
    return LogRequest(index, term, time_ms, *request)
