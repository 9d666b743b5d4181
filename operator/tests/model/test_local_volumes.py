"""Model-based tests of a move to another pool with local volumes, while an autoscaler deletes empty nodes.

See docs/design/operator.md#local-volumes.
"""

from typing import Any

import pytest
from tests.model.autoscaler import Autoscaler
from tests.model.scarcity import ROOMY, ZONES, ScarceRun, explained, start
from tests.model.scheduler import BOTH_POOLS_REVISION, NEW_POOL, NEW_POOL_REVISION

clusters = pytest.mark.parametrize(
    "spec",
    [{}, {"replicas": 5, "zones": ZONES, "log": True, "observers": 1}],
    ids=["trial", "production"],
)


def held(**spec: Any) -> ScarceRun:
    """Return a cluster whose selector has changed to a new pool, after checking that no member has stopped."""
    run = start("abcab", **spec)
    run.pool.local_volumes_name_zones = True
    run.autoscaler = Autoscaler(run.pool.nodes)
    for zone in "abcab":
        run.pool.add_node(zone, ROOMY, NEW_POOL)
    before = {pod.uid for pod in run.world.kube.pods.values()}
    run.change(revision=NEW_POOL_REVISION)
    assert not run.settle()
    assert {pod.uid for pod in run.world.kube.pods.values()} == before
    return run


@clusters
def test_deleted_pods_return_and_following_the_status_completes_the_move(
    spec: dict[str, Any],
) -> None:
    run = held(**spec)
    kube = run.world.kube
    for pod in kube.pods.values():
        kube.stop(pod)
    with explained(run):
        assert not run.settle()
        assert all(pod.ready_since_ms for pod in kube.pods.values())
        run.settle_with_help()
    assert {run.pool.nodes[pod.node].label for pod in kube.pods.values()} == {NEW_POOL}


@pytest.mark.parametrize("revision", ["v1", BOTH_POOLS_REVISION])
@pytest.mark.parametrize("replicas", [1, 3])
def test_revert_or_allowing_both_pools_ends_the_hold(replicas: int, revision: str) -> None:
    run = held(replicas=replicas)
    run.change(revision=revision)
    assert run.settle()


def test_sole_voter_moves_by_way_of_three() -> None:
    run = held(replicas=1)
    assert "raise replicas to 3" in str(run.stall)
    with explained(run):
        run.change(revision=BOTH_POOLS_REVISION, replicas=3)
        assert run.settle()
        run.change(revision=NEW_POOL_REVISION)
        run.settle_with_help()
    assert run.world.revisions.good == NEW_POOL_REVISION


def test_pod_that_is_deleted_while_a_volume_is_lost_returns() -> None:
    run = held(replace_after_ms=1_800_000)
    kube = run.world.kube
    kube.remove_node(kube.pods["x-0"].node, run.world.now_ms)
    run.work(20)
    kube.stop(kube.pods["x-1"])
    run.work(20)
    assert run.world.ensemble.serves()


def test_hold_does_not_keep_a_bad_image_in_place() -> None:
    run = start()
    run.change(revision="bad")
    run.work(8)
    assert "bad" in {pod.revision for pod in run.world.kube.pods.values()}
    run.change(revision=NEW_POOL_REVISION)
    assert not run.settle()
    assert all(pod.ready_since_ms for pod in run.world.kube.pods.values())


@pytest.mark.parametrize("zones", [(), ZONES])
def test_lost_node_does_not_release_a_selector_that_allows_no_node(zones: tuple[str, ...]) -> None:
    run = start(zones=zones)
    kube = run.world.kube
    run.change(revision=NEW_POOL_REVISION)
    assert not run.settle()
    lost = run.pool.nodes[next(iter(kube.pods.values())).node]
    kube.remove_node(lost.name, run.world.now_ms)
    run.pool.add_node(lost.zone, ROOMY)
    run.work(100)
    assert {one.revision for one in kube.stateful_sets.values()} == {"v1"}
    assert len(run.world.ensemble.up) == 3
