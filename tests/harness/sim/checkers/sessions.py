"""Checks ZooKeeper's session guarantees: ordering, freshness, expiry and watch delivery."""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from harness.sim.checkers.base import Checker
from harness.sim.history import TIMEOUT_MS, ClientEvent, EventKind, Operation
from raftkeeper.raft import Entry

if TYPE_CHECKING:
    from harness.sim.machine import Machine


class SessionOrder(Checker):
    """Checks that zxids never decrease within a session, and that they strictly increase across its writes."""

    def __init__(self) -> None:
        self._seen: dict[tuple[int, int], int] = {}
        self._wrote: dict[tuple[int, int], int] = {}

    def client(self, event: ClientEvent) -> None:
        operation = event.operation
        if event.kind is not EventKind.RESPONDED or operation is None or operation.zxid <= 0:
            return
        key = (event.session, event.session_id)
        seen = self._seen.get(key, 0)
        if operation.zxid < seen:
            self.fail(
                f"session c{event.session} got a response with zxid {operation.zxid} after zxid {seen}"
            )
        self._seen[key] = operation.zxid
        if operation.is_write:
            if operation.zxid <= self._wrote.get(key, 0):
                self.fail(f"two writes of session c{event.session} have zxid {operation.zxid}")
            self._wrote[key] = operation.zxid


class SessionIds(Checker):
    """Checks that no session ID is issued twice, also after a restore. The password follows from the ID."""

    def __init__(self) -> None:
        self._issued: set[int] = set()

    def session_opened(self, session: int) -> None:
        if session in self._issued:
            self.fail(f"session {session:x} was issued to two clients")
        self._issued.add(session)


class LinearizableWrites(Checker):
    """Checks that a write is ordered after every write that completed before it was sent."""

    def __init__(self) -> None:
        self._zxids: dict[int, Operation] = {}

    def client(self, event: ClientEvent) -> None:
        operation = event.operation
        if event.kind is not EventKind.RESPONDED or operation is None or not operation.is_write:
            return
        if operation.zxid <= operation.floor:
            self.fail(
                f"{operation.kind} {operation.path} of session c{event.session} has zxid "
                f"{operation.zxid}, but zxid {operation.floor} completed before it was sent"
            )
        other = self._zxids.setdefault(operation.zxid, operation)
        if other is not operation:
            self.fail(f"two writes have zxid {operation.zxid}")


class SessionLife(Checker):
    """Checks that no session expires shortly after its client received a response.

    A partitioned node may keep serving reads for a short time. It must disconnect its clients well before their
    sessions can expire.
    """

    def __init__(self) -> None:
        self._responded_us: dict[tuple[int, int], int] = {}

    def client(self, event: ClientEvent) -> None:
        now_us = self.world.loop.now_us
        key = (event.session, event.session_id)
        if event.kind is EventKind.RESPONDED:
            self._responded_us[key] = now_us
        elif event.kind is EventKind.EXPIRED:
            age_ms = (now_us - self._responded_us.get(key, -TIMEOUT_MS * 1000)) // 1000
            if age_ms < TIMEOUT_MS // 4:
                self.fail(
                    f"session {event.session_id:x} of c{event.session} got a response {age_ms} ms "
                    f"before it was reported as expired; its timeout is {TIMEOUT_MS} ms"
                )


class SessionLease(Checker):
    """Checks that an expired session gets no more responses.

    A response is a violation if the request was sent after any member applied the expiry. It is also a violation if
    another client had already taken over the session's lock.
    """

    def __init__(self) -> None:
        self._acquired_us: dict[int, int] = {}
        """The time at which each client learned that it holds the lock znode, keyed by the zxid of the acquisition."""
        self._index = 0
        self._live: set[int] = set()
        self._expired_us: dict[int, int] = {}

    def applied(self, machine: Machine, entry: Entry, digest: int) -> None:
        if entry.index > self._index and (engine := getattr(machine.node, "engine", None)):
            live = {session for session, _, _ in engine.sessions()}
            self._expired_us |= dict.fromkeys(self._live - live, self.world.loop.now_us)
            self._index, self._live = entry.index, live

    def responded(self, session: int, zxid: int, sent_us: int) -> None:
        if (late_us := sent_us - self._expired_us.get(session, sent_us)) > 0:
            self.fail(
                f"session {session:x} got a response to a request sent {late_us // 1000} ms after it expired"
            )
        if not zxid:
            return
        self._acquired_us.setdefault(zxid, self.world.loop.now_us)
        for rival_zxid, acquired_us in self._acquired_us.items():
            if rival_zxid > zxid and acquired_us <= sent_us:
                self.fail(
                    f"session {session:x} got a response to a request sent"
                    f" {(sent_us - acquired_us) // 1000} ms after another client acquired its lock"
                )


class SyncedReads(Checker):
    """Checks that a read after a sync sees every write that completed before the sync was sent."""

    def __init__(self) -> None:
        self._floors: dict[int, int] = {}

    def client(self, event: ClientEvent) -> None:
        operation = event.operation
        if operation is None or event.kind is not EventKind.RESPONDED:
            return
        if operation.kind == "sync" and not operation.error:
            floor = max(self._floors.get(event.session, 0), operation.floor)
            self._floors[event.session] = floor
        floor = self._floors.get(event.session, 0)
        if self.world.options.linearizable_reads:
            floor = max(floor, operation.floor)
        if operation.is_read and operation.zxid < floor:
            self.fail(
                f"{operation.kind} {operation.path} of session c{event.session} returned zxid "
                f"{operation.zxid}, but zxid {floor} completed before its sync"
            )


@dataclass(slots=True)
class _Watch:
    path: str
    set_zxid: int
    seen_zxid: int


class WatchOrder(Checker):
    """Checks that a watch event arrives before any response that could reflect the change."""

    def __init__(self) -> None:
        self._pending: dict[tuple[int, str], _Watch] = {}
        self._past: list[tuple[int, _Watch]] = []
        self._changes: dict[str, list[int]] = {}

    def client(self, event: ClientEvent) -> None:
        if event.kind is EventKind.EVENT:
            self._end(event.session, event.path)
        elif event.kind is EventKind.EXPIRED:
            for session, path in [key for key in self._pending if key[0] == event.session]:
                self._end(session, path)
        elif event.kind is EventKind.RESPONDED and event.operation is not None:
            self._on_response(event.session, event.operation)

    def at_end(self) -> None:
        for session, path in list(self._pending):
            self._end(session, path)
        for session, watch in self._past:
            for zxid in self._changes.get(watch.path, ()):
                if watch.set_zxid < zxid <= watch.seen_zxid:
                    self.fail(
                        f"session c{session} watched {watch.path} from zxid {watch.set_zxid}, "
                        f"and saw zxid {watch.seen_zxid} before the event for the change at "
                        f"zxid {zxid}"
                    )

    def _on_response(self, session: int, operation: Operation) -> None:
        for (owner, _), watch in self._pending.items():
            if owner == session:
                watch.seen_zxid = max(watch.seen_zxid, operation.zxid)
        if operation.is_write and not operation.error:
            path = operation.created_path or operation.path
            self._changes.setdefault(path, []).append(operation.zxid)
        if operation.kind == "get" and operation.watch and not operation.error:
            key = (session, operation.path)
            if key not in self._pending:
                zxid = operation.zxid
                self._pending[key] = _Watch(operation.path, zxid, zxid)

    def _end(self, session: int, path: str) -> None:
        watch = self._pending.pop((session, path), None)
        if watch is not None:
            self._past.append((session, watch))
