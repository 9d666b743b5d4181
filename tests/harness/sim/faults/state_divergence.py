"""Silently makes one member's state diverge, as a memory error would. The others must detect it.

The fault changes only the digest that the member reports. Client reads stay correct, so the other checkers still
apply. The wrong digest persists across restarts until the member's state is replaced. Only one member diverges at a
time, so that the rest can outvote it.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from harness.sim.machine import Machine
    from harness.sim.world import World
    from raftkeeper.raft import RaftCore


class DivergenceFaults:
    """Injects state divergence, using a separate random stream so that other faults are unaffected."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.rng = world.rng.stream("wrong states")

    def diverge(self) -> None:
        """Make a random running member diverge, unless one already has."""
        running = [machine for machine in self._world.running() if hasattr(machine.node, "driver")]
        if running and not any(machine.is_diverged for machine in self._world.machines):
            machine = self.rng.pick(running)
            machine.trace("diverges", f"the state of member {machine.member}")
            machine.is_diverged = True


def adopt_sole_voters_state(world: World) -> None:
    """End the divergence of a sole voter, because a learner has installed a snapshot.

    A sole voter cannot be outvoted, so its learners are repaired to its state. No snapshot carries the injected
    divergence, so the two are made to agree by removing it from the voter. Otherwise no repair could succeed.
    """
    leader = world.leader()
    if leader is None or leader.node is None:
        return
    membership = leader.node.core.membership
    if membership.voters | membership.outgoing == {leader.member}:
        leader.is_diverged = False


def is_known_diverged(machine: Machine | None) -> bool:
    """Return whether a machine's node has found that its state differs from the majority's."""
    driver = getattr(machine.node, "driver", None) if machine else None
    return driver is not None and bool(driver.installer.diverged)


def pending_repair(core: RaftCore, machines: list[Machine]) -> str:
    """Describe a member whose divergence has not been repaired, or return '' if there is none."""
    voters = core.membership.voters
    for machine in machines:
        installer = getattr(getattr(machine.node, "driver", None), "installer", None)
        if machine.member not in core.membership.member_ids or installer is None:
            continue
        # A member can be identified as diverged only if the other voters form a majority, so expect a repair only
        # in that case. If there are just two voters and they disagree, either one could be wrong.
        is_known = 2 * len(voters - {machine.member}) > len(voters)
        if (machine.is_diverged and is_known) or installer.diverged:
            return f"the diverged state of member {machine.member} has not been repaired"
    return ""
