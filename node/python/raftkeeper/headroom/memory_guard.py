"""Stops a command whose memory grows with the data, before it harms a member in the same container.

The work stops only at checkpoints, where it raises InsufficientResources like any other error. A loop that reports its
progress gets them from `guard_memory`, and any other calls `MemoryGuard.checkpoint`. A step that allocates much at once
passes its estimate to `MemoryGuard.check` first. Only the part of a command that reads and plans has checkpoints, so
the guard never leaves a change half done. The rules are:

1.  The work is stopped below the use at which a member raises the memory alarm.
2.  A remedy for that alarm, such as a delete, must run in a container that is nearly full. It is stopped only just
    before the kernel would kill a process. So is a command that has its container to itself.
3.  A process that has taken little memory is never stopped, because it is not the cause.

The guard does nothing outside a cgroup with a memory limit.
"""

import time
from collections.abc import Callable
from typing import Final

from raftkeeper.client.description import ServerDescription
from raftkeeper.client.znodes.subtree import ReadOptions
from raftkeeper.process.progress import Progress, no_progress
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
"""The least interval between measurements, in which a command allocates a few MiB at most."""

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
        self._next_check_s = 0.0

    def checkpoint(self) -> None:
        """Raise InsufficientResources if the work must stop. This is cheap enough for every turn of a loop."""
        if (now_s := time.monotonic()) >= self._next_check_s:
            self.check()
            self._next_check_s = now_s + CHECK_EVERY_S

    def check(self, member_growth_bytes: int = 0, *, own_growth_bytes: int = 0) -> None:
        """Raise InsufficientResources if the work must stop.

        `member_growth_bytes` is what the work is about to add to each member, as by creating znodes. It counts if this
        container runs another process, which may be a member. `own_growth_bytes` is what it is about to allocate.
        """
        if bytes_max := self._find_exceeded_bound(member_growth_bytes, own_growth_bytes):
            raise InsufficientResources(
                f"not enough memory: this container would use more than {bytes_max // MIB} MiB of its "
                f"{self._limit.limit_bytes // MIB} MiB limit",
                hint="run the command in a container of its own, or with a higher memory limit",
            )

    def fits(self, own_growth_bytes: int) -> bool:
        """Return whether the work may allocate this much more."""
        return not self._find_exceeded_bound(0, own_growth_bytes)

    def _find_exceeded_bound(self, member_growth_bytes: int, own_growth_bytes: int) -> int:
        """Return the bound in bytes that the container would reach, or 0 if the work may continue."""
        if self._limit.cgroup is None:
            return 0
        used_bytes, process_bytes = read_cgroup_bytes(self._limit.cgroup), read_process_bytes()
        negligible_bytes = self._share(NEGLIGIBLE_PERCENT)
        is_shared = used_bytes - process_bytes >= negligible_bytes
        planned_bytes = own_growth_bytes + (member_growth_bytes if is_shared else 0)
        protects_member = is_shared and not self._is_remedy
        bytes_max = self._share(RELIEF_PERCENT if protects_member else EXHAUSTED_PERCENT)
        is_cause = process_bytes - _INITIAL_BYTES + planned_bytes >= negligible_bytes
        return bytes_max if is_cause and used_bytes + planned_bytes >= bytes_max else 0

    def _share(self, percent: int) -> int:
        return self._limit.limit_bytes * percent // 100


def guard_memory(progress: Progress = no_progress, *, is_remedy: bool = False) -> Progress:
    """Return a `Progress` that forwards each report to `progress`, and makes it a checkpoint."""
    guard = MemoryGuard(is_remedy=is_remedy)

    def report(stage: str, done: int, total: int) -> None:
        guard.checkpoint()
        progress(stage, done, total)

    return report


def guard_reads(
    describe_server: Callable[[], ServerDescription], progress: Progress, *, is_remedy: bool = False
) -> ReadOptions:
    """Return the options of a walk that has checkpoints, and lists no znode whose children do not fit."""
    fits = MemoryGuard(is_remedy=is_remedy).fits
    return ReadOptions(describe_server, fits, guard_memory(progress, is_remedy=is_remedy))
