"""Ordinary incidents under continuous load, one at a time, for the `Availability` checker.

The random faults overlap so densely that a quorum is rarely healthy for long. After the ensemble has recovered from
them, it therefore goes through a few separate incidents, often with a member down, as during a rolling restart. Timing
bugs hide near timeouts, so each incident lasts about as long as one of them.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING

from harness.faulty_files import Survival
from harness.sim.failure import Kind
from harness.sim.faults.gray import GrayFaults
from harness.sim.options import ELECTION_TICKS, ELECTION_US, TICK_US
from raftkeeper.raft import RaftConfig, longest_timeout_ticks
from raftkeeper.server.basics import limits
from raftkeeper.server.peers import link_limits

if TYPE_CHECKING:
    from harness.sim.machine import Machine
    from harness.sim.world import World

SAMPLE_US = 10_000
RECOVERY_MAX_US = 20_000_000
"""The time within which every healthy member must serve its client again, even if it needs a snapshot first."""
SHORT_TIMEOUTS_US = (
    *[ELECTION_US] * 3,  # drawn most often, because most rules depend on it
    longest_timeout_ticks(ELECTION_TICKS) * TICK_US,
    2 * ELECTION_US,  # the latest time at which the quorum check fails
    limits.LEASE_REPORT_EVERY_US + 2 * ELECTION_US,  # the grace period of leases
    limits.DISK_STALL_ELECTIONS * ELECTION_US,
    int(link_limits.CONNECT_TIMEOUT_S * 1e6),
)
LONG_TIMEOUTS_US = (
    limits.LEASE_REPORT_EVERY_US + 2 * ELECTION_US + 4_000_000 // 3,  # the lease of a 4 s session
    link_limits.STALL_TIMEOUT_MS * 1000,
    int(link_limits.HANDSHAKE_TIMEOUT_S * 1e6),
    int(link_limits.CROSSING_S * 1e6),
    int(limits.LOG_STALL_S * 1e6),
)
"""Timeouts that are drawn less often, because they take longer to simulate."""


class Incidents:
    """Runs incidents on an ensemble that has recovered, and reports its members' health to the checkers."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._rng = world.rng.stream("incidents")
        self._gray = GrayFaults(world)
        self._impaired_until_us: dict[Machine, int] = {}
        leader = world.leader()
        assert leader is not None
        assert leader.node is not None
        self._voters = [world.by_member[one] for one in sorted(leader.node.core.membership.voters)]

    def run(self) -> None:
        """Run a random series of incidents. Raise SimFailure if the ensemble is unavailable for too long."""
        rng = self._rng
        if any(machine.is_incomplete or machine.is_diverged for machine in self._voters):
            return  # the member could fail at any time, when it notices the earlier fault
        self.lift_append_limit()
        self.recover()
        tolerated = (len(self._voters) - 1) // 2
        for machine in rng.sample(self._voters, min(tolerated, rng.below(tolerated + 2))):
            self.stop(machine)
            self.recover()
        kinds: list[Callable[[Machine, int], None]] = [self.pause] * 3
        kinds += [self.partition, self.stall_traffic, self.hang_disk, self.restart, self.replay]
        for _ in range(3):
            running = [machine for machine in self._voters if machine.node is not None]
            rng.pick(kinds)(rng.pick(running), self._draw_duration_us())
            self.recover()

    def lift_append_limit(self) -> None:
        """Replace the seed's limit on the size of an append with the production value, also on running members.

        `Availability` allows no extra time for a catch-up. With a seed's limit, each missed entry can take a round
        trip, so a member that was down for seconds would need as long again.
        """
        world, bytes_max = self._world, RaftConfig(member_id=1, nonce=0).append_bytes_max
        world.options = replace(world.options, append_bytes_max=bytes_max)
        for machine in world.running():
            assert machine.node is not None
            object.__setattr__(machine.node.core.config, "append_bytes_max", bytes_max)

    # Incidents. Each returns when its fault has ended.

    def stop(self, machine: Machine) -> None:
        machine.crash(Survival.KILLED, "stopped")

    def pause(self, machine: Machine, duration_us: int) -> None:
        machine.stall(duration_us)
        self._impair(machine, duration_us)

    def partition(self, machine: Machine, duration_us: int) -> None:
        """Drop the machine's packets in one direction or in both."""
        outbound = {(machine.number, other.number) for other in self._world.machines}
        inbound = {(to, me) for me, to in outbound}
        name, cuts = self._rng.pick(
            [("from", outbound), ("to", inbound), ("of", outbound | inbound)]
        )
        self._world.log("partition", f"{name} {machine.name} for {duration_us // 1000} ms")
        self._world.network.cuts |= cuts
        self._impair(machine, duration_us)
        self._world.network.cuts -= cuts

    def stall_traffic(self, machine: Machine, duration_us: int) -> None:
        self._gray.restrict(machine, 0, duration_us, outbound=self._rng.happens(500))
        self._impair(machine, duration_us)

    def hang_disk(self, machine: Machine, duration_us: int) -> None:
        self._gray.hang_disk(machine, duration_us)
        self._impair(machine, duration_us)

    def restart(self, machine: Machine, duration_us: int) -> None:
        self.stop(machine)
        self._wait(duration_us)
        machine.start()

    def replay(self, machine: Machine, duration_us: int) -> None:
        """Make a follower take seconds to load a snapshot or apply its log, and kill the leader meanwhile."""
        if machine is self._world.leader() or self._rng.happens(700):
            self.restart(machine, duration_us // 2)
        replay_us = self._rng.between(2_000_000, 4_000_000)
        machine.trace("replays", f"for {replay_us // 1000} ms")
        machine.replays_until_us = self._world.loop.now_us + replay_us
        self._wait(self._rng.below(3 * ELECTION_US))
        leader = self._world.leader()
        if leader is not None and leader is not machine:
            self.restart(leader, machine.replays_until_us - self._world.loop.now_us)
        self._wait(machine.replays_until_us - self._world.loop.now_us)

    def recover(self) -> None:
        """Wait until every running voter has acknowledged a new write."""
        world, began_us = self._world, self._world.loop.now_us
        clients = [
            client
            for client in world.load
            if client.machine in self._voters and client.machine.node is not None
        ]
        while waiting := [one.machine.name for one in clients if one.served_us < began_us]:
            if world.loop.now_us - began_us > RECOVERY_MAX_US:
                world.fail(Kind.LIVENESS, "progress", f"{', '.join(waiting)} served no new write")
            self._wait(SAMPLE_US)

    def _draw_duration_us(self) -> int:
        """Draw a duration within two ticks of a timeout, or else anywhere up to an election timeout from it."""
        rng = self._rng
        timeout_us = rng.pick(LONG_TIMEOUTS_US if rng.happens(150) else SHORT_TIMEOUTS_US)
        spread_us = rng.pick([2 * TICK_US, ELECTION_US])
        return timeout_us + rng.between(-spread_us, spread_us)

    def _impair(self, machine: Machine, duration_us: int) -> None:
        self._impaired_until_us[machine] = self._world.loop.now_us + duration_us
        self._wait(duration_us)

    def _wait(self, duration_us: int) -> None:
        loop = self._world.loop
        until_us = loop.now_us + duration_us
        while loop.now_us < until_us:
            self._world.checks.health(self._find_available())
            loop.run_until(min(until_us, loop.now_us + SAMPLE_US))

    def _find_available(self) -> list[Machine]:
        """Return the machines that should serve clients: the healthy, connected voters, if they form a quorum.

        A member that is replaying its log can vote and store entries, so it counts toward the quorum.
        """
        now_us, tcp = self._world.loop.now_us, self._world.tcp
        healthy = [
            machine
            for machine in self._voters
            if machine.node is not None and self._impaired_until_us.get(machine, 0) <= now_us
        ]
        # A simulated host can reboot before a handshake with it times out, and the dialer may reject its connections
        # until then. That takes three default election timeouts, but twelve of the simulator's.
        rebooted = {sock.remote for sock in tcp.sockets if sock.awaits_handshake_timeout}
        healthy = [machine for machine in healthy if machine not in rebooted]
        # A machine is not connected again until TCP has retransmitted what a partition held up.
        connected = [
            machine
            for machine in healthy
            if machine not in self._impaired_until_us
            or not any(tcp.is_retransmitting(machine, other) for other in healthy)
        ]
        if 2 * len(connected) <= len(self._voters):
            return []
        return [machine for machine in connected if not machine.is_replaying]
