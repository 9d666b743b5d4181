"""Formats the result of `raftkeeper bench` as text and as JSON."""

import textwrap
from collections.abc import Iterator
from typing import Final

from raftkeeper.bench.errors import explain
from raftkeeper.bench.options import Dataset, Load, Workload
from raftkeeper.bench.results import Latency, Result
from raftkeeper.cli.output import format_table

WIDTH: Final = 80
PERCENTILES: Final = (50, 90, 99, 99.9)
BUSY_THREAD_CPUS: Final = 0.85
"""CPU usage per generator thread above which the report warns that the generator is the bottleneck."""
SUSTAINED_SHARE: Final = 0.95
"""An open-loop run counts as overloaded if it completes less than this fraction of the scheduled operations."""
OVERLOAD_OPERATIONS_MIN: Final = 100
"""Report overload only if at least this many scheduled operations did not complete.

Even in a healthy run, a few operations are still in flight when the measurement window ends.
"""
LAG_SHARE_MAX: Final = 0.25
"""The report warns if the generator's own p99 lag exceeds this fraction of the p99 latency."""
_UNITS: Final = {Workload.CLICKHOUSE: "inserts", Workload.IDLE: "pings"}


def describe(
    load: Load, dataset: Dataset, result: Result, *, is_interrupted: bool
) -> dict[str, object]:
    """Return the options and the result of a run, for JSON."""
    return {
        "workload": load.workload,
        "connections": load.connections,
        "depth": load.effective_depth,
        "rate": load.rate,
        "path": dataset.path,
        "value_bytes": dataset.value_bytes,
        "seconds": result.seconds,
        "interrupted": is_interrupted,
        "offered": result.offered,
        "completed": result.completed,
        "unfinished": result.unfinished,
        "dropped": result.dropped,
        "offered_per_second": result.offered_per_second,
        "completed_per_second": result.per_second,
        "requests_per_second": result.requests_per_second,
        "latency_ms": _describe_latency(result.latency),
        "request_latency_ms": {name: _describe_latency(one) for name, one in result.steps.items()},
        "generator_lag_ms": _describe_latency(result.lag),
        "generator_cpus": result.generator_cpus,
        "longest_silence_ms": result.longest_silence_ms,
        "errors": [
            {"code": code, "message": explain(code), "count": count}
            for code, count in result.errors.items()
        ],
        "lost_connections": dict(result.lost_connections),
        "warnings": list(_warnings(load, result)),
    }


def format_report(load: Load, result: Result, *, is_interrupted: bool) -> str:
    """Return a summary, a latency table and any warnings."""
    unit = _UNITS.get(load.workload, "requests")
    loop = "closed loop" if load.rate is None else "open loop"
    summary = [
        ("workload", f"{load.workload}, {loop}"),
        ("connections", f"{load.connections:,}, depth {load.effective_depth:,}"),
        ("measured", f"{result.seconds:.1f} s{' (interrupted)' if is_interrupted else ''}"),
    ]
    if load.rate is not None:
        summary.append(("offered", f"{result.offered_per_second:,.0f} {unit}/s"))
    achieved = f"{result.per_second:,.0f} {unit}/s"
    if load.workload is Workload.CLICKHOUSE:
        achieved += f" ({result.requests_per_second:,.0f} requests/s)"
    summary += [("achieved", achieved), ("generator", f"{result.generator_cpus:.2f} CPUs")]

    latencies = {unit: result.latency}
    if len(result.steps) > 1:
        latencies |= {f"  {name}": latency for name, latency in result.steps.items()}
    if load.rate is not None:
        latencies["generator lag"] = result.lag
    warnings = (
        textwrap.fill(f"warning: {warning}", WIDTH, subsequent_indent="  ")
        for warning in _warnings(load, result)
    )
    sections = (format_table(summary), _format_latencies(latencies), "\n".join(warnings))
    return "\n\n".join(filter(None, sections))


def _describe_latency(latency: Latency) -> dict[str, float]:
    return {"count": latency.count, "mean": latency.mean_us / 1000, **_statistics_ms(latency)}


def _statistics_ms(latency: Latency) -> dict[str, float]:
    percentiles = {f"p{percent}": latency.percentile_us(percent) / 1000 for percent in PERCENTILES}
    return {**percentiles, "max": latency.max_us / 1000}


def _format_latencies(latencies: dict[str, Latency]) -> str:
    heading = "".join(f"{name:>10}" for name in _statistics_ms(Latency()))
    lines = [f"{'latency (ms)':<17}{'count':>12}{heading}"]
    for name, latency in latencies.items():
        cells = (f"{ms:,.2f}" if latency.count else "-" for ms in _statistics_ms(latency).values())
        lines.append(f"{name:<17}{latency.count:>12,}{''.join(f'{cell:>10}' for cell in cells)}")
    return "\n".join(lines)


def _warnings(load: Load, result: Result) -> Iterator[str]:
    for code, count in result.errors.items():
        yield f"{count:,} of the requests failed: {explain(code)}."
    for reason, count in result.lost_connections.items():
        yield f"Lost {count:,} of the connections to {reason}."
    if (
        load.rate is not None
        and result.completed < result.offered * SUSTAINED_SHARE
        and result.offered - result.completed >= OVERLOAD_OPERATIONS_MIN
    ):
        yield "The offered rate was not sustained, so the latency grows with the duration."
    if result.unfinished:
        yield f"{result.unfinished:,} of the operations did not finish, so the latency is a lower bound."
    if result.dropped:
        yield (
            f"{result.dropped:,} of the operations were never sent, because the backlog was full or "
            "their connection was lost. The latency does not include them."
        )
    if result.generator_cpus > BUSY_THREAD_CPUS * min(load.threads, load.connections):
        yield "The generator was probably the bottleneck. Increase --threads."
    elif result.lag.percentile_us(99) > LAG_SHARE_MAX * result.latency.percentile_us(99) > 0:
        yield "The generator's own lag is a large part of the p99 latency. Run it on an idle machine."
