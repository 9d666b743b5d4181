"""Tests for peer connections over real sockets: dialing, reconnecting and rejecting unknown peers."""

import asyncio
import random
import signal
import socket
import subprocess
import sys
import textwrap
from typing import NoReturn

import pytest
from tests.integration.peer_nodes import CLUSTER, PeerNode, disk, linked_pair, on_uvloop, stop

from harness.cluster.process import wait_until_suspended
from harness.polling import TIMEOUT_S, async_wait_until
from harness.tcp_proxy import TcpProxy
from raftkeeper._engine import frame_body
from raftkeeper.protocol.sasl import AuthenticationFailed
from raftkeeper.raft import Entry, Member, Membership, RecordAddresses
from raftkeeper.raft.membership_change import decide_change
from raftkeeper.raft.messages import Append, Heartbeat
from raftkeeper.server.interfaces import Digest, Eligibility, ForwardedBatch, Touches
from raftkeeper.server.peers import link_limits
from raftkeeper.server.peers.link_table import LinkTable
from raftkeeper.server.peers.peer_metrics import PeerError


def link_table(node: PeerNode) -> LinkTable:
    assert node.transport._link_table is not None
    return node.transport._link_table


@on_uvloop
async def test_one_connection_carries_messages_in_both_directions() -> None:
    async with linked_pair() as (one, two):
        append = Append(1, 2, 3, 4, 3, (Entry(5, 3, 2, b"payload"),), 4, 9)
        beat = Heartbeat(2, 1, 3, 4, 5)
        one.transport.send(append)
        two.transport.send(beat)
        two.transport.send_batch(1, ForwardedBatch(3, 1, b"batch"))
        two.transport.send_control(1, Touches(3, b"touches"))
        two.transport.send_control(1, Eligibility(3, "no space"))
        two.transport.send_control(1, Digest(5, 6, (1 << 64) - 1))
        await async_wait_until(lambda: len(one.received) == 5 and two.received)
        assert two.received == [append]
        assert one.received == [
            beat,
            (2, ForwardedBatch(3, 1, b"batch")),
            (2, Touches(3, b"touches")),
            (2, Eligibility(3, "no space")),
            (2, Digest(5, 6, (1 << 64) - 1)),
        ]
        (link,) = link_table(one).links.values()
        (back,) = link_table(two).links.values()
        assert link.dialed_by_us is not back.dialed_by_us


@on_uvloop
async def test_simultaneous_dials_result_in_one_link() -> None:
    rng = random.Random(4)
    for _ in range(25):
        one, two = await PeerNode(1).serve(), await PeerNode(2).serve()

        async def meet(node: PeerNode, other: PeerNode) -> None:
            await asyncio.sleep(rng.uniform(0, 0.002))
            node.set_peers(other)

        await asyncio.gather(meet(one, two), meet(two, one))
        await async_wait_until(lambda one=one, two=two: one.is_up(two) and two.is_up(one))
        one.transport.send_batch(2, ForwardedBatch(1, 1, b"there"))
        two.transport.send_batch(1, ForwardedBatch(1, 1, b"back"))
        await async_wait_until(lambda one=one, two=two: one.received and two.received)
        assert (one.events, two.events) == ([("up", 2)], [("up", 1)])
        await stop(one, two)


@on_uvloop
async def test_member_can_reply_to_a_peer_that_is_not_in_its_member_list() -> None:
    old, new = await PeerNode(1).serve(), await PeerNode(9).serve()
    new.set_peers(old)
    await async_wait_until(lambda: old.is_up(new))
    old.transport.send(Heartbeat(1, 9, 1, 1, 1))
    await async_wait_until(lambda: new.received)
    await stop(old, new)


@on_uvloop
async def test_node_that_knows_no_members_accepts_links_from_a_large_ensemble() -> None:
    """A joining node must accept the leader even if all other members connect first."""
    newcomer = await PeerNode(1).serve()
    members = [await PeerNode(number).serve() for number in range(2, 34)]
    try:
        newcomer.set_peers()
        for member in members:
            member.set_peers(newcomer)
        await async_wait_until(lambda: all(member.is_up(newcomer) for member in members))
    finally:
        await stop(newcomer, *members)


@on_uvloop
async def test_peer_shutdown_is_reported_once_as_a_connection_reset() -> None:
    async with linked_pair() as (one, two):
        await two.transport.stop()
        await async_wait_until(lambda: one.events[1:])
        await async_wait_until(lambda: one.transport.metrics.connects_failed >= 3)
        assert one.events == [("up", 2), ("lost", 2, "reset")]


@on_uvloop
async def test_restarted_member_is_reconnected() -> None:
    async with linked_pair() as (one, two):
        await two.transport.stop()
        await async_wait_until(lambda: one.events[1:])
        again = await PeerNode(2, port=two.port).serve()
        await async_wait_until(lambda: one.is_up(again))
        one.transport.send(Heartbeat(1, 2, 1, 1, 1))
        await async_wait_until(lambda: again.received)
        assert one.events == [("up", 2), ("lost", 2, "reset"), ("up", 2)]
        await stop(again)


@on_uvloop
async def test_peer_is_redialed_after_an_address_change() -> None:
    one, two = await PeerNode(1).serve(), await PeerNode(2).serve()
    one.set_peers(two, m2="127.0.0.1:1")
    await async_wait_until(lambda: one.transport.metrics.connects_failed)
    one.set_peers(two)
    await async_wait_until(lambda: one.is_up(two))
    await stop(one, two)


def membership_of(*nodes: PeerNode) -> Membership:
    records = [Member(node.member_id, disk(node.member_id), node.address) for node in nodes]
    return Membership.initial(records)


@on_uvloop
async def test_copy_of_a_running_member_gets_no_link() -> None:
    one = await PeerNode(1).serve()
    original = await PeerNode(2).serve()
    copy = await PeerNode(2).serve()
    one.transport.follow_addresses(membership_of(one, original), is_committed=True)
    copy.set_peers(one)
    await async_wait_until(
        lambda: copy.events or "two processes" in copy.transport.why_unreachable()
    )
    assert one.events == []


@on_uvloop
async def test_member_is_dialed_only_once_its_move_is_committed() -> None:
    one = await PeerNode(1).serve()
    old = await PeerNode(2).serve()
    before = membership_of(one, old)
    one.transport.follow_addresses(before, is_committed=True)
    one.set_peers(old)
    await async_wait_until(lambda: one.is_up(old))
    table = link_table(one)
    assert table.locator.check(table.links[2].hello) is None, (
        "the process that was dialed is trusted"
    )
    new = await PeerNode(2).serve()
    after = decide_change(before, RecordAddresses(peer=((2, new.address),)))
    one.transport.follow_addresses(after, is_committed=False)
    one.set_peers(new)
    await async_wait_until(lambda: not old.is_up(one))
    assert table._by_id[2].dialer is None
    one.transport.follow_addresses(after, is_committed=True)
    await async_wait_until(lambda: new.is_up(one))


@on_uvloop
async def test_peer_host_name_is_resolved_again_on_every_connection_attempt(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """DNS results must not be cached, because a restarted pod keeps its name but gets a new IP address."""
    one, two = await PeerNode(1).serve(), await PeerNode(2).serve()
    addresses = [("127.0.0.1", 1), ("127.0.0.1", 1), ("127.0.0.1", two.port)]
    lookups = []

    def getaddrinfo(host: str, port: int, **_: object) -> list[object]:
        if port == one.port:
            return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (host, port))]
        lookups.append(host)
        address = addresses[min(len(lookups), len(addresses)) - 1]
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", address)]

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    one.set_peers(two, m2="node-2.test:2182")
    await async_wait_until(lambda: one.is_up(two))
    monkeypatch.undo()
    assert lookups[:3] == ["node-2.test"] * 3
    await stop(one, two)


@pytest.mark.parametrize("first", ["refuses", "drops packets"])
@on_uvloop
async def test_every_address_of_a_name_is_tried_in_one_attempt(
    monkeypatch: pytest.MonkeyPatch, first: str
) -> None:
    one, two = await PeerNode(1).serve(), await PeerNode(2).serve()
    loop = asyncio.get_running_loop()
    unusable = ("127.0.0.1", 1)

    def getaddrinfo(*_: object, **__: object) -> list[object]:
        addresses = (unusable, ("127.0.0.1", two.port))
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", address) for address in addresses]

    class DroppingLoop:
        def __getattr__(self, name: str) -> object:
            return getattr(loop, name)

        async def sock_connect(self, sock: socket.socket, address: tuple[str, int]) -> None:
            if address == unusable and first == "drops packets":
                await asyncio.Event().wait()
            await loop.sock_connect(sock, address)

    monkeypatch.setattr(link_limits, "CONNECT_TIMEOUT_S", 60.0)
    monkeypatch.setattr(asyncio, "get_running_loop", DroppingLoop)
    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    found = await one.transport.discover("node-2.test:2888", 60.0)
    monkeypatch.undo()
    assert found is not None
    assert found.member_id == 2
    await stop(one, two)


@on_uvloop
async def test_probe_without_a_kerberos_ticket_still_identifies_the_process() -> None:
    class WithoutKdc:
        principal = "raftkeeper/host"

        async def get_ticket(self, principal: str) -> NoReturn:
            raise AuthenticationFailed(f"no ticket for {principal}")

        def accept(self, ticket: bytes) -> NoReturn:
            raise AuthenticationFailed(f"unexpected ticket {ticket!r}")

    one, two = [await PeerNode(number, tickets=WithoutKdc()).serve() for number in (1, 2)]
    error = await one.transport._probe(two.address, 60)
    assert isinstance(error, PeerError)
    assert error.run == two.transport._run
    await stop(one, two)


@on_uvloop
async def test_removed_member_is_disconnected() -> None:
    async with linked_pair() as (one, two):
        two.set_peers()
        one.set_peers()
        await async_wait_until(lambda: not one.is_up(two) and not two.is_up(one))
        assert link_table(one)._by_id == {}


@on_uvloop
async def test_peer_with_a_mismatched_incarnation_is_disconnected() -> None:
    one, guest = await PeerNode(1).serve(), await PeerNode(4).serve(incarnation=b"x" * 16)
    guest.set_peers(one)
    await async_wait_until(lambda: one.is_up(guest))
    one.set_peers(guest)
    await async_wait_until(lambda: not one.is_up(guest))
    await async_wait_until(lambda: one.transport.metrics.rejections["incarnation"] >= 3)
    assert one.events == [("up", 4), ("lost", 4, "silent")]
    await stop(one, guest)


@on_uvloop
async def test_dropped_link_is_reconnected() -> None:
    async with linked_pair() as (one, two):
        one.transport.drop(2, "a malformed batch")
        await async_wait_until(lambda: one.events[1:] and one.is_up(two) and two.is_up(one))
        await async_wait_until(lambda: two.events[-1] == ("up", 1))
        assert one.events[:2] == [("up", 2), ("lost", 2, "silent")]


@pytest.mark.parametrize(
    ("cluster", "incarnation", "cause"),
    [(b"x" * 16, disk(2), "cluster"), (CLUSTER, b"x" * 16, "incarnation")],
)
@on_uvloop
async def test_wrong_cluster_or_incarnation_is_rejected(
    cluster: bytes, incarnation: bytes, cause: str
) -> None:
    one, two = await PeerNode(1).serve(), await PeerNode(2).serve(cluster, incarnation)
    one.set_peers(two)
    two.set_peers(one)
    for node in (one, two):
        await async_wait_until(lambda node=node: node.transport.metrics.rejections[cause] >= 3)
    assert one.events == two.events == []
    await stop(one, two)


@on_uvloop
async def test_joining_node_accepts_a_handshake_for_its_incarnation() -> None:
    leader, fresh = await PeerNode(1).serve(), PeerNode(4)
    await fresh.transport.start(fresh.socket)
    adopted = []

    def adopt(cluster_id: bytes, member_id: int) -> None:
        adopted.append((cluster_id, member_id))
        asyncio.get_running_loop().call_later(0.05, fresh.join, cluster_id)

    fresh.transport.wait(disk(4), adopt)
    discover = await leader.transport.discover(fresh.address, 5.0)
    assert discover is not None
    assert (discover.member_id, discover.cluster_id, discover.incarnation) == (
        0,
        bytes(16),
        disk(4),
    )
    leader.set_peers(fresh)
    await async_wait_until(lambda: leader.is_up(fresh) and fresh.is_up(leader))
    assert adopted == [(CLUSTER, 4)]
    await stop(leader, fresh)


@on_uvloop
async def test_joining_node_rejects_a_handshake_for_another_incarnation() -> None:
    leader, fresh = await PeerNode(1).serve(), PeerNode(4)
    await fresh.transport.start(fresh.socket)
    fresh.transport.wait(b"z" * 16, lambda *_: pytest.fail("adopted"))
    leader.set_peers(fresh)
    await async_wait_until(lambda: leader.transport.metrics.rejections["waiting"] >= 2)
    await stop(leader, fresh)


@pytest.mark.parametrize("announced", ["127.0.0.1:1", "a..invalid:2888", "0.0.0.0:{own_port}"])
@on_uvloop
async def test_joining_node_refuses_a_member_that_it_cannot_dial(announced: str) -> None:
    fresh = PeerNode(4)
    address = announced.format(own_port=fresh.port)
    founder = await PeerNode(1, announced=address).serve()
    await fresh.transport.start(fresh.socket)
    adopted = []
    fresh.transport.wait(disk(4), lambda *ids: adopted.append(ids))
    founder.set_peers(fresh)
    await async_wait_until(lambda: adopted or founder.transport.metrics.rejections["waiting"])
    assert not adopted
    assert f"can dial member 1 at {address}" in founder.transport.why_unreachable()
    await stop(founder, fresh)


@on_uvloop
async def test_joining_node_reports_unresolvable_host_names() -> None:
    node = PeerNode(1)
    await node.transport.start(node.socket)
    assert await node.transport.discover("a..invalid:2888", 30.0) is None
    (error,) = node.transport.errors()
    assert error.kind == "dns"
    assert error.message.startswith("cannot resolve a..invalid")
    await stop(node)


@on_uvloop
async def test_discovery_identifies_a_reachable_peer_and_returns_none_otherwise() -> None:
    async with linked_pair() as (one, two):
        assert await one.transport.discover("127.0.0.1:1", 2.0) is None
        assert await one.transport.discover("no address", 2.0) is None
        discover = await one.transport.discover(two.address, 2.0)
        assert discover is not None
        assert discover.member_id == 2


@pytest.mark.parametrize(
    "data",
    [
        b"GET / HTTP/1.1\r\n\r\n",
        b"\0\0\0\x2d" + bytes(45),
        frame_body(b"\xc1"),
        frame_body(b"\x80"),
        frame_body(b"\x93\x01\x02\x03"),
        b"",
    ],
)
@on_uvloop
async def test_invalid_handshake_closes_only_its_own_connection(data: bytes) -> None:
    async with linked_pair() as (one, two):
        # Record the current number of failed handshakes. It may not be zero, because a handshake can fail when both
        # nodes dial at the same time.
        failed = one.transport.metrics.handshakes_failed
        reader, writer = await asyncio.open_connection("127.0.0.1", one.port)
        writer.write(data)
        if not data:
            writer.write_eof()
        with pytest.raises((asyncio.IncompleteReadError, ConnectionError)):
            await asyncio.wait_for(reader.readexactly(1), 10.0)
        writer.close()
        await async_wait_until(lambda: one.transport.metrics.handshakes_failed > failed)
        two.transport.send(Heartbeat(2, 1, 1, 1, 1))
        await async_wait_until(lambda: one.received)
        assert one.events == [("up", 2)]


@on_uvloop
async def test_pending_handshakes_are_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(link_limits, "HANDSHAKES_MAX", 3)
    monkeypatch.setattr(link_limits, "HANDSHAKE_TIMEOUT_S", 1000.0)
    one = await PeerNode(1).serve()
    idle = [await asyncio.open_connection("127.0.0.1", one.port) for _ in range(5)]
    await async_wait_until(
        lambda: sum(reader.at_eof() or bool(reader.exception()) for reader, _ in idle) == 2,
        "two connections are closed",
    )
    assert one.transport.metrics.handshakes_overflowed == 2
    for _, writer in idle:
        writer.close()
    await stop(one)


@on_uvloop
async def test_pending_handshake_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(link_limits, "HANDSHAKE_TIMEOUT_S", 0.01)
    one = await PeerNode(1).serve()
    reader, writer = await asyncio.open_connection("127.0.0.1", one.port)
    with pytest.raises((asyncio.IncompleteReadError, ConnectionError)):
        await asyncio.wait_for(reader.readexactly(1), TIMEOUT_S)
    await async_wait_until(lambda: one.transport.metrics.handshakes_failed == 1)
    writer.close()
    await stop(one)


@on_uvloop
async def test_link_recovers_after_a_network_failure() -> None:
    one, two = await PeerNode(1).serve(), await PeerNode(2).serve()
    async with TcpProxy(("127.0.0.1", two.port)) as proxy:
        one.set_peers(two, m2=proxy.address)
        await async_wait_until(lambda: one.is_up(two))
        proxy.refuse()
        proxy.cut()
        await async_wait_until(lambda: one.events[-1] == ("lost", 2, "reset"))
        await async_wait_until(lambda: one.transport.metrics.connects_failed >= 2)
        proxy.listen()
        await async_wait_until(lambda: one.is_up(two) and two.is_up(one))
        one.transport.send(Heartbeat(1, 2, 1, 1, 1))
        await async_wait_until(lambda: two.received)
    await stop(one, two)


@pytest.mark.parametrize("is_linked", [False, True], ids=["handshake", "link"])
@pytest.mark.parametrize("direction", ["forward", "reverse"])
@on_uvloop
async def test_members_reconnect_after_a_flipped_bit_in_a_length(
    direction: str, monkeypatch: pytest.MonkeyPatch, *, is_linked: bool
) -> None:
    monkeypatch.setattr(link_limits, "HANDSHAKE_TIMEOUT_S", 1000.0)
    one, two = await PeerNode(1).serve(), await PeerNode(2).serve()
    sender, receiver = (one, two) if direction == "forward" else (two, one)
    heartbeat = Heartbeat(sender.member_id, receiver.member_id, 1, 1, 1)
    bit = 11  # The length grows by 2 KiB, which even the limit of a handshake allows.
    async with TcpProxy(("127.0.0.1", two.port)) as proxy:
        way = getattr(proxy, direction)
        way.flip_bit = None if is_linked else bit
        one.set_peers(two, m2=proxy.address)
        if is_linked:
            await async_wait_until(lambda: one.is_up(two) and two.is_up(one))
            way.flip_bit = bit
            sender.transport.send(heartbeat)
            await async_wait_until(lambda: receiver.transport.metrics.links_established == 2)
        await async_wait_until(lambda: one.is_up(two) and two.is_up(one))
        assert way.flip_bit is None
        sender.transport.send(heartbeat)
        await async_wait_until(lambda: receiver.received)
        assert receiver.received == [heartbeat]
    await stop(one, two)


@on_uvloop
async def test_messages_are_not_lost_during_a_one_way_network_stall() -> None:
    one, two = await PeerNode(1).serve(), await PeerNode(2).serve()
    async with TcpProxy(("127.0.0.1", two.port)) as proxy:
        one.set_peers(two, m2=proxy.address)
        await async_wait_until(lambda: one.is_up(two) and two.is_up(one))
        proxy.forward.freeze()
        for number in range(1, 6):
            one.transport.send_batch(2, ForwardedBatch(1, number, b"x"))
        two.transport.send(Heartbeat(2, 1, 1, 1, 1))
        await async_wait_until(lambda: one.received)
        assert two.received == []
        proxy.forward.thaw()
        await async_wait_until(lambda: len(two.received) == 5)
        assert [batch.number for _, batch in two.received] == [1, 2, 3, 4, 5]
        assert one.events == [("up", 2)]
    await stop(one, two)


@on_uvloop
async def test_send_queue_stays_bounded_when_the_receiver_stalls() -> None:
    """When the send queue is full, Raft messages are dropped.

    Forwarded batches must not be dropped silently. If one does not fit in the queue, the link is reset.
    """
    one, two = await PeerNode(1).serve(), await PeerNode(2).serve()
    async with TcpProxy(("127.0.0.1", two.port)) as proxy:
        one.set_peers(two, m2=proxy.address)
        await async_wait_until(lambda: one.is_up(two))
        proxy.freeze()
        payload = bytes(1 << 20)
        metrics = one.transport.metrics
        sent = 0
        while not metrics.messages_dropped:
            one.transport.send(Append(1, 2, 1, sent, 1, (Entry(sent + 1, 1, 2, payload),), 0, 0))
            sent += 1
            assert sent < 200
            await asyncio.sleep(0)
        (link,) = link_table(one).links.values()
        assert link.unsent_bytes <= link_limits.MESSAGE_QUEUE_BYTES_MAX + (2 << 20)
        for number in range(1, 20):
            one.transport.send_batch(2, ForwardedBatch(1, number, payload))
        assert metrics.links_reset_full == 1
        await async_wait_until(lambda: one.events[-1][0] == "lost")
        assert one.events[-1] == ("lost", 2, "silent")
    await stop(one, two)


OTHER_PROCESS = """
    import asyncio, sys, uvloop
    from tests.integration.peer_nodes import PeerNode, disk
    from raftkeeper.raft import Member

    async def main():
        node = await PeerNode(2).serve()
        node.transport.set_members({1: Member(1, disk(1), sys.argv[1])}, 1)
        await asyncio.Event().wait()

    uvloop.run(main())
"""


def start_other(address: str) -> subprocess.Popen[bytes]:
    """Run member 2 in a subprocess."""
    return subprocess.Popen(
        [sys.executable, "-c", textwrap.dedent(OTHER_PROCESS), address],
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    )


@on_uvloop
async def test_sigkill_resets_the_link_but_sigstop_does_not() -> None:
    one = await PeerNode(1).serve()
    process = start_other(one.address)
    try:
        await async_wait_until(lambda: one.transport.is_up(2))
        process.send_signal(signal.SIGSTOP)
        wait_until_suspended(process.pid)
        one.transport.send(Heartbeat(1, 2, 1, 1, 1))
        await asyncio.sleep(0.2)  # Allow time for a false "lost" event to appear.
        assert one.events == [("up", 2)]
        process.kill()
        await async_wait_until(lambda: one.events[1:])
        assert one.events[1] == ("lost", 2, "reset")
    finally:
        process.kill()
        process.wait()
    await stop(one)
