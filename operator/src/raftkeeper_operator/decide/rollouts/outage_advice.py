"""What the plan and the condition `Ready` say about a change of the pod template while there is no leader.

The status shows only one plan, and the missing leader takes precedence. Whoever waits for a change to end the outage
must still learn that it is on hold.
"""

from dataclasses import replace

from raftkeeper_operator.decide.availability.leaderless import is_outage
from raftkeeper_operator.decide.availability.local_volumes import explain_held_rollout
from raftkeeper_operator.decide.availability.quorum import explain_leaderless, needs_recovery
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import Plan
from raftkeeper_operator.decide.rollouts.rollback import advice_to_revert
from raftkeeper_operator.decide.rollouts.rollout import roll_out
from raftkeeper_operator.decide.rollouts.target_template import set_pod_templates, target_revision


def explain_change_in_outage(facts: Facts) -> Plan | None:
    """Report why there is no leader, together with the advice on a change. Return None if there is no such advice."""
    advice = advice_on_change(facts)
    plan = explain_leaderless(facts) if advice else None
    return replace(plan, message=plan.message + advice) if plan else None


def advice_on_change(facts: Facts) -> str:
    """Return what holds a change back in an outage, and whether to revert it, as a message suffix, or ''."""
    if not is_outage(facts):
        return ""
    return _describe_holds(facts) + advice_to_revert(facts)


def _describe_holds(facts: Facts) -> str:
    if all(pod.revision == target_revision(facts) for pod in facts.voter_pods):
        return ""
    if needs_recovery(facts):
        return ""  # no template can end this outage
    if facts.desired.paused:
        return "; the rollout is on hold: spec.paused is set"
    plans = (rule(facts) for rule in (set_pod_templates, explain_held_rollout, roll_out))
    return "".join(f"; {plan.message}" for plan in plans if plan and plan.action is None)
