"""One segment of the log: a preallocated file with a header sector, then blocks, then zeros.

Only segments that are still written to keep a file descriptor open, as a log may have thousands of segments.

    header = magic "RKLG", version u32, sequence u64, salt u64, size u64, cluster id 16, zeros, crc32c u32

A segment gets its name only when it is whole: header, place on disk and zeros durable. So a header
that cannot be read is damage, and moving on to the next segment costs no more than a block does. The
index of its first entry stands in its first block.
"""

import struct
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from raftkeeper._engine import crc32c
from raftkeeper.storage.files import Files
from raftkeeper.storage.layout import FORMAT_VERSION, SECTOR_BYTES, aside, segment_name
from raftkeeper.storage.storage_errors import DAMAGE_WAY_OUT, StorageError
from raftkeeper.storage.storage_options import ZERO_CHUNK_BYTES, ZERO_WRITE_BYTES

HEADER_BYTES = SECTOR_BYTES
_HEADER = struct.Struct("<4sIQQQ16s")
_MAGIC = b"RKLG"
CLOSED = -1


@dataclass(slots=True)
class Segment:
    """An open segment."""

    path: Path
    fd: int
    """CLOSED once the segment is full and durable. To read it, its file is opened again."""
    sequence: int
    salt: int
    size: int
    end: int = HEADER_BYTES
    """Where the next block goes."""
    last_index: int = 0
    """The highest index of any record in it, also of replaced ones; 0 without records."""

    def close(self, files: Files) -> None:
        """Closes the file, if it is open: nothing more will be written to it."""
        if self.fd != CLOSED:
            files.close(self.fd)
            self.fd = CLOSED


class SegmentMaker:
    """Makes segments ready for use. Slow on purpose; runs in the files thread."""

    def __init__(
        self,
        files: Files,
        directory: Path,
        *,
        segment_bytes: int,
        cluster_id: bytes,
        random_bytes: Callable[[int], bytes],
    ) -> None:
        self._files = files
        self._directory = directory
        self._segment_bytes = segment_bytes
        self._cluster_id = cluster_id
        self._random_bytes = random_bytes

    def make(self, sequence: int) -> Segment:
        """Makes a durable, empty segment. Raises OSError, mostly ENOSPC, and leaves nothing behind then.

        It is filled with zeros, so that a block is one write to the disk. If its place were only reserved, every
        fdatasync would also wait for the file system's journal: 2 to 4 ms in place of 110 µs, measured on a busy
        ext4.
        """
        files = self._files
        path = self._directory / segment_name(sequence)
        temporary = aside(path)
        salt = int.from_bytes(self._random_bytes(8), "little")
        fd = files.create(temporary)
        try:
            files.preallocate(fd, self._segment_bytes)
            for offset in range(0, self._segment_bytes, ZERO_WRITE_BYTES):
                end = min(offset + ZERO_WRITE_BYTES, self._segment_bytes)
                files.write(fd, bytes(end - offset), offset)
                if end % ZERO_CHUNK_BYTES == 0 or end == self._segment_bytes:
                    files.sync(fd)
            header = _HEADER.pack(
                _MAGIC, FORMAT_VERSION, sequence, salt, self._segment_bytes, self._cluster_id
            ).ljust(HEADER_BYTES - 4, b"\0")
            files.write(fd, header + crc32c(header).to_bytes(4, "little"), 0)
            files.sync(fd)
            files.rename(temporary, path)
            files.sync_directory(self._directory)
        except OSError:
            files.close(fd)
            with suppress(OSError):  # it may be renamed already; the next try then replaces it
                files.remove(temporary)
            raise
        return Segment(path, fd, sequence, salt, self._segment_bytes)


def open_segment(files: Files, path: Path, sequence: int, cluster_id: bytes) -> Segment:
    """Opens a segment and checks its header."""
    fd = files.open(path)
    try:
        salt, size = _check_header(files, fd, path, sequence, cluster_id)
    except StorageError:
        files.close(fd)
        raise
    return Segment(path, fd, sequence, salt, size)


def _check_header(
    files: Files, fd: int, path: Path, sequence: int, cluster_id: bytes
) -> tuple[int, int]:
    """Returns the segment's salt and length."""
    header = files.read(fd, HEADER_BYTES, 0)
    if len(header) != HEADER_BYTES or crc32c(header[:-4]) != int.from_bytes(header[-4:], "little"):
        raise StorageError(path, "the segment's header is damaged", DAMAGE_WAY_OUT, offset=0)
    magic, version, named, salt, size, cluster = _HEADER.unpack_from(header)
    if (magic, version) != (_MAGIC, FORMAT_VERSION):
        raise StorageError(
            path,
            f"the log has format {version}, this node knows {FORMAT_VERSION}",
            "Start the version of RaftKeeper that wrote it",
        )
    if cluster != cluster_id:
        raise StorageError(
            path,
            "this segment belongs to another cluster",
            "Put back the files that belong here; never mix data directories",
        )
    if named != sequence or files.size(fd) != size:
        raise StorageError(
            path, "the segment was renamed or has another length", DAMAGE_WAY_OUT, offset=0
        )
    return salt, size


def remove_segments(files: Files, directory: Path, segments: list[Segment]) -> None:
    """Removes them in order, each durably before the next: a crash leaves no gap in the numbers.

    Each one that is removed is taken out of the list. After an OSError, call this again with the rest.
    """
    while segments:
        segments[0].close(files)
        with suppress(FileNotFoundError):  # an earlier try failed after it had removed the file
            files.remove(segments[0].path)
        files.sync_directory(directory)
        del segments[0]
