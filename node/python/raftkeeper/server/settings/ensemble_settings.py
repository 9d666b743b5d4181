"""Settings for replication, elections and consistency checks."""

from dataclasses import dataclass

from raftkeeper.raft import longest_timeout_ticks
from raftkeeper.server.basics import limits


@dataclass(frozen=True, slots=True)
class EnsembleSettings:
    """Timeouts and limits derived from the configuration. The defaults are used in tests."""

    tick_s: float = 0.1
    """Duration of a Raft tick, which determines how quickly a hung leader is detected."""

    election_ticks: int = 10
    """Minimum election timeout in ticks. The default of 1 s exceeds typical pauses on a loaded machine."""

    outage_tolerance_us: int = limits.OUTAGE_TOLERANCE_MS * 1000
    """How long this member keeps the clients with long sessions without a lease renewal."""

    pending_bytes_max: int = 4 * 1024 * 1024
    """Maximum total size of this member's write batches in flight. At the limit, further client writes wait."""

    log_bytes_max: int = 16 * 1024 * 1024
    """The limit of the in-memory log. Beyond it, a leader proposes no entries, and no member buffers any.

    It must exceed the size of the Raft core's log cache.
    """

    state_bytes_max: int = 0
    """The largest state size that this member can hold; 0 if it has no memory budget."""

    catch_up_bytes_per_s: int = 16 * 1024 * 1024
    """Total rate limit for sending old log entries to lagging members; 0 for no limit."""

    compare_every_entries: int = limits.DIGEST_EVERY_ENTRIES
    """Members compare state digests at log indexes that are multiples of this value; 0 disables comparison."""

    compare_every_s: float = limits.DIGEST_EVERY_S
    """Interval between digest comparisons while the ensemble is idle."""

    log_stall_s: float = limits.LOG_STALL_S
    """How long an entry may stay unapplied before the log counts as stalled."""

    enforce_quotas: bool = False
    """Whether this member enforces hard quotas when it is the leader."""

    client_address: str = ""
    """The host:port advertised to clients, or empty if unknown."""

    @property
    def election_ticks_longest(self) -> int:
        """Maximum election timeout in ticks."""
        return longest_timeout_ticks(self.election_ticks)

    @property
    def election_us(self) -> int:
        """Minimum election timeout in microseconds."""
        return round(self.election_ticks * self.tick_s * 1_000_000)

    @property
    def lease_grace_us(self) -> int:
        """How long a member of a healthy ensemble may go without a lease renewal.

        Leases cannot be renewed while there is no leader. The period is long enough for an election, so that clients
        stay connected during a failover.
        """
        return limits.LEASE_REPORT_EVERY_US + 2 * self.election_us
