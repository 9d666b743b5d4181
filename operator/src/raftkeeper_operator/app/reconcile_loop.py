"""The per-cluster task, which reconciles the cluster repeatedly for as long as it exists.

Each cluster has exactly one task, so its reconciles never overlap. A failed reconcile is retried
with exponential backoff.
"""

import asyncio
import random
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Protocol

import structlog

from raftkeeper_operator.app.health import Key, Progress
from raftkeeper_operator.app.wakeups import Wakeups
from raftkeeper_operator.report.metrics import Metrics

log = structlog.get_logger(__name__)

CONCURRENT_RECONCILES_MAX = 8
"""Maximum number of concurrent reconciles across all clusters, to limit load on the API server."""
RECONCILE_TIMEOUT_S = 120.0
"""Timeout for one reconcile. It should never fire, since each request has a shorter timeout."""
SPACING_S = 0.25
"""Minimum interval between reconciles of a cluster, which coalesces bursts of events."""
BACKOFF_FIRST_S = 1.0
BACKOFF_MAX_S = 60.0


@dataclass(frozen=True, slots=True)
class ReconcileResult:
    """The result of a reconcile, which determines when the next one runs."""

    next_s: float
    """Delay before the next reconcile if no event arrives."""
    min_delay_s: float = 0.0
    """Minimum delay before the next reconcile, even if events arrive."""
    finished: bool = False
    """Whether the cluster is deleted and its task should end."""


class Reconcile(Protocol):
    """A function that performs one reconcile: observe, decide, execute at most one action, and report."""

    async def __call__(self, key: Key) -> ReconcileResult: ...


class ReconcileLoops:
    """Runs the reconcile task of each cluster."""

    def __init__(
        self, reconcile: Reconcile, wakeups: Wakeups, progress: Progress, metrics: Metrics
    ) -> None:
        self._reconcile = reconcile
        self._wakeups = wakeups
        self._progress = progress
        self._metrics = metrics
        self._slots = asyncio.Semaphore(CONCURRENT_RECONCILES_MAX)
        self._running: set[Key] = set()
        self._shutting_down = asyncio.Event()
        self._empty = asyncio.Event()
        self._empty.set()

    async def shut_down(self, timeout_s: float) -> None:
        """Stop each task after its current reconcile, waiting at most `timeout_s` for them to finish."""
        self._shutting_down.set()
        for key in self._running:
            self._wakeups.event(key).set()
        try:
            await asyncio.wait_for(self._empty.wait(), timeout_s)
        except TimeoutError:
            log.warning("operator.reconciles_canceled", clusters=len(self._running))

    async def run(self, key: Key, stopped: Callable[[], Awaitable[object]]) -> None:
        """Reconcile a cluster until it is deleted or the operator shuts down.

        `stopped` completes when kopf asks the task to stop. That triggers an immediate reconcile,
        and the task ends once cleanup is complete.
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
        while not self._shutting_down.is_set():
            wake.clear()
            outcome = await self._reconcile_once(key)
            if outcome is not None and outcome.finished:
                return
            failures = 0 if outcome is not None else failures + 1
            if outcome is not None:
                await self._sleep(wake, outcome.next_s, max(outcome.min_delay_s, SPACING_S))
            else:
                # Pass the backoff as the minimum delay too, so that watch events cannot cut it short.
                backoff_s = _backoff_s(failures)
                await self._sleep(wake, backoff_s, backoff_s)

    async def _sleep(self, wake: asyncio.Event, pause_s: float, min_delay_s: float) -> None:
        """Sleep for `pause_s` or until an event arrives, but for at least `min_delay_s`."""
        try:
            await asyncio.wait_for(self._shutting_down.wait(), min_delay_s)
            return
        except TimeoutError:
            pass
        try:
            await asyncio.wait_for(wake.wait(), max(0.0, pause_s - min_delay_s))
        except TimeoutError:
            self._metrics.wakeups.labels("clock").inc()

    async def _reconcile_once(self, key: Key) -> ReconcileResult | None:
        """Run one reconcile, returning None if it failed."""
        async with self._slots:
            self._progress.reconcile_started(key)
            try:
                with self._metrics.reconcile_seconds.time():
                    async with asyncio.timeout(RECONCILE_TIMEOUT_S):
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
                self._progress.reconcile_ended(key)


async def _wake_when(stopped: Callable[[], Awaitable[object]], wake: asyncio.Event) -> None:
    await stopped()
    wake.set()


def _backoff_s(failures: int) -> float:
    """Return an exponential backoff, with jitter so that clusters do not retry in lockstep."""
    pause_s: float = min(BACKOFF_MAX_S, BACKOFF_FIRST_S * 2 ** min(failures - 1, 10))
    return pause_s * random.uniform(0.8, 1.2)
