"""The errors of the ZooKeeper clients."""

from typing import Final, Self

from raftkeeper.protocol import wire
from raftkeeper.protocol.failures import Failure, failure_of

UNCERTAIN: Final = "the request may or may not have been applied"


class ClientError(Exception):
    """An operation failed. The message is meant for the user, and `hint` suggests a fix."""

    failure: Failure | None = None
    """The cause, for scripts. None leaves it to the exception that this one was raised from."""

    def __init__(self, message: str, hint: str = "", failure: Failure | None = None) -> None:
        super().__init__(message)
        self.hint = hint
        self.failure = failure or self.failure
        self.reason = message
        """The message without any statement about what was applied, to follow that of an `Outcome`."""

    def unanswered(self) -> Self:
        """Add to the message that a request got no response, and return the error."""
        self.args = (f"{self.reason}; {UNCERTAIN}",)
        return self


class NotConfirmed(ClientError):
    """The user has declined a plan, or confirmed another one."""

    failure = Failure.NOT_CONFIRMED


class InvalidArgument(ClientError):
    """What the user typed is invalid, whatever the state of the server."""

    failure = Failure.USAGE


class ZnodeError(ClientError):
    """The server rejected a request with a ZooKeeper error code."""

    def __init__(self, error: int, path: str = "", message: str = "") -> None:
        super().__init__(message or f"{path}: {wire.describe_error(error)}", "", failure_of(error))
        self.error = error
        self.path = path


class ListError(ZnodeError):
    """The server rejected a request for the children of a znode."""

    def __init__(self, error: int, path: str, reason: str = "") -> None:
        super().__init__(error, path, f"{path}: {reason or wire.describe_list_error(error)}")
        self.is_too_large = error == wire.BAD_ARGUMENTS
        if self.is_too_large:
            self.failure = Failure.TOO_LARGE


class ConnectionLost(ClientError):
    """The connection closed while requests were in flight. They may or may not have been applied."""

    failure = Failure.CONNECTION_LOST

    def __init__(
        self, message: str = "the server rejected the session or closed the connection"
    ) -> None:
        super().__init__(message)
