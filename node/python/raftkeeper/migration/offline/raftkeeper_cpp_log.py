"""The log of RaftKeeper in C++: the requests behind a snapshot, up to the last one that was committed.

    segment = 00 "RaftLog", version u8, entry*                               version 0 has only the entries
    entry   = term u64, index u64, length u32, CRC u32, kind u8, content
    request = session i64, then, on the wire's terms: length i32, xid i32, op i32, body, time i64

Numbers are little-endian except for those of the wire and the time.
"""

import struct
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from raftkeeper.migration.offline.content import (
    RECORD_BYTES_MAX,
    Content,
    DamagedFile,
    Progress,
    ignore_progress,
    read_pieces,
)
from raftkeeper.migration.offline.raftkeeper_cpp_snapshot import compute_crc, take_version
from raftkeeper.migration.offline.records import LogRequest, parse_logged_request

MAGIC = b"\0RaftLog"
VERSION_MAX = 1
REQUEST = 1
"""The kind of an entry that holds a request."""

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
    """The requests behind the entry `after` up to `last`. The segments are in the order of their first entry.

    Releases before 2.1 do not say which entry is the last; then all count. The log must reach the entry `needed`.
    """
    if last is not None:
        last = needed = max(last, needed)
    expected = 0
    for path in segments:
        content = Content(path, read_pieces(path, progress))
        take_version(content, MAGIC, VERSION_MAX)
        while (last is None or expected <= last) and not content.is_at_end():
            offset = content.offset
            term, index, body = content.take(_parse_entry)
            if index != (expected or index) or (not expected and index > after + 1):
                said = f"entry {index} follows, and {expected or after + 1} is missing"
                raise DamagedFile(path, offset, said)
            expected = index + 1
            if after < index and (last is None or index <= last) and body[0] == REQUEST:
                try:
                    yield _parse_request(term, index, body[1:])
                except (ValueError, struct.error) as error:
                    said = f"entry {index} does not decode: {error}"
                    raise DamagedFile(path, offset, said) from error
    if max(expected, after + 1) <= needed:
        said = f"entry {needed} was committed, and is not there"
        raise DamagedFile(segments[-1] if segments else "the log", 0, said)


def read_positions(segment: Path) -> Iterator[tuple[int, int]]:
    """Yield (term, index) of each entry. Stops at corruption, which `read_log` reports."""
    content = Content(segment, read_pieces(segment))
    with suppress(DamagedFile):
        take_version(content, MAGIC, VERSION_MAX)
        while not content.is_at_end():
            yield content.take(_parse_entry)[:2]


def read_last_committed(file: Path) -> int:
    """What `last_committed_index.bin` says. It may be a tenth of a second old."""
    data = file.read_bytes()
    if len(data) != 8:
        raise DamagedFile(file, 0, "it does not say which entry was committed last")
    return int.from_bytes(data, "little")


def _parse_entry(data: bytes, at: int) -> tuple[tuple[int, int, bytes], int]:
    term, index, length, crc = _ENTRY.unpack_from(data, at)
    if not 0 < length <= RECORD_BYTES_MAX:
        raise ValueError("the length of an entry is damaged")
    begin, end = at + _ENTRY.size, at + _ENTRY.size + length
    if end > len(data):
        raise IndexError
    body = data[begin:end]
    if compute_crc(body) != crc:
        raise ValueError("the checksum of an entry is another")
    return (term, index, body), end


def _parse_request(term: int, index: int, data: bytes) -> LogRequest:
    request, end = parse_logged_request(data)
    (time_ms,) = _TIME.unpack_from(data, end)
    return LogRequest(index, term, None, time_ms, *request)
