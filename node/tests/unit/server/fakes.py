"""Fakes of the server's dependencies: the engine, the log writer and a transport."""

import asyncio
from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any


class FakeEngine:
    """A fake engine that echoes its input.

    Input that starts with `W` is treated as a write and is echoed only after it is applied.
    """

    def __init__(self) -> None:
        self.fed: list[tuple[int, bytes]] = []
        self.gathered: list[tuple[int, bytes]] = []
        self.actions: list[tuple[int, int, str]] = []
        self.replies: list[tuple[int, bytes]] = []
        self.applied: list[tuple[int, bytes]] = []
        self.applied_index = 0
        self.turns: dict[int, int] = {}
        """The number of `apply` calls needed to apply each entry, by log index. The default is 1."""
        self.entry_in_progress = False
        self.last_zxid = 0
        self.bootstrapped = False
        self.refusing = ""
        self.ticks = 0
        self.collected = False
        self.leading = True
        self.read_only = False
        self.enforces = False
        self.level = 0

    @property
    def pending_work(self) -> int:
        return (1 if self.gathered else 0) | (2 if self.actions or self.replies else 0)

    def feed(self, conn: int, data: bytes, now_us: int) -> bytes:
        self.fed.append((conn, data))
        if data.startswith(b"W"):
            self.gathered.append((conn, data))
            return b""
        return data

    def take_actions(self) -> list[tuple[int, int, str]]:
        actions, self.actions = self.actions, []
        return actions

    def have_all_leases_ended(self, now_us: int) -> bool:
        return False

    pending_batch_count = 0

    @property
    def has_own_writes(self) -> bool:
        return bool(self.gathered or self.pending_batch_count)

    def next_entry(self, now_ms: int, pending_bytes_max: int) -> tuple[bytes, list[int]] | None:
        if not self.gathered or not pending_bytes_max:
            return None
        self.pending_batch_count += 1
        gathered, self.gathered = self.gathered, []
        return b";".join(b"%d=%b" % item for item in gathered), []

    def apply(self, index: int, payload: bytes, now_us: int) -> bool:
        assert index == self.applied_index + 1, "entries must be applied in order"
        self.entry_in_progress = self.turns.get(index, 1) > 1
        if self.entry_in_progress:
            self.turns[index] -= 1
            return False
        self.applied_index = index
        self.applied.append((index, payload))
        if payload == b"bootstrap":
            self.bootstrapped = True
        elif payload:
            self.pending_batch_count -= 1
            for item in payload.split(b";"):
                conn, _, data = item.partition(b"=")
                self.replies.append((int(conn), data.lower()))
        return True

    def is_blocked_by_snapshot(self) -> bool:
        return False

    def take_replies(self) -> list[tuple[int, bytes]]:
        replies, self.replies = self.replies, []
        return replies

    def tick(self, now_us: int) -> None:
        self.ticks += 1

    def collect(self, now_ms: int) -> bool:
        return self.collected

    def reject_writes(self, reason: str) -> None:
        self.refusing = reason

    def set_dated_sessions(self, *, enabled: bool) -> None:
        self.dates_sessions = enabled

    def set_quota_enforcement(self, *, enabled: bool) -> None:
        self.enforces = enabled

    def set_leader(self, leading: bool, now_us: int) -> None:
        self.leading = leading

    def require_leases(self, required: bool, now_us: int) -> None:
        pass

    def check_leases(self, now_us: int, grace_us: int, tolerance_us: int, paused_us: int) -> None:
        pass

    def suspend_leases(self, suspended: bool) -> None:
        pass


class FakeWriter:
    """A fake log writer whose writes become durable only when `finish` is called."""

    def __init__(self) -> None:
        self.wal = SimpleNamespace()
        self.fsyncs: list[tuple[int, bool]] = []
        self.depth = 1
        self.in_flight: list[tuple[int, Any, Sequence[Any]]] = []
        self.written: list[tuple[int, Any, Sequence[Any]]] = []
        self.restarts: list[tuple[int, int]] = []
        self.full = ""
        self.available_bytes = 1 << 30
        self.bytes_written = 0
        self.error: Exception | None = None
        self._durable = 0

    @property
    def idle(self) -> bool:
        return not self.in_flight

    def write(
        self,
        number: int,
        hard_state: object,
        entries: Sequence[Any],
        *,
        restart: tuple[int, int] | None = None,
    ) -> None:
        if restart is not None:
            self.restarts.append(restart)
        self.in_flight.append((number, hard_state, entries))
        self.written.append((number, hard_state, entries))

    def finish(self) -> None:
        """Make all in-flight writes durable. The next `poll` reports them."""
        if self.in_flight:
            self._durable = self.in_flight[-1][0]
            self.in_flight = []

    def poll(self) -> int | None:
        if self.error is not None:
            raise self.error
        durable, self._durable = self._durable, 0
        return durable or None

    def tick(self) -> None:
        pass

    def collect_fsyncs(self) -> list[tuple[int, bool]]:
        fsyncs, self.fsyncs = self.fsyncs, []
        return fsyncs

    def read(self, first: int, last: int) -> Any:
        raise AssertionError("unexpected read from the log on disk")


class FakeTransport(asyncio.Transport):
    """A fake transport that records written data."""

    def __init__(self) -> None:
        super().__init__()
        self.sent = b""
        self.unsent = 0
        self.closing = False
        self.aborted = False

    def write(self, data: Any) -> None:
        self.sent += data

    def get_write_buffer_size(self) -> int:
        return self.unsent

    def is_closing(self) -> bool:
        return self.closing

    def close(self) -> None:
        self.closing = True

    def abort(self) -> None:
        self.closing = self.aborted = True
