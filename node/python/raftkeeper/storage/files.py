"""The file operations that storage uses, behind an interface so that tests can inject disk faults.

`RealFiles` calls the operating system; the fake is in `harness.faulty_files`. No operation is retried, because the
state of a file is unknown after a failed fsync.
"""

import errno
import fcntl
import mmap
import os
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple, Protocol, TypeGuard

from raftkeeper._engine import SECTOR_BYTES_MAX, direct_alignment
from raftkeeper.storage.layout import SECTOR_BYTES
from raftkeeper.storage.storage_errors import StorageError, StorageFull

NO_SPACE = frozenset({errno.ENOSPC, errno.EDQUOT})
NO_DESCRIPTOR = frozenset({errno.EMFILE, errno.ENFILE})
NOT_SUPPORTED = frozenset({errno.EINVAL, errno.ENOSYS, errno.ENOTSUP})
NO_SUCH_PATH = frozenset({errno.ENOENT, errno.ENOTDIR, errno.ELOOP})
NOT_WRITABLE = frozenset({errno.EACCES, errno.EPERM, errno.EROFS})
_O_DIRECT: int = getattr(os, "O_DIRECT", 0)


class UnsupportedFileSystem(OSError):
    """The file system lacks an operation that durability or mutual exclusion depends on."""


def sync_to_disk(fd: int) -> None:
    """Make a file or directory durable. On macOS, `fsync` alone does not flush the drive's cache."""
    if hasattr(fcntl, "F_FULLFSYNC"):
        try:
            fcntl.fcntl(fd, fcntl.F_FULLFSYNC)
            return
        except OSError as error:
            if error.errno != errno.ENOTSUP:  # If F_FULLFSYNC is unsupported, use fsync.
                raise
    os.fsync(fd)


def lock_file(path: Path, flags: int, operation: int) -> int:
    """Open a file with `flags`, take an exclusive or shared `flock` without waiting, and return the descriptor.

    Raises:
        BlockingIOError: Another process holds the lock.
        UnsupportedFileSystem: The file system has no locks.
    """
    fd = os.open(path, flags | os.O_CLOEXEC, 0o600)
    try:
        fcntl.flock(fd, operation | fcntl.LOCK_NB)
    except OSError as error:
        os.close(fd)
        if error.errno in NOT_SUPPORTED | {errno.ENOLCK}:
            problem = f"the file system does not support flock ({error.strerror}), so two processes could use the data"
            raise UnsupportedFileSystem(error.errno, problem, path) from error
        raise
    return fd


def is_shortage(error: BaseException | None) -> TypeGuard[OSError]:
    """Return whether the error is a lack of disk space or file descriptors, which is safe to retry later."""
    return isinstance(error, OSError) and error.errno in NO_SPACE | NO_DESCRIPTOR


DiskWrite = tuple[int, int, bytes]
"""A write for the disk thread: (file descriptor, offset, data)."""


class FileStatus(NamedTuple):
    """What the file system records about a file."""

    identity: tuple[int, int]
    """The device and inode numbers. They are stable at least while the file is open."""
    size: int
    modified_ns: int


class Files(Protocol):
    """The file system operations that storage needs. Descriptors are plain integers, for use by the disk thread."""

    def lock(self, path: Path) -> int:
        """Create and lock a file. Raise BlockingIOError if another process holds the lock."""

    def make_directory(self, path: Path) -> None:
        """Create a directory and its parents durably, unless it exists."""

    def names(self, directory: Path) -> list[str]: ...
    def create(self, path: Path) -> int:
        """Open a file for reading and writing, creating or truncating it."""

    def open(self, path: Path) -> int:
        """Open an existing file for reading and writing. Raise FileNotFoundError if it does not exist."""

    def open_direct(self, path: Path) -> int:
        """Open an existing file for direct I/O, which bypasses the page cache. Writes must be whole sectors."""

    def direct_sector_bytes(self, path: Path) -> int:
        """Return the sector size for direct I/O on a file that has data, or 0 if direct I/O is unavailable."""

    def drop_cache(self, fd: int) -> None:
        """Advise the kernel to forget the file's cached pages, except those that it has yet to write."""

    def free_bytes(self, directory: Path) -> int: ...
    def close(self, fd: int) -> None: ...
    def size(self, fd: int) -> int: ...
    def status(self, file: int | Path) -> FileStatus:
        """Return the status of an open file, or of the file to which a path leads through any links."""

    def read(self, fd: int, length: int, offset: int) -> bytes:
        """Read `length` bytes at `offset`. The result is shorter only at the end of the file."""

    def write(self, fd: int, data: bytes, offset: int) -> None: ...
    def preallocate(self, fd: int, length: int) -> None:
        """Reserve disk space for `length` bytes, if the file system can."""

    def sync(self, fd: int) -> None: ...
    def sync_directory(self, directory: Path) -> None: ...
    def rename(self, old: Path, new: Path) -> None: ...
    def remove(self, path: Path) -> None: ...
    def remove_directory(self, path: Path) -> None:
        """Remove an empty directory."""

    def pause(self, seconds: float) -> None:
        """Leave the disk to other threads for a while."""


class RealFiles:
    """The `Files` implementation that calls the operating system."""

    def lock(self, path: Path) -> int:
        return lock_file(path, os.O_RDWR | os.O_CREAT, fcntl.LOCK_EX)

    def make_directory(self, path: Path) -> None:
        if path.is_dir():
            return
        self.make_directory(path.parent)
        path.mkdir(mode=0o700, exist_ok=True)
        self.sync_directory(path.parent)

    def names(self, directory: Path) -> list[str]:
        return sorted(path.name for path in directory.iterdir())

    def create(self, path: Path) -> int:
        return os.open(path, os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)

    def open(self, path: Path) -> int:
        return os.open(path, os.O_RDWR | os.O_CLOEXEC)

    def open_direct(self, path: Path) -> int:
        return os.open(path, os.O_RDWR | os.O_CLOEXEC | _O_DIRECT)

    def direct_sector_bytes(self, path: Path) -> int:
        for size in (SECTOR_BYTES, SECTOR_BYTES_MAX) if _O_DIRECT else ():
            try:
                with opened(self, self.open_direct(path)) as fd, mmap.mmap(-1, size) as buffer:
                    alignment = direct_alignment(fd)
                    if alignment is None or 0 < alignment <= size:
                        os.preadv(fd, [buffer], 0)  # Before Linux 6.1, only a trial can tell.
                        return SECTOR_BYTES_MAX if _physical_sector_bytes(fd) > size else size
            except OSError as error:
                if error.errno not in NOT_SUPPORTED:
                    raise
        return 0

    def drop_cache(self, fd: int) -> None:
        if hasattr(os, "posix_fadvise"):
            with suppress(OSError):
                os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)

    def free_bytes(self, directory: Path) -> int:
        return shutil.disk_usage(directory).free

    def close(self, fd: int) -> None:
        os.close(fd)

    def size(self, fd: int) -> int:
        return os.fstat(fd).st_size

    def status(self, file: int | Path) -> FileStatus:
        found = os.fstat(file) if isinstance(file, int) else file.stat()
        return FileStatus((found.st_dev, found.st_ino), found.st_size, found.st_mtime_ns)

    def read(self, fd: int, length: int, offset: int) -> bytes:
        if _is_direct(fd):
            start = offset % SECTOR_BYTES_MAX
            end = start + length
            with mmap.mmap(-1, end + -end % SECTOR_BYTES_MAX, mmap.MAP_PRIVATE) as buffer:
                return buffer[start : min(end, os.preadv(fd, [buffer], offset - start))]
        data = os.pread(fd, length, offset)
        if len(data) == length or not data:
            return data
        # Read the remainder, because one pread returns at most 2 GiB and may return less than requested.
        return data + self.read(fd, length - len(data), offset + len(data))

    def write(self, fd: int, data: bytes, offset: int) -> None:
        rest = memoryview(data)
        if data and _is_direct(fd):  # Direct I/O needs an aligned address, which a mapping has.
            rest = memoryview(mmap.mmap(-1, len(data), mmap.MAP_PRIVATE))
            rest[:] = data
        while rest:
            written = os.pwrite(fd, rest, offset)
            rest = rest[written:]
            offset += written

    def preallocate(self, fd: int, length: int) -> None:
        if hasattr(os, "posix_fallocate"):
            try:
                os.posix_fallocate(fd, 0, length)
            except OSError as error:
                if error.errno not in NOT_SUPPORTED:
                    raise

    def sync(self, fd: int) -> None:
        sync_to_disk(fd)

    def sync_directory(self, directory: Path) -> None:
        fd = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            sync_to_disk(fd)
        except OSError as error:
            if error.errno in NOT_SUPPORTED:
                problem = (
                    f"the file system does not support fsync of a directory ({error.strerror}), so a power "
                    "failure could lose new files"
                )
                raise UnsupportedFileSystem(error.errno, problem, directory) from error
            raise
        finally:
            os.close(fd)

    def rename(self, old: Path, new: Path) -> None:
        old.rename(new)

    def remove(self, path: Path) -> None:
        path.unlink()

    def remove_directory(self, path: Path) -> None:
        path.rmdir()

    def pause(self, seconds: float) -> None:
        time.sleep(seconds)


def _is_direct(fd: int) -> bool:
    return bool(fcntl.fcntl(fd, fcntl.F_GETFL) & _O_DIRECT)


def _physical_sector_bytes(fd: int) -> int:
    """Return the sector size of a file's medium, or 0. A drive emulates a smaller sector by rewriting its neighbors."""
    device = os.fstat(fd).st_dev
    directory = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}")
    for queue in ("queue", "../queue"):  # of a disk, and of a partition
        with suppress(FileNotFoundError, PermissionError):
            return int((directory / queue / "physical_block_size").read_text())
    return 0


@contextmanager
def skip_if_unusable() -> Iterator[None]:
    """Leave the `with` block if a path leads to no file that a restart could open. Other errors are raised."""
    try:
        yield
    except OSError as error:
        if error.errno not in NO_SUCH_PATH | NOT_WRITABLE:
            raise


@contextmanager
def opened(files: Files, fd: int) -> Iterator[int]:
    """Yield the file descriptor `fd`, and close it when the `with` block exits."""
    try:
        yield fd
    finally:
        files.close(fd)


def read_whole(files: Files, path: Path) -> bytes:
    with opened(files, files.open(path)) as fd:
        return files.read(fd, files.size(fd), 0)


def replace_file(files: Files, path: Path, data: bytes) -> None:
    """Replace the contents of `path` atomically and durably."""
    temporary = path.with_name(path.name + ".tmp")
    with opened(files, files.create(temporary)) as fd:
        files.write(fd, data, 0)
        files.sync(fd)
    files.rename(temporary, path)
    files.sync_directory(path.parent)


@contextmanager
def translate_os_errors(path: Path, action: str) -> Iterator[None]:
    """Convert an OSError into StorageFull or StorageError, with a message that names the failed `action`."""
    try:
        yield
    except OSError as error:
        text = f"{action} failed: {error.strerror or error}"
        if isinstance(error, UnsupportedFileSystem):
            hint = "Use a local file system, such as ext4 or XFS, on a local disk or a block volume"
            raise StorageError(path, text, hint) from error
        if error.errno in NO_SPACE:
            raise StorageFull(path, text, "Free some disk space") from error
        if error.errno in NO_DESCRIPTOR:
            raise StorageFull(path, text, "Raise the open file limit (ulimit -n)") from error
        raise StorageError(
            path, text, "Check the directory's owner and permissions, and the health of the disk"
        ) from error
