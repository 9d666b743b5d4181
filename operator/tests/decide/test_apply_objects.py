"""Tests for the rules on supporting objects, certificates and the PodDisruptionBudget."""

from dataclasses import replace

import pytest
from tests.decide.states import (
    NOW,
    change_ensemble,
    change_member,
    change_stateful_set,
    drop_member,
    healthy_cluster,
    leaderless,
    want,
)

from raftkeeper_operator.decide.apply_objects import reconcile_budget
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import (
    ApplyObject,
    RenewCertificate,
    SetDisruptionBudget,
    UpdateStatefulSet,
)
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import Certificate, DisruptionBudget, DriftedObject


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
    message = decide(replace(healthy_cluster(), certificates=(unmade,))).message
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


@pytest.mark.parametrize(("voters", "stay"), [(1, 0), (2, 2), (3, 2), (5, 4), (9, 8)])
def test_disruption_budget_allows_at_most_one_eviction(voters: int, stay: int) -> None:
    state = replace(healthy_cluster(replicas=9), budget=None)
    for member_id in range(voters + 1, 10):
        state = drop_member(state, member_id)
    plan = reconcile_budget(Facts(state))
    assert plan is not None
    assert plan.action == SetDisruptionBudget(stay)


def test_disruption_budget_blocks_eviction_of_a_single_member_if_configured() -> None:
    state = want(healthy_cluster(replicas=1), allow_single_node_drain=False)
    assert decide(state).action == SetDisruptionBudget(1, "rv-budget")


def test_learners_do_not_count_in_the_disruption_budget() -> None:
    state = change_member(healthy_cluster(replicas=5), 3, role="learner")
    plan = reconcile_budget(Facts(state))
    assert plan is not None
    assert plan.action == SetDisruptionBudget(3, "rv-budget")


def test_disruption_budget_is_unchanged_without_a_leader() -> None:
    state = replace(leaderless(healthy_cluster()), budget=DisruptionBudget(1, 0))
    assert decide(state).action is None


def test_disruption_budget_is_deleted_when_disabled() -> None:
    state = want(healthy_cluster(), pod_disruption_budget=False)
    assert decide(state).action == SetDisruptionBudget(None, "rv-budget")
    assert decide(replace(state, budget=None)).reason == "Reconciled"


def test_min_available_is_lowered_only_after_a_member_removal_commits() -> None:
    """Keep minAvailable high during a removal, because the old voters are needed to commit the change."""
    state = replace(drop_member(healthy_cluster(), 3), budget=DisruptionBudget(3, 0, "1"))
    plan = reconcile_budget(Facts(state))
    assert plan is not None
    assert plan.action == SetDisruptionBudget(2, "1")
    pending = change_ensemble(state, config_index=101)
    assert reconcile_budget(Facts(pending)) is None
    low = reconcile_budget(Facts(replace(pending, budget=DisruptionBudget(1, 0, "1"))))
    assert low is not None
    assert low.action == SetDisruptionBudget(2, "1")
