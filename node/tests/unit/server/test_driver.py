"""Claims about the order of log, engine and answers, with an fsync that ends when the test says."""

import asyncio
import os
from collections import defaultdict
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from tests.unit.server.fakes import FakeEngine, FakeWriter

from harness.memory_nodes import FakeClock, running_nodes
from raftkeeper.client import wire
from raftkeeper.raft import HardState, InitialState, Membership, RaftConfig, RaftCore
from raftkeeper.server import limits
from raftkeeper.server.wiring import build_driver
from raftkeeper.server.write_path.ticker import Ticker
from raftkeeper.storage import StorageFailed


class FakeClients:
    """The threads that serve clients: they feed the engine, and get what it has for their clients."""

    def __init__(self, engine: FakeEngine) -> None:
        self.engine = engine
        self.sent: defaultdict[int, bytes] = defaultdict(bytes)
        self.connected = 0
        self.admits = False

    def deliver(self) -> None:
        for conn, data in self.engine.take_replies():
            self.sent[conn] += data
        self.engine.take_actions()

    def admit(self) -> None:
        self.admits = True

    def disconnect_all(self) -> None:
        self.admits = False


class Bench:
    """A driver among fakes, with a real Raft core of one voter."""

    def __init__(self) -> None:
        self.engine = FakeEngine()
        self.writer = FakeWriter()
        self.clock = FakeClock()
        self.fatal: list[BaseException] = []
        self.notify_fd = os.eventfd(0, os.EFD_NONBLOCK)
        self.core = RaftCore(
            RaftConfig(member_id=1, nonce=0), InitialState(hard_state=HardState(0, 0))
        )
        self.core.bootstrap(Membership.of(voters=[1]))
        self.clients = FakeClients(self.engine)
        self.driver = build_driver(
            clients=self.clients,
            engine=self.engine,  # type: ignore[arg-type]
            core=self.core,
            writer=self.writer,  # type: ignore[arg-type]
            clock=self.clock,
            loop=asyncio.get_running_loop(),
            record_bytes_max=1000,
            first_entry=lambda: b"bootstrap",
            on_fatal=self.fatal.append,
        )
        self.ticker = Ticker(self.driver, asyncio.get_running_loop(), self.clock)

    async def fsync(self) -> None:
        """The disk finishes what it has, and the loop is told."""
        self.writer.finish()
        os.eventfd_write(self.notify_fd, 1)
        await self.turn()
        if self.writer.error is None:
            os.eventfd_read(self.notify_fd)

    async def turn(self) -> None:
        """A few turns of the loop."""
        for _ in range(5):
            await asyncio.sleep(0)

    async def serve(self) -> None:
        """From an empty log to serving: hard state and no-op, then the first entry."""
        asyncio.get_running_loop().add_reader(
            self.notify_fd, self.driver.runner.guarded, self.driver.on_wake
        )
        self.ticker.start()
        for _ in range(4):
            if self.driver.serving.is_set():
                return
            await self.fsync()
        raise AssertionError("does not serve")

    def write(self, name: bytes, conn: int = 1) -> None:
        """A client's write has come, and the threads wake the loop."""
        self.engine.feed(conn, name, self.clock.now_us())
        self.driver.runner.schedule()


@pytest.fixture
async def bench() -> AsyncIterator[Any]:
    """A fresh one, stopped at the end."""
    bench = Bench()
    yield bench
    asyncio.get_running_loop().remove_reader(bench.notify_fd)
    bench.driver.runner.stop()
    os.close(bench.notify_fd)


async def test_nothing_serves_before_the_first_entry_is_durable(bench: Bench) -> None:
    """A vote, a no-op and the cluster's secret are on disk before a client is let in."""
    asyncio.get_running_loop().add_reader(
        bench.notify_fd, bench.driver.runner.guarded, bench.driver.on_wake
    )
    bench.ticker.start()
    await bench.turn()
    assert not bench.driver.serving.is_set()
    for _ in range(3):
        await bench.fsync()
    assert bench.driver.serving.is_set()
    assert bench.clients.admits
    assert bench.engine.applied[-1][1] == b"bootstrap"


async def test_write_is_answered_only_when_durable(bench: Bench) -> None:
    """The promise behind every acknowledged write."""
    await bench.serve()
    bench.write(b"W1")
    await bench.turn()
    assert not bench.writer.idle
    assert bench.clients.sent == {}
    await bench.fsync()
    assert bench.clients.sent == {1: b"w1"}


async def test_entry_that_takes_long_leaves_turns_to_others(bench: Bench) -> None:
    """Its client is answered at its end, and the core hears of it then."""
    await bench.serve()
    applied = bench.core.applied_index
    bench.engine.turns = {applied + 1: 12}
    bench.write(b"W1")
    await bench.turn()
    await bench.fsync()
    assert bench.clients.sent == {}
    assert bench.core.applied_index == applied
    assert not bench.driver.is_idle
    for _ in range(3):
        await bench.turn()
    assert bench.clients.sent == {1: b"w1"}
    assert bench.core.applied_index == applied + 1
    assert bench.driver.is_idle


async def test_writes_of_one_turn_share_an_entry(bench: Bench) -> None:
    """Batch commit: one fsync for all sockets that were readable."""
    await bench.serve()
    before = len(bench.engine.applied)
    for name in (b"W1", b"W2", b"W3"):
        bench.write(name)
    await bench.turn()
    await bench.fsync()
    assert [payload.count(b"=") for _, payload in bench.engine.applied[before:]] == [3]


async def test_batch_does_not_wait_for_ever_for_more(bench: Bench) -> None:
    """Writes in every turn do not keep the first of them from the disk."""
    await bench.serve()
    for _ in range(8):
        bench.write(b"W1")
        await asyncio.sleep(0)
    assert not bench.writer.idle


async def test_next_batch_fills_while_one_block_is_under_way(bench: Bench) -> None:
    """And leaves when that block is durable, as one."""
    await bench.serve()
    bench.write(b"W1")
    await bench.turn()
    under_way = len(bench.writer.written)
    bench.write(b"W2")
    bench.write(b"W3")
    await bench.turn()
    assert len(bench.writer.written) == under_way
    await bench.fsync()
    assert len(bench.writer.written) == under_way + 1
    await bench.fsync()
    assert bench.clients.sent == {1: b"w1w2w3"}


async def test_failed_disk_stops_the_driver_for_good(bench: Bench) -> None:
    """After a failed fsync nothing is answered any more, whatever is reported later."""
    await bench.serve()
    bench.write(b"W1")
    await bench.turn()
    bench.writer.error = StorageFailed(Path("log"), "it broke", "stop")
    await bench.fsync()
    assert [str(error) for error in bench.fatal] == ["log: it broke. stop"]
    bench.writer.error = None
    await bench.fsync()
    assert bench.clients.sent == {}


async def test_full_disk_refuses_writes_until_there_is_room(bench: Bench) -> None:
    """No stop, no restart: it heals by itself."""
    await bench.serve()
    bench.writer.full = "no space on the disk of the log"
    bench.writer.available_bytes = 0
    bench.write(b"W1")
    await bench.turn()
    assert bench.engine.refusing == "no space on the disk of the log"
    assert bench.writer.idle
    bench.writer.full = ""
    bench.writer.available_bytes = 1 << 20
    bench.driver.runner.schedule()
    bench.engine.gathered.append((1, b"W2"))
    await bench.turn()
    await bench.fsync()
    assert bench.engine.refusing == ""


async def test_what_the_engine_wants_of_connections_is_delivered(bench: Bench) -> None:
    """Without a write that would bring the driver there."""
    await bench.serve()
    bench.engine.replies.append((7, b"an event"))
    bench.engine.actions.append((7, 1, ""))
    bench.driver.runner.schedule()
    await bench.turn()
    assert bench.clients.sent == {7: b"an event"}


async def test_quiet_means_nothing_gathered_and_nothing_under_way(bench: Bench) -> None:
    """What a stopping node waits for."""
    await bench.serve()
    bench.write(b"W1")
    assert not bench.driver.is_idle
    await bench.turn()
    assert not bench.driver.is_idle
    await bench.fsync()
    assert bench.driver.is_idle


WRITE = wire.request_frame(1, wire.SET_DATA, wire.set_body("/", b""))


@pytest.mark.parametrize("member", [1, 2])
def test_batch_that_had_to_wait_leaves_without_another_request(member: int) -> None:
    """And without a tick, on the leader and on a follower: one of two prompt clients does not come back."""
    with running_nodes(3) as nodes:
        node = nodes.all[member - 1]
        node.loop.later.clear()  # no more ticks
        conns = [node.connect(), node.connect()]
        for _ in range(200):
            nodes.settle()
            for conn in conns:
                node.feed(conn, WRITE)
        nodes.settle()
        node.answers.clear()
        node.feed(conns[0], WRITE)
        nodes.settle()
        assert not node.answers
        node.clock.us += limits.BATCH_SPACING_US
        node.loop.pass_time()
        nodes.settle()
        assert len(node.answers) == 1


def test_leader_that_stops_does_not_wait_for_writes_of_followers() -> None:
    """Their clients go on writing, and the next leader takes what is left."""
    with running_nodes(3) as nodes:
        nodes.all[1].connect()
        nodes.all[1].wake()
        nodes.leader.wake()
        assert nodes.leader.core.commit_index < nodes.leader.core.last_index
        nodes.leader.core.transfer(3)
        nodes.all[2].connect()
        nodes.all[2].wake()
        nodes.leader.wake()
        assert nodes.leader.engine.pending_work
        assert nodes.leader.driver.is_idle
        assert not nodes.all[2].driver.is_idle
