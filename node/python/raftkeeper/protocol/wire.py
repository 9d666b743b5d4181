"""A codec for the ZooKeeper client protocol. It does no I/O.

It is deliberately independent of the Rust engine's codec, so that tests and checkers that use it do
not share the engine's bugs. ACLs stay encoded, because most callers only compare and forward them.

A `*_body` function encodes a request body, `*_request` adds the opcode, and `*_frame` adds the
length and xid.
"""

import struct
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

CREATE, DELETE, EXISTS, GET_DATA, SET_DATA, GET_ACL = 1, 2, 3, 4, 5, 6
GET_CHILDREN, SYNC, PING, GET_CHILDREN2, MULTI, CREATE2, MULTI_READ = 8, 9, 11, 12, 14, 15, 22
AUTH, SET_WATCHES, ADD_WATCH, CLOSE_SESSION = 100, 101, 106, -11
CREATE_SESSION = -10
"""The operation of a transaction. No client sends it."""
SET_ACL, RECONFIG, REMOVE_WATCHES, CREATE_CONTAINER, CREATE_TTL = 7, 16, 18, 19, 21
SASL, GET_EPHEMERALS, GET_ALL_CHILDREN_NUMBER, SET_WATCHES2, WHO_AM_I = 102, 103, 104, 105, 107
LIST_WITH_STATS_AND_DATA, LIST_WITH_OPTIONS = 506, 508
"""Extensions of ClickHouse Keeper, which ZooKeeper lacks."""
IMPORT, IMPORT_STATUS, GET_ACL_AND_TYPE = 7000, 7001, 7002
XID_EVENT, XID_PING, XID_AUTH, XID_SET_WATCHES = -1, -2, -4, -8
PERSISTENT, EPHEMERAL, SEQUENTIAL = 0, 1, 2
PERSISTENT_RECURSIVE = 1

OK, NO_NODE, NO_AUTH, BAD_VERSION, NODE_EXISTS, NOT_EMPTY = 0, -101, -102, -103, -110, -111
SYSTEM_ERROR, CONNECTION_LOSS, TIMED_OUT, BAD_ARGUMENTS, NOT_READ_ONLY = -1, -4, -7, -8, -119
INVALID_ACL = -114
RUNTIME_INCONSISTENCY, UNIMPLEMENTED, AUTH_FAILED, AUTHENTICATION_REQUIRED = -2, -6, -115, -124
SESSION_EXPIRED, QUOTA_EXCEEDED, THROTTLED = -112, -125, -127
ERRORS: Final = {
    SYSTEM_ERROR: "the server rejected the write: check its log for a memory alarm or a full disk",
    CONNECTION_LOSS: "the connection was lost",
    -5: "the server could not parse the request",
    UNIMPLEMENTED: "the server does not support this operation",
    TIMED_OUT: "the operation timed out",
    BAD_ARGUMENTS: "the server rejected the arguments",
    NO_NODE: "the znode does not exist",
    NO_AUTH: "permission denied by the ACL or by auth.applications_file",
    BAD_VERSION: "another client modified the znode on the target",
    -108: "ephemeral znodes cannot have children",
    NODE_EXISTS: "another client has an ephemeral znode at this path on the target",
    NOT_EMPTY: "the znode has children",
    SESSION_EXPIRED: "the session has expired",
    INVALID_ACL: "the ACL is empty, is larger than 64 KiB, or has an invalid scheme or ID. To write an x509 "
    "entry, even a superuser must present a trusted certificate",
    AUTHENTICATION_REQUIRED: "the server requires authentication with one of its auth.required_schemes",
    QUOTA_EXCEEDED: "a quota is exceeded",
    THROTTLED: "the server has no memory for more watches; raise its client.memory_bytes_max",
}

OPEN_ACL: Final = struct.pack(">iii5si6s", 1, 31, 5, b"world", 6, b"anyone")
READ_ACL: Final = struct.pack(">iii5si6s", 1, 1, 5, b"world", 6, b"anyone")
_EMPTY_ACL: Final = bytes(4)
PERMISSIONS: Final = {"create": 4, "delete": 8, "read": 1, "write": 2, "admin": 16}
"""The bit that represents each ACL permission. In text, a permission is abbreviated to its first letter."""
NO_PASSWORD: Final = bytes(16)
IMPORTER_PASSWORD: Final = b"raftkeeperimport"
"""Sent instead of NO_PASSWORD, to open a session with a held ensemble. Only a superuser can use that session."""
SASL_SCHEME: Final = "sasl"
"""The auth scheme for SASL. Its credentials are sent in a DIGEST-MD5 exchange instead of an auth request."""
SUPERUSER_SCHEME: Final = "token"
"""RaftKeeper's auth scheme for the superuser token."""

STAT: Final = struct.Struct(">qqqqiiiqiiq")
STAT_BYTES: Final = 68
_LENGTH = struct.Struct(">i")
_NULL = _LENGTH.pack(-1)
_OPERATION_AND_LENGTH = struct.Struct(">ii")
_REPLY_HEADER = struct.Struct(">iqi")
MULTI_HEADER = struct.Struct(">i?i")
MULTI_END: Final = MULTI_HEADER.pack(-1, True, -1)

_CONTAINER_OWNER: Final = -(1 << 63)
_TTL_BITS: Final = 40
TTL_MS_MAX: Final = (1 << _TTL_BITS) - 1
_TTL_MARK: Final = -(1 << 56) >> _TTL_BITS


class AclEntry(NamedTuple):
    permissions: int
    scheme: str
    identity: str


class Stat(NamedTuple):
    """A znode's Stat: its zxids, timestamps, versions, owner and sizes."""

    czxid: int
    mzxid: int
    ctime: int
    mtime: int
    version: int
    cversion: int
    aversion: int
    owner: int
    """The ID of the session that owns an ephemeral znode. Some servers also mark container and TTL znodes here."""
    data_length: int
    children: int
    pzxid: int

    @property
    def is_ephemeral(self) -> bool:
        """Whether the znode is ephemeral, as opposed to persistent, a container or a TTL znode."""
        owner = self.owner
        return owner not in (0, _CONTAINER_OWNER) and owner >> _TTL_BITS != _TTL_MARK

    @property
    def ttl_ms(self) -> int:
        """The time to live, or 0 if this is no TTL znode, or the server hides that."""
        return self.owner & TTL_MS_MAX if self.owner >> _TTL_BITS == _TTL_MARK else 0

    @property
    def may_have_lost_children(self) -> bool:
        """Whether any child of this znode might have been deleted in the past.

        Every supported server counts child creations in the cversion. If the cversion equals the
        number of children, no child was deleted.
        """
        return self.cversion != self.children


class ZnodeMetadata(NamedTuple):
    """A znode's ACL and Stat, as returned by getACL. The Stat includes the data length, but no data is fetched."""

    acl: bytes
    stat: Stat
    counter: int = 0
    """The approximate sequence counter, or 0 if it is unknown. The Stat reveals only the counter's lower 31 bits."""

    @property
    def creations(self) -> int:
        """The number of children ever created, which is the znode's sequence counter."""
        return count_creations(self.stat.cversion, self.stat.children, self.counter)


class Znode(NamedTuple):
    """A znode's data and encoded ACL."""

    data: bytes
    """The data without its length prefix. Null is represented as empty."""
    acl: bytes


class Response(NamedTuple):
    """A decoded response or watch event: the header fields and the undecoded body."""

    xid: int
    zxid: int
    error: int
    body: bytes

    def data(self) -> bytes:
        """Return the first length-prefixed field of the body, such as a znode's data or a created path."""
        return take_buffer(self.body, 0)[0]


class ConnectResponse(NamedTuple):
    """The response to a connect request. A timeout of 0 means that the session has expired."""

    timeout_ms: int
    session: int
    password: bytes


def count_creations(cversion: int, children: int, near: int = 0) -> int:
    """Return the number of children ever created under a znode, which is the znode's sequence counter.

    The cversion counts child creations and deletions, so the result is `(cversion + children) / 2`, with 32-bit
    wraparound. That is true of ZooKeeper and RaftKeeper. For other servers, see `transfer.counters`.

    This determines only the lower 31 bits. Of the possible counters, return the one closest to `near`.
    """
    lower = ((cversion + children) & 0xFFFFFFFF) >> 1
    return lower + max(0, (near - lower + (1 << 30)) >> 31 << 31)


def to_int32(number: int) -> int:
    """Wrap a number around, as the 32-bit versions of a Stat do."""
    return (number + (1 << 31)) % (1 << 32) - (1 << 31)


def split_by_size(lengths: Sequence[int], bytes_max: int) -> Iterator[slice]:
    """Split items with the given `lengths` into batches of at most `bytes_max`, and yield a slice per batch.

    An item larger than `bytes_max` gets a batch of its own.
    """
    start, size = 0, 0
    for at, length in enumerate(lengths):
        if at > start and size + length > bytes_max:
            yield slice(start, at)
            start, size = at, 0
        size += length
    if start < len(lengths):
        yield slice(start, len(lengths))


def buffer(data: bytes) -> bytes:
    """Prefix `data` with its length."""
    return _LENGTH.pack(len(data)) + data


def nullable_buffer(data: bytes | None) -> bytes:
    """Encode a buffer that may be null, which differs from an empty one."""
    return _NULL if data is None else buffer(data)


def string(text: str) -> bytes:
    """Encode a string as a UTF-8 buffer."""
    return buffer(text.encode())


def create_body(path: str, data: bytes, flags: int = PERSISTENT, acl: bytes = OPEN_ACL) -> bytes:
    """Encode the body of a create or create2 request."""
    return string(path) + buffer(data) + acl + _LENGTH.pack(flags)


def set_body(path: str, data: bytes, version: int = -1) -> bytes:
    """Encode the body of a setData request."""
    return string(path) + buffer(data) + _LENGTH.pack(version)


def delete_body(path: str, version: int = -1) -> bytes:
    """Encode the body of a delete request."""
    return string(path) + _LENGTH.pack(version)


def read_body(path: str, *, watch: bool = False) -> bytes:
    """Encode the body of an exists, getData, getChildren or getChildren2 request."""
    return string(path) + bytes([watch])


def request(operation: int, body: bytes) -> bytes:
    """Prefix `body` with its opcode. The session adds the length and xid."""
    return _LENGTH.pack(operation) + body


def path_request(operation: int, path: str, errors: str = "strict") -> bytes:
    """Encode a request whose only argument is a path: getACL or sync. `errors` is as in `str.encode`."""
    name = path.encode("utf-8", errors)
    return _OPERATION_AND_LENGTH.pack(operation, len(name)) + name


def read_request(operation: int, path: str, errors: str = "strict") -> bytes:
    """Encode an exists, getData, getChildren or getChildren2 request without a watch."""
    return path_request(operation, path, errors) + b"\0"


def first_children_request(path: str, count: int) -> bytes:
    """Encode a listWithOptions request for at most `count` children. `parse_names` decodes its response."""
    version = _LENGTH.pack(1)
    # The zero bytes turn off the watch, the filter, the Stats, the data, the recursion and the shuffling.
    return request(LIST_WITH_OPTIONS, version + string(path) + struct.pack(">5xIx", count))


def children_with_stats_request(path: str) -> bytes:
    """Encode a listWithStatsAndData request for all children and their Stats, without a watch or any data."""
    return path_request(LIST_WITH_STATS_AND_DATA, path) + b"\0\0\1\0"


def create_request(path: str, znode: Znode) -> bytes:
    return request(CREATE, create_body(path, znode.data, acl=znode.acl))


def set_data_request(path: str, data: bytes, version: int) -> bytes:
    return request(SET_DATA, set_body(path, data, version))


def delete_request(path: str) -> bytes:
    return request(DELETE, delete_body(path))


def watch_request(path: str) -> bytes:
    """Encode an addWatch request for a persistent recursive watch."""
    return request(ADD_WATCH, buffer(path.encode()) + _LENGTH.pack(PERSISTENT_RECURSIVE))


def multi_read_request(operation: int, paths: Sequence[str], errors: str = "strict") -> bytes:
    """Encode a multiRead request that contains the same read, without a watch, for each path."""
    header, pack = MULTI_HEADER.pack(operation, False, -1), _LENGTH.pack
    names = [path.encode("utf-8", errors) for path in paths]
    parts = [b"%b%b%b\0" % (header, pack(len(name)), name) for name in names]
    return request(MULTI_READ, b"".join(parts) + MULTI_END)


def auth_request(scheme: str, credential: bytes) -> bytes:
    """Encode an auth request, which adds an identity to the connection."""
    return request(AUTH, _LENGTH.pack(0) + buffer(scheme.encode()) + buffer(credential))


def connect_frame(
    timeout_ms: int,
    session: int = 0,
    password: bytes = NO_PASSWORD,
    last_zxid: int = 0,
    *,
    read_only: bool = False,
) -> bytes:
    """Encode a connect request for a new session, or for `session` if it is not 0."""
    header = struct.pack(">iqiq", 0, last_zxid, timeout_ms, session)
    return buffer(header + buffer(password) + bytes([read_only]))


def request_frame(xid: int, operation: int, body: bytes = b"") -> bytes:
    """Encode a request, including its length and xid."""
    return buffer(_LENGTH.pack(xid) + request(operation, body))


def auth_frame(scheme: str, credential: str) -> bytes:
    return buffer(
        _LENGTH.pack(XID_AUTH) + auth_request(scheme, credential.encode(errors="surrogateescape"))
    )


def ping_frame() -> bytes:
    return buffer(struct.pack(">ii", XID_PING, PING))


def take_frames(received: bytearray) -> list[bytes]:
    """Remove all complete frames from the start of `received`, and return their payloads."""
    frames = []
    at = 0
    while len(received) - at >= 4:
        end = at + 4 + int.from_bytes(received[at : at + 4], "big")
        if len(received) < end:
            break
        frames.append(bytes(received[at + 4 : end]))
        at = end
    del received[:at]
    return frames


def parse_connect_response(payload: bytes) -> ConnectResponse:
    """Decode the first frame that a server sends on a connection."""
    _, timeout_ms, session, length = struct.unpack_from(">iiqi", payload)
    return ConnectResponse(timeout_ms, session, payload[20 : 20 + length])


def parse_response(payload: bytes) -> Response:
    """Split the payload of a frame into the response header and the body."""
    xid, zxid, error = _REPLY_HEADER.unpack_from(payload)
    return Response(xid, zxid, error, payload[_REPLY_HEADER.size :])


def parse_data_and_stat(body: bytes) -> tuple[bytes, Stat]:
    """Return the data and the Stat of a getData response."""
    data, at = take_buffer(body, 0)
    return data, take_stat(body, at)[0]


def parse_stat(body: bytes) -> Stat:
    """Return the Stat at the end of a response body."""
    return tuple.__new__(Stat, STAT.unpack_from(body, len(body) - STAT_BYTES))


def parse_data(body: bytes) -> bytes:
    """Return the data of a getData response."""
    return body[4 : max(4, len(body) - STAT_BYTES)]


def parse_nullable_data(body: bytes) -> bytes | None:
    """Return the data of a getData response, or None if it is null."""
    return None if body.startswith(_NULL) else parse_data(body)


def parse_acl(body: bytes) -> bytes:
    """Return the encoded ACL of a getACL response. ClickHouse Keeper's empty ACL is returned as the open ACL."""
    acl = body[:-STAT_BYTES]
    return OPEN_ACL if acl == _EMPTY_ACL else acl


def decode_acl(acl: bytes, errors: str = "strict") -> list[AclEntry]:
    """Decode the ACL at the start of `acl`. `errors` selects how invalid UTF-8 is handled, as in `bytes.decode`."""
    entries, at = [], 4
    for _ in range(_LENGTH.unpack_from(acl)[0]):
        (permissions,) = _LENGTH.unpack_from(acl, at)
        scheme, at = take_buffer(acl, at + 4)
        identity, at = take_buffer(acl, at)
        entries.append(
            AclEntry(permissions, scheme.decode(errors=errors), identity.decode(errors=errors))
        )
    return entries


def encode_acl(entries: Sequence[AclEntry]) -> bytes:
    return _LENGTH.pack(len(entries)) + b"".join(
        _LENGTH.pack(entry.permissions) + string(entry.scheme) + string(entry.identity)
        for entry in entries
    )


def format_permissions(permissions: int) -> str:
    """Convert permission bits to letters, such as `cdrwa`."""
    return "".join(name[0] for name, bit in PERMISSIONS.items() if permissions & bit)


def parse_permissions(letters: str) -> int | None:
    """Convert letters such as `cdrwa` to permission bits. Return None if a letter is unknown."""
    bits = {name[0]: bit for name, bit in PERMISSIONS.items()}
    return sum(bits[letter] for letter in set(letters)) if set(letters) <= bits.keys() else None


def parse_names(body: bytes, errors: str = "strict") -> list[str]:
    """Return the child names of a getChildren response. `errors` is as in `bytes.decode`."""
    return _take_names(body, errors)[0]


def parse_children_with_stats(body: bytes) -> tuple[list[str], Stat, list[Stat]]:
    """Decode a listWithStatsAndData response: the names, the parent's Stat, and the children's in the same order."""
    names, at = _take_names(body, "strict")
    parent, at = take_stat(body, at)
    fields = STAT.iter_unpack(body[at + 4 : at + 4 + len(names) * STAT_BYTES])
    return names, parent, [tuple.__new__(Stat, one) for one in fields]


def _take_names(body: bytes, errors: str) -> tuple[list[str], int]:
    names, at, unpack = [], 4, _LENGTH.unpack_from
    for _ in range(unpack(body)[0]):
        start = at + 4
        at = start + max(unpack(body, at)[0], 0)
        names.append(body[start:at].decode("utf-8", errors))
    return names, at


def parse_identities(body: bytes) -> list[tuple[str, str]]:
    """Return the scheme and user of each identity in a whoAmI response."""
    (count,) = _LENGTH.unpack_from(body)
    found, at = [], 4
    for _ in range(count):
        scheme, at = take_buffer(body, at)
        user, at = take_buffer(body, at)
        found.append((scheme.decode(errors="replace"), user.decode(errors="replace")))
    return found


def format_hex(number: int) -> str:
    """Format a session ID or zxid as an unsigned hexadecimal string."""
    return hex(number % (1 << 64))


def describe_error(error: int) -> str:
    """Return a description of an error code for the user."""
    return ERRORS.get(error, f"error {error}")


def describe_list_error(error: int) -> str:
    """Return a description of the error in a getChildren response.

    Such a request has no argument that could be invalid, so BADARGUMENTS means that the list is too large.
    """
    if error == BAD_ARGUMENTS:
        return "the znode has too many children to list; the list exceeds the server's client.unsent_bytes_max"
    return describe_error(error)


def parse_multi_data(body: bytes) -> list[bytes | int]:
    """Decode the response to a multiRead of getData requests. Each item is a response's body, or an error code."""
    found: list[bytes | int] = []
    at, unpack = 0, struct.Struct(">i5xi").unpack_from
    end = len(body) - len(MULTI_END)
    while at < end:
        # `number` is the data length if the read succeeded, and the error code if it failed.
        operation, number = unpack(body, at)
        start = at + MULTI_HEADER.size
        if operation == GET_DATA:
            at = start + 4 + STAT_BYTES + max(number, 0)
            found.append(body[start:at])
        else:
            at = start + 4
            found.append(number)
    return found


def split_multi_read(operation: int, body: bytes) -> list[bytes] | None:
    """Return the body of each response in a multiRead of exists or of getData requests, or None if one failed.

    Only a failure has different formats in ZooKeeper and in ClickHouse Keeper.
    """
    found, at, unpack = [], 0, _LENGTH.unpack_from
    header, end = MULTI_HEADER.pack(operation, False, OK), len(body) - len(MULTI_END)
    while at < end:
        if not body.startswith(header, at):
            return None
        start = at + len(header)
        at = start + STAT_BYTES
        if operation == GET_DATA:
            at += 4 + max(unpack(body, start)[0], 0)
        found.append(body[start:at])
    return found


def parse_event(body: bytes) -> tuple[int, str]:
    """Return the type and path of a watch event. Types: 1 created, 2 deleted, 3 data changed, 4 children changed."""
    kind, _ = struct.unpack_from(">ii", body)
    return kind, take_buffer(body, 8)[0].decode()


def take_buffer(body: bytes, at: int) -> tuple[bytes, int]:
    """Return the buffer at offset `at` and the offset after it. A null buffer is returned as empty."""
    (length,) = _LENGTH.unpack_from(body, at)
    end = at + 4 + max(length, 0)
    return body[at + 4 : end], end


def take_whole_buffer(body: bytes, at: int) -> tuple[bytes, int]:
    """Return the same as `take_buffer`, but raise ValueError if the buffer is truncated."""
    data, end = take_buffer(body, at)
    if end > len(body):
        raise ValueError(f"invalid string length {end - at - 4}")
    return data, end


def take_stat(body: bytes, at: int) -> tuple[Stat, int]:
    """Return the Stat at offset `at` and the offset after it."""
    return Stat(*STAT.unpack_from(body, at)), at + STAT_BYTES
