"""Quorum calculations for simple and joint memberships. Learners never count.

A joint membership requires separate majorities of the old and the new voters (thesis 4.3).
"""

from collections.abc import Callable, Collection, Mapping
from enum import Enum

from raftkeeper.raft.membership import Membership
from raftkeeper.raft.messages import Index, MemberId


class VoteResult(Enum):
    """The status of an election."""

    PENDING = "pending"
    WON = "won"
    LOST = "lost"


def majority(count: int) -> int:
    """Return the size of a majority of `count` voters."""
    return count // 2 + 1


def decide_commit_index(membership: Membership, match: Mapping[MemberId, Index]) -> Index:
    """Return the highest index that is durable on a quorum. Members missing from `match` count as 0."""
    # With the match indexes sorted, the lower median is the highest index that a majority has
    # reached.
    decided: Index | None = None
    for voters in (membership.voters, membership.outgoing):
        if voters:
            index = sorted([match.get(voter, 0) for voter in voters])[(len(voters) - 1) // 2]
            decided = index if decided is None else min(decided, index)
    return decided or 0


def decide_vote(membership: Membership, votes: Mapping[MemberId, bool]) -> VoteResult:
    """Return the result of an election.

    It is WON if a majority of every voter set granted its vote, LOST if any set can no longer reach
    a majority, and PENDING otherwise.
    """

    def can_win(voters: Collection[MemberId]) -> bool:
        return sum(votes.get(voter, True) for voter in voters) >= majority(len(voters))

    granted = [voter for voter, grant in votes.items() if grant]
    if has_quorum(membership, granted):
        return VoteResult.WON
    return VoteResult.PENDING if _in_all(membership, can_win) else VoteResult.LOST


def has_quorum(membership: Membership, members: Collection[MemberId]) -> bool:
    """Return whether `members` include a majority of every voter set."""
    present = frozenset(members)
    return _in_all(membership, lambda voters: len(present & voters) >= majority(len(voters)))


def _voter_sets(membership: Membership) -> tuple[frozenset[MemberId], ...]:
    if membership.outgoing:
        return (membership.voters, membership.outgoing)
    return (membership.voters,)


def _in_all(membership: Membership, condition: Callable[[frozenset[MemberId]], bool]) -> bool:
    return all(condition(voters) for voters in _voter_sets(membership))
