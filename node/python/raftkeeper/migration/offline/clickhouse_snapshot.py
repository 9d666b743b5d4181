"""Parses ClickHouse Keeper snapshots, versions 0 to 9. Numbers are little-endian; strings have a varuint length prefix.

    version u8, NuRaft metadata (with the last index and term),
    [5: zxid i64, digest version u8, [digest u64]], next session i64,
    [1: count u64, ACL lists], count u64, znodes, count u64, sessions, [cluster configuration]

Fields marked [n: ...] exist from version n on. Before version 5, the zxid is the last index. The
digest is not verified, because older releases computed it differently.
"""

import struct
from collections.abc import Iterator
from pathlib import Path

from raftkeeper.migration.offline.clickhouse_compression import uncompress
from raftkeeper.migration.offline.content import (
    RECORD_BYTES_MAX,
    Content,
    Parser,
    Progress,
    ignore_progress,
    parse_varint,
    unpacker,
)
from raftkeeper.migration.offline.records import (
    OPEN,
    TTL_OWNER,
    AclList,
    AuthIdentity,
    Record,
    Session,
    SnapshotHeader,
    Znode,
)
from raftkeeper.protocol.wire import AclEntry

VERSION_MAX = 9

_U32, _U64, _I64 = struct.Struct("<I"), struct.Struct("<Q"), struct.Struct("<q")
_PERMISSIONS = struct.Struct("<i")
_RAFT_SNAPSHOT = struct.Struct("<BQQ")
_OPEN_BEFORE_7 = (1 << 64) - 1
_take_byte, _take_count = unpacker("<B"), unpacker("<Q")
_take_i64 = unpacker("<q")


def read_snapshot(path: Path, progress: Progress = ignore_progress) -> Iterator[Record]:
    """Yield the snapshot's records. Raises CorruptFile if the file is truncated or corrupt."""
    content = Content(path, uncompress(path, progress))
    (version,) = content.take(_take_byte)
    if version > VERSION_MAX:
        raise content.corrupt(
            f"unsupported snapshot version {version}; the newest supported is {VERSION_MAX}"
        )
    index, term = content.take(_parse_raft_snapshot)
    zxid = index
    if version >= 5:
        (zxid,) = content.take(_take_i64)
        if content.take(_take_byte) != (0,):
            content.take(_take_count)
    (next_session,) = content.take(_take_i64)
    yield SnapshotHeader(index, term, zxid, next_session)
    if version >= 1:
        parse_list = _acl_list_parser(_U32 if version >= 7 else _U64)
        for _ in range(content.take(_take_count)[0]):
            yield content.take(parse_list)
    yield from _read_znodes(content, version)
    parse_session = _parse_session if version >= 1 else _parse_session_0
    for _ in range(content.take(_take_count)[0]):
        yield content.take(parse_session)
    if not content.is_at_end():
        content.take(_parse_string)
    if not content.is_at_end():
        raise content.corrupt("unexpected data after the end of the snapshot")


def _read_znodes(content: Content, version: int) -> Iterator[Record]:
    parse = _znode_parser(version)
    (count,) = content.take(_take_count)
    if version >= 1:
        for _ in range(count):
            yield content.take(parse)[0]
        return
    known: dict[tuple[AclEntry, ...], int] = {(): OPEN}
    for _ in range(count):
        znode, entries = content.take(parse)
        if entries not in known:
            known[entries] = len(known)
            yield AclList(known[entries], entries)
        yield znode._replace(acl=known[entries])


def _znode_parser(version: int) -> Parser[tuple[Znode, tuple[AclEntry, ...]]]:
    """Build a znode parser for one format version. The parser returns the znode and its inline ACL (version 0 only)."""
    layout = "<" + ("" if version == 0 else "Q" if version < 7 else "I")
    layout += ("B" if version < 6 else "") + "qqqqiiiq" + ("i" if version < 6 else "")
    layout += "iq" + ("i" if version < 7 else "q") + ("Q" if version in {4, 5} else "")
    numbers = struct.Struct(layout + ("B" if version >= 8 else ""))
    czxid = (version > 0) + (version < 6)  # index of the first stat field
    pzxid = czxid + 9 + (version < 6)

    def parse(data: bytes, pos: int) -> tuple[tuple[Znode, tuple[AclEntry, ...]], int]:
        path, pos = _parse_string(data, pos)
        value, pos = _parse_string(data, pos)
        entries: tuple[AclEntry, ...] = ()
        if version == 0:
            entries, pos = _parse_entries(data, pos)
        found = numbers.unpack_from(data, pos)
        pos += numbers.size
        owner = found[czxid + 7]
        if version >= 8 and found[-1]:
            (ttl_ms,) = _I64.unpack_from(data, pos)
            owner, pos = TTL_OWNER + ttl_ms, pos + _I64.size
        acl = found[0] if version > 0 and found[0] != _OPEN_BEFORE_7 else OPEN
        znode = Znode(
            path.decode(),
            value,
            acl,
            found[czxid],
            found[czxid + 1],
            found[pzxid],
            found[czxid + 2],
            found[czxid + 3],
            found[czxid + 4],
            found[czxid + 5],
            found[czxid + 6],
            owner,
            # The sequence counter. Use 0 for an ephemeral znode, because ClickHouse Keeper does not maintain its
            # counter.
            found[pzxid + 1] if owner <= 0 else 0,
        )
        return (znode, entries), pos

    return parse


def _parse_raft_snapshot(data: bytes, pos: int) -> tuple[tuple[int, int], int]:
    inner, end = _parse_string(data, pos)
    if len(inner) < _RAFT_SNAPSHOT.size:
        raise ValueError("the snapshot metadata has no last log index")
    _, index, term = _RAFT_SNAPSHOT.unpack_from(inner)
    return (index, term), end


def _acl_list_parser(number: struct.Struct) -> Parser[AclList]:
    def parse(data: bytes, pos: int) -> tuple[AclList, int]:
        (found,) = number.unpack_from(data, pos)
        entries, pos = _parse_entries(data, pos + number.size)
        return AclList(found, entries), pos

    return parse


def _parse_entries(data: bytes, pos: int) -> tuple[tuple[AclEntry, ...], int]:
    (count,) = _U64.unpack_from(data, pos)
    pos += _U64.size
    entries = []
    for _ in range(count):
        (permissions,) = _PERMISSIONS.unpack_from(data, pos)
        identity, pos = _parse_identity(data, pos + _PERMISSIONS.size)
        entries.append(AclEntry(permissions, *identity))
    return tuple(entries), pos


def _parse_session(data: bytes, pos: int) -> tuple[Session, int]:
    session, pos = _parse_session_0(data, pos)
    (count,) = _U64.unpack_from(data, pos)
    pos += _U64.size
    identities = []
    for _ in range(count):
        identity, pos = _parse_identity(data, pos)
        identities.append(identity)
    return session._replace(identities=tuple(identities)), pos


def _parse_session_0(data: bytes, pos: int) -> tuple[Session, int]:
    (number,), (timeout_ms,) = _I64.unpack_from(data, pos), _I64.unpack_from(data, pos + 8)
    return Session(number, timeout_ms, ()), pos + 16


def _parse_identity(data: bytes, pos: int) -> tuple[AuthIdentity, int]:
    scheme, pos = _parse_string(data, pos)
    name, pos = _parse_string(data, pos)
    return AuthIdentity(scheme.decode(), name.decode()), pos


def _parse_string(data: bytes, pos: int) -> tuple[bytes, int]:
    # Most lengths have one byte, and this runs twice per znode.
    length, pos = (data[pos], pos + 1) if data[pos] < 0x80 else parse_varint(data, pos)
    if length > RECORD_BYTES_MAX:
        raise ValueError(f"invalid string length {length}")
    if pos + length > len(data):
        raise IndexError
    return data[pos : pos + length], pos + length
