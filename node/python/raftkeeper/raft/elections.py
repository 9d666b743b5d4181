"""Term and role transitions, and the voting rules.

    FOLLOWER ──timeout──► PRE_CANDIDATE ──wins the pre-vote──► CANDIDATE ──wins the election──► LEADER
        ▲                       │                                  │                              │
        └── discovers a leader or a newer term, or loses the election or its quorum ──────────────┘

There are three voting rules. The first two ensure that a term has at most one leader, and that this leader has every
committed entry. The third prevents disruption of a healthy leader.

1.  A member votes once per term, and sends its vote only once it is durable.
2.  It votes only for a candidate whose log is at least as up to date as its own.
3.  It does not vote while it has an active leader, unless that leader requested the election.

candidate.py explains the pre-vote.

With a slow disk or link, casting a vote can take longer than the election timeout, and a new term would only start the
vote over. Two rules prevent this. A member that is persisting its vote neither times out nor responds to pre-votes. A
candidate that has timed out still counts late votes until its next pre-vote succeeds.

Voting with a truncated log
---------------------------
Raft assumes that durable data stays durable. Bit rot, or restoring an old copy of a directory, breaks that assumption.
Suppose that entry 9 is committed on members 1 and 2, and member 2 then loses it:

    member 1 (leader)   1 … 8 9         committed: 9
    member 2            1 … 8           had acknowledged 9
    member 3            1 … 8           never received 9

If member 2 voted based on its remaining log, it could elect member 3, and entry 9 would be lost. Refusing to vote is no
solution either. No leader could then be elected while member 3 is down, although member 1 has every entry. And if two
members each lost a few entries, no leader could ever be elected, even if the third had every committed entry.

So member 2 votes as if it had lost nothing. Storage records where its log used to end (`lost_tail`), and the member:

1.  Votes only for a log that reaches that position (`_is_up_to_date`): for member 1, but not for member 3.
2.  Does not campaign until its own log reaches that position again (`may_campaign`).
3.  Leaves the term in which it acknowledged the lost entries (`RaftState`). That term's leader would never resend them,
    whereas a new leader probes every follower. It does so whatever its remaining log ends with.

See "Protocol-Aware Recovery for Consensus-Based Storage" (Alagappan et al., FAST 2018) and
`tests/scenarios/scenarios/truncated_log.txt`. `storage/hard_state.py` explains how truncation is detected.

Elections after a restore
-------------------------
If a majority is restored from old copies, it forgets the terms that followed, while another member may still hold their
entries. Counting on from the old term would do harm in two ways:

    members 1 and 2, restored   terms 2 2 │ 3 3        new writes
    member 3                    terms 2 2 │ 3 3 4      writes from before the restore

Entries with the same index and term would differ, so comparing the logs would prove nothing. And member 3 would look
more up to date, win an election, and overwrite what the majority has acknowledged since.

A member cannot tell a restore from a restart. So if nobody in a pre-vote's quorum has known a leader since it started,
the election skips to `RaftConfig.restart_term`. The node derives that term from the time at which it started, and it
grows faster than elections use up terms. Member 3 then loses every election, and a probe finds where its log differs
(follower.py). Skipping terms is always safe, so a wrong clock costs only this protection.
"""

from typing import NoReturn

from raftkeeper.raft.candidate import Candidate
from raftkeeper.raft.election_timer import (
    STAGGER_TICKS,
    decide_campaign_order,
    decide_priority_delay_ticks,
    last_resort_delay_ticks,
)
from raftkeeper.raft.errors import InvalidMessage, invariant
from raftkeeper.raft.follower import Follower
from raftkeeper.raft.leader import Leader
from raftkeeper.raft.messages import (
    NO_MEMBER,
    Append,
    Heartbeat,
    HeartbeatReply,
    MemberId,
    Message,
    PreVoteReply,
    PreVoteRequest,
    Removed,
    Role,
    SnapshotOffer,
    Term,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from raftkeeper.raft.options import InitialState, RaftConfig
from raftkeeper.raft.quorum import VoteResult
from raftkeeper.raft.state import RaftState

TERMS_AHEAD_MAX = 1 << 40
"""A message whose term is more than this far ahead of the current term is rejected as invalid.

Without a limit, one bad message could exhaust the 64-bit term space and prevent all further elections. A correct
member never gets this far ahead: it would take one election per second for 30,000 years.
"""

YIELDS_MAX = 3
"""Maximum number of times per term that a pre-candidate withdraws in favor of a more preferred one.

Without a limit, a preferred member that can send but not receive messages would block the election forever.
"""


class Elections(RaftState):
    """The role transitions and election logic of a member. `candidate` and `leader` are None outside those roles."""

    __slots__ = (
        "_blocks_election",
        "_election",
        "_removal_notified",
        "_yields",
        "campaigns_last",
        "candidate",
        "follower",
        "leader",
        "reset_election_timeout",
    )

    def __init__(self, config: RaftConfig, initial: InitialState) -> None:
        super().__init__(config, initial)
        self.follower = Follower(self)
        self.candidate: Candidate | None = None
        self._election: Candidate | None = None
        """This member's undecided election in the current term. Late votes still count during the next pre-vote."""
        self.campaigns_last = False
        """Whether this member would make a poor leader now, and lets the others campaign first. The driver sets it."""
        self._yields = 0
        self._blocks_election = False
        """Whether this member is blocking an election: it rejected a pre-vote while it was unable to campaign itself.

        The sender counts this member as a voter, and may be unable to win without its vote. The flag is cleared
        once this member has a leader.
        """
        self.leader: Leader | None = None
        self.reset_election_timeout = False
        """Whether the next Ready asks the driver for a new randomized election timeout."""
        self._removal_notified = False
        """Whether a leader has reported this member's removal.

        This is not persisted, so the member asks again after a restart.
        """

    @property
    def may_campaign(self) -> bool:
        """Whether this member may start an election.

        A member may campaign if it is a voter in the committed membership or any later one, or if it is blocking an
        election.

        Checking only the latest membership could cause a deadlock (Raft thesis, section 4.2.2). Suppose that a
        change removes the leader, and only the leader has the change's final entry. The other members are still in
        the joint membership and need the old leader's vote, but it rejects them because their logs are shorter. The
        old leader must therefore be able to lead once more. A candidate's own vote counts only if it is a voter in
        the latest membership.

        A learner can cause the same deadlock. This happens if a voter's log still has an uncommitted entry that
        promotes the learner, but a later leader overwrote that entry in the learner's log. The learner then becomes
        the leader, commits one entry and resigns.
        """
        is_voter = self.memberships.is_voter_since(self.commit_index, self.config.member_id)
        is_needed = is_voter or (self._blocks_election and not self.is_removed)
        return is_needed and not self._removal_notified and not self.has_lost_entries

    @property
    def is_removed(self) -> bool:
        """Whether this member knows that its removal is committed.

        A new member is also absent from the membership until it receives the entry that adds it. It does not count
        as removed, because its ID is not yet below `next_id`.
        """
        me, membership = self.config.member_id, self.membership
        is_out = me < membership.next_id and me not in membership.member_ids
        return self._removal_notified or (is_out and self.commit_index >= self.config_index)

    def _has_live_leader(self) -> bool:
        """Return whether this member is the leader, or had contact with one within the minimum election timeout."""
        is_recent = self.follower.timer.elapsed_ticks < self.config.election_ticks
        return self.leader is not None or (self.leader_id != NO_MEMBER and is_recent)

    def _is_persisting_vote(self) -> bool:
        """Return whether this member's vote in an undecided election is still being written to disk."""
        return self.leader_id == NO_MEMBER and self.vote != NO_MEMBER and not self.is_vote_durable

    # Role transitions. Each method leaves the core in a state that passes `check_core`.

    def _enter_term(self, term: Term, vote: MemberId) -> None:
        self.term, self.vote = term, vote
        self._yields = 0
        self.follower.offered_index = 0
        self.follower.match_index = 0

    def _become_follower(self, term: Term, leader_id: MemberId) -> None:
        """Become a follower of `leader_id`, which may be NO_MEMBER. Entering a newer term clears the vote."""
        if term > self.term:
            self._enter_term(term, NO_MEMBER)
        if self.leader is not None:
            self.leader.reads.fail()
            self.leader = None
            self.allow_proposals(allowed=False)
            self.follower.timer.on_leader_contact()
        self.candidate = self._election = None
        self.role = Role.FOLLOWER
        if leader_id not in {NO_MEMBER, self.leader_id}:
            # Draw a new random election timeout whenever the leader changes. Members with long timeouts rarely
            # become candidates. If only candidates drew again, long timeouts would accumulate and failover would
            # get slower over time.
            self.reset_election_timeout = True
        self._set_leader(leader_id)

    def _become_candidate(
        self, role: Role, *, forced: bool = False, term_min: Term = 0
    ) -> Candidate:
        """Become a pre-candidate in the current term, or a candidate that votes for itself in a later term."""
        self.candidate = candidate = Candidate(self, forced=forced)
        if role is Role.CANDIDATE:
            self._enter_term(max(self.term + 1, term_min), self.config.member_id)
            self._election = candidate
        self.role = role
        self._set_leader(NO_MEMBER)
        self.follower.timer.begin_campaign()
        self.reset_election_timeout = True
        return candidate

    def _become_leader(self, election: Candidate) -> None:
        """Become the leader and append an empty entry. Committing that entry also commits those of earlier terms."""
        self.candidate = self._election = None
        self.role = Role.LEADER
        self._set_leader(self.config.member_id)
        self.leader = Leader(self, election.age_ticks)
        self.allow_proposals(allowed=True)

    def _set_leader(self, leader_id: MemberId) -> None:
        """Record the leader. If it changed, fail the reads that were forwarded to the previous one."""
        if self.leader_id != leader_id:
            self.leader_id = leader_id
            self._blocks_election &= leader_id == NO_MEMBER
            self.has_restarted = False
            self.follower.reads.fail()

    def _on_leader_contact(self, leader_id: MemberId) -> None:
        """Handle contact from the current term's leader, which ends any campaign in this term."""
        if self.leader_id != leader_id or self.leader is not None:
            if self.leader_id != NO_MEMBER:
                self._raise_second_leader(leader_id)
            self._become_follower(self.term, leader_id)
        self.follower.timer.on_leader_contact()

    def _raise_second_leader(self, sender: MemberId) -> NoReturn:
        """Reject a second leader of this term, which a voter can elect if a restore made it forget its vote."""
        raise InvalidMessage(
            f"member {sender} acts as the leader of term {self.term}, but that is member {self.leader_id}"
        )

    # Handling messages from other terms

    def _accepts_term(self, message: Message) -> bool:
        """Handle a message from a different term, and return whether to process it further.

        A newer term is adopted immediately, with two exceptions: pre-votes change no term, and a
        member with an active leader ignores vote requests. A stale message gets a reply only if its
        sender would otherwise retry forever.

        Raises:
            InvalidMessage: The term is more than TERMS_AHEAD_MAX ahead.
        """
        if message.term < self.term:
            self._reply_to_stale(message)
            return False
        if message.term - self.term > TERMS_AHEAD_MAX:
            raise InvalidMessage(
                f"the peer's term {message.term} is too far ahead of the local term {self.term}"
            )
        match message:
            case PreVoteRequest() | PreVoteReply(granted=True):
                return True
            case VoteRequest(forced=False) if self._has_live_leader():
                return False
            case Append() | Heartbeat() | SnapshotOffer() | TimeoutNow():
                self._become_follower(message.term, message.sender)
            case _:
                self._become_follower(message.term, NO_MEMBER)
        return True

    def _reply_to_stale(self, message: Message) -> None:
        """Reply with the current term, so that a stale leader steps down and a stale candidate catches up."""
        me = self.config.member_id
        match message:
            case Append() | Heartbeat() | SnapshotOffer():
                reply = HeartbeatReply(me, message.sender, self.term, 0)
                self.messages_after_persist.append(reply)
            case PreVoteRequest():
                self.messages.append(PreVoteReply(me, message.sender, self.term, False))
            case VoteRequest():
                rejection = VoteReply(me, message.sender, self.term, False)
                self.messages_after_persist.append(rejection)
            case Removed():
                self._on_removed(message)
            case _:
                pass

    # Running an election as a candidate

    def _tick_election(self) -> None:
        """Campaign if the election timeout has expired. Otherwise repeat any unanswered vote requests."""
        timer, config = self.follower.timer, self.config
        priority_delay_ticks = 0
        if timer.elapsed_ticks + 1 >= timer.timeout_ticks:
            priority_delay_ticks = decide_priority_delay_ticks(
                config.member_id, self.membership, config.preferred_zones, config.election_ticks
            )
            if self.campaigns_last:
                priority_delay_ticks += last_resort_delay_ticks(config.election_ticks)
        if self._election is not None:
            self._election.age_ticks += 1
        is_time = not self._is_persisting_vote() and timer.tick(
            self.role, self.membership, priority_delay_ticks
        )
        if is_time and self.may_campaign:
            self._campaign()
        elif is_time and not self.is_removed:
            self._ask_if_removed()
        elif self.candidate is not None:
            self.candidate.ask_for_votes()

    def _campaign(self) -> None:
        """Start a pre-vote. A sole voter becomes a candidate directly."""
        me = self.config.member_id
        invariant(self.may_campaign, "only voters campaign")
        if self.membership.is_sole_voter(me):
            # It is a quorum by itself, and a learner may hold terms that it has forgotten in a restore.
            may_skip = self.has_restarted and bool(self.members)
            term_min = self.config.restart_term if may_skip else 0
            self._become_candidate(Role.CANDIDATE, term_min=term_min)
            return
        candidate = self._become_candidate(Role.PRE_CANDIDATE)
        candidate.count_vote(me, granted=True)
        candidate.ask_for_votes()

    def _campaign_soon(self) -> None:
        """Schedule an early campaign after the connection to the leader broke, staggered by preference."""
        order = decide_campaign_order(self.membership, self.config.preferred_zones, self.leader_id)
        self._set_leader(NO_MEMBER)
        if not self.may_campaign:
            return
        me = self.config.member_id
        # A member that is being removed is not in `order`. It campaigns last, because it should lead only if no
        # other member's log is recent enough to win.
        rank = order.index(me) if me in order else len(order)
        if self.campaigns_last:
            rank += len(order)
        if rank == 0:
            self._campaign()
        else:
            self.follower.timer.campaign_within(rank * STAGGER_TICKS)

    def _ask_if_removed(self) -> None:
        """Ask the other members whether this member was removed while it was offline.

        Called when this member has no leader and may not campaign. The question is sent as a pre-vote request that
        claims an empty log, so the pre-vote cannot succeed. If this member was removed, the leader responds with
        `Removed`.

        The last known leader is also cleared, so that this member can vote. It may be a voter in a newer membership
        that it has not received yet.
        """
        self._set_leader(NO_MEMBER)
        self.follower.timer.restart()
        me = self.config.member_id
        for voter in sorted(self.membership.voters - {me}):
            self.messages.append(PreVoteRequest(me, voter, self.term + 1, 0, 0))

    def _count_vote(self, member: MemberId, *, granted: bool) -> None:
        """Count a vote in the current term. The member's own vote is counted once it is durable."""
        election = self._election
        if election is None:
            return
        result = election.count_vote(member, granted=granted)
        # A candidate must not become leader until its own vote is durable, even if every other
        # voter has granted a vote.
        if result is VoteResult.WON and election.has_own_vote:
            self._become_leader(election)
        elif result is VoteResult.LOST and self.role is Role.CANDIDATE:
            self._become_follower(self.term, NO_MEMBER)

    def _on_pre_vote_reply(self, reply: PreVoteReply) -> None:
        """Count a granted pre-vote.

        A rejection is ignored, because the voter may still grant a pre-vote after its own election timeout.
        """
        candidate = self.candidate
        if candidate is None or self.role is not Role.PRE_CANDIDATE:
            return
        if not reply.granted or reply.term != self.term + 1:
            return
        candidate.has_only_restarted &= reply.has_restarted
        if candidate.count_vote(reply.sender, granted=True) is VoteResult.WON:
            # See "Elections after a restore" above.
            term_min = self.config.restart_term if candidate.has_only_restarted else 0
            self._become_candidate(Role.CANDIDATE, term_min=term_min).ask_for_votes()

    def _on_timeout_now(self, order: TimeoutNow) -> None:
        """Start an election for a leadership transfer, skipping the pre-vote, which the other members would reject."""
        if order.sender == self.leader_id and self.may_campaign:
            self._become_candidate(Role.CANDIDATE, forced=True).ask_for_votes()

    def _on_removed(self, notice: Removed) -> None:
        """Handle the leader's notice that this member was removed. The local log may not contain the removal.

        The notice may have an older term, because this member may have started new terms while it
        was partitioned.
        """
        leader_id = notice.sender if notice.term == self.term else NO_MEMBER
        self._become_follower(self.term, leader_id)
        self._removal_notified = True

    # Responding to vote requests

    def _on_pre_vote_request(self, request: PreVoteRequest) -> None:
        """Reply whether this member would vote for the sender."""
        if self._is_persisting_vote():
            return  # Dropping the request is safe, because the sender retries on every tick.
        me, sender = self.config.member_id, request.sender
        if sender == self.leader_id and request.term > self.term:
            # A leader never campaigns, so this one has stepped down, however recently its last message arrived.
            self._set_leader(NO_MEMBER)
        is_due = request.term > self.term and not self._has_live_leader()
        granted = is_due and self._is_up_to_date(request)
        term = request.term if granted else self.term
        self.messages.append(PreVoteReply(me, sender, term, granted, self.has_restarted))
        if self._knows_removal(sender):
            self.messages.append(Removed(me, sender, self.term))
        may_yield = self.role is Role.PRE_CANDIDATE and self._yields < YIELDS_MAX
        if granted and may_yield and self._is_preferred(sender):
            # Both members are pre-candidates, and the sender is the preferred leader. Stop campaigning, or both
            # could win their pre-votes and then split the real vote.
            self._yields += 1
            self._become_follower(self.term, NO_MEMBER)
            self.follower.timer.restart()
        elif is_due and not granted and self.role is Role.FOLLOWER and self.may_campaign:
            # Neither member has a leader, and this member's log is more up to date than the sender's. Campaign
            # early instead of waiting for the election timeout.
            self.follower.timer.campaign_within(STAGGER_TICKS)
        elif is_due and not granted and request.last_index > 0 and not self.may_campaign:
            # The sender needs this member's vote but cannot get it, because the sender's log is older. This member
            # does not campaign either, because its own configuration does not list it as a voter. Break the
            # deadlock by letting it campaign at the next timeout. Ignore requests with an empty log, which are only
            # probes from `_ask_if_removed`.
            self._set_leader(NO_MEMBER)
            self._blocks_election = True

    def _on_vote_request(self, request: VoteRequest) -> None:
        """Grant at most one vote per term, and only to a candidate whose log is up to date."""
        is_free = self.vote == NO_MEMBER and self.leader_id == NO_MEMBER
        granted = (is_free or self.vote == request.sender) and self._is_up_to_date(request)
        if granted:
            self.vote = request.sender
            self._become_follower(self.term, self.leader_id)
            self.follower.timer.restart()
        reply = VoteReply(self.config.member_id, request.sender, self.term, granted)
        self.messages_after_persist.append(reply)

    def _is_up_to_date(self, request: PreVoteRequest | VoteRequest) -> bool:
        """Return whether the sender's log is at least as up to date as the local log, including any lost entries."""
        last_index, last_term = request.last_index, request.last_term
        is_up_to_date = self.log.is_up_to_date(last_index, last_term)
        return is_up_to_date and (last_term, last_index) >= self.lost_tail

    def _knows_removal(self, sender: MemberId) -> bool:
        """Return whether this member is the leader and knows that the removal of `sender` is committed.

        Member IDs are never reused, so it is safe to notify the sender at any time.
        """
        is_known = sender >= self.membership.next_id or sender in self.membership.member_ids
        return self.leader is not None and not (is_known or self.leader.change_open)

    def _is_preferred(self, rival: MemberId) -> bool:
        order = decide_campaign_order(self.membership, self.config.preferred_zones, NO_MEMBER)
        me = self.config.member_id
        return me in order and rival in order and order.index(rival) < order.index(me)
