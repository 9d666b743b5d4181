"""Elections: when this member's term and role change, and whom it votes for.

    FOLLOWER ──hears no leader──► PRE_CANDIDATE ──would be elected──► CANDIDATE ──is elected──► LEADER
        ▲                               │                                 │                       │
        └── hears a leader, or a newer term; has lost the election, or its quorum ────────────────┘

A member votes by three rules. The first two make sure that a term has one leader at most, and that this leader has
every committed entry. The third one protects a leader that works.

1.  A member has one vote in each term. It sends the vote only when the vote is durable.
2.  It votes only for a member whose log holds everything that its own log holds.
3.  It does not vote while it hears a leader, unless that leader itself asked for the election.

candidate.py explains why an election begins with a pre-vote.

A vote can take longer than the election timeout to reach a slow disk or to cross a slow link. A new term would only
restart that work. So a member that is persisting its vote neither times out nor responds to pre-votes, and a candidate
that has timed out still counts late votes until its next pre-vote succeeds.

A member whose disk has lost the end of its log
-----------------------------------------------
The problem: Raft assumes that a disk keeps what was durable once. Some disks do not: a block rots, or somebody puts an
older copy of a folder back. Suppose three members. Entry 9 is committed, because members 1 and 2 have it. Then member
2 loses it:

    member 1 (leader)   1 … 8 9         committed: 9
    member 2            1 … 8           had acknowledged 9
    member 3            1 … 8           never got 9

The first simple way: member 2 votes by the log that is left. Then 2 and 3 can elect member 3, and entry 9 is gone.

The second simple way: member 2 does not vote at all. No entry is lost, but as soon as member 1 is away, nobody can be
elected. Nor can anybody be elected where two of three members have each lost a little, although one of them may still
have everything that was committed.

So member 2 votes as if it had lost nothing. Storage remembers where its log had ended (`lost_end`). Three rules follow:

1.  It votes only for a log that reaches as far as its own did (`_has_enough`): for member 1, and not for member 3.
2.  It does not campaign before its own log reaches as far again (`may_campaign`).
3.  It leaves the term in which it had acknowledged the lost entries (`RaftState`). The leader of that term believes
    that member 2 has them, and would never send them again. The leader of a newer term asks everybody anew.

Source: "Protocol-Aware Recovery for Consensus-Based Storage" (Alagappan and others, FAST 2018).
`tests/scenarios/scenarios/lost_end.txt` shows it. `storage/hard_state.py` explains how the loss is noticed.
"""

from raftkeeper.raft.candidate import Candidate
from raftkeeper.raft.election_timer import (
    STAGGER_TICKS,
    decide_campaign_order,
    decide_priority_delay_ticks,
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

TERMS_AHEAD_MAX = 1 << 28
"""A message whose term is further ahead than this is refused. Terms are 64 bits, and behind the last one nobody could
be elected any more; one false message must not get there. No correct member is so far ahead, even of a new one: it
would take an election every second for eight years, or 268 forced recoveries, which skip a million terms each.
"""

YIELDS_MAX = 3
"""How often per term a pre-candidate yields to a preferred rival. The rival may be unable to receive responses."""


class Elections(RaftState):
    """A member with its role. `candidate` and `leader` are there as long as it is one."""

    __slots__ = (
        "_blocks_election",
        "_election",
        "_is_told_removed",
        "_yields",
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
        """This member's undecided election in the current term. It stays open during the next pre-vote."""
        self._yields = 0
        self._blocks_election = False
        """Since it last knew a leader, this member has rejected a pre-candidate that counts it as a voter."""
        self.leader: Leader | None = None
        self.reset_election_timeout = False
        """The next Ready asks for a new random timeout."""
        self._is_told_removed = False
        """A leader has said that this is no member any more. Not kept: after a restart it asks again."""

    # -- what can be asked

    @property
    def may_campaign(self) -> bool:
        """Whether this is a voter of the committed membership or of a later one, or blocks an election.

        The newest alone would not do (thesis 4.2.2). Suppose that a change removes the leader, and that only
        this leader has the last entry of the change. For the others the joint membership still counts, so they
        need its vote; but it refuses, because their logs are shorter. Then it must lead once more. Its own vote
        counts only if it is a voter of the newest membership.

        A learner can block an election in the same way: a voter still has an uncommitted promotion that a later
        leader overwrote in the learner's log. The learner then leads until it has committed one entry, and resigns.
        """
        is_voter = self.memberships.is_voter_since(self.commit_index, self.config.member_id)
        is_needed = is_voter or (self._blocks_election and not self.is_removed)
        return is_needed and not self._is_told_removed and not self.has_lost_entries

    @property
    def is_removed(self) -> bool:
        """Whether this member knows that its removal is committed. False for a new member whose log does not
        reach the entry that added it: in that log nobody has its id yet.
        """
        me, membership = self.config.member_id, self.membership
        is_out = me < membership.next_id and me not in membership.everyone
        return self._is_told_removed or (is_out and self.commit_index >= self.config_index)

    def _has_live_leader(self) -> bool:
        """Whether a leader was heard within the shortest election timeout, or this member leads."""
        was_heard = self.follower.timer.elapsed_ticks < self.config.election_ticks
        return self.leader is not None or (self.leader_id != NO_MEMBER and was_heard)

    def _is_persisting_vote(self) -> bool:
        """Whether an undecided election is waiting for this member's disk."""
        return self.leader_id == NO_MEMBER and self.vote != NO_MEMBER and not self.is_vote_durable

    # -- how the role changes: each of these leaves a core that `check_core` accepts

    def _enter_term(self, term: Term, vote: MemberId) -> None:
        self.term, self.vote = term, vote
        self._yields = 0
        self.backoff.on_new_term()

    def _become_follower(self, term: Term, leader_id: MemberId) -> None:
        """Follows `leader_id`, or nobody yet. In a newer term this member has not voted."""
        if term > self.term:
            self._enter_term(term, NO_MEMBER)
        if self.leader is not None:
            self.leader.reads.fail()
            self.leader = None
            self.allow_proposals(allowed=False)
            self.follower.timer.hear_leader()
        self.candidate = self._election = None
        self.role = Role.FOLLOWER
        if leader_id not in {NO_MEMBER, self.leader_id}:
            # Each new leader means a new timeout. If only campaigns brought new ones, a member with a long timeout
            # would keep it, because others campaign first. In the end all timeouts would be long.
            self.reset_election_timeout = True
        self._set_leader(leader_id)

    def _become_candidate(self, role: Role, *, forced: bool = False) -> Candidate:
        """A pre-candidate stays in its term. A candidate begins a new one and votes for itself; its vote counts
        once it is durable.
        """
        self.candidate = candidate = Candidate(self, forced=forced)
        if role is Role.CANDIDATE:
            self._enter_term(self.term + 1, self.config.member_id)
            self._election = candidate
        self.role = role
        self._set_leader(NO_MEMBER)
        self.follower.timer.begin_campaign()
        self.reset_election_timeout = True
        return candidate

    def _become_leader(self, election: Candidate) -> None:
        """Leads the term in which it was elected. Its first entry also commits the entries of earlier terms."""
        self.candidate = self._election = None
        self.role = Role.LEADER
        self._set_leader(self.config.member_id)
        self.leader = Leader(self, election.age_ticks)
        self.allow_proposals(allowed=True)

    def _set_leader(self, leader_id: MemberId) -> None:
        """Reads that wait for an answer of the former leader fail."""
        if self.leader_id != leader_id:
            self.leader_id = leader_id
            self._blocks_election &= leader_id == NO_MEMBER
            self.follower.reads.fail()

    def _hear_leader(self, leader_id: MemberId) -> None:
        """A message of the leader of this term has come. If this member campaigns in the term, it has lost."""
        if self.leader_id != leader_id or self.leader is not None:
            invariant(
                self.leader is None and self.leader_id == NO_MEMBER,
                f"term {self.term} has one leader: {self.leader_id} or {leader_id}",
            )
            self._become_follower(self.term, leader_id)
        self.follower.timer.hear_leader()

    # -- terms of messages

    def _accepts_term(self, message: Message) -> bool:
        """Whether a message of another term counts. Raises InvalidMessage.

        A newer term is taken over at once, with two exceptions: a pre-vote changes no term, and a member that hears
        its leader ignores a request for votes. A message of an older term is answered only where the sender would
        otherwise repeat it for ever.
        """
        if message.term < self.term:
            self._answer_older(message)
            return False
        if message.term - self.term > TERMS_AHEAD_MAX:
            raise InvalidMessage(
                f"says that the term is {message.term}, and it is {self.term} here"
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

    def _answer_older(self, message: Message) -> None:
        """Tells the sender the newer term: a former leader steps down then, and a candidate takes the term over."""
        me = self.config.member_id
        match message:
            case Append() | Heartbeat() | SnapshotOffer():
                reply = HeartbeatReply(me, message.sender, self.term, 0)
                self.messages_after_persist.append(reply)
            case PreVoteRequest():
                self.messages.append(PreVoteReply(me, message.sender, self.term, False))
            case VoteRequest():
                refusal = VoteReply(me, message.sender, self.term, False)
                self.messages_after_persist.append(refusal)
            case Removed():
                self._on_removed(message)
            case _:
                pass

    # -- campaigns of this member

    def _tick_without_leading(self) -> None:
        """Campaigns when no leader was heard for long enough, or goes on asking for votes."""
        timer, config = self.follower.timer, self.config
        priority_delay_ticks = 0
        if timer.elapsed_ticks + 1 >= timer.timeout_ticks:
            priority_delay_ticks = decide_priority_delay_ticks(
                config.member_id, self.membership, config.preferred_zones, config.election_ticks
            )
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
        """Begins with a pre-vote. A sole voter asks nobody."""
        me = self.config.member_id
        invariant(self.may_campaign, "only voters campaign")
        if self.membership.is_sole_voter(me):
            self._become_candidate(Role.CANDIDATE)
            return
        candidate = self._become_candidate(Role.PRE_CANDIDATE)
        candidate.count_vote(me, granted=True)
        candidate.ask_for_votes()

    def _campaign_soon(self) -> None:
        """The connection to the leader broke: campaigns soon, the most preferred member first."""
        order = decide_campaign_order(self.membership, self.config.preferred_zones, self.leader_id)
        self._set_leader(NO_MEMBER)
        if not self.may_campaign:
            return
        me = self.config.member_id
        # A member that is being removed campaigns last. The others need it only if its log is longer.
        rank = order.index(me) if me in order else len(order)
        if rank == 0:
            self._campaign()
        else:
            self.follower.timer.campaign_within(rank * STAGGER_TICKS)

    def _ask_if_removed(self) -> None:
        """A member that may not campaign has heard no leader. Perhaps it was removed while it was away.

        A leader tells it so in answer to a pre-vote request. The member does not want to be elected, so its request
        names an empty log, for which nobody votes. It also forgets its former leader: there may be a newer
        membership, which it has not read yet, and in which others need its vote.
        """
        self._set_leader(NO_MEMBER)
        self.follower.timer.restart()
        me = self.config.member_id
        for voter in sorted(self.membership.voters - {me}):
            self.messages.append(PreVoteRequest(me, voter, self.term + 1, 0, 0))

    def _count_vote(self, member: MemberId, *, granted: bool) -> None:
        """A vote of this term, for or against. The member's own vote comes here when it is durable."""
        election = self._election
        if election is None:
            return
        result = election.count_vote(member, granted=granted)
        # Without its own durable vote it must not lead, even if all others have voted for it.
        if result is VoteResult.WON and election.has_own_vote:
            self._become_leader(election)
        elif result is VoteResult.LOST and self.role is Role.CANDIDATE:
            self._become_follower(self.term, NO_MEMBER)

    def _on_pre_vote_reply(self, reply: PreVoteReply) -> None:
        """Counts only a yes. A member that says no now may say yes when the leader has been silent for longer."""
        candidate = self.candidate
        if candidate is None or self.role is not Role.PRE_CANDIDATE:
            return
        is_yes = reply.granted and reply.term == self.term + 1
        if is_yes and candidate.count_vote(reply.sender, granted=True) is VoteResult.WON:
            self._become_candidate(Role.CANDIDATE).ask_for_votes()

    def _on_timeout_now(self, order: TimeoutNow) -> None:
        """The leader hands its leadership to this member. There is no pre-vote: the others hear the leader still, and
        would say no.
        """
        if order.sender == self.leader_id and self.may_campaign:
            self._become_candidate(Role.CANDIDATE, forced=True).ask_for_votes()

    def _on_removed(self, notice: Removed) -> None:
        """A leader says that this member was removed. Its own log may not say so.

        The leader's term may be older than the term here. While this member was away, it may have begun terms of
        which the others never heard.
        """
        leader_id = notice.sender if notice.term == self.term else NO_MEMBER
        self._become_follower(self.term, leader_id)
        self._is_told_removed = True

    # -- votes for others

    def _on_pre_vote_request(self, request: PreVoteRequest) -> None:
        """Says whether this member would vote for the sender."""
        if self._is_persisting_vote():
            return  # the sender repeats its request with every tick
        me, sender = self.config.member_id, request.sender
        is_due = request.term > self.term and not self._has_live_leader()
        granted = is_due and self._has_enough(request)
        term = request.term if granted else self.term
        self.messages.append(PreVoteReply(me, sender, term, granted))
        if self._knows_removal(sender):
            self.messages.append(Removed(me, sender, self.term))
        may_yield = self.role is Role.PRE_CANDIDATE and self._yields < YIELDS_MAX
        if granted and may_yield and self._is_preferred(sender):
            # Both members would win their pre-votes, and then each would get a part of the votes.
            self._yields += 1
            self._become_follower(self.term, NO_MEMBER)
            self.follower.timer.restart()
        elif is_due and not granted and self.role is Role.FOLLOWER and self.may_campaign:
            # Both members miss the leader. The sender lacks entries and cannot be elected, so this one campaigns soon.
            self.follower.timer.campaign_within(STAGGER_TICKS)
        elif is_due and not granted and request.last_index > 0 and not self.may_campaign:
            # An empty log only asks whether its sender was removed. This member campaigns at its next timeout.
            self._set_leader(NO_MEMBER)
            self._blocks_election = True

    def _on_vote_request(self, request: VoteRequest) -> None:
        """Votes once in a term, and only for a log that holds everything that the log here holds."""
        is_free = self.vote == NO_MEMBER and self.leader_id == NO_MEMBER
        granted = (is_free or self.vote == request.sender) and self._has_enough(request)
        if granted:
            self.vote = request.sender
            self._become_follower(self.term, self.leader_id)
            self.follower.timer.restart()
        reply = VoteReply(self.config.member_id, request.sender, self.term, granted)
        self.messages_after_persist.append(reply)

    def _has_enough(self, request: PreVoteRequest | VoteRequest) -> bool:
        """Whether the sender's log holds everything that the log here holds, or held before its disk lost the end."""
        last_index, last_term = request.last_index, request.last_term
        is_up_to_date = self.log.is_up_to_date(last_index, last_term)
        return is_up_to_date and (last_term, last_index) >= self.lost_end

    def _knows_removal(self, sender: MemberId) -> bool:
        """On the leader: whether the removal of `sender` is committed. `sender` may not have the entry that says so.
        Its id is never given to another member, so it can be told at any time.
        """
        is_known = sender >= self.membership.next_id or sender in self.membership.everyone
        return self.leader is not None and not (is_known or self.leader.change_open)

    def _is_preferred(self, rival: MemberId) -> bool:
        order = decide_campaign_order(self.membership, self.config.preferred_zones, NO_MEMBER)
        me = self.config.member_id
        return me in order and rival in order and order.index(rival) < order.index(me)
