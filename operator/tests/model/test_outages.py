"""Model-based tests of spec changes that meet an outage, with the default `progressDeadline`.

See docs/design/operator.md#changes-and-outages.
"""

from collections.abc import Callable
from typing import Any

import pytest
from tests.model.changes_in_outages import (
    ChangeInOutage,
    FailedChange,
    PartitionInUpgrade,
    Repair,
    WrongGuess,
)
from tests.model.kubernetes import (
    CUT_OFF_REVISION,
    NO_DNS_REVISION,
    SILENT_REVISION,
    UNMOUNTABLE_REVISION,
)
from tests.model.scarcity import ROOMY, ZONES, ScarceRun, start
from tests.model.scheduler import LARGE_REVISION, PRIORITY_REVISION, ModelNode

from raftkeeper_operator.decide.facts import quorum
from raftkeeper_operator.decide.rules import decide

DEADLINE_MS = 600_000
SOON_MS = 120_000
"""Enough time to replace a few pods and elect a leader."""

clusters = pytest.mark.parametrize(
    "spec",
    [{}, pytest.param({"replicas": 5, "zones": ZONES, "log": True}, marks=pytest.mark.slow)],
    ids=["trial", "production"],
)


def begin(spec: dict[str, Any], capacity: int = 1) -> ScarceRun:
    """Return a healthy cluster without a spare node."""
    nodes = "abcab"[: spec.get("replicas", 3)]
    return start(nodes, capacity=capacity, progress_deadline_ms=DEADLINE_MS, **spec)


def happens_within(run: ScarceRun, limit_ms: int, condition: Callable[[], object]) -> bool:
    end_ms = run.world.now_ms + limit_ms
    while not condition() and run.world.now_ms < end_ms:
        run.work(1)
    return bool(condition())


def take_quorum(run: ScarceRun) -> list[ModelNode]:
    """Delete as few running pods as end the quorum, and return their nodes."""
    kube = run.world.kube
    running = [pod for pod in kube.pods.values() if pod.running]
    victims = running[quorum(run.world.desired.replicas) - 1 :]
    for pod in victims:
        kube.stop(pod)
    return [run.pool.nodes[pod.node] for pod in victims]


@clusters
@pytest.mark.parametrize("delay_ms", [10_000, 80_000, DEADLINE_MS + SOON_MS])
def test_higher_priority_ends_an_outage_on_full_nodes(spec: dict[str, Any], delay_ms: int) -> None:
    run = begin(spec)
    for node in take_quorum(run):
        node.is_filled = True
    run.world.tick()
    assert not happens_within(run, delay_ms, run.world.ensemble.serves)
    run.change(revision=PRIORITY_REVISION)
    assert happens_within(run, SOON_MS, run.world.ensemble.serves)
    assert run.settle()
    assert run.world.revisions.good == PRIORITY_REVISION


@clusters
@pytest.mark.parametrize("limit", ["nodes", "quota"])
@pytest.mark.parametrize("way_out", ["revert", "deadline"])
def test_change_without_room_is_undone_while_a_pod_stays_terminating(
    spec: dict[str, Any], limit: str, way_out: str
) -> None:
    run = begin(spec, capacity=1 if limit == "nodes" else ROOMY)
    world = run.world
    run.set_quota("requests" if limit == "quota" else "", 0)
    run.change(revision=LARGE_REVISION)
    assert not happens_within(run, DEADLINE_MS // 2, lambda: world.revisions.rejected)
    dead = take_quorum(run)
    for node in dead:
        node.is_dead = True
    world.tick()
    assert "revert the change" in run.step().message
    assert not happens_within(run, SOON_MS, world.ensemble.serves)

    if way_out == "revert":
        run.change(revision=world.revisions.good)
    else:
        # The outage has changed the plan, which must not have restarted the deadline.
        assert happens_within(run, DEADLINE_MS // 2, lambda: world.revisions.rejected)
    assert happens_within(run, SOON_MS, world.ensemble.serves)
    assert sum(pod.terminating for pod in world.kube.pods.values()) == len(dead)
    for node in dead:
        node.is_dead = False
    run.settle_with_help()


@clusters
def test_bad_image_is_rolled_back_early_while_a_pod_stays_terminating(spec: dict[str, Any]) -> None:
    run = begin(spec)
    run.change(revision="bad")
    assert not happens_within(run, SOON_MS, lambda: run.world.revisions.rejected)
    for node in take_quorum(run):
        node.is_dead = True
    run.world.tick()
    assert not run.world.ensemble.serves()
    assert happens_within(run, SOON_MS, run.world.ensemble.serves)


@clusters
def test_last_local_volumes_stay_protected_when_the_other_nodes_are_deleted(
    spec: dict[str, Any],
) -> None:
    run = begin(spec)
    world = run.world
    run.change(revision=LARGE_REVISION)
    assert not happens_within(run, SOON_MS, lambda: world.revisions.rejected)
    take_quorum(run)
    world.tick()
    assert not happens_within(run, SOON_MS, world.ensemble.serves)

    def occupied_nodes() -> set[str]:
        return {pod.node for pod in world.kube.pods.values() if pod.node and not pod.terminating}

    # An autoscaler deletes the nodes that look empty, whatever the status says.
    survivors = occupied_nodes()
    assert len(survivors) == quorum(world.desired.replicas) - 1
    for node in sorted(run.pool.nodes.keys() - survivors):
        world.kube.remove_node(node, world.now_ms)
    assert not happens_within(run, DEADLINE_MS, lambda: occupied_nodes() != survivors)
    for name in list(world.kube.pods):
        world.drain(name)
    assert occupied_nodes() == survivors


@pytest.mark.parametrize(
    "scenario",
    [
        FailedChange(CUT_OFF_REVISION, "container"),
        FailedChange(NO_DNS_REVISION, "dead node"),
        FailedChange(SILENT_REVISION, "dead node"),
        FailedChange(CUT_OFF_REVISION, "pod", is_production=True),
        FailedChange(UNMOUNTABLE_REVISION, "reboot"),
        FailedChange("bad", "reboot", on_failure="Pause"),
        Repair("old revision"),
        Repair("old revision", is_change_first=True),
        Repair("network"),
        PartitionInUpgrade(2),
        WrongGuess("faulty repair"),
    ],
    ids=str,
)
def test_sample_of_the_changes_in_outages(scenario: ChangeInOutage) -> None:
    scenario.play(decide)
