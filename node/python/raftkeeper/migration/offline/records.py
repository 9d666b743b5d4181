"""What the files of ClickHouse Keeper and RaftKeeper 2.x (C++) say, as plain records in the order of the files.

The readers of both yield these, so whoever takes them in knows one form. A snapshot yields a `SnapshotHeader`, then
each `AclList` before the znodes that use it, and `Znode` and `Session` in any order: children may come before their
parents.
"""

import struct
from typing import NamedTuple

CONTAINER_OWNER = -(1 << 63)
TTL_OWNER = -(1 << 56)
"""ZooKeeper's mark of a TTL znode in `owner`: the highest byte is 0xFF, and the time to live is added."""

OPEN = 0
"""The `acl` of znodes that anybody may use."""


class AuthIdentity(NamedTuple):
    """Who a client is, or whom an ACL names: `digest`, `user:hash`."""

    scheme: str
    name: str


class AclEntry(NamedTuple):
    permissions: int
    who: AuthIdentity


class SnapshotHeader(NamedTuple):
    """The state that the snapshot holds."""

    log_index: int
    """The last entry of the log that is in it."""
    term: int
    zxid: int
    next_session: int


class AclList(NamedTuple):
    number: int
    entries: tuple[AclEntry, ...]


class Znode(NamedTuple):
    path: str
    data: bytes
    acl: int
    """The number of an `AclList`, or OPEN."""
    czxid: int
    mzxid: int
    pzxid: int
    ctime: int
    mtime: int
    version: int
    cversion: int
    """As the file has it; see `creates`."""
    aversion: int
    owner: int
    """The session of an ephemeral znode, or a mark as in ZooKeeper: CONTAINER_OWNER, TTL_OWNER plus milliseconds."""
    creates: int
    """Children that were ever created. Names of sequential znodes go on from here."""


class Session(NamedTuple):
    number: int
    timeout_ms: int
    identities: tuple[AuthIdentity, ...]


class LogRequest(NamedTuple):
    """A request that the log ordered, as a client sent it. Whether it succeeded is not in the log."""

    log_index: int
    term: int
    zxid: int | None
    """None where the log does not say it. Then each request that changes something takes the next one."""
    time_ms: int
    session: int
    xid: int
    op: int
    body: bytes


Record = SnapshotHeader | AclList | Znode | Session


_SESSION = struct.Struct("<q")
_WIRE = struct.Struct(">iii")
_WIRE_HEADER_BYTES = 8
"""What the length counts beside the body."""


def parse_logged_request(data: bytes) -> tuple[tuple[int, int, int, bytes], int]:
    """A request in a log of either server: (session, xid, op, body), and where it ends.

    session i64 little-endian; length i32, xid i32, op i32 and body as on the wire

    struct.error or ValueError where there is none.
    """
    (session,) = _SESSION.unpack_from(data)
    length, xid, op = _WIRE.unpack_from(data, _SESSION.size)
    begin = _SESSION.size + _WIRE.size
    end = begin + length - _WIRE_HEADER_BYTES
    if not begin <= end <= len(data):
        raise ValueError("the length of its request is damaged")
    return (session, xid, op, data[begin:end]), end
