"""The inputs for constructing a core: its configuration and the state recovered from disk."""

from dataclasses import dataclass, field

from raftkeeper.raft.membership import BASE_LEVEL, Membership
from raftkeeper.raft.messages import NO_HARD_STATE, HardState, Index, MemberId, Term


@dataclass(frozen=True, slots=True)
class RaftConfig:
    """The core's immutable configuration."""

    member_id: MemberId
    election_ticks: int = 10
    """The minimum and initial election timeout, in ticks.

    The driver chooses later timeouts at random, between this value and `longest_timeout_ticks`. A leader steps down
    after `election_ticks` without contact with a quorum.
    """
    heartbeat_ticks: int = 1
    cache_bytes_max: int = 4 * 1024 * 1024
    """Maximum size of the cache of committed entry payloads, from which lagging followers are served.

    The default holds a few seconds of writes. Older entries are read from disk.
    """
    append_bytes_max: int = 256 * 1024
    """The maximum payload size of one append message, unless a single entry is larger.

    The limit is small enough that a heartbeat queued behind an append waits only 20 ms at 100
    Mbit/s.
    """
    window_count: int = 1024
    """The maximum number of appends in flight to one follower.

    The nearby followers may commit a thousand entries per second, and the window must hold all appends sent during
    one round trip to the most distant follower. Normally `window_bytes` is reached first.
    """
    window_bytes: int = 4 * 1024 * 1024
    """The maximum payload bytes in flight to one follower: about 10 ms at 2.5 Gbit/s."""
    disk_read_entries_max: int = 64
    """The maximum number of entries per disk read, small enough not to stall the event loop."""
    preferred_zones: tuple[str, ...] = ()
    """The zones whose members are preferred as leader."""
    level_max: int = BASE_LEVEL
    """The highest feature level that this member supports. A higher one raises MembershipTooNew."""
    restart_term: Term = 0
    """The lowest term for an election among members that have all just started. See elections.py."""
    nonce: int = field(kw_only=True)
    """A random number below 2**62 that is new for each process start.

    It lets the core ignore read replies that were meant for an earlier process.
    """


@dataclass(frozen=True, slots=True)
class InitialState:
    """The state recovered from disk. The defaults describe a new member."""

    hard_state: HardState = NO_HARD_STATE
    snapshot_index: Index = 0
    snapshot_term: Term = 0
    membership: Membership | None = None
    """The membership in the snapshot; None without a snapshot."""
    config_index: Index = 0
    """The index of the entry that holds `membership`, or 0 if the snapshot does not record it."""
    term_starts: tuple[tuple[Index, Term], ...] = ()
    """For each term in the log, the pair (index of its first entry, term).

    The log may overlap the snapshot, but there is never a gap between them.
    """
    last_index: Index = 0
    """The index of the last log entry, or the snapshot's index if the log is empty."""
    configs: tuple[tuple[Index, bytes], ...] = ()
    """Index and payload of each CONFIG entry in the log."""
    lost_tail: tuple[Term, Index] = (0, 0)
    """The term and index of the last acknowledged entry lost to log truncation. See elections.py.

    Storage resets it to (0, 0) with the first write that reaches this position.
    """
