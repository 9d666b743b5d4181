"""Log segments: preallocated files that hold a header sector, then blocks, then zeros.

    header = magic "RKLG", version u32, sequence u64, salt u64, size u64, cluster id 16, zeros, crc32c u32

A segment is renamed into place only after its header and zeros are durable. An unreadable header therefore means
corruption. Because segments are prepared in advance, switching to the next one costs no more than writing a block.

The header holds no entry index; the first block does. A log may have thousands of segments, so only those still
being written stay open.
"""

import struct
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from raftkeeper._engine import crc32c
from raftkeeper.storage.files import NO_DESCRIPTOR, Files
from raftkeeper.storage.layout import FORMAT_VERSION, SECTOR_BYTES, segment_name, temporary_path
from raftkeeper.storage.storage_errors import CORRUPTION_HINT, StorageError
from raftkeeper.storage.storage_options import ZERO_CHUNK_BYTES, ZERO_WRITE_BYTES

HEADER_BYTES = SECTOR_BYTES
_HEADER = struct.Struct("<4sIQQQ16s")
_MAGIC = b"RKLG"
CLOSED = -1


@dataclass(slots=True)
class Segment:
    """One log segment file."""

    path: Path
    fd: int
    """The file descriptor, or CLOSED once the segment is full and durable. Readers open the file separately."""
    sequence: int
    salt: int
    size: int
    end: int = HEADER_BYTES
    """The offset at which the next block is written."""
    last_index: int = 0
    """The highest index of any record in the segment, including replaced ones, or 0 if it is empty."""
    overlap_fds: list[int] = field(default_factory=list)
    """Further descriptors, for blocks that are written while another is in flight."""

    def open_for_overlap(self, files: Files, depth: int) -> None:
        """Open the file once for each of `depth` blocks in flight, or as often as the descriptor limit allows.

        Linux reports a writeback error once per open file description. With `dup`, or a shared descriptor, one
        block's fsync could consume the error of another block, which would then be acknowledged.
        """
        try:
            while 1 + len(self.overlap_fds) < depth:
                self.overlap_fds.append(files.open(self.path))
        except OSError as error:
            if error.errno not in NO_DESCRIPTOR:
                raise

    def close(self, files: Files) -> None:
        """Close the file if it is open."""
        while self.overlap_fds:
            files.close(self.overlap_fds.pop())
        if self.fd != CLOSED:
            files.close(self.fd)
            self.fd = CLOSED


class SegmentAllocator:
    """Creates zero-filled log segments. This is slow, so it runs on a background thread."""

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

    def make(self, sequence: int, size: int = 0) -> Segment:
        """Create a durable, empty segment of `size` bytes, or of the configured size if `size` is 0.

        The file is filled with zeros so that appending a block is a single disk write. With
        `fallocate` alone, every fdatasync would also wait for the file system journal: 2 to 4 ms
        instead of 110 µs on a busy ext4.

        Raises:
            OSError: The segment cannot be created, usually with ENOSPC. The temporary file is
                removed.
        """
        files, size = self._files, size or self._segment_bytes
        path = self._directory / segment_name(sequence)
        temporary = temporary_path(path)
        salt = int.from_bytes(self._random_bytes(8), "little")
        fd = files.create(temporary)
        try:
            files.preallocate(fd, size)
            for offset in range(0, size, ZERO_WRITE_BYTES):
                end = min(offset + ZERO_WRITE_BYTES, size)
                files.write(fd, bytes(end - offset), offset)
                if end % ZERO_CHUNK_BYTES == 0 or end == size:
                    files.sync(fd)
            header = _HEADER.pack(
                _MAGIC, FORMAT_VERSION, sequence, salt, size, self._cluster_id
            ).ljust(HEADER_BYTES - 4, b"\0")
            files.write(fd, header + crc32c(header).to_bytes(4, "little"), 0)
            files.sync(fd)
            files.rename(temporary, path)
            files.sync_directory(self._directory)
        except OSError:
            files.close(fd)
            # Try to remove the temporary file. If the error came after the rename, the file already has its final
            # name. It can stay there, because a retry overwrites it.
            with suppress(OSError):
                files.remove(temporary)
            raise
        return Segment(path, fd, sequence, salt, size)


def open_segment(files: Files, path: Path, sequence: int, cluster_id: bytes) -> Segment:
    """Open a segment and verify its header."""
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
    """Verify the header and return the segment's salt and size."""
    header = files.read(fd, HEADER_BYTES, 0)
    if len(header) != HEADER_BYTES or crc32c(header[:-4]) != int.from_bytes(header[-4:], "little"):
        raise StorageError(path, "the segment header is corrupt", CORRUPTION_HINT, offset=0)
    magic, version, named, salt, size, cluster = _HEADER.unpack_from(header)
    if (magic, version) != (_MAGIC, FORMAT_VERSION):
        raise StorageError(
            path,
            f"the log has format version {version}, but this node supports {FORMAT_VERSION}",
            "Start the version of RaftKeeper that wrote it",
        )
    if cluster != cluster_id:
        raise StorageError(
            path,
            "this segment belongs to another cluster",
            "Restore this member's own files; never mix files from different data directories",
        )
    if named != sequence or files.size(fd) != size:
        raise StorageError(
            path,
            f"the segment's file name or size does not match its header (sequence {named}, {size} bytes)",
            CORRUPTION_HINT,
            offset=0,
        )
    return salt, size


def remove_segments(files: Files, directory: Path, segments: list[Segment]) -> None:
    """Remove segments in order, syncing after each, so that a crash leaves no gap in the sequence.

    Removed segments are deleted from the list, so the caller can retry with the same list after an
    OSError.
    """
    while segments:
        segments[0].close(files)
        # The file may already be gone if an earlier call removed it and then failed to sync the directory.
        with suppress(FileNotFoundError):
            files.remove(segments[0].path)
        files.sync_directory(directory)
        del segments[0]
