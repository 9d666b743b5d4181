"""State shared by all roles: the term, vote, log and membership, and the output for the next Ready.

`Follower`, `Candidate` and `Leader` each own their role's state and share one `RaftState`. They
read its fields, append to its lists, and make all other changes through its methods.

`Elections` extends `RaftState` with role transitions, and `RaftCore` extends that with the driver's
API. They use inheritance because the server reads these fields for every batch, and delegation
would add a call to each read.
"""

from collections import deque

from raftkeeper.raft.errors import invariant, raise_violation
from raftkeeper.raft.log import RaftLog
from raftkeeper.raft.membership import Membership, MembershipHistory
from raftkeeper.raft.messages import (
    CONFIG,
    NO_MEMBER,
    AppendReply,
    DiskRead,
    Entry,
    EntryKind,
    HardState,
    Index,
    MemberId,
    Message,
    ReadGrant,
    Role,
    Term,
)
from raftkeeper.raft.options import InitialState, RaftConfig
from raftkeeper.raft.ready import SnapshotMeta


class RaftState:
    """The state that all roles of a member share. Its indexes always satisfy the following inequalities.

        applied_index <= applying_index <= commit_index <= log.last_index
        max(applying_index, buffered_index, persisted_index) <= persisting_index <= log.last_index

    `applying_index` exceeds `persisted_index` only by entries that were buffered
    (docs/design/consensus.md#serving-through-a-disk-stall).
    """

    # Use slots, because CPython falls back to slower attribute lookups for objects with more than
    # 30 attributes.
    __slots__ = (
        "_persisting",
        "applied_index",
        "applying_index",
        "buffered_index",
        "commit_index",
        "config",
        "disk_reads",
        "durable_hard_state",
        "has_restarted",
        "leader_id",
        "log",
        "lost_tail",
        "may_propose",
        "memberships",
        "messages",
        "messages_after_persist",
        "persisted_index",
        "persisting_index",
        "reads_failed",
        "reads_granted",
        "restored_snapshot",
        "role",
        "term",
        "vote",
    )

    def __init__(self, config: RaftConfig, initial: InitialState) -> None:
        self.config = config
        self.term, self.vote = initial.hard_state
        self.durable_hard_state = initial.hard_state
        self.role = Role.FOLLOWER
        self.leader_id: MemberId = NO_MEMBER
        self.has_restarted = initial.last_index > 1
        """Whether this member started with more than the bootstrap entry, and has known no leader since."""
        self.may_propose = False
        """Whether this member is the leader and no transfer is in progress."""
        self.log = RaftLog(
            snapshot=(initial.snapshot_index, initial.snapshot_term),
            term_starts=initial.term_starts,
            last_index=initial.last_index,
            cache_bytes_max=config.cache_bytes_max,
        )
        self.lost_tail = initial.lost_tail
        self.persisted_index: Index = initial.last_index
        """The index of the last entry that is durable locally."""
        self.persisting_index: Index = initial.last_index
        """The index of the last entry that was passed in a Ready to be persisted."""
        self.buffered_index: Index = 0
        """While the disk is stalled, the index of the last entry that need not wait for it. Otherwise 0."""
        self._persisting: deque[tuple[int, HardState | None, Index]] = deque()
        """The number, hard state and last log index of each Ready that is not yet durable."""
        self.commit_index: Index = initial.snapshot_index
        self.applying_index: Index = initial.snapshot_index
        """The index of the last entry that was passed in a Ready to be applied."""
        self.applied_index: Index = initial.snapshot_index
        self.memberships = self._recover_memberships(initial)
        self.restored_snapshot: SnapshotMeta | None = None
        """The snapshot that replaced the log, to be reported in the next Ready."""
        self.messages: list[Message] = []
        self.messages_after_persist: list[Message] = []
        self.disk_reads: list[DiskRead] = []
        self.reads_granted: list[ReadGrant] = []
        self.reads_failed: list[int] = []
        if self.lost_tail > (0, 0):
            # The current leader would never resend entries that this member acknowledged and then lost. Move to the
            # next term to force an election, because a new leader probes every follower's log. See "Voting with a
            # truncated log" in elections.py.
            #
            # `has_lost_entries` cannot decide this. The lost entries may have replaced others of a later term, which
            # are now back and make the log look more up to date than it was.
            self.term += 1
            self.vote = NO_MEMBER
        invariant(
            self.term >= self.log.last_term,
            f"the hard state's term {self.term} must be at least the log's last term {self.log.last_term}",
        )

    def _recover_memberships(self, initial: InitialState) -> MembershipHistory:
        base = initial.membership or Membership.of(())
        # Members take snapshots at different indexes. Prefer the index of the membership entry to the snapshot
        # index, so that `config_index` is the same on all members.
        base_index = initial.config_index or initial.snapshot_index
        memberships = MembershipHistory(base_index, base, self.config.level_max)
        for index, payload in initial.configs:
            if index > initial.snapshot_index:
                memberships.append(index, Membership.decode(payload))
        return memberships

    @property
    def membership(self) -> Membership:
        return self.memberships.current

    @property
    def config_index(self) -> Index:
        """The index of the entry that holds the current membership. Change requests use it as a version number."""
        return self.memberships.current_index

    @property
    def members(self) -> frozenset[MemberId]:
        """The IDs of all members except this one."""
        return self.memberships.current.member_ids - {self.config.member_id}

    @property
    def first_index(self) -> Index:
        return self.log.first_index

    @property
    def last_index(self) -> Index:
        return self.log.last_index

    @property
    def is_log_durable(self) -> bool:
        return self.persisted_index >= self.log.last_index

    @property
    def is_ahead_of_disk(self) -> bool:
        """Whether entries that are not durable locally have been applied, or may be."""
        return max(self.applying_index, self.buffered_index) > self.persisted_index

    @property
    def is_vote_durable(self) -> bool:
        """Whether the current term and vote are on disk."""
        return self.durable_hard_state == (self.term, self.vote)

    @property
    def has_lost_entries(self) -> bool:
        """Whether the log was truncated by a disk fault and has not yet caught up to its former end."""
        return (self.log.last_term, self.log.last_index) < self.lost_tail

    def term_at(self, index: Index) -> Term | None:
        return self.log.term_at(index)

    def membership_at(self, index: Index) -> Membership:
        return self.memberships.at(index)

    def confirmed_members(self) -> frozenset[MemberId]:
        """Return the members whose IDs are final, meaning that no log truncation can reassign them.

        An uncommitted entry that adds a member may be truncated, and the ID then goes to another
        member. Only the latest membership can be uncommitted, so the previous one is always final.

        The initial membership is final as soon as it is durable, because a single member decides it. Waiting for it
        to commit would deadlock, because the commit requires the other initial members.
        """
        history = self.memberships
        if self.commit_index >= history.current_index:
            return history.current.member_ids
        before = history.before_current.member_ids
        is_bootstrap = not before and self.persisted_index >= history.current_index
        return history.current.member_ids if is_bootstrap else before

    # State changes shared by the leader, candidate and follower roles

    def allow_proposals(self, *, allowed: bool) -> None:
        """Enable or disable proposals. Called when leadership or a leadership transfer begins or ends."""
        self.may_propose = allowed

    def append(self, kind: EntryKind, payload: bytes) -> Index:
        """Append an entry in the current term and return its index."""
        index = self.log.last_index + 1
        self.log.append(Entry(index, self.term, kind, payload))
        return index

    def append_membership(self, membership: Membership) -> Index:
        """Append a membership entry and return its index. The membership takes effect before it is committed."""
        index = self.append(CONFIG, membership.encode())
        self.memberships.append(index, membership)
        return index

    def commit(self, index: Index) -> None:
        """Advance the commit index to `index`, unless it is already higher."""
        if index > self.log.last_index:
            raise_violation(f"commit index {index} must be within the log")
        if index > self.commit_index:
            self.commit_index = index

    def truncate_from(self, index: Index) -> None:
        """Remove the entries from `index` onward, and drop unsent acknowledgements of them."""
        invariant(index > self.commit_index, f"truncation index {index} must not be committed")
        self._drop_acknowledgements(index)
        self.log.truncate_from(index)
        self._cap_persisted(index - 1)
        self.memberships.truncate_from(index)

    def replace_log(self, meta: SnapshotMeta) -> None:
        """Replace the whole log with a snapshot."""
        self._drop_acknowledgements(1)
        self.log.restore(meta.index, meta.term)
        self._cap_persisted(0)
        self.persisted_index = self.persisting_index = meta.index
        base_index = meta.config_index or meta.index
        self.memberships = MembershipHistory(base_index, meta.membership, self.config.level_max)
        self.commit_index = self.applied_index = self.applying_index = meta.index
        self.restored_snapshot = meta

    def _cap_persisted(self, index: Index) -> None:
        """After a truncation, cap the last index of each pending disk write at `index`.

        Otherwise a completed write of a truncated entry would mark its replacement as durable.
        """
        self.persisted_index = min(self.persisted_index, index)
        self.persisting_index = min(self.persisting_index, index)
        self.buffered_index = min(self.buffered_index, index)
        self._persisting = deque(
            (number, hard_state, min(last, index)) for number, hard_state, last in self._persisting
        )

    def _drop_acknowledgements(self, index: Index) -> None:
        """Drop queued acknowledgements of entries from `index` onward, which are being truncated.

        Those entries may never have been included in a Ready, and so may never have reached the
        disk.
        """
        self.messages_after_persist = [
            message
            for message in self.messages_after_persist
            if not (
                isinstance(message, AppendReply)
                and message.accepted
                and message.match_index >= index
            )
        ]
