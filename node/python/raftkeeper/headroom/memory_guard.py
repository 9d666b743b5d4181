"""Aborts the loading of a tree of unknown size before the container runs out of memory.

A running member may be in the same container.
"""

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

CHECK_EVERY_BYTES: Final = 4 * MIB
"""Number of bytes of snapshot or log data to load between memory checks."""

NEGLIGIBLE_PERCENT: Final = 2
"""A load that uses less than this percentage of the memory limit is never aborted."""


class MemoryGuard:
    """Aborts a log replay or a migration when the container's memory is nearly exhausted.

    It does nothing outside a cgroup with a memory limit.
    """

    def __init__(self, limit: MemoryLimit | None = None) -> None:
        self._limit = limit or read_limit(0, find_cgroup_limit_files())
        self._initial_bytes = read_process_bytes()
        self._unchecked_bytes = 0

    def add(self, loaded_bytes: int) -> None:
        """Account for loaded data, and raise InsufficientResources if the container's memory is nearly exhausted."""
        self._unchecked_bytes += loaded_bytes
        cgroup, limit_bytes = self._limit.cgroup, self._limit.limit_bytes
        if cgroup is None or self._unchecked_bytes < CHECK_EVERY_BYTES:
            return
        self._unchecked_bytes = 0
        used_bytes, own_bytes = (
            read_cgroup_bytes(cgroup),
            read_process_bytes() - self._initial_bytes,
        )
        is_nearly_full = used_bytes * 100 >= limit_bytes * RELIEF_PERCENT
        if is_nearly_full and own_bytes * 100 >= limit_bytes * NEGLIGIBLE_PERCENT:
            raise InsufficientResources(
                f"not enough memory to load the tree: this container uses {used_bytes // MIB} MiB of its "
                f"{limit_bytes // MIB} MiB limit",
                hint="run the command in a container of its own, or with a higher memory limit",
            )
