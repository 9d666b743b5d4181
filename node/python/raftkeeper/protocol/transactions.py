"""Encodes multi requests whose writes apply only to the znode that a user has seen.

A version alone does not identify a znode, because one that is deleted and created again starts at version 0.
"""

import struct
from collections.abc import Sequence
from typing import Final, NamedTuple, Self

from raftkeeper.protocol import wire

CHECK_STAT: Final = 504
"""An operation of ClickHouse Keeper, which ZooKeeper lacks. It needs the read permission."""

Operation = tuple[int, bytes]
"""An opcode and the body of its request."""

_FAILED_RESULT: Final = struct.Struct(">9xi")
"""A result of a multi that has failed: a header, and an error code."""
_EXPECTED: Final = struct.Struct(">iq32si24s")
"""A data version, and a Stat of which only the czxid and the ACL version are set."""
_IGNORED: Final = b"\xff" * 32


class Seen(NamedTuple):
    """One incarnation of a znode, at one version of its data or its ACL."""

    czxid: int
    version: int

    @classmethod
    def of(cls, stat: wire.Stat) -> Self:
        return cls(stat.czxid, stat.version)

    @classmethod
    def from_number(cls, number: int) -> Self:
        return cls(number >> 32, wire.to_int32(number))

    def as_number(self) -> int:
        """Return both fields as one number, for a plan's step or a form."""
        return self.czxid << 32 | self.version % (1 << 32)


def check_operation(path: str, seen: Seen, acl_version: int = -1) -> Operation:
    """Encode an operation that fails with BADVERSION unless the znode has this czxid and these versions."""
    expected = _EXPECTED.pack(seen.version, seen.czxid, _IGNORED, acl_version, _IGNORED)
    return CHECK_STAT, wire.string(path) + expected


def multi_request(operations: Sequence[Operation]) -> bytes:
    """Encode a request that applies all operations or none."""
    parts = [wire.MULTI_HEADER.pack(operation, False, -1) + body for operation, body in operations]
    return wire.request(wire.MULTI, b"".join(parts) + wire.MULTI_END)


def find_failure(error: int, body: bytes) -> tuple[int, int]:
    """Return the position and the error of the operation that failed a multi, given its response, or (0, OK)."""
    if body and wire.MULTI_HEADER.unpack_from(body)[0] == -1:
        results = _FAILED_RESULT.iter_unpack(body.removesuffix(wire.MULTI_END))
        for position, (code,) in enumerate(results):
            if code not in {wire.OK, wire.RUNTIME_INCONSISTENCY}:
                return position, code
    return 0, error
