"""Rules for supporting objects: Services, Secrets, configuration, certificates and the PodDisruptionBudget.

Changing these objects never disrupts a member, so the rules have no health preconditions.
"""

from collections.abc import Iterator
from typing import Final

from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import (
    ApplyObject,
    Plan,
    RenewCertificate,
    SetDisruptionBudget,
    UpdateStatefulSet,
    act,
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
    return next(iter(facts.state.unusable_credentials), "")


def apply_objects(facts: Facts) -> Plan | None:
    """Create, update or delete supporting objects that differ from the spec."""
    return facts.first_possible(_differences(facts))


def _differences(facts: Facts) -> Iterator[Plan]:
    for resource in facts.state.drifted:
        yield act(
            ApplyObject(resource.kind, resource.name, resource.unwanted),
            "ApplyingResources",
            f"{resource.kind} {resource.name} {_state(resource)}",
            resource.name,
        )
    for stateful_set in facts.state.stateful_sets:
        if not stateful_set.current and not stateful_set.deleting:
            yield act(
                UpdateStatefulSet(stateful_set.name, stateful_set.resource_version),
                "ApplyingResources",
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
            why = "does not cover all required DNS names"
        elif facts.state.now_ms >= certificate.renew_ms:
            why = "has passed two thirds of its lifetime"
        else:
            continue
        yield act(
            RenewCertificate(certificate.name),
            "RenewingCertificate",
            f"the certificate in Secret {certificate.name} {why}",
            certificate.name,
        )


def wanted_budget(facts: Facts) -> int | None:
    """Return minAvailable for the PodDisruptionBudget, or None if the number of voters is unknown.

    The budget lets a Kubernetes node drain evict at most one voter, even if the quorum would survive more. This
    leaves room for an unplanned failure.
    """
    ensemble = facts.state.ensemble
    return _min_available(facts, len(ensemble.voters)) if ensemble is not None else None


def _min_available(facts: Facts, voters: int) -> int:
    if voters == 1:
        return 0 if facts.desired.allow_single_node_drain else 1
    return voters - min(1, (voters - 1) // 2)


def raise_budget(facts: Facts, voters: int) -> Plan | None:
    """Raise the PodDisruptionBudget's minAvailable ahead of adding a voter.

    The budget must be raised first, because a Kubernetes node drain can start at any time.

    Return None if minAvailable is already high enough, the budget is disabled, or its update is in
    backoff.
    """
    budget, wanted = facts.state.budget, _min_available(facts, voters)
    if not facts.desired.pod_disruption_budget:
        return None
    if budget is not None and budget.min_available >= wanted:
        return None
    plan = act(
        SetDisruptionBudget(wanted, budget.resource_version if budget is not None else ""),
        "UpdatingDisruptionBudget",
        f"raising minAvailable to {wanted} before growing to {voters} voters",
    )
    return plan if facts.backoff(plan) is None else None


def reconcile_budget(facts: Facts) -> Plan | None:
    """Update the PodDisruptionBudget to match the number of committed voters."""
    budget = facts.state.budget
    if not facts.desired.pod_disruption_budget:
        if budget is None:
            return None
        unwanted = SetDisruptionBudget(None, budget.resource_version)
        return act(
            unwanted,
            "UpdatingDisruptionBudget",
            "deleting the PodDisruptionBudget, which is disabled in the spec",
        )
    wanted = wanted_budget(facts)
    if wanted is None or (budget is not None and budget.min_available == wanted):
        return None
    if budget is not None and budget.min_available > wanted and facts.settled is None:
        # A membership change may still be in progress, and voters that are being removed count toward quorum until
        # it commits. Do not lower minAvailable before then.
        return None
    ensemble = facts.state.ensemble
    count = len(ensemble.voters) if ensemble is not None else 0
    return act(
        SetDisruptionBudget(wanted, budget.resource_version if budget is not None else ""),
        "UpdatingDisruptionBudget",
        f"setting minAvailable to {wanted} of {count} voters",
    )
