"""Tests for the rules on supporting objects and certificates."""

from dataclasses import replace

import pytest
from tests.decide.states import (
    NOW,
    change_stateful_set,
    decide_after_budget,
    healthy_cluster,
)

from raftkeeper_operator.decide.plan import (
    ApplyObject,
    RenewCertificate,
    UpdateStatefulSet,
)
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import Certificate, DriftedObject


def test_object_that_is_no_longer_needed_is_deleted() -> None:
    state = replace(
        healthy_cluster(), drifted=(DriftedObject("ServiceMonitor", "x", unwanted=True),)
    )
    plan = decide(state)
    assert plan.action == ApplyObject("ServiceMonitor", "x", unwanted=True)
    assert "no longer needed" in plan.message


def test_plan_message_distinguishes_missing_from_modified_objects() -> None:
    for resource, words in (
        (DriftedObject("Service", "x", missing=True), "Service x is missing"),
        (DriftedObject("Service", "x"), "Service x differs from the spec"),
    ):
        assert decide(replace(healthy_cluster(), drifted=(resource,))).message == words
    unmade = Certificate("x-tls", 0, 0, covers_all=False)
    message = decide_after_budget(replace(healthy_cluster(), certificates=(unmade,))).message
    assert "is missing or invalid" in message
    assert "DNS names" not in message


def test_outdated_stateful_set_is_updated() -> None:
    assert decide(
        change_stateful_set(healthy_cluster(), "x", current=False)
    ).action == UpdateStatefulSet("x", "rv-x")


@pytest.mark.parametrize(("renew_ms", "covers"), [(NOW, True), (NOW + 1, False)])
def test_certificate_is_renewed_when_due_or_missing_a_dns_name(renew_ms: int, covers: bool) -> None:
    certificates = (
        Certificate("x-ca", NOW + 1, NOW + 9),
        Certificate("x-tls", renew_ms, NOW + 9, covers_all=covers),
    )
    plan = decide(replace(healthy_cluster(), certificates=certificates))
    assert plan.action == RenewCertificate("x-tls")


def test_renewal_for_a_new_ca_is_not_blamed_on_the_certificates_age() -> None:
    certificate = Certificate("x-tls", 0, NOW + 9, follows_rotation=True)
    message = decide(replace(healthy_cluster(), certificates=(certificate,))).message
    assert message.endswith("because the cluster has a new CA")
