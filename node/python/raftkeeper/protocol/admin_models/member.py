"""Models of a member's summary, time series, events and log level."""

from dataclasses import dataclass
from typing import Annotated, Literal

from annotated_types import Interval

from raftkeeper.protocol.admin_models.fields import DURATION_MS_MAX, Count, Limit
from raftkeeper.protocol.disruption import Disruption
from raftkeeper.protocol.problems import Problem
from raftkeeper.protocol.serving_state import ServingState

SERIES_MS = 600_000
"""The period that a member's load samples cover."""

LogLevelName = Literal["debug", "info", "warning", "error"]

EventKind = Literal[
    "election",
    "membership",
    "disk",
    "restart",
    "network",
    "access",
    "limit",
    "health",
    "snapshot",
    "admin",
]


@dataclass(frozen=True, kw_only=True)
class Peer:
    """A member of the ensemble, as the responding member sees it. Nullable fields are set only by the leader."""

    id: int
    role: str
    """The member's role: leader, voter, learner or leaving."""
    zone: str
    priority: int
    address: str
    """The host:port at which other members connect to this member."""
    client_address: str
    admin_address: str
    """The host:port of the member's admin API. Empty if it advertises none, or has not connected since startup."""
    link_up: bool
    """Whether the responding member is connected to this member."""
    active: bool | None
    """Whether the member has recently responded to the leader."""
    caught_up: bool | None
    lag_entries: int | None
    """The number of committed log entries that the member has not acknowledged."""
    last_contact_ms: int | None
    ineligible: str | None
    """Why the member should not be the leader. Empty if it is eligible."""
    stop: Disruption | None = None


@dataclass(frozen=True, kw_only=True)
class Summary:
    """The state of one member and its view of the ensemble. Numbers are 0 until it has loaded its data."""

    member_id: int
    cluster_id: str
    version: str
    host: str
    zone: str
    access: Literal["reader", "admin"]
    """The role of the caller."""
    now_ms: int
    """The member's wall clock, in Unix milliseconds."""
    uptime_ms: int
    role: str
    """The member's role or state: leader, follower, learner, candidate, pre-candidate, starting, waiting or corrupt."""
    serving: bool
    """Whether the member accepts new sessions, which it does only in the state `serving`."""
    state: ServingState
    reason: str
    """Why the member is in this state. Empty if it is serving."""
    log_level: LogLevelName
    memory_used_bytes: int
    memory_limit_bytes: int
    leader_id: int = 0
    """The leader's ID, or 0 if there is none."""
    leader_age_ms: int = 0
    term: int = 0
    commit_index: int = 0
    applied_index: int = 0
    last_index: int = 0
    config_index: int = 0
    zxid: str = "0x0"
    is_joint: bool = False
    """Whether a membership change is in progress."""
    draining: bool = False
    memory_level: Literal["ok", "warning", "alarm"] = "ok"
    memory_reason: str = ""
    state_bytes: int = 0
    state_limit_bytes: int = 0
    connections: int = 0
    """The number of client connections to this member."""
    sessions: int = 0
    """The number of sessions in the whole ensemble."""
    znodes: int = 0
    """The number of znodes. Like `sessions` and `ephemerals`, it is 0 until a restarted member has applied its log."""
    ephemerals: int = 0
    watches: int = 0
    """The number of watches on this member."""
    members: tuple[Peer, ...] = ()
    """All members, including the responding one. Empty until the member has loaded its data."""
    problems: tuple[Problem, ...] = ()
    """What needs attention, apart from `state`: disk space, certificates, memory and limits."""
    applications_fingerprint: str = ""
    """Equal on members that enforce the same lines of `auth.applications_file`. `none` without that setting."""


@dataclass(frozen=True, kw_only=True)
class SeriesQuery:
    """A range of samples."""

    since_ms: Count = 0
    """Return only samples taken after this Unix time, in milliseconds."""


@dataclass(frozen=True, kw_only=True)
class Sample:
    """The load of one member. Rates and latencies cover the interval that ends at `time_ms`.

    A latency is null if no such operation completed in the interval.
    """

    time_ms: int
    reads_per_second: float
    writes_per_second: float
    read_latency_ms: float | None
    """The mean latency of reads."""
    write_latency_ms: float | None
    read_p99_ms: float | None
    """The upper bound of the histogram bucket that holds the 99th percentile of read latency."""
    write_p99_ms: float | None
    fsync_ms: float | None
    """The mean duration of an fsync of the log."""
    outstanding_requests: int
    connections: int
    sessions: int
    znodes: int
    watches: int
    state_bytes: int
    memory_used_bytes: int


@dataclass(frozen=True, kw_only=True)
class Series:
    """Up to ten minutes of samples, oldest first."""

    interval_ms: int
    samples: tuple[Sample, ...]


@dataclass(frozen=True, kw_only=True)
class EventsQuery:
    """A selection of events."""

    since_ms: Count = 0
    """Return only events at or after this Unix time, in milliseconds."""
    kind: EventKind | None = None
    """Return only events of this kind."""
    limit: Limit = 200
    """Maximum number of events. If there are more, the oldest of the most frequent names are left out."""


@dataclass(frozen=True, kw_only=True)
class Event:
    """Something that one member observed or did."""

    sequence: int
    """The event's sequence number. Events are renumbered when the member restarts."""
    time_ms: int
    kind: EventKind
    name: str
    """The stable name of the log event, such as `ensemble.leader`."""
    level: str
    """The event's severity: info, warning, error or critical."""
    message: str
    """A one-line description of the event."""
    fields: dict[str, str | int | bool]
    """The fields of the log event, such as `leader`, `term` or `duration_ms`."""


@dataclass(frozen=True, kw_only=True)
class Events:
    """Recent events, including those from before a restart, newest first."""

    events: tuple[Event, ...]
    omitted: int = 0
    """The number of matching events that exceed `limit`."""


@dataclass(frozen=True, kw_only=True)
class SetLogLevel:
    """A new log level for one member."""

    level: LogLevelName
    duration_ms: Annotated[int, Interval(ge=0, le=DURATION_MS_MAX)] = 0
    """Return to the configured level after this time. With 0, the new level lasts until a restart or SIGHUP."""


@dataclass(frozen=True, kw_only=True)
class Settings:
    """The settings that a member is using."""

    values: dict[str, str]
    """Each value as JSON text, by `section.key`. A secret that is set has the value `"<redacted>"`."""


@dataclass(frozen=True, kw_only=True)
class Metrics:
    """The metrics of one member."""

    text: str
    """The same text as /metrics on the HTTP port."""


@dataclass(frozen=True, kw_only=True)
class LogLevel:
    """The log level of one member."""

    level: LogLevelName
    configured: LogLevelName
    """The value of the `log.level` setting."""
    remaining_ms: int | None
    """The time until the configured level is restored, or null if that is not scheduled."""
