"""What an operator may set of an ensemble, as the driver takes it. Values only."""

from dataclasses import dataclass

from raftkeeper.raft import longest_timeout_ticks
from raftkeeper.server import limits


@dataclass(frozen=True, slots=True)
class EnsembleSettings:
    """Times in ticks of the Raft core, as long as `tick_s` says."""

    tick_s: float = 0.025
    """A killed leader is seen by its closed connection, so ticks matter for a frozen one only."""

    election_ticks: int = 10
    """The shortest election timeout; the longest is nearly twice that. A quarter of a second: stalls of a
    loaded machine (garbage, a slow disk's neighbour) are shorter."""

    pending_bytes_max: int = 4 * 1024 * 1024
    """Own batches that the ensemble has not answered yet; then clients wait."""

    log_bytes_max: int = 16 * 1024 * 1024
    """Log entries in memory at which a leader stops proposing. Must exceed the size of the core's log cache."""

    state_bytes_max: int = 0
    """The largest state size that this member can hold; 0 if it has no memory budget."""

    catch_up_bytes_per_s: int = 16 * 1024 * 1024
    """Old entries of the log sent to members that are far behind, in all; 0 for no bound."""

    compare_every_entries: int = limits.DIGEST_EVERY_ENTRIES
    """At multiples of this index members compare their states; 0 for never at all."""

    compare_every_s: float = limits.DIGEST_EVERY_S
    """And so often where nothing goes on."""

    log_stall_s: float = limits.LOG_STALL_S
    """How long an entry may stay unapplied before the log counts as stalled."""

    enforce_quotas: bool = False
    """As the leader, hard limits of quotas are enforced, once the feature level in use allows it."""

    client_address: str = ""
    """Where clients reach this member, host:port; empty when it is not known."""

    @property
    def election_ticks_longest(self) -> int:
        """What a member draws its election timeout up to."""
        return longest_timeout_ticks(self.election_ticks)
