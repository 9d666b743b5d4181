"""The ApplicationsEnforced condition, which only a cluster that confines its clients has."""

from raftkeeper_operator.api.conditions import ConditionType, Reason
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.lifecycle.application_list import (
    admits_anonymous,
    enforcement,
    is_confining,
)
from raftkeeper_operator.decide.lifecycle.applications import await_enforcement, secret_changes
from raftkeeper_operator.report.verdict import Verdict, no, yes

KIND = ConditionType.APPLICATIONS_ENFORCED


def applications_condition(facts: Facts) -> Verdict | None:
    """Return whether every serving member enforces the list, and every application has its Secret."""
    applications = facts.state.applications
    if applications is None or not is_confining(facts):
        return None
    if facts.desired.hibernate and not facts.state.pods:
        return KIND.value, "Unknown", Reason.HIBERNATED.value, "no member is running"
    if waiting := await_enforcement(facts):
        return no(KIND, Reason(waiting.reason), waiting.message)
    if not enforcement(facts, applications).is_complete:
        return no(KIND, Reason.LIST_PENDING, "no member has loaded spec.applications yet")
    outdated = (secret.name for secret in applications.secrets.values() if not secret.is_current)
    if pending := {*outdated, *(plan.target for plan in secret_changes(facts))}:
        message = f"these Secrets do not match the spec yet: {', '.join(sorted(pending))}"
        return no(KIND, Reason.LIST_PENDING, message)
    if not applications.requested:
        return yes(
            KIND,
            Reason.NO_APPLICATIONS,
            "spec.applications was emptied, so only superusers are admitted; to admit anyone, "
            "list {name: anyone, identity: 'world:anyone', znodes: [/]}",
        )
    if admits_anonymous(applications.requested):
        return yes(
            KIND,
            Reason.OPEN_TO_ANONYMOUS_CLIENTS,
            "every serving member enforces spec.applications, but an entry with a world or ip "
            "identity leaves its znodes open to clients without a login",
        )
    return yes(KIND, Reason.LIST_ENFORCED, "every serving member enforces spec.applications")
