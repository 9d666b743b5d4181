"""Keeps the last ten minutes of load samples, so that a monitoring tool can draw charts as soon as it connects."""

import asyncio
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import accumulate

from raftkeeper.protocol.admin_models.member import SERIES_MS, Sample, Series
from raftkeeper.server.lifecycle.view import NodeParts, NodeView

INTERVAL_MS = 2_000
SAMPLES_KEPT = SERIES_MS // INTERVAL_MS


@dataclass(frozen=True, slots=True)
class Durations:
    """A histogram of durations. The last bucket counts the durations above the highest bound."""

    bounds_us: Sequence[int]
    counts: Sequence[int]
    total_us: int

    def since(self, earlier: Durations) -> Durations:
        """Return a histogram of the durations recorded since the histogram `earlier` was taken.

        If the `srst` command has reset the counts in between, return this histogram unchanged.
        """
        counts = [now - before for now, before in zip(self.counts, earlier.counts, strict=True)]
        if self.total_us < earlier.total_us or min(counts) < 0:
            return self
        return Durations(self.bounds_us, counts, self.total_us - earlier.total_us)

    @property
    def mean_ms(self) -> float | None:
        count = sum(self.counts)
        return round(self.total_us / count / 1000, 3) if count else None

    @property
    def p99_ms(self) -> float | None:
        """The upper bound of the bucket that contains the 99th percentile.

        If the percentile is above all bounds, this is the highest bound.
        """
        wanted = 0.99 * sum(self.counts)
        if not wanted:
            return None
        buckets = zip(self.bounds_us, accumulate(self.counts), strict=False)
        return next((bound for bound, seen in buckets if seen >= wanted), self.bounds_us[-1]) / 1000


class TimeSeries:
    """Samples a node's counters at a fixed interval."""

    def __init__(self, view: NodeView) -> None:
        self._view = view
        self._samples: deque[Sample] = deque(maxlen=SAMPLES_KEPT)
        self._zxids: deque[tuple[int, int]] = deque(maxlen=SAMPLES_KEPT)
        self._previous: tuple[int, list[Durations]] | None = None

    async def run(self) -> None:
        """Take samples until cancelled."""
        while True:
            if self._view.parts is not None:
                self.sample(self._view.parts)
                self._zxids.append((self._view.clock.now_us(), self._view.parts.engine.last_zxid))
            await asyncio.sleep(INTERVAL_MS / 1000)

    def read(self, since_ms: int) -> Series:
        """Return the samples taken after a Unix time."""
        samples = tuple(sample for sample in self._samples if sample.time_ms > since_ms)
        return Series(interval_ms=INTERVAL_MS, samples=samples)

    def zxid_before(self, time_us: int) -> int:
        """Return a zxid that the member had applied by a monotonic time, or 0 if none is known."""
        return next((zxid for at_us, zxid in reversed(self._zxids) if at_us <= time_us), 0)

    def sample(self, parts: NodeParts) -> None:
        """Record the load since the previous call. The first call only establishes the baseline."""
        clock, metrics, fsync = self._view.clock, parts.engine.metrics(), parts.driver.metrics.fsync
        bounds, now_us = metrics["latency_bounds_us"], clock.now_us()
        totals = [
            Durations(bounds, metrics["latency_read_us"], metrics["latency_read_sum_us"]),
            Durations(bounds, metrics["latency_write_us"], metrics["latency_write_sum_us"]),
            Durations(fsync.bounds, fsync.counts, fsync.total),
        ]
        previous, self._previous = self._previous, (now_us, totals)
        if previous is None:
            return
        elapsed_s = max(1, now_us - previous[0]) / 1_000_000
        reads, writes, fsyncs = map(Durations.since, totals, previous[1], strict=True)
        self._samples.append(
            Sample(
                time_ms=clock.wall_ms(),
                reads_per_second=round(sum(reads.counts) / elapsed_s, 1),
                writes_per_second=round(sum(writes.counts) / elapsed_s, 1),
                read_latency_ms=reads.mean_ms,
                write_latency_ms=writes.mean_ms,
                read_p99_ms=reads.p99_ms,
                write_p99_ms=writes.p99_ms,
                fsync_ms=fsyncs.mean_ms,
                outstanding_requests=metrics["outstanding_requests"],
                connections=parts.clients.connected,
                sessions=metrics["global_sessions"],
                znodes=metrics["znode_count"],
                watches=metrics["watch_count"],
                state_bytes=metrics["state_bytes"],
                memory_used_bytes=self._view.memory.used_bytes,
            )
        )
