"""A fake ensemble that applies Raft's real membership rules, without a log or network."""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from types import SimpleNamespace
from typing import Any

from raftkeeper.raft import (
    AddLearner,
    Change,
    ChangeRejected,
    ChangeRejection,
    Member,
    Membership,
    NotLeader,
    TransferRejected,
)
from raftkeeper.raft.membership_change import decide_change, leave_joint
from raftkeeper.server.basics.feature_level import FEATURE_LEVEL
from raftkeeper.server.driver.operations import ShedRound
from raftkeeper.server.ensemble.views import EnsembleStatus, MemberStatus

CLUSTER = bytes(range(16))


def incarnation(number: int) -> bytes:
    """Return a deterministic incarnation ID (the ID of a data directory) for a member."""
    return number.to_bytes(16, "big")


def member(number: int) -> Member:
    """Return a member with a default address, zone and priority."""
    return Member(number, incarnation(number), f"10.0.0.{number}:2888", f"zone{number % 3}", 1)


@dataclass
class FakeEnsemble:
    """A fake of the node interfaces that the admin API uses. It shows the ensemble as member `own` sees it."""

    own: int = 1
    leader: int = 1
    membership: Membership = field(
        default_factory=lambda: Membership.initial([member(1), member(2), member(3)])
    )
    config_index: int = 10
    silent: set[int] = field(default_factory=set)
    lagging: set[int] = field(default_factory=set)
    hung_disks: set[int] = field(default_factory=set)
    """The members that look healthy, but store nothing."""
    done: list[Change] = field(default_factory=list)
    transfers: list[int] = field(default_factory=list)
    leader_confirmed: bool = True
    hangs: bool = False
    loses: bool = False
    """If True, the leader changes after each membership proposal, and the proposal is never committed."""
    clients: int = 3
    rounds: tuple[ShedRound, ...] = ()
    draining: bool = False
    drained: bool = False
    """Whether the last drain request also asked for a leadership transfer."""
    busy: bool = False
    is_leader_new: bool = False
    foreign: set[int] = field(default_factory=set)
    """The IDs of the nodes that belong to another ensemble."""
    outdated: set[int] = field(default_factory=set)
    """The IDs of the nodes that support only the current feature level. Other nodes also support the next level."""
    small: set[int] = field(default_factory=set)
    """The IDs of the nodes that cannot hold the state."""
    zones: dict[int, str] = field(default_factory=dict)
    priorities: dict[int, int] = field(default_factory=dict)
    """The leader priority that each node reports when it is discovered, by node ID."""
    ineligible: dict[int, str] = field(default_factory=dict)
    """For each member that is ineligible to lead, the reason."""
    unlinked: dict[int, set[int]] = field(default_factory=dict)
    """For each member, the voters that it has reported no link to."""
    restart_blockers: dict[int, str] = field(default_factory=dict)
    removed: set[int] = field(default_factory=set)
    """Removed members that still have their old data directory."""
    status_role: str = ""
    """If set, the role that this member reports in its status instead of its actual role."""

    def status(self) -> EnsembleStatus:
        return EnsembleStatus(
            member_id=self.own,
            role=self.status_role or ("leader" if self.own == self.leader else "follower"),
            leader_id=self.leader,
            term=3,
            commit_index=self.config_index - self.busy,
            applied_index=self.config_index,
            last_index=self.config_index,
            config_index=self.config_index,
            level_in_use=self.membership.level,
            is_joint=False,
            transferring=0,
            diverged="",
            grant=self.membership.grant,
            is_leader_new=self.is_leader_new,
        )

    def members(self) -> tuple[MemberStatus, ...]:
        return tuple(
            MemberStatus(
                id=m.id,
                role=self._role(m.id),
                address=m.address,
                zone=m.zone,
                priority=m.priority,
                client_address=m.client_address,
                incarnation=m.incarnation,
                match_index=0 if m.id in self.hung_disks else self.config_index,
                state="replicate",
                caught_up=m.id not in self.lagging,
                active=m.id not in self.silent,
                last_contact_ms=5,
                feature_level=0 if m.id in self.silent else 1,
                link_up=m.id not in self.silent,
                ineligible=self.ineligible.get(m.id, ""),
                unlinked=frozenset(self.unlinked.get(m.id, ())),
                restart_blocker=self.restart_blockers.get(m.id, ""),
            )
            for m in self.membership.members
        )

    def next_id(self) -> int:
        return self.membership.next_id

    def needed_bytes(self) -> int:
        return 90

    def founds_alone(self) -> bool:
        return False

    def peer_address(self) -> str:
        return f"10.0.0.{self.own}:2888"

    def why_not_promote(self, member: int) -> str:
        return "too small" if member in self.small else ""

    def _role(self, number: int) -> str:
        if number == self.leader:
            return "leader"
        return "voter" if number in self.membership.voters else "learner"

    async def change(self, change: Change, config_index: int, *, timeout_s: float) -> int:
        if self.own != self.leader:
            raise NotLeader(self.leader)
        if config_index != self.config_index:
            raise ChangeRejected(ChangeRejection.STALE)
        after = decide_change(self.membership, change)
        for joining in (after.voters - self.membership.voters) & self.lagging:
            raise ChangeRejected(ChangeRejection.NOT_CAUGHT_UP, joining)
        self.done.append(change)
        if self.hangs:
            raise TimeoutError
        if self.loses:
            self.leader = 2
            return self.config_index + 1
        self.membership = leave_joint(after) if after.is_joint else after
        self.config_index += 1
        return self.config_index

    async def transfer(self, to: int, *, timeout_s: float) -> int:
        if len(self.membership.voters) == 1:
            raise TransferRejected("no other voter is reachable")
        if self.hangs:
            raise TimeoutError
        self.transfers.append(to)
        self.leader = to or min(self.membership.voters - {self.own})
        return self.leader

    async def barrier(self, *, timeout_s: float) -> None:
        if not self.leader_confirmed:
            raise NotLeader(0)

    async def wait(self, done: Callable[[], bool], timeout_s: float) -> None:
        if not done():
            raise TimeoutError

    async def drain(self, *, leadership: bool, timeout_s: float) -> int:
        self.drained = leadership
        self.draining, self.clients = True, 0
        return 0

    def undrain(self) -> None:
        self.draining = False

    def shed(self, count: int, imbalance: int, expected_round: int | None) -> int:
        if expected_round not in {None, len(self.rounds) + 1}:
            return 0
        shed = min(count, self.clients)
        self.rounds = (*self.rounds, ShedRound(len(self.rounds) + 1, 0, shed, imbalance))
        self.clients -= shed
        return shed

    def shed_rounds(self) -> tuple[ShedRound, ...]:
        return self.rounds

    async def discover(self, address: str, timeout_s: float) -> Any:
        number = int(address.partition(":")[0].rpartition(".")[2])
        if number in self.silent:
            return None
        if number in self.foreign:
            return SimpleNamespace(
                cluster_id=b"another ensemble",
                member_id=1,
                incarnation=incarnation(number),
                feature_level=FEATURE_LEVEL,
            )
        same = (m.id for m in self.membership.members if m.incarnation == incarnation(number))
        known = next(same, 0)
        if number in self.removed:
            known = number
        return SimpleNamespace(
            cluster_id=CLUSTER if known else bytes(16),
            member_id=known,
            incarnation=incarnation(number),
            feature_level=FEATURE_LEVEL if number in self.outdated else FEATURE_LEVEL + 1,
            zone=self.zones.get(number, ""),
            priority=self.priorities.get(number, 1),
            client_address=f"10.0.0.{number}:2181",
            capacity_bytes=89 if number in self.small else 90,
        )

    def seen_by(self, own: int) -> FakeEnsemble:
        """Return a copy of the ensemble as member `own` would see it after becoming leader.

        Only the replicated state is copied.
        """
        return replace(self, own=own, leader=own, done=[], transfers=[])

    @property
    def added(self) -> list[AddLearner]:
        return [change for change in self.done if isinstance(change, AddLearner)]
