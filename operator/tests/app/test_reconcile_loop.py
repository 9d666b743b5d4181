"""The task of a cluster: it never ends too early, it survives errors, and it starts a step after an event."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from raftkeeper_operator.app import reconcile_loop
from raftkeeper_operator.app.health import Key, Progress
from raftkeeper_operator.app.metrics import Metrics
from raftkeeper_operator.app.reconcile_loop import ReconcileLoops, ReconcileResult
from raftkeeper_operator.app.wakeups import Wakeups

KEY = ("ns", "c")
Look = Callable[[Key], Awaitable[ReconcileResult]]


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    """The usual pauses, a hundred times shorter."""
    monkeypatch.setattr(reconcile_loop, "SPACING_S", 0.002)
    monkeypatch.setattr(reconcile_loop, "BACKOFF_FIRST_S", 0.01)


class Harness:
    """Loops around a test's step, and the event that stops them."""

    def __init__(self, reconcile: Look) -> None:
        self.metrics = Metrics("1")
        self.wakeups = Wakeups(self.metrics)
        self.progress = Progress()
        self.loops = ReconcileLoops(reconcile, self.wakeups, self.progress, self.metrics)
        self.stopped = asyncio.Event()

    def start(self, key: Key = KEY) -> "asyncio.Task[None]":
        return asyncio.ensure_future(self.loops.run(key, self.stopped.wait))


async def test_it_ends_when_the_step_says_so() -> None:
    """A cluster that is gone needs no task, and nothing of it stays in memory."""

    async def reconcile(_key: Key) -> ReconcileResult:
        return ReconcileResult(0, finished=True)

    harness = Harness(reconcile)
    await asyncio.wait_for(harness.start(), 20)
    assert harness.loops.running == frozenset()


async def test_a_failing_step_is_repeated_for_ever() -> None:
    """The kind of exception does not matter."""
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
    await harness.loops.shut_down(5)
    await task


async def test_failures_are_repeated_later_each_time(monkeypatch: pytest.MonkeyPatch) -> None:
    """The pause doubles up to its limit, and events do not make it shorter."""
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
    for _ in range(20):
        await asyncio.sleep(0.005)
        harness.wakeups.wake(KEY, "pods")
    assert calls == 1
    await harness.loops.shut_down(5)
    await task


async def test_event_ends_the_pause() -> None:
    """After an event the next step starts at once."""
    looked: asyncio.Queue[None] = asyncio.Queue()

    async def reconcile(_key: Key) -> ReconcileResult:
        looked.put_nowait(None)
        return ReconcileResult(60)

    harness = Harness(reconcile)
    task = harness.start()
    for _ in range(3):
        await asyncio.wait_for(looked.get(), 20)
        harness.wakeups.wake(KEY, "pods")
    await harness.loops.shut_down(5)
    await task


async def test_event_during_a_step_is_not_lost() -> None:
    """The running step may not have seen the change, so another one follows."""
    looked: asyncio.Queue[None] = asyncio.Queue()
    first = True

    async def reconcile(_key: Key) -> ReconcileResult:
        nonlocal first
        looked.put_nowait(None)
        if first:
            first = False
            harness.wakeups.wake(KEY, "pods")
        return ReconcileResult(60)

    harness = Harness(reconcile)
    task = harness.start()
    await asyncio.wait_for(looked.get(), 20)
    await asyncio.wait_for(looked.get(), 20)
    await harness.loops.shut_down(5)
    await task


async def test_stopped_task_does_one_more_step() -> None:
    """The task is stopped when the cluster is being deleted. One more step finds out what is to be done."""
    looks = 0
    looked = asyncio.Event()

    async def reconcile(_key: Key) -> ReconcileResult:
        nonlocal looks
        looks += 1
        looked.set()
        return ReconcileResult(60, finished=looks == 2)

    harness = Harness(reconcile)
    task = harness.start()
    await asyncio.wait_for(looked.wait(), 20)
    harness.stopped.set()
    await asyncio.wait_for(task, 20)
    assert looks == 2


async def test_end_waits_for_the_running_step() -> None:
    """When the operator ends, a running step gets some time to finish."""
    inside, go_on = asyncio.Event(), asyncio.Event()
    finished = False

    async def reconcile(_key: Key) -> ReconcileResult:
        nonlocal finished
        inside.set()
        await go_on.wait()
        finished = True
        return ReconcileResult(60)

    harness = Harness(reconcile)
    task = harness.start()
    await inside.wait()
    leaving = asyncio.ensure_future(harness.loops.shut_down(5))
    await asyncio.sleep(0.01)
    assert not leaving.done()
    go_on.set()
    await leaving
    await task
    assert finished


async def test_a_step_has_a_deadline(monkeypatch: pytest.MonkeyPatch) -> None:
    """A step that hangs is cancelled, and tried again."""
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
    await harness.loops.shut_down(5)
    await task


async def test_many_clusters_take_turns(monkeypatch: pytest.MonkeyPatch) -> None:
    """There are never more steps at the same time than the limit."""
    at_once, most = 0, 0

    async def reconcile(key: Key) -> ReconcileResult:
        nonlocal at_once, most
        at_once += 1
        most = max(most, at_once)
        await asyncio.sleep(0.001)
        at_once -= 1
        return ReconcileResult(0, finished=True)

    harness = Harness(reconcile)
    await asyncio.gather(*(harness.start(("ns", f"c{n}")) for n in range(40)))
    assert most == reconcile_loop.CONCURRENT_RECONCILES_MAX
