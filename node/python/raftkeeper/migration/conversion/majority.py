"""Decides whether the directories of a conversion have every acknowledged write.

Invariant: each acknowledged write is on a majority of the voters. The most recent directory of any majority therefore
has it, and fewer directories prove nothing. Observers, and further copies of one member, do not count.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from raftkeeper.migration.config.java_properties import parse_properties
from raftkeeper.migration.config.zookeeper_members import parse_server_lines
from raftkeeper.migration.conversion.content import CorruptData
from raftkeeper.server.settings.sources import ConfigError

ASSUMED_VOTERS: Final = 5
"""The size of an ensemble whose files do not list it, as those of ZooKeeper 3.4 and RaftKeeper 2.x do not.

With five, all directories of three voters suffice, and two of five do not.
"""


@dataclass(frozen=True, slots=True)
class Standing:
    """What one directory tells about its member and its ensemble."""

    member: int | None = None
    """The member's ID, or None if it is unknown."""
    votes: bool = True
    """False if the member is, or may be, an observer."""
    needed: int = ASSUMED_VOTERS // 2 + 1
    """The number of voters that have every acknowledged write between them."""


def find_standing(membership: str, member: int | None, *, is_standalone: bool) -> Standing:
    """Return the standing of a ZooKeeper server, or raise CorruptData.

    Args:
        membership: Its /zookeeper/config, which is empty before ZooKeeper 3.5 and on a standalone server.
        member: Its myid, or None if that file is missing.
        is_standalone: Whether its other files show no sign of an ensemble.
    """
    try:
        members = [line.member for line in parse_server_lines(membership)]
    except ConfigError as error:
        raise CorruptData(f"cannot read the source's members: {error}") from error
    if not members:
        return Standing(member, needed=1) if is_standalone else Standing(member)
    voters = {one.number for one in members if one.votes}
    votes = len(voters) == len(members) if member is None else member in voters
    # With groups or weights, a write may be on less than a majority.
    has_groups = any(name.startswith("group.") for name in parse_properties(membership))
    return Standing(member, votes, len(voters) if has_groups else len(voters) // 2 + 1)


def explain_missing_majority(standings: Sequence[Standing], voters: int | None) -> str:
    """Return why the directories may lack acknowledged writes, or ''. `voters` overrides the number in the files."""
    # A member's list is that of its last snapshot, so the members may disagree.
    needed = voters // 2 + 1 if voters else max(one.needed for one in standings)
    voting = [one.member for one in standings if one.votes]
    found = len(set(voting) - {None}) + voting.count(None)
    if found >= needed:
        return ""
    uncounted = (
        " (a directory counts only if its myid is that of a further voter)"
        if found < len(standings)
        else ""
    )
    return (
        f"expected the directories of at least {needed} of the source's voters, but got {found}{uncounted}, so"
        " acknowledged writes may be missing"
    )
