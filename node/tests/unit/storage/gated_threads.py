"""Checks of the real disk threads that decide when and how each fsync ends.

`test_disk_thread.py` runs this module in a process that preloads `gated_sync.c`.
"""

import errno
import os
import select
import socket
import sys
import time
from collections.abc import Callable
from itertools import permutations
from pathlib import Path

from raftkeeper._engine import DiskThread

GATE_OFFSET = 500
DEPTH = 4
DEADLINE_S = 30.0


class GatedDisk:
    """Four overlapping jobs that are held in their fsyncs, and a barrier behind them. Job `n` has the note `n`."""

    def __init__(self, directory: Path) -> None:
        self._mark = directory / "mark"
        self._mark.write_bytes(b"\0")
        mark_fd, notify_fd = os.open(self._mark, os.O_RDWR), os.eventfd(0, os.EFD_NONBLOCK)
        self.threads = DiskThread(notify_fd, DEPTH)
        self._fds = [mark_fd, notify_fd]
        self._gates: dict[int, socket.socket] = {}
        self._synced = 0
        for job in range(1, DEPTH + 2):
            fd = os.open(directory / "log", os.O_RDWR | os.O_CREAT)
            self._gates[job], theirs = socket.socketpair()
            with theirs:
                self._fds += [fd, os.dup2(theirs.fileno(), fd + GATE_OFFSET)]
            self.threads.write_sync(fd, job, b"x", (mark_fd, 0, bytes([job])), 1 < job <= DEPTH)
        for job in range(1, DEPTH + 1):
            assert self.is_syncing(job, DEADLINE_S), f"job {job} does not overlap the others"

    @property
    def progress(self) -> tuple[int, int]:
        """The number of jobs that are done, and the last note."""
        return self.threads.done()[0], self._mark.read_bytes()[0]

    def is_syncing(self, job: int, timeout_s: float = 0) -> bool:
        return bool(select.select([self._gates[job]], [], [], timeout_s)[0])

    def release(self, job: int, error: int = 0) -> None:
        """End the job's fsync, and wait until its thread has recorded the outcome."""
        self._gates[job].send(bytes([error]))
        wait_until(lambda: self.threads.done()[1] if error else self.threads.fsync_us())

    def close(self) -> None:
        self.threads.close()
        for fd in self._fds:
            os.close(fd)
        for gate in self._gates.values():
            gate.close()


def wait_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + DEADLINE_S
    while not condition():
        assert time.monotonic() < deadline, "timed out waiting for a disk thread"
        time.sleep(0.0005)


def check_order(directory: Path, order: tuple[int, ...]) -> None:
    disk = GatedDisk(directory)
    for finished, job in enumerate(order, 1):
        assert not disk.is_syncing(DEPTH + 1), "the barrier started early"
        disk.release(job)
        prefix = min(order[finished:], default=DEPTH + 1) - 1
        assert disk.progress == (prefix, prefix), order
    disk.release(DEPTH + 1)
    assert disk.progress == (DEPTH + 1, DEPTH + 1)
    disk.close()


def check_error(directory: Path, order: tuple[int, ...], failing: int) -> None:
    disk = GatedDisk(directory)
    for job in order:
        disk.release(job, errno.EIO if job == failing else 0)
    prefix = min(order[order.index(failing) :]) - 1
    assert disk.progress == (prefix, prefix), (order, failing)
    assert disk.threads.done()[2] == errno.EIO
    assert not disk.is_syncing(DEPTH + 1), "a job started after the failure"
    disk.close()


if __name__ == "__main__":
    for jobs in permutations(range(1, DEPTH + 1)):
        check_order(Path(sys.argv[1]), jobs)
        for number in jobs:
            check_error(Path(sys.argv[1]), jobs, number)
