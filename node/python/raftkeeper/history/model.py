"""The arguments, results and errors of history queries and restores."""

import re
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from typing import Any, Final, Literal, Self

from raftkeeper.protocol.acls import is_as_private
from raftkeeper.protocol.failures import Failure
from raftkeeper.protocol.paths import why_invalid
from raftkeeper.protocol.plans import EnsembleRef
from raftkeeper.protocol.wire import OPEN_ACL, Stat, decode_acl, format_hex, format_permissions
from raftkeeper.text.units import parse_duration
from raftkeeper.transfer.findings import SubtreeRestore
from raftkeeper.transfer.subtree_merge import EarlierTree

Operation = Literal["create", "delete", "set", "set_acl"]
Cause = Literal["request", "multi", "import", "session_closed", "session_expired", "cleanup"]
"""The kind of log record that changed a znode. `cleanup` deletes an empty container or an expired TTL znode."""

VALUE_BYTES_MAX: Final = 200
"""How much of a value a preview shows."""

_ZXID = re.compile(r"0x[0-9a-fA-F]{1,16}|\d{1,19}")


class HistoryError(Exception):
    """A history query or a restore failed. The message and the hint are written for the user."""

    def __init__(self, message: str, *, hint: str = "") -> None:
        super().__init__(message)
        self.hint = hint


class OutsideWindow(HistoryError):
    """The requested zxid or time is outside the retained history. Nothing was changed."""

    failure = Failure.OUTSIDE_HISTORY


@dataclass(frozen=True, slots=True)
class Point:
    """A point in history: the state after all writes up to and including a zxid or a time. Set exactly one field."""

    zxid: int | None = None
    time_ms: int | None = None

    def __post_init__(self) -> None:
        if (self.zxid is None) == (self.time_ms is None):
            raise ValueError("a restore point needs either a zxid or a time, but not both")

    def __str__(self) -> str:
        return format_time(self.time_ms or 0) if self.zxid is None else f"zxid {self.zxid:#x}"

    @classmethod
    def parse_zxid(cls, text: str) -> Self:
        """Parse a hexadecimal (`0x1f`) or decimal zxid. Raise ValueError if it is invalid."""
        zxid = int(text, 16 if text.startswith("0x") else 10) if _ZXID.fullmatch(text) else -1
        if not 0 <= zxid < 1 << 63:
            raise ValueError(f"invalid zxid {text!r}: expected a number such as 0x1f or 31")
        return cls(zxid=zxid)

    @classmethod
    def parse_time(cls, text: str, now_ms: int, *, assumes_utc: bool = False) -> Self:
        """Parse an ISO 8601 time with a UTC offset, or an age such as `15m`. Raise ValueError if it is invalid.

        The offset may be written as ` UTC`. With `assumes_utc`, a time of day without an offset is in UTC.
        """
        # Require a unit, because a plain number could be a zxid, a date or a Unix time.
        if (age_ms := parse_duration(text)) is not None:
            return cls(time_ms=max(0, now_ms - age_ms))
        try:
            moment = datetime.fromisoformat(re.sub(r" UTC\Z", "Z", text))
        except ValueError:
            moment = None
        if moment is not None and moment.tzinfo is None and assumes_utc and ":" in text:
            moment = moment.replace(tzinfo=UTC)
        # Require a UTC offset, because guessing the time zone could silently restore a state that is hours
        # away from the intended one.
        if moment is None or moment.tzinfo is None:
            raise ValueError(
                f"invalid time {text!r}: expected a time with a UTC offset, such as 2026-12-01T09:30:00Z, "
                "or an age, such as 90s, 15m, 2h or 1d"
            )
        return cls(time_ms=max(0, round(moment.timestamp() * 1000)))


@dataclass(frozen=True, slots=True)
class ZxidRange:
    """Identifies a deletion, together with its path."""

    before: int
    """The zxid just before the first delete."""
    last: int

    def __str__(self) -> str:
        return f"{self.before:#x}-{self.last:#x}"

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse two zxids that are joined by a hyphen. Raise ValueError if they are invalid."""
        zxids = [Point.parse_zxid(part).zxid or 0 for part in text.split("-")]
        if len(zxids) != 2 or zxids[0] >= zxids[1]:
            raise ValueError(f"invalid deletion {text!r}: expected two zxids, such as 0x1f-0x2a")
        return cls(*zxids)


@dataclass(frozen=True, slots=True)
class Window:
    """The range of zxids and times that can be restored from one member's snapshots and log."""

    source: str
    """The member's admin address, or the path of its data directory."""
    member_id: int
    first_zxid: int
    first_time_ms: int
    last_zxid: int | None
    """The last committed zxid, or None for a data directory, whose log must be replayed to find it."""
    last_time_ms: int

    def contains(self, point: Point) -> bool:
        """Return whether `point` is in this window."""
        if point.zxid is None:
            return self.first_time_ms <= (point.time_ms or 0) <= self.last_time_ms
        is_committed = self.last_zxid is None or point.zxid <= self.last_zxid
        return self.first_zxid <= point.zxid and is_committed

    def __str__(self) -> str:
        last = "" if self.last_zxid is None else f" (zxid {self.last_zxid:#x})"
        return (
            f"{format_time(self.first_time_ms)} (zxid {self.first_zxid:#x}) "
            f"to {format_time(self.last_time_ms)}{last}"
        )


@dataclass(frozen=True, slots=True)
class Actor:
    """The client session that caused a change."""

    session: int
    """The session that sent the request, or whose ephemeral znode was removed. 0 for server-side cleanup."""
    address: str
    """The client's IP address, or '' if the change was not caused by a client request."""
    identities: tuple[str, ...]
    """The client's authenticated identities, such as `digest:alice`. Password hashes are omitted."""


@dataclass(frozen=True, slots=True)
class Change:
    """One successful change to one znode. All changes of a multi share a zxid."""

    time_ms: int
    zxid: int
    operation: Operation
    path: str
    cause: Cause
    is_ephemeral: bool
    """Whether a created or deleted znode is ephemeral. False for other operations."""
    actor: Actor
    previous_zxid: int = 0
    """The zxid of the state before the change."""
    deleted_acl: bytes = b""
    """The encoded ACL that a deleted znode had. It can contain password hashes, so `to_json` omits it."""


@dataclass(frozen=True, slots=True)
class Start:
    """A point at which a deletion may have begun."""

    restore_zxid: int
    """The zxid just before the first delete."""
    time_ms: int
    znodes: int
    """The number of deletes from this point on. A znode that was recreated and deleted again counts twice."""


@dataclass(frozen=True, slots=True)
class Deletion:
    """Deletes in one subtree that appear to belong together, such as a recursive delete."""

    path: str
    includes_root: bool
    """Whether `path` itself was deleted, rather than only znodes below it."""
    starts: tuple[Start, ...]
    """Where it may have begun, the latest first. Each gives another tree, so only the user can choose."""
    last_zxid: int
    actor: Actor
    """The client that made the last delete."""
    guess: str = ""
    """Sentences that explain what is uncertain about the grouping, if anything."""
    is_restored: bool = False
    """Whether a restore has since brought back znodes of this deletion."""

    def zxids_from(self, start: Start) -> ZxidRange:
        return ZxidRange(start.restore_zxid, self.last_zxid)


@dataclass(frozen=True, slots=True)
class Earlier:
    """An earlier state of a subtree, and where it comes from."""

    path: str
    tree: EarlierTree
    origin: EnsembleRef
    zxid: int
    time_ms: int
    description: str
    """Completes the words "Restore PATH"."""
    recreated: frozenset[str] = frozenset()
    """For a deletion, the znodes that it removed more than once."""


@dataclass(frozen=True, slots=True)
class Value:
    """A summary of an earlier value, for a preview. Previews end up in logs, so only public data is included."""

    text: str | None
    """The start of the data, or None unless anyone may read it."""
    size_bytes: int
    version: int
    time_ms: int
    """When the value was written."""
    acl: str
    """The ACL, without password hashes."""

    @classmethod
    def of(cls, data: bytes | None, acl: bytes, stat: Stat) -> Self:
        text = None
        if is_as_private(OPEN_ACL, acl):
            text = (data or b"")[:VALUE_BYTES_MAX].decode(errors="backslashreplace")
            text += "…" if stat.data_length > VALUE_BYTES_MAX else ""
        entries = ",".join(
            f"{scheme}:{name.partition(':')[0] if scheme == 'digest' else name}:{format_permissions(permissions)}"
            for permissions, scheme, name in decode_acl(acl, "backslashreplace")
        )
        return cls(text, stat.data_length, stat.version, stat.mtime, entries)


@dataclass(frozen=True, slots=True)
class History:
    """The changes to a znode or a subtree."""

    path: str
    window: Window
    changes: tuple[Change, ...]
    """The most recent changes, oldest first."""
    total_changes: int
    """The number of changes found, including those that the limit excludes from `changes`."""
    deletions: tuple[Deletion, ...]
    """The deletions by clients that look least like routine, the most likely accident first."""
    total_deletions: int = 0
    """The number of deletions found, including those that `deletions` omits."""


def to_json(value: Window | History | Start | Value | SubtreeRestore) -> dict[str, Any]:
    """Convert a result to JSON values. Zxids and session IDs become hex strings, because they exceed 53 bits."""

    def convert(fields: list[tuple[str, Any]]) -> dict[str, Any]:
        return {
            name: format_hex(item)
            if name.endswith(("zxid", "session")) and item is not None
            else item
            for name, item in fields
            if not isinstance(item, bytes)
        }

    return asdict(value, dict_factory=convert)


def format_time(time_ms: int) -> str:
    """Format a time in UTC, in a form that `Point.parse_time` accepts."""
    moment = datetime.fromtimestamp(time_ms / 1000, UTC)
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def check_path(path: str) -> None:
    """Raise HistoryError unless `path` is an absolute znode path."""
    if reason := why_invalid(path):
        raise HistoryError(f"invalid path {path!r}: {reason}")
