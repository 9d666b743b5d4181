"""The rule that finalizes an upgrade by raising the feature level, which ends the chance of a rollback (ADR 10)."""

from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import FinalizeUpgrade, Plan, act
from raftkeeper_operator.decide.version_skew import level_in_use


def finalize_when_due(facts: Facts) -> Plan | None:
    """Raise the feature level after the soak period, or when the next upgrade needs it."""
    ensemble, state, pending = facts.settled, facts.state, _pending_level(facts)
    # The revision that a failed rollout returns to must support the level.
    level = min(pending, state.revisions.good_level)
    if ensemble is None or level <= level_in_use(facts):
        return None
    since_ms, soak_ms = soaking_since_ms(facts), facts.desired.soak_period_ms
    # Only a running member shows that the next release exists and has another level.
    if any(member.feature_level > level for member in ensemble.members):
        why = "the next upgrade needs it"
    elif since_ms and soak_ms is not None and state.now_ms - since_ms >= soak_ms:
        why = "upgrade.soakPeriod has passed"
    else:
        return None
    return act(
        FinalizeUpgrade(level, ensemble.config_index),
        "FinalizingUpgrade",
        f"raising the feature level to {level}, because {why}; releases without that level can no longer run",
    )


def soaking_since_ms(facts: Facts) -> int:
    """Return since when all members have been healthy on a release with a higher feature level, or 0 if they are not.

    The status holds the start, because the pods say nothing about the members at other sites.
    """
    state = facts.state
    target = state.revisions.target(facts.desired.revision)
    if not _pending_level(facts) or any(
        not pod.ready or pod.revision != target for pod in state.pods
    ):
        return 0
    started_ms = state.previous.soaking_since_ms or state.now_ms
    return max([started_ms, *(pod.ready_since_ms for pod in state.pods)])


def describe_rollback(facts: Facts) -> str:
    """Return the value of status.rollback, or '' if no node reports its feature level."""
    supported = max((pod.node.feature_level for pod in facts.state.pods if pod.node), default=0)
    if not supported or not level_in_use(facts):
        return ""
    return "Possible" if supported > level_in_use(facts) else "SameFeatureLevelOnly"


def _pending_level(facts: Facts) -> int:
    """Return the level that all members support if it is not in use yet, and otherwise 0."""
    members = facts.state.ensemble.members if facts.state.ensemble is not None else ()
    level = min((member.feature_level if member.active else 0 for member in members), default=0)
    return level if level > level_in_use(facts) else 0
