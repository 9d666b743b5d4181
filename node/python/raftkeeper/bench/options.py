"""Describes the servers to measure, the znodes to use and the load to apply."""

from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import Final

OPEN_LOOP_DEPTH: Final = 100
"""The default limit on operations in flight per connection in an open loop.

Additional operations are queued in the generator, and the time in the queue counts as latency.
"""


class Workload(StrEnum):
    """The operations that each connection performs."""

    GET = "get"
    SET = "set"
    CREATE = "create"
    LIST = "list"
    """Lists a znode that has 100 children."""
    READ_WRITE = "rw"
    """70% get and 30% set."""
    MIXED = "mixed"
    """45% get, 45% list, 8% set, 1% create and 1% delete."""
    CRUD = "crud"
    """10% create, 40% get, 40% set and 10% delete."""
    CLICKHOUSE = "clickhouse"
    """Inserts into replicated tables. One operation is one insert, and causes several requests."""
    IDLE = "idle"
    """Only keeps the sessions alive. One operation is one ping."""

    @property
    def uses_dataset(self) -> bool:
        """Whether the workload reads or writes preloaded znodes."""
        return self in {
            Workload.GET,
            Workload.SET,
            Workload.READ_WRITE,
            Workload.MIXED,
            Workload.CRUD,
        }


@dataclass(frozen=True, slots=True)
class Tls:
    """The PEM files for TLS connections."""

    ca: Path | None = None
    """The CA certificate that verifies the servers, or None for the system's CAs."""
    certificate: Path | None = None
    key: Path | None = None


@dataclass(frozen=True, slots=True)
class Servers:
    """The servers to measure. Connections are assigned to them round-robin, and never move."""

    addresses: str
    """A ZooKeeper connection string: `host[:port],...[/chroot]`."""
    identities: tuple[tuple[str, str], ...] = ()
    """The credentials to authenticate with, as (scheme, credential) pairs."""
    tls: Tls | None = None
    timeout_s: float = 30.0
    """The time to wait for a connection or a response."""
    session_timeout_ms: int = 30_000


@dataclass(frozen=True, slots=True)
class Dataset:
    """The preloaded znodes that workloads read and write."""

    path: str
    """The znode that contains the dataset. A run changes nothing outside it."""
    znodes: int = 1000
    value_bytes: int = 100


@dataclass(frozen=True, slots=True)
class Load:
    """The kind, intensity and duration of the load."""

    workload: Workload
    connections: int = 30
    rate: float | None = None
    """Operations per second over all connections, with Poisson arrivals. None selects a closed loop."""
    depth: int | None = None
    """Maximum operations in flight per connection. Defaults to 1, or to `OPEN_LOOP_DEPTH` with a rate."""
    warm_up_s: float = 1.0
    measured_s: float = 10.0
    drain_s: float = 5.0
    """The time to wait for unfinished operations after the measurement window."""
    threads: int = 1
    seed: int = 0
    """The random seed for arrival times and znode choice. Use different seeds for runs that will be merged."""
    keep: bool = False
    """Whether to keep the znodes that the workload creates."""

    @property
    def effective_depth(self) -> int:
        """The maximum operations in flight per connection: `depth` if it is set, otherwise the default."""
        return self.depth or (1 if self.rate is None else OPEN_LOOP_DEPTH)
