"""Tests of the order in which the driver writes log entries, applies them and sends responses.

The tests control when each fsync completes.
"""

import asyncio
import os
from collections import defaultdict
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from tests.unit.server.fakes import FakeEngine, FakeWriter

from harness.memory_nodes import FakeClock, running_nodes
from raftkeeper.protocol import wire
from raftkeeper.raft import HardState, InitialState, Membership, RaftConfig, RaftCore
from raftkeeper.server.basics import limits
from raftkeeper.server.driver.ticker import Ticker
from raftkeeper.server.lifecycle.wiring import build_driver
from raftkeeper.storage import StorageFailed


class FakeClients:
    """Fake client threads that collect the engine's responses."""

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


class Fixture:
    """A driver with a real Raft core and otherwise fake dependencies. By default, it is a new sole voter."""

    def __init__(self, initial: InitialState | None = None) -> None:
        self.engine = FakeEngine()
        self.writer = FakeWriter()
        self.clock = FakeClock()
        self.fatal: list[BaseException] = []
        self.notify_fd = os.eventfd(0, os.EFD_NONBLOCK)
        self.core = RaftCore(
            RaftConfig(member_id=1, nonce=0), initial or InitialState(hard_state=HardState(0, 0))
        )
        if initial is None:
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
        """Complete the pending writes and wake the loop."""
        self.writer.finish()
        os.eventfd_write(self.notify_fd, 1)
        await self.turn()
        if self.writer.error is None:
            os.eventfd_read(self.notify_fd)

    async def turn(self) -> None:
        """Run a few iterations of the event loop."""
        for _ in range(5):
            await asyncio.sleep(0)

    async def serve(self) -> None:
        """Run the driver from an empty log until it serves clients."""
        asyncio.get_running_loop().add_reader(
            self.notify_fd, self.driver.runner.guarded, self.driver.on_wake
        )
        self.ticker.start()
        for _ in range(4):
            if self.driver.serving.is_set():
                return
            await self.fsync()
        raise AssertionError("the driver did not start serving")

    def write(self, name: bytes, conn: int = 1) -> None:
        """Feed a client write to the engine and schedule the driver."""
        self.engine.feed(conn, name, self.clock.now_us())
        self.driver.runner.schedule()


@pytest.fixture
async def fixture() -> AsyncIterator[Any]:
    fixture = Fixture()
    yield fixture
    asyncio.get_running_loop().remove_reader(fixture.notify_fd)
    fixture.driver.runner.stop()
    os.close(fixture.notify_fd)


async def test_clients_are_admitted_once_bootstrap_is_durable(fixture: Fixture) -> None:
    asyncio.get_running_loop().add_reader(
        fixture.notify_fd, fixture.driver.runner.guarded, fixture.driver.on_wake
    )
    fixture.ticker.start()
    await fixture.turn()
    assert not fixture.driver.serving.is_set()
    for _ in range(3):
        await fixture.fsync()
    assert fixture.driver.serving.is_set()
    assert fixture.clients.admits
    assert fixture.engine.applied[-1][1] == b"bootstrap"


async def test_write_is_acknowledged_only_once_it_is_durable(fixture: Fixture) -> None:
    await fixture.serve()
    fixture.write(b"W1")
    await fixture.turn()
    assert not fixture.writer.idle
    assert fixture.clients.sent == {}
    await fixture.fsync()
    assert fixture.clients.sent == {1: b"w1"}


async def test_entry_that_is_slow_to_apply_yields_to_the_event_loop(fixture: Fixture) -> None:
    await fixture.serve()
    applied = fixture.core.applied_index
    fixture.engine.turns = {applied + 1: 12}
    fixture.write(b"W1")
    await fixture.turn()
    await fixture.fsync()
    assert fixture.clients.sent == {}
    assert fixture.core.applied_index == applied
    assert not fixture.writer.wal.is_applied(applied + 1)
    assert not fixture.driver.is_idle
    for _ in range(3):
        await fixture.turn()
    assert fixture.clients.sent == {1: b"w1"}
    assert fixture.core.applied_index == applied + 1
    assert fixture.writer.wal.is_applied(applied + 1)
    assert fixture.driver.is_idle


async def test_writes_in_one_event_loop_iteration_share_a_log_entry(fixture: Fixture) -> None:
    await fixture.serve()
    before = len(fixture.engine.applied)
    for name in (b"W1", b"W2", b"W3"):
        fixture.write(name)
    await fixture.turn()
    await fixture.fsync()
    assert [payload.count(b"=") for _, payload in fixture.engine.applied[before:]] == [3]


async def test_continuous_writes_do_not_delay_batch_indefinitely(fixture: Fixture) -> None:
    await fixture.serve()
    for _ in range(8):
        fixture.write(b"W1")
        await asyncio.sleep(0)
    assert not fixture.writer.idle


async def test_writes_that_arrive_during_a_disk_write_are_batched_into_the_next_one(
    fixture: Fixture,
) -> None:
    await fixture.serve()
    fixture.write(b"W1")
    await fixture.turn()
    write_count = len(fixture.writer.written)
    fixture.write(b"W2")
    fixture.write(b"W3")
    await fixture.turn()
    assert len(fixture.writer.written) == write_count
    await fixture.fsync()
    assert len(fixture.writer.written) == write_count + 1
    await fixture.fsync()
    assert fixture.clients.sent == {1: b"w1w2w3"}


async def test_failed_fsync_stops_driver_permanently(fixture: Fixture) -> None:
    await fixture.serve()
    fixture.write(b"W1")
    await fixture.turn()
    fixture.writer.error = StorageFailed(Path("log"), "it broke", "stop")
    await fixture.fsync()
    assert [str(error) for error in fixture.fatal] == ["log: it broke. stop"]
    fixture.writer.error = None
    await fixture.fsync()
    assert fixture.clients.sent == {}


async def test_slow_disk_detector_ignores_fsyncs_that_queued_behind_our_own(
    fixture: Fixture,
) -> None:
    fixture.writer.fsyncs = [(30_000, False), (120_000, True), (10_000, False)]
    fixture.driver.count_fsyncs()
    latency = fixture.driver.disk_latency
    assert (latency._total_us, latency._count, fixture.driver.metrics.fsync.count) == (40_000, 2, 3)


async def test_full_disk_rejects_writes_until_space_is_available(fixture: Fixture) -> None:
    await fixture.serve()
    fixture.writer.full = "no space on the disk of the log"
    fixture.writer.available_bytes = 0
    fixture.write(b"W1")
    await fixture.turn()
    assert fixture.engine.refusing == "no space on the disk of the log"
    assert fixture.writer.idle
    fixture.writer.full = ""
    fixture.writer.available_bytes = 1 << 20
    fixture.driver.runner.schedule()
    fixture.engine.gathered.append((1, b"W2"))
    await fixture.turn()
    await fixture.fsync()
    assert fixture.engine.refusing == ""


async def test_watch_events_are_delivered_even_when_no_write_is_pending(fixture: Fixture) -> None:
    await fixture.serve()
    fixture.engine.replies.append((7, b"an event"))
    fixture.engine.actions.append((7, 1, ""))
    fixture.driver.runner.schedule()
    await fixture.turn()
    assert fixture.clients.sent == {7: b"an event"}


async def test_driver_is_idle_only_without_queued_or_in_flight_writes(fixture: Fixture) -> None:
    await fixture.serve()
    fixture.write(b"W1")
    assert not fixture.driver.is_idle
    await fixture.turn()
    assert not fixture.driver.is_idle
    await fixture.fsync()
    assert fixture.driver.is_idle


WRITE = wire.request_frame(1, wire.SET_DATA, wire.set_body("/", b""))


@pytest.mark.parametrize("member", [1, 2])
def test_delayed_batch_is_flushed_by_a_timer(member: int) -> None:
    """The leader delays a batch to wait for more writes. If none arrive, a timer must flush the batch."""
    with running_nodes(3) as nodes:
        node = nodes.all[member - 1]
        leader = nodes.all[0]
        leader.loop.later.clear()  # Cancel the pending timers, so that no further ticks run.
        conns = [node.connect(), node.connect()]
        nodes.settle()
        for conn in conns:
            node.feed(conn, WRITE)
        nodes.settle()
        node.responses.clear()
        leader.driver.peering.entry_interval.us = 2_000  # Make the leader delay the next batch.
        node.feed(conns[0], WRITE)
        nodes.settle()
        assert not node.responses
        leader.clock.us += limits.ENTRY_INTERVAL_US_MAX
        leader.loop.pass_time()
        nodes.settle()
        assert len(node.responses) == 1


def test_forwarded_writes_do_not_keep_leader_busy_during_leadership_transfer() -> None:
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


@pytest.mark.parametrize("is_leaderless", [False, True])
@pytest.mark.parametrize("is_truncated", [False, True])
async def test_client_port_opens_without_a_state_only_if_a_truncated_log_has_no_leader(
    is_truncated: bool, is_leaderless: bool
) -> None:
    lost_tail = (3, 60) if is_truncated else (0, 0)
    voters = Membership.of([1, 2, 3])
    fixture = Fixture(
        InitialState(HardState(3, 0), 50, 3, voters, last_index=50, lost_tail=lost_tail)
    )
    os.close(fixture.notify_fd)
    fixture.driver.peering.leaderless = is_leaderless
    gate = fixture.driver.serving_gate
    gate.begin()
    assert gate.port_may_open.is_set() == (is_truncated and is_leaderless)
    assert not gate.serving.is_set()
