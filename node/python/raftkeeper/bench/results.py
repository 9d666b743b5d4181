"""The results of a benchmark run. Results of several runs can be merged with `+`."""

import math
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple


@dataclass(frozen=True, slots=True)
class Latency:
    """A histogram of durations, with three significant digits. An empty histogram reports 0 for all statistics."""

    counts: Mapping[int, int] = field(default_factory=dict)
    """The number of samples for each duration in nanoseconds."""

    def __add__(self, other: Latency) -> Latency:
        return Latency(Counter(self.counts) + Counter(other.counts))

    @property
    def count(self) -> int:
        return sum(self.counts.values())

    @property
    def mean_us(self) -> float:
        return sum(ns * count for ns, count in self.counts.items()) / max(self.count, 1) / 1e3

    @property
    def max_us(self) -> float:
        return max(self.counts, default=0) / 1e3

    def percentile_us(self, percent: float) -> float:
        """Return the given latency percentile in microseconds, using the nearest-rank method."""
        # Floating-point error can push a whole number slightly above its true value, and `ceil` would then add 1.
        # Round first to prevent that.
        remaining = math.ceil(round(self.count * percent / 100, 6))
        for ns in sorted(self.counts):
            remaining -= self.counts[ns]
            if remaining <= 0:
                return ns / 1e3
        return 0.0


@dataclass(frozen=True, slots=True)
class Result:
    """The measurements of one window. An operation is one request, except in the ClickHouse workload."""

    seconds: float
    completed: int
    """Operations that succeeded during the window."""
    requests: int
    """Responses received during the window, including errors and background work."""
    offered: int
    """Operations that were scheduled during the window. In a closed loop, those that were started."""
    unfinished: int
    """Offered operations that were still waiting when the run ended or their connection was lost."""
    dropped: int
    """Scheduled operations that were never sent, because the backlog was full or the connection was lost."""
    latency: Latency
    """The latency of successful operations.

    In an open loop, this covers the operations scheduled during the measurement window, and latency is counted from
    each operation's scheduled start. An unfinished operation is recorded with the time it has waited so far.
    """
    steps: Mapping[str, Latency]
    """The latency of each type of request, measured from when it was sent."""
    lag: Latency
    """The generator's own delay in starting each scheduled operation. This delay is included in `latency`."""
    errors: Mapping[int, int]
    """The number of failed requests for each ZooKeeper error code, including the warm-up."""
    lost_connections: Mapping[str, int]
    """The number of lost connections for each `host:port: reason`."""
    longest_silence_ms: float
    """The longest time without any response, with a resolution of 10 ms."""
    generator_cpu_s: float

    def __add__(self, other: Result) -> Result:
        return Result(
            seconds=self.seconds + other.seconds,
            completed=self.completed + other.completed,
            requests=self.requests + other.requests,
            offered=self.offered + other.offered,
            unfinished=self.unfinished + other.unfinished,
            dropped=self.dropped + other.dropped,
            latency=self.latency + other.latency,
            steps={
                name: self.steps.get(name, Latency()) + other.steps.get(name, Latency())
                for name in {**self.steps, **other.steps}
            },
            lag=self.lag + other.lag,
            errors=Counter(self.errors) + Counter(other.errors),
            lost_connections=Counter(self.lost_connections) + Counter(other.lost_connections),
            longest_silence_ms=max(self.longest_silence_ms, other.longest_silence_ms),
            generator_cpu_s=self.generator_cpu_s + other.generator_cpu_s,
        )

    @property
    def per_second(self) -> float:
        """The achieved rate of successful operations."""
        return self._per_second(self.completed)

    @property
    def offered_per_second(self) -> float:
        return self._per_second(self.offered)

    @property
    def requests_per_second(self) -> float:
        return self._per_second(self.requests)

    @property
    def generator_cpus(self) -> float:
        """The average number of CPUs used by the generator.

        A value close to the number of threads means that the generator is the bottleneck.
        """
        return self._per_second(self.generator_cpu_s)

    @property
    def failures(self) -> int:
        """The number of failed requests and lost connections."""
        return sum(self.errors.values()) + sum(self.lost_connections.values())

    def _per_second(self, amount: float) -> float:
        return amount / self.seconds if self.seconds else 0.0


class Progress(NamedTuple):
    """The state of a run that is in progress."""

    elapsed_s: float
    """The time since the warm-up started."""
    completed: int
    """Operations that have succeeded since the warm-up started."""
