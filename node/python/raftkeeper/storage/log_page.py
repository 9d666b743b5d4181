"""The format in which the admin API sends part of the log to a tool.

    page   = extent*
    extent = first index u64, last index u64, salt u64, length u32, log blocks

The blocks are copied from the segment unchanged. The member therefore does no work per entry, and
the block checksums protect the entries all the way from its disk to the tool.
"""

import struct
from collections.abc import Iterator, Sequence
from pathlib import Path

from raftkeeper.storage.files import Files
from raftkeeper.storage.log_index import Extent
from raftkeeper.storage.storage_errors import corruption_error
from raftkeeper.storage.wal import Record, decode_blocks

_HEADER = struct.Struct("<QQQI")


def read_page(files: Files, extents: Sequence[Extent]) -> bytes:
    """Read extents from disk and encode them. Raise FileNotFoundError if a segment has been purged."""
    parts = []
    for extent in extents:
        data = extent.segment.read(files, extent.start, extent.end)
        parts += [_HEADER.pack(extent.first, extent.last, extent.segment.salt, len(data)), data]
    return b"".join(parts)


def decode_page(page: bytes, source: Path) -> Iterator[Record]:
    """Yield the entries of a page. Raise StorageError, naming `source`, if it is corrupt."""
    offset = 0
    while offset < len(page):
        if len(page) - offset < _HEADER.size:
            raise corruption_error(source, "the downloaded log entries are truncated")
        first, last, salt, length = _HEADER.unpack_from(page, offset)
        start = offset + _HEADER.size
        offset = start + length
        yield from decode_blocks(page[start:offset], salt, range(first, last + 1), source)
