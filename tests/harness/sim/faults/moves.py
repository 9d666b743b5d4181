"""Members that move to other addresses, and copies of volumes that start beside their originals.

See docs/design/membership.md#moves-and-copies.
"""

import copy
from collections.abc import Sequence
from enum import Enum, auto
from typing import TYPE_CHECKING

from harness.faulty_files import Survival
from harness.sim.checkers.base import CheckerDispatcher
from harness.sim.failure import Kind
from harness.sim.full_node import FullNode
from harness.sim.machine import Machine
from harness.sim.tcp import LOOPBACK
from raftkeeper.protocol.addresses import host_of

if TYPE_CHECKING:
    from harness.sim.world import World

STEP_US = 20_000
WATCH_US = 2_500_000
"""How long copies get to do harm: enough for a survey in which connections time out, and for an election."""
LINK_TIMEOUT_US = 4_500_000
"""The time after which a partition has broken even an idle link."""
CLONE_NUMBERS = 100
"""The offset between the machine numbers of an original and its copy."""
REJOIN_US = 12_000_000
"""How long a restarted pod may take to link to every voter, with power failures and lost packets."""


class OwnName(Enum):
    """Where a member's name leads on a clone of its machine."""

    ORIGINAL = auto()
    """Only DNS has the name."""
    LOOPBACK = auto()
    """`/etc/hosts` has Debian's line with 127.0.1.1."""
    OWN_IP = auto()
    """`/etc/hosts` has the clone's IP address, so that it looks like a restarted pod."""


class Moves:
    """Moves or copies the members of a healthy ensemble while its clients continue."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._rng = world.rng.stream("moves")
        world.start_load(interval_us=400_000, value_bytes=10)
        leader = world.leader()
        assert leader is not None
        assert leader.node is not None
        self.voters = [world.by_member[one] for one in sorted(leader.node.core.membership.voters)]

    def run(self) -> None:
        """Run one scenario, drawn from the seed."""
        if any(machine.is_incomplete for machine in self.voters):
            return  # A restart would lose this voter, and the others may then rightly refuse to move.
        rng = self._rng
        chosen = rng.sample(self.voters, rng.between(1, len(self.voters)))
        if len(self.voters) >= 3 and rng.happens(600):
            self._copy(chosen)
        elif rng.happens(200):
            self.restart_pod(chosen[0])
        elif rng.happens(300):
            for machine in chosen:
                self.move([machine], swap=False)
        else:
            self.move(chosen, swap=rng.happens(400))

    def _copy(self, chosen: Sequence[Machine]) -> None:
        rng = self._rng
        if rng.happens(400):
            self.clone(chosen, is_partitioned=rng.happens(500))
        elif rng.happens(300):
            self.copy_over_peer(*rng.sample(self.voters, 2))
        else:
            own_name = rng.pick(list(OwnName))
            original = rng.pick(self.voters)
            self.clone_machine(original, own_name, chosen, is_partitioned=rng.happens(500))

    def move(self, machines: Sequence[Machine], *, swap: bool) -> None:
        """Restart machines at new addresses, or at each other's, and require that the ensemble records them."""
        world, rng = self._world, self._rng
        old = [machine.address for machine in machines]
        new = [*old[1:], old[0]] if swap else [f"new-{address}" for address in old]
        world.tcp.silent_addresses.update(one for one in old if rng.happens(500))
        for machine, address in zip(machines, new, strict=True):
            machine.trace("moves", f"to {address}")
            machine.address = address
        # A minority can move without the others' knowledge.
        for machine in machines if 2 * len(machines) < len(self.voters) else self.voters:
            machine.listed = tuple(voter.address for voter in self.voters)
            machine.crash(Survival.KILLED, "stopped to be reconfigured")
            world.loop.after(rng.below(300_000), machine.start)
        for _ in range(rng.below(3)):
            world.loop.run_until(world.loop.now_us + rng.below(WATCH_US))
            victim = rng.pick(self.voters)
            victim.crash(rng.pick(list(Survival)), "during a move")
            world.loop.after(rng.below(300_000), victim.start)
        world.require_recovery()

    def clone(self, originals: Sequence[Machine], *, is_partitioned: bool) -> None:
        """Start copies with a new configuration, and require that no member links to one.

        In a partition, the originals keep a quorum, and the copies reach only the voters outside it.
        """
        world = self._world
        world.clones = [self.copy_of(machine) for machine in originals]
        others = [voter for voter in self.voters if voter not in originals]
        side = [*world.clones, *others[: (len(self.voters) - 1) // 2]]
        if is_partitioned:
            self._isolate(side)
            world.loop.run_until(world.loop.now_us + LINK_TIMEOUT_US * bool(others))
        for clone in world.clones:
            clone.listed = tuple(machine.address for machine in (*world.clones, *others))
            clone.start()
        # Isolated copies of all volumes cannot be told from a move, but they must stay apart afterward.
        may_form = is_partitioned and not others
        self._watch(may_form=may_form)
        world.network.calm()
        self._watch(may_form=may_form)
        if not may_form:
            originals[0].crash(Survival.KILLED, "restarted beside its copy")
            self._watch(may_form=False)
        self._discard_copies()

    def clone_machine(
        self,
        original: Machine,
        own_name: OwnName,
        restarted: Sequence[Machine],
        *,
        is_partitioned: bool,
    ) -> None:
        """Start a copy with an unchanged configuration, and require that no member links to it.

        The machines in `restarted` then forget what they have seen, while the copy keeps running. In a partition, the
        original keeps a quorum, and the copy reaches only the voters outside it.
        """
        world, rng = self._world, self._rng
        clone = self.copy_of(original)
        clone.address = original.address
        clone.listed = original.listed
        if own_name is not OwnName.ORIGINAL:
            target = LOOPBACK if own_name is OwnName.LOOPBACK else clone.ip
            clone.resolves[host_of(clone.address)] = target
        world.clones = [clone]
        clone.start()
        self._watch(may_form=False)
        if is_partitioned:
            others = [voter for voter in self.voters if voter is not original]
            self._isolate([clone, *others[: (len(self.voters) - 1) // 2]])
            self._watch(may_form=False, duration_us=LINK_TIMEOUT_US)
        for machine in restarted:
            machine.crash(Survival.KILLED, "restarted beside a copy")
            world.loop.after(rng.below(WATCH_US), machine.start)
        self._watch(may_form=False, duration_us=2 * WATCH_US)
        world.network.calm()
        self._discard_copies()

    def copy_over_peer(self, original: Machine, broken: Machine) -> None:
        """Start a stopped member's copy in the place of another member, and require that the original returns."""
        world, address = self._world, broken.address
        # As in ZooKeeper, every voter lists all addresses. That is read only at startup.
        for machine in self.voters:
            machine.listed = tuple(voter.address for voter in self.voters)
            machine.crash(Survival.KILLED, "stopped for a repair by copy")
            if machine not in {original, broken}:
                machine.start()
        clone = self.copy_of(original)
        clone.address = address
        clone.listed = broken.listed
        broken.address = ""
        world.clones = [clone]
        clone.start()
        self._watch(may_form=False, duration_us=2 * WATCH_US)
        original.start()
        self._watch(may_form=False)
        self._require_links(original, [voter for voter in self.voters if voter is not broken])
        broken.address = address
        self._discard_copies()

    def restart_pod(self, pod: Machine) -> None:
        """Restart a machine while the others' DNS caches have an old IP address, and require that it rejoins."""
        world, rng = self._world, self._rng
        name, _, port = pod.address.partition(":")
        for machine in world.machines:
            machine.resolves[name] = pod.ip if machine is pod else "ip-released"
        if rng.happens(500):
            world.tcp.silent_addresses.add(f"ip-released:{port}")
        pod.crash(Survival.KILLED, "restarted with a new IP address")
        world.loop.run_until(world.loop.now_us + 100_000 + rng.below(300_000))
        pod.start()
        self._require_links(pod, self.voters)
        for machine in world.machines:
            machine.resolves.clear()
        world.require_recovery()

    def copy_of(self, original: Machine) -> Machine:
        """Return a stopped machine with a copy of the disk of `original`."""
        # The checkers follow the originals only, because they expect one history for each member.
        unchecked = copy.copy(self._world)
        unchecked.checks = CheckerDispatcher(unchecked, [])
        clone = Machine(unchecked, CLONE_NUMBERS + original.number)
        clone.member, clone.incarnation = original.member, original.incarnation
        clone.feature_level = original.feature_level
        clone.files = original.files.copy().after_crash(Survival.KILLED, self._rng.twister())
        clone.trace("cloned", f"from {original.name}")
        return clone

    def _isolate(self, side: Sequence[Machine]) -> None:
        world = self._world
        for here in side:
            for there in (machine for machine in world.machines if machine not in side):
                world.network.cuts |= {(here.number, there.number), (there.number, here.number)}

    def _discard_copies(self) -> None:
        for clone in self._world.clones:
            clone.crash(Survival.KILLED, "the copy is discarded")
        self._world.require_recovery()

    def _require_links(self, machine: Machine, peers: Sequence[Machine]) -> None:
        world = self._world
        deadline_us = world.loop.now_us + REJOIN_US
        for peer in peers:
            while peer is not machine and _run_of(machine) not in _linked_runs(peer):
                if world.loop.now_us >= deadline_us:
                    message = (
                        f"{peer.name} does not accept {machine.name} as member {machine.member}"
                    )
                    world.fail(Kind.LIVENESS, "copies", message)
                world.loop.run_until(world.loop.now_us + STEP_US)

    def _watch(self, *, may_form: bool, duration_us: int = WATCH_US) -> None:
        world = self._world
        for _ in range(duration_us // STEP_US):
            world.loop.run_until(world.loop.now_us + STEP_US)
            for machine in (*world.machines, *(() if may_form else world.clones)):
                for clone in world.clones:
                    if _run_of(clone) in _linked_runs(machine):
                        message = (
                            f"{machine.name} counts the copy {clone.name} as member {clone.member}"
                        )
                        world.fail(Kind.SAFETY, "copies", message)


def _run_of(machine: Machine) -> int:
    """Return the number that identifies a machine's process to its peers, or 0 if it is not running."""
    return machine.node.links._run if isinstance(machine.node, FullNode) else 0


def _linked_runs(machine: Machine) -> set[int]:
    table = machine.node.links._link_table if isinstance(machine.node, FullNode) else None
    return {link.hello.run for link in table.links.values()} if table else set()
