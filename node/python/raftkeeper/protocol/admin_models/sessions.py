"""Models of sessions, their load and throttles. Session IDs and zxids are hexadecimal strings."""

from dataclasses import dataclass
from typing import Annotated, Literal

from annotated_types import Interval

from raftkeeper.protocol.admin_models.fields import (
    DURATION_MS_MAX,
    TIMEOUT_MS,
    Limit,
    SessionId,
    SessionIds,
    TimeoutMs,
)
from raftkeeper.protocol.admin_models.tree import Watch


@dataclass(frozen=True, kw_only=True)
class SessionsQuery:
    """A selection of sessions."""

    order: Literal["id", "requests", "bytes", "watches", "ephemerals"] = "id"
    """The sort order.

    `id` lists all sessions of the ensemble, one page at a time. The other orders list only the sessions
    connected to this member, highest value first. `requests` and `bytes` compare recent rates.
    """
    cursor: SessionId | None = None
    """The `cursor` from the previous response, to get the next page. Valid only if `order` is `id`."""
    ids: SessionIds | None = None
    """Comma-separated IDs of the sessions to return. Unknown IDs are skipped, and all other parameters are ignored."""
    address: str | None = None
    """Return only sessions from this IP address."""
    local: bool = False
    """Return only sessions that are connected to this member."""
    limit: Limit = 100


@dataclass(frozen=True, kw_only=True)
class SessionQuery:
    """A session to describe."""

    id: SessionId
    limit: Limit = 100
    """Maximum number of entries in each of the two lists: ephemeral znodes and watches."""


@dataclass(frozen=True, kw_only=True)
class EndedSessionsQuery:
    """A selection of ended sessions."""

    id: SessionId | None = None
    """Return only the session with this ID."""
    terminated: bool = False
    """Return only sessions that expired or that an administrator closed. Ignored if `id` is given."""
    limit: Limit = 100


@dataclass(frozen=True, kw_only=True)
class CloseSession:
    """A session to close."""

    id: SessionId
    timeout_ms: TimeoutMs = TIMEOUT_MS
    """How long to wait for the ensemble to commit the change."""


@dataclass(frozen=True, kw_only=True)
class ActivityQuery:
    """A request for a member's hot paths or slow requests."""

    limit: Limit = 20
    """Maximum number of rows in each list."""


@dataclass(frozen=True, kw_only=True)
class ThrottleTarget:
    """A client whose request rate is limited."""

    target: str
    """The throttled client: a hexadecimal session ID such as 0x1a2b, or an IP address."""


@dataclass(frozen=True, kw_only=True)
class SetThrottle(ThrottleTarget):
    """A limit on a client's request rate. It replaces the client's previous limit."""

    requests_per_second: Annotated[int, Interval(ge=1, le=1_000_000)]
    duration_ms: Annotated[int, Interval(ge=1, le=DURATION_MS_MAX)] = 600_000
    """How long the rate limit lasts, in milliseconds."""


@dataclass(frozen=True, kw_only=True)
class Identity:
    """An authenticated identity. A digest ID is reduced to its user name."""

    scheme: str
    id: str


@dataclass(frozen=True, kw_only=True)
class Connection:
    """A session's connection to the responding member. Totals start when the connection is established."""

    port: int
    identities: tuple[Identity, ...]
    established_ms: int
    """The Unix time at which the client connected."""
    idle_ms: int
    requests: int
    writes: int
    received_bytes: int
    sent_bytes: int
    requests_per_second: float
    """The request rate over the last 5 to 10 seconds."""
    bytes_per_second: float
    queued: int
    """The number of requests in progress."""
    watches: int
    """The number of watched paths."""
    throttle: int | None
    """The lowest rate limit that applies to the connection, in requests per second. Null if none applies."""


@dataclass(frozen=True, kw_only=True)
class Session:
    """A session of the ensemble."""

    id: str
    timeout_ms: int
    ephemerals: int
    address: str | None
    """The client's latest IP address. Null if the responding member knows the session only from a snapshot."""
    member_id: int | None
    """The member that the client last connected to, if known."""
    connection: Connection | None
    """The client's connection. Null unless the client is connected to the responding member."""


@dataclass(frozen=True, kw_only=True)
class Sessions:
    """A page of sessions. With a filter, more pages can follow one that has fewer than `limit` rows."""

    sessions: tuple[Session, ...]
    total: int
    """The number of sessions in the ensemble, regardless of the filters."""
    cursor: str | None
    """The `cursor` parameter for the next page. Null on the last page."""


@dataclass(frozen=True, kw_only=True)
class Disconnect:
    """A connection to the responding member that closed while its session was alive."""

    session: str
    address: str
    time_ms: int
    reason: str


@dataclass(frozen=True, kw_only=True)
class SessionDetail:
    """A session with its ephemeral znodes, and its watches and disconnects on the responding member."""

    session: Session
    ephemeral_paths: tuple[str, ...]
    watches: tuple[Watch, ...]
    disconnects: tuple[Disconnect, ...]


@dataclass(frozen=True, kw_only=True)
class EndedSession:
    """A session that was closed or has expired."""

    id: str
    cause: Literal["closed", "expired", "closed_by_admin"]
    time_ms: int
    """The Unix time of the log entry that ended the session. It is the same on all members."""
    zxid: str
    timeout_ms: int | None
    address: str | None
    member_id: int | None
    ephemerals: int
    """The number of ephemeral znodes that were deleted."""
    idle_ms: int | None
    """How long the client had been silent.

    Known only to the member that served the session and to the leader that expired it.
    """
    disconnect_reason: str | None
    """Why the last connection closed before the session ended. Known only to the member that served it."""


@dataclass(frozen=True, kw_only=True)
class EndedSessions:
    """Recently ended sessions of the ensemble, and recent disconnects from the responding member, newest first."""

    sessions: tuple[EndedSession, ...]
    disconnects: tuple[Disconnect, ...]


@dataclass(frozen=True, kw_only=True)
class ClosedSession:
    """A session that an administrator closed, as it was just before it was closed."""

    session: Session


@dataclass(frozen=True, kw_only=True)
class HotPath:
    """The estimated reads, writes and bytes of one path during the last `window_ms`."""

    path: str
    reads: int
    writes: int
    bytes: int
    session: str
    """The ID of the session that sent the most sampled requests for the path."""


@dataclass(frozen=True, kw_only=True)
class HotSource:
    """The estimated reads, writes and bytes of one address, identity or operation during the last `window_ms`."""

    name: str
    reads: int
    writes: int
    bytes: int


@dataclass(frozen=True, kw_only=True)
class HotPaths:
    """The load of the responding member's clients, estimated from a sample. Each operation of a multi counts."""

    window_ms: int
    """The length of the period that the totals cover."""
    paths: tuple[HotPath, ...]
    parents: tuple[HotPath, ...]
    """Requests grouped by the parent of their path, which reveals load that is spread over many children."""
    addresses: tuple[HotSource, ...]
    """The load by client IP address, including sessions that have ended."""
    identities: tuple[HotSource, ...]
    """The load by `scheme:id`, or `anonymous`. A client with several identities counts toward each."""
    operations: tuple[HotSource, ...]
    """The load by ZooKeeper's name of the operation. `connect` counts handshakes."""


@dataclass(frozen=True, kw_only=True)
class SlowRequest:
    """A request that took longer than the `log.slow_request_ms` setting."""

    time_ms: int
    operation: str
    """ZooKeeper's name of the operation, such as `setData`."""
    path: str
    """The request's znode path. Empty for an operation without a path."""
    session: str
    address: str
    latency_ms: float
    request_bytes: int


@dataclass(frozen=True, kw_only=True)
class SlowRequests:
    """The latest slow requests of the responding member's clients, newest first."""

    threshold_ms: int
    """The value of the `log.slow_request_ms` setting."""
    total: int
    """The number of slow requests since startup, including those that are no longer listed."""
    requests: tuple[SlowRequest, ...]


@dataclass(frozen=True, kw_only=True)
class Throttle:
    """A limit on the request rate of a session or an IP address."""

    target: str
    requests_per_second: int
    remaining_ms: int


@dataclass(frozen=True, kw_only=True)
class Throttles:
    """The rate limits in effect on the responding member."""

    changed: bool
    """Whether this request added, replaced or removed a rate limit."""
    throttles: tuple[Throttle, ...]
