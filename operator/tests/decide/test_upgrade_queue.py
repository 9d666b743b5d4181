"""Tests of the order in which clusters restart after an operator upgrade."""

from dataclasses import replace

import pytest
from tests.decide.states import change_stateful_set, decide_when_granted, healthy_cluster, want

from raftkeeper_operator.decide.plan import EvictPod, SetPodTemplate
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import ObservedState, PendingUpgrade, UpgradeQueue
from raftkeeper_operator.report.cluster_conditions import evaluate_cluster

OWN, EARLIER, LATER = (PendingUpgrade(name) for name in ("ns/x", "ns/a", "ns/z"))


def queued(*clusters: PendingUpgrade, concurrency: int = 1) -> ObservedState:
    state = want(healthy_cluster(), revision="v2")
    return replace(state, upgrade_queue=UpgradeQueue(concurrency, clusters))


@pytest.mark.parametrize(
    "state",
    [
        pytest.param(queued(LATER, OWN), id="first by name"),
        pytest.param(queued(EARLIER, OWN, concurrency=2), id="second of two"),
        pytest.param(queued(replace(EARLIER, healthy=False), OWN), id="ahead of unhealthy"),
        pytest.param(want(queued(EARLIER), strategy="OnDelete"), id="restarts no pod"),
    ],
)
def test_upgrade_starts_if_no_other_cluster_is_ahead_in_the_queue(state: ObservedState) -> None:
    assert isinstance(decide(state).action, SetPodTemplate)


@pytest.mark.parametrize(
    ("state", "blocker"),
    [
        (queued(OWN, EARLIER), "ns/a"),
        (queued(OWN, replace(LATER, started=True, healthy=False)), "ns/z"),
        (queued(replace(OWN, healthy=False), LATER), "ns/z"),
        (queued(LATER), "ns/z"),
    ],
)
def test_queued_upgrade_reports_the_blocking_cluster(state: ObservedState, blocker: str) -> None:
    plan = decide(state)
    assert (plan.reason, plan.blocked_by) == (
        "UpgradeQueued",
        (f"{blocker} must finish upgrading",),
    )
    phase, verdicts = evaluate_cluster(state, plan)
    assert phase == "Running"
    assert ("Upgraded", "False", "UpgradeQueued") in [verdict[:3] for verdict in verdicts]


def test_rollout_in_progress_is_not_paused_by_the_upgrade_queue() -> None:
    state = change_stateful_set(queued(replace(EARLIER, started=True), OWN), "x", revision="v2")
    assert isinstance(decide_when_granted(state).action, EvictPod)
