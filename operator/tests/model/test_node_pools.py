"""Model-based tests of node-pool upgrades, late nodes and pairs of changes. `make scarcity` runs all combinations."""

import pytest
from tests.model.node_pools import PoolUpgrade, start_with_default_limits
from tests.model.pairs import PRODUCTION, TRIAL, Pair
from tests.model.scarcity import ROOMY, ZONES, ScarceRun, start
from tests.model.scheduler import LARGE_REVISION, NEW_POOL, NEW_POOL_REVISION, SHARING_REVISION

from raftkeeper_operator.decide.rules import decide

GROWTH = {"replicas": 5, "revision": LARGE_REVISION}


@pytest.mark.parametrize(
    "scenario",
    [
        PoolUpgrade("node", has_surge=True, delay_s=10, restart="pod", restarted=1),
        PoolUpgrade("zone", has_surge=False, delay_s=480),
        PoolUpgrade(
            "zone", has_surge=True, delay_s=480, has_new_selector=True, restart="container"
        ),
        PoolUpgrade("zone", has_surge=False, delay_s=480, has_new_selector=True, restart="pod"),
        PoolUpgrade(
            "node", has_surge=False, delay_s=150, has_new_selector=True, restart="container"
        ),
        Pair(TRIAL, GROWTH, {"zones": ZONES}, is_one_edit=True),
        Pair(PRODUCTION, {"zones": ("b",)}, {"revision": "v2"}, is_one_edit=False),
    ],
)
def test_sample_of_the_combinations_needs_no_human(scenario: PoolUpgrade | Pair) -> None:
    scenario.play(decide)


def replace_node_of(run: ScarceRun, pod: str) -> None:
    """Give the pod's zone a node of the new pool, and delete the pod's present node."""
    old = run.pool.nodes[run.world.kube.pods[pod].node]
    run.pool.add_node(old.zone, ROOMY, NEW_POOL)
    run.world.kube.remove_node(old.name, run.world.now_ms)


def test_change_outlasts_the_deadline_if_the_old_pool_is_gone() -> None:
    run = start_with_default_limits(decide)
    for pod in list(run.world.kube.pods.values()):
        run.world.kube.remove_node(pod.node, run.world.now_ms)
    run.change(revision=NEW_POOL_REVISION)
    assert not run.settle()
    for zone in ZONES:
        run.pool.add_node(zone, ROOMY, NEW_POOL)
    assert run.settle()


def test_half_finished_move_is_not_rolled_back_to_nodes_that_are_gone() -> None:
    run = start_with_default_limits(decide)
    run.change(revision=NEW_POOL_REVISION)
    replace_node_of(run, "x-2")
    assert not run.settle()
    assert not run.world.revisions.rejected
    for zone in ZONES:
        run.pool.add_node(zone, ROOMY, NEW_POOL)
    assert run.settle()


def test_sole_voter_without_room_is_stalled_until_the_change_is_reverted() -> None:
    run = start(capacity=1, replicas=1, nodes_are_never_deleted=True)
    run.change(revision=LARGE_REVISION)
    assert not run.settle()
    assert "revert the change" in str(run.stall)
    run.change(revision="v1")
    assert run.settle()


@pytest.mark.parametrize("limit", ["nodes", "quota"])
def test_paused_rollout_without_room_stays_stalled(limit: str) -> None:
    run = start(capacity=1 if limit == "nodes" else ROOMY, on_failure="Pause")
    run.set_quota("requests" if limit == "quota" else "", 0)
    run.change(revision=LARGE_REVISION)
    assert not run.settle()


def test_arrival_of_a_very_late_node_does_not_start_a_rollback() -> None:
    run = start(binding="zone", zones=ZONES)
    run.world.kube.remove_node(run.world.kube.pods["x-c-0"].node, run.world.now_ms)
    run.change(revision=LARGE_REVISION)
    assert not run.settle()
    run.pool.add_node("c", ROOMY)
    assert run.settle()


def test_anti_affinity_that_does_not_fit_is_rolled_back() -> None:
    run = start(capacity=ROOMY)
    run.change(replicas=5, revision=SHARING_REVISION)
    assert run.settle()
    run.change(revision="v2")
    assert not run.settle()
    assert run.world.revisions.rejected == "v2"


def test_rollout_does_not_take_a_sole_voter_off_the_cordoned_node_of_its_volume() -> None:
    run = start(replicas=1)
    run.pool.nodes[run.world.kube.pods["x-0"].node].cordoned = True
    run.change(revision="v2")
    assert not run.settle()
    assert run.world.ensemble.serves()
    run.settle_with_help()
