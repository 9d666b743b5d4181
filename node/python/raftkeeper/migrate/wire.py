"""The records of ZooKeeper's client protocol that a migration speaks: bytes in, values out.

Data and ACLs stay as they are on the wire, because they are only compared and handed on. It must not know sockets.
"""

import struct
from typing import Final, NamedTuple

CREATE, DELETE, EXISTS, GET_DATA, SET_DATA, GET_ACL, SET_ACL = 1, 2, 3, 4, 5, 6, 7
GET_CHILDREN, SYNC, PING, GET_CHILDREN2, MULTI = 8, 9, 11, 12, 14
AUTH, ADD_WATCH, CLOSE_SESSION = 100, 106, -11
XID_EVENT, XID_PING, XID_AUTH = -1, -2, -4
PERSISTENT_RECURSIVE = 1

OK, NO_NODE, NO_AUTH, BAD_VERSION, NODE_EXISTS, NOT_EMPTY = 0, -101, -102, -103, -110, -111
SYSTEM_ERROR, CONNECTION_LOSS, TIMED_OUT = -1, -4, -7
ERRORS: Final = {
    SYSTEM_ERROR: "the server rejected the write: check its log for a memory alarm or a full disk",
    CONNECTION_LOSS: "the connection was lost",
    -5: "the server could not read the request",
    -6: "the server does not know this operation",
    TIMED_OUT: "the server has not done it in time",
    -8: "the server does not take these arguments",
    NO_NODE: "there is no such znode",
    NO_AUTH: "this identity may not do it",
    BAD_VERSION: "a client of the target has changed it meanwhile",
    -108: "an ephemeral znode has no children",
    NODE_EXISTS: "there is one already",
    NOT_EMPTY: "it has children",
    -112: "the session has expired",
    -114: "the server does not take this ACL, as where it has no logins of that scheme",
    -125: "a quota is used up",
}

OPEN_ACL: Final = struct.pack(">iii5si6s", 1, 31, 5, b"world", 6, b"anyone")
_EMPTY_ACL: Final = bytes(4)
NO_PASSWORD: Final = bytes(16)

_STAT = struct.Struct(">qq16xiiiqiiq")
STAT_BYTES: Final = 68
_LENGTH = struct.Struct(">i")


class Stat(NamedTuple):
    """What a migration wants to know of a znode's Stat."""

    czxid: int
    mzxid: int
    version: int
    children_version: int
    acl_version: int
    owner: int
    """The session of an ephemeral znode. Servers show 0 for containers and times to live, as for all others."""
    data_length: int
    children: int
    pzxid: int

    @property
    def may_have_lost_children(self) -> bool:
        """Whether a child may ever have been deleted. Each kind of server counts creations in the version."""
        return self.children_version != self.children

    @property
    def creations(self) -> int:
        """How many children were ever created, which is what the next sequential one is numbered by.

        A deletion counts in the version of the children too, and takes a child away.
        """
        return (self.children_version + self.children) // 2


class Znode(NamedTuple):
    """A znode as it is on the wire."""

    data: bytes
    """Without its length; none is the same as empty."""
    acl: bytes


def buffer(data: bytes) -> bytes:
    """A length and its bytes."""
    return _LENGTH.pack(len(data)) + data


def request(operation: int, body: bytes) -> bytes:
    """What `Session.ask` takes: it puts length and number in front."""
    return _LENGTH.pack(operation) + body


def path_request(operation: int, path: str) -> bytes:
    """getACL, sync."""
    return request(operation, buffer(path.encode()))


def read_request(operation: int, path: str) -> bytes:
    """exists, getData, getChildren, getChildren2, without a watch."""
    return request(operation, buffer(path.encode()) + b"\0")


def create_request(path: str, znode: Znode) -> bytes:
    body = buffer(path.encode()) + buffer(znode.data) + znode.acl + _LENGTH.pack(0)
    return request(CREATE, body)


def set_data_request(path: str, data: bytes, version: int) -> bytes:
    return request(SET_DATA, buffer(path.encode()) + buffer(data) + _LENGTH.pack(version))


def set_acl_request(path: str, acl: bytes, version: int) -> bytes:
    return request(SET_ACL, buffer(path.encode()) + acl + _LENGTH.pack(version))


def delete_request(path: str) -> bytes:
    return request(DELETE, buffer(path.encode()) + _LENGTH.pack(-1))


def watch_request(path: str) -> bytes:
    """A watch of everything at and below the path, until the session ends."""
    return request(ADD_WATCH, buffer(path.encode()) + _LENGTH.pack(PERSISTENT_RECURSIVE))


def counting_request(path: str, pairs: int) -> bytes:
    """A multi that creates and deletes a child so often: each time moves the counter of sequential names by one."""
    name = buffer(path.encode())
    create = struct.pack(">ibi", CREATE, 0, -1) + name + buffer(b"") + OPEN_ACL + _LENGTH.pack(0)
    delete = struct.pack(">ibi", DELETE, 0, -1) + name + _LENGTH.pack(-1)
    return request(MULTI, (create + delete) * pairs + struct.pack(">ibi", -1, 1, -1))


def connect_frame(timeout_ms: int) -> bytes:
    """Asks for a new session."""
    return buffer(struct.pack(">iqiq", 0, 0, timeout_ms, 0) + buffer(NO_PASSWORD) + b"\0")


def auth_frame(scheme: str, credential: str) -> bytes:
    body = _LENGTH.pack(0) + buffer(scheme.encode()) + buffer(credential.encode())
    return buffer(struct.pack(">ii", XID_AUTH, AUTH) + body)


def ping_frame() -> bytes:
    return buffer(struct.pack(">ii", XID_PING, PING))


def parse_stat(body: bytes) -> Stat:
    """The Stat at the end of a reply."""
    return Stat._make(_STAT.unpack_from(body, len(body) - STAT_BYTES))


def parse_data(body: bytes) -> bytes:
    """The data of getData's reply."""
    return body[4 : max(4, len(body) - STAT_BYTES)]


def parse_acl(body: bytes) -> bytes:
    """The list in getACL's reply, unread. ClickHouse Keeper has an empty one for a znode that is open to all."""
    acl = body[:-STAT_BYTES]
    return OPEN_ACL if acl == _EMPTY_ACL else acl


def parse_identities(acl: bytes) -> list[tuple[str, str]]:
    """Scheme and id of each entry of a list."""
    (count,) = _LENGTH.unpack_from(acl)
    found, at = [], 4
    for _ in range(count):
        scheme, at = _take_string(acl, at + 4)
        identity, at = _take_string(acl, at)
        found.append((scheme, identity))
    return found


def parse_names(body: bytes) -> list[str]:
    """The children in getChildren's reply."""
    (count,) = _LENGTH.unpack_from(body)
    names, at = [], 4
    for _ in range(count):
        name, at = _take_string(body, at)
        names.append(name)
    return names


def explain(error: int) -> str:
    return ERRORS.get(error, f"error {error}")


def parse_multi_error(error: int, body: bytes) -> int:
    """Of the whole request, or the first of one of its parts."""
    at = 0
    while error == OK and len(body) - at >= 13:  # a failed one answers an error for each part
        kind, _, error = struct.unpack_from(">ibi", body, at)
        if kind != -1:
            break
        at += 13
    return error


def parse_event(body: bytes) -> tuple[int, str]:
    """(1 created, 2 deleted, 3 changed; path)."""
    kind, _ = struct.unpack_from(">ii", body)
    return kind, _take_string(body, 8)[0]


def _take_string(body: bytes, at: int) -> tuple[str, int]:
    (length,) = _LENGTH.unpack_from(body, at)
    end = at + 4 + max(length, 0)
    return body[at + 4 : end].decode(), end
