"""The limits of a search, and the situations that it must reach."""

from dataclasses import asdict, dataclass
from enum import Enum

from raftkeeper.raft import MemberId

FIRST_TERM = 2
"""The term in which member 1 leads when a search begins."""


@dataclass(frozen=True, slots=True)
class Bounds:
    """What may happen in a search. A count limits the events of that kind in one run, on all members together."""

    voters: int = 3
    learners: int = 0
    opening: tuple[str, ...] = ()
    """Scenario commands that run before the search, so that it can go deeper from there. They are not counted."""

    writes: int = 0
    reads: int = 0
    """Linearizable reads."""
    leases: int = 0
    """Confirmations of leadership, with which a leader renews session leases."""
    ticks: int = 0
    """Ticks of a leader, on which it sends heartbeats and probes."""
    crashes: int = 0
    losses: int = 0
    """Crashes in which the disk also loses its last durable entry, detectably."""
    snapshots: int = 0
    transfers: int = 0
    timeouts: int = 0
    """Election timeouts. A follower forgets its leader or starts a pre-vote, and a leader checks its quorum."""
    changes: tuple[str, ...] = ()
    """Membership changes, in order, as arguments of the scenario command `change`."""

    terms: int = 0
    """The number of terms after the first for which a member may campaign."""
    candidates: tuple[MemberId, ...] = ()
    """The members that may start an election at any time, without a timeout or a pre-vote."""
    slow: tuple[MemberId, ...] = ()
    """The members whose writes complete at any later time. Those of the others complete at once."""
    stalls: tuple[MemberId, ...] = ()
    """The slow members that may start and stop buffering at any time.

    See docs/design/consensus.md#serving-through-a-disk-stall.
    """
    readers: tuple[MemberId, ...] = (1, 2, 3)
    """The members at which a read may arrive."""
    waiting: tuple[MemberId, ...] = (1, 2, 3)
    """The members whose clients wait for every write, so that they get commit offers.

    See docs/design/consensus.md#commit-offers.
    """
    cache: bool = True
    """If False, an entry leaves the cache as early as the core allows, and is then read from the disk."""
    forgets: bool = True
    """If False, a message stays in flight although its receiver has moved to a later term, and ignores it now."""

    @property
    def member_ids(self) -> range:
        return range(1, self.voters + self.learners + 1)

    def describe(self) -> str:
        """Return the bounds that differ from the defaults, as in `writes=1 slow=1,3`, without the opening."""
        defaults = asdict(Bounds())
        return " ".join(
            f"{name}={','.join(map(str, value)) if isinstance(value, tuple) else value}"
            for name, value in asdict(self).items()
            if value != defaults[name] and name != "opening"
        )

    def setup(self) -> list[str]:
        """Return the scenario commands that lead to the first state."""
        # Each write has one byte, so each travels in an append of its own, and can be lost or delayed alone.
        limits = "limits append_bytes_max=1" + ("" if self.cache else " cache_bytes_max=0")
        learners = ",".join(map(str, self.member_ids[self.voters :]))
        nodes = f"nodes {self.voters}" + (f" learners={learners}" if learners else "")
        # A learner can be promoted only after it has kept up for a few ticks.
        changes_voters = self.changes or any(one.startswith("change") for one in self.opening)
        catch_up = ["tick 1 3", "settle"] if learners and changes_voters else []
        return [limits, nodes, "elect 1", *catch_up, *self.opening]


class Goal(Enum):
    """A situation that a search is about. A search that never reaches its goals proves nothing, and fails."""

    FOLLOWER_COMMITS_FIRST = "a follower commits before its leader"
    RECEIPT = "a leader acts on a receipt"
    APPLIED_AHEAD = "a member applies an entry that is not on its disk"
    DISK_READ = "a leader reads entries from its disk for a follower"
    NEW_LEADER_COMMITS = "a new leader commits an entry"
    PRE_VOTE_WON = "a member wins a pre-vote"
    TRANSFER = "a member campaigns because its leader has told it to"
    RESTART = "a member restarts after a crash"
    TRUNCATION = "an entry is overwritten"
    READ = "a member is granted a read"
    FOLLOWER_READ = "a follower is granted a read"
    READ_WAITS = "a read waits for an offered entry"
    READ_FAILS = "a change of leader fails a read or a lease renewal"
    LEASE = "leadership is confirmed for a lease"
    SNAPSHOT = "a snapshot replaces a log"
    JOINT = "a member acts in a joint membership"
    CHANGE = "a change of voters is committed"
    LOSS_REPAIRED = "a member gets back the entries that its disk lost"
