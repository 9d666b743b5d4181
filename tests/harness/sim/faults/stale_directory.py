"""Rollback of a member's data directory to an older copy, as when a volume snapshot is restored.

The member silently forgets votes and acknowledged entries. Only the leader that received those acknowledgements can
expose the rollback. Its heartbeats tell the member that entries are missing, and the member then discards its disk.

No ensemble could survive such a rollback in general. The fault is therefore injected only when all members follow
one leader and the other members still hold the forgotten entries.
"""

from typing import TYPE_CHECKING, NamedTuple

from harness.faulty_files import FaultyFiles, Survival

if TYPE_CHECKING:
    from harness.sim.machine import Machine
    from harness.sim.world import World


class Copy(NamedTuple):
    """A copy of a data directory, and the position of its last log entry."""

    files: FaultyFiles
    last_index: int
    last_term: int


class RollbackFaults:
    """Injects data directory rollbacks, using a separate random stream so that other faults are unaffected."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.rng = world.rng.stream("folders set back")
        self._copies: dict[bytes, Copy] = {}
        """The latest copy of each disk, by incarnation."""

    def rollback(self) -> None:
        """Roll back at most one data directory to its saved copy, then save new copies.

        A rollback is hardest to detect if the copy's last entry conflicts with the leader's log. Such a copy is
        restored at the first opportunity. Other copies are restored only occasionally.
        """
        eligible = [machine for machine in self._world.running() if self._may_roll_back(machine)]
        conflicting = [machine for machine in eligible if self._has_conflicting_copy(machine)]
        if conflicting or (eligible and self.rng.happens(100)):
            self._roll_back(self.rng.pick(conflicting or eligible))
        for machine in self._world.running():
            if machine.node is not None and not self._has_conflicting_copy(machine):
                log = machine.node.core.log
                copy = Copy(machine.files.copy(), log.last_index, log.last_term)
                self._copies[machine.incarnation] = copy

    def _has_conflicting_copy(self, machine: Machine) -> bool:
        """Return whether the last entry in the saved copy of the machine's disk conflicts with the leader's log."""
        leader, copy = self._world.leader(), self._copies.get(machine.incarnation)
        if copy is None or leader is None or leader.node is None:
            return False
        return leader.node.core.term_at(copy.last_index) not in (None, copy.last_term)

    def _roll_back(self, machine: Machine) -> None:
        machine.trace("rolled back", "to an older copy of its directory")
        machine.crash(Survival.KILLED, "directory rollback")
        machine.restore_files(self._copies[machine.incarnation].files.copy())
        machine.is_rolled_back = machine.is_corrupt = True
        self._world.checks.rollback(machine)
        machine.start()

    def _may_roll_back(self, machine: Machine) -> bool:
        leader = self._world.leader()
        if leader is None or leader is machine or self._world.network.cuts:
            return False
        if machine.is_corrupt or machine.files_before_loss is not None:
            return False
        if machine.node is None or machine.incarnation not in self._copies:
            return False
        if not self._world.administrator.may_wipe(machine):
            return False
        forgotten = machine.node.core.last_index
        cores = [other.node.core for other in self._world.machines if other.node is not None]
        return all(
            core.leader_id == leader.member and core.persisted_index >= forgotten for core in cores
        )
