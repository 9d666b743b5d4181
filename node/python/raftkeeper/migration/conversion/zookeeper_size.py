"""Finds a lower bound for the memory that a ZooKeeper snapshot needs, without loading it.

The file's size is no such bound, because it has the full path of every znode. The format is described in the engine's
`zookeeper_format/snapshot.rs`.
"""

import struct

from raftkeeper.headroom.resource_checks import ZNODE_BYTES_MIN
from raftkeeper.migration.conversion.content import Content, unpacker
from raftkeeper.protocol.wire import take_buffer

_ACL_AND_STAT = struct.Struct("68x")
_parse_header = unpacker(">16xi")
_parse_count = unpacker(">i")
_parse_id_and_number = unpacker(">qi")


def measure_tree(snapshot: Content) -> int:
    """Return the least number of bytes that the snapshot's znodes take in memory, or raise CorruptData."""
    (sessions,) = snapshot.take(_parse_header)
    for _ in range(sessions):
        snapshot.take(_parse_id_and_number)
    (acls,) = snapshot.take(_parse_count)
    for _ in range(acls):
        _, entries = snapshot.take(_parse_id_and_number)
        for _ in range(entries):
            snapshot.take(_skip_acl_entry)
    return sum(iter(lambda: snapshot.take(_measure_znode), 0))


def _skip_acl_entry(data: bytes, pos: int) -> tuple[None, int]:
    _permissions, pos = _parse_count(data, pos)
    _scheme, pos = _parse_buffer(data, pos)
    _identity, pos = _parse_buffer(data, pos)
    return None, pos


def _measure_znode(data: bytes, pos: int) -> tuple[int, int]:
    """Return the least memory of the next znode, or 0 at the end of the tree."""
    path, pos = _parse_buffer(data, pos)
    if path == b"/":
        return 0, pos
    value, pos = _parse_buffer(data, pos)
    _ACL_AND_STAT.unpack_from(data, pos)  # raises if the record is incomplete
    _, _, name = path.rpartition(b"/")
    return ZNODE_BYTES_MIN + len(name) + len(value), pos + _ACL_AND_STAT.size


def _parse_buffer(data: bytes, pos: int) -> tuple[bytes, int]:
    value, end = take_buffer(data, pos)
    if end > len(data):
        raise IndexError  # makes `Content` read more
    return value, end
