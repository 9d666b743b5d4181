"""A model of the ensemble: disks, voters, learners, a leader, and membership changes that take time to commit.

Like a real ensemble, the model changes its membership by compare-and-swap and assigns member IDs from a counter. It
also checks that bootstrap happens only once and that no ID is reused.
"""

from dataclasses import dataclass, replace

from tests.model.leader import judged

from raftkeeper_operator.decide.facts import quorum
from raftkeeper_operator.observe.ensemble import OPERATOR_HOLDER, Ensemble, HeldGrant, Member

CATCH_UP_TICKS = 2
"""The number of ticks that a learner needs to catch up while there is a leader."""


class InvariantViolation(AssertionError):
    """The operator violated an invariant."""


class Rejected(Exception):
    """A request was rejected and had no effect."""


@dataclass
class Disk:
    """A member's persistent state. A new volume has a new disk."""

    incarnation: str
    member_id: int = 0
    cluster_id: str = ""
    recovery_epoch: int = 0
    term: int = 0
    last_index: int = 0
    """The index of the last entry on this disk. The ensemble appends one entry per tick."""
    has_old_data: bool = False
    """Whether the node has moved a member's data aside for a forced recovery, and has not joined since."""


class ModelEnsemble:
    """A model of the replicated membership and its leader.

    `up` holds the IDs of the running members, and is updated on each tick.
    """

    def __init__(self) -> None:
        self.cluster_id = ""
        self.recovery_epoch = 0
        self.bootstraps = 0
        self.members: tuple[Member, ...] = ()
        self.next_id = 1
        self.config_index = 0
        self.last_index = 0
        self.term = 0
        self.leader_id = 0
        self.leader_since_ms = 0
        self.before: tuple[tuple[Member, ...], int, int, HeldGrant | None] | None = None
        """The members, config index, next ID and grant to restore if the pending membership change is lost."""
        self.grant: HeldGrant | None = None
        self.now_ms = 0
        self.up: set[int] = set()
        self.progress: dict[int, int] = {}
        self.ids_committed: dict[int, str] = {}

    # State changes made by the simulation

    def bootstrap(self, initial_members: list[tuple[str, Disk]]) -> None:
        """Bootstrap the ensemble, assigning IDs 1 to n to the empty disks."""
        self.bootstraps += 1
        if self.bootstraps > 1:
            raise InvariantViolation("a second ensemble was bootstrapped")
        self.cluster_id = f"cluster-{self.bootstraps}"
        for number, (_, disk) in enumerate(initial_members, 1):
            disk.member_id, disk.cluster_id = number, self.cluster_id
        self.members = tuple(
            Member(number, "voter", address, disk.incarnation)
            for number, (address, disk) in enumerate(initial_members, 1)
        )
        self.next_id = len(initial_members) + 1
        self.last_index = self.config_index = 1

    def recover_from(
        self, survivor: Disk, address: str, epoch: int, incarnation: str
    ) -> ModelEnsemble:
        """Return a new single-member ensemble built from a survivor's disk."""
        new = ModelEnsemble()
        new.cluster_id, new.recovery_epoch = f"{self.cluster_id}+{epoch}", epoch
        new.bootstraps = 1
        new.members = (Member(self.next_id, "voter", address, incarnation),)
        new.next_id = self.next_id + 1
        new.ids_committed = dict(self.ids_committed)
        new.term = self.term + 10
        new.last_index = new.config_index = max(survivor.last_index, 1)
        survivor.incarnation, survivor.member_id = incarnation, self.next_id
        survivor.cluster_id, survivor.recovery_epoch = new.cluster_id, epoch
        return new

    def has_quorum(self) -> bool:
        voters = {member.id for member in self.members if member.votes}
        if not voters or len(voters & self.up) < quorum(len(voters)):
            return False
        if self.before is None:
            return True
        old = {member.id for member in self.before[0] if member.votes}
        return len(old & self.up) >= quorum(len(old))

    def serves(self) -> bool:
        """Return whether a leader answers reads. A stopped or cut-off leader keeps its role until the next tick."""
        return self.leader_id in self.up and self.has_quorum()

    def tick(self, now_ms: int, *, lose_change: bool) -> None:
        """Elect a leader, commit the pending change, and advance each member's replication progress."""
        self.now_ms = now_ms
        voters = {member.id for member in self.members if member.votes}
        lost_leader = self.leader_id not in self.up & voters
        if not self.has_quorum() or lost_leader:
            self.leader_id = 0
            if self.before is not None and (lose_change or not self.has_quorum()):
                self.members, self.config_index, self.next_id, self.grant = self.before
                self.before = None
        if self.leader_id == 0 and self.has_quorum():
            voters = {member.id for member in self.members if member.votes}
            self.leader_id = min(voters & self.up)
            self.term += 1
            self.leader_since_ms = now_ms
        if self.leader_id:
            self._commit()
            self.last_index += 1
        for member in self.members:
            caught = self.progress.get(member.id, 0)
            serving = member.id in self.up and self.leader_id
            self.progress[member.id] = caught + 1 if serving else 0

    def _commit(self) -> None:
        self.before = None
        for member in self.members:
            incarnation = self.ids_committed.setdefault(member.id, member.incarnation)
            if incarnation != member.incarnation:
                raise InvariantViolation(f"id {member.id} was given to another disk")

    def caught_up(self, member_id: int) -> bool:
        return self.progress.get(member_id, 0) >= CATCH_UP_TICKS

    # Simulation of the admin API

    def view(self) -> Ensemble | None:
        """Return the leader's response to /v1/members?linearizable=1, or None without a leader."""
        if not self.leader_id or not self.has_quorum():
            return None
        members = tuple(
            replace(
                member,
                role="leader" if member.id == self.leader_id else member.role,
                active=member.id in self.up,
                caught_up=self.caught_up(member.id),
                match_index=self.last_index if self.caught_up(member.id) else 0,
            )
            for member in self.members
        )
        pending = self.before is not None
        commit = self.config_index - 1 if pending else self.last_index
        ensemble = Ensemble(
            self.cluster_id,
            self.config_index,
            self.term,
            commit,
            self.leader_id,
            self.next_id,
            pending,
            False,
            members,
            self.leader_since_ms,
            self.recovery_epoch,
            grant=self.grant,
        )
        return judged(ensemble, self.now_ms)

    def set_grant(self, config_index: int, member_id: int, *, removal: bool | None) -> None:
        """Request the disruption grant for a restart or a removal, or revoke it if `removal` is None."""
        view = self.view()
        member = view.member(member_id) if view is not None else None
        if member is None:
            raise Rejected("NO_LEADER or UNKNOWN_MEMBER")
        has_grant = self.grant is not None and self.grant.member_id == member_id
        verdict = member.removal if removal else member.stop
        if removal is not None and not verdict.safe:
            raise Rejected("DISRUPTION_REFUSED")
        if has_grant if removal is None else (member.votes and not has_grant):
            self.change(config_index, list(self.members))
            self.grant = None if has_grant else HeldGrant(member_id, OPERATOR_HOLDER, self.now_ms)

    def change(self, config_index: int, members: list[Member], *, adds: bool = False) -> None:
        """Propose a membership change with compare-and-swap. It commits on a later tick."""
        if config_index < 1:
            raise InvariantViolation("a membership call without compare-and-swap")
        if not self.leader_id or not self.has_quorum():
            raise Rejected("NO_LEADER")
        if config_index != self.config_index:
            raise Rejected("CONFIG_INDEX_STALE")
        if self.before is not None:
            raise Rejected("CHANGE_IN_PROGRESS")
        voters = {member.id for member in members if member.votes}
        old = {member.id for member in self.members if member.votes}
        if not voters:
            raise Rejected("LAST_VOTER")
        stopping = {self.grant.member_id} if self.grant else set()
        if voters != old and len(voters & self.up - stopping) < quorum(len(voters)):
            raise Rejected("QUORUM_AT_RISK")
        if any(not self.caught_up(member) for member in voters - old):
            raise Rejected("NOT_CAUGHT_UP")
        self.before = (self.members, self.config_index, self.next_id, self.grant)
        self.members = tuple(members)
        if not stopping <= {member.id for member in members}:
            self.grant = None
        self.next_id += adds
        self.last_index += 1
        self.config_index = self.last_index

    def transfer(self, leaving: int, to: int) -> None:
        """Transfer leadership to `to`, if `leaving` is the leader and `to` has caught up."""
        if self.leader_id != leaving or self.before is not None:
            raise Rejected("NOT_LEADER")
        if to not in self.up or not self.caught_up(to):
            raise Rejected("TRANSFER_REJECTED")
        self.leader_id = to
        self.term += 1
