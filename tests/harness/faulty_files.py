"""An in-memory fake of `RealFiles` that injects disk faults.

A simulated crash may lose unsynced writes, keep them, or tear them at sector boundaries. Each unsynced directory
change is lost or kept independently. Tests can inject a crash or an I/O error at any file operation, and can limit
the disk's capacity. The caller supplies all randomness, so runs are deterministic.
"""

import errno
import os
import random
from collections.abc import Callable, Iterator
from concurrent.futures import Executor, Future
from dataclasses import dataclass, field
from enum import Enum
from itertools import count, takewhile
from pathlib import Path
from typing import Any, NamedTuple

from raftkeeper.storage.files import DiskWrite, FileStatus
from raftkeeper.storage.layout import SECTOR_BYTES
from raftkeeper.storage.write_depth import Fsync

UNBOUNDED_BYTES = 1 << 40
"""The capacity of a disk that never fills up."""


_numbers = count(1)
"""The source of inode numbers and modification times. Only their equality matters."""


class Crashed(Exception):
    """A simulated machine crash. It is raised from a file operation to stop the node's code at that point."""


class Survival(Enum):
    """Which unsynced data survives a crash."""

    LOST = "nothing"
    KEPT = "everything, and it becomes durable"
    TORN = "a random subset of sectors and directory changes"
    KILLED = "everything, but it stays unsynced: only the process died"


@dataclass(slots=True)
class _Inode:
    """A file's durable contents, visible contents and unsynced writes."""

    durable: bytearray = field(default_factory=bytearray)
    seen: bytearray = field(default_factory=bytearray)
    unsynced: list[tuple[int, bytes]] = field(default_factory=list)
    number: int = field(default_factory=_numbers.__next__)
    modified_ns: int = field(default_factory=_numbers.__next__)

    def settle(self) -> None:
        """Make the unsynced writes durable. Those that a failed fsync has dropped remain only visible."""
        for offset, data in self.unsynced:
            _put(self.durable, offset, data)
        self.unsynced.clear()

    def tear(self, rng: random.Random, sector_bytes: int) -> None:
        """Make a random subset of the unsynced sectors durable."""
        for offset, data in self.unsynced:
            at = 0
            while at < len(data):
                end = min(
                    len(data), (offset + at) // sector_bytes * sector_bytes + sector_bytes - offset
                )
                if rng.random() < 0.5:
                    _put(self.durable, offset + at, data[at:end])
                at = end


@dataclass(slots=True)
class _Directory:
    """A directory's durable entries, visible entries and unsynced changes, oldest first.

    A change maps names to inodes, or to None for a removal.
    """

    durable: dict[str, _Inode] = field(default_factory=dict)
    seen: dict[str, _Inode] = field(default_factory=dict)
    unsynced: list[dict[str, _Inode | None]] = field(default_factory=list)

    def change(self, names: dict[str, _Inode | None]) -> None:
        self.unsynced.append(names)
        _rename(self.seen, names)

    def torn(self, rng: random.Random) -> dict[str, _Inode]:
        """Return the entries after a random subset of the unsynced changes has reached the disk."""
        names = dict(self.durable)
        for change in self.unsynced:
            if rng.random() < 0.5:
                _rename(names, change)
        return names

    def settle(self) -> None:
        self.durable = dict(self.seen)
        self.unsynced.clear()


def _rename(names: dict[str, _Inode], change: dict[str, _Inode | None]) -> None:
    for name, inode in change.items():
        if inode is None:
            names.pop(name, None)
        else:
            names[name] = inode


def _put(target: bytearray, offset: int, data: bytes) -> None:
    if len(target) < offset + len(data):
        target.extend(bytes(offset + len(data) - len(target)))
    target[offset : offset + len(data)] = data


class FaultyFiles:
    """An in-memory implementation of `raftkeeper.storage.files.Files` that can inject crashes and I/O errors."""

    def __init__(
        self, *, capacity_bytes: int = UNBOUNDED_BYTES, sector_bytes: int = SECTOR_BYTES
    ) -> None:
        self.sector_bytes = sector_bytes
        """The alignment that direct I/O requires, or 0 if direct I/O is unavailable."""
        self.drops_cache = False
        """Whether `drop_cache`, which is only advice, has an effect."""
        self.capacity_bytes = capacity_bytes
        self.steps = 0
        """The number of mutating file operations and fsyncs so far.

        Injected faults are scheduled against this count.
        """
        self.crash_at: int | None = None
        self.fail_at: dict[int, int] = {}
        """The errors to inject. Maps the number of a file operation (see `steps`) to the errno that it fails with."""
        self.on_step: Callable[[str], None] = lambda _: None
        self.crashed = False
        self._directories: dict[Path, _Directory] = {}
        self._open: dict[int, _Inode] = {}
        self._direct: set[int] = set()
        self._locked: dict[int, Path] = {}
        self._moves: list[tuple[Path, Path, _Inode]] = []
        self._next_fd = 1000
        self._unreported: dict[int, OSError] = {}
        """The writeback error that each descriptor has yet to report."""

    # Implementation of the `Files` protocol

    def pause(self, seconds: float) -> None:
        """Return at once, because this disk takes no time."""

    def lock(self, path: Path) -> int:
        if path in self._locked.values():
            raise BlockingIOError(errno.EWOULDBLOCK, "locked")
        fd = self._descriptor(_Inode())
        self._locked[fd] = path
        return fd

    def make_directory(self, path: Path) -> None:
        for directory in (*path.parents, path):
            self._directories.setdefault(directory, _Directory())

    def names(self, directory: Path) -> list[str]:
        if directory not in self._directories:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), str(directory))
        return sorted(self._directories[directory].seen)

    def create(self, path: Path) -> int:
        self._step(f"create {path.name}")
        inode = _Inode()
        directory = self._directories[path.parent]
        directory.change({path.name: inode})
        return self._descriptor(inode)

    def open(self, path: Path) -> int:
        return self._descriptor(self._find(path))

    def open_direct(self, path: Path) -> int:
        """Open a file for aligned writes. They remain as unsafe as buffered ones, because a drive has a cache too."""
        if not self.sector_bytes:
            raise OSError(errno.EINVAL, os.strerror(errno.EINVAL), str(path))
        self._direct.add(fd := self.open(path))
        return fd

    def direct_sector_bytes(self, path: Path) -> int:
        return self.sector_bytes

    def drop_cache(self, fd: int) -> None:
        if self.drops_cache:
            inode = self._open[fd]
            inode.seen = inode.durable.ljust(len(inode.seen), b"\0")
            for offset, data in inode.unsynced:
                _put(inode.seen, offset, data)

    def free_bytes(self, directory: Path) -> int:
        return self.capacity_bytes - self.used_bytes

    def close(self, fd: int) -> None:
        self._direct.discard(fd)
        del self._open[fd]
        self._locked.pop(fd, None)

    def size(self, fd: int) -> int:
        return len(self._open[fd].seen)

    def status(self, file: int | Path) -> FileStatus:
        inode = self._open[file] if isinstance(file, int) else self._find(file)
        return FileStatus((0, inode.number), len(inode.seen), inode.modified_ns)

    def read(self, fd: int, length: int, offset: int) -> bytes:
        return bytes(self._open[fd].seen[offset : offset + length])

    def write(self, fd: int, data: bytes, offset: int) -> None:
        self._step("write")
        if fd in self._direct and (offset % self.sector_bytes or len(data) % self.sector_bytes):
            raise OSError(errno.EINVAL, os.strerror(errno.EINVAL))
        inode = self._open[fd]
        self._claim(offset + len(data) - len(inode.seen))
        _put(inode.seen, offset, data)
        inode.unsynced.append((offset, bytes(data)))
        inode.modified_ns = next(_numbers)

    def preallocate(self, fd: int, length: int) -> None:
        self._step("preallocate")
        inode = self._open[fd]
        missing = length - len(inode.seen)
        self._claim(missing)
        if missing > 0:
            offset = len(inode.seen)
            _put(inode.seen, offset, bytes(missing))
            inode.unsynced.append((offset, bytes(missing)))

    def sync(self, fd: int) -> None:
        inode = self._open[fd]
        try:
            self._step("sync")
        except OSError as error:
            # As on Linux, a failed fsync marks the pages clean: they stay readable but never reach
            # the disk. Every other open file description reports the error once.
            inode.unsynced.clear()
            for other, opened in self._open.items():
                if opened is inode and other != fd:
                    self._unreported[other] = error
            raise
        inode.settle()
        if fd in self._unreported:
            raise self._unreported.pop(fd)

    def sync_directory(self, directory: Path) -> None:
        self._step(f"sync directory {directory.name}")
        self._directories[directory].settle()

    def rename(self, old: Path, new: Path) -> None:
        self._step(f"rename {old.name}")
        directory = self._directories[old.parent]
        if new.parent == old.parent:
            directory.change({old.name: None, new.name: directory.seen[old.name]})
            return
        inode = directory.seen[old.name]
        self._moves.append((old, new, inode))
        self._directories[new.parent].change({new.name: inode})
        directory.change({old.name: None})

    def remove(self, path: Path) -> None:
        self._step(f"remove {path.name}")
        directory = self._directories[path.parent]
        if path.name not in directory.seen:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), str(path))
        directory.change({path.name: None})

    def remove_directory(self, path: Path) -> None:
        if self._directories[path].seen:
            raise OSError(errno.ENOTEMPTY, os.strerror(errno.ENOTEMPTY), str(path))
        del self._directories[path]

    # Methods that tests use to inspect the disk and inject faults

    @property
    def used_bytes(self) -> int:
        inodes = {id(inode): inode for _, inode in self._inodes()}
        return sum(len(inode.seen) for inode in inodes.values())

    @property
    def open_count(self) -> int:
        """The number of open descriptors."""
        return len(self._open)

    def after_crash(self, survival: Survival, rng: random.Random) -> FaultyFiles:
        """Simulate a crash, and return the file system that a restarted node would see.

        Do not use this instance afterwards.
        """
        after = FaultyFiles(capacity_bytes=self.capacity_bytes, sector_bytes=self.sector_bytes)
        if survival is Survival.KILLED:
            after._directories, after._moves = self._directories, self._moves
            return after
        for path, directory in self._directories.items():
            if survival is Survival.LOST:
                names = directory.durable
            elif survival is Survival.KEPT:
                names = directory.seen
            else:
                names = directory.torn(rng)
            after._directories[path] = _Directory(dict(names), dict(names))
        for old, new, inode in self._moves:
            # A rename across directories is atomic, so a crash cannot lose the file. If the new name did not
            # survive the crash, restore the old name.
            if after._directories[new.parent].seen.get(new.name) is not inode:
                directory = after._directories[old.parent]
                for names in (directory.durable, directory.seen):
                    names.setdefault(old.name, inode)
        for inode in {id(inode): inode for _, inode in after._inodes()}.values():
            if survival is Survival.KEPT:
                inode.settle()
            elif survival is Survival.TORN:
                inode.tear(rng, self.sector_bytes or SECTOR_BYTES)
            inode.seen = bytearray(inode.durable)
            inode.unsynced.clear()
        return after

    def copy(self) -> FaultyFiles:
        """Return an independent copy in which all visible data is durable."""
        after = FaultyFiles(capacity_bytes=self.capacity_bytes, sector_bytes=self.sector_bytes)
        for path, directory in self._directories.items():
            names = {
                name: _Inode(bytearray(inode.seen), bytearray(inode.seen))
                for name, inode in directory.seen.items()
            }
            after._directories[path] = _Directory(dict(names), dict(names))
        return after

    def paths(self) -> list[Path]:
        return sorted(path for path, _ in self._inodes())

    def unsynced_paths(self) -> list[Path]:
        """Return the files and directories with changes that a power failure could undo."""
        files = [path for path, inode in self._inodes() if inode.unsynced]
        return sorted(files + [path for path, one in self._directories.items() if one.unsynced])

    def durable_content(self, path: Path) -> bytes:
        """Return the bytes of a file that have reached the disk."""
        return bytes(self._directories[path.parent].seen[path.name].durable)

    def is_durable(self, fd: int, data: bytes, offset: int) -> bool:
        """Return whether a write has reached the disk."""
        return self._open[fd].durable[offset : offset + len(data)] == data

    def rot(self, path: Path, offset: int, bit: int) -> None:
        """Flip one bit of a file, both on disk and in the page cache."""
        inode = self._directories[path.parent].seen[path.name]
        for data in {id(data): data for data in (inode.durable, inode.seen)}.values():
            if offset < len(data):
                data[offset] ^= 1 << bit

    def content(self, path: Path) -> bytearray:
        """Return a file's visible contents. Modify the result to corrupt the file."""
        return self._directories[path.parent].seen[path.name].seen

    def truncate(self, path: Path, size: int) -> None:
        """Durably cut a file, as another process would."""
        inode = self._find(path)
        inode.settle()
        del inode.durable[size:], inode.seen[size:]
        inode.modified_ns = next(_numbers)

    def replace_with_copy(self, path: Path, *, keeps_time: bool = True) -> None:
        """Durably put a copy of a file in its place, as `mv` to another disk does. Open descriptors keep the file."""
        inode, directory = self._find(path), self._directories[path.parent]
        copy = _Inode(bytearray(inode.seen), bytearray(inode.seen))
        if keeps_time:
            copy.modified_ns = inode.modified_ns
        directory.durable[path.name] = directory.seen[path.name] = copy

    def _find(self, path: Path) -> _Inode:
        directory = self._directories.get(path.parent)
        if directory is None or path.name not in directory.seen:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), str(path))
        return directory.seen[path.name]

    def _inodes(self) -> Iterator[tuple[Path, _Inode]]:
        for path, directory in self._directories.items():
            for name, inode in directory.seen.items():
                yield path / name, inode

    def _descriptor(self, inode: _Inode) -> int:
        self._next_fd += 1
        self._open[self._next_fd] = inode
        return self._next_fd

    def _claim(self, more_bytes: int) -> None:
        if more_bytes > 0 and self.used_bytes + more_bytes > self.capacity_bytes:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    def _step(self, what: str) -> None:
        self.steps += 1
        self.on_step(what)
        if self.crashed or self.steps == self.crash_at:
            self.crashed = True
            raise Crashed(f"at step {self.steps}, {what}")
        if number := self.fail_at.get(self.steps):
            raise OSError(number, os.strerror(number))


class DiskJob(NamedTuple):
    """The arguments of `DiskThread.write_sync`, and the job's number."""

    fd: int
    offset: int
    data: bytes
    note: DiskWrite | None
    overlaps: bool
    number: int


class FaultyDisk:
    """A fake `DiskThread`. It runs each job immediately or, in manual mode, only when the test says so."""

    def __init__(self, files: FaultyFiles, *, manual: bool = False) -> None:
        self.manual = manual
        self.waiting: list[DiskJob] = []
        """The jobs that are not done, in order."""
        self._files = files
        self._durable: set[int] = set()
        """The numbers of the durable jobs that are waiting for an earlier one."""
        self._issued = 0
        self._done = 0
        self._failure = ("", 0)

    def write_sync(
        self,
        fd: int,
        offset: int,
        data: bytes,
        note: DiskWrite | None = None,
        overlaps: bool = False,
    ) -> int:
        self._issued += 1
        if not self._failure[0]:
            self.waiting.append(DiskJob(fd, offset, data, note, overlaps, self._issued))
            self._on_queued()
        return self._issued

    @property
    def in_flight(self) -> list[DiskJob]:
        """The jobs that may run now, in any order."""
        jobs = [*self.waiting[:1], *takewhile(lambda job: job.overlaps, self.waiting[1:])]
        return [job for job in jobs if job.number not in self._durable]

    def run(self, count: int = 1 << 30) -> None:
        """Run up to `count` queued write jobs in order."""
        while self.waiting and count:
            count -= 1
            job = self.in_flight[0]
            self.finish(job, self.write(job) or self.sync(job))

    def write(self, job: DiskJob) -> OSError | None:
        return _attempt(self._files.write, job.fd, job.data, job.offset)

    def sync(self, job: DiskJob) -> OSError | None:
        return _attempt(self._files.sync, job.fd)

    def finish(self, job: DiskJob, error: OSError | None) -> None:
        """Record the outcome of a job, and complete the durable jobs that no longer wait for an earlier one."""
        self._durable.add(job.number)
        while error is None and self.waiting and self.waiting[0].number in self._durable:
            first = self.waiting.pop(0)
            self._durable.remove(first.number)
            self._on_durable(first)
            if first.note is not None:
                fd, offset, data = first.note
                error = _attempt(self._files.write, fd, data, offset)
            if error is None:
                self._done = first.number
        if error is not None:
            self._failure = (error.strerror or str(error), error.errno or 0)
            self.waiting.clear()

    def done(self) -> tuple[int, str, int]:
        return (self._done, *self._failure)

    def fsync_us(self) -> list[Fsync]:
        return []

    def close(self) -> None:
        self.run()

    def _on_queued(self) -> None:
        if not self.manual:
            self.run()

    def _on_durable(self, job: DiskJob) -> None:
        """Observe that `job` and all earlier jobs are durable."""


def _attempt(operation: Callable[..., None], *arguments: Any) -> OSError | None:
    try:
        operation(*arguments)
    except OSError as error:
        return error
    return None


class InlineExecutor(Executor):
    """A fake executor that runs work synchronously in `submit`.

    In manual mode, work is queued until `run` is called. A `Crashed` exception propagates to the caller.
    """

    def __init__(self, *, manual: bool = False) -> None:
        self.manual = manual
        self._waiting: list[Callable[[], None]] = []

    def submit[**P, R](self, fn: Callable[P, R], /, *args: P.args, **kwargs: P.kwargs) -> Future[R]:
        future: Future[R] = Future()

        def work() -> None:
            try:
                future.set_result(fn(*args, **kwargs))
            except OSError as error:
                future.set_exception(error)

        self._waiting.append(work)
        if not self.manual:
            self.run()
        return future

    def run(self) -> None:
        """Run all queued work."""
        while self._waiting:
            self._waiting.pop(0)()

    def shutdown(self, wait: bool = True, **_: Any) -> None:
        if wait:
            self.run()


class CountingWakeup:
    """A fake eventfd that counts notifications."""

    def __init__(self) -> None:
        self.count = 0

    def notify(self) -> None:
        self.count += 1

    def drain(self) -> None:
        self.count = 0
