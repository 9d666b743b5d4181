"""Injected bugs in client responses: sent too early, with the wrong zxid, or from stale state.

The replicated state stays correct, so only the checkers that observe clients can catch these bugs.
"""

import struct
from bisect import bisect_left
from collections.abc import Callable

from harness.sim.core_clients import CoreClients
from harness.sim.core_node import CoreNode
from harness.sim.mutations.core import Replace, mutation
from harness.sim.observers import ObservedEngine
from raftkeeper.protocol import wire
from raftkeeper.raft import Entry, Ready

_LENGTH = struct.Struct(">i")
_CONNECT = struct.Struct(">iqiq")
"""The start of a connect request: version, last zxid seen, timeout and session ID."""
_REQUEST = struct.Struct(">ii")
"""A request header: xid and opcode."""
_REPLY = struct.Struct(">iqi")
"""A response header: xid, zxid and error. The xid is negative for events and 0 for a connect response."""
_EXPIRED = struct.pack(">iiqi16x?", 0, 0, 0, 16, False)
_WRITES = (wire.CREATE2, wire.SET_DATA, wire.DELETE)


@mutation("a leader acknowledges a write once it is durable locally, before it commits")
def acknowledged_before_commit(replace: Replace) -> None:
    persist, persisted = CoreNode._persist, CoreNode.persisted

    def remember(self: CoreNode, ready: Ready) -> None:
        self.__dict__.setdefault("_pending", []).append((ready.number, ready.entries))
        persist(self, ready)

    def response(self: CoreNode, number: int) -> None:
        waiting: list[tuple[int, tuple[Entry, ...]]] = self.__dict__["_pending"]
        assert isinstance(self.world.clients, CoreClients)
        while waiting and waiting[0][0] <= number:
            for entry in waiting.pop(0)[1]:
                self.world.clients.applied(self.machine, entry)
        persisted(self, number)

    replace(CoreNode, "_persist", remember)
    replace(CoreNode, "persisted", response)


@mutation("all writes in an entry report the zxid of the last one", level="node")
def one_zxid_for_an_entry(replace: Replace) -> None:
    def apply(self: ObservedEngine, index: int, payload: bytes, now_us: int) -> bool:
        finished = self._engine.apply(index, payload, now_us)
        if finished:
            self.__dict__.setdefault("_ends", []).append(self._engine.last_zxid)
            self.report_applied(index, payload)
        return finished

    def take_replies(self: ObservedEngine) -> list[tuple[int, bytes]]:
        ends: list[int] = self.__dict__.get("_ends", [])

        def end_of_entry(_conn: int, _xid: int, zxid: int) -> int:
            at = bisect_left(ends, zxid)
            return ends[at] if at < len(ends) else zxid

        return _change_zxids(self._engine.take_replies(), end_of_entry)

    replace(ObservedEngine, "apply", apply)
    replace(ObservedEngine, "take_replies", take_replies)


@mutation("a write reports the zxid that its node had when the request arrived", level="node")
def write_reports_arrival_zxid(replace: Replace) -> None:
    _report_arrival_zxid(replace, _WRITES)


@mutation("a queued read reports the zxid that its node had when the request arrived", level="node")
def read_reports_arrival_zxid(replace: Replace) -> None:
    _report_arrival_zxid(replace, (wire.GET_DATA,))


@mutation("reads use a cache that only local writes invalidate", level="node")
def reads_from_a_stale_cache(replace: Replace) -> None:
    def feed(self: ObservedEngine, conn: int, data: bytes, now_us: int) -> bytes:
        if _is_connect_request(self, conn, data):
            return self._engine.feed(conn, data, now_us)
        cache: dict[str, bytes] = self.__dict__.setdefault("_cache", {})
        requested: dict[int, str] = {}
        for xid, operation, path in _requests(data):
            if operation == wire.GET_DATA:
                requested[xid] = path
            elif operation in _WRITES:
                cache.pop(path, None)
        responses = wire.take_frames(bytearray(self._engine.feed(conn, data, now_us)))
        for at, response in enumerate(responses):
            xid, _, error = _REPLY.unpack_from(response)
            if xid in requested and not error:
                cached = cache.setdefault(requested[xid], response[_REPLY.size :])
                responses[at] = response[: _REPLY.size] + cached
        return _join(responses)

    replace(ObservedEngine, "feed", feed)


@mutation("ephemeral znodes are deleted on disconnect instead of on session expiry", level="node")
def ephemerals_deleted_on_disconnect(replace: Replace) -> None:
    def disconnect(self: ObservedEngine, conn: int) -> None:
        engine = self._engine
        sessions = {one["session"] for one in engine.connections() if one["conn"] == conn}
        for session, paths in engine.ephemerals():
            for path in paths if session in sessions else ():
                body = wire.delete_body(path, -1)
                engine.feed(
                    conn, wire.request_frame(0, wire.DELETE, body), self._machine.world.loop.now_us
                )
        engine.disconnect(conn)

    replace(ObservedEngine, "disconnect", disconnect)


@mutation("a lagging node reports a session that it does not know yet as expired", level="node")
def unknown_session_reported_expired(replace: Replace) -> None:
    def feed(self: ObservedEngine, conn: int, data: bytes, now_us: int) -> bytes:
        if _is_connect_request(self, conn, data):
            session = _CONNECT.unpack_from(data, _LENGTH.size)[-1]
            if session and session not in {known for known, _, _ in self._engine.sessions()}:
                return _join([_EXPIRED])
        return self._engine.feed(conn, data, now_us)

    replace(ObservedEngine, "feed", feed)


@mutation("a member ignores the watches that a client sets again after a reconnect", level="node")
def watches_lost_on_reconnect(replace: Replace) -> None:
    def feed(self: ObservedEngine, conn: int, data: bytes, now_us: int) -> bytes:
        if not _is_connect_request(self, conn, data):
            requests = wire.take_frames(bytearray(data))
            data = _join(
                [one for one in requests if _REQUEST.unpack_from(one)[1] != wire.SET_WATCHES]
            )
        return self._engine.feed(conn, data, now_us)

    replace(ObservedEngine, "feed", feed)


def _report_arrival_zxid(replace: Replace, operations: tuple[int, ...]) -> None:
    def feed(self: ObservedEngine, conn: int, data: bytes, now_us: int) -> bytes:
        if not _is_connect_request(self, conn, data):
            known: dict[tuple[int, int], int] = self.__dict__.setdefault("_came_in", {})
            for xid, operation, _ in _requests(data):
                if operation in operations:
                    known[conn, xid] = self._engine.last_zxid
        return self._engine.feed(conn, data, now_us)

    def take_replies(self: ObservedEngine) -> list[tuple[int, bytes]]:
        known: dict[tuple[int, int], int] = self.__dict__.get("_came_in", {})
        return _change_zxids(
            self._engine.take_replies(), lambda conn, xid, zxid: known.get((conn, xid), zxid)
        )

    replace(ObservedEngine, "feed", feed)
    replace(ObservedEngine, "take_replies", take_replies)


def _is_connect_request(engine: ObservedEngine, conn: int, data: bytes) -> bool:
    """Return whether `data` is a connect request. Simulated clients never combine it with other requests."""
    connected: set[int] = engine.__dict__.setdefault("_greeted", set())
    if not data or conn in connected:
        return False
    connected.add(conn)
    return True


def _requests(data: bytes) -> list[tuple[int, int, str]]:
    """Return the (xid, opcode, path) of each write and getData request."""
    found = []
    for body in wire.take_frames(bytearray(data)):
        xid, operation = _REQUEST.unpack_from(body)
        if operation in {*_WRITES, wire.GET_DATA}:
            (length,) = _LENGTH.unpack_from(body, _REQUEST.size)
            start = _REQUEST.size + _LENGTH.size
            found.append((xid, operation, body[start : start + length].decode()))
    return found


def _change_zxids(
    replies: list[tuple[int, bytes]], change: Callable[[int, int, int], int]
) -> list[tuple[int, bytes]]:
    """Replace the zxid in each response with `change(connection, xid, zxid)`."""
    changed = []
    for conn, data in replies:
        frames = wire.take_frames(bytearray(data))
        for at, frame in enumerate(frames):
            xid, zxid, error = _REPLY.unpack_from(frame)
            if xid > 0:
                head = _REPLY.pack(xid, change(conn, xid, zxid), error)
                frames[at] = head + frame[_REPLY.size :]
        changed.append((conn, _join(frames)))
    return changed


def _join(bodies: list[bytes]) -> bytes:
    return b"".join(map(wire.buffer, bodies))
