"""Point-in-time views of the ensemble for the admin API."""

from collections.abc import Mapping
from dataclasses import dataclass

from raftkeeper.raft import Grant, Membership, RaftCore, Role
from raftkeeper.raft.progress import REPLICATE
from raftkeeper.server.interfaces import PeerLinks


@dataclass(frozen=True, slots=True)
class EnsembleStatus:
    """This member's view of its own state."""

    member_id: int
    role: str
    """One of leader, follower, learner, candidate or pre-candidate."""
    leader_id: int
    """The current leader, or 0 if unknown."""
    term: int
    commit_index: int
    applied_index: int
    last_index: int
    config_index: int
    level_in_use: int
    is_joint: bool
    transferring: int
    diverged: str
    """Why this member's state differs from the ensemble's, or '' if no divergence has been detected."""
    grant: Grant | None = None
    is_leader_new: bool = False
    """Whether the leader was elected too recently to know which members are down."""


@dataclass(frozen=True, slots=True)
class MemberStatus:
    """The status of one member. Only the leader knows its replication progress."""

    id: int
    role: str
    """One of leader, voter, learner, or leaving (a voter that a joint change is removing)."""
    address: str
    zone: str
    priority: int
    client_address: str
    """The host:port that the member advertises to clients, or empty if unknown."""
    incarnation: bytes
    match_index: int | None
    state: str
    caught_up: bool | None
    active: bool | None
    last_contact_ms: int | None
    link_up: bool
    ineligible: str | None
    """The reason why the member should not be the leader: '' if it is eligible, or None if unknown."""
    feature_level: int
    """The highest feature level that the member supports, or 0 if it is disconnected."""
    unlinked: frozenset[int] = frozenset()
    """The voters to which the member has reported that it lacks a link."""
    restart_blocker: str = ""
    """Why the member could not rejoin after a restart, or ''. Show it with `member_reports.describe`."""
    has_new_leader: bool = False
    """Whether the leader was elected too recently to have measured whether the member keeps up."""

    @property
    def in_sync(self) -> bool | None:
        """Whether health reports count the member as in sync. Decisions use the stricter `caught_up`.

        Without this allowance, every leadership transfer would degrade the ensemble for a few heartbeats.
        """
        is_replicating = self.link_up and self.state == REPLICATE.value and bool(self.match_index)
        return (self.has_new_leader and is_replicating) or self.caught_up


def list_members(
    core: RaftCore,
    links: PeerLinks,
    tick_s: float,
    own_ineligible: str,
    unlinked: Mapping[int, frozenset[int]],
    *,
    restart_blockers: Mapping[int, str],
    is_leader_new: bool,
) -> tuple[MemberStatus, ...]:
    """Return the status of every current member, ordered by ID."""
    me = core.config.member_id
    progress = {view.member: view for view in core.followers()}
    membership = core.membership
    found: list[MemberStatus] = []
    for member in membership.members:
        view = progress.get(member.id)
        leads = core.role is Role.LEADER and member.id == me
        found.append(
            MemberStatus(
                id=member.id,
                role=_role(member.id, core.leader_id, membership),
                address=member.address,
                zone=member.zone,
                priority=member.priority,
                client_address=member.client_address,
                incarnation=member.incarnation,
                match_index=view.match_index if view else core.persisted_index if leads else None,
                state=view.state.value if view else "",
                caught_up=view.caught_up if view else True if leads else None,
                active=view.active if view else True if leads else None,
                last_contact_ms=int(view.ticks_silent * tick_s * 1000) if view else None,
                link_up=member.id == me or links.is_up(member.id),
                ineligible=view.ineligible if view else own_ineligible if member.id == me else None,
                feature_level=core.config.level_max
                if member.id == me
                else links.level_of(member.id),
                unlinked=unlinked.get(member.id, frozenset()),
                restart_blocker=restart_blockers.get(member.id, ""),
                has_new_leader=is_leader_new,
            )
        )
    return tuple(found)


def _role(member: int, leader: int, membership: Membership) -> str:
    if member == leader:
        return "leader"
    if member in membership.voters:
        return "voter"
    return "learner" if member in membership.learners else "leaving"


def describe_role(core: RaftCore) -> str:
    """Return the name of the core's role, or `learner` for a non-voting follower."""
    if core.role is Role.FOLLOWER and core.config.member_id in core.membership.learners:
        return "learner"
    return core.role.value
