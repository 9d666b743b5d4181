"""Events that disturb the Raft core without losing data: priority changes, demotions and spurious resets."""

from contextlib import suppress
from typing import TYPE_CHECKING

from raftkeeper.raft import ChangeRejected, NotLeader, SetMembers, Update

if TYPE_CHECKING:
    from harness.sim.machine import Machine
    from harness.sim.world import World


class Disruptions:
    """Injects priority changes, demotions and connection resets, using its own random generator."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.rng = world.rng.stream("disruptions")

    def inject(self) -> None:
        """Give a random machine a spurious connection reset, a new election priority, or a demotion to learner."""
        leader, machine = self._world.leader(), self.rng.pick(self._world.machines)
        if leader is None or leader.loop is None or machine.loop is None or machine.node is None:
            return
        if self.rng.happens(300):
            machine.trace("spurious reset", f"from member {leader.member}")
            machine.loop.soon(machine.node.peer_reset, leader.member)
        else:
            leader.loop.soon(self._reconfigure, leader, machine)

    def _reconfigure(self, leader: Machine, machine: Machine) -> None:
        """Change a voter's priority, or demote it to a learner. The administrator promotes it again."""
        assert leader.node is not None
        core = leader.node.core
        membership, member = core.membership, machine.member
        if member not in membership.voters:
            return
        change: Update | SetMembers = Update(member, machine.address, "", self.rng.below(3))
        if self.rng.happens(500) and self._world.administrator.may_wipe(machine):
            change = SetMembers(membership.voters - {member}, membership.learners | {member})
        with suppress(NotLeader, ChangeRejected):
            core.change(change, core.config_index)
            leader.trace("reconfigures", change)
