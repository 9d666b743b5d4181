"""Writes the file formats of RaftKeeper 2.x (C++), independently of the parser under test."""

import struct
from collections.abc import Sequence
from compression import zstd

from raftkeeper.migration.conversion.records import (
    AclList,
    AuthIdentity,
    LogRequest,
    Session,
    Znode,
)
from raftkeeper.protocol.wire import AclEntry

KINDS = {"znodes": 0, "sessions": 4, "numbers": 6, "acls": 7}


def crc(data: bytes) -> int:
    """Compute CRC-32 bit by bit, with zlib's polynomial, an initial value of zero and a final inversion."""
    value = 0
    for byte in data:
        value ^= byte
        for _ in range(8):
            value = value >> 1 ^ (0xEDB88320 if value & 1 else 0)
    return value ^ 0xFFFFFFFF


def text(value: str | bytes) -> bytes:
    data = value.encode() if isinstance(value, str) else value
    return struct.pack(">i", len(data)) + data


def identity(value: AuthIdentity) -> bytes:
    return text(value.scheme) + text(value.name)


def entries(found: Sequence[AclEntry]) -> bytes:
    encoded = [
        struct.pack(">i", entry.permissions) + identity(AuthIdentity(*entry[1:])) for entry in found
    ]
    return b"".join([struct.pack(">i", len(found)), *encoded])


def number(key: str, value: int) -> bytes:
    return text(key) + struct.pack(">q", value)


def acl(found: AclList) -> bytes:
    return struct.pack(">q", found.number) + entries(found.entries)


def session(found: Session, version: int) -> bytes:
    out = struct.pack(">qq", found.number, found.timeout_ms)
    if version == 0:
        return out
    return b"".join(
        [out, struct.pack(">i", len(found.identities)), *map(identity, found.identities)]
    )


def znode(node: Znode, version: int) -> bytes:
    acl_part = entries(()) if version == 0 else struct.pack(">q", node.acl)
    stat = struct.pack(">qqqq", node.czxid, node.mzxid, node.ctime, node.mtime)
    stat += struct.pack(">iii", node.version, node.cversion, node.aversion)
    stat += struct.pack(">qiiq", node.owner, len(node.data), 3, node.pzxid)
    flags = struct.pack(">??", node.owner != 0, False)
    return text(node.path) + text(node.data) + acl_part + flags + stat


def varint(value: int) -> bytes:
    out = bytearray()
    while value > 0x7F:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    return bytes([*out, value])


def protobuf(kind: int, elements: Sequence[bytes]) -> bytes:
    """Encode the protobuf message {1: kind, 2: repeated {1: bytes}}. Field 1 is omitted if `kind` is zero."""
    out = b"\x08" + varint(kind) if kind else b""
    for element in elements:
        item = b"\x0a" + varint(len(element)) + element
        out += b"\x12" + varint(len(item)) + item
    return out


def body(version: int, kind: int, elements: Sequence[bytes]) -> bytes:
    if version < 2:
        return protobuf(kind, elements)
    plain = struct.pack("<ii", kind, len(elements))
    plain += b"".join(struct.pack("<i", len(element)) + element for element in elements)
    return zstd.compress(plain) if version == 3 else plain


def snapshot_object(
    version: int, kind: str, elements: Sequence[bytes], per_batch: int = 2
) -> bytes:
    """Encode one snapshot file. An empty table is a batch of kind 0 with no elements."""
    out, checksum = [], 0
    groups = [elements[pos : pos + per_batch] for pos in range(0, len(elements), per_batch)]
    for group in groups or [[]]:
        content = body(version, KINDS[kind] if group else 0, group)
        out.append(struct.pack("<II", len(content), crc(content)) + content)
        checksum = crc(struct.pack("<II", checksum, crc(content)))
    if version == 0:
        return b"".join(out)
    tail = b"SnapTail" + struct.pack("<I", checksum)
    return b"".join([b"SnapHead", bytes([version]), *out, tail])


def log_entry(entry: LogRequest, kind: int = 1) -> bytes:
    wire = struct.pack(">ii", entry.xid, entry.op) + entry.body
    content = bytes([kind]) + struct.pack("<q", entry.session) + text(wire)
    content += struct.pack(">q", entry.time_ms)
    header = struct.pack("<QQII", entry.term, entry.log_index, len(content), crc(content))
    return header + content


LOG_HEAD = b"\0RaftLog\x01"
