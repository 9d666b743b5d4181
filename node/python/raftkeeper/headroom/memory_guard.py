"""Stops a command whose memory grows with the data, before it harms a member in the same container.

Wrap the part of a command that only reads and plans in `guard_memory`. The part that changes something runs outside,
so the guard never leaves a change half done. The rules are:

1.  The work is stopped below the use at which a member raises the memory alarm.
2.  A remedy for that alarm, such as a delete, must run in a container that is nearly full. It is stopped only just
    before the kernel would kill a process. So is a command that has its container to itself.
3.  A process that has taken little memory is never stopped, because it is not the cause.

The guard does nothing outside a cgroup with a memory limit.
"""

import ctypes
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from raftkeeper.server.basics.node_error import InsufficientResources
from raftkeeper.server.memory.budget import MIB, RELIEF_PERCENT
from raftkeeper.server.memory.system import (
    MemoryLimit,
    find_cgroup_limit_files,
    read_cgroup_bytes,
    read_limit,
    read_process_bytes,
)

CHECK_EVERY_S: Final = 0.01
"""The interval between measurements, in which a command allocates a few MiB at most."""

EXHAUSTED_PERCENT: Final = 97
"""The share of the limit at which rule 2 stops the work."""

NEGLIGIBLE_PERCENT: Final = 2
"""The share of the limit below which rule 3 applies."""

_INITIAL_BYTES: Final = read_process_bytes()
"""The size of this process before it loaded any data."""


class MemoryGuard:
    """Applies the rules to this process and its container."""

    def __init__(self, limit: MemoryLimit | None = None, *, is_remedy: bool = False) -> None:
        self._limit = limit or read_limit(0, find_cgroup_limit_files())
        self._is_remedy = is_remedy

    @property
    def is_limited(self) -> bool:
        return self._limit.cgroup is not None

    def check(self, member_growth_bytes: int = 0) -> None:
        """Raise InsufficientResources if the work must stop.

        `member_growth_bytes` is what the work is about to add to each member, as by creating znodes. It counts if this
        container runs another process, which may be a member.
        """
        if self._limit.cgroup is None:
            return
        used_bytes, process_bytes = read_cgroup_bytes(self._limit.cgroup), read_process_bytes()
        negligible_bytes = self._share(NEGLIGIBLE_PERCENT)
        is_shared = used_bytes - process_bytes >= negligible_bytes
        planned_bytes = member_growth_bytes if is_shared else 0
        protects_member = is_shared and not self._is_remedy
        bytes_max = self._share(RELIEF_PERCENT if protects_member else EXHAUSTED_PERCENT)
        is_cause = process_bytes - _INITIAL_BYTES + planned_bytes >= negligible_bytes
        if is_cause and used_bytes + planned_bytes >= bytes_max:
            raise InsufficientResources(
                f"not enough memory: this container would use more than {bytes_max // MIB} MiB of its "
                f"{self._limit.limit_bytes // MIB} MiB limit",
                hint="run the command in a container of its own, or with a higher memory limit",
            )

    def _share(self, percent: int) -> int:
        return self._limit.limit_bytes * percent // 100


class _Interrupt(KeyboardInterrupt):
    """Unwinds the guarded work. Like Ctrl-C, it passes through `except Exception` and through asyncio."""


@contextmanager
def guard_memory(
    limit: MemoryLimit | None = None, *, is_remedy: bool = False
) -> Iterator[MemoryGuard]:
    """Interrupt the calling thread with InsufficientResources if the block must stop.

    A thread takes the measurements, so every loop of the block is covered without a call of its own. The block must
    change nothing, must do its work in the calling thread, and must contain the whole `asyncio.run` if it has one.
    """
    guard = MemoryGuard(limit, is_remedy=is_remedy)
    if not guard.is_limited:
        yield guard
        return
    worker, finished = threading.get_ident(), threading.Event()
    refusals: list[InsufficientResources] = []

    def watch() -> None:
        while not finished.wait(CHECK_EVERY_S):
            try:
                guard.check()
            except InsufficientResources as refusal:
                refusals.append(refusal)
                _interrupt(worker)
                return

    watcher = threading.Thread(target=watch, name="memory-guard", daemon=True)
    try:
        try:
            watcher.start()
            yield guard
        finally:
            finished.set()
            # The watcher interrupts before it ends, so no interrupt can reach the code after the block.
            watcher.join()
    except _Interrupt:
        pass
    if refusals:
        raise refusals[0]


def _interrupt(thread_id: int) -> None:
    # The standard library can interrupt only the main thread, but the console works in others.
    ctypes.pythonapi.PyThreadState_SetAsyncExc(
        ctypes.c_ulong(thread_id), ctypes.py_object(_Interrupt)
    )
