"""The leader role: advances the commit index, checks the quorum and completes membership changes.

A `Leader` exists for one term only, so no state leaks into the next.

An entry on a majority is not necessarily committed (Raft, section 5.4.2 and figure 8). If it is
from an earlier term, a member whose last entry has a later term can still win an election and
overwrite it. That cannot happen to an entry from the leader's *own* term, because the majority that
has it votes against any member that lacks it. So a leader counts replicas only for entries from its
own term, and committing one commits everything before it. This is why each term starts with an
empty entry.

    leader in term 4:   index  1  2  3  4          entry 3 is on a majority, but is committed
                        term   1  2  2  4          only once entry 4 is too
"""

from collections.abc import Iterable

from raftkeeper.raft.election_timer import WAIT_TIMEOUTS_MAX
from raftkeeper.raft.membership_change import (
    Change,
    ChangeRejected,
    ChangeRejection,
    decide_change,
    leave_joint,
)
from raftkeeper.raft.messages import (
    NOOP,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    Index,
    MemberId,
    TimeoutNow,
)
from raftkeeper.raft.quorum import decide_commit_index, has_quorum
from raftkeeper.raft.reads import LeaderReads
from raftkeeper.raft.replication import Replication
from raftkeeper.raft.state import RaftState
from raftkeeper.raft.transfer import Transfer


class Leader(Replication):
    """The leader role for one term: replication, commits, quorum checks, reads and membership changes."""

    def __init__(self, state: RaftState, campaign_ticks: int) -> None:
        super().__init__(state)
        self.reads = LeaderReads(state)
        self.transfer = Transfer(state, self.followers, self.latency)
        self.change_open = True
        """Whether a membership change is in progress, meaning that the membership is joint or not yet committed."""
        self.step_down_due = False
        """Whether this leader must step down because it is not a voter in the newly committed membership."""
        self._heartbeat_ticks = 0
        # On a slow network, the first heartbeat replies take as long to arrive as the votes did. Delay the first
        # quorum check by the duration of the election, so that the new leader does not step down before they
        # arrive.
        self._quorum_ticks = -min(campaign_ticks, WAIT_TIMEOUTS_MAX * state.config.election_ticks)
        self.noop_index = state.append(NOOP, b"")
        """The index of the term's first entry. Until it commits, the leader's commit index may be stale."""

    @property
    def has_committed_in_term(self) -> bool:
        """Whether an entry from this term is committed, so that the commit index is up to date."""
        return self._state.commit_index >= self.noop_index

    def tick(self) -> bool:
        """Send heartbeats and periodically check the quorum. Return False if the leader must step down.

        A leader that loses its quorum does not send TimeoutNow to a successor, because the message would not
        arrive. In measurements, TCP stopped sending new data 230 ms after the last acknowledgement, which is before
        the quorum check fails.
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
            if self.reads.waiting and self.has_committed_in_term:
                self._begin_round()  # saves a separate round of heartbeats
            self._send_heartbeats(self.followers)
            # Any message may be lost, so allow unanswered appends to be resent once per heartbeat interval.
            for progress in self.followers.values():
                progress.allow_resend()
            self.appends_due = True
        self._quorum_ticks += 1
        if self._quorum_ticks < config.election_ticks:
            return True
        self._quorum_ticks = 0
        active = [
            member
            for member, progress in self.followers.items()
            if progress.ticks_silent <= config.election_ticks
        ]
        return has_quorum(state.membership, [*active, config.member_id])

    def begin_reads(self) -> None:
        """Start a round of heartbeats that confirms leadership for the waiting linearizable reads.

        Only voters get these heartbeats, because no other reply counts. Every member's lease needs such rounds, so
        including the learners would make the number of messages grow with the square of their number.
        """
        self._begin_round()
        if self.reads.rounds:
            self._send_heartbeats(filter(self._state.membership.may_vote, self.followers))

    def on_append_reply(self, reply: AppendReply) -> bool:
        """Process a follower's acknowledgement or rejection. Return whether it may have produced work for a Ready."""
        is_awaited = bool(self.reads.rounds or self.transfer.to)
        if self.reads.rounds:
            self.reads.confirm(reply.sender, reply.sequence)
        progress = self.followers.get(reply.sender)
        if progress is None:
            return is_awaited
        progress.ticks_silent = 0
        if not reply.accepted:
            self.on_rejected(progress, reply)
        elif self.on_accepted(progress, reply):
            if reply.match_index > self._state.commit_index:
                self.advance_commit()
            if self.transfer.to:
                self.transfer.send_timeout_now()
        return is_awaited or self.appends_due

    def on_heartbeat_reply(self, reply: HeartbeatReply) -> None:
        """Mark the follower as active and count its reply toward pending reads."""
        progress = self.followers.get(reply.sender)
        if progress is not None:
            progress.ticks_silent = 0
        self.reads.confirm(reply.sender, reply.sequence)

    def advance_commit(self) -> None:
        """Commit the highest entry from this term that is durable on a quorum."""
        state = self._state
        self.match[state.config.member_id] = state.persisted_index
        index = decide_commit_index(state.memberships.current, self.match)
        if index <= state.commit_index or index < self.noop_index:
            return
        state.commit(index)
        if self.followers:
            self.appends_due = True
        if self.reads.uncommitted:
            self.reads.grant_committed()
        if self.change_open:
            self._advance_change()

    def propose_change(self, change: Change, config_index: Index) -> Index:
        """Append the first entry of a membership change and return its index. It takes effect immediately."""
        state = self._state
        if config_index != state.config_index:
            raise ChangeRejected(ChangeRejection.STALE)
        # A leader must commit an entry in its own term before changing the membership (Raft thesis,
        # section 4.1, with the 2015 correction).
        if self.change_open or self.transfer.to or not self.has_committed_in_term:
            raise ChangeRejected(ChangeRejection.BUSY)
        membership = decide_change(state.membership, change)
        for member in membership.voters - state.membership.voters:
            progress = self.followers.get(member)
            if progress is None or not progress.is_caught_up(self.latency.catch_up_ticks):
                raise ChangeRejected(ChangeRejection.NOT_CAUGHT_UP, member)
        index = state.append_membership(membership)
        self.change_open = True
        self.update_followers()
        return index

    def _advance_change(self) -> None:
        """Continue the membership change if its latest entry is committed.

        A joint membership is followed by the final one. A leader that is not a voter in the final
        membership steps down.
        """
        if self._state.commit_index >= self._state.config_index:
            if self._state.membership.is_joint:
                self.leave_joint_membership()
                return
            self.change_open = False
            self.drop_removed_followers()
            me, membership = self._state.config.member_id, self._state.membership
            self.partners = frozenset(
                member for member in self.followers if has_quorum(membership, (me, member))
            )
            # Re-check pending reads, which may have been waiting for a member that is now removed.
            self.reads.confirm(me, 0)
            self.step_down_due = not membership.may_vote(me)

    def leave_joint_membership(self) -> None:
        """Append the final membership of a joint change, in which the outgoing voters no longer count."""
        self._state.append_membership(leave_joint(self._state.membership))
        self.change_open = True
        self.update_followers()

    def resign(self) -> None:
        """Send the commit index to all followers, and tell the voter with the longest log to campaign.

        This is called after the leader's own removal, so that the other members need not wait for an election
        timeout. The chosen voter is up to date, because a quorum has committed the removal.
        """
        self.send_appends()
        state = self._state
        _, successor = max((self.match.get(voter, 0), -voter) for voter in state.membership.voters)
        state.messages.append(TimeoutNow(state.config.member_id, -successor, state.term))

    def _begin_round(self) -> None:
        self.sequence += 1
        self.reads.begin_round(self.sequence, self.offered_index)

    def _send_heartbeats(self, members: Iterable[MemberId]) -> None:
        state, me = self._state, self._state.config.member_id
        for member in members:
            progress = self.followers[member]
            # Do not send a commit index beyond the follower's match index, because the two logs may
            # differ after that index.
            commit = min(state.commit_index, progress.match_index)
            state.messages.append(Heartbeat(me, member, state.term, commit, self.sequence))
            progress.sent_commit = max(progress.sent_commit, commit)
