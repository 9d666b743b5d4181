"""The fault schedule: an independent series of randomly timed events for each kind of fault.

Each fault ends automatically, and `stop` prevents new ones. The schedule never destroys a majority of disks, since no
ensemble could survive that.
"""

import errno
from collections.abc import Callable
from typing import TYPE_CHECKING

from harness.faulty_files import Survival
from harness.sim.faults.disk import DiskFaults
from harness.sim.faults.disk_stalls import DiskStalls
from harness.sim.faults.disruptions import Disruptions
from harness.sim.faults.gray import GrayFaults
from harness.sim.faults.log_truncation import TruncationFaults
from harness.sim.faults.stale_directory import RollbackFaults
from harness.sim.faults.state_divergence import DivergenceFaults
from harness.sim.rng import RandomStream

if TYPE_CHECKING:
    from harness.sim.machine import Machine
    from harness.sim.world import World

DOWN_MAX_US = 600_000
PARTITION_MAX_US = 900_000
STALL_MAX_US = 700_000
STEPS_MAX = 40
"""The maximum number of disk operations before a scheduled crash or I/O error."""


class Faults:
    """Injects each enabled kind of fault at random times, and restarts processes that have exited."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._rng = world.rng.stream("faults")
        self._stopped = False

    def start(self) -> None:
        intervals = self._world.options.intervals
        disks = DiskFaults(self._world)
        kinds: list[tuple[int, Callable[[], None]]] = [
            (intervals.crash, self._crash),
            (intervals.crash_at_step, self._crash_at_step),
            (intervals.partition, self._partition),
            (intervals.one_way, self._partition_one_way),
            (intervals.stall, self._stall),
            (intervals.wipe, self._wipe),
            (intervals.clock_jump, self._jump_clock),
            (intervals.disk_error, self._disk_error),
            (intervals.transfer, self._world.administrator.transfer),
            (intervals.change, self._world.administrator.change_target),
            (intervals.snapshot, self._snapshot),
            (intervals.leader_fault, self._hit_leader),
        ]
        for interval_ms, fault in kinds:
            if interval_ms:
                self._schedule(self._rng, interval_ms, fault)
        for interval_ms, fault in ((intervals.full_disk, disks.fill), (intervals.rot, disks.rot)):
            if interval_ms:
                self._schedule(disks.rng, interval_ms, fault)
        gray = GrayFaults(self._world)
        for interval_ms, fault in gray.enabled():
            self._schedule(gray.rng, interval_ms, fault)
        if intervals.disk_stall:
            stalls = DiskStalls(self._world)
            self._schedule(stalls.rng, intervals.disk_stall, stalls.inject)
        if intervals.slow:
            self._schedule(self._world.slow.rng, intervals.slow, self._world.slow.inject)
        if intervals.rollback and self._world.level == "core":
            directories = RollbackFaults(self._world)
            self._schedule(directories.rng, intervals.rollback, directories.rollback)
        if intervals.disruption and self._world.level == "core":
            disruptions = Disruptions(self._world)
            self._schedule(disruptions.rng, intervals.disruption, disruptions.inject)
        if intervals.lost_tail:
            truncations = TruncationFaults(self._world)
            self._schedule(truncations.rng, intervals.lost_tail, truncations.lose)
        if intervals.divergence and self._world.level == "node":
            states = DivergenceFaults(self._world)
            self._schedule(states.rng, intervals.divergence, states.diverge)
        self._world.loop.after(50_000, self._restart)

    def stop(self) -> None:
        self._stopped = True

    def _schedule(self, rng: RandomStream, interval_ms: int, fault: Callable[[], None]) -> None:
        delay_us = rng.below(2_000 * interval_ms)
        self._world.loop.after(delay_us, self._inject, rng, interval_ms, fault)

    def _inject(self, rng: RandomStream, interval_ms: int, fault: Callable[[], None]) -> None:
        if not self._stopped:
            fault()
            self._schedule(rng, interval_ms, fault)

    def _restart(self) -> None:
        """Restart processes that have exited, as a supervisor would."""
        if self._stopped:
            return
        self._world.loop.after(50_000, self._restart)
        for machine in self._world.machines:
            if machine.node is None and self._rng.happens(150):
                machine.start()

    def _running(self) -> Machine | None:
        running = self._world.running()
        return self._rng.pick(running) if running else None

    def _crash(self) -> None:
        machine = self._running()
        if machine is not None:
            self._crash_machine(machine)

    def _crash_machine(self, machine: Machine) -> None:
        machine.crash(self._rng.pick(list(Survival)), "kill or power failure")
        self._world.loop.after(self._rng.below(DOWN_MAX_US), machine.start)

    def _crash_at_step(self) -> None:
        machine = self._running()
        if machine is not None:
            machine.files.crash_at = machine.files.steps + self._rng.between(1, STEPS_MAX)

    def _disk_error(self) -> None:
        machine = self._running()
        if machine is not None:
            step = machine.files.steps + self._rng.between(1, STEPS_MAX)
            machine.files.fail_at[step] = errno.EIO
            machine.disk_may_fail = True

    def _partition(self) -> None:
        """Split the machines into two groups that cannot reach each other."""
        numbers = [machine.number for machine in self._world.machines]
        side = set(self._rng.sample(numbers, self._rng.between(1, len(numbers))))
        self._block(
            f"between {sorted(side)} and the rest",
            {(a, b) for a in numbers for b in numbers if (a in side) != (b in side)},
        )

    def _partition_one_way(self) -> None:
        numbers = [machine.number for machine in self._world.machines]
        if len(numbers) < 2:
            return
        one, other = self._rng.sample(numbers, 2)
        if self._rng.happens(500):
            self._block(f"from {one} to {other}", {(one, other)})
        elif self._rng.happens(500):
            self._block(f"from {one} to all", {(one, to) for to in numbers if to != one})
        else:
            self._block(f"from all to {one}", {(to, one) for to in numbers if to != one})

    def _block(self, what: str, pairs: set[tuple[int, int]]) -> None:
        self._world.log("partition", what)
        self._world.network.cuts |= pairs
        self._world.loop.after(self._rng.below(PARTITION_MAX_US), self._heal, what, pairs)

    def _heal(self, what: str, pairs: set[tuple[int, int]]) -> None:
        self._world.log("heals", what)
        if (
            not self._stopped
        ):  # otherwise the partition has ended, and the cuts belong to an incident
            self._world.network.cuts -= pairs

    def _stall(self) -> None:
        machine = self._running()
        if machine is not None:
            machine.stall(self._rng.below(STALL_MAX_US))

    def _wipe(self) -> None:
        machine = self._running()
        if machine is not None and self._world.administrator.may_wipe(machine):
            machine.trace("wiped", f"the disk of member {machine.member} is gone")
            machine.wipe()

    def _jump_clock(self) -> None:
        machine = self._rng.pick(self._world.machines)
        machine.clock.wall_offset_ms += self._rng.between(-3_600_000, 3_600_000)
        machine.trace("wall clock", f"is {machine.clock.wall_offset_ms} ms off")

    def _snapshot(self) -> None:
        machine = self._running()
        if machine is not None and machine.loop is not None and machine.node is not None:
            machine.loop.soon(machine.node.take_snapshot)

    def _hit_leader(self) -> None:
        leader = self._world.leader()
        if leader is None:
            return
        numbers = [machine.number for machine in self._world.machines]
        kind = self._rng.below(4)
        if kind == 0:
            self._crash_machine(leader)
        elif kind == 1:
            leader.stall(self._rng.below(STALL_MAX_US))
        elif kind == 2:
            me = leader.number
            self._block(
                f"between leader {me} and the rest",
                {(me, to) for to in numbers if to != me} | {(to, me) for to in numbers if to != me},
            )
        else:
            me = leader.number
            self._block(f"from all to leader {me}", {(to, me) for to in numbers if to != me})
