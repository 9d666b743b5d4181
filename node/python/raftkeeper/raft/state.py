"""What all roles of a member share: term and vote, the log, the membership, and what the next Ready brings.

`Follower`, `Candidate` and `Leader` each own what only they need. All three work on one `RaftState`: they read its
fields, append to its lists, and change the rest by its methods.

`Elections` is a subclass and decides when term and role change. `RaftCore` is a subclass of that and decides what the
driver is given. They are subclasses because the server reads these fields for every batch. If `RaftCore` held a
`RaftState` instead, each read would cost one more call.
"""

from collections import deque

from raftkeeper.raft.election_timer import Backoff
from raftkeeper.raft.errors import broken, invariant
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
    """Invariants:

    applied_index <= applying_index <= commit_index <= log.last_index
    applying_index <= persisted_index <= persisting_index <= log.last_index
    """

    # A core has more than 30 fields. Without slots Python keeps so many in a dictionary, which is slower.
    __slots__ = (
        "_persisting",
        "applied_index",
        "applying_index",
        "backoff",
        "commit_index",
        "config",
        "disk_reads",
        "durable_hard_state",
        "leader_id",
        "log",
        "lost_end",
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
        self.backoff = Backoff()
        self.role = Role.FOLLOWER
        self.leader_id: MemberId = NO_MEMBER
        self.may_propose = False
        """This member leads, and does not hand the leadership over."""
        self.log = RaftLog(
            snapshot=(initial.snapshot_index, initial.snapshot_term),
            term_starts=initial.term_starts,
            last_index=initial.last_index,
            cache_bytes_max=config.cache_bytes_max,
        )
        self.lost_end = initial.lost_end
        self.persisted_index: Index = initial.last_index
        """The last entry that is durable here."""
        self.persisting_index: Index = initial.last_index
        """The last entry that a Ready has brought for the disk."""
        self._persisting: deque[tuple[int, HardState | None, Index]] = deque()
        """For each Ready that is not durable yet: its number, its hard state, and where the log ended."""
        self.commit_index: Index = initial.snapshot_index
        self.applying_index: Index = initial.snapshot_index
        """The last entry that a Ready has brought to be applied."""
        self.applied_index: Index = initial.snapshot_index
        self.memberships = self._recover_memberships(initial)
        self.restored_snapshot: SnapshotMeta | None = None
        """This snapshot has taken the place of the log. The next Ready tells the driver."""
        self.messages: list[Message] = []
        self.messages_after_persist: list[Message] = []
        self.disk_reads: list[DiskRead] = []
        self.reads_granted: list[ReadGrant] = []
        self.reads_failed: list[int] = []
        if self.has_lost_entries:
            # The third rule for a member that has lost the end of its log, in elections.py.
            self.term += 1
            self.vote = NO_MEMBER
        invariant(
            self.term >= self.log.last_term,
            f"the hard state's term {self.term} is not behind the log's",
        )

    def _recover_memberships(self, initial: InitialState) -> MembershipHistory:
        base = initial.membership or Membership.of(())
        # Not the snapshot's index: all members must mean the same by `config_index`.
        base_index = initial.config_index or initial.snapshot_index
        memberships = MembershipHistory(base_index, base, self.config.level_max)
        for index, payload in initial.configs:
            if index > initial.snapshot_index:
                memberships.append(index, Membership.decode(payload))
        return memberships

    # -- what can be read

    @property
    def membership(self) -> Membership:
        return self.memberships.current

    @property
    def config_index(self) -> Index:
        """The index of the entry that holds the current membership. A change says by it which membership it is for."""
        return self.memberships.current_index

    @property
    def members(self) -> frozenset[MemberId]:
        """All members except this one."""
        return self.memberships.current.everyone - {self.config.member_id}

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
    def is_vote_durable(self) -> bool:
        """Whether the current term and vote are on disk."""
        return self.durable_hard_state == (self.term, self.vote)

    @property
    def election_ticks(self) -> int:
        """The current minimum election timeout: the configured one times the backoff."""
        return self.config.election_ticks * self.backoff.factor

    @property
    def has_lost_entries(self) -> bool:
        """Whether the disk has lost the end of the log, and the log does not reach as far again yet."""
        return (self.log.last_term, self.log.last_index) < self.lost_end

    def term_at(self, index: Index) -> Term | None:
        return self.log.term_at(index)

    def membership_at(self, index: Index) -> Membership:
        return self.memberships.at(index)

    def confirmed_members(self) -> frozenset[MemberId]:
        """All members whose id is certain: it will never be given to another member.

        The entry that adds a member may be cut off again, as long as it is not committed. Then another member gets
        the id. Only the newest membership of a log can be uncommitted, so the one before it is certain.

        The first membership of all is certain as soon as it is durable. It bootstraps the ensemble, and one member
        alone decides it. It cannot wait for the commit, because the other members are needed for that.
        """
        history = self.memberships
        if self.commit_index >= history.current_index:
            return history.current.everyone
        before = history.before_current.everyone
        is_bootstrap = not before and self.persisted_index >= history.current_index
        return history.current.everyone if is_bootstrap else before

    # -- how the roles change it

    def allow_proposals(self, *, allowed: bool) -> None:
        """A leadership or its transfer begins or ends."""
        self.may_propose = allowed

    def append(self, kind: EntryKind, payload: bytes) -> Index:
        """Appends an entry of the current term."""
        index = self.log.last_index + 1
        self.log.append(Entry(index, self.term, kind, payload))
        return index

    def append_membership(self, membership: Membership) -> Index:
        """The new membership counts from now on, committed or not."""
        index = self.append(CONFIG, membership.encode())
        self.memberships.append(index, membership)
        return index

    def commit(self, index: Index) -> None:
        """Everything up to `index` is committed. The commit index never falls."""
        if index > self.log.last_index:
            broken(f"entry {index} to be committed is in the log")
        if index > self.commit_index:
            self.commit_index = index

    def truncate_from(self, index: Index) -> None:
        """Removes the entry at `index` and all behind it. Acknowledgements of them that were not sent are dropped."""
        invariant(index > self.commit_index, f"entry {index} to be cut off is not committed")
        self._drop_acknowledgements(index)
        self.log.truncate_from(index)
        self._forget_persisted_behind(index - 1)
        self.memberships.truncate_from(index)

    def replace_log(self, meta: SnapshotMeta) -> None:
        """The snapshot takes the place of the whole log."""
        self._drop_acknowledgements(1)
        self.log.restore(meta.index, meta.term)
        self._forget_persisted_behind(0)
        self.persisted_index = self.persisting_index = meta.index
        base_index = meta.config_index or meta.index
        self.memberships = MembershipHistory(base_index, meta.membership, self.config.level_max)
        self.commit_index = self.applied_index = self.applying_index = meta.index
        self.restored_snapshot = meta

    def _forget_persisted_behind(self, index: Index) -> None:
        """The entries behind `index` are cut off. A Ready that has brought them may become durable later. That must
        not count for the entries which take their place.
        """
        self.persisted_index = min(self.persisted_index, index)
        self.persisting_index = min(self.persisting_index, index)
        self._persisting = deque(
            (number, hard_state, min(last, index)) for number, hard_state, last in self._persisting
        )

    def _drop_acknowledgements(self, index: Index) -> None:
        """The entries from `index` on are cut off. Acknowledgements of them must not be sent.

        No Ready has brought these messages yet. Perhaps no Ready has brought the entries either, and then they were
        never on disk.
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
