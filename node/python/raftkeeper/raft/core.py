"""`RaftCore`, the interface to one member's consensus logic. No call blocks.

This module dispatches messages to the current role and tracks what has been passed to the caller in
each `Ready`.
"""

from collections.abc import Iterable
from typing import NoReturn, assert_never

from raftkeeper.raft.election_timer import STAGGER_TICKS, decide_campaign_order
from raftkeeper.raft.elections import Elections
from raftkeeper.raft.errors import NotLeader, TransferInProgress, invariant, raise_violation
from raftkeeper.raft.leader import Leader
from raftkeeper.raft.membership import Membership
from raftkeeper.raft.membership_change import Change
from raftkeeper.raft.messages import (
    BATCH,
    CONFIG,
    NO_MEMBER,
    Append,
    AppendReply,
    CommitOffer,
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
    Receipt,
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
from raftkeeper.raft.reads import LeadershipCheck
from raftkeeper.raft.ready import Ready, SnapshotMeta


class RaftCore(Elections):
    """The Raft state machine of one member. Treat its attributes as read-only. `raftkeeper.raft` explains its use."""

    __slots__ = (
        "_reported_hard_state",
        "_reported_membership",
        "_reported_soft_state",
        "may_have_ready",
        "persisted_number",
        "ready_number",
    )

    def __init__(self, config: RaftConfig, initial: InitialState) -> None:
        super().__init__(config, initial)
        self.may_have_ready = False
        """Whether `ready` may return any work. If False, the next Ready is certain to be empty.

        Most methods set this flag unconditionally. Calls to `persisted` and append replies usually produce no work,
        so they set the flag only when needed.
        """
        # Remember what was last reported to the driver, so that a Ready includes only changes.
        self._reported_hard_state = initial.hard_state
        self._reported_soft_state = SoftState(self.role, self.leader_id)
        self._reported_membership = self.membership
        self.ready_number = 0
        """The number of the latest Ready that contained something to persist."""
        self.persisted_number = 0
        """The number of the latest Ready that is durable."""

    @property
    def transferee(self) -> MemberId:
        """The target of the leadership transfer in progress, or NO_MEMBER."""
        return self.leader.transfer.to if self.leader else NO_MEMBER

    @property
    def preferred_leader(self) -> MemberId:
        """A voter that is preferred over this member as leader and can take over immediately.

        NO_MEMBER if there is no such voter, or if this member is not the leader.
        """
        return self.leader.transfer.find_preferred() if self.leader else NO_MEMBER

    def find_transferee(self, despite: str = "") -> MemberId:
        """Return the best voter that can take over from this leader immediately, or NO_MEMBER.

        Unlike `preferred_leader`, the result may be less preferred than this member. A voter that is ineligible for
        the reason `despite` counts as eligible.
        """
        return self.leader.transfer.find_transferee(despite) if self.leader else NO_MEMBER

    @property
    def first_needed_index(self) -> Index:
        """The lowest log index that an active follower may still need.

        Purging this entry would force a snapshot transfer.
        """
        return self.leader.find_first_needed_index() if self.leader else self.last_index + 1

    def followers(self) -> tuple[FollowerStatus, ...]:
        """Return the replication status of each follower, or an empty tuple if this member is not the leader."""
        return self.leader.list_followers() if self.leader else ()

    # Inputs from the driver

    def bootstrap(self, membership: Membership) -> None:
        """Bootstrap an ensemble by appending its initial membership to an empty log.

        The entry always has term 1, even if a crash left a later term in the hard state. A later term would make
        this log look more up to date than the logs of other members, which may have committed entries in the
        meantime.

        Raises:
            InvariantViolation: The log is not empty.
        """
        invariant(
            self.log.last_index == 0, "only a member with an empty log may bootstrap an ensemble"
        )
        self.may_have_ready = True
        self.term = max(self.term, 1)
        self.log.append(Entry(1, 1, CONFIG, membership.encode()))
        self.memberships.append(1, membership)

    def tick(self) -> None:
        """Advance the logical clock by one tick."""
        self.may_have_ready = True
        if self.leader is None:
            self.follower.reads.tick()
            self._tick_election()
        elif not self.leader.tick():
            self._become_follower(self.term, NO_MEMBER)

    def set_election_timeout(self, ticks: int) -> None:
        """Set the randomized election timeout. See `longest_timeout_ticks` for its range."""
        self.follower.timer.timeout_ticks = ticks

    def shorten_first_timeout(self) -> None:
        """Let a voter that has just started campaign early, so that a new or restarted ensemble serves sooner.

        If there is a leader already, the pre-vote fails and disturbs nobody.
        """
        order = decide_campaign_order(self.membership, self.config.preferred_zones, NO_MEMBER)
        me, timer = self.config.member_id, self.follower.timer
        if me in order and self.leader_id == NO_MEMBER:
            wait_ticks = (order.index(me) + 1) * STAGGER_TICKS
            timer.elapsed_ticks = max(0, timer.timeout_ticks - wait_ticks)

    def campaign(self) -> None:
        """Start an election without waiting for the timeout. Does nothing on the leader."""
        self.may_have_ready = True
        if self.leader is None:
            self._campaign()

    def leader_unreachable(self, member: MemberId) -> None:
        """Report a broken connection to `member`. If it is the leader, campaign before the election timeout."""
        self.may_have_ready = True
        if member == self.leader_id and self.role is Role.FOLLOWER:
            self._campaign_soon()

    def note_contact(self, member: MemberId, *, is_inbound: bool) -> None:
        """Record contact with `member` while a large message to or from that member is still in transit.

        Any contact counts toward the leader's quorum check. A follower postpones its election only for a message
        from its leader, because a member that has stepped down still acknowledges the bytes that it receives. The
        contact carries no term, so it does not confirm leadership for a linearizable read.

        Args:
            member: The other end of the transfer.
            is_inbound: True if a part of its message has arrived, and False if it acknowledged a part of ours.
        """
        if self.leader is None:
            if is_inbound and member == self.leader_id:
                self.follower.timer.on_leader_contact()
        elif member in self.leader.followers:
            self.leader.followers[member].ticks_silent = 0

    def step(self, message: Message) -> None:
        """Process a message from a peer.

        Raises:
            InvalidMessage: No correct member sends this message. The caller should close the
                connection.
            AcknowledgedEntryLost: The message shows that this member's disk lost an acknowledged
                entry.
            ConflictingHistory: The message shows that the leader has committed other entries than
                this member.
            MembershipTooNew: The message contains a membership that this version does not support.
        """
        if message.to != self.config.member_id:
            return
        had_ready, self.may_have_ready = self.may_have_ready, True
        is_new_term = message.term > self.term
        if message.term != self.term and not self._accepts_term(message):
            return
        # For speed, the most frequent message types come first.
        match message:
            case Append():
                self._on_leader_contact(message.sender)
                self.follower.on_append(message)
            case AppendReply():
                if self.leader is not None:
                    self.may_have_ready = self.leader.on_append_reply(message) or had_ready
                    if self.leader.step_down_due:
                        self._resign(self.leader)
            case CommitOffer():
                if self.leader_id not in {message.sender, NO_MEMBER}:
                    self._raise_second_leader(message.sender)
                follower = self.follower
                follower.offered_index = max(follower.offered_index, message.up_to)
                # A commit offer lets this follower commit entries once they are on its own disk. It usually arrives
                # before the fsync completes, in which case nothing is committed and there is no new work for
                # `ready`.
                self.may_have_ready = follower.commit_offered() or had_ready or is_new_term
            case Heartbeat():
                self._on_leader_contact(message.sender)
                self.follower.on_heartbeat(message)
            case HeartbeatReply():
                if self.leader is not None:
                    self.leader.on_heartbeat_reply(message)
            case Receipt():
                if self.leader is not None:
                    self.leader.on_receipt(message)
            case ReadRequest():
                if self.leader is not None:
                    self.leader.reads.on_request(message)
            case ReadReply():
                self.follower.reads.on_reply(message)
            case SnapshotOffer():
                self._on_leader_contact(message.sender)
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
        """Append a batch to the leader's log, without waiting for earlier entries to be durable.

        Args:
            payload: The encoded batch. Opaque to Raft.
            awaited_by: Followers whose clients are waiting for this batch. They are sent a commit
                offer as early as possible.
            in_stream: True if another proposal follows shortly. Commit notices for the other
                followers are then piggybacked on the next append, until `release_notices` is
                called.

        Returns:
            The index of the new entry. It is not committed yet, and may be lost if leadership
            changes.

        Raises:
            NotLeader: This member is not the leader.
            TransferInProgress: A leadership transfer is in progress.
        """
        leader = self.leader or self._raise_not_leader()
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
                    if member in leader.partners:
                        leader.last_awaited_by_partner = index
        return index

    def release_notices(self) -> None:
        """Send followers the commit index updates that `propose(in_stream=True)` deferred.

        Call this if the expected next proposal did not arrive.
        """
        if self.leader is not None and self.leader.holds_notices:
            self.leader.release_notices()
            self.may_have_ready = True

    def change(self, change: Change, config_index: Index) -> Index:
        """Propose a membership change.

        Args:
            change: The requested change.
            config_index: The index of the membership that the change is based on.

        Returns:
            The index of the change's first entry. A change of voters takes a second entry, appended
            automatically.

        Raises:
            NotLeader: This member is not the leader.
            ChangeRejected: The change is stale or invalid, or another one is in progress.
        """
        self.may_have_ready = True
        return (self.leader or self._raise_not_leader()).propose_change(change, config_index)

    def transfer(self, to: MemberId = NO_MEMBER) -> None:
        """Start a leadership transfer. Proposals are rejected until it completes or times out.

        Args:
            to: The target voter, or NO_MEMBER to choose the best available one.

        Raises:
            NotLeader: This member is not the leader.
            TransferRejected: There is no valid target, or a transfer to another member is in
                progress.
        """
        self.may_have_ready = True
        (self.leader or self._raise_not_leader()).transfer.begin(to)

    def mark_ineligible(self, member: MemberId, ineligible: str) -> None:
        """Record that a follower should not be chosen as a transfer target. An explicit `transfer` still works.

        Args:
            member: The follower.
            ineligible: The reason that it reported, or '' if it is eligible again.
        """
        if self.leader is not None:
            self.leader.mark_ineligible(member, ineligible)

    def read_index(self, token: int) -> None:
        """Request a linearizable read.

        Args:
            token: Identifies the read. It is returned exactly once, in `Ready.reads` or
                `Ready.reads_failed`.

        Raises:
            NotLeader: No leader is known.
        """
        if self.leader_id == NO_MEMBER:
            raise NotLeader(NO_MEMBER)
        self.may_have_ready = True
        (self.leader or self.follower).reads.waiting.append(token)

    def confirm_leadership(self, token: int) -> None:
        """Request a quorum's confirmation that this member is still the leader.

        Unlike `read_index`, this does not wait for entries covered by a commit offer to commit on the leader. The
        index returned in `Ready.reads` is therefore not safe to use for a linearizable read.

        Args:
            token: Identifies the request. It is returned exactly once, in `Ready.reads` or
                `Ready.reads_failed`.

        Raises:
            NotLeader: This member is not the leader.
        """
        (self.leader or self._raise_not_leader()).reads.waiting.append(LeadershipCheck(token))
        self.may_have_ready = True

    def entries_read(self, disk_read: DiskRead, entries: Iterable[Entry]) -> None:
        """Complete a read from `Ready.disk_reads`.

        Args:
            disk_read: The request.
            entries: The requested entries or a prefix of them. If empty, the read is retried after
                a heartbeat.
        """
        self.may_have_ready = True
        if self.leader is not None:
            self.leader.on_entries_read(disk_read, entries)

    def install_snapshot(self, meta: SnapshotMeta) -> bool:
        """Install a snapshot that was fetched from another member and is now durable.

        Returns:
            True if the state machine must load the snapshot before applying any later Ready. False
            if it is not needed.
        """
        self.may_have_ready = True
        self.follower.end_fetch()
        if self.leader is not None or meta.index <= self.commit_index:
            return False
        if meta.term > self.term:
            self._become_follower(meta.term, NO_MEMBER)
        else:
            # End any candidacy. The snapshot may change the membership, and a quorum of the new one need not overlap
            # with the quorum that has elected another member in this term.
            self._become_follower(self.term, self.leader_id)
        return self.follower.install_snapshot(meta)

    def note_committed(self, index: Index, term: int) -> None:
        """Report an entry that was committed before this member restarted. It is ignored unless the log has it."""
        if self.term_at(index) == term:
            self.may_have_ready = True
            self.commit(index)

    def snapshot_failed(self) -> None:
        """Report that the snapshot fetch failed. A new fetch starts when the leader next offers a snapshot."""
        self.follower.end_fetch()

    def persisted(self, number: int) -> None:
        """Report that the hard state and entries of Ready `number`, and of all earlier ones, are durable."""
        if number > self.ready_number:
            raise_violation(f"Ready {number} must be issued before it is reported as persisted")
        if number <= self.persisted_number:
            return
        self.persisted_number = number
        was_behind = self.candidate is not None and not self.is_log_durable
        hard_state, persisted_before = None, self.persisted_index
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
            if self.leader.last_awaited_by_partner > persisted_before:
                self.leader.appends_due = self.may_have_ready = True
            if self.leader.step_down_due:
                self._resign(self.leader)
        elif self.follower.offered_index > self.commit_index:
            self.follower.commit_offered()
        if was_behind and self.is_log_durable and self.candidate and self.role is Role.CANDIDATE:
            # Send the vote requests that were deferred until the log was durable.
            self.candidate.ask_for_votes()
            self.may_have_ready = True
        if self.applying_index < self.commit_index:
            self.may_have_ready = True
        if (
            self.applying_index > persisted_before
            and self.log.cached_bytes > self.config.cache_bytes_max
        ):
            # These entries were applied from memory, and `ready` had to keep them.
            self.log.evict(min(self.applying_index, self.persisted_index))

    def buffer_entries(self) -> None:
        """Stop waiting for the local disk with the entries of all Readys so far.

        They are applied as soon as they are committed, and the leader is told to send more. They are still
        acknowledged, and count toward a quorum, only once they are durable.

        Call this while the disk is stalled: after each Ready with entries, and on each tick, because a receipt may be
        lost. The entries stay cached, so stop calling it to limit the memory.

        See docs/design/consensus.md#serving-through-a-disk-stall.
        """
        self.may_have_ready = True
        self.buffered_index = self.persisting_index
        if self.leader is None:
            self.follower.send_receipt()

    def stop_buffering(self) -> None:
        """Make the entries that are not applied yet wait for the local disk again."""
        self.buffered_index = 0

    def applied(self, index: Index) -> None:
        """Report that the state machine has applied all entries up to `index`."""
        if not self.applied_index <= index <= self.applying_index:
            raise_violation(
                f"applied index {index} must be between {self.applied_index} and {self.applying_index}"
            )
        self.applied_index = index

    def compact(self, index: Index) -> None:
        """Report that the log on disk was purged up to `index`. A durable snapshot must cover the purged entries."""
        invariant(index <= self.applied_index, f"compaction index {index} must already be applied")
        invariant(index <= self.persisted_index, f"compaction index {index} must be durable")
        self.log.compact(index)
        self.memberships.compact(index)

    def _raise_not_leader(self) -> NoReturn:
        raise NotLeader(self.leader_id)

    def _resign(self, leader: Leader) -> None:
        leader.resign()
        self._become_follower(self.term, NO_MEMBER)

    # Outputs to the driver

    def ready(self) -> Ready:
        """Return the work that has accumulated since the previous call. See `Ready` for how to process it."""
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
        if self._reported_hard_state != (self.term, self.vote):
            ready.hard_state = self._reported_hard_state = HardState(self.term, self.vote)
        if self.restored_snapshot is not None:
            ready.snapshot, self.restored_snapshot = self.restored_snapshot, None
        if self.persisting_index < log.last_index:
            ready.entries = log.entries(self.persisting_index + 1, log.last_index)
            self.persisting_index = log.last_index
        if ready.entries or ready.hard_state or ready.snapshot:
            self.ready_number += 1
            self._persisting.append((self.ready_number, ready.hard_state, log.last_index))
        ready.number = self.ready_number
        if self.messages:
            ready.messages = tuple(self.messages)
            self.messages.clear()
        if self.messages_after_persist:
            held = tuple(self.messages_after_persist)
            self.messages_after_persist.clear()
            if self.persisted_number == self.ready_number:
                ready.messages += held
            else:
                ready.messages_after_persist = held
        if self.applying_index < self.commit_index and (
            self.applying_index < self.persisted_index or self.applying_index < self.buffered_index
        ):
            # A committed entry is durable on a quorum. It also waits for this member's disk, unless it is buffered.
            last = min(self.commit_index, max(self.persisted_index, self.buffered_index))
            first, self.applying_index = self.applying_index + 1, last
            if first < log.first_cached:
                ready.committed_on_disk = (first, min(last, log.first_cached - 1))
                first = log.first_cached
            if first <= last:
                ready.committed = log.entries(first, last)
            if log.cached_bytes > self.config.cache_bytes_max:
                # The cache has this member's only readable copy of an entry that is not durable.
                log.evict(min(last, self.persisted_index))
        reported = self._reported_soft_state
        if (
            reported.role is not self.role
            or reported.leader_id != self.leader_id
            or self._reported_membership is not self.memberships.current
            or self.reads_granted
            or self.reads_failed
            or self.disk_reads
            or self.follower.fetch_due
            or self.reset_election_timeout
        ):
            self._take_rare_parts(ready)
        return ready

    def _take_rare_parts(self, ready: Ready) -> None:
        """Fill in the rarely used fields of a Ready, such as reads, role changes and snapshot fetches."""
        ready.has_rare_parts = True
        ready.reads, self.reads_granted = tuple(self.reads_granted), []
        ready.reads_failed, self.reads_failed = tuple(self.reads_failed), []
        ready.disk_reads, self.disk_reads = tuple(self.disk_reads), []
        ready.reset_election_timeout = self.reset_election_timeout
        self.reset_election_timeout = False
        reported = self._reported_soft_state
        if reported.role is not self.role or reported.leader_id != self.leader_id:
            ready.soft_state = self._reported_soft_state = SoftState(self.role, self.leader_id)
        if self._reported_membership is not self.memberships.current:
            ready.membership = self._reported_membership = self.membership
        if self.follower.fetch_due:
            ready.snapshot_fetch = self.follower.take_fetch()
