"""Builds a RaftKeeper state from the records of RaftKeeper 2.x (C++).

The log of that server contains requests rather than results, so each request is executed again on RaftKeeper's
own state machine. Like the old server, the replay assigns session IDs and zxids during
execution. The conversion fails if a request might have had a different result on the old server.
"""

import base64
import hashlib
import struct
from collections.abc import Iterable, Iterator

from raftkeeper._engine import StateImport
from raftkeeper.migration.conversion.content import ConversionError
from raftkeeper.migration.conversion.records import (
    OPEN,
    AclList,
    AuthIdentity,
    LogRequest,
    Record,
    Session,
    SnapshotHeader,
    Znode,
)
from raftkeeper.protocol import wire
from raftkeeper.protocol.system_paths import KEEPER, ZOOKEEPER, is_server_metadata

CREATE, DELETE, SET_DATA, SET_ACL, CHECK, MULTI, CREATE2 = 1, 2, 5, 7, 13, 14, 15
CREATE_CONTAINER, CREATE_TTL = 19, 21
CLOSE_SESSION, AUTH, UPDATE_SESSION = -11, 100, 998
NEW_SESSION = {-10, 997}

CHECK_NOT_EXISTS, CREATE_IF_NOT_EXISTS, REMOVE_RECURSIVE, TRY_REMOVE = 501, 502, 503, 505

WRITES = {CREATE, DELETE, SET_DATA, SET_ACL, MULTI, CREATE2, CREATE_CONTAINER, CREATE_TTL}
WRITES |= {CREATE_IF_NOT_EXISTS, REMOVE_RECURSIVE, TRY_REMOVE}
IN_MULTI = WRITES - {SET_ACL, MULTI, REMOVE_RECURSIVE} | {CHECK, CHECK_NOT_EXISTS}
"""Operations that can be replayed inside a multi.

Two operations are excluded. The result of a recursive delete on a missing znode depends on the server's release.
The result of a full Stat check (opcode 504) depends on how the server counted children.
"""

READS = {3, 4, 6, 8, 9, 11, 12, CHECK, 17, 18, 22, 101, 103, 104, 105, 106, 107}
READS |= {500, CHECK_NOT_EXISTS, 504, 506, 507, 508}
"""The read opcodes, including those of ClickHouse's clients. A logged read changes no znode."""

READS_WITHOUT_ZXID = {3, 4, 8, 11, 12, AUTH, 101, 500}
"""Operations that do not consume a zxid in RaftKeeper 2.x. All other reads consume one."""

DETERMINISTIC_RESULTS = {0, -101, -103, -108, -110, -111}
"""Result codes that depend only on the tree. The old server must have returned the same code as the replay.

If the replay gets any other error, the request may still have succeeded on the old server. For example, the client
may have been its superuser, or it may have accepted a name or ACL that ZooKeeper rejects.
"""

SCHEMES = {b"world", b"auth", b"digest"}
"""The ACL schemes that RaftKeeper 2.x supports. It drops or rejects any other scheme."""

RECONFIG = 16
"""The reconfig opcode. Such requests are ignored, because they refer to members of the old ensemble."""

ZNODE_BATCH_SIZE = 2_000
"""Number of znodes passed to the engine per call."""

TIMEOUT_MS_MAX = 0x7FFFFFFF

_LENGTH = struct.Struct(">i")
_NEW_SESSION = struct.Struct(">8xi4x")
"""The layout of a new-session request, of which only the timeout is used."""

PlainZnode = tuple[str, bytes | None, tuple[int, ...]]


class Replay:
    """Applies a snapshot and the following log to a state."""

    def __init__(self, state: StateImport) -> None:
        self._state = state
        self._uncertain_roots = {KEEPER, ZOOKEEPER}
        """Subtrees in which the result of a logged write depends on the old server's release or build."""
        self.skipped: list[str] = []
        """Paths of the old server's system znodes, which are not converted."""
        self.snapshot_position = (0, 0)
        """Term and index of the last entry in the snapshot."""
        self._next_session = 1
        self._sessions: dict[int, tuple[AuthIdentity, ...]] = {}
        self._acls = {OPEN: 0}
        """Maps the snapshot's ACL numbers to ACL IDs in the new state."""

    def apply_snapshot(self, records: Iterable[Record]) -> None:
        """Apply all records of a snapshot."""
        znodes: list[PlainZnode] = []
        for record in self._without_server_znodes(records):
            if isinstance(record, Znode):
                self._uncertain_roots.discard(record.path)
                znodes.append(self._plain(record))
                if len(znodes) == ZNODE_BATCH_SIZE:
                    self._state.put_znodes(znodes)
                    znodes = []
            elif isinstance(record, AclList):
                self._acls[record.number] = self._state.put_acl(wire.encode_acl(record.entries))
            elif isinstance(record, Session):
                self._put_session(record)
            elif isinstance(record, SnapshotHeader):
                self._state.zxid, self._next_session = record.zxid, record.next_session
                self.snapshot_position = record.term, record.log_index
        self._state.put_znodes(znodes)

    def apply_log(self, requests: Iterable[LogRequest]) -> None:
        """Apply logged requests in order."""
        for request in requests:
            try:
                self._apply_request(request)
            except (ValueError, struct.error) as error:
                message = f"cannot decode log entry {request.log_index}: {error}"
                raise ConversionError(message) from error

    def _without_server_znodes(self, records: Iterable[Record]) -> Iterator[Record]:
        """Filter out the old server's system znodes. A /keeper znode that holds or contains user data is kept."""
        keeper, has_children = None, False
        for record in records:
            if not isinstance(record, Znode):
                yield record
            elif is_server_metadata(record.path, record.czxid):
                self.skipped.append(record.path)
            elif record.path == KEEPER:
                keeper = record
            else:
                has_children = has_children or record.path.startswith(f"{KEEPER}/")
                yield record
        if keeper is None:
            return
        if has_children or keeper.data or keeper.czxid:
            yield keeper
        else:
            self.skipped.append(KEEPER)

    def _plain(self, znode: Znode) -> PlainZnode:
        acl = self._acls.get(znode.acl)
        if acl is None:
            raise ConversionError(
                f"{znode.path} refers to ACL {znode.acl}, which is not in the snapshot"
            )
        # A 32-bit counter is negative once it has overflowed.
        creates = znode.creates & 0xFFFF_FFFF if znode.creates < 0 else znode.creates
        versions = (znode.version, creates, znode.aversion)
        times = (znode.czxid, znode.mzxid, znode.pzxid, znode.ctime, znode.mtime)
        return znode.path, znode.data, (*times, *versions, znode.owner, acl)

    def _put_session(self, session: Session) -> None:
        self._sessions[session.number] = session.identities
        self._state.put_session(session.number, min(session.timeout_ms, TIMEOUT_MS_MAX))

    def _apply_request(self, request: LogRequest) -> None:
        """Apply one request. Like the old server, drop it if its session has ended."""
        op, session = request.op, request.session
        if op in NEW_SESSION:
            self._state.zxid += 1
            self._begin_session(request)
        elif op == UPDATE_SESSION:
            self._state.zxid += 1
        elif op == CLOSE_SESSION:
            self._state.zxid += 1
            self._sessions.pop(session, None)
            self._execute(request)
        elif session in self._sessions:
            if op not in READS_WITHOUT_ZXID:
                self._state.zxid += 1
            if op == AUTH:
                self._authenticate(request)
            elif op in WRITES:
                self._write(request)
            elif op not in READS and op != RECONFIG:
                raise _unsupported(request, op)

    def _write(self, request: LogRequest) -> None:
        if request.op == MULTI:
            _check_multi(request, self._uncertain_roots)
        else:
            _check_operation(request, 0, request.op, self._uncertain_roots)
        error = self._execute(request)
        if error not in DETERMINISTIC_RESULTS:
            raise _ambiguous(
                request,
                f"fails on replay with ZooKeeper error code {error}, but may have succeeded on the old server",
            )

    def _execute(self, request: LogRequest) -> int:
        auth = self._sessions.get(request.session, ())
        return self._state.request(
            request.session, request.op, request.body, auth, self._state.zxid, request.time_ms
        )

    def _begin_session(self, request: LogRequest) -> None:
        if len(request.body) != _NEW_SESSION.size:
            raise _unsupported(request, request.op)
        (timeout_ms,) = _NEW_SESSION.unpack(request.body)
        self._put_session(Session(self._next_session, timeout_ms, ()))
        self._next_session += 1

    def _authenticate(self, request: LogRequest) -> None:
        """Apply an auth request (kind i32, scheme, credentials). The server supports only the digest scheme."""
        scheme, pos = wire.take_whole_buffer(request.body, _LENGTH.size)
        credentials, _ = wire.take_whole_buffer(request.body, pos)
        if scheme != b"digest" or credentials.count(b":") != 1:
            return
        hashed = base64.b64encode(hashlib.sha1(credentials, usedforsecurity=False).digest())
        identity = AuthIdentity(
            "digest", f"{credentials.partition(b':')[0].decode()}:{hashed.decode()}"
        )
        known = self._sessions[request.session]
        if identity not in known:
            self._sessions[request.session] = (*known, identity)


def _unsupported(request: LogRequest, op: int) -> ConversionError:
    return _ambiguous(request, f"has unsupported operation {op}")


def _ambiguous(request: LogRequest, problem: str) -> ConversionError:
    return ConversionError(
        f"log entry {request.log_index} {problem}; take a snapshot on the old server "
        "(four-letter command csnp), stop it, and convert again"
    )


def _check_multi(request: LogRequest, uncertain_roots: set[str]) -> None:
    """Check that every operation in a multi will have the same result on replay as it had on the old server."""
    body, pos = request.body, 0
    while True:
        op, is_end, _ = wire.MULTI_HEADER.unpack_from(body, pos)
        pos += wire.MULTI_HEADER.size
        if is_end:
            return
        if op not in IN_MULTI:
            raise _unsupported(request, op)
        pos = _check_operation(request, pos, op, uncertain_roots)


def _check_operation(request: LogRequest, pos: int, op: int, uncertain_roots: set[str]) -> int:
    """Check that one operation can be replayed, and return the offset at which it ends."""
    body = request.body
    encoded, pos = wire.take_whole_buffer(body, pos)
    path = encoded.decode(errors="replace")
    if "/".join(path.split("/", 2)[:2]) in uncertain_roots:
        raise _ambiguous(
            request, f"writes to {path}, with a result that depends on the old server's build"
        )
    has_path_only = op in {DELETE, CHECK, CHECK_NOT_EXISTS, TRY_REMOVE, REMOVE_RECURSIVE}
    if not has_path_only and op != SET_ACL:
        _, pos = wire.take_whole_buffer(body, pos)
    if not has_path_only and op != SET_DATA:
        (count,) = _LENGTH.unpack_from(body, pos)
        pos += _LENGTH.size
        for _ in range(count):
            scheme, pos = wire.take_whole_buffer(body, pos + _LENGTH.size)
            if scheme not in SCHEMES:
                raise _ambiguous(request, "has an ACL scheme that the old server did not support")
            _, pos = wire.take_whole_buffer(body, pos)
    return pos + (12 if op == CREATE_TTL else 4)
