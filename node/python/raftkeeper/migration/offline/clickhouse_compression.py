"""Decompresses ClickHouse Keeper's files, which use either a standard zstd stream or ClickHouse's block format.

    block = CityHash128 of the rest (16 bytes), method u8, length of the rest u32,
            length of the content u32, data

Lengths are little-endian. A snapshot's format is detected from its first bytes, not from its name.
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
    CorruptFile,
    Progress,
    ignore_progress,
    read_chunks,
)
from raftkeeper.storage.snapshot_file import decompress_frame

ZSTD_MAGIC = b"\x28\xb5\x2f\xfd"

CHUNKED_MAGIC = b"CKFS"
"""Magic bytes of a snapshot format that was proposed for ClickHouse but not released."""

ZSTD_CHUNK_BYTES = 8 * 1024
"""Input chunk size for zstd. It is small because the output can be ten thousand times larger."""

LZ4, ZSTD, PLAIN = 0x82, 0x90, 0x02
_HASH = struct.Struct("<QQ")
_HEADER = struct.Struct("<BII")


def uncompress(path: Path, progress: Progress = ignore_progress) -> Iterator[bytes]:
    """Yield the decompressed content of a snapshot."""
    with path.open("rb") as file:
        start = file.read(len(ZSTD_MAGIC))
    if start == CHUNKED_MAGIC:
        raise CorruptFile(path, 0, "the chunked snapshot format is not supported")
    if start == ZSTD_MAGIC:
        return _uncompress_zstd(path, progress)
    return _uncompress_blocks(path, progress)


def uncompress_log(
    path: Path, progress: Progress = ignore_progress, *, may_be_truncated: bool
) -> Iterator[bytes]:
    """Yield the content of a changelog, which is zstd-compressed or plain.

    Set `may_be_truncated` for the last changelog, which a killed server leaves incomplete.
    """
    if path.suffix == ".zstd":
        return _uncompress_zstd(path, progress, may_be_truncated=may_be_truncated)
    return read_chunks(path, progress)


def _uncompress_zstd(
    path: Path, progress: Progress, *, may_be_truncated: bool = False
) -> Iterator[bytes]:
    """Decompress one or more concatenated frames."""
    frame, offset = zstandard.ZstdDecompressor().decompressobj(), 0
    for chunk in read_chunks(path, progress, ZSTD_CHUNK_BYTES):
        rest = chunk
        while rest:
            if frame.eof:
                frame = zstandard.ZstdDecompressor().decompressobj()
            try:
                yield frame.decompress(rest)
            except zstandard.ZstdError as error:
                raise CorruptFile(path, offset, f"cannot decompress: {error}") from error
            rest = frame.unused_data
        offset += len(chunk)
    if not frame.eof and not may_be_truncated:
        raise CorruptFile(path, offset, "the compressed stream is truncated")


def _uncompress_blocks(path: Path, progress: Progress) -> Iterator[bytes]:
    content = Content(path, read_chunks(path, progress))
    while not content.is_at_end():
        yield content.take(_parse_block)


def _parse_block(data: bytes, pos: int) -> tuple[bytes, int]:
    high, low = _HASH.unpack_from(data, pos)
    start = pos + _HASH.size
    method, length, content_length = _HEADER.unpack_from(data, start)
    if method not in {LZ4, ZSTD, PLAIN} or not _HEADER.size <= length <= RECORD_BYTES_MAX:
        raise ValueError("invalid ClickHouse block header")
    if content_length > RECORD_BYTES_MAX:
        raise ValueError(
            f"block size {content_length} exceeds the limit of {RECORD_BYTES_MAX} bytes"
        )
    end = start + length
    if end > len(data):
        raise IndexError
    if CityHash128(data[start:end]) != high << 64 | low:
        raise ValueError("block checksum mismatch")
    packed = data[start + _HEADER.size : end]
    try:
        plain = _uncompress_block(method, packed, content_length)
    except (lz4.block.LZ4BlockError, zstandard.ZstdError) as error:
        raise ValueError(f"cannot decompress a block: {error}") from error
    if len(plain) != content_length:
        raise ValueError(
            f"block length mismatch: expected {content_length} bytes, got {len(plain)}"
        )
    return plain, end


def _uncompress_block(method: int, packed: bytes, length: int) -> bytes:
    if method == LZ4:
        return bytes(lz4.block.decompress(packed, uncompressed_size=length))
    if method == ZSTD:
        return decompress_frame(packed, length)
    return packed
