"""Checks leader completeness (Raft, figure 3): a new leader has every entry committed in earlier terms.

Also checks the commit rule behind this property: a leader commits by counting replicas only for entries from its
own term (section 5.4.2).
"""

from typing import TYPE_CHECKING, Any

from harness.sim.checkers.base import Checker
from raftkeeper.raft import CommitOffer, RaftCore, Role

if TYPE_CHECKING:
    from harness.sim.machine import Machine


class LeaderCompleteness(Checker):
    """Checks that a new leader has the last entry committed in each earlier term.

    By the log matching property, it then has all earlier entries too.
    """

    def __init__(self) -> None:
        self._marks: dict[int, tuple[int, int]] = {}
        """The (index, term) of the last entry that any member committed in each term."""
        self._elected_at: dict[int, int] = {}

    def committed(self, machine: Machine, core: RaftCore, before: int) -> None:
        term = core.term_at(core.commit_index)
        if term is None:
            return
        # Record commits on followers too, because a follower can commit an entry before the leader does
        # (docs/design/consensus.md#commit-offers).
        mark = (core.commit_index, term)
        self._marks[core.term] = max(mark, self._marks.get(core.term, mark))
        if core.role is not Role.LEADER:
            return
        if term != core.term and self._elected_at[machine.number] != self.world.loop.steps:
            self.fail(
                f"{machine.name}, leader of term {core.term}, committed entry "
                f"{core.commit_index} from term {term} without a later entry from its own term"
            )

    def sent(self, machine: Machine, message: Any) -> None:
        if not isinstance(message, CommitOffer) or machine.node is None:
            return
        # A commit offer lets a follower commit any prefix of the offered entries. That prefix may end with an entry
        # from an earlier term, which is safe to commit only after the leader has committed an entry from its own
        # term.
        core = machine.node.core
        if message.up_to > core.commit_index and core.term_at(core.commit_index) != message.term:
            self.fail(
                f"{machine.name}, leader of term {message.term}, offered entry {message.up_to} "
                "before committing an entry from its own term"
            )

    def leads(self, machine: Machine, core: RaftCore) -> None:
        self._elected_at[machine.number] = self.world.loop.steps
        for committed_in, (index, term) in self._marks.items():
            if committed_in >= core.term or index < core.first_index:
                continue
            if core.term_at(index) != term:
                self.fail(
                    f"{machine.name} leads term {core.term} with term {core.term_at(index)} at "
                    f"entry {index}, but a member in term {committed_in} committed term "
                    f"{term} there"
                )
