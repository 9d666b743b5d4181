"""A member's folder is put back to an older copy of itself, as from a snapshot of its volume.

It has forgotten votes and entries that it had acknowledged, and cannot know. What protects the ensemble is the
leader that had counted them: its word shows the member what is missing, and the member gives its disk up. So the
fault comes where a leader is followed by all, and all others have what this one forgets: without that it would be
the loss of a second disk, or of the one leader that knows, which no ensemble survives.
"""

from typing import TYPE_CHECKING, NamedTuple

from harness.faulty_files import FaultyFiles, Survival

if TYPE_CHECKING:
    from harness.sim.machine import Machine
    from harness.sim.world import World


class Copy(NamedTuple):
    """Of a folder, and where the log in it ends."""

    files: FaultyFiles
    last_index: int
    last_term: int


class FolderFaults:
    """Has a stream of randomness of its own, so that seeds without these faults live as before."""

    def __init__(self, world: "World") -> None:
        self._world = world
        self.rng = world.rng.stream("folders set back")
        self._copies: dict[bytes, Copy] = {}
        """By the incarnation of the disk."""

    def set_back(self) -> None:
        """Puts a copy back: at once one that ends with entries which were never committed, for they are
        the easiest to take for what was; any other now and then. Copies all folders anew but those.
        """
        able = [machine for machine in self._world.running() if self._may_set_back(machine)]
        worst = [machine for machine in able if self._ends_otherwise(machine)]
        if worst or (able and self.rng.happens(100)):
            self._set_back(self.rng.pick(worst or able))
        for machine in self._world.running():
            if machine.node is not None and not self._ends_otherwise(machine):
                log = machine.node.core.log
                copy = Copy(machine.files.copy(), log.last_index, log.last_term)
                self._copies[machine.incarnation] = copy

    def _ends_otherwise(self, machine: "Machine") -> bool:
        """Whether the leader has another entry where the copy's log ends."""
        leader, copy = self._world.leader(), self._copies.get(machine.incarnation)
        if copy is None or leader is None or leader.node is None:
            return False
        return leader.node.core.term_at(copy.last_index) not in (None, copy.last_term)

    def _set_back(self, machine: "Machine") -> None:
        machine.trace("is set back", "its folder is an older copy")
        machine.crash(Survival.KILLED, "its folder is put back")
        machine.put_back(self._copies[machine.incarnation].files.copy())
        machine.is_set_back = machine.rotten = True
        self._world.watch.set_back(machine)
        machine.start()

    def _may_set_back(self, machine: "Machine") -> bool:
        leader = self._world.leader()
        if leader is None or leader is machine or self._world.network.cuts:
            return False
        if machine.rotten or machine.files_before_loss is not None:
            return False
        if machine.node is None or machine.incarnation not in self._copies:
            return False
        if not self._world.operator.may_wipe(machine):
            return False
        forgotten = machine.node.core.last_index
        cores = [other.node.core for other in self._world.machines if other.node is not None]
        return all(
            core.leader_id == leader.member and core.persisted_index >= forgotten for core in cores
        )
