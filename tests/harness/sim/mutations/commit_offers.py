"""Injected bugs in commit offers. Each violates one of the safety conditions.

See docs/design/consensus.md#commit-offers.
"""

from typing import Any

from harness.sim.mutations.core import Replace, mutation
from raftkeeper.raft import MemberId, RaftCore
from raftkeeper.raft.follower import Follower
from raftkeeper.raft.leader import Leader
from raftkeeper.raft.progress import Progress
from raftkeeper.raft.quorum import has_quorum
from raftkeeper.raft.reads import LeaderReads


@mutation("a leader offers entries that are not durable on its own disk")
def offer_before_the_leaders_fsync(replace: Replace) -> None:
    def premature(self: Leader, member: MemberId, progress: Progress) -> None:
        state = self._state
        persisted_index, state.persisted_index = state.persisted_index, state.last_index
        offer_commit(self, member, progress)
        state.persisted_index = persisted_index

    offer_commit = Leader._offer_commit
    replace(Leader, "_offer_commit", premature)


@mutation("learners, and the followers of five voters, are offered uncommitted entries")
def offer_without_a_quorum(replace: Replace) -> None:
    def include_all(self: Leader) -> None:
        advance_change(self)
        if not self.change_open:
            self.partners = frozenset(self.followers)

    advance_change = Leader._advance_change
    replace(Leader, "_advance_change", include_all)


@mutation("a leader offers uncommitted entries in a joint membership, ignoring the outgoing voters")
def offer_during_a_membership_change(replace: Replace) -> None:
    def offer(self: Leader, member: MemberId, progress: Progress) -> None:
        partners, membership = self.partners, self._state.membership
        if membership.is_joint and 2 * len(
            membership.voters & {self._state.leader_id, member}
        ) > len(membership.voters):
            self.partners = frozenset({member})
        offer_commit(self, member, progress)
        self.partners = partners

    offer_commit = Leader._offer_commit
    replace(Leader, "_offer_commit", offer)


@mutation("a new leader offers entries before committing one in its own term")
def offer_before_the_first_commit(replace: Replace) -> None:
    def offer(self: Leader, member: MemberId, progress: Progress) -> None:
        partners, state = self.partners, self._state
        if not self.has_committed_in_term and has_quorum(
            state.membership, (state.leader_id, member)
        ):
            self.partners = frozenset({member})
        offer_commit(self, member, progress)
        self.partners = partners

    offer_commit = Leader._offer_commit
    replace(Leader, "_offer_commit", offer)


@mutation("a follower keeps a commit offer when it enters a later term")
def offer_kept_in_a_later_term(replace: Replace) -> None:
    def keep(self: RaftCore, *arguments: Any) -> None:
        offered_index = self.follower.offered_index
        enter_term(self, *arguments)
        self.follower.offered_index = offered_index

    enter_term = RaftCore._enter_term
    replace(RaftCore, "_enter_term", keep)


@mutation("a follower applies a commit offer to a log that may differ from the leader's")
def offer_applied_to_another_log(replace: Replace) -> None:
    def commit(self: Follower) -> bool:
        self._state.commit(min(self.offered_index, self._state.persisted_index))
        return True

    replace(Follower, "commit_offered", commit)


@mutation("a follower commits offered entries that are not durable on its own disk")
def offer_accepted_before_the_fsync(replace: Replace) -> None:
    def commit(self: Follower) -> bool:
        state = self._state
        if state.log.last_term == state.term:
            state.commit(min(self.offered_index, state.last_index))
        return True

    replace(Follower, "commit_offered", commit)


def _ignore_offers_in_reads(replace: Replace) -> None:
    begin_round = LeaderReads.begin_round
    replace(LeaderReads, "begin_round", lambda self, sequence, _: begin_round(self, sequence, 0))


@mutation("the read index does not cover entries that followers may have committed")
def read_ignores_offers(replace: Replace) -> None:
    _ignore_offers_in_reads(replace)


@mutation("`sync` does not wait for entries that followers may have committed", level="node")
def sync_ignores_offers(replace: Replace) -> None:
    _ignore_offers_in_reads(replace)


@mutation("a read is granted at an offered index that may never be committed")
def read_granted_before_its_commit(replace: Replace) -> None:
    def premature(self: LeaderReads, member: MemberId, sequence: int) -> None:
        confirm(self, member, sequence)
        while self.uncommitted:
            index, read = self.uncommitted.popleft()
            self._grant(read, index)

    confirm = LeaderReads.confirm
    replace(LeaderReads, "confirm", premature)
