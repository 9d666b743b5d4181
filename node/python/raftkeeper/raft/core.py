"""RaftCore: one member's decisions. Calls go in, one `Ready` comes out; nothing suspends.

This file takes the calls of the driver, gives each message to the role that it is for, and keeps account of what
the driver was given. It must not know time, randomness, disk or network.
"""

from collections.abc import Iterable
from typing import NoReturn, assert_never

from raftkeeper.raft.elections import Elections
from raftkeeper.raft.errors import NotLeader, TransferInProgress, broken, invariant
from raftkeeper.raft.leader import Leader
from raftkeeper.raft.membership import Membership
from raftkeeper.raft.membership_change import Change
from raftkeeper.raft.messages import (
    BATCH,
    CONFIG,
    NO_MEMBER,
    Append,
    AppendReply,
    DiskRead,
    Entry,
    HardState,
    Heartbeat,
    HeartbeatReply,
    Index,
    MemberId,
    Message,
    PreVoteReply,
    PreVoteRequest,
    ReadReply,
    ReadRequest,
    Removed,
    Role,
    SnapshotOffer,
    SoftState,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from raftkeeper.raft.options import InitialState, RaftConfig
from raftkeeper.raft.progress import FollowerStatus
from raftkeeper.raft.ready import Ready, SnapshotMeta


class RaftCore(Elections):
    """One member. Others only read its attributes; `raftkeeper.raft` says how to drive it."""

    __slots__ = (
        "_given_hard_state",
        "_given_membership",
        "_given_soft_state",
        "_persisted_number",
        "_ready_number",
        "may_have_ready",
    )

    def __init__(self, config: RaftConfig, initial: InitialState) -> None:
        super().__init__(config, initial)
        self.may_have_ready = False
        """False: the next Ready is empty. Most calls always set it. `persisted` and replies to appends set it only
        when there may be work, because most of them change nothing.
        """
        # What the driver has been given already.
        self._given_hard_state = initial.hard_state
        self._given_soft_state = SoftState(self.role, self.leader_id)
        self._given_membership = self.membership
        self._ready_number = 0
        """Of the newest Ready with anything for the disk."""
        self._persisted_number = 0

    # -- what can be read, beside the fields of `RaftState` and `Elections`

    @property
    def transferee(self) -> MemberId:
        """To whom leadership is on its way, or NO_MEMBER."""
        return self.leader.transfer.to if self.leader else NO_MEMBER

    @property
    def preferred_leader(self) -> MemberId:
        """On the leader: a voter that should lead instead and could at once, or NO_MEMBER."""
        return self.leader.transfer.find_preferred() if self.leader else NO_MEMBER

    def find_transferee(self) -> MemberId:
        """On the leader: the best of those that could take over at once, even if this one is preferred to
        it; or NO_MEMBER.
        """
        return self.leader.transfer.find_transferee() if self.leader else NO_MEMBER

    @property
    def first_needed_index(self) -> Index:
        """The first entry that a living follower may still need: better not to be purged."""
        return self.leader.find_first_needed_index() if self.leader else self.last_index + 1

    def followers(self) -> tuple[FollowerStatus, ...]:
        return self.leader.list_followers() if self.leader else ()

    # -- calls of the driver

    def bootstrap(self, membership: Membership) -> None:
        """Bootstraps an ensemble: the first entry of an empty log says who belongs to it.

        Always of term 1, even if the hard state has outlived the entry in a crash: of a later one
        it would look newer than what the other initial members have committed since.
        """
        invariant(
            self.log.last_index == 0, "only a member with an empty log bootstraps an ensemble"
        )
        self.may_have_ready = True
        self.term = max(self.term, 1)
        self.log.append(Entry(1, 1, CONFIG, membership.encode()))
        self.memberships.append(1, membership)

    def tick(self) -> None:
        """One unit of the driver's clock went by."""
        self.may_have_ready = True
        if self.leader_id != NO_MEMBER:
            self.backoff.tick_with_leader(self.election_ticks)
        if self.leader is None:
            self.follower.reads.tick()
            self._tick_without_leading()
        elif not self.leader.tick():
            self.backoff.timed_out = True
            self._become_follower(self.term, NO_MEMBER)

    def set_election_timeout(self, ticks: int) -> None:
        self.follower.timer.timeout_ticks = ticks

    def campaign(self) -> None:
        """Stands for election without waiting for a timeout."""
        self.may_have_ready = True
        if self.leader is None:
            self._campaign()

    def leader_unreachable(self, member: MemberId) -> None:
        """The connection to `member` broke. If it leads, this member does not wait for the election timeout."""
        self.may_have_ready = True
        if member == self.leader_id and self.role is Role.FOLLOWER:
            self._campaign_soon()

    def note_contact(self, member: MemberId) -> None:
        """Record that a large message to or from `member` is making progress.

        This postpones elections and the quorum check. It carries no term, so it confirms no read.
        """
        if self.leader is None:
            if member == self.leader_id:
                self.follower.timer.hear_leader()
        elif member in self.leader.followers:
            self.leader.followers[member].ticks_silent = 0

    def step(self, message: Message) -> None:
        """A message of a peer arrived. Raises InvalidMessage."""
        if message.to != self.config.member_id:
            return
        had_ready, self.may_have_ready = self.may_have_ready, True
        if message.term != self.term and not self._accepts_term(message):
            return
        # The most frequent ones first.
        match message:
            case Append():
                self._hear_leader(message.sender)
                self.follower.on_append(message)
            case AppendReply():
                if self.leader is not None:
                    self.may_have_ready = self.leader.on_append_reply(message) or had_ready
                    if self.leader.step_down_due:
                        self._resign(self.leader)
            case Heartbeat():
                self._hear_leader(message.sender)
                self.follower.on_heartbeat(message)
            case HeartbeatReply():
                if self.leader is not None:
                    self.leader.on_heartbeat_reply(message)
            case ReadRequest():
                if self.leader is not None:
                    self.leader.reads.on_request(message)
            case ReadReply():
                self.follower.reads.on_reply(message)
            case SnapshotOffer():
                self._hear_leader(message.sender)
                self.follower.on_snapshot_offer(message)
            case TimeoutNow():
                self._on_timeout_now(message)
            case PreVoteRequest():
                self._on_pre_vote_request(message)
            case PreVoteReply():
                self._on_pre_vote_reply(message)
            case VoteRequest():
                self._on_vote_request(message)
            case VoteReply():
                self._count_vote(message.sender, granted=message.granted)
            case Removed():
                self._on_removed(message)
            case _:
                assert_never(message)

    def propose(
        self, payload: bytes, awaited_by: Iterable[MemberId] = (), *, in_stream: bool = False
    ) -> Index:
        """Puts one batch into the log. Earlier ones need not be durable yet.

        `in_stream`: another one is about to follow. Then followers hear of commits with its append, and only those in
        `awaited_by`, whose clients wait for this batch, hear at once. `release_notices` ends that.
        """
        leader = self.leader or self._refuse()
        if leader.transfer.to:
            raise TransferInProgress(self.leader_id, leader.transfer.to)
        self.may_have_ready = True
        index = self.log.last_index + 1
        self.log.append(Entry(index, self.term, BATCH, payload))
        if leader.followers:
            leader.appends_due = True
            leader.holds_notices = in_stream
            for member in awaited_by:
                if member in leader.followers:
                    leader.followers[member].await_commit(index)
        return index

    def release_notices(self) -> None:
        """No append has come soon enough: every follower hears now what is committed."""
        if self.leader is not None and self.leader.holds_notices:
            self.leader.release_notices()
            self.may_have_ready = True

    def change(self, change: Change, config_index: Index) -> Index:
        """Begins a change of the membership that `config_index` stands for."""
        self.may_have_ready = True
        return (self.leader or self._refuse()).propose_change(change, config_index)

    def transfer(self, to: MemberId = NO_MEMBER) -> None:
        """Hands leadership over, to the most preferred member if none is named."""
        self.may_have_ready = True
        (self.leader or self._refuse()).transfer.begin(to)

    def mark_ineligible(self, member: MemberId, ineligible: str) -> None:
        """A follower has said why it should not lead for now; '' when it may. This leader then prefers
        others to take over, but `transfer` to that very member still works.
        """
        if self.leader is not None:
            self.leader.mark_ineligible(member, ineligible)

    def read_index(self, token: int) -> None:
        """Asks for a linearizable read; the token comes back in a Ready, perhaps much later."""
        if self.leader_id == NO_MEMBER:
            raise NotLeader(NO_MEMBER)
        self.may_have_ready = True
        (self.leader or self.follower).reads.waiting.append(token)

    def entries_read(self, disk_read: DiskRead, entries: Iterable[Entry]) -> None:
        """The entries of a `Ready.disk_reads`, or the first of them; none if they cannot be read."""
        self.may_have_ready = True
        if self.leader is not None:
            self.leader.on_entries_read(disk_read, entries)

    def install_snapshot(self, meta: SnapshotMeta) -> bool:
        """The fetched snapshot is durable. True: the state machine is to be loaded from it, before
        anything of a later Ready is applied. False: it is not needed.
        """
        self.may_have_ready = True
        self.follower.end_fetch()
        if self.leader is not None or meta.index <= self.commit_index:
            return False
        if meta.term > self.term:
            self._become_follower(meta.term, NO_MEMBER)
        return self.follower.install_snapshot(meta)

    def snapshot_failed(self) -> None:
        """The fetch was given up. The leader's next offer begins another."""
        self.follower.end_fetch()

    def persisted(self, number: int) -> None:
        """Hard state and entries of the Ready of this number, and of all before, are durable."""
        if number > self._ready_number:
            broken(f"Ready {number} was handed over")
        if number <= self._persisted_number:
            return
        self._persisted_number = number
        was_behind = self.candidate is not None and not self.is_log_durable
        hard_state = None
        while self._persisting and self._persisting[0][0] <= number:
            _, newer, last_index = self._persisting.popleft()
            hard_state = newer or hard_state
            if last_index > self.persisted_index:
                self.persisted_index = last_index
        if hard_state is not None:
            self.may_have_ready = True
            self.durable_hard_state = hard_state
            if hard_state == (self.term, self.config.member_id):
                self._count_vote(self.config.member_id, granted=True)
        if self.leader is not None:
            if self.persisted_index > self.commit_index:
                self.leader.advance_commit()
            if self.leader.step_down_due:
                self._resign(self.leader)
        elif was_behind and self.is_log_durable and self.candidate and self.role is Role.CANDIDATE:
            self.candidate.ask_for_votes()  # now it may say that it has all of its log
            self.may_have_ready = True
        if self.applying_index < self.commit_index:
            self.may_have_ready = True

    def applied(self, index: Index) -> None:
        """The state machine has applied everything up to `index`."""
        if not self.applied_index <= index <= self.applying_index:
            broken(f"index {index} was handed over to be applied")
        self.applied_index = index

    def compact(self, index: Index) -> None:
        """A durable snapshot covers `index`, and the log on disk begins behind it."""
        invariant(index <= self.applied_index, f"index {index} to compact is applied")
        self.log.compact(index)
        self.memberships.compact(index)

    def _refuse(self) -> NoReturn:
        raise NotLeader(self.leader_id)

    def _resign(self, leader: Leader) -> None:
        leader.resign()
        self._become_follower(self.term, NO_MEMBER)

    # -- what the driver gets

    def ready(self) -> Ready:
        """Everything that came up since the last call."""
        self.may_have_ready = False
        ready, log, leader = Ready(), self.log, self.leader
        if leader is None:
            if self.follower.reads.waiting:
                self.follower.reads.forward()
        else:
            if leader.reads.waiting and leader.has_committed_in_term:
                leader.begin_reads()
            if leader.appends_due:
                leader.send_appends()
        if self._given_hard_state != (self.term, self.vote):
            ready.hard_state = self._given_hard_state = HardState(self.term, self.vote)
        if self.restored_snapshot is not None:
            ready.snapshot, self.restored_snapshot = self.restored_snapshot, None
        if self.persisting_index < log.last_index:
            ready.entries = log.entries(self.persisting_index + 1, log.last_index)
            self.persisting_index = log.last_index
        if ready.entries or ready.hard_state or ready.snapshot:
            self._ready_number += 1
            self._persisting.append((self._ready_number, ready.hard_state, log.last_index))
        ready.number = self._ready_number
        if self.messages:
            ready.messages = tuple(self.messages)
            self.messages.clear()
        if self.messages_after_persist:
            held = tuple(self.messages_after_persist)
            self.messages_after_persist.clear()
            if self._persisted_number == self._ready_number:
                ready.messages += held
            else:
                ready.messages_after_persist = held
        if self.applying_index < self.commit_index and self.applying_index < self.persisted_index:
            # Only what is durable here too: a snapshot must never be ahead of the own log.
            last = min(self.commit_index, self.persisted_index)
            first, self.applying_index = self.applying_index + 1, last
            if first < log.first_cached:
                ready.committed_on_disk = (first, min(last, log.first_cached - 1))
                first = log.first_cached
            if first <= last:
                ready.committed = log.entries(first, last)
            if log.cached_bytes > self.config.cache_bytes_max:
                log.evict(last)
        given = self._given_soft_state
        if (
            given.role is not self.role
            or given.leader_id != self.leader_id
            or self._given_membership is not self.memberships.current
            or self.reads_granted
            or self.reads_failed
            or self.disk_reads
            or self.follower.fetch_due
            or self.reset_election_timeout
        ):
            self._take_rare_parts(ready)
        return ready

    def _take_rare_parts(self, ready: Ready) -> None:
        """What a stream of writes does not bring."""
        ready.has_rare_parts = True
        ready.reads, self.reads_granted = tuple(self.reads_granted), []
        ready.reads_failed, self.reads_failed = tuple(self.reads_failed), []
        ready.disk_reads, self.disk_reads = tuple(self.disk_reads), []
        ready.reset_election_timeout = self.reset_election_timeout
        self.reset_election_timeout = False
        given = self._given_soft_state
        if given.role is not self.role or given.leader_id != self.leader_id:
            ready.soft_state = self._given_soft_state = SoftState(self.role, self.leader_id)
        if self._given_membership is not self.memberships.current:
            ready.membership = self._given_membership = self.membership
        if self.follower.fetch_due:
            ready.snapshot_fetch = self.follower.take_fetch()
