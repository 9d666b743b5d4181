"""Gray failures: one-way stalls, size-dependent loss and hung disks.

Unlike a crash or a partition, they leave a member looking healthy to itself or to some of its
peers.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from harness.sim.faults.grants import request_grant
from harness.sim.sessions import SessionClients

if TYPE_CHECKING:
    from harness.sim.machine import Machine
    from harness.sim.world import World

DURATION_MAX_US = 2_000_000
"""The maximum duration of a gray failure.

It is long enough for lock clients' sessions to expire and for a node to detect a stalled log
(`SHORT_LOG_STALL_MS`).
"""
SIZE_LIMITS = (20, 100, 300)
"""The payload size thresholds, in bytes, for faults that block only large messages.

Heartbeats have no payload and are never blocked. Session activity reports have at least 24 bytes, so the lowest
threshold blocks them.
"""


class GrayFaults:
    """Injects gray failures, either at random or on request from a test."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.rng = world.rng.stream("gray faults")
        self._grant_rng = world.rng.stream("grants")

    def enabled(self) -> list[tuple[int, Callable[[], None]]]:
        """Return the gray failures enabled for this seed, as (mean interval in ms, injector) pairs."""
        intervals = self._world.options.intervals
        kinds: list[tuple[int, Callable[[], None]]] = [
            (intervals.one_way_stall, lambda: self._restrict_any(0)),
            (intervals.size_loss, lambda: self._restrict_any(self.rng.pick(SIZE_LIMITS))),
            (intervals.hung_disk, self._hang_any),
        ]
        return [(interval_ms, fault) for interval_ms, fault in kinds if interval_ms]

    def restrict(self, machine: Machine, limit: int, duration_us: int, *, outbound: bool) -> None:
        """Block messages with at least `limit` payload bytes in one direction. A limit of 0 blocks all messages."""
        world, me = self._world, machine.number
        fault = "size loss" if limit else "one-way stall"
        machine.trace(fault, f"{outbound=} {limit=} for {duration_us // 1000} ms")
        for other in world.machines:
            pair = (me, other.number) if outbound else (other.number, me)
            world.network.size_limits[pair] = limit
            world.loop.after(duration_us, self._lift, pair, world.calming)

    def _lift(self, pair: tuple[int, int], was_calming: bool) -> None:
        # The end of the random faults has lifted all earlier limits, so the current one belongs to an incident.
        if was_calming == self._world.calming:
            self._world.network.size_limits.pop(pair, None)

    def hang_disk(self, machine: Machine, duration_us: int) -> None:
        """Block all fsyncs of the machine's current process for `duration_us`."""
        if machine.loop is not None:
            machine.trace("disk hangs", f"for {duration_us // 1000} ms")
            machine.loop.disk_hung_until_us = self._world.loop.now_us + duration_us

    def hang_log(self, machine: Machine, duration_us: int) -> None:
        """Block the log's fsyncs for `duration_us`, while snapshots can still be written."""
        if machine.loop is not None:
            machine.trace("log hangs", f"for {duration_us // 1000} ms")
            machine.loop.log_hung_until_us = self._world.loop.now_us + duration_us

    def _restrict_any(self, limit: int) -> None:
        machine = self.rng.pick(self._world.machines)
        duration_us = self.rng.between(DURATION_MAX_US // 2, DURATION_MAX_US)
        clients = self._world.clients
        if isinstance(clients, SessionClients):
            # Prefer a member to which a lock client is connected, so that the fault exercises
            # session leases.
            machine = self.rng.pick(
                [c.machine for c in clients.lock_clients if c.session] or [machine]
            )
        self.restrict(machine, limit, duration_us, outbound=self.rng.happens(600))

    def _hang_any(self) -> None:
        machines, duration_us = self._world.machines, self.rng.below(DURATION_MAX_US)
        is_shared = self.rng.happens(150)
        for machine in machines if is_shared else [self.rng.pick(machines)]:
            self.hang_disk(machine, duration_us)
        # Ask for a grant now, while the leader cannot have noticed the fault.
        if self._world.level == "node" and (leader := self._world.leader()):
            rng = self._grant_rng
            request_grant(leader, rng.pick(machines).member, removal=rng.happens(300))
