"""The records of ClickHouse Keeper and RaftKeeper 2.x (C++) become a state of ours.

Their logs hold what clients asked for, and both servers count sessions, and RaftKeeper transactions, as they carry it
out. This does the same. Requests for znodes are carried out by our own machine, which knows those that ZooKeeper has.
The log does not say how a request ended. A request whose result may have been different there is refused.
"""

import base64
import hashlib
import struct
from collections.abc import Iterable, Iterator, Sequence
from typing import Protocol

from raftkeeper.migration.offline.content import ConversionError
from raftkeeper.migration.offline.records import (
    OPEN,
    AclEntry,
    AclList,
    AuthIdentity,
    LogRequest,
    Record,
    Session,
    SnapshotHeader,
    Znode,
)
from raftkeeper.server.system_paths import KEEPER, ZOOKEEPER, is_server_metadata

CREATE, DELETE, SET_DATA, SET_ACL, CHECK, MULTI, CREATE2 = 1, 2, 5, 7, 13, 14, 15
CREATE_CONTAINER, CREATE_TTL = 19, 21
CLOSE_SESSION, AUTH, UPDATE_SESSION = -11, 100, 998
NEW_SESSION = {-10, 997}

CHECK_NOT_EXISTS, CREATE_IF_NOT_EXISTS, REMOVE_RECURSIVE, TRY_REMOVE = 501, 502, 503, 505

CARRIED_OUT = {CREATE, DELETE, SET_DATA, SET_ACL, MULTI, CREATE2, CREATE_CONTAINER, CREATE_TTL}
CARRIED_OUT |= {CREATE_IF_NOT_EXISTS, REMOVE_RECURSIVE, TRY_REMOVE}
IN_MULTI = CARRIED_OUT - {SET_ACL, MULTI, REMOVE_RECURSIVE} | {CHECK, CHECK_NOT_EXISTS}
"""Whether a recursive delete fails where there is no znode depends on the server's release, and so does then all of
the multi. A check of a whole Stat (504) depends on how the server counted children."""

READS = {3, 4, 6, 8, 9, 11, 12, CHECK, 17, 18, 22, 101, 103, 104, 105, 106, 107}
READS |= {500, CHECK_NOT_EXISTS, 504, 506, 507}
"""Of both. They stand in the log where every read has to."""

READS_WITHOUT_ZXID = {3, 4, 8, 11, 12, AUTH, 101, 500}
"""What takes no transaction in RaftKeeper; its other reads do."""

CERTAIN_ENDS = {0, -101, -103, -108, -110, -111}
"""Success, and the errors that the tree alone decides. Other errors may differ: we do not know the old superuser,
and the old server accepts more names and ACLs than ZooKeeper."""

SCHEMES = {b"world", b"auth", b"digest"}
"""Both servers leave any other out of an ACL, or refuse it."""

RECONFIG = 16
"""Names members of the old ensemble."""

ZNODES_AT_ONCE = 2_000
"""Handed over together. Each may have a megabyte, but few have."""

TIMEOUT_MS_MAX = 0x7FFFFFFF

_LENGTH = struct.Struct(">i")
_MULTI_HEADER = struct.Struct(">i?i")
_TIMEOUTS = {20: struct.Struct(">8xq4x"), 16: struct.Struct(">8xi4x")}
"""Of a new session, by the length of the request: ClickHouse's, and RaftKeeper's."""

PlainZnode = tuple[str, bytes | None, tuple[int, ...]]


class State(Protocol):
    """What is needed of a `StateImport`."""

    zxid: int

    def put_acl(self, encoded: bytes) -> int: ...
    def put_znodes(self, znodes: Sequence[PlainZnode]) -> None: ...
    def put_session(self, session: int, timeout_ms: int) -> None: ...
    def request(  # noqa: PLR0917  as the engine has it
        self,
        session: int,
        op: int,
        body: bytes,
        auth: Sequence[tuple[str, str]],
        zxid: int,
        time_ms: int,
    ) -> int: ...


class Replay:
    """Follows a snapshot and its log."""

    def __init__(self, state: State, *, is_clickhouse: bool = False) -> None:
        self._state = state
        self._is_clickhouse = is_clickhouse
        self._uncertain_roots = {KEEPER} if is_clickhouse else {KEEPER, ZOOKEEPER}
        """Subtrees in which the result of a logged write depends on the old server's release or build."""
        self.skipped: list[str] = []
        """Paths of the old server's own znodes."""
        self.snapshot_position = (0, 0)
        """Term and index of the last entry in the snapshot."""
        self._next_session = 1
        self._sessions: dict[int, tuple[AuthIdentity, ...]] = {}
        self._acls = {OPEN: 0}
        """Ids of the state for the numbers of the snapshot."""
        self._time_ms = 0
        """The newest time of a znode. Requests of old releases of ClickHouse have none of their own."""

    def take_snapshot(self, records: Iterable[Record]) -> None:
        """All of it. The state is then that of the last entry in the snapshot."""
        znodes: list[PlainZnode] = []
        for record in self._without_server_znodes(records):
            if isinstance(record, Znode):
                self._uncertain_roots.discard(record.path)
                znodes.append(self._plain(record))
                if len(znodes) == ZNODES_AT_ONCE:
                    self._state.put_znodes(znodes)
                    znodes = []
            elif isinstance(record, AclList):
                self._acls[record.number] = self._state.put_acl(_encode_acl(record.entries))
            elif isinstance(record, Session):
                self._put_session(record)
            elif isinstance(record, SnapshotHeader):
                self._state.zxid, self._next_session = record.zxid, record.next_session
                self.snapshot_position = record.term, record.log_index
        self._state.put_znodes(znodes)

    def take_log(self, requests: Iterable[LogRequest]) -> None:
        """What changes something."""
        for request in requests:
            try:
                self._take_request(request)
            except (ValueError, struct.error) as error:
                said = f"entry {request.log_index} of the log does not decode: {error}"
                raise ConversionError(said) from error

    def _without_server_znodes(self, records: Iterable[Record]) -> Iterator[Record]:
        """Filter out the old server's own znodes. Its empty /keeper stays only as a parent of user data."""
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
        if has_children or keeper.data or (keeper.czxid and not self._is_clickhouse):
            yield keeper
        else:
            self.skipped.append(KEEPER)

    def _plain(self, znode: Znode) -> PlainZnode:
        acl = self._acls.get(znode.acl)
        if acl is None:
            raise ConversionError(f"{znode.path} has an ACL that the snapshot does not hold")
        self._time_ms = max(self._time_ms, znode.mtime)
        versions = (znode.version, znode.creates, znode.aversion)
        times = (znode.czxid, znode.mzxid, znode.pzxid, znode.ctime, znode.mtime)
        return znode.path, znode.data, (*times, *versions, znode.owner, acl)

    def _put_session(self, session: Session) -> None:
        self._sessions[session.number] = session.identities
        self._state.put_session(session.number, min(session.timeout_ms, TIMEOUT_MS_MAX))

    def _take_request(self, request: LogRequest) -> None:
        op, session = request.op, request.session
        if op in NEW_SESSION:
            self._count(request)
            self._begin_session(request)
        elif op == UPDATE_SESSION:
            self._count(request)
        elif op == CLOSE_SESSION:
            self._count(request)
            self._sessions.pop(session, None)
            self._carry_out(request)
        elif session in self._sessions:
            if op not in READS_WITHOUT_ZXID:
                self._count(request)
            if op == AUTH:
                self._authenticate(request)
            elif op in CARRIED_OUT:
                self._write(request)
            elif op not in READS and op != RECONFIG:
                raise _unknown(request, op)
        elif request.zxid is not None and op in CARRIED_OUT:
            # RaftKeeper drops it. ClickHouse Keeper uses such writes to delete containers and expired TTL znodes.
            raise _doubtful(request, "is a write without a session")

    def _write(self, request: LogRequest) -> None:
        if request.op == MULTI:
            _check_multi(request, self._uncertain_roots)
        else:
            _check_operation(request, 0, request.op, self._uncertain_roots)
        error = self._carry_out(request)
        if error not in CERTAIN_ENDS:
            raise _doubtful(request, f"fails here with error {error}, and may have succeeded there")

    def _count(self, request: LogRequest) -> None:
        self._state.zxid = self._state.zxid + 1 if request.zxid is None else request.zxid

    def _carry_out(self, request: LogRequest) -> int:
        auth = self._sessions.get(request.session, ())
        time_ms = request.time_ms or self._time_ms
        return self._state.request(
            request.session, request.op, request.body, auth, self._state.zxid, time_ms
        )

    def _begin_session(self, request: LogRequest) -> None:
        layout = _TIMEOUTS.get(len(request.body))
        if layout is None:
            raise _unknown(request, request.op)
        (timeout_ms,) = layout.unpack(request.body)
        self._put_session(Session(self._next_session, timeout_ms, ()))
        self._next_session += 1

    def _authenticate(self, request: LogRequest) -> None:
        """Body: kind i32, scheme, credentials. Both servers know scheme digest alone."""
        scheme, at = _take_string(request.body, _LENGTH.size)
        credentials, _ = _take_string(request.body, at)
        if scheme != b"digest" or credentials.count(b":") != 1:
            return
        hashed = base64.b64encode(hashlib.sha1(credentials, usedforsecurity=False).digest())
        who = AuthIdentity("digest", f"{credentials.partition(b':')[0].decode()}:{hashed.decode()}")
        known = self._sessions[request.session]
        if who not in known:
            self._sessions[request.session] = (*known, who)


def _unknown(request: LogRequest, op: int) -> ConversionError:
    return _doubtful(request, f"has operation {op}, which cannot be carried out here")


def _doubtful(request: LogRequest, what: str) -> ConversionError:
    return ConversionError(
        f"entry {request.log_index} of the log {what}: let the server write a snapshot (four-letter word csnp),"
        " stop it, and convert again"
    )


def _encode_acl(entries: Sequence[AclEntry]) -> bytes:
    """As on the wire."""
    out = [_LENGTH.pack(len(entries))]
    for entry in entries:
        out.append(_LENGTH.pack(entry.permissions))
        for text in entry.who:
            encoded = text.encode()
            out += [_LENGTH.pack(len(encoded)), encoded]
    return b"".join(out)


def _check_multi(request: LogRequest, uncertain_roots: set[str]) -> None:
    """Each operation in it must be known, or what our machine makes of it would be wrong."""
    body, at = request.body, 0
    while True:
        op, is_end, _ = _MULTI_HEADER.unpack_from(body, at)
        at += _MULTI_HEADER.size
        if is_end:
            return
        if op not in IN_MULTI:
            raise _unknown(request, op)
        at = _check_operation(request, at, op, uncertain_roots)


def _check_operation(request: LogRequest, at: int, op: int, uncertain_roots: set[str]) -> int:
    """Returns where it ends."""
    body = request.body
    encoded, at = _take_string(body, at)
    path = encoded.decode(errors="replace")
    if "/".join(path.split("/", 2)[:2]) in uncertain_roots:
        raise _doubtful(
            request, f"writes to {path}, with a result that depends on the old server's build"
        )
    has_path_only = op in {DELETE, CHECK, CHECK_NOT_EXISTS, TRY_REMOVE, REMOVE_RECURSIVE}
    if not has_path_only and op != SET_ACL:
        _, at = _take_string(body, at)
    if not has_path_only and op != SET_DATA:
        (count,) = _LENGTH.unpack_from(body, at)
        at += _LENGTH.size
        for _ in range(count):
            scheme, at = _take_string(body, at + _LENGTH.size)
            if scheme not in SCHEMES:
                raise _doubtful(request, "has an ACL of a scheme that the old server did not know")
            _, at = _take_string(body, at)
    return at + (12 if op == CREATE_TTL else 4)


def _take_string(body: bytes, at: int) -> tuple[bytes, int]:
    (length,) = _LENGTH.unpack_from(body, at)
    at += _LENGTH.size
    end = at + max(length, 0)
    if end > len(body):
        raise ValueError("a length in a request is damaged")
    return body[at:end], end
