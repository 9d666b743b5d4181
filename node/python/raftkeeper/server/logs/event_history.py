"""A bounded history of the log events that explain an incident, for the admin API.

Events are recorded whatever the log level is. Each event name has its own ring buffer, so that a flapping link or a
slow disk cannot push out the election that an operator is looking for. `event_file` preserves them across restarts.
"""

import heapq
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from itertools import count, islice
from operator import attrgetter

from raftkeeper.server.basics import limits
from raftkeeper.server.logs.log_limiter import truncate

MESSAGES: dict[str, dict[str, str]] = {
    "election": {
        "ensemble.leader": "member {leader} is the leader of term {term}",
        "ensemble.no_leader": "there is no leader, so writes are unavailable",
        "leadership.transfer": "transferring leadership to member {to}: {reason}",
    },
    "membership": {
        "ensemble.membership": "the voters are {voters}, and the learners are {learners}",
        "ensemble.disruption_granted": "{holder} may stop or remove member {member}",
        "ensemble.grant_ended": "the disruption grant for member {member} has ended",
        "ensemble.bootstrapped": "the ensemble was created",
        "ensemble.joined": "this node joined the ensemble",
        "ensemble.removed": "this member was removed from the ensemble",
        "ensemble.recovered": "the ensemble was recreated by a forced recovery",
    },
    "disk": {
        "log.fsync_slow": "an fsync of the log took {duration_ms} ms",
        "storage.stalled": "{reason}",
        "storage.resumed": "the log is no longer stalled",
        "storage.slow": "this member's disk is much slower than the other voters' disks",
        "storage.slow_ended": "this member's disk is no longer slow",
        "storage.nearly_full": "{reason}",
        "storage.full": "writes are rejected: {reason}",
        "storage.space_available": "the disk has free space again",
    },
    "restart": {
        "node.serving": "started version {version} in {start_ms} ms",
        "node.stopping": "stopping because of {reason}",
        "node.stop_waiting": "the shutdown is waiting for {waiting_for}",
        "peer.restarted": "member {member} has restarted",
    },
    "network": {
        "peer.connected": "connected to member {member}",
        "peer.disconnected": "lost the connection to member {member}: {reason}",
        "lease.expired": "stopped accepting clients: {reason}",
        "lease.renewed": "the leader renewed the lease, so clients are accepted again",
        "client.login_backlog": "{reason}",
        "client.wrong_port": "{reason} (count {count}, first from {address})",
    },
    "limit": {
        "client.limit_reached": "{reason} (count {count}, first from {address})",
    },
    "health": {
        "loop.stalled": "the process was stalled for {late_ms} ms",
        "node.not_serving": "stopped serving: {reason}",
        "node.data_corrupt": "{reason}",
        "digest.diverged": "this member's state differs from the ensemble's",
        "digest.repaired": "this member's state was repaired",
        "memory.alarm": "memory alarm: {reason}",
        "memory.nearly_full": "memory is nearly full: {reason}",
        "memory.sufficient": "memory is sufficient again",
    },
    "snapshot": {
        "snapshot.taken": "took a snapshot at index {index} in {duration_ms} ms",
        "snapshot.failed": "a snapshot failed: {reason}",
        "snapshot.restore": "loading the snapshot at index {index}",
    },
    "admin": {
        "admin.request": "{operation} {parameters} by {principal} from {peer}: {outcome}",
        "config.reloaded": "reloaded the configuration; changed settings: {changed}",
        "config.restart_required": "these changed settings need a restart: {settings}",
        "config.reload_failed": "the configuration could not be reloaded; see the node's log",
    },
}
"""The message template of each recorded log event, by kind."""

_KINDS = {name: kind for kind, messages in MESSAGES.items() for name in messages}

_PRIVATE_FIELDS = frozenset(("event", "exc_info", "problems"))
"""Log fields that are hidden from admin API callers. For example, `problems` can quote the configuration file."""


@dataclass(frozen=True, slots=True)
class RecordedEvent:
    """One log event with its fields."""

    sequence: int
    time_ms: int
    name: str
    level: str
    fields: dict[str, str | int | bool]

    @property
    def kind(self) -> str:
        return _KINDS[self.name]

    @property
    def message(self) -> str:
        """A description of the event on one line."""
        text = MESSAGES[self.kind][self.name].format_map(defaultdict(str, self.fields))
        return " ".join(text.split())


class EventHistory:
    """The most recent occurrences of each log event that is listed in MESSAGES. Any thread may record events."""

    def __init__(self, wall_ms: Callable[[], int]) -> None:
        self._wall_ms = wall_ms
        self._sequence = count(1)
        self.on_unsaved: Callable[[], object] = lambda: None
        """Called after each new event, in the thread that logged it."""
        self.unsaved: deque[RecordedEvent] = deque(maxlen=limits.EVENTS_KEPT)
        """The latest events that `event_file` has not taken yet. If it is full, some may have been dropped."""
        self._rings: dict[str, deque[RecordedEvent]] = {
            name: deque(maxlen=limits.EVENTS_KEPT) for name in _KINDS
        }

    def record(self, level: str, fields: Mapping[str, object]) -> None:
        """Record a log event, if it is one of those in MESSAGES."""
        name = str(fields.get("event"))
        if name not in self._rings:
            return
        kept = {
            key: value if isinstance(value, int) else truncate(str(value), limits.EVENT_FIELD_MAX)
            for key, value in fields.items()
            if key not in _PRIVATE_FIELDS
        }
        event = RecordedEvent(next(self._sequence), self._wall_ms(), name, level, kept)
        self._rings[name].append(event)
        self.unsaved.append(event)
        self.on_unsaved()

    def restore(self, earlier: Iterable[RecordedEvent]) -> None:
        """Insert the events of earlier runs, oldest first, before those of this run. Unknown names are skipped."""
        events = [*earlier, *reversed(self.newest())]
        for ring in self._rings.values():
            ring.clear()
        for event in events:
            if event.name in self._rings:
                self._rings[event.name].append(replace(event, sequence=next(self._sequence)))

    def newest(
        self, limit: int | None = None, *, since_ms: int = 0, kind: str | None = None
    ) -> list[RecordedEvent]:
        """Return up to `limit` events, newest first.

        The events can be restricted to one `kind`, and to those at or after the Unix time `since_ms`.
        """
        rings = [
            list(ring)[::-1] for name, ring in self._rings.items() if kind in {None, _KINDS[name]}
        ]
        merged = heapq.merge(*rings, key=attrgetter("sequence"), reverse=True)
        return [event for event in islice(merged, limit) if event.time_ms >= since_ms]
