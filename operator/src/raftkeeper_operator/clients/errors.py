"""Exceptions for failed API server requests. Callers never see the underlying library's exceptions."""


class KubeError(Exception):
    """A request to the API server failed. `status` is 0 if there was no response."""

    def __init__(self, status: int, reason: str, message: str) -> None:
        super().__init__(message)
        self.status = status
        self.reason = reason


class NotFound(KubeError):
    """The object does not exist (404, 410)."""


class Conflict(KubeError):
    """A precondition failed or the object already exists (409, 412)."""


class Rejected(KubeError):
    """The request is invalid or not permitted, and retrying will not help (400, 401, 403, 422)."""


class TooManyRequests(KubeError):
    """The request was throttled, or a PodDisruptionBudget blocked an eviction (429)."""


class Unreachable(KubeError):
    """The request timed out or caused a server error, so its outcome is unknown."""


def from_status(status: int, reason: str, message: str) -> KubeError:
    """Return the exception that corresponds to an HTTP status."""
    kinds: dict[int, type[KubeError]] = {
        400: Rejected,
        401: Rejected,
        403: Rejected,
        404: NotFound,
        409: Conflict,
        410: NotFound,
        412: Conflict,
        422: Rejected,
        429: TooManyRequests,
    }
    kind = kinds.get(status, Unreachable if status >= 500 else KubeError)
    return kind(status, reason, message)
