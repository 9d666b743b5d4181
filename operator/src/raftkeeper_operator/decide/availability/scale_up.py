"""When a scale-up may add its first member. `membership/scale.py` takes the steps.

See docs/design/operator.md#giving-way.
"""

from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.observe.ensemble import Ensemble


def pods_needed(facts: Facts, ensemble: Ensemble) -> int:
    """Return how many new pods must be running before the next voter is added.

    A scale-up that stops halfway leaves an even number of voters, or too many in one zone. It therefore begins only
    once it can complete.
    """
    if len(ensemble.voters) % 2 == 0:
        return 1  # any further voter improves on an even number
    if is_rebuilding(ensemble):
        return 1
    return max(1, facts.desired.replicas - len(facts.own_voters(ensemble)))


def awaits_rollout(facts: Facts, ensemble: Ensemble) -> bool:
    """Return whether a scale-up must wait for a rollout that changes where the pods may run.

    Otherwise the new pods are placed by the old rules, or all on the node of the first member that has the new ones.
    """
    if len(ensemble.voters) < 3 or pods_needed(facts, ensemble) == 1:
        return False  # the rollout may need these members
    if not facts.own_voters(ensemble):
        return False  # this site has no pod that could prove the revision
    revisions = facts.state.revisions
    is_moving = revisions.target(facts.desired.revision) in revisions.other_requirements
    return is_moving and facts.desired.strategy == "Auto"


def is_rebuilding(ensemble: Ensemble) -> bool:
    """Return whether a forced recovery has left so few voters that any further copy of the data is welcome."""
    return bool(ensemble.recovery_epoch) and len(ensemble.voters) < 3
