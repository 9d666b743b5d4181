"""Checks election safety (Raft, figure 3): each term has at most one leader, and each member one vote."""

from typing import TYPE_CHECKING, Any

from harness.sim.checkers.base import Checker
from raftkeeper.raft import PreVoteRequest, RaftCore, VoteReply

if TYPE_CHECKING:
    from harness.sim.machine import Machine


class ElectionSafety(Checker):
    """Checks that each term has at most one leader.

    A member that restarts and leads the same term again counts as a second leader, because it may have lost part of
    its log in the restart.
    """

    def __init__(self) -> None:
        self._leaders: dict[int, tuple[int, int]] = {}
        self._counted_as_voters: set[int] = set()
        self._votes: dict[int, dict[int, int]] = {}
        """The candidate that each member voted for, keyed by member ID and then by term."""

    def rollback(self, machine: Machine) -> None:
        self._votes.pop(machine.member, None)

    def sent(self, machine: Machine, message: Any) -> None:
        if isinstance(message, PreVoteRequest) and message.last_index > 0:
            self._counted_as_voters.add(message.to)
        elif isinstance(message, VoteReply) and message.granted:
            first = self._votes.setdefault(message.sender, {}).setdefault(message.term, message.to)
            if first != message.to:
                self.fail(
                    f"{machine.name} voted for members {first} and {message.to} in term {message.term}"
                )

    def leads(self, machine: Machine, core: RaftCore) -> None:
        me = (core.config.member_id, machine.runs)
        leader = self._leaders.setdefault(core.term, me)
        if leader != me:
            self.fail(
                f"members {leader[0]} (run {leader[1]}) and {me[0]} (run {me[1]}) both lead term {core.term}"
            )
        # A learner may become leader in only two cases: another member counts it as a voter and has asked for its
        # vote, or its demotion from voter is not committed yet. See `Elections.may_campaign`.
        was_voter = any(
            core.membership_at(index).may_vote(me[0])
            for index in range(core.commit_index, core.config_index)
        )
        if me[0] in core.membership.learners - self._counted_as_voters and not was_voter:
            self.fail(f"member {me[0]}, a learner, leads term {core.term}")
