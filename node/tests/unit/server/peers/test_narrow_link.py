"""Tests of real peer links over a simulated low-bandwidth path whose queue is unbounded."""

from itertools import pairwise
from typing import Any

import pytest

from harness.sim.loop import SimLoop
from raftkeeper.raft import Append, Entry, EntryKind, Heartbeat
from raftkeeper.server.interfaces import ForwardedBatch
from raftkeeper.server.peers import link_limits
from raftkeeper.server.peers.handshake import Hello, LocalMember, Purpose
from raftkeeper.server.peers.link import Link, LinkContext
from raftkeeper.server.peers.peer_metrics import PeerMetrics

ELECTION_TIMEOUT_US = 250_000
HEARTBEAT_US = 25_000
MEGABYTE = bytes(range(250)) * 4_000


class Bottleneck:
    """The simulated network path between members 1 and 2. All connections share one queue in each direction."""

    def __init__(self, mbit: float, round_trip_ms: int = 30) -> None:
        self.loop = SimLoop()
        self.mbit = mbit
        self.round_trip_ms = round_trip_ms
        self.free_us = {1: 0, 2: 0}

    def connect(self) -> tuple[End, End]:
        one, two = End(self, 1), End(self, 2)
        one.peer, two.peer = two, one
        one.beat()
        return one, two

    def wait(self, seconds: float) -> None:
        self.loop.run_until(self.loop.now_us + int(seconds * 1e6))


class End:
    """One end of a connection: a link with its transport and its handler."""

    peer: End

    def __init__(self, path: Bottleneck, member: int) -> None:
        self.path, self.member = path, member
        self.stalled = False
        self.received: list[Any] = []
        self.heartbeat_delays_us: list[int] = []
        self.contacts_us: list[int] = []
        fake: Any = self
        context = LinkContext(
            member, fake, PeerMetrics(), lambda: path.loop.now_us, lambda *_: None
        )
        other = LocalMember(b"c" * 16, 3 - member, b"i" * 16, 7, address="host:1", software="test")
        self.link = Link(
            context, fake, Hello.of(other, Purpose.MESSAGES, member), dialed_by_us=True
        )

    def beat(self) -> None:
        self.link.send(Heartbeat(1, 2, 1, 0, sequence=self.path.loop.now_us))
        self.path.loop.after(HEARTBEAT_US, self.beat)

    def write(self, data: bytes) -> None:
        path = self.path
        start_us = max(path.free_us[self.member], path.loop.now_us)
        left_us = path.free_us[self.member] = start_us + int(len(data) * 8 / path.mbit)
        if not self.stalled:
            path.loop.at(left_us + path.round_trip_ms * 500, self.peer.link.data_received, data)

    def get_write_buffer_size(self) -> int:
        return 0

    def on_message(self, message: Any) -> None:
        if isinstance(message, Heartbeat):
            self.heartbeat_delays_us.append(self.path.loop.now_us - message.sequence)
        else:
            self.received.append(message)

    def on_batch(self, _sender: int, batch: ForwardedBatch) -> None:
        self.received.append(batch)

    def on_contact(self, _member: int, **_: bool) -> None:
        self.contacts_us.append(self.path.loop.now_us)


def append(number: int, data: bytes) -> Append:
    return Append(1, 2, 1, number, 1, (Entry(number + 1, 1, EntryKind.BATCH, data),), 0, 1)


def batch(number: int, data: bytes) -> ForwardedBatch:
    return ForwardedBatch(1, number, data)


@pytest.mark.parametrize("make", [append, batch])
@pytest.mark.parametrize("mbit", [1, 5, 20, 1_000])
def test_large_messages_do_not_delay_heartbeats(make: Any, mbit: int) -> None:
    """Send large messages over a slow link, and check that heartbeats still arrive on time.

    The large messages must arrive in order and use roughly 90% of the bandwidth or more.
    """
    path = Bottleneck(mbit)
    sender, receiver = path.connect()
    messages = [make(number, data) for number, data in enumerate([MEGABYTE, b"small"] * 3)]
    for message in messages:
        sender.link.send(message)
        path.wait(0.04)
    path.wait(1.1 * 24 / mbit + 0.1)
    assert receiver.received == messages
    delays_us = receiver.heartbeat_delays_us
    assert max(delays_us) < 150_000 + 200_000 / mbit
    assert max(HEARTBEAT_US + b - a for a, b in pairwise(delays_us)) < ELECTION_TIMEOUT_US


def test_many_small_messages_do_not_delay_heartbeats() -> None:
    path = Bottleneck(2)
    sender, receiver = path.connect()
    messages = [append(number, bytes(700)) for number in range(1_000)]
    for message in messages:
        sender.link.send(message)
    path.wait(4)
    assert receiver.received == messages
    assert max(receiver.heartbeat_delays_us) < ELECTION_TIMEOUT_US


def test_competing_bulk_transfers_do_not_delay_heartbeats() -> None:
    """Two connections share the network path, as they do during a snapshot transfer.

    To each connection's flow control, the data queued by the other connection looks like extra latency.
    """
    path = Bottleneck(5)
    connections = [path.connect(), path.connect()]
    for sender, _ in connections:
        for number in range(15):
            sender.link.send_batch(batch(number, MEGABYTE))
        path.wait(2)
    path.wait(50)
    for _, receiver in connections:
        assert len(receiver.received) == 15
        assert max(receiver.heartbeat_delays_us) < 2 * ELECTION_TIMEOUT_US


def test_throughput_recovers_after_network_latency_increases() -> None:
    """Flow control must not permanently mistake a longer round trip for queuing delay."""
    path = Bottleneck(20, round_trip_ms=1)
    sender, receiver = path.connect()
    for number in range(15):
        sender.link.send_batch(batch(number, MEGABYTE))
    path.wait(0.5)
    path.round_trip_ms = 200
    path.wait(14)
    assert len(receiver.received) == 15


def test_send_window_grows_to_fit_the_traffic_within_four_round_trips() -> None:
    """Send a 1 kB entry every 3 ms over a link with a 200 ms round trip.

    After 800 ms, no entry should wait for the send window.
    """
    path = Bottleneck(1_000, round_trip_ms=200)
    sender, receiver = path.connect()
    for number in range(4_000):
        sender.link.send(append(number, bytes(1_000)))
        path.wait(0.003)
        if path.loop.now_us > 800_000:
            late_ms = 3 * (number + 1 - len(receiver.received))
            assert late_ms < 110, "an entry waited for the window"


def test_both_peers_stay_connected_when_the_bandwidth_collapses() -> None:
    """When the bandwidth drops sharply, heartbeats are delayed behind bulk data.

    Message fragments and their acknowledgements must count as contact, so that neither peer times out.
    """
    path = Bottleneck(1_000)
    sender, receiver = path.connect()
    for number in range(12):
        sender.link.send_batch(batch(number, MEGABYTE))
    path.wait(0.18)
    path.mbit = 20
    path.wait(6)
    assert max(receiver.heartbeat_delays_us) > ELECTION_TIMEOUT_US
    for end in (sender, receiver):
        assert max(b - a for a, b in pairwise(end.contacts_us)) < ELECTION_TIMEOUT_US


@pytest.mark.parametrize("stalled", [0, 1])
def test_one_way_stall_is_detected_by_both_peers(stalled: int) -> None:
    """A partly transferred message must not make a broken link appear alive."""
    path = Bottleneck(5)
    ends = path.connect()
    ends[0].link.send(append(1, MEGABYTE))
    path.wait(1)
    ends[stalled].stalled = True
    path.wait(5)
    assert all(end.contacts_us[-1] < 1_000_000 + ELECTION_TIMEOUT_US for end in ends)


def test_full_queue_drops_appends_but_not_heartbeats() -> None:
    path = Bottleneck(5)
    sender, receiver = path.connect()
    for number in range(20):
        sender.link.send(append(number, MEGABYTE))
    assert sender.link.unsent_bytes < link_limits.MESSAGE_QUEUE_BYTES_MAX + len(MEGABYTE)
    path.wait(1)
    assert len(receiver.heartbeat_delays_us) > 30
