"""Checks election safety (Raft, figure 3): each term has at most one leader."""

from typing import TYPE_CHECKING, Any

from harness.sim.checkers.base import Checker
from raftkeeper.raft import PreVoteRequest, RaftCore

if TYPE_CHECKING:
    from harness.sim.machine import Machine


class ElectionSafety(Checker):
    """A restarted member counts as a different leader, because it may have lost part of its log."""

    def __init__(self) -> None:
        self._leaders: dict[int, tuple[int, int]] = {}
        self._counted_as_voters: set[int] = set()

    def sent(self, machine: "Machine", message: Any) -> None:
        if isinstance(message, PreVoteRequest) and message.last_index > 0:
            self._counted_as_voters.add(message.to)

    def leads(self, machine: "Machine", core: RaftCore) -> None:
        me = (core.config.member_id, machine.runs)
        leader = self._leaders.setdefault(core.term, me)
        if leader != me:
            self.fail(
                f"members {leader[0]} (run {leader[1]}) and {me[0]} (run {me[1]}) both lead term {core.term}"
            )
        # See `Elections.may_campaign` for the one case in which a learner has to lead.
        if me[0] in core.membership.learners - self._counted_as_voters:
            self.fail(f"member {me[0]}, a learner, leads term {core.term}")
