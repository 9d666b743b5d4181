"""Tests of the peer codec's round trips, framing, and rejection of malformed input."""

from typing import Any

import msgpack
import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftkeeper._engine import FrameReader, frame_body
from raftkeeper.raft import Entry, EntryKind, Membership
from raftkeeper.raft.messages import (
    MESSAGES,
    Append,
    AppendReply,
    CommitOffer,
    Heartbeat,
    HeartbeatReply,
    PreVoteReply,
    PreVoteRequest,
    ReadReply,
    ReadRequest,
    Receipt,
    Removed,
    SnapshotOffer,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from raftkeeper.server.interfaces import (
    Capacity,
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
from raftkeeper.server.peers.codec import MESSAGE_CODEC, NODE_MESSAGES, Fragment, FragmentAck

NUMBERS = st.integers(0, (1 << 63) - 1)
VALUES: dict[object, st.SearchStrategy[Any]] = {
    int: NUMBERS,
    bool: st.booleans(),
    bytes: st.binary(max_size=50),
    str: st.text(max_size=50),
}


@st.composite
def messages(draw: st.DrawFn) -> Any:
    """Generate a message of any type."""
    kind = draw(st.sampled_from([*MESSAGES, *NODE_MESSAGES]))
    if kind is Append:
        return draw(appends())
    from typing import get_type_hints

    hints = get_type_hints(kind)
    return kind(*(draw(VALUES[hints[field]]) for field in kind._fields))


@st.composite
def appends(draw: st.DrawFn) -> Append:
    """Generate an append with consecutive entries."""
    prev = draw(st.integers(0, 1 << 40))
    terms = sorted(draw(st.lists(st.integers(1, 100), max_size=5)))
    entries = tuple(
        Entry(prev + 1 + position, term, EntryKind.BATCH, draw(st.binary(max_size=30)))
        for position, term in enumerate(terms)
    )
    return Append(1, 2, 100, prev, 0, entries, draw(NUMBERS), draw(NUMBERS))


def read(frames: bytes) -> list[Any]:
    """Decode all messages in `frames`."""
    return MESSAGE_CODEC.read(FrameReader(1 << 20), frames)


TWO_ENTRIES = (Entry(65536, 6, EntryKind.NOOP, b""), Entry(65537, 7, EntryKind.BATCH, b"ab"))
ON_THE_WIRE: list[tuple[Any, str]] = [
    (
        PreVoteRequest(1, 2, 300, 70000, 299),
        "0f000000edc58f527452339196000102cd012cce00011170cd012b",
    ),
    (PreVoteReply(2, 1, 300, granted=True), "0900000030c519e1682e9b6e96010201cd012cc3c2"),
    (
        VoteRequest(1, 2, 127, 128, 255, forced=False),
        "0a000000ef79fdf371370732970201027fcc80ccffc2",
    ),
    (VoteReply(2, 1, 256, granted=False), "080000001fc2342154070c1795030201cd0100c2"),
    (
        Append(1, 2, 7, 65535, 6, TWO_ENTRIES, 65536, 1 << 32),
        (
            "2e000000f14b9f406a506a1d9904010207cdffff069294ce000100000601c40094ce000100010702c402"
            "6162ce00010000cf0000000100000000"
        ),
    ),
    (Append(1, 2, 7, 10, 6, (), 9, 0), "0a0000006c50745c6c08fcf799040102070a06900900"),
    (
        AppendReply(2, 1, 7, 65535, True, 65537, 0, (1 << 32) - 1),
        "140000007c55e29e01f650df9905020107cdffffc3ce0001000100ceffffffff",
    ),
    (Heartbeat(1, 2, 300, 100000, 77), "0d0000004751343accd3d75396060102cd012cce000186a04d"),
    (HeartbeatReply(2, 1, 300, 77), "08000000f44124f4dedca71595070201cd012c4d"),
    (SnapshotOffer(1, 2, 3, (1 << 63) - 1), "0e00000007f2c88665762acb9508010203cf7fffffffffffffff"),
    (TimeoutNow(1, 2, 3), "0500000030e4e2fea17f9cea9409010203"),
    (ReadRequest(2, 1, 3, (1 << 64) - 1), "0e0000004b06813cb369c606950a020103cfffffffffffffffff"),
    (
        ReadReply(1, 2, 3, (1 << 64) - 1, 5),
        "0f00000076163241386ce010960b010203cfffffffffffffffff05",
    ),
    (Removed(1, 2, 3), "050000007b7f8558eb80bd82940c010203"),
    (CommitOffer(1, 2, 3, 300), "0800000060dd501b5c24bbc4950d010203cd012c"),
    (Receipt(1, 2, 3, 300), "0800000038a855a3ee4ac578950e010203cd012c"),
    (ForwardedBatch(3, 1, b"batch"), "0c000000557b1e69f8923d5d95400301c405626174636800"),
    (Touches(3, b""), "06000000ae132586491db194944103c40000"),
    (Digest(7, 8, (1 << 64) - 1), "0d000000fb35b5027741f45894420708cfffffffffffffffff"),
    (ReconfigRequest(1, b"r"), "0600000057af284c94b8eaac934301c40172"),
    (ReconfigResult(1, 14, 5), "05000000f60658f0830112989444010e05"),
    (Eligibility(3, "no röom"), "110000008b4495637f53a735964503a86e6f2072c3b66f6dc400a0c400"),
    (LeaseGrant(b"g", 7, False), "0a000000b43c29885fd6d3859646c4016707c200c400"),
    (Capacity(3, 100, under_pressure=True), "05000000becaf402daf4be6a94470364c3"),
    (DiskReport(500), "05000000c5bee8e1024e59bf9248cd01f4"),
    (Fragment(b"part"), "0800000096509b8a6a52b4829249c40470617274"),
    (FragmentAck(), "0200000059d15c0c1f2d3db0914a"),
    (Demand(7, 90, 100), "05000000f56d58d3eb70833d944b075a64"),
]
"""Recorded encodings of peer messages. Changing one breaks compatibility between releases."""


@pytest.mark.parametrize(("message", "frame"), ON_THE_WIRE)
def test_wire_format_is_stable(message: Any, frame: str) -> None:
    assert MESSAGE_CODEC.frame(message).hex() == frame
    assert read(bytes.fromhex(frame)) == [message]


def test_every_message_type_has_a_golden_encoding() -> None:
    assert {type(message) for message, _ in ON_THE_WIRE} == {*MESSAGES, *NODE_MESSAGES}


@given(messages())
def test_messages_round_trip(message: Any) -> None:
    (decoded,) = read(MESSAGE_CODEC.frame(message))
    assert decoded == message
    assert type(decoded) is type(message)
    if isinstance(decoded, Append):
        assert all(type(entry) is Entry for entry in decoded.entries)


@given(st.binary(max_size=200))
def test_garbage_input_raises_only_value_error(body: bytes) -> None:
    try:
        read(frame_body(body))
    except ValueError:
        pass


JSON = st.recursive(
    st.none() | st.booleans() | st.integers(-(1 << 63), (1 << 64) - 1) | st.binary() | st.text(),
    lambda inner: st.lists(inner) | st.dictionaries(st.integers() | st.text(), inner),
)


@given(st.integers(0, 70), st.lists(JSON, max_size=9))
@pytest.mark.slow
def test_decoded_integer_fields_are_never_negative(number: int, values: list[Any]) -> None:
    try:
        (message,) = read(frame_body(msgpack.packb([number, *values])))
    except ValueError, OverflowError:
        return
    assert all(value >= 0 for value in message if type(value) is int)


@pytest.mark.parametrize(
    "row",
    [
        [6, 1, 2, 3, 4, -5],
        [6, 1, 2, 3, 4, 1 << 63],
        [6, 1, 2, 3, 4, True],
        [6, 1, 2, 3, 4],
        [6, 1, 2, 3, 4, 5, 6],
        [3, 1, 2, 3, 1],
        [99, 1],
        [-1],
        [],
        [b"6"],
        {"a": 1},
        None,
    ],
)
def test_message_with_malformed_fields_is_rejected(row: Any) -> None:
    with pytest.raises(ValueError, match=r"row|message"):
        read(frame_body(msgpack.packb(row)))


@pytest.mark.parametrize(
    "entries",
    [
        [[12, 1, 2, b""]],  # a gap after prev_index
        [[11, 1, 2, b""], [11, 1, 2, b""]],
        [[11, 3, 2, b""], [12, 2, 2, b""]],  # a decreasing term
        [[11, 9, 2, b""]],  # a term above the leader's
        [[11, 1, 7, b""]],  # an unknown kind
        [[11, 1, 3, b"no membership"]],
        [[11, 1, 2]],
        [[11, 1, 2, "text"]],
        [11],
    ],
)
def test_append_with_invalid_entries_is_rejected(entries: list[Any]) -> None:
    with pytest.raises(ValueError, match=r"entry|entries|membership"):
        read(frame_body(msgpack.packb([4, 1, 2, 5, 10, 1, entries, 0, 0])))


def test_append_with_membership_round_trips() -> None:
    entry = Entry(1, 1, EntryKind.CONFIG, Membership.of([1, 2, 3]).encode())
    append = Append(1, 2, 1, 0, 0, (entry,), 0, 0)
    assert read(MESSAGE_CODEC.frame(append)) == [append]


@given(st.lists(st.binary(max_size=300), max_size=20), st.integers(1, 50))
def test_frame_decoding_is_independent_of_stream_chunking(bodies: list[bytes], step: int) -> None:
    stream = b"".join(frame_body(body) for body in bodies)
    reader = FrameReader(1000)
    found = []
    for at in range(0, len(stream), step):
        reader.add(stream[at : at + step])
        while (body := reader.next_body()) is not None:
            found.append(body)
    assert found == bodies
    assert reader.take_rest() == b""


@given(st.lists(messages(), max_size=10), st.integers(1, 50))
def test_message_decoding_is_independent_of_stream_chunking(sent: list[Any], step: int) -> None:
    stream = b"".join(MESSAGE_CODEC.frame(message) for message in sent)
    reader = FrameReader(1 << 20)
    received = []
    for at in range(0, len(stream), step):
        received += MESSAGE_CODEC.read(reader, stream[at : at + step])
    assert received == sent


@pytest.mark.parametrize("byte", [b"\x00", b"\xff"])
def test_blank_header_is_rejected(byte: bytes) -> None:
    reader = FrameReader(1 << 40)
    reader.add(byte * len(frame_body(b"")))
    with pytest.raises(ValueError, match="header checksum mismatch"):
        reader.next_body()


def test_oversized_frame_is_rejected_before_its_body_is_read() -> None:
    reader = FrameReader(10)
    reader.add(frame_body(b"x" * 11)[:-11])
    with pytest.raises(ValueError, match="11 bytes exceeds the limit of 10"):
        reader.next_body()


def test_unread_bytes_can_be_handed_to_the_next_frame_reader() -> None:
    reader = FrameReader(100)
    reader.add(frame_body(b"one") + frame_body(b"two")[:5])
    assert reader.next_body() == b"one"
    following = FrameReader(100)
    following.add(reader.take_rest())
    following.add(frame_body(b"two")[5:])
    assert following.next_body() == b"two"
    assert reader.take_rest() == b""


def test_long_payloads_between_short_ones_round_trip() -> None:
    """The encoder copies long fields into the frame by a separate code path."""
    lengths = (300_000, 10, 0, 400_000, 300_000, 10)
    entries = tuple(
        Entry(index, 1, EntryKind.BATCH, bytes([index]) * length)
        for index, length in enumerate(lengths, start=1)
    )
    message = Append(1, 2, 100, 0, 0, entries, 3, 4)
    assert MESSAGE_CODEC.read(FrameReader(1 << 21), MESSAGE_CODEC.frame(message)) == [message]
