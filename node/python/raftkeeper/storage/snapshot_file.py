"""The snapshot file format and its integrity checks.

    file    = header, chunk*, trailer
    header  = magic "RKSN", version u32, length u32, crc32c u32 of the metadata, metadata (JSON)
    chunk   = length u32, raw length u32, crc32c u32 of both and the data, data (one zstd frame)
    trailer = 0 u32, chunks u64, raw bytes u64, file bytes before the trailer u64,
              crc32c u32 of all bytes before the trailer, crc32c u32 of the trailer

Numbers are little-endian. Each chunk is compressed and checksummed independently.
"""

import hashlib
import json
import os
import struct
from collections.abc import Callable, Iterator
from compression import zstd
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO, NamedTuple

from raftkeeper._engine import crc32c
from raftkeeper.process.progress import Progress, no_progress
from raftkeeper.storage.files import Files
from raftkeeper.storage.layout import FORMAT_VERSION
from raftkeeper.storage.storage_errors import (
    corruption_error,
    version_error,
)
from raftkeeper.storage.storage_options import ENTRY_BYTES_MAX

_HEADER = struct.Struct("<4sIII")
_CHUNK = struct.Struct("<III")
_TRAILER = struct.Struct("<IQQQI")
_MAGIC = b"RKSN"
_HASHED_BYTES = 256 * 1024
_TIME_MS_MAX = 1 << 47  # in the year 6429, which `datetime` can still represent
_SURPLUS_BYTES = 1024 * 1024
"""How far each read extends into the next chunks. After every read, a thread waits for a busy event loop's GIL."""

LOADING = "Loading the snapshot"
"""The stage in the progress reports of a load."""


@dataclass(frozen=True, slots=True)
class SnapshotMeta:
    """The metadata in a snapshot's header."""

    index: int
    """The index of the last entry that the snapshot includes."""
    term: int
    zxid: int
    membership: bytes
    """The membership in effect at `index`, as encoded by the Raft core."""
    cluster_id: bytes
    installed: bool = False
    """Whether the snapshot came from another member, in which case the local log may end before it.

    This flag is stored in the file name, because a received file is kept byte for byte.
    """
    config_index: int = 0
    """The index of the entry that holds the membership, or 0 if the header does not record it."""
    time_ms: int = 0
    """When the snapshot was taken, or 0 if the header does not record it."""
    subtree: str = "/"
    """The root of the znodes that the snapshot contains. Only a backup can have less than the whole tree."""


class CompressedChunk(NamedTuple):
    """One zstd frame, and the size of its contents."""

    frame: bytes
    raw_bytes: int


class Summary:
    """Running totals and a running checksum of a snapshot file's contents, used to compute the file's trailer."""

    def __init__(self) -> None:
        self.chunks = 0
        self.raw_bytes = 0
        self.file_bytes = 0
        self.crc = 0

    def add(self, data: bytes) -> None:
        self.file_bytes += len(data)
        self.crc = crc32c(data, self.crc)

    def trailer(self) -> bytes:
        body = _TRAILER.pack(0, self.chunks, self.raw_bytes, self.file_bytes, self.crc)
        return body + crc32c(body).to_bytes(4, "little")


TRAILER_BYTES = len(Summary().trailer())


def encode_header(meta: SnapshotMeta) -> bytes:
    body = json.dumps(
        {
            "index": meta.index,
            "term": meta.term,
            "zxid": meta.zxid,
            "membership": meta.membership.decode(),
            "config_index": meta.config_index,
            "cluster_id": meta.cluster_id.hex(),
            "installed": meta.installed,
            "time_ms": meta.time_ms,
        }
        | ({} if meta.subtree == "/" else {"subtree": meta.subtree})
    ).encode()
    return _HEADER.pack(_MAGIC, FORMAT_VERSION, len(body), crc32c(body)) + body


def encode_chunk(compressed: bytes, raw_length: int) -> bytes:
    crc = crc32c(compressed, crc32c(_CHUNK.pack(len(compressed), raw_length, 0)[:8]))
    return _CHUNK.pack(len(compressed), raw_length, crc) + compressed


def read_chunks(
    files: Files,
    fd: int,
    path: Path,
    progress: Progress = no_progress,
    stage: str = "Verifying the snapshot",
) -> tuple[SnapshotMeta, Iterator[CompressedChunk]]:
    """Return a snapshot's metadata, and an iterator that reads its chunks from `fd` and then verifies the trailer.

    Raises:
        StorageError: The file is corrupt or truncated. The iterator also raises this.
    """
    reader = _Reader(files, fd, path)
    meta = _read_header(path, reader.take(_HEADER.size), reader.take)
    return meta, reader.chunks(progress, stage)


class _Reader:
    """Reads a snapshot file from start to end, and keeps the totals that its trailer must have."""

    def __init__(self, files: Files, fd: int, path: Path) -> None:
        self._files = files
        self._fd = fd
        self._path = path
        self._summary = Summary()
        self._buffer = b""
        self._buffer_offset = 0
        self._surplus_bytes = 0
        """Stays 0 until the chunks are read, because many callers need only the header."""

    def take(self, length: int) -> bytes:
        data = self._peek(length)
        if len(data) != length:
            raise corruption_error(
                self._path, "the snapshot is truncated", offset=self._summary.file_bytes
            )
        self._summary.add(data)
        return data

    def chunks(self, progress: Progress, stage: str) -> Iterator[CompressedChunk]:
        path, summary = self._path, self._summary
        self._surplus_bytes = _SURPLUS_BYTES
        chunks_end = self._files.size(self._fd) - TRAILER_BYTES
        while True:
            offset = summary.file_bytes
            header = self._peek(_CHUNK.size)
            length, raw_length, crc = (
                _CHUNK.unpack(header) if len(header) == _CHUNK.size else (0, 0, 0)
            )
            if not length:
                break
            if max(length, raw_length) > ENTRY_BYTES_MAX:
                raise corruption_error(
                    path,
                    f"a snapshot chunk has an invalid length of {max(length, raw_length)} bytes",
                    offset=offset,
                )
            summary.add(header)
            data = self.take(length)
            if crc32c(data, crc32c(header[:8])) != crc:
                raise corruption_error(path, "checksum mismatch in a snapshot chunk", offset=offset)
            summary.chunks += 1
            summary.raw_bytes += raw_length
            progress(stage, summary.file_bytes, chunks_end)
            yield CompressedChunk(data, raw_length)
        if self._peek(TRAILER_BYTES + 1) != summary.trailer():
            raise corruption_error(
                path, "the snapshot trailer does not match the contents", offset=summary.file_bytes
            )

    def _peek(self, length: int) -> bytes:
        offset = self._summary.file_bytes
        if offset + length > self._buffer_offset + len(self._buffer):
            self._buffer = self._files.read(self._fd, length + self._surplus_bytes, offset)
            self._buffer_offset = offset
        start = offset - self._buffer_offset
        return self._buffer[start : start + length]


def read_contents(
    files: Files,
    fd: int,
    path: Path,
    progress: Progress = no_progress,
    stage: str = LOADING,
) -> tuple[SnapshotMeta, Iterator[bytes]]:
    """Return a snapshot's metadata, and an iterator that reads and decompresses its chunks from `fd`.

    Raises:
        StorageError: The file is corrupt or truncated. The iterator also raises this.
    """
    meta, chunks = read_chunks(files, fd, path, progress, stage)
    return meta, (decompress_chunk(path, chunk) for chunk in chunks)


def decompress_chunk(path: Path, chunk: CompressedChunk) -> bytes:
    """Decompress a chunk of the snapshot at `path`. Raise StorageError if it is corrupt."""
    try:
        return decompress_frame(chunk.frame, chunk.raw_bytes)
    except zstd.ZstdError as error:
        raise corruption_error(path, f"cannot decompress a snapshot chunk: {error}") from error


def read_raw_bytes(files: Files, fd: int) -> int:
    """Return a snapshot's uncompressed size, or 0 if its trailer is corrupt.

    A snapshot consists of the tree's own records, so the loaded tree takes at least this much memory.
    """
    trailer = files.read(fd, TRAILER_BYTES, max(0, files.size(fd) - TRAILER_BYTES))
    body, crc = trailer[: _TRAILER.size], trailer[_TRAILER.size :]
    if crc != crc32c(body).to_bytes(4, "little"):
        return 0
    _, _, raw_bytes, _, _ = _TRAILER.unpack(body)
    return int(raw_bytes)


def compute_sha256(file: BinaryIO, progress: Progress) -> str:
    """Return the SHA-256 of a newly opened file, which identifies a download or a backup."""
    digest, size = hashlib.sha256(), os.fstat(file.fileno()).st_size
    while data := file.read(_HASHED_BYTES):
        digest.update(data)
        progress("Computing the checksum", file.tell(), size)
    return digest.hexdigest()


def decompress_frame(frame: bytes, bytes_max: int) -> bytes:
    """Decompress one zstd frame. Raises ZstdError if it is corrupt or expands to more than `bytes_max`."""
    # Most frames declare their size, and are refused before they take any memory.
    declared = zstd.get_frame_info(frame).decompressed_size or 0
    if declared > bytes_max:
        raise zstd.ZstdError(
            f"the compressed frame declares {declared} bytes, but the limit is {bytes_max}"
        )
    decompressor = zstd.ZstdDecompressor()
    # The extra byte tells a frame that fills the limit from one that exceeds it.
    content = decompressor.decompress(frame, max_length=bytes_max + 1)
    if len(content) > bytes_max:
        raise zstd.ZstdError(f"the compressed frame expands beyond the limit of {bytes_max} bytes")
    if not decompressor.eof:
        raise zstd.ZstdError("the compressed frame is truncated")
    return content


def _read_header(path: Path, header: bytes, take: Callable[[int], bytes]) -> SnapshotMeta:
    magic, version, length, crc = _HEADER.unpack(header)
    if magic != _MAGIC:
        raise corruption_error(path, "the file is not a RaftKeeper snapshot", offset=0)
    if version != FORMAT_VERSION:
        raise version_error(path, "the snapshot", version)
    if length > ENTRY_BYTES_MAX:
        raise corruption_error(
            path, f"the snapshot header has an invalid length of {length} bytes", offset=0
        )
    body = take(length)
    if crc32c(body) != crc:
        raise corruption_error(path, "checksum mismatch in the snapshot header", offset=0)
    try:
        return _decode_meta(body)
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError) as error:
        raise corruption_error(
            path,
            "the snapshot's metadata is invalid: it is malformed or lacks a required field",
            offset=0,
        ) from error


def _decode_meta(body: bytes) -> SnapshotMeta:
    value = json.loads(body)
    meta = SnapshotMeta(
        index=value["index"],
        term=value["term"],
        zxid=value["zxid"],
        membership=value["membership"].encode(),
        cluster_id=bytes.fromhex(value["cluster_id"]),
        installed=value["installed"],
        config_index=value["config_index"],
        # A wrong clock must not make a snapshot unreadable.
        time_ms=min(max(value["time_ms"], 0), _TIME_MS_MAX),
        subtree=value.get("subtree", "/"),
    )
    numbers = (meta.index, meta.term, meta.zxid, meta.config_index, meta.time_ms)
    if any(type(number) is not int or not 0 <= number < 1 << 63 for number in numbers):
        raise ValueError("a number is not a non-negative 64-bit integer")
    if not meta.subtree.startswith("/"):
        raise ValueError("the subtree is not a path")
    return meta
