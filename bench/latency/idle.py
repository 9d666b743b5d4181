"""Measures the CPU and memory cost of idle sessions."""

from __future__ import annotations

import time
from pathlib import Path

import load
import processes
import servers
from pages import table

TIMEOUT_MS = 30_000
"""The session timeout. Each session sends three pings per timeout period."""


def measure(directory: Path, *, quick: bool) -> str:
    """Measure a standalone server of each system, and return the results as Markdown."""
    sessions, seconds = (1_000, 10.0) if quick else (10_000, 30.0)
    header = ("system", "CPU", "memory per session", "ping p99", "time to open", "lost")
    rows = [_measure_one(directory, kind, sessions, seconds) for kind in servers.KINDS]
    return f"One server holds {sessions:,} sessions that only ping, every 10 s.\n\n{table(header, rows)}"


def _measure_one(directory: Path, kind: str, sessions: int, seconds: float) -> list[str]:
    readings: list[tuple[float, int]] = []
    with servers.make(kind, directory) as peer:
        before = processes.resident_bytes(peer.pid)
        opening = time.monotonic()
        with load.idle_sessions(
            peer, sessions=sessions, seconds=seconds, timeout_ms=TIMEOUT_MS
        ) as running:
            open_s = time.monotonic() - opening
            result = running.wait(
                at_edge=lambda: readings.append(
                    (processes.cpu_seconds(peer.pid), processes.resident_bytes(peer.pid))
                )
            )
    (cpu_before_s, _), (cpu_after_s, resident) = readings
    return [
        kind,
        f"{(cpu_after_s - cpu_before_s) / result.seconds:.1%}",
        f"{(resident - before) / sessions / 1024:.1f} KiB",
        f"{result.latency.percentile_us(99) / 1000:.2f} ms",
        f"{open_s:.1f} s",
        str(sum(result.lost_connections.values())),
    ]
