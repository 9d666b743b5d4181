"""Tests of when and how the operator rebalances client connections."""

from dataclasses import replace

import pytest
from tests.decide.states import (
    NOW,
    add_member,
    add_pod,
    change_ensemble,
    change_member,
    change_node,
    change_pod,
    healthy_cluster,
    make_member,
    make_node,
    make_pod,
    want,
)

from raftkeeper_operator.decide.backoff import key_of
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import ShedClients
from raftkeeper_operator.decide.rollouts.rebalance import SETTLE_MS, WINDOW_MS, rebalance_clients
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.ensemble import ShedRound
from raftkeeper_operator.observe.observed_state import Backoff, DriftedObject, ObservedState

READY_MS = 300_000


def with_clients(*counts: int) -> ObservedState:
    """Return a cluster whose members have the given connection counts. x-1 restarted five minutes ago."""
    state = healthy_cluster(replicas=len(counts))
    for ordinal, count in enumerate(counts):
        state = change_node(state, f"x-{ordinal}", clients=count)
    return change_pod(state, "x-1", ready_since_ms=NOW - READY_MS)


def after_rounds(
    state: ObservedState, *imbalances: int, age_ms: int = 10_000, shed: int = 5
) -> ObservedState:
    """Add past rebalancing rounds to the status of pod x-2.

    Each value in `imbalances` adds one round, and is the connection imbalance measured before that round.
    """
    rounds = tuple(
        ShedRound(number, age_ms + 10_000 * (len(imbalances) - number), shed, imbalance)
        for number, imbalance in enumerate(imbalances, 1)
    )
    return change_node(state, "x-2", shed_rounds=rounds)


UNEVEN = with_clients(35, 0, 55)


@pytest.mark.parametrize(
    ("counts", "expected"),
    [
        ((35, 0, 55), 5),
        ((350, 0, 550), 55),
        ((0, 0, 20_000), 500),
        ((11, 0, 12), 5),
        ((11, 11, 12, 11, 0), 3),
    ],
)
def test_rebalancing_sheds_clients_from_the_busiest_member(
    counts: tuple[int, ...], expected: int
) -> None:
    assert decide(with_clients(*counts)).action == ShedClients("x-2", "uid-x-2", expected, 1)


@pytest.mark.parametrize("counts", [(31, 30, 29), (0, 0, 10), (0, 0, 0), (900, 1000, 1200)])
def test_small_connection_imbalance_does_not_trigger_rebalancing(counts: tuple[int, ...]) -> None:
    assert decide(with_clients(*counts)).reason == "Reconciled"


def test_moderate_imbalance_continues_rebalancing_but_does_not_start_it() -> None:
    state = with_clients(30, 25, 35)
    assert decide(state).reason == "Reconciled"
    assert decide(after_rounds(state, 40)).action == ShedClients("x-2", "uid-x-2", 5, 2)
    assert decide(after_rounds(with_clients(30, 27, 33), 40)).reason == "Reconciled"


def test_plan_is_idle_between_rebalancing_rounds() -> None:
    plan = decide(after_rounds(with_clients(55, 5, 30), 60, age_ms=4_000))
    assert (plan.idle, plan.reason, plan.recheck_ms) == (True, "RebalancingClients", 6_000)


def test_backoff_is_reported_while_waiting_between_rebalancing_rounds() -> None:
    state = replace(
        after_rounds(UNEVEN, 60, age_ms=4_000), drifted=(DriftedObject("Service", "x"),)
    )
    action = decide(state).action
    assert action is not None
    state = replace(state, backed_off=(Backoff(key_of(action), "denied"),))
    assert decide(state).reason == "ActionBackOff"


@pytest.mark.parametrize("shed", [0, 5])
def test_rebalancing_gives_up_on_a_member_after_four_ineffective_rounds(shed: int) -> None:
    state = with_clients(0, 0, 55)
    assert decide(after_rounds(state, 37, 37, 37, shed=shed)).action is not None
    plan = decide(after_rounds(state, 37, 37, 37, 37, shed=shed))
    assert (plan.idle, plan.reason) == (True, "ClientsPinned")
    assert "clients of x-2 do not move" in plan.message


def test_member_with_pinned_clients_does_not_block_rebalancing_others() -> None:
    assert decide(after_rounds(UNEVEN, 30, 30, 30, 30)).target == "x-0"


def test_rebalancing_continues_while_clients_move() -> None:
    assert decide(after_rounds(UNEVEN, 36, 35, 33, 32)).target == "x-2"


def test_rebalancing_rounds_before_the_last_restart_are_ignored() -> None:
    state = after_rounds(UNEVEN, 30, 30, 30, 30, age_ms=READY_MS)
    assert decide(state).action == ShedClients("x-2", "uid-x-2", 5, 5)


@pytest.mark.parametrize(
    "state",
    [
        pytest.param(want(UNEVEN, rebalance_clients=False), id="disabled"),
        pytest.param(want(UNEVEN, replicas=5), id="scaling"),
        pytest.param(want(UNEVEN, revision="v2"), id="rolling out"),
        pytest.param(change_ensemble(UNEVEN, is_joint=True), id="membership change"),
        pytest.param(replace(UNEVEN, ensemble=None), id="no leader"),
        pytest.param(change_member(UNEVEN, 2, caught_up=False), id="lagging"),
        pytest.param(change_pod(UNEVEN, "x-1", ready=False), id="not ready"),
        pytest.param(change_node(UNEVEN, "x-1", draining=True), id="draining"),
        pytest.param(change_pod(UNEVEN, "x-1", ready_since_ms=NOW - SETTLE_MS + 1), id="too early"),
        pytest.param(change_pod(UNEVEN, "x-1", ready_since_ms=NOW - WINDOW_MS), id="too late"),
    ],
)
def test_rebalancing_is_skipped_if_disabled_unstable_or_outside_its_time_window(
    state: ObservedState,
) -> None:
    assert rebalance_clients(Facts(state)) is None


def test_paused_rollout_does_not_prevent_rebalancing() -> None:
    assert decide(want(UNEVEN, revision="v2", strategy="Paused")).target == "x-2"


@pytest.mark.parametrize(("ready", "target"), [(True, "x-observer-0"), (False, "x-2")])
def test_observer_is_rebalanced_only_while_it_is_serving(*, ready: bool, target: str) -> None:
    node = make_node(4, clients=90)
    state = add_pod(UNEVEN, make_pod("x-observer-0", node, ready=ready))
    plan = rebalance_clients(Facts(add_member(state, make_member(4, "x-observer-0", "learner"))))
    assert plan is not None
    assert plan.target == target
