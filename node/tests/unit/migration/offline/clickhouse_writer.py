"""Writes ClickHouse Keeper's file formats, independently of the parser under test."""

import struct
from collections.abc import Sequence

import lz4.block
import siphashc
import zstandard
from clickhouse_cityhash.cityhash import CityHash128

from raftkeeper.migration.offline.records import (
    CONTAINER_OWNER,
    TTL_OWNER,
    AclList,
    AuthIdentity,
    LogRequest,
    Session,
    SnapshotHeader,
    Znode,
)


def varuint(number: int) -> bytes:
    out = bytearray()
    while number > 0x7F:
        out.append(number & 0x7F | 0x80)
        number >>= 7
    return bytes([*out, number])


def text(value: str | bytes) -> bytes:
    data = value.encode() if isinstance(value, str) else value
    return varuint(len(data)) + data


def u64(number: int) -> bytes:
    return struct.pack("<Q", number)


def snapshot(
    version: int,
    head: SnapshotHeader,
    acls: Sequence[AclList],
    znodes: Sequence[Znode],
    sessions: Sequence[Session],
    *,
    with_digest: bool = True,
) -> bytes:
    """Encode an uncompressed snapshot."""
    raft = struct.pack("<BQQQ", 1, head.log_index, head.term, 0) + b"cluster"
    out = [bytes([version]), text(raft)]
    if version >= 5:
        out.append(struct.pack("<qB", head.zxid, 3 if with_digest else 0))
        out.append(u64(99) if with_digest else b"")
    out.append(struct.pack("<q", head.next_session))
    lists = {acl.number: entries(acl) for acl in acls}
    if version >= 1:
        out.append(u64(len(acls)))
        for number, encoded in lists.items():
            out += [struct.pack("<I" if version >= 7 else "<Q", number), encoded]
    out.append(u64(len(znodes)))
    out += [znode(version, node, lists) for node in znodes]
    out.append(u64(len(sessions)))
    for session in sessions:
        out.append(struct.pack("<qq", session.number, session.timeout_ms))
        if version >= 1:
            out += [u64(len(session.identities)), *map(identity, session.identities)]
    return b"".join([*out, text(b"configuration")])


def entries(acl: AclList) -> bytes:
    encoded = [
        struct.pack("<i", entry.permissions) + identity(AuthIdentity(*entry[1:]))
        for entry in acl.entries
    ]
    return b"".join([u64(len(acl.entries)), *encoded])


def identity(value: AuthIdentity) -> bytes:
    return text(value.scheme) + text(value.name)


def znode(version: int, node: Znode, lists: dict[int, bytes]) -> bytes:
    is_ttl = TTL_OWNER <= node.owner < 0
    out = [text(node.path), text(node.data)]
    if version == 0:
        out.append(lists.get(node.acl, u64(0)))
    else:
        out.append(struct.pack("<I" if version >= 7 else "<Q", node.acl))
    if version < 6:
        out.append(b"\0")
    out.append(struct.pack("<qqqq", node.czxid, node.mzxid, node.ctime, node.mtime))
    out.append(struct.pack("<iii", node.version, node.cversion, node.aversion))
    out.append(struct.pack("<q", 0 if is_ttl else node.owner))
    if version < 6:
        out.append(struct.pack("<i", len(node.data)))
    out.append(struct.pack("<iq", 7, node.pzxid))
    counter = 12345 if node.owner > 0 else node.creates  # ephemeral znodes get an arbitrary value
    out.append(struct.pack("<q" if version >= 7 else "<i", counter))
    if version in {4, 5}:
        out.append(u64(200))
    if version >= 8:
        out.append(struct.pack("<?", is_ttl))
        out.append(struct.pack("<q", node.owner - TTL_OWNER) if is_ttl else b"")
    assert version >= 9 or node.owner != CONTAINER_OWNER
    return b"".join(out)


def blocks(body: bytes, method: int, block_bytes: int = 1000) -> bytes:
    """Compress with ClickHouse's block format."""
    out = []
    for pos in range(0, len(body), block_bytes):
        plain = body[pos : pos + block_bytes]
        packed = {
            0x82: lambda data: lz4.block.compress(data, store_size=False),
            0x90: zstandard.ZstdCompressor().compress,
            0x02: bytes,
        }[method](plain)
        block = struct.pack("<BII", method, len(packed) + 9, len(plain)) + packed
        checksum = CityHash128(block)
        out += [struct.pack("<QQ", checksum >> 64, checksum & (1 << 64) - 1), block]
    return b"".join(out)


def zstd(body: bytes) -> bytes:
    return zstandard.ZstdCompressor(write_checksum=True).compress(body)


def request(entry: LogRequest, *, release: int = 3) -> bytes:
    """Encode a request as ClickHouse Keeper logs it.

    `release` selects the log format: 1 adds the timestamp, 2 adds the zxid and digest, and 3 adds another 32-bit
    field.
    """
    wire = struct.pack(">ii", entry.xid, entry.op) + entry.body
    out = struct.pack("<q", entry.session) + struct.pack(">i", len(wire)) + wire
    if release >= 1:
        out += struct.pack("<q", entry.time_ms)
    if release >= 2:
        out += struct.pack("<qBQ", entry.zxid, 3, 77)
    return out + (struct.pack(">I", 0) if release >= 3 else b"")


def log_record(index: int, term: int, content: bytes, kind: int = 1, version: int = 2) -> bytes:
    rest = struct.pack("<BQQiQ", version, index, term, kind, len(content)) + content
    return u64(siphashc.siphash(b"\0" * 16, rest)) + rest
