"""The top level of a simulation: machines, network, clients, administrator, faults and checkers.

`World.run` injects faults for a while, repairs them, and waits for the ensemble to recover. It raises SimFailure if
an invariant is violated or the ensemble does not recover.
"""

from collections.abc import Callable
from typing import NoReturn, Protocol

from harness.sim.administrator import Administrator
from harness.sim.checkers import CHECKERS
from harness.sim.checkers.base import CheckerDispatcher
from harness.sim.core_clients import CoreClients
from harness.sim.core_node import CLUSTER_ID, CoreNode
from harness.sim.disk import DiskOptions
from harness.sim.failure import Kind, SimFailure
from harness.sim.faults.disk import free_disk
from harness.sim.faults.incidents import Incidents
from harness.sim.faults.moves import Moves
from harness.sim.faults.outages import Outages
from harness.sim.faults.restores import Restores
from harness.sim.faults.schedule import Faults
from harness.sim.faults.slow import SlowFaults
from harness.sim.faults.state_divergence import pending_repair
from harness.sim.faults.unauthenticated_peer import Attacker
from harness.sim.full_node import FullNode
from harness.sim.load import LoadClient
from harness.sim.loop import SimLoop
from harness.sim.machine import Machine, Node
from harness.sim.network import Network
from harness.sim.options import Options
from harness.sim.releases import Releases
from harness.sim.rng import RandomStream
from harness.sim.sessions import SessionClients
from harness.sim.tcp import Tcp
from harness.sim.tracing import Trace
from raftkeeper.raft import Membership, Role
from raftkeeper.raft.membership import Member

CALM_MAX_US = 20_000_000
"""The time allowed for progress after the last fault: enough for dozens of elections."""
SLOW_MAX_US = 180_000_000
"""The time allowed for progress while disks, links or CPUs are slowed down.

Simulated segments are tiny, so a follower may need hundreds of slow fsyncs to acknowledge one large
append.
"""
CALM_STEP_US = 100_000
FINE_STEP_US = 1_000
RESET_PER_MILLE = 800
"""The probability, in thousandths, that a peer gets a connection reset when a process exits.

Otherwise the connection times out.
"""


class Clients(Protocol):
    """The interface of the client workload, for both core-only and full-node simulations."""

    def start(self) -> None:
        """Start sending requests."""

    def calm(self) -> None:
        """Start counting the responses received after the last fault."""

    def pending(self) -> str:
        """Describe what the clients are still waiting for, or return '' if they are done."""

    def node_gone(self, machine: Machine) -> None:
        """Handle a process exit."""

    def read_done(self, token: int, index: int | None) -> None:
        """Handle the completion of a linearizable read.

        `index` is the log index at which the read was served, or None if the read failed.
        """


class World:
    """One simulation, which owns the machines, network, clients, faults and checkers and runs them."""

    def __init__(self, options: Options, *, level: str = "core") -> None:
        self.options = options
        self.level = level
        self.rng = RandomStream(options.seed)
        self.cluster_id = CLUSTER_ID
        """The ID of the ensemble, which a forced recovery changes."""
        self.loop = SimLoop()
        self.trace = Trace()
        self.network = Network(self.loop, self.rng.stream("network"), options.network, self.trace)
        self.disk_options = options.disk
        self.tcp = Tcp(self)
        self.by_member: dict[int, Machine] = {}
        self.machines = [
            Machine(self, number) for number in range(1, options.voters + options.spares + 1)
        ]
        self.clones: list[Machine] = []
        """Machines that run on copies of members' disks."""
        self.releases = Releases(self)
        initial_members = self.machines[: options.voters]
        self.initial_members = frozenset(machine.number for machine in initial_members)
        for machine in initial_members:
            machine.bind(machine.number)
        self.first_membership = Membership.initial(
            (
                Member(
                    machine.number,
                    machine.incarnation,
                    machine.address,
                    client_address=machine.client_address,
                )
                for machine in initial_members
            ),
            min(machine.feature_level for machine in initial_members),
        )
        self.checks = CheckerDispatcher(self, [checker() for checker in CHECKERS])
        self.clients: Clients = self._make_clients()
        self.administrator = Administrator(self)
        self.slow = SlowFaults(self)
        self.faults = Faults(self)
        self.load: list[LoadClient] = []
        self.calming = False

    def run(self) -> None:
        """Run the simulation to completion. Raise SimFailure if a check fails."""
        for machine in self.machines:
            machine.start()
        self.clients.start()
        if self.level == "node":
            self.tcp.start()
            Attacker(self).start()
            if self.options.load_during_faults:
                self.start_load()
        self.administrator.start()
        self.faults.start()
        self.releases.start()
        self.loop.run_until(self.options.faults_ms * 1000)
        self._calm()
        self.checks.at_end()
        if self.level == "node" and self.options.incidents:
            self.start_load()
            Incidents(self).run()
        elif self.level == "node" and self.options.moves:
            Moves(self).run()
            self.checks.at_end()
        elif self.level == "node" and self.options.restores:
            Restores(self).run()
        elif self.level == "node" and self.options.outages:
            Outages(self).run()

    def require_recovery(self) -> None:
        """Start all machines, and require that the ensemble becomes healthy and serves the load again."""
        since_us = self.loop.now_us

        def pending() -> str:
            is_served = any(client.served_us > since_us for client in self.load)
            return self._pending() if is_served else "no write is acknowledged"

        self._require_progress(pending, CALM_MAX_US)

    def start_load(self, **parameters: int) -> None:
        """Start a client on each machine that writes continuously, unless they are already running."""
        if not self.load:
            self.load = [LoadClient(machine, **parameters) for machine in self.machines]
            for client in self.load:
                client.start()

    def close(self) -> None:
        """End all processes. Call it when the simulation is no longer needed."""
        for machine in (*self.machines, *self.clones):
            machine.power_off()

    # Methods called by the simulated components

    def make_node(self, machine: Machine) -> Node:
        return FullNode(machine) if self.level == "node" else CoreNode(machine)

    def bootstraps(self, machine: Machine) -> bool:
        """Return whether the machine is an initial member that still has its original disk."""
        return machine.member in self.initial_members and machine.incarnations == 1

    def leader(self) -> Machine | None:
        """Return the leader with the highest term, or None."""
        leaders = [
            machine
            for machine in self.machines
            if machine.node is not None and machine.node.core.role is Role.LEADER
        ]
        return max(leaders, key=lambda machine: machine.node.core.term, default=None)  # type: ignore[union-attr]

    def running(self) -> list[Machine]:
        return [machine for machine in self.machines if machine.node is not None]

    def linked(self, one: Machine, other: Machine) -> bool:
        """Return whether two machines can reach each other in both directions."""
        return self.network.is_open(one.number, other.number) and self.network.is_open(
            other.number, one.number
        )

    def log(self, what: str, details: object = "") -> None:
        self.trace.add(self.loop.now_us, "--", what, details)

    def announce_gone(self, machine: Machine) -> None:
        """Close a dead process's connections. Each peer sees either a connection reset or a timeout."""
        if self.level == "node":
            assert machine.host is not None
            machine.host.process_gone(noticed=machine.rng.happens(RESET_PER_MILLE))
            return
        for peer in self.running():
            noticed = self.linked(peer, machine) and machine.rng.happens(RESET_PER_MILLE)
            if noticed and peer.loop is not None and peer.node is not None:
                peer.loop.after(200, peer.node.peer_reset, machine.member)

    def fail(self, kind: Kind, checker: str, message: str) -> NoReturn:
        """Add every machine's state to the trace and raise SimFailure."""
        for machine in self.machines:
            machine.trace("state", describe(machine))
        raise SimFailure(kind, checker, message)

    def _make_clients(self) -> Clients:
        return SessionClients(self) if self.level == "node" else CoreClients(self)

    def _calm(self) -> None:
        """End all faults and require the ensemble to make progress."""
        self.calming = True
        self.log("calm", "no more faults from here on")
        self.faults.stop()
        self.network.calm()
        self.disk_options = DiskOptions()
        for machine in self.machines:
            machine.files.crash_at = None
            machine.files.fail_at.clear()
            free_disk(machine)
        self.clients.calm()
        self._require_progress(self.slow.pending, SLOW_MAX_US)
        self.slow.lift()
        self._require_progress(self._pending, CALM_MAX_US)

    def _require_progress(self, pending: Callable[[], str], timeout_us: int) -> None:
        deadline_us = self.loop.now_us + timeout_us
        while reason := pending():
            if self.loop.now_us >= deadline_us:
                self.fail(Kind.LIVENESS, "progress", reason)
            # A process may detect an injected fault late, and exit after fault injection has ended. Restart any
            # stopped process on every iteration, so that the cluster can still recover.
            for machine in self.machines:
                machine.start()
            # The load writes at a period that divides the step, so every poll may fall inside a write, when the
            # followers are rightly behind. Before the deadline, therefore, also look between the writes.
            is_last_step = deadline_us - self.loop.now_us <= CALM_STEP_US
            self.loop.run_until(self.loop.now_us + (FINE_STEP_US if is_last_step else CALM_STEP_US))

    def _pending(self) -> str:
        """Describe what the simulation is still waiting for, or return '' if it is complete."""
        leader = self.leader()
        if leader is None or leader.node is None:
            return "no leader"
        core = leader.node.core
        if core.membership.is_joint or core.commit_index < core.config_index:
            return "a membership change has not completed"
        reason = (
            self.administrator.pending()
            or self.releases.pending()
            or pending_repair(core, self.machines)
            or self.clients.pending()
        )
        if reason:
            return reason
        for member in sorted(core.membership.member_ids):
            machine = self.by_member.get(member)  # None if the member was just added
            node = machine.node if machine is not None and machine.member == member else None
            if node is None or node.core.applied_index < core.commit_index:
                return f"member {member} has not caught up with entry {core.commit_index}"
        return ""


def describe(machine: Machine) -> str:
    """Format a machine's Raft state for a failure trace."""
    if machine.node is None or not hasattr(machine.node, "core"):
        return f"member {machine.member or '(none)'}, not running"
    core = machine.node.core
    membership = core.membership
    return (
        f"member {machine.member}, {core.role.value} of term {core.term}, vote {core.vote}, leader"
        f" {core.leader_id}, log {core.first_index}..{core.last_index} of term"
        f" {core.term_at(core.last_index)}, commit {core.commit_index}, applied {core.applied_index},"
        f" voters {sorted(membership.voters)}, outgoing {sorted(membership.outgoing)}, learners"
        f" {sorted(membership.learners)}"
    )
