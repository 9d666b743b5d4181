"""Reads the CPU time and resident memory of processes from /proc."""

from __future__ import annotations

import os
from pathlib import Path

MAIN = "main"
_TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")


def cpu_seconds(*pids: int) -> float:
    """Return the total user and system time of the processes, with a resolution of 10 ms."""
    return sum(_cpu_seconds(Path(f"/proc/{pid}")) for pid in pids)


def thread_seconds(pid: int) -> dict[str, float]:
    """Return the CPU time of each thread by name. The main thread is named `MAIN`."""
    threads = Path(f"/proc/{pid}/task").iterdir()
    return {_name(thread, pid): _cpu_seconds(thread) for thread in threads}


def _name(thread: Path, pid: int) -> str:
    return MAIN if thread.name == str(pid) else (thread / "comm").read_text().strip()


def _cpu_seconds(directory: Path) -> float:
    # The command name can contain any character, so parse from its closing parenthesis.
    fields = (directory / "stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / _TICKS_PER_SECOND


def resident_bytes(pid: int) -> int:
    """Return the resident set size of a process."""
    return _status_bytes(pid, "VmRSS:")


def _status_bytes(pid: int, field: str) -> int:
    for line in Path(f"/proc/{pid}/status").read_text().splitlines():
        if line.startswith(field):
            return int(line.split()[1]) * 1024
    raise LookupError(f"{field} not found in /proc/{pid}/status")
