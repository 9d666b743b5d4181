"""Measures the CPU and memory cost of idle sessions."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import load
import processes
import servers
from plan import Plan

TIMEOUT_MS = 30_000
"""The session timeout. Each session sends three pings per timeout period."""


@dataclass(frozen=True, slots=True)
class IdleResult:
    """The resource usage of one server while it holds all the idle sessions."""

    sessions: int
    open_s: float
    cpu_share: float
    """CPU usage while the sessions are idle, where 1.0 is one full CPU."""
    cpu_us_per_ping: float
    resident_before: int
    resident_with: int
    pong_p99_us: float
    lost: int

    @property
    def bytes_per_session(self) -> float:
        return (self.resident_with - self.resident_before) / self.sessions


def measure(directory: Path, plan: Plan, log: Callable[[str], None]) -> dict[str, IdleResult]:
    results = {}
    for kind in servers.KINDS:
        results[kind] = _measure_one(directory, kind, plan)
        log(f"{plan.idle_sessions:,} idle sessions on {kind}: {results[kind]}")
    return results


def _measure_one(directory: Path, kind: str, plan: Plan) -> IdleResult:
    with servers.make(kind, directory) as peer:
        before = processes.resident_bytes(peer.pid)
        opening = time.monotonic()
        with load.idle_sessions(
            peer, sessions=plan.idle_sessions, seconds=plan.idle_s, timeout_ms=TIMEOUT_MS
        ) as running:
            open_s = time.monotonic() - opening
            readings: list[tuple[float, int]] = []
            result = running.wait(
                at_edge=lambda: readings.append(
                    (processes.cpu_seconds(peer.pid), processes.resident_bytes(peer.pid))
                )
            )
        (cpu_before_s, _), (cpu_after_s, resident) = readings
        cpu_s = cpu_after_s - cpu_before_s
        return IdleResult(
            sessions=plan.idle_sessions,
            open_s=open_s,
            cpu_share=cpu_s / result.seconds,
            cpu_us_per_ping=cpu_s * 1e6 / max(result.completed, 1),
            resident_before=before,
            resident_with=resident,
            pong_p99_us=result.latency.percentile_us(99),
            lost=sum(result.lost_connections.values()),
        )
