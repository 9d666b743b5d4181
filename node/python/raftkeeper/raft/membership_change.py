"""Membership change requests, and the memberships that result from them.

Joint consensus
---------------
Members learn of a new membership at different times. If member 4 replaced member 3 in a single
step, some members would briefly count the old voters and others the new ones, and one term could
have two leaders:

    voters 1 2 3      members 2 and 3 are a majority, and elect member 2
    voters 1 2 4      members 1 and 4 are a majority, and elect member 1

Changing one voter at a time is safe, because the old and new majorities always overlap, but it reduces
availability. Adding member 4 first leaves four voters. Members 3 and 4 are often in the same zone, so a failure of
that zone would lose the quorum. Removing member 3 first leaves two voters, neither of which may fail.

So a change of voters goes through a *joint* membership, in which every election and commit needs a
majority of both the old and the new voters. The leader leaves the joint membership as soon as it is
committed.

    1 2 3  ──►  1 2 3 and 1 2 4  ──►  1 2 4

A change that does not affect the voters takes one step. Only one change runs at a time. Each
request names the membership that it is based on, so a duplicate is rejected instead of being
applied twice.

See the Raft thesis, section 4.3, and `tests/scenarios/scenarios/replace.txt`.
"""

from dataclasses import dataclass, replace
from enum import Enum
from typing import assert_never

from raftkeeper.raft.membership import Grant, Member, Membership
from raftkeeper.raft.messages import NO_MEMBER, MemberId


@dataclass(frozen=True, slots=True)
class AddLearner:
    """A request to add a learner. Its ID will be `Membership.next_id`."""

    incarnation: bytes
    address: str
    zone: str = ""
    priority: int = 1
    client_address: str = ""


@dataclass(frozen=True, slots=True)
class Promote:
    """A request to promote a caught-up learner to voter."""

    member: MemberId


@dataclass(frozen=True, slots=True)
class Remove:
    """A request to remove a voter or learner permanently. Its ID is never reused."""

    member: MemberId


@dataclass(frozen=True, slots=True)
class Replace:
    """A request to replace a voter with a caught-up learner in a single change."""

    leaving: MemberId
    joining: MemberId


@dataclass(frozen=True, slots=True)
class SetMembers:
    """A request to set the roles of existing members in a single change, and to remove all members not listed."""

    voters: frozenset[MemberId]
    learners: frozenset[MemberId]


@dataclass(frozen=True, slots=True)
class Update:
    """A request to update a member's addresses, zone and priority."""

    member: MemberId
    address: str
    zone: str
    priority: int
    client_address: str | None = None
    """The address to advertise to clients: empty for no address, or None to keep the current one."""


@dataclass(frozen=True, slots=True)
class RecordAddresses:
    """A request to record the addresses (host:port) that members have in their own configuration."""

    client: tuple[tuple[MemberId, str], ...] = ()
    peer: tuple[tuple[MemberId, str], ...] = ()
    """The members that have moved. The caller must have checked that they are not copies.

    See docs/design/membership.md#moves-and-copies.
    """


@dataclass(frozen=True, slots=True)
class RaiseLevel:
    """A request to raise the feature level permanently.

    The caller must have checked that every member supports the new level. If a member joins after that check, the
    config index changes and the request is rejected.
    """

    level: int


@dataclass(frozen=True, slots=True)
class SetGrant:
    """A request to record a disruption grant, or to end it. The caller must have checked that it is safe."""

    grant: Grant | None


type Change = (
    AddLearner
    | Promote
    | Remove
    | Replace
    | SetMembers
    | Update
    | RecordAddresses
    | RaiseLevel
    | SetGrant
)


class ChangeRejection(Enum):
    """The reason why a membership change was rejected."""

    STALE = "the membership has changed; read it again and retry"
    BUSY = (
        "a membership change or leadership transfer is in progress, or the leader was just elected"
    )
    UNKNOWN_MEMBER = "there is no such member"
    WRONG_ROLE = "only a learner can become a voter, and only a voter can be replaced"
    NOT_CAUGHT_UP = "the learner has not caught up yet"
    LAST_VOTER = "the last voter cannot be removed"
    EXISTS = "a member with this incarnation (data directory) already exists"


class ChangeRejected(Exception):
    """A membership change was rejected and had no effect."""

    def __init__(self, reason: ChangeRejection, member: MemberId = NO_MEMBER) -> None:
        super().__init__(reason.value)
        self.reason = reason
        self.member = member
        """The ID of the member that the rejection concerns. For EXISTS, this is the ID of the existing member."""


def decide_change(current: Membership, change: Change) -> Membership:
    """Return the next membership after applying `change`. It is a joint membership if the set of voters changes.

    Raises:
        ChangeRejected: The change is not valid for the current membership.
    """
    match change:
        case AddLearner(incarnation, address, zone, priority, client_address):
            for member in current.members:
                if incarnation and member.incarnation == incarnation:
                    raise ChangeRejected(ChangeRejection.EXISTS, member.id)
            joining = Member(current.next_id, incarnation, address, zone, priority, client_address)
            return _build(
                current,
                current.voters,
                current.learners | {joining.id},
                (*current.members, joining),
            )
        case Promote(member_id):
            _check_role(current, member_id, current.learners)
            return _build(current, current.voters | {member_id}, current.learners - {member_id})
        case Remove(member_id):
            _check_role(current, member_id, current.member_ids)
            if current.voters == {member_id}:
                raise ChangeRejected(ChangeRejection.LAST_VOTER)
            return _build(current, current.voters - {member_id}, current.learners - {member_id})
        case Replace(leaving, joining_id):
            _check_role(current, leaving, current.voters)
            _check_role(current, joining_id, current.learners)
            return _build(
                current, current.voters - {leaving} | {joining_id}, current.learners - {joining_id}
            )
        case SetMembers(voters, learners):
            for member_id in sorted(voters | learners):
                _check_role(current, member_id, current.member_ids)
            if not voters:
                raise ChangeRejected(ChangeRejection.LAST_VOTER)
            return _build(current, voters, learners - voters)
        case Update(member_id, address, zone, priority, advertise):
            _check_role(current, member_id, current.member_ids)
            details = tuple(
                replace(
                    member,
                    address=address,
                    zone=zone,
                    priority=priority,
                    client_address=member.client_address if advertise is None else advertise,
                    is_client_address_assigned=member.is_client_address_assigned
                    if advertise is None
                    else bool(advertise),
                )
                if member.id == member_id
                else member
                for member in current.members
            )
            return _build(current, current.voters, current.learners, details)
        case RecordAddresses():
            return _record_addresses(current, change)
        case RaiseLevel(level):
            if level <= current.level:
                raise ChangeRejected(ChangeRejection.STALE)
            return replace(current, level=level)
        case SetGrant(grant):
            if grant is not None:
                _check_role(current, grant.member, current.voters)
            return replace(current, grant=grant)
    assert_never(change)


def leave_joint(joint: Membership) -> Membership:
    """Return the final membership after `joint`, without the outgoing voters."""
    return _build(joint, joint.voters, joint.learners)


def _record_addresses(current: Membership, change: RecordAddresses) -> Membership:
    members = {member.id: member for member in current.members}
    for member_id, _ in (*change.client, *change.peer):
        _check_role(current, member_id, current.member_ids)
    for member_id, address in change.client:
        members[member_id] = replace(
            members[member_id], client_address=address, is_client_address_assigned=False
        )
    for member_id, address in change.peer:
        member = members[member_id]
        members[member_id] = replace(member, address=address, moves=member.moves + 1)
    return _build(current, current.voters, current.learners, tuple(members.values()))


def _build(
    current: Membership,
    voters: frozenset[MemberId],
    learners: frozenset[MemberId],
    details: tuple[Member, ...] | None = None,
) -> Membership:
    outgoing = current.voters if voters != current.voters else frozenset()
    return Membership.of(
        voters,
        learners,
        outgoing,
        details or current.members,
        current.next_id,
        level=current.level,
        grant=current.grant,
    )


def _check_role(current: Membership, member: MemberId, allowed: frozenset[MemberId]) -> None:
    if member not in current.member_ids:
        raise ChangeRejected(ChangeRejection.UNKNOWN_MEMBER, member)
    if member not in allowed:
        raise ChangeRejected(ChangeRejection.WRONG_ROLE, member)
