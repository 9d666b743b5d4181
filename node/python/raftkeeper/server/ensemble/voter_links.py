"""Finds the voters that this member has no link to, although the leader is in contact with them.

Replication uses only the leader's links, so a missing link between two followers does no harm until the leader stops:

    follower 1 ── leader ── follower 2        1 and 2 have restarted, and each dials the other's old IP address

All three serve, but 1 and 2 cannot elect a leader. If one of them is given the leadership, the other is cut off. So
each lease grant lists the voters that the leader is in contact with, and a member that lacks a link to one of them:

1.  Is not ready, if it has just started. Kubernetes then evicts no other voter.
2.  Tells the leader, which neither hands over to it nor agrees to be stopped in its favor.

A voter that is down is not in contact with the leader, so it counts against nobody.

See docs/design/membership.md#the-stop-verdict.
"""

import struct
from collections.abc import Iterable

from raftkeeper.raft import MemberId, RaftCore
from raftkeeper.server.basics import limits
from raftkeeper.server.interfaces import PeerLinks

_MEMBER_ID = struct.Struct(">I")


class VoterLinks:
    """Compares this member's links with the leader's."""

    def __init__(self, core: RaftCore, links: PeerLinks) -> None:
        self.reported: dict[MemberId, frozenset[MemberId]] = {}
        """On the leader, the voters that each follower has last reported no link to."""
        self._core = core
        self._links = links
        self._in_contact: frozenset[MemberId] | None = None
        """The voters in the latest lease grant, or None before the first one."""
        self._first_grant_us = 0
        self._is_settled = False

    def in_contact(self) -> bytes:
        """On the leader, return the other voters that it is in contact with, encoded for a lease grant."""
        membership = self._core.membership
        # A frozen process keeps its link, and a killed one counts as active for an election timeout.
        return encode_members(
            follower.member
            for follower in self._core.followers()
            if membership.may_vote(follower.member)
            and follower.active
            and self._links.is_up(follower.member)
        )

    def on_grant(self, in_contact: bytes, now_us: int) -> None:
        """Adopt the voters that a lease grant lists."""
        if self._in_contact is None:
            self._first_grant_us = now_us
        self._in_contact = decode_members(in_contact)
        # End the wait now, and not only when somebody asks. A voter that starts later does its own waiting.
        self.awaited(now_us)

    def missing(self) -> frozenset[MemberId]:
        """Return the voters that the leader is in contact with, and to which this member has no link."""
        core = self._core
        if not core.membership.may_vote(core.config.member_id):
            return frozenset()  # it takes no part in elections
        # Until the leader has said otherwise, any voter may be running.
        expected = core.members if self._in_contact is None else self._in_contact & core.members
        voters = filter(core.membership.may_vote, expected)
        return frozenset(voter for voter in voters if not self._links.is_up(voter))

    def awaited(self, now_us: int) -> frozenset[MemberId]:
        """Return the voters whose links this member awaits before it is ready for the first time."""
        if self._is_settled:
            return frozenset()
        missing = self.missing()
        if self._in_contact is None:
            # A member that has just caught up serves before its first grant, which says which voters are down.
            return missing
        is_overdue = now_us - self._first_grant_us >= limits.VOTER_LINKS_WAIT_US
        if not missing or is_overdue:
            # A link that is still missing will not come with the expiry of a DNS cache. Clients must not do without
            # this member for that, and the leader's verdict still protects the quorum.
            self._is_settled = True
            return frozenset()
        return missing


def encode_members(members: Iterable[MemberId]) -> bytes:
    """Encode a set of member IDs for a peer message."""
    return b"".join(map(_MEMBER_ID.pack, sorted(members)))


def decode_members(data: bytes) -> frozenset[MemberId]:
    """Decode the result of `encode_members`. An incomplete ID at the end is ignored."""
    whole = data[: len(data) - len(data) % _MEMBER_ID.size]
    return frozenset(member for (member,) in _MEMBER_ID.iter_unpack(whole))
