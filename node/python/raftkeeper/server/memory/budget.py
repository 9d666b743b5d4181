"""Divides the memory limit among the large consumers of a node. Every share is defined here.

Replay and snapshot installation need no share: both stream from disk, and the old tree is freed before the new one
is loaded. docs/operating/memory.md shows the result for common limits.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from raftkeeper.server.memory.system import find_cgroup_limit_files, read_limit

if TYPE_CHECKING:
    from raftkeeper.server.settings.config import Config

MIB: Final = 1024 * 1024

RUNTIME_BYTES: Final = 56 * MIB
"""The interpreter, libraries and buffers of fixed size, such as the list cache and snapshot compression."""

CLIENTS_BYTES_MAX: Final = 512 * MIB
"""Largest default for client.memory_bytes_max: enough for a million watches."""

WINDOW_BYTES_MIN: Final = 1 * MIB
WINDOW_BYTES_MAX: Final = 4 * MIB
"""Maximum size of the replication window: 10 ms of a 2.5 Gbit/s link. The minimum is one full batch."""

UNAPPLIED_WINDOWS: Final = 4
"""A leader stops proposing when its in-memory log reaches this many replication windows, as happens when its disk lags.
"""

REPLICATION_WINDOWS: Final = 2 * UNAPPLIED_WINDOWS + 4
"""Memory for replication, in windows: the log in memory, the log writer's copy, peer queues and forwarded batches."""

STATE_PERCENT: Final = 75
"""Share of the remaining memory for the state. The rest covers fragmentation, sessions, the temporary memory of a
request, and the kernel's socket buffers and dirty pages."""

WARNING_PERCENT: Final = 80
"""Percentage of the state size limit at which members warn."""

PRESSURE_PERCENT: Final = 90
"""Measured memory use, as a percentage of the limit, at which memory pressure begins."""

RELIEF_PERCENT: Final = 85
"""Measured memory use, as a percentage of the limit, at which memory pressure ends."""


@dataclass(frozen=True, slots=True)
class MemoryBudget:
    """The division of one member's memory limit, in bytes."""

    limit_bytes: int
    clients_bytes: int
    """Memory for the watches, requests and responses of all connections."""
    window_bytes: int
    """The size limit for each of three buffers.

    They are the Raft log cache, the entries in flight to one follower, and this member's batches in
    flight.
    """
    snapshot_bytes: int
    """Memory for the copy-on-write records of a snapshot in progress."""

    @classmethod
    def divide(cls, limit_bytes: int, clients_bytes: int = 0) -> "MemoryBudget":
        """Divide a limit into shares. A non-zero `clients_bytes` overrides that share."""
        return cls(
            limit_bytes=limit_bytes,
            clients_bytes=clients_bytes or min(limit_bytes // 8, CLIENTS_BYTES_MAX),
            window_bytes=min(max(limit_bytes // 128, WINDOW_BYTES_MIN), WINDOW_BYTES_MAX),
            snapshot_bytes=limit_bytes // 32,
        )

    @property
    def log_bytes(self) -> int:
        """The size of the log entries in memory at which a leader stops proposing."""
        return UNAPPLIED_WINDOWS * self.window_bytes

    @property
    def state_bytes(self) -> int:
        """The largest state size that this member can hold."""
        return max(self._available_bytes, self.limit_bytes // 16)

    @property
    def is_overcommitted(self) -> bool:
        """Whether the other parts of the memory budget leave less than the minimum for the znode tree."""
        return self._available_bytes < self.state_bytes

    @property
    def _available_bytes(self) -> int:
        buffers = self.clients_bytes + REPLICATION_WINDOWS * self.window_bytes + self.snapshot_bytes
        return (self.limit_bytes - RUNTIME_BYTES - buffers) * STATE_PERCENT // 100


def read_budget(config: "Config") -> MemoryBudget:
    """Return the budget for this configuration and the current limit of this process."""
    limit = read_limit(config.memory.limit_bytes, find_cgroup_limit_files())
    return MemoryBudget.divide(limit.limit_bytes, config.client.memory_bytes_max)
