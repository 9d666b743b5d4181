"""Encoding of peer messages, and of the msgpack values used in handshakes and snapshot transfers.

The engine encodes and decodes messages from the field descriptions given here. A Raft message's
type number is its position in `raft.MESSAGES`. Other messages are numbered from
`_FIRST_NODE_MESSAGE`.
"""

from collections.abc import Iterator
from typing import Final, NamedTuple, cast, get_type_hints

import msgpack  # type: ignore[import-untyped]

from raftkeeper._engine import MessageCodec
from raftkeeper.raft import Entry, Membership
from raftkeeper.raft.messages import BATCH, CONFIG, MESSAGES, NOOP
from raftkeeper.server.interfaces import (
    Capacity,
    ControlMessage,
    Demand,
    Digest,
    DiskReport,
    Eligibility,
    ForwardedBatch,
    LeaseGrant,
    ReconfigRequest,
    ReconfigResult,
    Touches,
)

_FIRST_NODE_MESSAGE = 64


class Fragment(NamedTuple):
    """One piece of the bulk data (appends and write batches) queued on a peer connection.

    The receiver reassembles the pieces in order.
    """

    data: bytes


class FragmentAck(NamedTuple):
    """A message that acknowledges the oldest unacknowledged `Fragment`."""


type NodeMessage = ForwardedBatch | ControlMessage | Fragment | FragmentAck

NODE_MESSAGES: tuple[type[NodeMessage], ...] = (
    ForwardedBatch,
    Touches,
    Digest,
    ReconfigRequest,
    ReconfigResult,
    Eligibility,
    LeaseGrant,
    Capacity,
    DiskReport,
    Fragment,
    FragmentAck,
    Demand,
)
"""Non-Raft messages. Their position determines the type number, so only append to this tuple.

A new message needs a new protocol version, because an unknown type closes the link.
"""

_FIELDS = {
    "sender": "member",
    "to": "member",
    "context": "mark",
    "digest": "mark",
    "entries": "entries",
}
"""Wire types of the message fields whose type cannot be derived from their Python annotation.

The type `mark` is an opaque 64-bit value.
"""


def _describe(first: int, kinds: tuple[type, ...]) -> Iterator[tuple[int, type, list[str]]]:
    """Yield each message's type number, class and field types."""
    for number, kind in enumerate(kinds, first):
        hints = get_type_hints(kind)
        yield number, kind, [_FIELDS.get(field, hints[field].__name__) for field in hints]


MESSAGE_CODEC: Final = MessageCodec(
    [*_describe(0, MESSAGES), *_describe(_FIRST_NODE_MESSAGE, NODE_MESSAGES)],
    Entry,
    payload_checks={NOOP: None, BATCH: None, CONFIG: Membership.decode},
)
"""The message codec. It rejects entries of unknown kinds and entries with invalid payloads."""


class CodecError(ValueError):
    """A peer sent a malformed frame."""


def pack(value: object) -> bytes:
    """Encode a value as msgpack."""
    return cast("bytes", msgpack.packb(value))


def unpack(body: bytes) -> object:
    """Decode a msgpack value, with lists as tuples. Raise CodecError if it is malformed."""
    try:
        return cast("object", msgpack.unpackb(body, use_list=False))
    except (ValueError, TypeError, RecursionError) as error:
        raise CodecError(f"invalid msgpack: {error}") from error
