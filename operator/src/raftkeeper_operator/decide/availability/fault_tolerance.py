"""Which further failures the quorum would survive, for the status."""

from collections.abc import Iterable

from raftkeeper_operator.decide.facts import Facts, quorum
from raftkeeper_operator.observe.ensemble import Ensemble, Member


def can_lose_zone(facts: Facts, ensemble: Ensemble, zone: str) -> bool:
    """Return whether the voters outside `zone` can keep a quorum, so that the zone can safely fail."""
    return can_keep_quorum(facts, ensemble, (v for v in ensemble.voters if v.zone != zone))


def can_keep_quorum(facts: Facts, ensemble: Ensemble, survivors: Iterable[Member]) -> bool:
    """Return whether a healthy voter among `survivors` has links to enough of the others to lead a majority."""
    healthy = list(filter(facts.healthy, survivors))

    def is_linked(one: Member, other: Member) -> bool:
        return one.id not in other.unlinked and other.id not in one.unlinked

    votes = (sum(is_linked(candidate, voter) for voter in healthy) for candidate in healthy)
    return max(votes, default=0) >= quorum(len(ensemble.voters))
