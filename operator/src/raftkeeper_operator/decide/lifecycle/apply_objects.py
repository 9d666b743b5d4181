"""Rules for supporting objects: Services, Secrets, configuration and certificates.

Changing these objects never disrupts a member, so the rules have no health preconditions.
"""

from collections.abc import Iterator
from typing import Final

from raftkeeper_operator.api.conditions import Reason
from raftkeeper_operator.api.plan_reasons import Activity
from raftkeeper_operator.decide.availability.local_volumes import is_template_held
from raftkeeper_operator.decide.availability.rejoining import why_secrets_unusable
from raftkeeper_operator.decide.availability.sites import why_sites_differ
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.lifecycle.application_list import (
    plan_for_list,
    why_pods_wait_for_list,
)
from raftkeeper_operator.decide.plan import (
    AdoptObject,
    ApplyObject,
    Plan,
    RenewCertificate,
    UpdateStatefulSet,
    act,
    wait,
)
from raftkeeper_operator.observe.observed_state import DriftedObject

POD_PREREQUISITES: Final = frozenset(
    {"Certificate", "ConfigMap", "Secret", "Service", "ServiceAccount"}
)
"""Kinds that a pod needs in order to start or to be discovered by its peers."""


def missing_prerequisite(facts: Facts) -> str:
    """Describe a missing or unusable object that would block a new pod, or return '' if there is none."""
    for resource in facts.state.drifted:
        if resource.missing and resource.kind in POD_PREREQUISITES:
            return f"{resource.kind} {resource.name} does not exist yet"
    return why_pods_wait_for_list(facts) or why_secrets_unusable(facts) or why_sites_differ(facts)


def adopt_objects(facts: Facts) -> Plan | None:
    """Adopt the objects that have lost their owner, as in a restore of the namespace. A failure blocks nothing."""
    plan = facts.first_possible(
        act(AdoptObject(kind, name), Activity.ADOPTING_OBJECTS, f"adopting {kind} {name}", name)
        for kind, name in facts.state.orphans
    )
    return plan if plan and not (facts.backoff(plan) or facts.state.deleting) else None


def apply_objects(facts: Facts) -> Plan | None:
    """Create, update or delete supporting objects that differ from the spec."""
    return facts.first_possible(_differences(facts))


def plan_for_object(resource: DriftedObject) -> Plan:
    """Return the plan that creates, updates or deletes one supporting object."""
    return act(
        ApplyObject(resource.kind, resource.name, resource.unwanted),
        Activity.APPLYING_RESOURCES,
        f"{resource.kind} {resource.name} {_state(resource)}",
        resource.name,
    )


def _differences(facts: Facts) -> Iterator[Plan]:
    # `update_applications` comes first. This only makes the status report a write that keeps failing.
    if plan := plan_for_list(facts):
        yield plan
    yield from map(plan_for_object, facts.state.drifted)
    for stateful_set in facts.state.stateful_sets:
        if is_template_held(facts, stateful_set.name):
            continue  # the update would also change the zone constraints of the template
        if not stateful_set.current and not stateful_set.deleting:
            yield act(
                UpdateStatefulSet(stateful_set.name, stateful_set.resource_version),
                Activity.APPLYING_RESOURCES,
                f"StatefulSet {stateful_set.name} differs from the spec",
                stateful_set.name,
            )


def _state(resource: DriftedObject) -> str:
    if resource.missing:
        return "is missing"
    return "is no longer needed" if resource.unwanted else "differs from the spec"


def renew_certificates(facts: Facts) -> Plan | None:
    """Renew a certificate that is past two thirds of its lifetime or lacks a required DNS name.

    Nodes reload certificates automatically.
    """
    return facts.first_possible(_renewals(facts))


def _renewals(facts: Facts) -> Iterator[Plan]:
    for certificate in facts.state.certificates:
        if not certificate.not_after_ms:
            why = "is missing or invalid"
        elif not certificate.covers_all:
            why = "does not cover all required names"
        elif facts.state.now_ms < certificate.renew_ms:
            continue
        elif certificate.follows_rotation:
            why = "is updated, because the cluster has a new CA"
        else:
            why = "has passed two thirds of its lifetime"
        yield act(
            RenewCertificate(certificate.name),
            Activity.RENEWING_CERTIFICATE,
            f"the certificate in Secret {certificate.name} {why}",
            certificate.name,
        )


def explain_withheld_services(facts: Facts) -> Plan | None:
    """Report the Services that are not exposed until the spec restricts them, or return None if there are none."""
    withheld = facts.state.withheld_services
    return wait(Reason.SERVICE_WITHHELD, "; ".join(withheld)) if withheld else None
