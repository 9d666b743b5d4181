"""The task of one cluster: it repeats one step (observe, decide, act, report) for as long as the cluster
exists.

Each cluster has exactly one task, so two steps of a cluster never run at the same time. A step that fails is
repeated, each time after a longer pause. The task never ends before the cluster does.
"""

import asyncio
import random
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Protocol

import structlog

from raftkeeper_operator.app.health import Key, Progress
from raftkeeper_operator.app.metrics import Metrics
from raftkeeper_operator.app.wakeups import Wakeups

log = structlog.get_logger(__name__)

RECONCILES_AT_ONCE = 8
"""Steps of all clusters together. The others wait, so that fifty clusters do not use the API server at the same
time."""
STEP_DEADLINE_S = 120.0
"""Limit for one step. Its calls have shorter deadlines; this is for the unexpected."""
SPACING_S = 0.25
"""Pause between two steps, however many events there are: changes come in bursts."""
BACKOFF_FIRST_S = 1.0
BACKOFF_MAX_S = 60.0


@dataclass(frozen=True, slots=True)
class ReconcileResult:
    """How a step ended, and when the next one is due."""

    next_s: float
    """The next step starts after this time, even without an event."""
    least_s: float = 0.0
    """The next step starts not earlier than this, even if there are events."""
    finished: bool = False
    """The cluster is gone, or the operator has nothing left to do for it."""


class Reconcile(Protocol):
    """One step: observe, decide, act once, report."""

    async def __call__(self, key: Key) -> ReconcileResult: ...


class ReconcileLoops:
    """What the tasks of all clusters share."""

    def __init__(
        self, reconcile: Reconcile, wakeups: Wakeups, progress: Progress, metrics: Metrics
    ) -> None:
        self._reconcile = reconcile
        self._wakeups = wakeups
        self._progress = progress
        self._metrics = metrics
        self._turns = asyncio.Semaphore(RECONCILES_AT_ONCE)
        self._running: set[Key] = set()
        self._leaving = asyncio.Event()
        self._empty = asyncio.Event()
        self._empty.set()

    @property
    def running(self) -> frozenset[Key]:
        return frozenset(self._running)

    async def leave(self, patience_s: float) -> None:
        """The operator is ending: each task ends after its current step. Waits for them, but not longer than
        `patience_s`.
        """
        self._leaving.set()
        for key in self._running:
            self._wakeups.event(key).set()
        try:
            await asyncio.wait_for(self._empty.wait(), patience_s)
        except TimeoutError:
            log.warning("operator.reconciles_canceled", clusters=len(self._running))

    async def run(self, key: Key, stopped: Callable[[], Awaitable[object]]) -> None:
        """Runs until the cluster is gone. `stopped` waits until somebody asks the task to end. Then a step
        starts at once, and the task ends when there is nothing left to do.
        """
        wake = self._wakeups.event(key)
        self._running.add(key)
        self._empty.clear()
        self._progress.task_started(key)
        self._metrics.clusters.set(len(self._running))
        stopping = asyncio.ensure_future(_wake_when(stopped, wake))
        try:
            await self._repeat(key, wake)
        finally:
            stopping.cancel()
            self._running.discard(key)
            if not self._running:
                self._empty.set()
            self._progress.task_ended(key)
            self._wakeups.forget(key)
            self._metrics.clusters.set(len(self._running))
            self._metrics.forget(*key)

    async def _repeat(self, key: Key, wake: asyncio.Event) -> None:
        failures = 0
        while not self._leaving.is_set():
            wake.clear()
            outcome = await self._try(key)
            if outcome is not None and outcome.finished:
                return
            failures = 0 if outcome is not None else failures + 1
            if outcome is not None:
                await self._rest(wake, outcome.next_s, max(outcome.least_s, SPACING_S))
            else:
                # An event does not shorten the pause after a failure.
                backoff_s = _backoff_s(failures)
                await self._rest(wake, backoff_s, backoff_s)

    async def _rest(self, wake: asyncio.Event, pause_s: float, least_s: float) -> None:
        """Waits for the pause or an event, but at least for `least_s`."""
        try:
            await asyncio.wait_for(self._leaving.wait(), least_s)
            return
        except TimeoutError:
            pass
        try:
            await asyncio.wait_for(wake.wait(), max(0.0, pause_s - least_s))
        except TimeoutError:
            self._metrics.wakeups.labels("clock").inc()

    async def _try(self, key: Key) -> ReconcileResult | None:
        """None when the step failed."""
        async with self._turns:
            self._progress.step_started(key)
            try:
                with self._metrics.reconcile_seconds.time():
                    async with asyncio.timeout(STEP_DEADLINE_S):
                        outcome = await self._reconcile(key)
            except Exception as error:
                self._metrics.reconciles.labels("failed").inc()
                namespace, name = key
                log.error(
                    "reconcile.failed",
                    namespace=namespace,
                    cluster=name,
                    error=f"{type(error).__name__}: {error}",
                    exc_info=not isinstance(error, TimeoutError),
                )
                return None
            else:
                self._metrics.reconciles.labels("done").inc()
                return outcome
            finally:
                self._progress.step_ended(key)


async def _wake_when(stopped: Callable[[], Awaitable[object]], wake: asyncio.Event) -> None:
    await stopped()
    wake.set()


def _backoff_s(failures: int) -> float:
    """Doubles up to a minute. Some randomness keeps clusters from failing all at the same time."""
    pause_s: float = min(BACKOFF_MAX_S, BACKOFF_FIRST_S * 2 ** min(failures - 1, 10))
    return pause_s * random.uniform(0.8, 1.2)
