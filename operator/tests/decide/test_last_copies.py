"""Tests that the operator frees no node that has one of the last copies of the data."""

from dataclasses import replace
from decimal import Decimal
from typing import Any

import pytest
from tests.decide.states import (
    LONG_AGO,
    NOW,
    add_member,
    as_repair,
    break_pod,
    change_node,
    change_pod,
    change_stateful_set,
    change_volume,
    decide_after_budget,
    drop_pod,
    healthy_cluster,
    leaderless,
    make_member,
    want,
    with_budget,
)
from tests.decide.test_disruptions import keep
from tests.decide.test_lost_files import conditions, losing

from raftkeeper_operator.decide.availability.last_copies import are_templates_held
from raftkeeper_operator.decide.backups.backup_plan import why_backups_wait
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import (
    DeletePod,
    ScaleStatefulSet,
    SetDisruptionBudget,
    SetPodTemplate,
)
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import (
    Crash,
    ObservedState,
    PreviousStatus,
    Revisions,
)

FIELD = "spec.disruption.nodesAreNeverDeleted"
LOCAL = {"node_names": frozenset({"n1"})}
UNREADABLE = {"has_unknown_node": True}
ZONAL = {"node_names": frozenset({"n1"}), "is_zonal": True}
at_risk = pytest.mark.parametrize("kind", [LOCAL, UNREADABLE], ids=["local", "unreadable"])


def on(kind: dict[str, Any], **spec: Any) -> ObservedState:
    """Return a healthy cluster whose volumes are all of this kind."""
    state = healthy_cluster(**spec)
    return replace(state, volumes=tuple(replace(volume, **kind) for volume in state.volumes))


# Drains


@at_risk
def test_sole_voter_is_not_evicted_and_the_status_names_the_field(kind: dict[str, Any]) -> None:
    state = on(kind, replicas=1)
    assert decide(state).action == decide(leaderless(state)).action == keep(1)
    status, reason, message = conditions(with_budget(state, 1))["DisruptionAllowed"]
    assert status == "False"
    assert reason == "TooFewVoters"
    assert FIELD in message
    assert "Stalled" not in conditions(with_budget(state, 1))


@pytest.mark.parametrize("kind", [LOCAL, UNREADABLE, ZONAL, {}])
@pytest.mark.parametrize("allows_drain", [True, False])
@pytest.mark.parametrize("is_stated", [True, False])
def test_status_and_budget_agree(kind: dict[str, Any], allows_drain: bool, is_stated: bool) -> None:
    spec = {"allow_single_node_drain": allows_drain, "nodes_are_never_deleted": is_stated}
    state = with_budget(on(kind, replicas=1, **spec), 1)
    is_allowed = allows_drain and (is_stated or kind in (ZONAL, {}))
    assert (decide(state).action == keep(0)) == is_allowed
    assert conditions(state)["DisruptionAllowed"][0] == str(is_allowed)


def test_survivor_is_protected_although_the_spec_has_three_replicas() -> None:
    assert decide(want(on(LOCAL, replicas=1), replicas=3)).action == keep(1)


def test_three_voters_are_drained_with_or_without_a_leader() -> None:
    for state in (on(LOCAL), leaderless(on(LOCAL))):
        assert not isinstance(decide(state).action, SetDisruptionBudget)


def test_recreated_cluster_gets_its_budget_before_it_has_a_leader() -> None:
    state = replace(on(LOCAL), ensemble=None, budget=None, previous=PreviousStatus("c1"))
    for pod in state.pods:
        state = change_pod(state, pod.name, ready=False)
    assert decide(state).action == SetDisruptionBudget(3)


# Hibernation


@at_risk
def test_hibernation_waits_for_the_field(kind: dict[str, Any]) -> None:
    state = on(kind, hibernate=True)
    plan = decide(state)
    assert plan.action is None
    assert plan.reason == "HeldByLocalVolume"
    assert FIELD in plan.message
    assert conditions(state)["Stalled"] == ("True", "HeldByLocalVolume", plan.message)
    assert conditions(state)["Ready"][0] == "True"
    stated = want(state, nodes_are_never_deleted=True)
    assert decide(stated).action == ScaleStatefulSet("x", 0, "rv-x")


@pytest.mark.parametrize(
    "kind", [ZONAL, {}, UNREADABLE | {"lost": True}, LOCAL | {"retired_ms": 1}]
)
def test_hibernation_does_not_wait_for_a_volume_that_no_node_can_take(kind: dict[str, Any]) -> None:
    assert decide(on(kind, hibernate=True)).reason == "Hibernating"


def test_volume_of_an_observer_holds_nothing() -> None:
    state = change_volume(healthy_cluster(observers=1), "data-x-observer-0", **LOCAL)
    assert not Facts(state).volumes_at_risk


@pytest.mark.parametrize("hibernate", [True, False])
def test_advice_to_raise_replicas_ends_a_held_hibernation_first(hibernate: bool) -> None:
    state = with_budget(on(LOCAL, replicas=1, hibernate=hibernate), 1)
    message = conditions(state)["DisruptionAllowed"][2]
    assert "Raise replicas to 3" in message
    assert ("set spec.hibernate to false first" in message) == hibernate


def test_held_hibernation_is_named_in_an_outage_too() -> None:
    plan = decide(break_pod(leaderless(on(LOCAL, hibernate=True)), "x-0"))
    assert plan.reason == "QuorumLost"
    assert FIELD in plan.message


def test_hibernation_waits_while_a_stateful_set_is_recreated() -> None:
    assert decide(replace(on(LOCAL, hibernate=True), stateful_sets=())).name == "CreateStatefulSet"


@pytest.mark.parametrize("has_stateful_set", [True, False])
def test_hibernated_cluster_stays_so(has_stateful_set: bool) -> None:
    state = change_stateful_set(leaderless(on(LOCAL, hibernate=True)), "x", replicas=0)
    state = replace(state, pods=(), stateful_sets=state.stateful_sets * has_stateful_set)
    plan = decide(state)
    assert plan.action is None
    assert plan.reason == "Hibernated"
    assert "n1" in plan.message
    assert "n1" not in decide(want(state, nodes_are_never_deleted=True)).message


def test_only_a_hibernation_in_effect_blocks_backups() -> None:
    assert why_backups_wait(Facts(healthy_cluster(hibernate=True))) == "the cluster is hibernated"
    assert not why_backups_wait(Facts(on(LOCAL, hibernate=True)))
    assert not why_backups_wait(Facts(losing(healthy_cluster(hibernate=True), "x-1")))


# Larger requests


def growing(kind: dict[str, Any] = LOCAL, memory: int = 2, **spec: Any) -> ObservedState:
    """Return a sole voter whose spec asks for this much memory instead of 1, and for less CPU."""
    state = want(with_budget(on(kind, **({"replicas": 1} | spec)), 1), revision="v2")
    requests = {
        "v1": {"cpu": Decimal(2), "memory": Decimal(1)},
        "v2": {"cpu": Decimal(1), "memory": Decimal(memory)},
    }
    return replace(state, requests=requests)


@at_risk
def test_larger_requests_reach_neither_the_template_nor_the_pod(kind: dict[str, Any]) -> None:
    for state in (growing(kind), change_stateful_set(growing(kind), "x", revision="v2")):
        plan = decide(state)
        assert (plan.action, plan.reason) == (None, "HeldByLocalVolume")
        assert "larger request for memory," in plan.message
        assert FIELD in conditions(state)["Upgraded"][2]


@pytest.mark.parametrize(
    "state",
    [
        growing(memory=1),
        growing(ZONAL),
        growing(nodes_are_never_deleted=True),
        change_node(growing(), "x-0", memory_level="alarm"),
        change_pod(growing(), "x-0", last_crash=Crash(NOW - 1, "killed", out_of_memory=True)),
        replace(growing(), revisions=Revisions("v2", "", ("v1", "v2"))),
    ],
    ids=["not larger", "network disk", "stated", "alarm", "killed", "revert"],
)
def test_other_changes_and_repairs_restart_the_sole_voter(state: ObservedState) -> None:
    assert not are_templates_held(Facts(state))
    updated = change_stateful_set(state, "x", revision="v2")
    assert decide_after_budget(updated).action == DeletePod("x-0", "uid-x-0")


def unready(state: ObservedState, since_ms: int, **pod: Any) -> ObservedState:
    return change_pod(leaderless(state, since_ms), "x-0", ready=False, **pod)


@pytest.mark.parametrize(
    "state",
    [
        break_pod(leaderless(growing(), NOW), "x-0"),
        unready(growing(), LONG_AGO),
        as_repair(drop_pod(leaderless(growing(), NOW), "x-0")),
        change_stateful_set(
            drop_pod(leaderless(growing()), "x-0"), "x", creation_error="too small"
        ),
    ],
    ids=["crashes", "runs in vain", "requested in the outage", "refused"],
)
def test_voter_that_does_not_serve_gets_the_new_template(state: ObservedState) -> None:
    assert decide(state).action == SetPodTemplate("x", "v2", "rv-x")


@pytest.mark.parametrize(
    "state",
    [
        change_pod(leaderless(growing()), "x-0", node=None),
        drop_pod(leaderless(growing()), "x-0"),
        unready(growing(), NOW),
        unready(growing(), LONG_AGO, start_blocker="its node is not ready", node=None),
    ],
    ids=["silent", "deleted", "restarting", "rebooting"],
)
def test_neither_silence_nor_a_restart_releases_the_template(state: ObservedState) -> None:
    assert are_templates_held(Facts(state))


def test_second_voter_ends_the_hold_unless_it_is_about_to_leave() -> None:
    state = add_member(growing(), make_member(2, "x-1"))
    assert are_templates_held(Facts(state))
    assert not are_templates_held(Facts(want(state, replicas=3)))
