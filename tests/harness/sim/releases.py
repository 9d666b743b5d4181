"""Rolling upgrades from the previous feature level.

A machine of the previous release runs today's code, but supports one feature level less. An upgrade is a
restart with a new client address. Once all machines are upgraded, the administrator finalizes the
upgrade, and the ensemble must record the new addresses.
"""

from contextlib import suppress
from typing import TYPE_CHECKING

from harness.faulty_files import Survival
from harness.sim.full_node import FullNode
from raftkeeper.raft import ChangeRejected, NotLeader, RaiseLevel
from raftkeeper.server.basics.feature_level import FEATURE_LEVEL, LOWEST_LEVEL, why_not_raise

if TYPE_CHECKING:
    from harness.sim.machine import Machine
    from harness.sim.world import World

FINALIZE_EVERY_US = 250_000
DOWN_MAX_US = 300_000
"""The maximum downtime of an upgrade."""


class Releases:
    """Assigns each machine's initial release and schedules the upgrades."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._rng = world.rng.stream("releases")
        self._old: list[Machine] = []
        mixed = world.options.mixed_releases and world.level == "node"
        self.newest = FEATURE_LEVEL
        for machine in world.machines:
            machine.feature_level = self.newest
            machine.client_address = f"{machine.name}:2181" if mixed else ""
        if mixed:
            count = self._rng.below(len(world.machines) + 1)
            self._old = self._rng.sample(world.machines, count)
        for machine in self._old:
            machine.feature_level = LOWEST_LEVEL

    def start(self) -> None:
        """Schedule each old machine's upgrade for a random time before the faults end."""
        for machine in self._old:
            delay_us = self._rng.below(self._world.options.faults_ms * 1000)
            self._world.loop.after(delay_us, self._update, machine)
        if self._old:
            self._keep_finalizing()

    def pending(self) -> str:
        """Describe what the upgrade is waiting for, or return '' if it is complete.

        It is complete once the new feature level and client addresses are committed.
        """
        leader = self._world.leader()
        core = leader.node.core if leader is not None and leader.node is not None else None
        if core is None:
            return ""
        membership = core.membership_at(core.commit_index)
        if membership.level < self.newest:
            return f"all members support feature level {self.newest}, but it is not active"
        for member in membership.members:
            machine = self._world.by_member.get(member.id)
            if machine is not None and machine.client_address != member.client_address:
                return f"{machine.name} is at {machine.client_address}, not {member.client_address}"
            if machine is not None and machine.address != member.address:
                return f"{machine.name} is at {machine.address}, not {member.address}"
        return ""

    def _keep_finalizing(self) -> None:
        """Ask the leader to finalize the upgrade, even too early, when it must refuse."""
        self._world.loop.after(FINALIZE_EVERY_US, self._keep_finalizing)
        leader = self._world.leader()
        if leader is not None and isinstance(leader.node, FullNode):
            leader.node.loop.soon(self._finalize, leader.node)

    def _finalize(self, node: FullNode) -> None:
        supported = {member.id: member.feature_level for member in node.driver.members()}
        if not why_not_raise(self.newest, supported):
            with suppress(ChangeRejected, NotLeader):
                node.core.change(RaiseLevel(self.newest), node.core.config_index)

    def _update(self, machine: Machine) -> None:
        machine.feature_level = self.newest
        machine.client_address = f"{machine.name}-updated:2181"
        machine.trace("updated", f"to feature level {self.newest}")
        if machine.node is not None:
            machine.crash(self._rng.pick(list(Survival)), "stopped to be updated")
            self._world.loop.after(self._rng.below(DOWN_MAX_US), machine.start)
