"""Reads the CPU time and resident memory of processes."""

from __future__ import annotations

import ctypes
import os
import time
from pathlib import Path

MAIN = "main"
IDLE_CPUS = 0.3
_TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
_LIBC = ctypes.CDLL(None)


def cpu_seconds(*pids: int) -> float:
    """Return the total user and system time of the processes."""
    # Use each process's CPU-time clock. The times in /proc have a resolution of 10 ms, which is too coarse for
    # short samples.
    return sum(time.clock_gettime(_cpu_clock(pid)) for pid in pids)


def wait_until_idle(*pids: int, timeout_s: float, quiet_s: float = 0.03) -> None:
    """Return when the processes have used less than `IDLE_CPUS` for `quiet_s`, or after `timeout_s`."""
    deadline = time.monotonic() + timeout_s
    while time.monotonic() < deadline:
        before_s = cpu_seconds(*pids)
        time.sleep(quiet_s)
        if cpu_seconds(*pids) - before_s < IDLE_CPUS * quiet_s:
            return


def _cpu_clock(pid: int) -> int:
    clock = ctypes.c_int()
    if error := _LIBC.clock_getcpuclockid(pid, ctypes.byref(clock)):
        raise OSError(error, f"cannot read the CPU time of process {pid}: {os.strerror(error)}")
    return clock.value


def thread_seconds(pid: int) -> dict[str, float]:
    """Return the CPU time of each thread by name. The main thread is named `MAIN`."""
    threads = Path(f"/proc/{pid}/task").iterdir()
    return {_name(thread, pid): _cpu_seconds(thread) for thread in threads}


def _name(thread: Path, pid: int) -> str:
    return MAIN if thread.name == str(pid) else (thread / "comm").read_text().strip()


def _cpu_seconds(directory: Path) -> float:
    # The second field of the stat file is the command name in parentheses, which may contain spaces. Split only the
    # text after the last closing parenthesis.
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
