"""The records that the parsers of RaftKeeper 2.x (C++) yield, in file order.

A snapshot yields a `SnapshotHeader` first, and each `AclList` before the znodes that use it.
`Znode` and `Session` records come in any order, so children may precede their parents.
"""

import struct
from typing import NamedTuple

from raftkeeper.protocol.wire import AclEntry

OPEN = 0
"""The `acl` value of znodes that are open to everyone."""


class AuthIdentity(NamedTuple):
    """An identity of a client, such as (`digest`, `user:hash`)."""

    scheme: str
    name: str


class SnapshotHeader(NamedTuple):
    """The log position of a snapshot, and the counters stored with it."""

    log_index: int
    """Index of the last log entry in the snapshot."""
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
    """The cversion as stored in the file. Use `creates` for the sequence counter."""
    aversion: int
    owner: int
    """The session of an ephemeral znode, or 0."""
    creates: int
    """Number of children ever created, which is the next sequence number."""


class Session(NamedTuple):
    number: int
    timeout_ms: int
    identities: tuple[AuthIdentity, ...]


class LogRequest(NamedTuple):
    """A client request from the log. The log does not record whether it succeeded."""

    log_index: int
    term: int
    time_ms: int
    session: int
    xid: int
    op: int
    body: bytes


Record = SnapshotHeader | AclList | Znode | Session


_SESSION = struct.Struct("<q")
_WIRE = struct.Struct(">iii")
_WIRE_HEADER_BYTES = 8
"""Size of the xid and opcode. A request's length field covers these bytes as well as the body."""


def parse_logged_request(data: bytes) -> tuple[tuple[int, int, int, bytes], int]:
    """Parse a request from a RaftKeeper 2.x log.

    The session is a little-endian i64. The length, xid, op and body follow in ZooKeeper's wire
    format.

    Returns:
        The tuple (session, xid, op, body), and the offset at which the request ends.

    Raises:
        struct.error: The header is truncated.
        ValueError: The length field is invalid.
    """
    (session,) = _SESSION.unpack_from(data)
    length, xid, op = _WIRE.unpack_from(data, _SESSION.size)
    begin = _SESSION.size + _WIRE.size
    end = begin + length - _WIRE_HEADER_BYTES
    if not begin <= end <= len(data):
        raise ValueError(f"invalid request length {length}")
    return (session, xid, op, data[begin:end]), end
