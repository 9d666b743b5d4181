"""The errors of the ZooKeeper clients."""

from raftkeeper.protocol import wire


class ClientError(Exception):
    """An operation failed. The message is meant for the user, and `hint` suggests a fix."""

    def __init__(self, message: str, hint: str = "") -> None:
        super().__init__(message)
        self.hint = hint


class ZnodeError(ClientError):
    """The server rejected a request with a ZooKeeper error code."""

    def __init__(self, error: int, path: str = "", message: str = "") -> None:
        super().__init__(message or f"{path}: {wire.describe_error(error)}")
        self.error = error
        self.path = path


class ListError(ZnodeError):
    """The server rejected a request for the children of a znode."""

    def __init__(self, error: int, path: str) -> None:
        super().__init__(error, path, f"{path}: {wire.describe_list_error(error)}")
        self.is_too_large = error == wire.BAD_ARGUMENTS


class ConnectionLost(ClientError):
    """The connection closed while requests were in flight. They may or may not have been applied."""

    def __init__(
        self, message: str = "the server rejected the session or closed the connection"
    ) -> None:
        super().__init__(message)
