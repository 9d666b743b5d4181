"""Models of the retained history, which tools replay for znode history and point-in-time restore."""

from dataclasses import dataclass
from typing import Annotated

from annotated_types import Interval

from raftkeeper.protocol.admin_models.fields import INT64_MAX

LogIndex = Annotated[int, Interval(ge=1, le=INT64_MAX)]


@dataclass(frozen=True, kw_only=True)
class HistoryBase:
    """A state from which the log can be replayed."""

    index: int
    """The snapshot's log index, or 0 for the empty state before entry 1."""
    term: int
    zxid: str
    time_ms: int
    """When the snapshot was taken, or the time of the ensemble's first entry if `index` is 0."""
    file_bytes: int


@dataclass(frozen=True, kw_only=True)
class RetainedHistory:
    """The range of states that a member's snapshots and committed log can rebuild."""

    cluster_id: str
    member_id: int
    bases: list[HistoryBase]
    """The states from which the log can be replayed, oldest first."""
    last_index: int
    """The index of the last applied entry."""
    last_zxid: str
    last_time_ms: int
    """The latest restorable Unix time: now if this member is serving, otherwise that of its last applied entry."""
    is_serving: bool
    client_host: str
    """The address that the client ports listen on. Empty if they listen on loopback or on all addresses."""
    client_port: int
    """The plaintext client port, or 0 if it is disabled."""
    client_tls_port: int
    """The TLS client port, or 0 if it is disabled."""


@dataclass(frozen=True, kw_only=True)
class LogQuery:
    """A range of log entries. The response holds about 4 MiB of them, so it may end before `last`."""

    first: LogIndex
    last: LogIndex
