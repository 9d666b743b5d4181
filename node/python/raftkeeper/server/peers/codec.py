"""What members say to each other: messages on their links, and plain values where they speak in turns.

The engine makes and reads the bytes of messages. It is told here what each of them holds. A Raft message has its
place in `raft.MESSAGES` as number on the wire. Other messages between nodes, as forwarded batches, touches and
digests, have numbers of their own, far behind.
"""

from collections.abc import Iterator
from typing import Final, NamedTuple, TypeAlias, cast, get_type_hints

import msgpack  # type: ignore[import-untyped]

from raftkeeper._engine import MessageCodec, frame_body
from raftkeeper.raft import Entry, Membership
from raftkeeper.raft.messages import BATCH, CONFIG, MESSAGES, NOOP
from raftkeeper.server.write_path.interfaces import Capacity, ForwardedBatch, LeaseGrant

_FIRST_NODE_MESSAGE = 64


class Touches(NamedTuple):
    """Sessions the sender has heard of, for the leader of `term`."""

    term: int
    touches: bytes


class Digest(NamedTuple):
    """The sender's state at `index` has this digest."""

    index: int  # type: ignore[assignment]  # hides tuple.index(), which nobody asks a digest for
    zxid: int
    digest: int


class ReconfigRequest(NamedTuple):
    """A client of the sender asks for a change of the membership; `body` as it came."""

    number: int
    """The sender's, to be given back with the answer."""
    body: bytes


class ReconfigResult(NamedTuple):
    """What became of the `ReconfigRequest` of this number."""

    number: int
    error: int
    """The protocol's code without its sign; 0 when it is done."""
    config_index: int
    """Of the membership that counts since."""


class Eligibility(NamedTuple):
    """Why the sender should not lead, '' when it may, for the leader of `term`."""

    term: int
    ineligible: str


class DiskReport(NamedTuple):
    """The sender's recent mean fsync time."""

    fsync_us: int


class Fragment(NamedTuple):
    """The next bytes of the frames that were queued by flow control."""

    data: bytes


class FragmentAck(NamedTuple):
    """Acknowledges the oldest unacknowledged `Fragment`."""


NodeMessage: TypeAlias = (
    ForwardedBatch
    | Touches
    | Digest
    | ReconfigRequest
    | ReconfigResult
    | Eligibility
    | LeaseGrant
    | Capacity
    | DiskReport
    | Fragment
    | FragmentAck
)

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
)
"""The place of each, and `_FIRST_NODE_MESSAGE`, is its number on the wire: append here, never insert. A word
that is new needs a new protocol version, because what is not known ends a link.
"""

FRAME_HEAD_BYTES: Final = len(frame_body(b""))
_FIELDS = {
    "sender": "member",
    "to": "member",
    "context": "mark",
    "digest": "mark",
    "entries": "entries",
}
"""What fields hold whose type does not tell it. A mark is not counted with, and has all 64 bits."""


def _describe(first: int, kinds: tuple[type, ...]) -> Iterator[tuple[int, type, list[str]]]:
    """Number and class of each message, and what its fields hold."""
    for number, kind in enumerate(kinds, first):
        hints = get_type_hints(kind)
        yield number, kind, [_FIELDS.get(field, hints[field].__name__) for field in hints]


MESSAGE_CODEC: Final = MessageCodec(
    [*_describe(0, MESSAGES), *_describe(_FIRST_NODE_MESSAGE, NODE_MESSAGES)],
    Entry,
    payload_checks={NOOP: None, BATCH: None, CONFIG: Membership.decode},
)
"""Entries of other kinds are refused, and those whose payload does not pass its check."""


class CodecError(ValueError):
    """A body that no member of a known version sends."""


def pack(value: object) -> bytes:
    """The bytes of a plain value."""
    return cast("bytes", msgpack.packb(value))


def unpack(body: bytes) -> object:
    """Any msgpack value, lists as tuples. Raises CodecError."""
    try:
        return cast("object", msgpack.unpackb(body, use_list=False))
    except (ValueError, TypeError, RecursionError) as error:
        raise CodecError(f"not msgpack: {error}") from error
