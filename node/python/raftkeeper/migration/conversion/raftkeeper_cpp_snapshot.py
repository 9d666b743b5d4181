"""Parses RaftKeeper 2.x (C++) snapshots, versions 0 to 3. A snapshot consists of several files, called objects.

    object = "SnapHead", version u8, batch*, "SnapTail", checksum u32
    batch  = length u32, CRC u32, body
    body   = kind i32, count i32, count times (length i32, element)

A version 0 object has only the batches. Versions 0 and 1 encode the body in protobuf, and version 3
compresses it with zstd.

Numbers in the layout above are little-endian, and numbers inside elements are big-endian. An object's checksum is
computed batch by batch, as the CRC of the checksum so far and the next batch's CRC. Version 3 comes from a branch
that was unreleased as of 2.3.
"""

import struct
import zlib
from collections.abc import Iterator, Sequence
from compression import zstd
from pathlib import Path

from raftkeeper.migration.conversion.content import (
    Content,
    CorruptFile,
    Progress,
    ignore_progress,
    parse_varint,
    read_chunks,
    unpacker,
)
from raftkeeper.migration.conversion.records import (
    OPEN,
    AclList,
    AuthIdentity,
    Record,
    Session,
    SnapshotHeader,
    Znode,
)
from raftkeeper.protocol import wire
from raftkeeper.protocol.wire import AclEntry
from raftkeeper.storage.snapshot_file import decompress_frame

HEAD, TAIL = b"SnapHead", b"SnapTail"
VERSION_MAX = 3

BATCH_BYTES_MAX = 1 << 30
"""Upper bound on the size of a batch. A batch holds 10,000 znodes, so this allows 100 KiB per znode."""

ZNODES, SESSIONS, NUMBERS, ACLS = 0, 4, 6, 7
"""The batch kinds that are converted."""

_BATCH = struct.Struct("<II")
_BODY = struct.Struct("<ii")
_LENGTH = struct.Struct("<i")
_SHORT, _LONG = struct.Struct(">i"), struct.Struct(">q")
_FLAGS_BYTES = 2
_OPEN_IDS = {0, -1}


def read_snapshot(
    objects: Sequence[Path],
    index: int,
    term: int,
    warnings: list[str],
    progress: Progress = ignore_progress,
) -> Iterator[Record]:
    """Yield the snapshot's records. `objects` must be in order; `index` and `term` come from their file names."""
    numbers: dict[str, int] = {}
    has_header = False
    for path in objects:
        for kind, version, elements, offset in _read_batches(path, progress):
            try:
                if kind == NUMBERS:
                    numbers |= dict(map(_parse_number, elements))
                    continue
                if not has_header:
                    has_header = True
                    yield _build_header(numbers, index, term, objects)
                if kind == ZNODES:
                    yield from (_parse_znode(element, version) for element in elements)
                elif kind == SESSIONS:
                    yield from (_parse_session(element, version) for element in elements)
                elif kind == ACLS and version > 0:
                    yield from map(_parse_acl_list, elements)
            except (ValueError, IndexError, struct.error) as error:
                raise CorruptFile(
                    path, offset, f"cannot decode a snapshot element: {error}"
                ) from error
    if "OBJECTCOUNT" not in numbers:
        warnings.append(
            f"{objects[0]} predates release 2.2 and has no object count, so missing "
            "files cannot be detected; compare the number of znodes with the old server"
        )


def compute_crc(data: bytes) -> int:
    """Compute zlib's CRC-32 with an initial register value of zero."""
    return zlib.crc32(data, 0xFFFFFFFF)


def _build_header(
    numbers: dict[str, int], index: int, term: int, objects: Sequence[Path]
) -> SnapshotHeader:
    """Build the snapshot header from the counters stored in the snapshot.

    The ZXID counter holds the next zxid to assign. The OBJECTCOUNT counter exists only from release
    2.2 on.
    """
    if "ZXID" not in numbers or "SESSIONID" not in numbers:
        raise CorruptFile(objects[0], 0, "the snapshot's ZXID or SESSIONID counter is missing")
    count = numbers.get("OBJECTCOUNT", len(objects))
    if count != len(objects):
        message = f"expected {count} snapshot objects, found {len(objects)}"
        raise CorruptFile(objects[0], 0, message)
    return SnapshotHeader(index, term, numbers["ZXID"] - 1, numbers["SESSIONID"])


def take_version(content: Content, magic: bytes, version_max: int) -> int:
    """Consume a file's header and return its version. Files of version 0 have no header."""
    if content.peek(len(magic)) != magic:
        return 0
    content.take(unpacker("8x"))
    (version,) = content.take(unpacker("<B"))
    if version > version_max:
        raise content.corrupt(
            f"unsupported format version {version}; the newest supported is {version_max}"
        )
    return version


def _read_batches(path: Path, progress: Progress) -> Iterator[tuple[int, int, list[bytes], int]]:
    """Yield (kind, version, elements, offset) for each batch."""
    content = Content(path, read_chunks(path, progress))
    if content.is_at_end():
        raise content.corrupt("the file is empty")
    version, checksum = take_version(content, HEAD, VERSION_MAX), 0
    while not content.is_at_end():
        if version > 0 and content.peek(len(TAIL)) == TAIL:
            content.take(unpacker("8x"))
            if content.take(unpacker("<I")) != (checksum,) or not content.is_at_end():
                raise content.corrupt(
                    "file checksum mismatch, or unexpected data after the checksum"
                )
            return
        offset = content.offset
        crc, body = content.take(_parse_batch)
        checksum = compute_crc(struct.pack("<II", checksum, crc))
        try:
            kind, elements = _parse_body(body, version)
        except (ValueError, IndexError, struct.error, zstd.ZstdError) as error:
            raise CorruptFile(path, offset, f"cannot decode a batch: {error}") from error
        yield kind, version, elements, offset
    if version > 0:
        raise content.corrupt("the file is truncated: its trailer is missing")


def _parse_batch(data: bytes, pos: int) -> tuple[tuple[int, bytes], int]:
    length, crc = _BATCH.unpack_from(data, pos)
    if length > BATCH_BYTES_MAX:
        raise ValueError(f"invalid batch length {length}")
    begin, end = pos + _BATCH.size, pos + _BATCH.size + length
    if end > len(data):
        raise IndexError
    body = data[begin:end]
    if compute_crc(body) != crc:
        raise ValueError("batch checksum mismatch")
    return (crc, body), end


def _parse_body(body: bytes, version: int) -> tuple[int, list[bytes]]:
    if version < 2:
        return _parse_protobuf(body)
    if version == 3:
        body = decompress_frame(body, BATCH_BYTES_MAX)
    kind, count = _BODY.unpack_from(body)
    pos, elements = _BODY.size, []
    for _ in range(count):
        (length,) = _LENGTH.unpack_from(body, pos)
        pos += _LENGTH.size
        elements.append(_slice(body, pos, length))
        pos += length
    if pos != len(body):
        raise ValueError("unexpected data after the last element")
    return kind, elements


def _parse_protobuf(body: bytes) -> tuple[int, list[bytes]]:
    """Parse the protobuf message {1: kind, 2: repeated {1: element}}."""
    kind, pos, elements = 0, 0, []
    while pos < len(body):
        tag, pos = parse_varint(body, pos)
        value, pos = parse_varint(body, pos)
        if tag == 1 << 3:
            kind = value
        elif tag == 2 << 3 | 2:
            item = _slice(body, pos, value)
            pos += value
            elements.append(_parse_item(item))
        else:
            raise ValueError(f"unknown protobuf field {tag >> 3}")
    return kind, elements


def _parse_item(item: bytes) -> bytes:
    if not item:
        return b""
    tag, pos = parse_varint(item, 0)
    length, pos = parse_varint(item, pos)
    if tag != 1 << 3 | 2 or pos + length != len(item):
        raise ValueError("malformed protobuf element")
    return item[pos:]


# Decoding of snapshot elements, which use ZooKeeper's wire format


def _slice(data: bytes, pos: int, length: int) -> bytes:
    if length < 0 or pos + length > len(data):
        raise ValueError(f"invalid length {length}")
    return data[pos : pos + length]


def _parse_number(element: bytes) -> tuple[str, int]:
    key, pos = wire.take_whole_buffer(element, 0)
    (value,) = _LONG.unpack_from(element, pos)
    return key.decode(), value


def _parse_identity(element: bytes, pos: int) -> tuple[AuthIdentity, int]:
    scheme, pos = wire.take_whole_buffer(element, pos)
    name, pos = wire.take_whole_buffer(element, pos)
    return AuthIdentity(scheme.decode(), name.decode()), pos


def _parse_session(element: bytes, version: int) -> Session:
    (number,), (timeout_ms,) = _LONG.unpack_from(element), _LONG.unpack_from(element, 8)
    identities, pos = [], 16
    if version > 0:
        (count,) = _SHORT.unpack_from(element, pos)
        pos += _SHORT.size
        for _ in range(count):
            identity, pos = _parse_identity(element, pos)
            identities.append(identity)
    return Session(number, timeout_ms, tuple(identities))


def _parse_acl_list(element: bytes) -> AclList:
    (number,) = _LONG.unpack_from(element)
    return AclList(number, _parse_entries(element, _LONG.size)[0])


def _parse_entries(element: bytes, pos: int) -> tuple[tuple[AclEntry, ...], int]:
    (count,) = _SHORT.unpack_from(element, pos)
    pos += _SHORT.size
    entries = []
    for _ in range(count):
        (permissions,) = _SHORT.unpack_from(element, pos)
        identity, pos = _parse_identity(element, pos + _SHORT.size)
        entries.append(AclEntry(permissions, *identity))
    return tuple(entries), pos


def _parse_znode(element: bytes, version: int) -> Znode:
    """Parse a znode. Version 0 has an inline ACL, which RaftKeeper 2.x never enforced, so it is ignored."""
    path, pos = wire.take_whole_buffer(element, 0)
    data, pos = wire.take_whole_buffer(element, pos)
    acl = OPEN
    if version == 0:
        _, pos = _parse_entries(element, pos)
    else:
        (acl,) = _LONG.unpack_from(element, pos)
        pos += _LONG.size
    pos += _FLAGS_BYTES
    if pos + wire.STAT.size != len(element):
        raise ValueError(
            f"invalid znode length: expected {pos + wire.STAT.size} bytes, got {len(element)}"
        )
    stat = wire.STAT.unpack_from(element, pos)
    czxid, mzxid, ctime, mtime, znode_version, creates, aversion, owner, _, _, pzxid = stat
    return Znode(
        path=path.decode(),
        data=data,
        acl=OPEN if acl in _OPEN_IDS else acl,
        czxid=czxid,
        mzxid=mzxid,
        pzxid=pzxid,
        ctime=ctime,
        mtime=mtime,
        version=znode_version,
        cversion=creates,
        aversion=aversion,
        owner=owner,
        creates=creates,
    )
