"""Checks for lost disks: which voters still have their data, and which survivor has the most recent log."""

from collections.abc import Iterable, Mapping

from tests.model.ensemble import Disk, InvariantViolation
from tests.model.kubernetes import ModelClaim

from raftkeeper_operator.decide.facts import quorum
from raftkeeper_operator.observe.ensemble import Member


def intact_voters(claims: Iterable[ModelClaim], voters: list[Member]) -> list[Member]:
    """Return the voters whose disks are intact."""
    incarnations = {c.disk.incarnation for c in claims if not c.terminating and not c.lost}
    return [voter for voter in voters if voter.incarnation in incarnations]


def majority_is_gone(claims: Iterable[ModelClaim], members: Iterable[Member]) -> bool:
    """Return whether fewer than a majority of the voters still have their disks."""
    voters = [member for member in members if member.votes]
    return len(intact_voters(claims, voters)) < quorum(len(voters))


def check_survivor(name: str, reachable: Mapping[str, Disk]) -> None:
    """Check that no reachable voter has a more recent log than the survivor.

    If none is reachable, any survivor is accepted.
    """
    if not reachable:
        return
    known = {pod: (disk.term, disk.last_index) for pod, disk in reachable.items()}
    best = max(known, key=lambda pod: known[pod])
    if name not in known or known[name] < known[best]:
        raise InvariantViolation(f"{name} was chosen as the survivor, but {best} has a newer log")
