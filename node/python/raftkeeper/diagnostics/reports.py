"""The reports that `Diagnostics` returns.

Their fields form the `--json` output of the commands, so never rename or remove a field.

Paths, identities and messages come from clients. Escape them before display.
"""

from dataclasses import dataclass
from typing import Literal

from raftkeeper.client.health import Health
from raftkeeper.protocol.admin_models.member import EventKind, LogLevel, Sample, Summary
from raftkeeper.protocol.admin_models.sessions import (
    EndedSession,
    Session,
    Sessions,
    SlowRequest,
    Throttle,
)
from raftkeeper.protocol.admin_models.tree import (
    ChildListUsage,
    Children,
    SubtreeUsage,
    Watch,
    Znode,
)
from raftkeeper.protocol.problems import Problem
from raftkeeper.protocol.serving_state import ServingState

SessionOrder = Literal["requests", "bytes", "watches", "ephemerals", "id"]
Recipe = Literal["curator", "kazoo", "semaphore", "sequential", "ephemeral", "unknown", "none"]
TimelineKind = Literal[EventKind, "session"]


@dataclass(frozen=True, kw_only=True)
class Failure:
    """A member that is missing from a report because the request to it failed."""

    member_id: int | None
    """The member's ID, or None if it is unknown because the endpoint has never responded."""
    endpoint: str
    code: str
    """An admin API error code, or UNREACHABLE."""
    message: str
    is_port_closed: bool = False
    """Whether nothing listens on the endpoint."""
    may_need_ca: bool = False
    """Whether the cause may be a TLS port, for which the user has given no CA."""


@dataclass(frozen=True, kw_only=True)
class Report:
    """Base class of all reports, which records when the data was collected and which members are missing from it."""

    collected_ms: int
    """The Unix time at which the members were queried."""
    failures: tuple[Failure, ...]
    """The members that did not respond. Their clients, watches and events are missing from the report."""


@dataclass(frozen=True, kw_only=True)
class StopCheck:
    """The effect of stopping one member on the quorum and on clients."""

    member_id: int
    safe: bool
    """Whether the ensemble is certain to keep its quorum, and a member that accepts clients, without this member."""
    reason: str
    effects: tuple[str, ...]
    """Other consequences, such as an election or reconnecting clients."""


@dataclass(frozen=True, kw_only=True)
class MemberState:
    """One member, as seen by itself and by the leader."""

    id: int
    zone: str = ""
    role: str = "unreachable"
    """The member's own `Summary.role`, or else "unreachable", or "waiting" if a node without data has its address."""
    voter: bool = True
    endpoint: str
    """The admin address, or empty if it is unknown."""
    client_address: str = ""
    reachable: bool = False
    in_sync: bool | None = None
    """Whether the leader is replicating to this member without a backlog. None if the leader did not respond."""
    lag_entries: int | None = None
    problems: tuple[str, ...] = ()
    """Why the member cannot be relied on for a quorum, as phrases that follow its name."""
    summary: Summary | None = None
    """The member's latest summary. For an unreachable member, this is the last one that it returned."""
    observed_ms: int | None = None
    """The Unix time at which `summary` was received."""

    @property
    def state(self) -> ServingState | None:
        """The member's current state, or None if it did not respond."""
        return self.summary.state if self.summary and self.reachable else None


@dataclass(frozen=True, kw_only=True)
class Overview(Report):
    """The health of the ensemble and of each member."""

    health: Health
    reason: str
    problems: tuple[Problem, ...]
    """The current problems, most urgent first. `reason` is the message of the first."""
    leader_id: int | None
    access: Literal["reader", "admin"] | None
    """The role of the admin token or certificate. None if no member responded."""
    summary: Summary | None
    """The response of the most up-to-date member, for ensemble-wide figures such as the number of znodes."""
    members: tuple[MemberState, ...]
    stop_checks: tuple[StopCheck, ...]
    """One check for each of `members`, in the same order."""


@dataclass(frozen=True, kw_only=True)
class MemberSeries:
    """Up to ten minutes of one member's load samples, oldest first."""

    member_id: int
    interval_ms: int
    samples: tuple[Sample, ...]


@dataclass(frozen=True, kw_only=True)
class SeriesReport(Report):
    """The recent load of every member."""

    members: tuple[MemberSeries, ...]


@dataclass(frozen=True, kw_only=True)
class ZnodeReport(Report):
    """A znode's metadata, and the watches that the clients of all members have set on it."""

    znode: Znode


@dataclass(frozen=True, kw_only=True)
class ChildrenReport(Children, Report):
    """One page of a znode's children, in creation order. A short or empty page is not necessarily the last."""


@dataclass(frozen=True, kw_only=True)
class Contender:
    """A client that holds a lock or waits for it."""

    path: str | None
    """The client's znode. None if the lock is a single ephemeral znode and this client waits by watching it."""
    mode: Literal["exclusive", "shared"]
    since_ms: int | None
    """The Unix time at which the znode was created. A holder may have acquired the lock later."""
    data_length: int
    """The size of the znode's data, or 0 if there is no znode or it is unreadable."""
    session_id: str | None
    """The session that owns the znode, or None if the znode is persistent or unreadable."""
    session: Session | None
    """The client's session, with its address and the member that serves it.

    While the client is connected, `session.connection` lists its authenticated identities.
    """
    watching: tuple[str, ...]
    """The lock's znodes that this session watches. In a long queue, only the first znodes are checked for watches."""


@dataclass(frozen=True, kw_only=True)
class LockReport(Report):
    """The holders of a lock and its queue."""

    path: str
    """The lock's path. If the requested path is one contender's znode, this is the lock that it contends for."""
    recipe: Recipe
    """The kind of lock. It is "unknown" if the znode has ephemeral children that fit no known recipe."""
    holders: tuple[Contender, ...]
    waiters: tuple[Contender, ...]
    """The first waiters in the queue, in the order in which they will acquire the lock."""
    holder_count: int
    waiter_count: int
    candidates: tuple[Contender, ...] = ()
    """If the recipe is "unknown", the first clients in order. Whether any of them holds a lock is not known."""
    candidate_count: int = 0
    other_watches: tuple[Watch, ...]
    """Watches on the lock by sessions that neither hold it nor wait for it."""
    notes: tuple[str, ...]


@dataclass(frozen=True, kw_only=True)
class SessionsReport(Sessions, Report):
    """A page of sessions, including the details of their connections."""


@dataclass(frozen=True, kw_only=True)
class EndedSessionsReport(Report):
    """Recently ended sessions, newest first."""

    sessions: tuple[EndedSession, ...]
    is_cut: bool = False
    """Whether the list has reached its limit, so that older sessions may be missing."""


@dataclass(frozen=True, kw_only=True)
class TimelineEntry:
    """An event, merged across the members that reported it."""

    time_ms: int
    kind: TimelineKind
    name: str
    """A stable name, such as `ensemble.leader` or `session.expired`."""
    level: str
    """One of info, warning, error and critical."""
    message: str
    member_ids: tuple[int, ...]
    session_id: str | None = None


@dataclass(frozen=True, kw_only=True)
class TimelineReport(Report):
    """The events of all members, together with session closes and expiries, oldest first."""

    entries: tuple[TimelineEntry, ...]
    is_cut: bool = False
    """Whether older entries were left out, starting with those of the most frequent events."""


@dataclass(frozen=True, kw_only=True)
class SessionReport(Report):
    """A live or recently ended session. Exactly one of `session` and `ended` is set."""

    id: str
    state: Literal["connected", "disconnected", "unknown", "ended"]
    """The session's state. It is "unknown" if the session is alive but the member that serves it did not respond."""
    explanation: str
    """Complete sentences that describe the state, and for an ended session, the cause."""
    session: Session | None
    ended: EndedSession | None
    ephemeral_paths: tuple[str, ...]
    watches: tuple[Watch, ...]
    timeline: tuple[TimelineEntry, ...]
    """The session's disconnects and termination, interleaved with ensemble events from that period, oldest first."""


@dataclass(frozen=True, kw_only=True)
class DeletedEphemeral:
    """An ephemeral znode that would be deleted if its session were closed."""

    path: str
    watchers: tuple[str, ...] | None
    """Other sessions that watch this znode or its parent's children. None if watches were not checked."""


@dataclass(frozen=True, kw_only=True)
class ClosePreview(Report):
    """The effect of closing a session."""

    session: Session
    ephemerals: tuple[DeletedEphemeral, ...]
    """The session's ephemeral znodes. The list may be truncated, and `session.ephemerals` gives the total count."""
    effects: tuple[str, ...]
    """Complete sentences to show before asking for confirmation."""


@dataclass(frozen=True, kw_only=True)
class Rates:
    """Estimated rates, summed over all members. Each operation of a multi counts, and a check is a read."""

    reads_per_second: float
    writes_per_second: float
    bytes_per_second: float


@dataclass(frozen=True, kw_only=True)
class SourceLoad(Rates):
    """The load of one client address, identity or operation, including sessions that have ended."""

    name: str


@dataclass(frozen=True, kw_only=True)
class PathLoad(Rates):
    """The load on one path."""

    path: str
    session_id: str
    """An example of a session that recently requested the path, taken from the member with the most such requests."""


@dataclass(frozen=True, kw_only=True)
class MemberSlowRequest(SlowRequest):
    """A slow request and the member that served it."""

    member_id: int


@dataclass(frozen=True, kw_only=True)
class ActiveThrottle(Throttle):
    """A throttle that is in effect for a session or an IP address. Each member enforces it separately."""

    member_ids: tuple[int, ...]
    unlimited_member_ids: tuple[int, ...] = ()
    """The members that responded and do not limit the target, as after their restart."""


@dataclass(frozen=True, kw_only=True)
class ActivityReport(Report):
    """The sources of the current load, busiest first, and the latest slow requests, newest first."""

    addresses: tuple[SourceLoad, ...]
    identities: tuple[SourceLoad, ...]
    operations: tuple[SourceLoad, ...]
    clients: tuple[Session, ...]
    paths: tuple[PathLoad, ...]
    parents: tuple[PathLoad, ...]
    """Requests grouped by the parent of their path, which reveals load that is spread over many children."""
    slow_requests: tuple[MemberSlowRequest, ...]
    slow_threshold_ms: int
    throttles: tuple[ActiveThrottle, ...]


@dataclass(frozen=True, kw_only=True)
class ChildList(ChildListUsage):
    """The size of a znode's list of children, compared with the default response size limit of Java clients."""

    limit_fraction: float
    """`response_bytes` divided by `UsageReport.child_list_limit_bytes`."""
    level: Literal["ok", "warning", "exceeded"]


@dataclass(frozen=True, kw_only=True)
class UsageReport(Report):
    """The subtrees and child lists that use the most space, in descending order of size."""

    member_id: int
    """The member that scanned its tree."""
    total: SubtreeUsage
    subtrees: tuple[SubtreeUsage, ...]
    child_lists: tuple[ChildList, ...]
    child_list_limit_bytes: int
    state_limit_bytes: int
    is_restricted: bool = False
    """Whether ACLs applied. Paths below an unreadable znode then count toward the sizes, but are not listed."""


@dataclass(frozen=True, kw_only=True)
class ThrottlesReport(Report):
    """The throttles in effect. A member in `failures` may not have applied the change."""

    changed: bool
    throttles: tuple[ActiveThrottle, ...]


@dataclass(frozen=True, kw_only=True)
class MemberLogLevel(LogLevel):
    """The log level of the member with the given ID."""

    member_id: int


@dataclass(frozen=True, kw_only=True)
class LogLevelsReport(Report):
    """The log level of each selected member. A member in `failures` may not have applied the change."""

    members: tuple[MemberLogLevel, ...]
