"""The causes of a command's failure, which scripts read from the `code` of an error in JSON."""

from enum import Enum
from typing import Final

from raftkeeper.protocol import wire


class Failure(Enum):
    """A cause. The name is the code, which a release freezes. The value is its row in the command reference."""

    USAGE = "An argument, an option or the configuration is invalid."
    UNREACHABLE = "No server could be reached, or the ensemble has no quorum."
    CONNECTION_LOST = (
        "The session ended, or a response did not arrive. A write may have been applied."
    )
    UNAUTHENTICATED = "The server rejected the credentials, or requires some."
    NO_AUTH = "An ACL or `auth.applications_file` denies the access."
    NO_NODE = "The znode, or its parent, does not exist."
    NODE_EXISTS = "The znode already exists."
    NOT_EMPTY = "The znode has children."
    BAD_VERSION = "The znode has another version than the expected one."
    QUOTA_EXCEEDED = "The write would exceed a quota."
    REJECTED = "The server rejected the request for another reason, such as a memory alarm."
    TOO_LARGE = "A list, a plan or a request exceeds a limit."
    NO_RESOURCES = "The command lacks the memory or the disk space."
    INVALID_FILE = "The file does not describe a subtree that can be applied."
    WOULD_EXPOSE = (
        "Applying the file would expose a value, or create a znode more open than its parent."
    )
    IO_ERROR = "A local file could not be read or written."
    OUTSIDE_HISTORY = "No member retains the history of that zxid or time."
    NOT_CONFIRMED = "The plan was declined, or needs `--yes`. Nothing was changed."
    PLAN_CHANGED = "The plan no longer matches the data. Nothing was changed."
    INCOMPLETE = "A part of the work is done, or may be."
    UNHEALTHY = "The command ran, and its check found a problem. The result is on standard output."
    INTERRUPTED = "A signal ended the command. A part of the work may be done."
    INTERNAL = "The command has a bug. A traceback precedes the object."
    FAILED = "Any other failure. A later release may give it a more specific code."


_BY_ERROR: Final = {
    wire.NO_NODE: Failure.NO_NODE,
    wire.NODE_EXISTS: Failure.NODE_EXISTS,
    wire.NOT_EMPTY: Failure.NOT_EMPTY,
    wire.BAD_VERSION: Failure.BAD_VERSION,
    wire.NO_AUTH: Failure.NO_AUTH,
    wire.AUTH_FAILED: Failure.UNAUTHENTICATED,
    wire.AUTHENTICATION_REQUIRED: Failure.UNAUTHENTICATED,
    wire.CONNECTION_LOSS: Failure.CONNECTION_LOST,
    wire.TIMED_OUT: Failure.CONNECTION_LOST,
    wire.SESSION_EXPIRED: Failure.CONNECTION_LOST,
    wire.NOT_READ_ONLY: Failure.UNREACHABLE,
    wire.QUOTA_EXCEEDED: Failure.QUOTA_EXCEEDED,
}


def failure_of(error: int) -> Failure:
    """Return the cause that an error code of ZooKeeper's protocol stands for."""
    return _BY_ERROR.get(error, Failure.REJECTED)
