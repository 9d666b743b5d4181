"""A simulated administrator that adds, promotes, removes and replaces members.

The administrator periodically compares the membership with its target, and asks the leader for the next change. A
machine that lost its disk rejoins under a new member ID, which replaces the old ID. Every requested change is safe,
so any data loss indicates a bug in the Raft core.
"""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from harness.sim.faults.log_truncation import clear_recovered
from harness.sim.faults.state_divergence import is_known_diverged
from raftkeeper.admin.disruptions import standing_of
from raftkeeper.protocol.disruption import tally_voters
from raftkeeper.raft import (
    AddLearner,
    Change,
    ChangeRejected,
    Membership,
    NotLeader,
    Promote,
    Remove,
    Replace,
    SetMembers,
    TransferRejected,
)
from raftkeeper.raft.messages import NO_MEMBER

if TYPE_CHECKING:
    from harness.sim.machine import Machine
    from harness.sim.world import World

POLL_US = 60_000
VOTERS_MAX = 7


class Administrator:
    """A simulated administrator that asks the current leader to change the membership until it matches a target."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._rng = world.rng.stream("operator")
        self._target = set(range(1, world.options.voters + 1))
        """The numbers of the machines that should be voters."""

    def start(self) -> None:
        self._world.loop.after(POLL_US, self._reconcile)

    def change_target(self) -> None:
        """Add a machine to the target voter set, or remove one from it.

        The set may end up with an even size, but is never empty.
        """
        numbers = [machine.number for machine in self._world.machines]
        outside = [number for number in numbers if number not in self._target]
        if outside and (len(self._target) <= 1 or self._rng.happens(500)):
            self._target.add(self._rng.pick(outside))
        elif len(self._target) > 2:
            self._target.discard(self._rng.pick(sorted(self._target)))
        self._world.log("target", f"voters on machines {sorted(self._target)}")

    def transfer(self) -> None:
        """Transfer leadership to a random voter, or let the leader choose the target."""
        leader = self._world.leader()
        if leader is None or leader.node is None or leader.loop is None:
            return
        voters = sorted(leader.node.core.membership.voters)
        to = self._rng.pick(voters) if voters and self._rng.happens(600) else NO_MEMBER
        leader.loop.soon(self._transfer, leader, to)

    def may_wipe(self, machine: Machine) -> bool:
        """Return whether this machine's disk can be wiped without losing an acknowledged entry.

        After one disk is wiped, no other may be wiped until all members know that the wiped member
        has been removed.
        """
        if machine.member == 0:
            return False
        for other in self._world.machines:
            if other.node is None:
                if other is not machine:
                    return False  # the other node is down, so its view of the membership is unknown
                continue
            membership = other.node.core.membership
            voters = membership.voters | membership.outgoing
            if any(self._is_lost(membership, member) for member in voters):
                return False
            for half in (membership.voters, membership.outgoing):
                if machine.member in half and len(half) < 3:
                    return False
        return True

    def pending(self) -> str:
        """Describe the next pending membership change, or return '' if the target is reached."""
        leader = self._world.leader()
        if leader is None or leader.node is None:
            return "no leader"
        step = next(self._steps(leader), None)
        return f"membership change {step} is still pending" if step is not None else ""

    def _is_lost(self, membership: Membership, member: int) -> bool:
        """Return whether this member's disk is gone, or will be discarded once its corruption is detected."""
        machine = self._machine_of(membership, member)
        return machine is None or machine.is_incomplete

    def _machine_of(self, membership: Membership, member: int) -> Machine | None:
        details = membership.member(member)
        for machine in self._world.machines:
            if details is not None and machine.incarnation == details.incarnation:
                return machine
        return None

    def _reconcile(self) -> None:
        self._world.loop.after(POLL_US, self._reconcile)
        clear_recovered(self._world.machines)
        self._wipe_removed()
        self._wipe_corrupt()
        self._adopt()
        leader = self._world.leader()
        if leader is not None and leader.loop is not None:
            leader.loop.soon(self._propose_next, leader)

    def _wipe_removed(self) -> None:
        """Wipe the disks of removed members, so that they can rejoin under a new ID.

        The wipe is delayed by a random time, which gives a removed member a chance to disrupt the ensemble.
        """
        leader = self._world.leader()
        if leader is None or leader.node is None:
            return
        core = leader.node.core
        membership = core.membership_at(core.commit_index)
        for machine in self._world.machines:
            gone = 0 < machine.member < membership.next_id
            if gone and machine.member not in membership.member_ids and self._rng.happens(200):
                machine.trace("cleaned", f"after member {machine.member} was removed")
                machine.wipe()

    def _wipe_corrupt(self) -> None:
        """Wipe machines whose node refuses to start on corrupt data, as the error message advises."""
        for machine in self._world.machines:
            if machine.is_rejected and self._rng.happens(300):
                machine.trace("wiped", f"the corrupt disk of member {machine.member}")
                machine.wipe()

    def _adopt(self) -> None:
        """Start each empty machine once a committed membership has assigned it a member ID."""
        for machine in self._world.machines:
            if machine.member:
                continue
            for other in self._world.running():
                if other.node is None:
                    continue
                core = other.node.core
                for member in core.membership_at(core.commit_index).members:
                    if member.incarnation == machine.incarnation:
                        machine.bind(member.id)
            machine.start()

    def _propose_next(self, leader: Machine) -> None:
        """Propose the first pending change that the leader accepts."""
        if leader.node is None:
            return
        core = leader.node.core
        for change in self._steps(leader):
            try:
                core.change(change, core.config_index)
            except NotLeader:
                return
            except ChangeRejected:
                continue
            leader.trace("changes", change)
            return

    def _steps(self, leader: Machine) -> Iterator[Change]:
        """Yield the possible changes that move the membership toward the target, in order of preference."""
        assert leader.node is not None
        membership = leader.node.core.membership
        machines = self._world.machines
        ids = {member.incarnation: member.id for member in membership.members}
        # Never promote a member whose disk is corrupt, because that disk will be discarded. If the cluster had only
        # one voter, the promotion would leave it with two voters and no quorum.
        joining = [
            ids[machine.incarnation]
            for machine in machines
            if machine.number in self._target
            and ids.get(machine.incarnation, 0) in membership.learners
            and not machine.is_incomplete
        ]
        at = {member: self._machine_of(membership, member) for member in membership.member_ids}
        leaving = [
            member
            for member in sorted(membership.voters)
            if (machine := at[member]) is None or machine.number not in self._target
        ]
        # The admin API gives no vote to a member that reports a divergence.
        if any(is_known_diverged(at[member]) for member in joining):
            return
        # If the only voter has diverged, a learner is about to report a divergence. Wait until it has adopted the
        # voter's state.
        voting = [at[member] for member in membership.voters]
        if joining and all(machine is not None and machine.is_diverged for machine in voting):
            return
        lost = [member for member in leaving if at[member] is None]
        if lost or any(machine is not None and machine.is_incomplete for machine in at.values()):
            # While any member has lost data, remove only the voters whose disks are gone. Removing a healthy voter
            # at this point could break the quorum.
            leaving = lost
        if len(joining) > 1 and len(leaving) == len(joining):
            voters = membership.voters.difference(leaving).union(joining)
            yield SetMembers(voters, membership.learners - voters)
        for old, new in zip(leaving, joining, strict=False):
            yield Replace(old, new)
        for new in joining:
            if len(membership.voters) < VOTERS_MAX:
                yield Promote(new)
        for machine in machines:
            # The admin API refuses to add a machine whose software does not support the cluster's feature level.
            # Apply the same rule here.
            can_read = machine.feature_level >= membership.level
            if machine.number in self._target and machine.incarnation not in ids and can_read:
                yield AddLearner(
                    machine.incarnation,
                    machine.address,
                    client_address=machine.client_address,
                )
        if len(membership.voters) > len(self._target) or not self._rng.happens(900):
            # Remove surplus voters. Occasionally remove a voter early, before its replacement is ready.
            yield from (Remove(old) for old in leaving if self._may_remove(leader, old))
        for old in sorted(membership.learners):
            machine = at[old]
            if machine is None or machine.number not in self._target:
                yield Remove(old)

    def _may_remove(self, leader: Machine, voter: int) -> bool:
        """Return whether a voter may be removed. The admin API's rule decides if only a diverged voter would remain.

        A sole voter that knows of its divergence is never repaired. A seed fails if that rule lets this happen.
        """
        node: Any = leader.node
        membership = node.core.membership
        remaining = membership.voters - {voter}
        machines = [self._machine_of(membership, member) for member in remaining]
        if len(machines) != 1 or machines[0] is None or not machines[0].is_diverged:
            return True
        standings = [standing_of(one) for one in node.driver.members() if one.id in remaining]
        keeps_quorum, _ = tally_voters(standings, grant=None)
        return keeps_quorum

    def _transfer(self, leader: Machine, to: int) -> None:
        if leader.node is None:
            return
        try:
            leader.node.core.transfer(to)
        except NotLeader, TransferRejected:
            return
        leader.trace("transfers", f"leadership to member {to or '(any)'}")
