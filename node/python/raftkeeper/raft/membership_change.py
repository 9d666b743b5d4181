"""Changes of the membership: what may be asked for, and which membership follows.

Why a change of voters takes two steps
--------------------------------------
The problem: members do not learn of a new membership at the same moment. Suppose that member 4 takes the place of
member 3 in one step. For a moment some members count the old voters, and others the new ones:

    voters 1 2 3      members 2 and 3 are a majority, and elect member 2
    voters 1 2 4      members 1 and 4 are a majority, and elect member 1

Now one term has two leaders, and both can commit.

The simple way is to add member 4 first, and to remove member 3 later. It is safe, because the majorities before and
after a change of one voter always share a member. But for a while there are four voters. Members 3 and 4 are often in
the same zone. If that zone is lost then, the other two are no majority of four. In the other order there are only two
voters for a while, and none of them may fail.

So there is a step in between: a *joint* membership, with the old and the new voters. Every election and every commit
needs a majority of both. The leader ends this step as soon as it is committed.

    1 2 3  ──►  1 2 3 and 1 2 4  ──►  1 2 4

A change that leaves the voters as they are is one step. There is one change at a time. Each change says which
membership it is for, so a request that comes twice is refused the second time, and not done twice.

Source: Raft's thesis, section 4.3. `tests/scenarios/scenarios/replace.txt` shows it.
"""

from dataclasses import dataclass, replace
from enum import Enum
from typing import TypeAlias, assert_never

from raftkeeper.raft.membership import Member, Membership
from raftkeeper.raft.messages import NO_MEMBER, MemberId


@dataclass(frozen=True, slots=True)
class AddLearner:
    """A new member that listens. Its id will be `Membership.next_id`."""

    incarnation: bytes
    address: str
    zone: str = ""
    priority: int = 1
    client_address: str = ""


@dataclass(frozen=True, slots=True)
class Promote:
    """A learner that has caught up becomes a voter."""

    member: MemberId


@dataclass(frozen=True, slots=True)
class Remove:
    """A voter or a learner goes, for ever: its id is not given out again."""

    member: MemberId


@dataclass(frozen=True, slots=True)
class Replace:
    """A learner that has caught up becomes a voter in the place of another, in one step."""

    leaving: MemberId
    joining: MemberId


@dataclass(frozen=True, slots=True)
class SetMembers:
    """The whole list, in one step: these vote, those listen, and all other members go. None of them is new."""

    voters: frozenset[MemberId]
    learners: frozenset[MemberId]


@dataclass(frozen=True, slots=True)
class Update:
    """Other details of a member."""

    member: MemberId
    address: str
    zone: str
    priority: int


@dataclass(frozen=True, slots=True)
class UpdateClientAddresses:
    """New client addresses (host:port) of these members, as they tell them themselves."""

    addresses: tuple[tuple[MemberId, str], ...]


@dataclass(frozen=True, slots=True)
class RaiseLevel:
    """A higher feature level is in use from now on, for ever. The caller has seen that every member speaks
    it. A member that joins meanwhile changes the config index, and the request is refused.
    """

    level: int


Change: TypeAlias = (
    AddLearner
    | Promote
    | Remove
    | Replace
    | SetMembers
    | Update
    | UpdateClientAddresses
    | RaiseLevel
)


class ChangeRefusal(Enum):
    """Why a change was not begun."""

    STALE = "the membership is another by now: look at it and ask again"
    BUSY = "an earlier change or a transfer of leadership is under way, or the leader is too new"
    UNKNOWN_MEMBER = "there is no such member"
    WRONG_ROLE = "only a learner can become a voter, and only a voter can be replaced"
    NOT_CAUGHT_UP = "the learner has not caught up yet"
    LAST_VOTER = "the last voter cannot be removed"
    EXISTS = "this incarnation is a member already"


class ChangeRefused(Exception):
    """Nothing was done."""

    def __init__(self, reason: ChangeRefusal, member: MemberId = NO_MEMBER) -> None:
        super().__init__(reason.value)
        self.reason = reason
        self.member = member
        """With EXISTS: the id it has."""


def decide_change(now: Membership, change: Change) -> Membership:
    """The membership that the change leads to first; joint when the voters change. Pure."""
    match change:
        case AddLearner(incarnation, address, zone, priority, client_address):
            for member in now.members:
                if incarnation and member.incarnation == incarnation:
                    raise ChangeRefused(ChangeRefusal.EXISTS, member.id)
            joining = Member(now.next_id, incarnation, address, zone, priority, client_address)
            return _build(now, now.voters, now.learners | {joining.id}, (*now.members, joining))
        case Promote(member_id):
            _check_role(now, member_id, now.learners)
            return _build(now, now.voters | {member_id}, now.learners - {member_id})
        case Remove(member_id):
            _check_role(now, member_id, now.everyone)
            if now.voters == {member_id}:
                raise ChangeRefused(ChangeRefusal.LAST_VOTER)
            return _build(now, now.voters - {member_id}, now.learners - {member_id})
        case Replace(leaving, joining_id):
            _check_role(now, leaving, now.voters)
            _check_role(now, joining_id, now.learners)
            return _build(now, now.voters - {leaving} | {joining_id}, now.learners - {joining_id})
        case SetMembers(voters, learners):
            for member_id in sorted(voters | learners):
                _check_role(now, member_id, now.everyone)
            if not voters:
                raise ChangeRefused(ChangeRefusal.LAST_VOTER)
            return _build(now, voters, learners - voters)
        case Update(member_id, address, zone, priority):
            _check_role(now, member_id, now.everyone)
            details = tuple(
                replace(member, address=address, zone=zone, priority=priority)
                if member.id == member_id
                else member
                for member in now.members
            )
            return _build(now, now.voters, now.learners, details)
        case UpdateClientAddresses(addresses):
            told = dict(addresses)
            for member_id in told:
                _check_role(now, member_id, now.everyone)
            details = tuple(
                replace(member, client_address=told.get(member.id, member.client_address))
                for member in now.members
            )
            return _build(now, now.voters, now.learners, details)
        case RaiseLevel(level):
            if level <= now.level:
                raise ChangeRefused(ChangeRefusal.STALE)
            return replace(now, level=level)
    assert_never(change)


def leave_joint(joint: Membership) -> Membership:
    """The membership with the new voters alone. A member that was only an old voter is no member any more."""
    return Membership.of(
        joint.voters, joint.learners, (), joint.members, joint.next_id, level=joint.level
    )


def _build(
    now: Membership,
    voters: frozenset[MemberId],
    learners: frozenset[MemberId],
    details: tuple[Member, ...] | None = None,
) -> Membership:
    outgoing = now.voters if voters != now.voters else frozenset()
    return Membership.of(
        voters, learners, outgoing, details or now.members, now.next_id, level=now.level
    )


def _check_role(now: Membership, member: MemberId, allowed: frozenset[MemberId]) -> None:
    if member not in now.everyone:
        raise ChangeRefused(ChangeRefusal.UNKNOWN_MEMBER, member)
    if member not in allowed:
        raise ChangeRefused(ChangeRefusal.WRONG_ROLE, member)
