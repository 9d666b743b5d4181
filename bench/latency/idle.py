"""Measures the CPU and memory cost of idle ensembles and sessions."""

from __future__ import annotations

import time
from pathlib import Path

import load
import processes
import servers
from pages import table

from . import systems
from .parts import Setup

TIMEOUT_MS = 30_000
"""The session timeout. Each session sends three pings per timeout period."""


def measure(directory: Path, *, quick: bool, baseline: Path | None) -> str:
    """Measure an ensemble and a standalone server of each system, and return the results as Markdown.

    `baseline` is the Python interpreter of another RaftKeeper version, whose ensemble is measured too.
    """
    sessions, seconds = (1_000, 10.0) if quick else (10_000, 30.0)
    header = ("system", "CPU", "memory per session", "ping p99", "time to open", "lost")
    rows = [_measure_one(directory, kind, sessions, seconds) for kind in servers.KINDS]
    return (
        f"{_measure_ensembles(directory, seconds, baseline)}\n"
        f"One server holds {sessions:,} sessions that only ping, every 10 s.\n\n{table(header, rows)}"
    )


def _measure_ensembles(directory: Path, seconds: float, baseline: Path | None) -> str:
    with systems.running(Setup((), jvm_warm_up_s=0), directory / "idle", baseline) as running:
        time.sleep(seconds / 2)  # the JVMs are still compiling their startup code
        pids = {system.name: system.ensemble.pids for system in running}
        before_s = {name: processes.cpu_seconds(*members) for name, members in pids.items()}
        time.sleep(seconds)
        rows = [
            [
                name,
                f"{(processes.cpu_seconds(*members) - before_s[name]) / seconds:.1%}",
                f"{max(map(processes.resident_bytes, members)) >> 20:,} MiB",
            ]
            for name, members in pids.items()
        ]
    header = ("system", "CPU of all members", "resident memory of the largest")
    return f"Three members have no clients for {seconds:g} s. 100% is one core.\n\n{table(header, rows)}"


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
