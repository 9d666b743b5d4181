"""Safety checks that every rule must pass before restarting or removing a member.

The checks are stricter than quorum: every other voter must be healthy. The operator therefore never
adds a disruption to an existing failure, or to its own previous disruption.
"""

from raftkeeper_operator.decide.facts import Facts, names, quorum
from raftkeeper_operator.observe.ensemble import Ensemble, Member

LEADER_IS_NEW = "the leader was just elected"
LEADER_SETTLE_MS = 5_000
"""Time that must pass after an election before the new leader counts as stable. It spans a few election timeouts."""


def change_blockers(ensemble: Ensemble) -> tuple[str, ...]:
    """Return the reasons why a membership change or leadership transfer cannot start."""
    blockers: list[str] = []
    if ensemble.is_joint:
        blockers.append("a joint membership change is in progress")
    elif ensemble.commit_index < ensemble.config_index:
        blockers.append("the last membership change is not committed")
    if ensemble.transferring:
        blockers.append("leadership is being transferred")
    return tuple(blockers)


def disruption_blockers(facts: Facts, ensemble: Ensemble, member: Member) -> tuple[str, ...]:
    """Return the reasons why this voter cannot be restarted now."""
    blockers = list(change_blockers(ensemble))
    age_ms = facts.state.now_ms - ensemble.leader_since_ms
    if age_ms < LEADER_SETTLE_MS:
        blockers.append(LEADER_IS_NEW)
    if facts.terminating is not None:
        blockers.append(f"{facts.terminating.name} is stopping")
    if learners := [other for other in facts.learners(ensemble) if other != member]:
        blockers.append(f"learners are catching up: {names(learners)}")
    others = [other for other in ensemble.voters if other != member]
    if unhealthy := [other for other in others if not facts.healthy(other)]:
        blockers.append(f"not healthy: {names(unhealthy)}")
    if len(others) == 1:
        blockers.append("with two voters, both are required for quorum")
    budget = facts.state.budget
    if others and budget is not None and not budget.disruptions_allowed:
        blockers.append(
            "the PodDisruptionBudget allows no disruption now; is a Kubernetes node being drained?"
        )
    return tuple(blockers)


def removal_blockers(facts: Facts, ensemble: Ensemble, member: Member) -> tuple[str, ...]:
    """Return the reasons why this voter cannot be removed from the membership now.

    If another voter is down, this voter may be removed only if it is also down. A voter that is in contact with the
    leader may be needed for quorum, even if its pod is unready. In all cases, a majority of the remaining voters
    must be healthy.
    """
    blockers = list(change_blockers(ensemble))
    remaining = [other for other in ensemble.voters if other != member]
    if not remaining:
        return (*blockers, "it is the last voter")
    unhealthy = [other for other in remaining if not facts.healthy(other)]
    if len(remaining) - len(unhealthy) < quorum(len(remaining)):
        blockers.append(f"too few healthy voters would remain; not healthy: {names(unhealthy)}")
    elif unhealthy and member.active:
        blockers.append(f"not healthy: {names(unhealthy)}")
    return tuple(blockers)


def allows_promotion(facts: Facts, ensemble: Ensemble, leaving: int = 0) -> bool:
    """Return whether a majority of the voters would be healthy after one learner is promoted.

    `leaving` is the ID of the voter that the learner replaces, or 0 if it replaces none.
    """
    remaining = [voter for voter in ensemble.voters if voter.id != leaving]
    return facts.count_healthy(remaining) + 1 >= quorum(len(remaining) + 1)
