"""Disk stalls at the moments when a member that is ahead of its disk has the most to lose.

Independent faults would rarely put a stall, a snapshot and a power failure on one machine at once.

See docs/design/consensus.md#serving-through-a-disk-stall.
"""

from typing import TYPE_CHECKING

from harness.faulty_files import Survival
from harness.sim.faults.gray import GrayFaults
from harness.sim.options import TICK_US

if TYPE_CHECKING:
    from harness.sim.loop import MachineLoop
    from harness.sim.machine import Machine
    from harness.sim.world import World

DURATION_MAX_US = 1_500_000
"""Long enough for a leader with a stalled disk to hand over."""
AIM_US = 300_000
"""How long a stall may wait for a member that handles a snapshot."""
POLL_US = 2_000


class DiskStalls:
    """Stalls any set of disks, takes snapshots meanwhile, and cuts the power before some of the stalls end."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._gray = GrayFaults(world)
        self.rng = world.rng.stream("disk stalls")

    def inject(self) -> None:
        """Start a stall, either now or as soon as a member takes, installs or repairs a snapshot."""
        self._aim(self._world.loop.now_us + self.rng.pick([0, AIM_US]))

    def _aim(self, until_us: int) -> None:
        world, rng = self._world, self.rng
        running = world.running()
        if world.calming or not running:
            return
        if busy := [one for one in running if getattr(one.node, "handles_snapshot", False)]:
            self._stall(rng.pick(busy))
        elif world.loop.now_us < until_us:
            world.loop.after(POLL_US, self._aim, until_us)
        else:
            count = rng.between(1, len(running)) if rng.happens(200) else 1
            for machine in rng.sample(running, count):
                self._stall(machine)

    def _stall(self, machine: Machine) -> None:
        assert machine.loop is not None
        assert machine.node is not None
        rng = self.rng
        duration_us = rng.between(2 * TICK_US, DURATION_MAX_US)
        rng.pick([self._gray.hang_disk, self._gray.hang_log])(machine, duration_us)
        if rng.happens(500):
            machine.loop.after(rng.below(duration_us), machine.node.take_snapshot)
        if rng.happens(500):
            self._world.loop.after(duration_us - 1, self._cut_power, machine, machine.loop)

    def _cut_power(self, machine: Machine, process: MachineLoop) -> None:
        if process.alive and not self._world.calming:
            survival = self.rng.pick([Survival.LOST, Survival.TORN])
            machine.crash(survival, "power failure during a stall")
            machine.start()
