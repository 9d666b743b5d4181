"""Tests of what the operator concludes from Node objects about local volumes.

tests/e2e/test_local_volumes.py holds the filters against the real scheduler.
"""

from typing import Any

import pytest
from tests.fake_api.objects import ApiError, Object
from tests.flow.test_flow import KEY, World, world

from raftkeeper_operator.decide.availability.capacity import has_node_after_rollback
from raftkeeper_operator.decide.facts import Facts, Slot
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.manifests.observer_placement import REQUIRED
from raftkeeper_operator.observe.infrastructure import read_node
from raftkeeper_operator.observe.observed_state import ObservedState

__all__ = ["world"]

TAINT = {"key": "dedicated", "effect": "NoSchedule"}
TOLERATION = {"key": "dedicated", "operator": "Exists"}


def requiring(key: str, operator: str, *values: str, kind: str = "matchExpressions") -> Object:
    return with_terms({kind: [{"key": key, "operator": operator, "values": list(values)}]})


def with_terms(*terms: Any) -> Object:
    return {"affinity": {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": list(terms)}}}}


@pytest.mark.parametrize(
    ("allowing", "excluding"),
    [
        ({"nodeName": "n"}, {"nodeName": "other"}),
        (requiring("pool", "In", "new", "old"), requiring("pool", "In", "n")),
        (requiring("other", "NotIn", "old"), requiring("pool", "NotIn", "old")),
        (requiring("pool", "Exists"), requiring("other", "Exists")),
        (requiring("other", "DoesNotExist"), requiring("pool", "DoesNotExist")),
        (requiring("size", "Gt", "7"), requiring("size", "Gt", "8")),
        (requiring("size", "Lt", "10"), requiring("pool", "Lt", "10")),
        (
            requiring("metadata.name", "In", "n", kind="matchFields"),
            requiring("metadata.name", "NotIn", "n", kind="matchFields"),
        ),
        (with_terms("malformed"), with_terms({})),
        ({"nodeSelector": "pool=new", "tolerations": TOLERATION}, {"nodeSelector": {"pool": "x"}}),
    ],
)
def test_node_is_excluded_only_if_that_is_certain(allowing: Object, excluding: Object) -> None:
    node = read_node({"metadata": {"name": "n", "labels": {"pool": "old", "size": "8"}}})
    assert not node.exclusions(allowing)
    assert node.exclusions(excluding)


@pytest.mark.parametrize("key", ["karpenter.sh/disrupted", "node.kubernetes.io/disk-pressure"])
def test_temporary_taint_closes_a_node_without_excluding_it(key: str) -> None:
    node = read_node({"spec": {"taints": [TAINT | {"key": key}]}})
    assert node.why_closed({})
    assert not node.exclusions({})


async def start_with_local_volume(world: World, **pod_spec: Any) -> Object:
    """Start a sole voter whose local volume also names its zone, and return its Node."""
    world.want(replicas=1, podTemplate={"spec": pod_spec})
    await world.settle("")
    node = world.api.objects.get(("nodes", "", "node1"))
    labels = node["metadata"]["labels"] | {"kubernetes.io/hostname": "node1"}
    term = [{"key": key, "operator": "In", "values": [value]} for key, value in labels.items()]
    affinity = {"required": {"nodeSelectorTerms": [{"matchExpressions": term}]}}
    volume = {"metadata": {"name": "pv"}, "spec": {"nodeAffinity": affinity}}
    world.api.put({"kind": "PersistentVolume", **volume})
    world.controllers.of("persistentvolumeclaims")["data-zoo-0"]["spec"]["volumeName"] = "pv"
    return node


async def test_cordon_holds_a_restart_before_the_cached_nodes_show_it(world: World) -> None:
    node = await start_with_local_volume(world)
    reconcile = world.start("")
    await reconcile(KEY)
    node["spec"] = {"unschedulable": True}
    world.want(version="1.0.1")
    for _ in range(10):
        await reconcile(KEY)
    assert "node node1 is cordoned. Stop any drain" in world.plan()["message"]


async def test_only_a_toleration_that_admission_adds_is_expected_again(world: World) -> None:
    node = await start_with_local_volume(world, tolerations=[TOLERATION | {"value": ""}])
    node["spec"] = {"taints": [TAINT, TAINT | {"key": "sandbox"}]}
    pod = world.controllers.of("pods")["zoo-0"]
    pod["spec"]["tolerations"] = [TOLERATION, TOLERATION | {"key": "sandbox"}]
    world.want(podTemplate={})
    await world.run_until("node node1 is excluded by the taint dedicated. Allow")
    assert world.controllers.of("statefulsets")["zoo"]["spec"]["template"]["spec"]["tolerations"]


async def test_nothing_is_held_if_the_nodes_cannot_be_listed(world: World) -> None:
    await start_with_local_volume(world)
    world.want(podTemplate={"spec": {"nodeSelector": {"pool": "new"}}})
    await world.run_until("the rollout is on hold")
    world.api.faults.append(
        lambda _method, path: ApiError(403, "Forbidden", "no") if path.endswith("/nodes") else None
    )
    await world.run_until("the cluster is down while it restarts")


@pytest.mark.parametrize(("pool", "allows_no_node"), [("new", False), ("nwe", True)])
async def test_target_allows_no_node_only_if_it_excludes_all(
    world: World, pool: str, allows_no_node: bool
) -> None:
    await start_with_local_volume(world)
    world.api.objects.get(("nodes", "", "node2"))["metadata"]["labels"]["pool"] = "new"
    world.want(podTemplate={"spec": {"nodeSelector": {"pool": pool}}})
    observation = await world.start("")._observer.observe(*KEY)
    assert observation is not None
    assert observation.state.local_nodes["zoo-0"].target_allows_no_node == allows_no_node


CORDON: Object = {"unschedulable": True}
PRESSURE = TAINT | {"key": "node.kubernetes.io/disk-pressure"}


async def observe_change(
    world: World, other_nodes: Object, own_node: Object = CORDON, **pod_spec: Any
) -> ObservedState:
    """Give node1 and the other nodes these specs, and observe a change once the StatefulSet has it."""
    await world.settle("")
    world.controllers.now_ms += 60_000
    await world.settle("")
    for node in world.api.objects.of("nodes", ""):
        is_own = node["metadata"]["name"] == "node1"
        node["spec"] = own_node if is_own else other_nodes
    world.want(podTemplate={"spec": pod_spec}, version="1.0.1")
    await world.run_until("its pods will be restarted")
    observation = await world.start("")._observer.observe(*KEY)
    assert observation is not None
    return observation.state


@pytest.mark.parametrize(
    ("taint", "pod_spec", "is_held"),
    [
        (TAINT, {}, True),
        (PRESSURE, {}, True),
        (TAINT | {"effect": "PreferNoSchedule"}, {"nodeSelector": {"pool": "new"}}, True),
        (TAINT | {"effect": "PreferNoSchedule"}, {}, False),
        (TAINT, {"tolerations": [TOLERATION]}, False),
    ],
    ids=["tainted", "disk pressure", "not selected", "preference", "tolerated"],
)
async def test_sole_voter_leaves_a_cordoned_node_only_for_one_that_admits_it(
    world: World, taint: Object, pod_spec: Object, is_held: bool
) -> None:
    world.want(replicas=1)
    state = await observe_change(world, {"taints": [taint]}, **pod_spec)
    assert (decide(state).name != "DeletePod") == is_held


@pytest.mark.parametrize(
    ("own_node", "pod_spec", "is_held"),
    [
        ({"taints": [TAINT]}, {}, True),
        ({"taints": [PRESSURE]}, {}, True),
        ({"taints": [TAINT]}, {"tolerations": [TOLERATION]}, False),
        ({}, {"nodeSelector": {"pool": "scales-from-zero"}}, False),
    ],
    ids=["tainted", "disk pressure", "tolerated", "other pool"],
)
async def test_new_taint_on_the_node_of_a_sole_voter_counts_as_a_cordon(
    world: World, own_node: Object, pod_spec: Object, is_held: bool
) -> None:
    world.want(replicas=1)
    plan = decide(await observe_change(world, CORDON, own_node, **pod_spec))
    assert (plan.name != "DeletePod") == is_held
    assert ("node node1 has a new taint" in plan.message) == is_held


async def test_nodes_admit_a_toleration_that_admission_adds(world: World) -> None:
    world.want(replicas=1)
    await world.settle("")
    world.controllers.of("pods")["zoo-0"]["spec"]["tolerations"] = [TOLERATION]
    state = await observe_change(world, {"taints": [TAINT]}, priorityClassName="high")
    assert decide(state).name == "DeletePod"
    assert has_node_after_rollback(Facts(state), Slot("zoo", 0))


async def test_node_under_pressure_takes_no_rollback_and_no_new_volume(world: World) -> None:
    await start_with_local_volume(world)
    state = await observe_change(world, {"taints": [PRESSURE]}, priorityClassName="high")
    assert not state.local_nodes["zoo-0"].alternatives
    assert state.rollback_placement is not None
    assert state.rollback_placement.excluded_nodes == {"node2", "node3"}
