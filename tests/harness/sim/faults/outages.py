"""Outages that last longer than a write may outlive its connection, for the `LateWrites` checker.

The random faults and the incidents are too short for that. Clients that have had no response give up during the outage.
"""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from harness.sim.checkers.late_writes import LEADER_PATIENCE_US, longest_lease_us
from harness.sim.faults.gray import GrayFaults

if TYPE_CHECKING:
    from harness.sim.machine import Machine
    from harness.sim.world import World

GIVE_UP_US = 200_000
"""When impatient clients close their connections, from the start of an outage."""
AFTERMATH_US = 1_000_000
"""How long to watch for late writes after the ensemble has recovered."""


class Outages:
    """Cuts off or pauses members of a healthy ensemble while their clients write."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._rng = world.rng.stream("outages")
        world.start_load(timeout_ms=30_000, interval_us=50_000, value_bytes=10)

    def run(self) -> None:
        """Run one outage, drawn from the seed."""
        world, rng = self._world, self._rng
        running = world.running()
        if any(machine.is_incomplete or machine.is_diverged for machine in running):
            return  # The member could fail at any time, when it notices the earlier fault.
        world.require_recovery()
        kinds: list[Callable[[Sequence[Machine], int], None]] = [self.cut, self.mute, self.pause]
        lease_us = longest_lease_us(max(world.options.outage_tolerances_ms) * 1000)
        duration_us = rng.between(lease_us // 2, 2 * lease_us + LEADER_PATIENCE_US)
        rng.pick(kinds)(rng.sample(running, rng.between(1, len(running))), duration_us)
        self.sit_out(duration_us, gives_up=rng.happens(700))

    def cut(self, machines: Sequence[Machine], duration_us: int) -> None:
        """Isolate each of the machines from all others."""
        world = self._world
        world.log("outage", f"{[machine.name for machine in machines]} are cut off")
        for machine in machines:
            for other in world.machines:
                world.network.cuts |= {
                    (machine.number, other.number),
                    (other.number, machine.number),
                }
        world.loop.after(duration_us, world.network.calm)

    def mute(self, machines: Sequence[Machine], duration_us: int) -> None:
        """Hold back what the machines send."""
        for machine in machines:
            GrayFaults(self._world).restrict(machine, 0, duration_us, outbound=True)

    def pause(self, machines: Sequence[Machine], duration_us: int) -> None:
        """Stop the processes one after the other, so that data waits in the sockets between them."""
        for machine in machines:
            machine.stall(duration_us)
            self._wait(self._rng.below(GIVE_UP_US))

    def sit_out(self, duration_us: int, *, gives_up: bool) -> None:
        """Wait for the end of an outage, and require that the ensemble recovers."""
        self._wait(GIVE_UP_US)
        if gives_up:
            for client in self._world.load:
                client.give_up()
        self._wait(duration_us)
        self._world.require_recovery()
        self._wait(AFTERMATH_US)

    def _wait(self, duration_us: int) -> None:
        self._world.loop.run_until(self._world.loop.now_us + duration_us)
