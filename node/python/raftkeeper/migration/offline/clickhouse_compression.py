"""How ClickHouse Keeper compresses its files: as a standard zstd stream, or in blocks of ClickHouse's own.

    block = CityHash128 of the rest (16 bytes), method u8, length of the rest u32, length of the content u32, data

Lengths are little-endian. The first bytes tell which of the two it is, not the file's name.
"""

import struct
from collections.abc import Iterator
from pathlib import Path

import lz4.block
import zstandard
from clickhouse_cityhash.cityhash import CityHash128

from raftkeeper.migration.offline.content import (
    RECORD_BYTES_MAX,
    Content,
    DamagedFile,
    Progress,
    ignore_progress,
    read_pieces,
)
from raftkeeper.storage.snapshot_file import decompress_frame

ZSTD_MAGIC = b"\x28\xb5\x2f\xfd"

CHUNKED_MAGIC = b"CKFS"
"""Of a format that was proposed for ClickHouse, and that no release writes."""

ZSTD_PIECE_BYTES = 8 * 1024
"""Small, because zstd can make ten thousand times as much of it."""

LZ4, ZSTD, PLAIN = 0x82, 0x90, 0x02
_HASH = struct.Struct("<QQ")
_HEADER = struct.Struct("<BII")


def uncompress(path: Path, progress: Progress = ignore_progress) -> Iterator[bytes]:
    """The content of a snapshot."""
    with path.open("rb") as file:
        start = file.read(len(ZSTD_MAGIC))
    if start == CHUNKED_MAGIC:
        raise DamagedFile(
            path, 0, "this is a chunked snapshot, which no release of ClickHouse writes"
        )
    if start == ZSTD_MAGIC:
        return _uncompress_zstd(path, progress)
    return _uncompress_blocks(path, progress)


def uncompress_log(
    path: Path, progress: Progress = ignore_progress, *, may_be_cut: bool
) -> Iterator[bytes]:
    """The content of a changelog, which is zstd or not compressed at all. A killed server cuts its last one."""
    if path.suffix == ".zstd":
        return _uncompress_zstd(path, progress, may_be_cut=may_be_cut)
    return read_pieces(path, progress)


def _uncompress_zstd(
    path: Path, progress: Progress, *, may_be_cut: bool = False
) -> Iterator[bytes]:
    """One frame or several."""
    frame, offset = zstandard.ZstdDecompressor().decompressobj(), 0
    for piece in read_pieces(path, progress, ZSTD_PIECE_BYTES):
        rest = piece
        while rest:
            if frame.eof:
                frame = zstandard.ZstdDecompressor().decompressobj()
            try:
                yield frame.decompress(rest)
            except zstandard.ZstdError as error:
                raise DamagedFile(path, offset, f"it does not decompress: {error}") from error
            rest = frame.unused_data
        offset += len(piece)
    if not frame.eof and not may_be_cut:
        raise DamagedFile(path, offset, "its compressed content is cut off")


def _uncompress_blocks(path: Path, progress: Progress) -> Iterator[bytes]:
    content = Content(path, read_pieces(path, progress))
    while not content.is_at_end():
        yield content.take(_parse_block)


def _parse_block(data: bytes, at: int) -> tuple[bytes, int]:
    high, low = _HASH.unpack_from(data, at)
    start = at + _HASH.size
    method, length, content_length = _HEADER.unpack_from(data, start)
    if method not in {LZ4, ZSTD, PLAIN} or not _HEADER.size <= length <= RECORD_BYTES_MAX:
        raise ValueError("this is no block of ClickHouse's")
    if content_length > RECORD_BYTES_MAX:
        raise ValueError("a block says that it is longer than any that ClickHouse writes")
    end = start + length
    if end > len(data):
        raise IndexError
    if CityHash128(data[start:end]) != high << 64 | low:
        raise ValueError("the checksum of a block is another")
    packed = data[start + _HEADER.size : end]
    try:
        plain = _uncompress_block(method, packed, content_length)
    except (lz4.block.LZ4BlockError, zstandard.ZstdError) as error:
        raise ValueError(f"a block does not decompress: {error}") from error
    if len(plain) != content_length:
        raise ValueError("a block has another length than it says")
    return plain, end


def _uncompress_block(method: int, packed: bytes, length: int) -> bytes:
    if method == LZ4:
        return bytes(lz4.block.decompress(packed, uncompressed_size=length))
    if method == ZSTD:
        return decompress_frame(packed, length)
    return packed
