"""Rules for spec.applications. They write only Secrets, which disrupts no member."""

from collections.abc import Iterator

from raftkeeper_operator.api.conditions import Reason
from raftkeeper_operator.decide.availability.version_skew import (
    postponed_applications,
    why_cannot_pin,
)
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.lifecycle.application_list import (
    enforcement,
    is_confining,
    plan_for_list,
)
from raftkeeper_operator.decide.lifecycle.apply_objects import plan_for_object
from raftkeeper_operator.decide.plan import Plan, wait
from raftkeeper_operator.observe.observed_state import DriftedObject


def update_applications(facts: Facts) -> Plan | None:
    """Update the list and the applications' Secrets, also in an outage or a hibernation. A failure blocks nothing."""
    plan = facts.first_possible(secret_changes(facts))
    return plan if plan and not facts.backoff(plan) else None


def secret_changes(facts: Facts) -> Iterator[Plan]:
    """Yield a plan for each Secret that may be written or deleted now."""
    if (observed := facts.state.applications) is None:
        return
    if plan := plan_for_list(facts):
        # Nothing else changes first, so a Secret that is gone means a certificate that is revoked.
        yield plan
        return
    for name in observed.removed_secrets:
        yield plan_for_object(DriftedObject("Secret", name, unwanted=True))
    if not observed.knows_members_authority:
        return
    is_enforced = enforcement(facts, observed).is_complete
    postponed = postponed_applications(facts)
    for application, secret in observed.secrets.items():
        # A new login is handed out only when it works on every member.
        is_ready = application not in postponed and (is_enforced or secret.has_current_certificate)
        if is_ready and not secret.is_current:
            yield plan_for_object(DriftedObject("Secret", secret.name, missing=not secret.exists))


def await_enforcement(facts: Facts) -> Plan | None:
    """Wait for the members that cannot enforce the spec's list, or do not yet."""
    observed = facts.state.applications
    if observed is None or not is_confining(facts):
        return None
    lagging = enforcement(facts, observed).lagging
    why = why_cannot_pin(facts)
    if postponed := postponed_applications(facts):
        return wait(
            Reason.VERSION_SKEW,
            f"no certificate is issued for {', '.join(postponed)}, because {why}; upgrade the members",
        )
    if why and observed.stored is not None and observed.stored.has_pins:
        return wait(
            Reason.VERSION_SKEW,
            f"the issued certificates may not work, because {why}; upgrade the members",
        )
    if not lagging:
        return None
    return wait(
        Reason.LIST_PENDING,
        f"spec.applications is not in force yet on {', '.join(lagging)}",
        target=lagging[0],
    )
