"""Tests for the scheduler that orders and limits the work triggered by remote clients."""

import asyncio
import os
import socket
from contextlib import ExitStack
from functools import partial

import pytest

from harness.cluster.ports import free_port
from harness.engines import engine_with
from harness.memory_nodes import FakeClock
from harness.polling import async_wait_until
from raftkeeper.server.basics import limits
from raftkeeper.server.basics.scheduler import Lane, Scheduler
from raftkeeper.server.clients.client_ports import Clients
from raftkeeper.server.clients.connection_limit import ConnectionLimit
from raftkeeper.server.settings.config import Config


class Recorder:
    """A scheduler on a fake clock that records the names of the work items it has run."""

    def __init__(self) -> None:
        self.clock = FakeClock()
        self.scheduler = Scheduler(self.clock)
        self.ran: list[str] = []

    def step(self, name: str, cost_us: int = 0) -> None:
        self.ran.append(name)
        self.clock.us += cost_us

    def submit(self, lane: Lane, addresses: str, cost_us: int = 0) -> None:
        for address in addresses:
            self.scheduler.submit(lane, address, partial(self.step, address, cost_us))

    def execute(self, word: bytes, peer: str) -> str:
        """Stand in for the handler of four-letter commands."""
        self.step(word.decode())
        return peer

    async def run_until(self, count: int) -> str:
        """Wait until `count` work items have run, checking that no event loop iteration runs more than one."""
        while (before := len(self.ran)) < count:
            await asyncio.sleep(0)
            assert len(self.ran) <= before + 1
        return "".join(self.ran)


async def test_client_addresses_are_served_round_robin() -> None:
    """A client address with one queued work item does not wait for the backlog of another address."""
    recorder = Recorder()
    recorder.submit(Lane.HTTP, "aaaabbc")
    assert await recorder.run_until(7) == "abcabaa"


async def test_scheduler_lanes_get_equal_shares_of_time() -> None:
    """If work in one lane costs a third as much as work in another, it runs three times as often.

    The number of clients in each lane makes no difference.
    """
    recorder = Recorder()
    recorder.submit(Lane.HTTP, "abcdefgh", 300)
    await recorder.run_until(4)
    recorder.submit(Lane.PROBES, "." * 10, 100)
    assert await recorder.run_until(18) == "abcd....e...f...gh"


async def test_scheduler_yields_after_its_time_slice() -> None:
    recorder = Recorder()
    recorder.submit(Lane.HTTP, "ab", limits.REMOTE_STEP_CHARGE_US_MAX)
    asyncio.get_running_loop().call_later(0.005, recorder.submit, Lane.PROBES, ".")
    assert await recorder.run_until(3) == "a.b"


async def test_each_coroutine_resumption_is_scheduled_and_counted_as_busy_time() -> None:
    """Coroutines that are woken together still run in separate loop iterations."""
    recorder, wake = Recorder(), asyncio.Event()

    async def work(name: str) -> str:
        recorder.step(name, 10)
        await wake.wait()
        recorder.step(name, 10)
        return name

    run = recorder.scheduler.run
    results = asyncio.gather(*(run(Lane.HTTP, name, partial(work, name)) for name in "aab"))
    await recorder.run_until(3)
    wake.set()
    assert await recorder.run_until(6) == "abaaba"
    assert (await results, recorder.scheduler.busy_us) == (list("aab"), 60)


async def test_timeout_interrupts_a_queued_coroutine() -> None:
    scheduler = Recorder().scheduler

    async def work() -> None:
        scheduler.pause(Lane.HTTP)
        async with asyncio.timeout(0.01):
            await asyncio.sleep(0)

    with pytest.raises(TimeoutError):
        await scheduler.run(Lane.HTTP, "a", work)
    assert scheduler.waiting_count == 0


async def test_failing_task_does_not_stop_the_scheduler(caplog: pytest.LogCaptureFixture) -> None:
    recorder = Recorder()
    recorder.scheduler.submit(Lane.HTTP, "a", partial(recorder.ran.remove, "missing"))
    recorder.submit(Lane.HTTP, "a")
    assert await recorder.run_until(1) == "a"
    assert "ValueError" in caplog.text


async def test_four_letter_command_burst_is_scheduled_fairly() -> None:
    """One command runs per event loop iteration.

    Health probes and commands from other client addresses do not wait for the burst to finish.
    """
    recorder, port = Recorder(), free_port()
    scheduler = recorder.scheduler
    clients = Clients(Config.model_validate({"client": {"port": port}}), recorder.clock, scheduler)
    engine = engine_with()
    commands = [(b"mntr", "127.0.0.1")] * 50 + [(b"srvr", "127.0.0.2"), (b"ruok", "127.0.0.1")]
    with ExitStack() as stack:
        work_fd = os.eventfd(0, os.EFD_NONBLOCK)
        stack.callback(os.close, work_fd)
        stack.callback(clients.stop)
        clients.serve(engine, recorder, limit=ConnectionLimit(100), work_fd=work_fd)
        for lane in Lane:
            scheduler.pause(lane)
        for word, source in commands:
            sock = socket.create_connection(("127.0.0.1", port), 30, (source, 0))
            stack.enter_context(sock).sendall(word)
        await async_wait_until(lambda: scheduler.waiting_count >= len(commands), "all are queued")
        assert recorder.ran == []
        for lane in Lane:
            scheduler.resume(lane)
        await recorder.run_until(len(commands))
    assert sorted(recorder.ran[:3]) == ["mntr", "ruok", "srvr"]
