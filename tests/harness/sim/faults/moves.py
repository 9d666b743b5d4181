"""Members that move to other addresses, and copies of volumes that start beside their originals (ADR 35)."""

import copy
from collections.abc import Sequence
from typing import TYPE_CHECKING

from harness.faulty_files import Survival
from harness.sim.checkers.base import CheckerDispatcher
from harness.sim.failure import Kind
from harness.sim.full_node import FullNode
from harness.sim.machine import Machine

if TYPE_CHECKING:
    from harness.sim.world import World

STEP_US = 20_000
WATCH_US = 2_500_000
"""How long copies get to do harm: enough for a survey in which connections time out, and for an election."""
LINK_TIMEOUT_US = 4_500_000
"""The time after which a partition has broken even an idle link."""
CLONE_NUMBERS = 100
"""The offset between the machine numbers of an original and its copy."""


class Moves:
    """Moves or copies the members of a healthy ensemble while its clients continue."""

    def __init__(self, world: "World") -> None:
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
        if len(self.voters) >= 3 and rng.happens(500):
            self.clone(chosen, is_partitioned=rng.happens(500))
        elif rng.happens(300):
            for machine in chosen:
                self.move([machine], swap=False)
        else:
            self.move(chosen, swap=rng.happens(400))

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
            for here in side:
                for there in (machine for machine in world.machines if machine not in side):
                    world.network.cuts |= {(here.number, there.number), (there.number, here.number)}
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
        for clone in world.clones:
            clone.crash(Survival.KILLED, "the copy is discarded")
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

    def _watch(self, *, may_form: bool) -> None:
        world = self._world
        for _ in range(WATCH_US // STEP_US):
            world.loop.run_until(world.loop.now_us + STEP_US)
            for machine in (*world.machines, *(() if may_form else world.clones)):
                table = (
                    machine.node.links._link_table if isinstance(machine.node, FullNode) else None
                )
                linked = {link.hello.address for link in table.links.values()} if table else set()
                for clone in world.clones:
                    if clone.address in linked:
                        message = (
                            f"{machine.name} counts the copy {clone.name} as member {clone.member}"
                        )
                        world.fail(Kind.SAFETY, "copies", message)
