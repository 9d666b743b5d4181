"""Tests that an action in backoff is still reported and does not block other actions."""

from dataclasses import replace

import pytest
from tests.decide.states import (
    GIB,
    NOW,
    change_node,
    change_stateful_set,
    decide_when_granted,
    healthy_cluster,
    want,
)
from tests.decide.states import decide_after_budget as decide
from tests.decide.test_repair import lost

from raftkeeper_operator.decide import rules
from raftkeeper_operator.decide.backoff import key_of
from raftkeeper_operator.decide.plan import (
    Action,
    ApplyObject,
    CreateBootstrapConfig,
    CreateStatefulSet,
    RenewCertificate,
    RetainVolumes,
    ScaleStatefulSet,
    SetDisruptionBudget,
    UpdateStatefulSet,
)
from raftkeeper_operator.observe.observed_state import (
    Backoff,
    Certificate,
    DriftedObject,
    ObservedState,
)

POLICY, MONITOR = (
    DriftedObject("NetworkPolicy", "x"),
    DriftedObject("ServiceMonitor", "x", missing=True),
)
OLD = Certificate("x-tls", NOW - 1, NOW + 1)
ZONES = healthy_cluster(zones=("a", "b", "c"))


def with_backoff(state: ObservedState, *actions: Action) -> ObservedState:
    """Put the given actions in backoff."""
    return replace(state, backed_off=tuple(Backoff(key_of(a), f"no {a}") for a in actions))


def test_certificates_are_renewed_before_objects_are_applied() -> None:
    """An object that always fails to apply must not delay certificate renewal until the certificates expire."""
    state = replace(healthy_cluster(), drifted=(POLICY,), certificates=(OLD,))
    assert decide(state).action == RenewCertificate("x-tls")


def test_object_in_backoff_does_not_block_other_actions() -> None:
    state = with_backoff(
        replace(healthy_cluster(), drifted=(POLICY, MONITOR)), ApplyObject("NetworkPolicy", "x")
    )
    assert decide(state).action == ApplyObject("ServiceMonitor", "x")
    state = replace(state, drifted=(POLICY,))
    assert decide(change_stateful_set(state, "x", current=False)).action == UpdateStatefulSet(
        "x", "rv-x"
    )
    assert decide(want(state, revision="v2")).name == "SetPodTemplate"
    plan = decide(state)
    assert (plan.action, plan.reason, plan.idle) == (None, "ActionBackOff", False)
    assert "no ApplyObject" in plan.message
    assert plan.blocked_by == (state.backed_off[0].message,)


def test_action_in_backoff_does_not_hide_the_draining_clients_reason() -> None:
    """The plan's reason must stay `DrainingClients`, because a change of reason resets the drain timeout."""
    state = want(healthy_cluster(replicas=5), replicas=3)
    state = change_node(replace(state, budget=None), "x-4", draining=True, clients=1)
    plan = decide_when_granted(with_backoff(state, SetDisruptionBudget(2)))
    assert (plan.action, plan.reason) == (None, "DrainingClients")


def test_certificate_in_backoff_does_not_block_other_actions() -> None:
    state = replace(
        healthy_cluster(), drifted=(POLICY,), certificates=(replace(OLD, name="x-ca"), OLD)
    )
    state = with_backoff(state, RenewCertificate("x-ca"))
    assert decide(state).action == RenewCertificate("x-tls")
    state = with_backoff(state, RenewCertificate("x-ca"), RenewCertificate("x-tls"))
    assert decide(state).action == ApplyObject("NetworkPolicy", "x")


@pytest.mark.parametrize(
    ("state", "action"),
    [
        (replace(lost(), budget=None), SetDisruptionBudget(3)),
        (want(lost(ZONES, "x-b-0"), zones=(*"abcd",)), CreateStatefulSet("x-d", "d", 0, "v1", GIB)),
    ],
    ids=["budget", "stateful_set"],
)
def test_object_creation_in_backoff_does_not_block_member_replacement(
    state: ObservedState, action: Action
) -> None:
    result = decide(with_backoff(state, action))
    assert result.name == "AddLearner"
    assert rules.decide(state).action == action


def test_backoff_in_one_zone_does_not_block_scaling_others() -> None:
    """Creating the StatefulSet for the new zone d is in backoff, so zone a should be scaled up instead."""
    state = want(ZONES, zones=(*"abcd",), replicas=7)
    made = CreateStatefulSet("x-d", "d", 0, "v1", GIB)
    assert decide(state).action == made
    assert decide(with_backoff(state, made)).action == ScaleStatefulSet("x-a", 2, "rv-x-a")


def test_rollout_waits_for_a_missing_config_map_but_not_for_a_modified_one() -> None:
    configuration = DriftedObject("ConfigMap", "x-config-v2", missing=True)
    state = want(replace(healthy_cluster(), drifted=(configuration,)), revision="v2")
    state = with_backoff(state, ApplyObject("ConfigMap", "x-config-v2"))
    assert decide(state).action is None
    half = change_stateful_set(state, "x", revision="v2")
    assert decide(half).action is None
    different = replace(state, drifted=(replace(configuration, missing=False),))
    different = with_backoff(different, ApplyObject("ConfigMap", "x-config-v2"))
    assert decide(different).name == "SetPodTemplate"


def test_stateful_set_creation_waits_for_the_network_policy() -> None:
    bare = replace(
        healthy_cluster(), stateful_sets=(), pods=(), volumes=(), ensemble=None, drifted=(MONITOR,)
    )
    assert decide(bare).name == "CreateStatefulSet"
    closed = with_backoff(replace(bare, drifted=(POLICY,)), ApplyObject("NetworkPolicy", "x"))
    assert decide(closed).name != "CreateStatefulSet"


def test_bootstrap_and_deletion_actions_ignore_backoff() -> None:
    bare = replace(healthy_cluster(), bootstrap=None)
    plan = decide(bare)
    assert isinstance(plan.action, CreateBootstrapConfig)
    assert decide(with_backoff(bare, plan.action)) == plan
    kept = change_stateful_set(healthy_cluster(), "x", deletes_volumes=True)
    keep = RetainVolumes("x", "rv-x")
    assert decide(kept).action == keep
    assert decide(with_backoff(kept, keep)).reason == "Reconciled"
    assert decide(with_backoff(replace(kept, deleting=True), keep)).action == keep


def test_stateful_set_in_backoff_does_not_block_hibernation() -> None:
    state = want(healthy_cluster(zones=("a", "b", "c")), hibernate=True)
    result = with_backoff(state, ScaleStatefulSet("x-a", 0, ""))
    assert decide(result).action == ScaleStatefulSet("x-b", 0, "rv-x-b")
