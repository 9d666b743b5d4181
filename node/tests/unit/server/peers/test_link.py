"""Tests of a peer link's message dispatch, queue limits and reasons for closing."""

from typing import Any

import pytest
from tests.unit.server.fakes import FakeTransport

from raftkeeper._engine import frame_body
from raftkeeper.raft.messages import Append, Heartbeat
from raftkeeper.server.interfaces import (
    Digest,
    Eligibility,
    ForwardedBatch,
    ReconfigRequest,
    ReconfigResult,
    Touches,
)
from raftkeeper.server.peers import link_limits
from raftkeeper.server.peers.codec import MESSAGE_CODEC, Fragment, FragmentAck
from raftkeeper.server.peers.handshake import Hello, LocalMember, Purpose
from raftkeeper.server.peers.link import Link, LinkContext, Loss
from raftkeeper.server.peers.peer_metrics import PeerMetrics

frame = MESSAGE_CODEC.frame
PEER = LocalMember(b"c" * 16, 2, b"2" * 16, 7, address="host:1", software="test")


class Handler:
    """A fake handler that records every call."""

    def __init__(self) -> None:
        self.calls: list[tuple[Any, ...]] = []

    def __getattr__(self, name: str) -> Any:
        return lambda *arguments, **_: self.calls.append((name, *arguments))


class Fixture:
    """A link on a fake transport."""

    def __init__(self) -> None:
        self.handler: Any = Handler()
        self.metrics = PeerMetrics()
        self.losses: list[Loss] = []
        self.transport = FakeTransport()
        context = LinkContext(
            own_id=1,
            handler=self.handler,
            metrics=self.metrics,
            now_us=lambda: 5,
            on_lost=lambda _link, loss: self.losses.append(loss),
        )
        hello = Hello.of(PEER, Purpose.MESSAGES, 1)
        self.link = Link(context, self.transport, hello, dialed_by_us=True)


@pytest.fixture
def fixture() -> Fixture:
    return Fixture()


def test_messages_in_one_read_are_dispatched_in_order(fixture: Fixture) -> None:
    heartbeat = Heartbeat(2, 1, 3, 4, 5)
    messages = [
        ForwardedBatch(3, 1, b"g"),
        heartbeat,
        Touches(3, b"t"),
        Digest(7, 8, 9),
        ForwardedBatch(3, 2, b"h"),
    ]
    messages += [
        ReconfigRequest(1, b"r"),
        ReconfigResult(1, 14, 5),
        Eligibility(3, "no\nspace", b"", "no\nkey"),
    ]
    fixture.link.data_received(b"".join(frame(message) for message in messages))
    assert fixture.handler.calls == [
        ("on_batch", 2, ForwardedBatch(3, 1, b"g")),
        ("on_message", heartbeat),
        ("on_control", 2, Touches(3, b"t")),
        ("on_control", 2, Digest(7, 8, 9)),
        ("on_batch", 2, ForwardedBatch(3, 2, b"h")),
        ("on_control", 2, ReconfigRequest(1, b"r")),
        ("on_control", 2, ReconfigResult(1, 14, 5)),
        ("on_control", 2, Eligibility(3, "no?space", b"", "no?key")),
    ]


@pytest.mark.parametrize("heartbeat", [Heartbeat(3, 1, 3, 4, 5), Heartbeat(2, 3, 3, 4, 5)])
def test_wrong_sender_or_receiver_closes_link(fixture: Fixture, heartbeat: Heartbeat) -> None:
    fixture.link.data_received(frame(heartbeat))
    assert fixture.handler.calls == []
    assert fixture.transport.aborted
    assert fixture.metrics.links_reset_malformed == 1


@pytest.mark.parametrize(
    "data", [b"\xff" * 20, frame_body(b"\xc1"), frame(Digest(1, 2, 3))[:-1] + b"!"]
)
def test_garbage_closes_link_without_raising(fixture: Fixture, data: bytes) -> None:
    fixture.link.data_received(data)
    assert fixture.transport.aborted
    assert fixture.handler.calls == []


@pytest.mark.parametrize(
    "message",
    [
        FragmentAck(),
        Fragment(b"\xff" * 20),
        Fragment(frame(Fragment(b""))),
        Fragment(frame(Append(3, 1, 1, 0, 0, (), 0, 1))),
    ],
)
def test_invalid_message_fragment_closes_link(fixture: Fixture, message: Any) -> None:
    """Send an unsolicited acknowledgement, garbage, a nested fragment, or a fragment with a forged sender."""
    fixture.link.data_received(frame(message))
    assert fixture.transport.aborted
    assert {call[0] for call in fixture.handler.calls} <= {"on_contact"}


def test_nothing_is_dispatched_after_handler_closes_link(fixture: Fixture) -> None:
    fixture.handler.__dict__["on_batch"] = lambda *_: fixture.link.end("malformed")
    fixture.link.data_received(frame(ForwardedBatch(1, 1, b"")) + frame(Digest(1, 2, 3)))
    assert fixture.handler.calls == []


def test_raft_message_is_dropped_and_counted_when_the_send_queue_is_full(fixture: Fixture) -> None:
    fixture.transport.unsent = link_limits.MESSAGE_QUEUE_BYTES_MAX + 1
    fixture.link.send(Heartbeat(1, 2, 3, 4, 5))
    assert fixture.transport.sent == b""
    assert fixture.metrics.messages_dropped == 1
    assert not fixture.transport.aborted


def test_forwarded_batch_is_sent_when_the_queue_is_nearly_full(fixture: Fixture) -> None:
    fixture.transport.unsent = link_limits.BATCH_QUEUE_BYTES_MAX - 1
    fixture.link.send_batch(ForwardedBatch(1, 1, bytes(100)))
    assert fixture.transport.sent
    assert not fixture.transport.aborted


def test_full_queue_closes_link_instead_of_dropping_batch(fixture: Fixture) -> None:
    """Dropping a batch would let a later batch arrive without the earlier one."""
    fixture.transport.unsent = link_limits.BATCH_QUEUE_BYTES_MAX
    fixture.link.send_batch(ForwardedBatch(1, 1, b"g"))
    fixture.transport.unsent = 0
    fixture.link.send_batch(ForwardedBatch(1, 2, b"h"))
    assert fixture.transport.sent == b""
    assert fixture.transport.aborted
    assert fixture.metrics.links_reset_full == 1


@pytest.mark.parametrize(
    ("error", "reset"),
    [
        (None, True),
        (ConnectionResetError(104, "reset"), True),
        (BrokenPipeError(32, "pipe"), True),
        (TimeoutError(110, "timed out"), False),
        (OSError(113, "no route"), False),
    ],
)
def test_link_loss_reason_distinguishes_a_reset_from_a_timeout(
    fixture: Fixture, error: Exception | None, reset: bool
) -> None:
    fixture.link.connection_lost(error)
    assert fixture.losses == [Loss(reset, str(error) if error else "closed by the peer")]


def test_local_close_is_not_reported_as_reset(fixture: Fixture) -> None:
    fixture.link.end("enough")
    fixture.link.connection_lost(ConnectionResetError())
    assert fixture.losses == [Loss(reset=False, reason="enough")]
