"""`Ready`, the batch of work that the Raft core hands to its caller."""

from typing import NamedTuple

from raftkeeper.raft.membership import Membership
from raftkeeper.raft.messages import (
    DiskRead,
    Entry,
    HardState,
    Index,
    Message,
    ReadGrant,
    SnapshotFetch,
    SoftState,
    Term,
)


class SnapshotMeta(NamedTuple):
    """The last index, term and membership that a snapshot covers."""

    # This field shadows tuple.index(), which is harmless because that method is never used here.
    index: Index  # type: ignore[assignment]
    term: Term
    membership: Membership
    config_index: Index = 0
    """The index of the entry that holds the membership. If 0, the snapshot's index is used instead."""


class Ready:
    """The work that has accumulated since the previous Ready. Each item is handed over exactly once.

    The fields are listed in the order in which the driver must process them:

    1.  Send `messages` immediately. They do not depend on anything that is still being persisted.
    2.  Persist `hard_state`, `snapshot` and `entries`, in that order, and persist Readys in number
        order. A crash then never leaves a log entry with a later term than the hard state.
    3.  Once this Ready and all earlier ones are durable, call `persisted(number)` and send
        `messages_after_persist`. One fsync may cover many Readys.
    4.  Without waiting for step 3, apply `committed_on_disk` and then `committed`, which are
        durable on a quorum. Call `applied(index)`, and serve each read once its index is applied.

    The defaults are class attributes, so that constructing a Ready is cheap. This matters because each batch
    creates two Readys. Treat a Ready as immutable.
    """

    messages: tuple[Message, ...] = ()
    """Messages to send immediately, without waiting for the disk."""

    number: int = 0
    """A sequence number that increases with each Ready that has something to persist.

    `persisted(number)` covers this Ready and all earlier ones.
    """

    hard_state: HardState | None = None
    """The new term and vote.

    They must be durable before this Ready's entries are written, and before any peer learns of them. A member that
    forgets its vote could vote twice in one term, which could elect two leaders.
    """

    snapshot: SnapshotMeta | None = None
    """A durable snapshot that replaces the whole log on disk. The log restarts after it."""

    entries: tuple[Entry, ...] = ()
    """Entries to append, in order. If the first index is already in the log, they replace everything from there on."""

    messages_after_persist: tuple[Message, ...] = ()
    """Votes and acknowledgements to send once this Ready is durable.

    If there is nothing to persist, such messages are put in `messages` instead.
    """

    committed_on_disk: tuple[Index, Index] | None = None
    """The first and last index of committed entries that are not cached.

    Read them from the log and apply them before `committed`.
    """

    committed: tuple[Entry, ...] = ()
    """Entries to apply in order, exactly once, before calling `applied`.

    Only BATCH entries change the state machine, but all advance the applied index.
    """

    has_rare_parts: bool = False
    """Whether any of the rarely used fields, from `reads` onward, is set. False during steady-state replication."""

    reads: tuple[ReadGrant, ...] = ()
    """Linearizable reads with a confirmed read index. Each may be served as soon as that index is applied."""

    reads_failed: tuple[int, ...] = ()
    """Tokens of reads that timed out or whose leader changed.

    Each `read_index` token is returned exactly once, here or in `reads`.
    """

    soft_state: SoftState | None = None
    """The new role and leader, if they changed.

    A new leader must not propose requests that it collected in an earlier term.
    """

    membership: Membership | None = None
    """The new membership, if it changed. After a log truncation, this may be a return to an earlier membership."""

    disk_reads: tuple[DiskRead, ...] = ()
    """Uncached entries that followers need.

    Read them from the log and call `entries_read`. Each follower has at most one read in progress.
    """

    snapshot_fetch: SnapshotFetch | None = None
    """A snapshot to fetch in the background.

    No other fetch is requested until the driver calls `install_snapshot` or `snapshot_failed`.
    """

    reset_election_timeout: bool = False
    """Whether to draw a new random timeout and call `set_election_timeout`, to avoid repeated split votes."""

    def __repr__(self) -> str:
        return f"Ready({vars(self)})"
