"""Tells whether a path still leads to the file that a running member knows.

A name proves little. Another process can empty the file, or put a copy in its place, as it does when it moves the
directory to another disk. The member then writes to a file that a restart will not read.

    The member             The path must lead to
    --------------------   -------------------------------------------------------------------------------------
    may still write        the same file, with the same size
    has finished writing   the same file or one with the same modification time, and in both cases the same size

The second rule accepts a complete copy. It is also needed on FUSE, which may renumber a file that nobody has open.
"""

from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from raftkeeper.storage.files import Files, FileStatus, opened, skip_if_unusable
from raftkeeper.storage.layout import SECTOR_BYTES


@dataclass(slots=True)
class KnownFile:
    """A file whose size never changes."""

    path: Path
    identity: tuple[int, int]
    size: int
    final_modified_ns: int | None = None
    """The file's modification time after the member's last write, or None if it may write again."""
    was_resized: bool = False
    """Whether the file itself was seen with another size. Later writes can restore the size, but not the contents."""

    @classmethod
    def of(cls, path: Path, status: FileStatus, *, is_final: bool = False) -> KnownFile:
        return cls(path, status.identity, status.size, status.modified_ns if is_final else None)

    def finish(self, files: Files, fd: int) -> None:
        """Record that the member has finished writing. If that fails, the stricter rule stays in force."""
        with suppress(OSError):
            self.final_modified_ns = files.status(fd).modified_ns

    def is_in_place(self, files: Files) -> bool:
        """Return whether a restart would find the file's contents at its path. Any thread may call this.

        Raises:
            OSError: The disk has failed to answer.
        """
        with skip_if_unusable():
            return self._matches(files.status(self.path))
        return False

    def is_intact(self, files: Files) -> bool:
        """Return whether the file is in place, and is not seen to begin with zeros. Any thread may call this.

        A file keeps its identity and size if it is zeroed, and regains its size if it is emptied and then written to.

        Raises:
            OSError: The disk has failed to answer.
        """
        if not self.is_in_place(files):
            return False
        with skip_if_unusable(), opened(files, files.open(self.path)) as fd:
            return any(files.read(fd, SECTOR_BYTES, 0))
        return True  # A file that cannot be opened shows nothing.

    def _matches(self, found: FileStatus) -> bool:
        is_original = found.identity == self.identity
        if is_original and found.size != self.size:
            self.was_resized = True
        is_complete_copy = found.modified_ns == self.final_modified_ns
        has_size = found.size == self.size and not self.was_resized
        return (is_original or is_complete_copy) and has_size
