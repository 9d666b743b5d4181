"""Tests for the per-cluster reconcile loop: retries, wakeups, timeouts and shutdown."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from harness.polling import TIMEOUT_S, async_wait_until
from raftkeeper_operator.app import reconcile_loop
from raftkeeper_operator.app.health import Key, Progress
from raftkeeper_operator.app.reconcile_loop import ReconcileLoops, ReconcileResult
from raftkeeper_operator.app.wakeups import Wakeups
from raftkeeper_operator.report.metrics import Metrics

KEY = ("ns", "c")
Reconcile = Callable[[Key], Awaitable[ReconcileResult]]


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    """Shorten the loop's delays."""
    monkeypatch.setattr(reconcile_loop, "SPACING_S", 0.002)
    monkeypatch.setattr(reconcile_loop, "BACKOFF_FIRST_S", 0.01)


class Harness:
    """A `ReconcileLoops` instance that runs a reconcile function supplied by the test."""

    def __init__(self, reconcile: Reconcile) -> None:
        self.metrics = Metrics("1")
        self.wakeups = Wakeups(self.metrics)
        self.progress = Progress()
        self.loops = ReconcileLoops(reconcile, self.wakeups, self.progress, self.metrics)
        self.stopped = asyncio.Event()

    def start(self, key: Key = KEY) -> asyncio.Task[None]:
        return asyncio.ensure_future(self.loops.run(key, self.stopped.wait))


async def test_loop_exits_when_reconcile_reports_finished() -> None:
    async def reconcile(_key: Key) -> ReconcileResult:
        return ReconcileResult(0, finished=True)

    harness = Harness(reconcile)
    await asyncio.wait_for(harness.start(), 20)
    assert harness.metrics.registry.get_sample_value("raftkeeper_operator_clusters") == 0


async def test_failed_reconcile_is_retried() -> None:
    calls = 0
    done = asyncio.Event()

    async def reconcile(_key: Key) -> ReconcileResult:
        nonlocal calls
        calls += 1
        if calls < 4:
            raise [RuntimeError("a"), TimeoutError("b"), KeyError("c")][calls - 1]
        done.set()
        return ReconcileResult(60)

    harness = Harness(reconcile)
    task = harness.start()
    await asyncio.wait_for(done.wait(), 20)
    assert not task.done()
    assert b'reconcile_total{result="failed"} 3.0' in harness.metrics.page()
    await harness.loops.shut_down(TIMEOUT_S)
    await task


async def test_watch_events_do_not_shorten_the_backoff_after_a_failed_reconcile(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    pauses = [reconcile_loop._backoff_s(failures) for failures in range(1, 30)]
    assert pauses[1] > pauses[0]
    assert max(pauses) <= reconcile_loop.BACKOFF_MAX_S * 1.2
    monkeypatch.setattr(reconcile_loop, "BACKOFF_FIRST_S", 60)
    calls = 0

    async def reconcile(_key: Key) -> ReconcileResult:
        nonlocal calls
        calls += 1
        raise RuntimeError

    harness = Harness(reconcile)
    task = harness.start()
    await async_wait_until(lambda: calls, "the first reconcile fails")
    for _ in range(20):
        await asyncio.sleep(0.005)
        harness.wakeups.wake(KEY, "pods")
    assert calls == 1
    await harness.loops.shut_down(TIMEOUT_S)
    await task


async def test_event_triggers_a_reconcile_immediately() -> None:
    reconciled: asyncio.Queue[None] = asyncio.Queue()

    async def reconcile(_key: Key) -> ReconcileResult:
        reconciled.put_nowait(None)
        return ReconcileResult(60)

    harness = Harness(reconcile)
    task = harness.start()
    for _ in range(3):
        await asyncio.wait_for(reconciled.get(), 20)
        harness.wakeups.wake(KEY, "pods")
    await harness.loops.shut_down(TIMEOUT_S)
    await task


async def test_event_during_a_reconcile_triggers_another_reconcile() -> None:
    reconciled: asyncio.Queue[None] = asyncio.Queue()
    first = True

    async def reconcile(_key: Key) -> ReconcileResult:
        nonlocal first
        reconciled.put_nowait(None)
        if first:
            first = False
            harness.wakeups.wake(KEY, "pods")
        return ReconcileResult(60)

    harness = Harness(reconcile)
    task = harness.start()
    await asyncio.wait_for(reconciled.get(), 20)
    await asyncio.wait_for(reconciled.get(), 20)
    await harness.loops.shut_down(TIMEOUT_S)
    await task


async def test_stopped_loop_runs_a_final_reconcile() -> None:
    """The loop is stopped when its cluster is deleted. It must reconcile once more to handle the deletion."""
    calls = 0
    reconciled = asyncio.Event()

    async def reconcile(_key: Key) -> ReconcileResult:
        nonlocal calls
        calls += 1
        reconciled.set()
        return ReconcileResult(60, finished=calls == 2)

    harness = Harness(reconcile)
    task = harness.start()
    await asyncio.wait_for(reconciled.wait(), 20)
    harness.stopped.set()
    await asyncio.wait_for(task, 20)
    assert calls == 2


async def test_shutdown_waits_for_the_running_reconcile() -> None:
    inside, resume = asyncio.Event(), asyncio.Event()
    finished = False

    async def reconcile(_key: Key) -> ReconcileResult:
        nonlocal finished
        inside.set()
        await resume.wait()
        finished = True
        return ReconcileResult(60)

    harness = Harness(reconcile)
    task = harness.start()
    await inside.wait()
    shutdown = asyncio.ensure_future(harness.loops.shut_down(TIMEOUT_S))
    await asyncio.sleep(0.01)
    assert not shutdown.done()
    resume.set()
    await shutdown
    await task
    assert finished


async def test_hung_reconcile_is_canceled_and_retried(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reconcile_loop, "RECONCILE_TIMEOUT_S", 0.01)
    calls = 0
    again = asyncio.Event()

    async def reconcile(_key: Key) -> ReconcileResult:
        nonlocal calls
        calls += 1
        if calls == 2:
            again.set()
        await asyncio.sleep(30)
        return ReconcileResult(0)

    harness = Harness(reconcile)
    task = harness.start()
    await asyncio.wait_for(again.wait(), 20)
    await harness.loops.shut_down(TIMEOUT_S)
    await task


async def test_number_of_concurrent_reconciles_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    running, peak = 0, 0

    async def reconcile(key: Key) -> ReconcileResult:
        nonlocal running, peak
        running += 1
        peak = max(peak, running)
        await asyncio.sleep(0.001)
        running -= 1
        return ReconcileResult(0, finished=True)

    harness = Harness(reconcile)
    await asyncio.gather(*(harness.start(("ns", f"c{n}")) for n in range(40)))
    assert peak == reconcile_loop.CONCURRENT_RECONCILES_MAX
