"""The performance targets of the latency benchmark, and their evaluation."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from raftkeeper.bench.options import Workload

from .parts import CLOUD_DISK, FAST_CLOUD_DISK, SERIAL_DISK, Case, Part
from .results import RAFTKEEPER, ZOOKEEPER, Results, Summary, paired_ratio

LIGHT_RATE, LIGHT_P50_SHARE = 200, 0.7
BUSY_RATE, BUSY_SHARE = 2_000, 0.5
"""At `BUSY_RATE` or above, p50, p99 and CPU time must be at most `BUSY_SHARE` times ZooKeeper's."""
THROUGHPUT_TIMES = {Workload.SET: 2.5, Workload.MIXED: 4.0, Workload.CLICKHOUSE: 3.0}
CLOUD_P50_SHARES = {CLOUD_DISK: {200: 0.85, 2_000: 0.5}, FAST_CLOUD_DISK: {200: 0.9, 2_000: 0.7}}
CLOUD_THROUGHPUT_TIMES = {CLOUD_DISK: 2.5, FAST_CLOUD_DISK: 2.0}
FOLLOWER_RTT_MS, FOLLOWER_ROUND_TRIPS = 80, 1.2


@dataclass(frozen=True, slots=True)
class Verdict:
    """The comparison of one measured ratio with its target."""

    case: Case
    metric: str
    target: str
    ratio: float
    met: bool
    note: str


def evaluate(part: Part, results: Results) -> Iterator[Verdict]:
    """Yield a verdict for each performance target of `part`. Serial-disk and TLS cases have no targets."""
    for case, summaries in results.items():
        if not part.setup.tls and case.disk != SERIAL_DISK:
            yield from _evaluate_case(case, summaries[RAFTKEEPER], summaries[ZOOKEEPER])


def _evaluate_case(case: Case, ours: Summary, theirs: Summary) -> Iterator[Verdict]:
    notes = {
        "RaftKeeper saturated": ours.saturated,
        "RaftKeeper had errors": ours.errors,
        "ZooKeeper saturated": theirs.saturated,
        "ZooKeeper had errors": theirs.errors,
    }
    note = ", ".join(text for text, applies in notes.items() if applies)
    # RaftKeeper passes only if it kept up with the load without errors, however well its numbers compare with
    # ZooKeeper's.
    served = ours.per_second > 0 and not ours.saturated and not ours.errors

    def at_most(metric: str, ratio: float, limit: float) -> Verdict:
        return Verdict(case, metric, f"≤ {limit:g}", ratio, served and ratio <= limit, note)

    rate, p50, p99, cpu = (
        paired_ratio(ours, theirs, metric)
        for metric in ("per_second", "p50_ms", "p99_ms", "cpu_us")
    )
    if case.rate is None:
        limit = CLOUD_THROUGHPUT_TIMES.get(case.disk, THROUGHPUT_TIMES[case.workload])
        yield Verdict(case, "throughput", f"≥ {limit:g}", rate, served and rate >= limit, note)
    elif case.disk in CLOUD_P50_SHARES:
        yield at_most("p50", p50, CLOUD_P50_SHARES[case.disk][case.rate])
    elif case.rtt_ms:
        if (case.rtt_ms, case.member) == (FOLLOWER_RTT_MS, "follower"):
            yield at_most("p50 in round trips", ours.p50_ms / case.rtt_ms, FOLLOWER_ROUND_TRIPS)
        yield at_most("p99", p99, 1)
    elif case.workload is Workload.SET and case.rate == LIGHT_RATE:
        yield at_most("p50", p50, LIGHT_P50_SHARE)
    elif case.workload is Workload.SET and case.rate >= BUSY_RATE:
        yield at_most("p50", p50, BUSY_SHARE)
        yield at_most("p99", p99, BUSY_SHARE)
        yield at_most("CPU", cpu, BUSY_SHARE)
