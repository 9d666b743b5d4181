"""Faults in which disks, links and CPUs keep working, but slowly.

Slowness can cause a livelock, which would go unnoticed if progress were checked only after all faults had ended. A
slowdown therefore continues after the other faults stop, until the ensemble has committed a new entry.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from harness.sim.machine import Machine
    from harness.sim.world import World

SYNC_DELAYS_US = (30_000, 150_000, 400_000)
BYTES_PER_S = (30_000, 125_000)
"""The bandwidth limits of slow links. At the lower limit, the initial send window takes an election timeout to send."""
CPU_PERIODS_US = (100_000, 400_000)
"""CPU throttling periods.

The first is the cgroup default. The second is long enough to pause a process for more than an election timeout.
"""
CPU_QUOTA_PERCENT = 25


class SlowFaults:
    """Slows down one machine or all machines. Each new slowdown replaces the previous one."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.rng = world.rng.stream("slow faults")
        self._active = ""
        self._generation = 0
        self._goals: dict[int, int] = {}
        """For each term, the log index that its leader must commit to demonstrate progress."""

    def inject(self) -> None:
        """Replace the current slowdown with a random one: slow disks, CPU throttling or limited bandwidth."""
        self.lift()
        world, rng = self._world, self.rng
        one = rng.pick(world.machines)
        machines = rng.pick([world.machines, [one], [world.leader() or one]])
        kind = rng.below(3 if world.level == "node" else 2)  # bandwidth limits need full nodes
        if kind == 0:
            self.slow_disks(machines, rng.pick(SYNC_DELAYS_US))
        elif kind == 1:
            self.throttle(machines, rng.pick(CPU_PERIODS_US))
        else:
            # The continuous load saturates either link, which is supported only from 1 Mbit/s
            # (docs/design/consensus.md#limits-with-slow-disks-and-links).
            rates = BYTES_PER_S[1:] if world.load else BYTES_PER_S
            self.limit_bandwidth(machines, rng.pick(rates))

    def slow_disks(self, machines: list[Machine], delay_us: int) -> None:
        """Add `delay_us` to every fsync of the log."""
        self._begin("slow disk", machines, f"{delay_us} us per fsync")
        for machine in machines:
            machine.sync_delay_us = delay_us

    def limit_bandwidth(self, machines: list[Machine], bytes_per_s: int) -> None:
        """Limit the bandwidth of every link of these machines to `bytes_per_s`, in both directions."""
        self._begin("limited bandwidth", machines, f"{bytes_per_s} bytes/s")
        for machine in machines:
            machine.link_bytes_per_s = bytes_per_s

    def throttle(self, machines: list[Machine], period_us: int) -> None:
        """Throttle these machines as a cgroup CPU quota does, so that they run for only a part of each period."""
        self._begin("CPU throttling", machines, f"a period of {period_us} us")
        for machine in machines:
            phase_us = self.rng.below(period_us)
            self._world.loop.after(phase_us, self._pause, machine, period_us, self._generation)

    def lift(self) -> None:
        """Restore the normal speed of every machine."""
        self._active = ""
        self._generation += 1
        for machine in self._world.machines:
            machine.sync_delay_us = machine.link_bytes_per_s = 0

    def pending(self) -> str:
        """Describe the progress that the ensemble must still make under the slowdown.

        Return '' if no more progress is required.
        """
        leader = self._world.leader()
        if leader is not None and leader.node is not None:
            core = leader.node.core
            if core.commit_index >= self._goals.setdefault(core.term, core.last_index + 1):
                return ""
        return self._active and f"no new entry is committed under {self._active}"

    def _begin(self, kind: str, machines: list[Machine], amount: str) -> None:
        details = f"on {', '.join(machine.name for machine in machines)}: {amount}"
        self._active = f"{kind} {details}"
        self._world.log(kind, details)

    def _pause(self, machine: Machine, period_us: int, generation: int) -> None:
        if generation == self._generation:
            machine.stall(period_us * (100 - CPU_QUOTA_PERCENT) // 100)
            self._world.loop.after(period_us, self._pause, machine, period_us, generation)
