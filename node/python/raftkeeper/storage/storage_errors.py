"""Storage errors. Every message ends with a hint that tells the operator what to do."""

from pathlib import Path

from raftkeeper.storage.layout import FORMAT_VERSION


class StorageError(Exception):
    """The data directory is unusable in its current state, so the node must not start or must stop."""

    def __init__(self, path: Path, problem: str, hint: str, *, offset: int | None = None) -> None:
        where = str(path) if offset is None else f"{path} at byte {offset}"
        self.finding = f"{where}: {problem}"
        """The location and description of the problem, without the hint."""
        super().__init__(f"{self.finding}. {hint}")
        self.path = path
        self.is_corruption = hint in {CORRUPTION_HINT, TRUNCATED_LOG_HINT}
        """Whether the files are corrupt, so that a restart would fail in the same way."""
        self.offset = offset


class StorageFailed(StorageError):
    """A write or fsync failed. The state on disk is unknown, so the node must restart and recover."""


class StorageFull(StorageError):
    """Disk space or file descriptors ran out. No data was lost, and the operation can be retried."""


class SegmentMissing(StorageFull):
    """A log segment was deleted, emptied or replaced while the node ran.

    Readers retry as after a shortage. The node must not stop, because its memory may be the last copy of the data.
    """


CORRUPTION_HINT = (
    "The file was modified outside RaftKeeper, or the disk corrupted it. Run `raftkeeper "
    "data inspect` to see what is intact. If the volume or a copy of it still has the original "
    "file, restore that file. Otherwise, if the other members are healthy, keep a copy of this "
    "directory and restart the member with an empty one, so that it rejoins without data loss. "
    "A standalone node must be restored from its latest backup with `raftkeeper restore`, "
    "which loses later writes"
)

TRUNCATED_LOG_HINT = (
    "The missing writes were acknowledged to clients, and no other member has them. No files "
    "were changed. Run `raftkeeper data inspect` to see what is intact. If the volume or a copy of "
    "it still has the original log files, restore them. Otherwise run `raftkeeper data recover` to "
    "continue without the missing writes"
)
"""The hint for a truncated log on a standalone node."""


def corruption_error(path: Path, problem: str, offset: int | None = None) -> StorageError:
    """Return the error for a file that is corrupt, missing or inconsistent with the others."""
    return StorageError(path, problem, CORRUPTION_HINT, offset=offset)


def version_error(path: Path, what: str, version: int) -> StorageError:
    """Return the error for a file that has an unsupported format version."""
    problem = f"{what} has format version {version}, but this node supports {FORMAT_VERSION}"
    return StorageError(path, problem, "Start the version of RaftKeeper that wrote it")
