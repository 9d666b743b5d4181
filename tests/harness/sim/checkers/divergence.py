"""Checks that a diverged member serves no clients until its state is replaced, even across restarts."""

from typing import TYPE_CHECKING

from harness.sim.checkers.base import Checker

if TYPE_CHECKING:
    from harness.sim.machine import Machine


class DivergedMemberFencing(Checker):
    """Checks that diverged members serve no clients. It remembers across restarts which members have diverged."""

    def __init__(self) -> None:
        self._diverged: set[int] = set()
        """The IDs of the members that have diverged. A wiped machine gets a new ID, so it is not affected."""

    def diverged(self, machine: Machine) -> None:
        self._diverged.add(machine.member)

    def replaced(self, machine: Machine) -> None:
        self._diverged.discard(machine.member)

    def serves(self, machine: Machine) -> None:
        if machine.member in self._diverged:
            self.fail(
                f"{machine.name} accepted a client although it knows that its state has diverged"
            )
