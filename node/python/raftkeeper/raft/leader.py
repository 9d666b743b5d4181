"""What a member decides while it leads: what is committed, whether it still leads, how a change ends.

A `Leader` exists from the election to the end of the leadership, so nothing of one term can leak into the next.

Why an entry that a majority holds is not always committed (Raft, section 5.4.2 and figure 8): an entry of an
earlier term can be on a majority of disks and still be replaced, by a member whose last entry is of a later term
and which therefore wins an election. That cannot happen to an entry of the leader's *own* term: the majority that
has it refuses its votes to every member that lacks it. So a leader counts only copies of entries of its own term.
With the first of them everything before it is committed too. That is why each leadership begins with an empty entry.

    own term 4:   index  1  2  3  4          entry 3 is on a majority, but only when entry 4 is too
                  term   1  2  2  4          are both of them committed
"""

from raftkeeper.raft.election_timer import BACKOFF_FACTOR_MAX
from raftkeeper.raft.membership_change import (
    Change,
    ChangeRefusal,
    ChangeRefused,
    decide_change,
    leave_joint,
)
from raftkeeper.raft.messages import (
    NOOP,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    Index,
    TimeoutNow,
)
from raftkeeper.raft.quorum import decide_commit_index, has_quorum
from raftkeeper.raft.reads import LeaderReads
from raftkeeper.raft.replication import Replication
from raftkeeper.raft.state import RaftState
from raftkeeper.raft.transfer import Transfer


class Leader(Replication):
    """One leadership."""

    def __init__(self, state: RaftState, campaign_ticks: int) -> None:
        super().__init__(state)
        self.reads = LeaderReads(state)
        self.transfer = Transfer(state, self.followers, self.latency)
        self.change_open = True
        """A change of the membership is under way: when the leader looked last, it was joint or not committed."""
        self.step_down_due = False
        """This member is no voter any more, and that is committed."""
        self._heartbeat_ticks = 0
        # The first heartbeat responses may take as long as the votes did.
        self._quorum_ticks = -min(campaign_ticks, BACKOFF_FACTOR_MAX * state.config.election_ticks)
        self.noop_index = state.append(NOOP, b"")
        """The first entry of the term. Until it is committed, the leader does not know which entries are."""

    @property
    def has_committed_in_term(self) -> bool:
        """Whether this leader knows which entries are committed."""
        return self._state.commit_index >= self.noop_index

    def tick(self) -> bool:
        """Sends heartbeats, and checks from time to time whether a quorum still follows.

        False when it does not. Then another member may lead already, and this one must step down. It does not ask
        another to campaign, because the message would not arrive: measured, TCP sends nothing new 230 ms after
        the last acknowledgement, and that is before this check can fail.
        """
        state, config = self._state, self._state.config
        self.transfer.tick()
        if not self.followers:
            return True
        self.latency.tick()
        catch_up_ticks = self.latency.catch_up_ticks
        for progress in self.followers.values():
            progress.tick(state.log.last_index, catch_up_ticks)
        self._heartbeat_ticks += 1
        if self._heartbeat_ticks >= config.heartbeat_ticks:
            self._heartbeat_ticks = 0
            self._send_heartbeats()
            # What was asked and not answered since the last time is asked again.
            for progress in self.followers.values():
                progress.allow_resend()
            self.appends_due = True
        self._quorum_ticks += 1
        if self._quorum_ticks < state.election_ticks:
            return True
        self._quorum_ticks = 0
        active = [
            member
            for member, progress in self.followers.items()
            if progress.ticks_silent <= state.election_ticks
        ]
        return has_quorum(state.membership, [*active, config.member_id])

    def begin_reads(self) -> None:
        """Begins a round of confirmation for the reads that wait."""
        self.sequence += 1
        self.reads.begin_round(self.sequence)
        if self.reads.rounds:
            self._send_heartbeats()

    def on_append_reply(self, reply: AppendReply) -> bool:
        """A follower says what it has on disk, or where the logs part. Returns whether anything may follow from it.

        Often nothing does: the entry was committed before, or is not yet.
        """
        is_awaited = bool(self.reads.rounds or self.transfer.to)
        if self.reads.rounds:
            self.reads.confirm(reply.sender, reply.sequence)
        progress = self.followers.get(reply.sender)
        if progress is None:
            return is_awaited
        progress.ticks_silent = 0
        if not reply.accepted:
            self.on_refused(progress, reply)
        elif self.on_accepted(progress, reply):
            if reply.match_index > self._state.commit_index:
                self.advance_commit()
            if self.transfer.to:
                self.transfer.send_timeout_now()
        return is_awaited or self.appends_due

    def on_heartbeat_reply(self, reply: HeartbeatReply) -> None:
        """A follower has answered, so it still follows."""
        progress = self.followers.get(reply.sender)
        if progress is not None:
            progress.ticks_silent = 0
        self.reads.confirm(reply.sender, reply.sequence)

    def advance_commit(self) -> None:
        """Commits what a quorum holds, from the first entry of the own term on."""
        state = self._state
        self.match[state.config.member_id] = state.persisted_index
        index = decide_commit_index(state.memberships.current, self.match)
        if index <= state.commit_index or index < self.noop_index:
            return
        state.commit(index)
        if self.followers:
            self.appends_due = True
        if self.change_open:
            self._advance_change()

    def propose_change(self, change: Change, config_index: Index) -> Index:
        """Puts the first entry of a change into the log; it counts at once."""
        state = self._state
        if config_index != state.config_index:
            raise ChangeRefused(ChangeRefusal.STALE)
        # Thesis 4.1 and its correction of 2015: not before an entry of the own term is committed.
        if self.change_open or self.transfer.to or not self.has_committed_in_term:
            raise ChangeRefused(ChangeRefusal.BUSY)
        membership = decide_change(state.membership, change)
        for member in membership.voters - state.membership.voters:
            progress = self.followers.get(member)
            if progress is None or not progress.is_caught_up(self.latency.catch_up_ticks):
                raise ChangeRefused(ChangeRefusal.NOT_CAUGHT_UP, member)
        index = state.append_membership(membership)
        self.change_open = True
        self.update_followers()
        return index

    def _advance_change(self) -> None:
        """The newest membership may be committed now. If it is joint it is left; if it is final and this
        leader is no voter of it, the leader steps down.
        """
        if self._state.commit_index >= self._state.config_index:
            if self._state.membership.is_joint:
                self.leave_joint_membership()
                return
            self.change_open = False
            self.drop_removed_followers()
            me = self._state.config.member_id
            # Reads may have waited for a member that is gone now.
            self.reads.confirm(me, 0)
            self.step_down_due = not self._state.membership.may_vote(me)

    def leave_joint_membership(self) -> None:
        """The second entry of a change of voters: from now on the old voters do not count."""
        self._state.append_membership(leave_joint(self._state.membership))
        self.change_open = True
        self.update_followers()

    def resign(self) -> None:
        """A removed leader tells all members what is committed, and the voter with the longest log to campaign
        at once, so that no election timeout has to pass. There is such a voter: a quorum has committed the removal.
        """
        self.send_appends()
        state = self._state
        _, successor = max((self.match.get(voter, 0), -voter) for voter in state.membership.voters)
        state.messages.append(TimeoutNow(state.config.member_id, -successor, state.term))

    def _send_heartbeats(self) -> None:
        """Sends one heartbeat to each follower."""
        state, me = self._state, self._state.config.member_id
        for member, progress in self.followers.items():
            # Not ahead of what the follower is known to have: beyond that its log may be another.
            commit = min(state.commit_index, progress.match_index)
            state.messages.append(Heartbeat(me, member, state.term, commit, self.sequence))
            progress.sent_commit = max(progress.sent_commit, commit)
