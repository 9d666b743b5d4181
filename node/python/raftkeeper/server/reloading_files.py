"""Values loaded from files that may be replaced at run time, such as certificates and keys.

Each access stats the files and reloads all of them if one has changed. If loading fails, for
example halfway through a rotation, the error is logged once and the previous value stays in use.
"""

import ssl
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Generic, TypeVar

from raftkeeper.server.logs import get_logger

log = get_logger(__name__)

T = TypeVar("T")

Fingerprint = tuple[tuple[int, int, int], ...]

UNUSABLE = (OSError, ValueError, ssl.SSLError)
"""The exceptions that indicate an unreadable or invalid file."""


class ReloadingFiles(Generic[T]):
    """A value that is reloaded whenever its source files change. `name` identifies the setting in logs."""

    def __init__(self, paths: Sequence[Path], load: Callable[[], T], name: str) -> None:
        """Load the initial value. If a file is unreadable or invalid, raise one of the `UNUSABLE` exceptions."""
        self._paths = tuple(paths)
        self._load = load
        self._name = name
        self._failed: Fingerprint | None = None
        self._fingerprint = self._stat()
        self._value = load()
        self.reloads = 0

    def newest(self) -> T:
        """Return the current value, reloading it first if a file has changed."""
        fingerprint: Fingerprint = ()  # stays empty if a file is missing
        try:
            fingerprint = self._stat()
            if fingerprint in {self._fingerprint, self._failed}:
                return self._value
            self._value = self._load()
        except UNUSABLE as error:
            if fingerprint != self._failed:
                self._failed = fingerprint
                log.error(
                    "files.reload_failed",
                    setting=self._name,
                    reason=describe_unusable(error, self._paths),
                    effect="the previously loaded files stay in use",
                )
            return self._value
        self._fingerprint, self._failed = fingerprint, None
        self.reloads += 1
        log.info("files.reloaded", setting=self._name, file=str(self._paths[0]))
        return self._value

    def _stat(self) -> Fingerprint:
        """Return the inode, mtime and size of each file, following symlinks."""
        stats = [path.stat() for path in self._paths]
        return tuple((stat.st_ino, stat.st_mtime_ns, stat.st_size) for stat in stats)


def describe_unusable(error: Exception, paths: Sequence[Path]) -> str:
    """Return a user-facing message for an error that occurred while loading the files."""
    if isinstance(error, ssl.SSLError):
        files = ", ".join(map(str, paths))
        return f"{files} do not match or are not valid PEM files: {error}"
    if isinstance(error, OSError):
        return f"cannot read {error.filename}: {error.strerror}"
    return str(error)
