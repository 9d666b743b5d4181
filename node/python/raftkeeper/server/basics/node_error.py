"""Fatal node errors and process exit codes."""

from typing import Final

EXIT_OK: Final = 0
EXIT_FAILED: Final = 1
"""The node could not start or had to stop."""
EXIT_USAGE: Final = 2
"""The command line or the configuration is invalid."""


class NodeError(Exception):
    """The node cannot start or continue. The message is one line and suggests a fix."""


class CorruptData(NodeError):
    """The data directory is corrupt, and restarting will not help."""


class InsufficientResources(Exception):
    """A command lacks the memory or the disk space for a tree. The message and the hint are written for the user."""

    def __init__(self, message: str, *, hint: str) -> None:
        super().__init__(message)
        self.hint = hint


class WrongUser(Exception):
    """A directory belongs to another user. `hint` has the command to run instead."""

    def __init__(self, message: str, *, hint: str) -> None:
        super().__init__(message)
        self.hint = hint
