"""Ensemble membership: the value, its encoding in a CONFIG entry, and its history in the log.

A membership takes effect as soon as its entry is appended, committed or not, and is reverted if
that entry is truncated. The history is therefore kept by index. membership_change.py decides which
changes are allowed.
"""

import json
from bisect import bisect_right
from collections.abc import Iterable
from dataclasses import astuple, dataclass
from typing import Final

from raftkeeper.raft.messages import Index, MemberId

BASE_LEVEL: Final = 1
"""The feature level of the first release."""

_VERSION = 1
"""The version of the JSON format in which a membership is encoded."""


class MembershipTooNew(ValueError):
    """The membership has an encoding or feature level that this version does not support."""


@dataclass(frozen=True, slots=True)
class Member:
    """One member's identity, addresses and leader preference, as recorded in the membership."""

    id: MemberId
    """The member ID, assigned by a log entry and never reused."""
    incarnation: bytes = b""
    """A random value generated for an empty data directory, so that a wiped member cannot rejoin under its old ID."""
    address: str = ""
    zone: str = ""
    priority: int = 1
    """The leader preference. Higher values are preferred, but any voter can lead."""
    client_address: str = ""
    """The advertised client address as host:port, or empty if there is none."""
    is_client_address_assigned: bool = False
    """Whether an administrator set the client address, so that it stays although the member configures none."""
    moves: int = 0
    """How often the member was found at a new address. A volume that was left behind has a lower count.

    See docs/design/membership.md#moves-and-copies.
    """


@dataclass(frozen=True, slots=True)
class Grant:
    """The permission to stop or remove one voter. Raft only replicates it.

    See docs/design/membership.md#disruption-grants.
    """

    member: MemberId
    holder: str
    granted_ms: int


@dataclass(frozen=True, slots=True)
class Membership:
    """The voters and learners of an ensemble.

    During a joint change, `outgoing` holds the old voters, and every decision needs a majority of
    both sets.
    """

    voters: frozenset[MemberId]
    learners: frozenset[MemberId] = frozenset()
    outgoing: frozenset[MemberId] = frozenset()
    members: tuple[Member, ...] = ()
    """The description of every voter, learner and outgoing voter, ordered by ID."""
    next_id: MemberId = 1
    """The ID that the next new member will get. Greater than every ID used so far."""
    level: int = BASE_LEVEL
    """The active feature level, which determines the formats that later entries may use. It never decreases."""
    grant: Grant | None = None

    @classmethod
    def of(
        cls,
        voters: Iterable[MemberId],
        learners: Iterable[MemberId] = (),
        outgoing: Iterable[MemberId] = (),
        details: Iterable[Member] = (),
        next_id: MemberId = 1,
        *,
        level: int = BASE_LEVEL,
        grant: Grant | None = None,
    ) -> Membership:
        """Build a membership from member IDs, taking each member's attributes from `details` if it is listed there.

        A grant ends when its member is no longer listed.
        """
        sets = frozenset(voters), frozenset(learners), frozenset(outgoing)
        known = {member.id: member for member in details}
        ids = sorted(sets[0] | sets[1] | sets[2])
        members = tuple(known.get(member_id) or Member(member_id) for member_id in ids)
        grant = grant if grant is not None and grant.member in ids else None
        return cls(*sets, members, max([next_id - 1, *ids]) + 1, level, grant)

    @classmethod
    def initial(cls, members: Iterable[Member], level: int = BASE_LEVEL) -> Membership:
        """Return the initial membership of an ensemble, in which every member is a voter."""
        details = tuple(members)
        return cls.of((member.id for member in details), details=details, level=level)

    @property
    def is_joint(self) -> bool:
        return bool(self.outgoing)

    @property
    def member_ids(self) -> frozenset[MemberId]:
        return self.voters | self.learners | self.outgoing

    def member(self, member_id: MemberId) -> Member | None:
        return next((member for member in self.members if member.id == member_id), None)

    def may_vote(self, member: MemberId) -> bool:
        return member in self.voters or member in self.outgoing

    def is_sole_voter(self, member: MemberId) -> bool:
        return (self.voters | self.outgoing) == {member}

    def encode(self) -> bytes:
        """Encode the membership deterministically. The format is JSON, so that log dumps are readable."""
        value: dict[str, object] = {
            "version": _VERSION,
            "voters": sorted(self.voters),
            "learners": sorted(self.learners),
            "outgoing": sorted(self.outgoing),
            "next_id": self.next_id,
            # Omit members that have only default attributes, because their IDs are already listed
            # above.
            "members": [
                [member.id, member.incarnation.hex(), member.address, member.zone, member.priority]
                for member in self.members
                if member != Member(member.id)
            ],
        }
        if addresses := [[m.id, m.client_address] for m in self.members if m.client_address]:
            value["client_addresses"] = addresses
        if assigned := [m.id for m in self.members if m.is_client_address_assigned]:
            value["assigned"] = assigned
        if moves := [[m.id, m.moves] for m in self.members if m.moves]:
            value["moves"] = moves
        if self.grant is not None:
            value["grant"] = astuple(self.grant)
        value["level"] = self.level
        return json.dumps(value, separators=(",", ":")).encode()

    @classmethod
    def decode(cls, payload: bytes) -> Membership:
        """Decode the payload of a CONFIG entry.

        Raises:
            MembershipTooNew: The encoding version is not supported.
            ValueError: The payload is malformed.
        """
        try:
            value = json.loads(payload)
            version = value["version"]
            client_addresses = dict(value.get("client_addresses", ()))
            moves = dict(value.get("moves", ()))
            membership = cls.of(
                value["voters"],
                value["learners"],
                value["outgoing"],
                (
                    Member(
                        member_id,
                        bytes.fromhex(incarnation),
                        address,
                        zone,
                        priority,
                        client_addresses.get(member_id, ""),
                        member_id in value.get("assigned", ()),
                        moves.get(member_id, 0),
                    )
                    for member_id, incarnation, address, zone, priority in value["members"]
                ),
                value["next_id"],
                level=value["level"],
                grant=Grant(*value["grant"]) if "grant" in value else None,
            )
        except (KeyError, TypeError, ValueError) as error:
            raise ValueError(
                f"cannot decode the membership record that starts with {payload[:100]!r}"
            ) from error
        if version != _VERSION:
            raise MembershipTooNew(
                f"the membership has format version {version}, but this node supports only "
                f"{_VERSION}: start the version of RaftKeeper that wrote it"
            )
        return membership


class MembershipHistory:
    """The membership in effect at each log index.

    Adding a membership with a feature level above `level_max` raises MembershipTooNew, so that the member stops
    before it stores or applies entries that it cannot read.
    """

    __slots__ = ("_indexes", "_level_max", "_memberships", "current", "current_index")

    def __init__(self, index: Index, membership: Membership, level_max: int) -> None:
        self._level_max = level_max
        self._indexes = [index]
        self._memberships = [self._checked(membership)]
        self.current = membership
        self.current_index = index
        """The index of the entry that holds `current`."""

    @property
    def before_current(self) -> Membership:
        """The previous membership, or the current one if no earlier one is known."""
        return self._memberships[-2:][0]

    def at(self, index: Index) -> Membership:
        """Return the membership in effect at `index`, or the oldest known one if `index` predates the history."""
        return self._memberships[self._position(index)]

    def index_at(self, index: Index) -> Index:
        """Return the index of the entry that holds the membership in effect at `index`."""
        return self._indexes[self._position(index)]

    def is_voter_since(self, index: Index, member: MemberId) -> bool:
        """Return whether `member` is a voter in the membership at `index` or in any later one."""
        later = self._memberships[self._position(index) :]
        return any(membership.may_vote(member) for membership in later)

    def append(self, index: Index, membership: Membership) -> None:
        self._memberships.append(self._checked(membership))
        self._indexes.append(index)
        self.current, self.current_index = membership, index

    def truncate_from(self, index: Index) -> None:
        """Remove the memberships from `index` onward, always keeping the oldest."""
        keep = max(bisect_right(self._indexes, index - 1), 1)
        del self._indexes[keep:]
        del self._memberships[keep:]
        self.current, self.current_index = self._memberships[-1], self._indexes[-1]

    def compact(self, index: Index) -> None:
        """Drop the memberships that were superseded at or before `index`."""
        drop = self._position(index)
        del self._indexes[:drop]
        del self._memberships[:drop]

    def _position(self, index: Index) -> int:
        return max(bisect_right(self._indexes, index) - 1, 0)

    def _checked(self, membership: Membership) -> Membership:
        if membership.level > self._level_max:
            raise MembershipTooNew(
                f"the ensemble uses feature level {membership.level}, but this member supports "
                f"up to {self._level_max}: upgrade this member to a release that supports level {membership.level}"
            )
        return membership
