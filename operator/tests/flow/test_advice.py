"""Tests that follow the advice to delete something, from the status and the runbook.

The advice to delete a claim or to force a recovery is followed in test_flow.py, test_adoption.py and the model.
"""

import pytest
from tests.flow.test_flow import KEY, STEPS_MAX, World, world
from tests.flow.test_import import SOURCE, reach

pytestmark = pytest.mark.slow

__all__ = ["world"]

DELETE, RETAIN = ({"retention": {"whenDeleted": policy}} for policy in ("Delete", "Retain"))


async def delete_and_apply(world: World, **spec: object) -> None:
    key, body = ("raftkeeperclusters", *KEY), world.cluster()
    body["metadata"]["finalizers"] = ["raftkeeper.io/finalizer"]
    world.api.objects.delete(key, {})
    for _ in range(STEPS_MAX):
        if (await world.start("")(KEY)).finished:
            break
        await world.controllers.tick()
    world.api.objects.merge(key, {"metadata": {"finalizers": []}}, status=False)
    world.api.objects.create(
        key, {"apiVersion": body["apiVersion"], "kind": body["kind"], "spec": spec}
    )
    await world.controllers.tick()


@pytest.mark.parametrize("problem", ["import", "cluster ID"])
async def test_recreating_the_cluster_as_advised_keeps_its_data(world: World, problem: str) -> None:
    # New certificates get the simulated time, which must stay behind the real time.
    world.controllers.now_ms -= 24 * 3_600_000
    world.failed_voters = 3
    await world.settle("")
    disks = set(world.controllers.disks)
    if problem == "import":
        await delete_and_apply(world, storage=DELETE, bootstrap={"import": SOURCE})
        await world.run_until("To keep that data, remove spec.bootstrap.import")
        assert not world.cluster()["status"].get("clusterId"), "the API would refuse the removal"
        world.want(bootstrap={})
    else:
        world.want(storage=DELETE)
        await world.settle("")
        world.cluster()["status"]["clusterId"] = "d" * 32
        await world.run_until("the pods belong to ensemble")
        world.want(storage=RETAIN)
        await delete_and_apply(world)
    await world.settle("")
    assert (set(world.controllers.disks), world.cluster()["status"]["ready"]) == (disks, "3/3")


async def test_deleted_certificate_is_reissued_by_the_same_authority(world: World) -> None:
    await world.settle("")
    old = world.api.objects.delete(("secrets", KEY[0], "zoo-tls"), {})["data"]
    await world.settle("")
    new = world.controllers.of("secrets")["zoo-tls"]["data"]
    assert new["ca.crt"] == old["ca.crt"]
    assert new["tls.crt"] != old["tls.crt"]


async def test_abandoning_an_import_deletes_only_the_partial_copy(world: World) -> None:
    world.api.put(
        {"kind": "PersistentVolumeClaim", "metadata": {"namespace": KEY[0], "name": "data-zk-0"}}
    )
    world.want(replicas=1, bootstrap={"import": SOURCE})
    await reach(world, "Pending", "Job zoo-import is starting")
    world.want(storage=DELETE)
    await delete_and_apply(world)
    assert set(world.controllers.of("persistentvolumeclaims")) == {"data-zk-0"}


async def test_restoring_the_labels_resolves_a_name_conflict(world: World) -> None:
    await world.settle("")
    metadata = world.controllers.of("services")["zoo"]["metadata"]
    metadata |= {"labels": {}, "ownerReferences": []}
    await world.run_until("name-conflict.md")
    metadata["labels"] = {
        "raftkeeper.io/cluster": "zoo",
        "app.kubernetes.io/managed-by": "raftkeeper-operator",
    }
    await world.settle("")
    assert world.controllers.of("services")["zoo"]["metadata"]["ownerReferences"]


async def test_recreated_cluster_keeps_the_fence_and_does_not_repeat_the_recovery(
    world: World,
) -> None:
    world.controllers.now_ms -= 24 * 3_600_000  # new certificates must not be in the future
    world.failed_voters = 3
    await world.settle("")
    world.request_recovery()
    await world.run_until("to choose the copy to keep")
    request = world.request_recovery("zoo-2")
    await world.settle("")
    epoch = world.keepers.recovery_epoch
    await delete_and_apply(world)
    world.annotate(request)
    await world.settle("")
    assert (world.keepers.recovery_epoch, world.recovery_answer()) == (epoch, "Refused")
    assert {node.bootstrap["recovery"] for node in world.keepers.nodes.values()} == {
        f"{epoch}@nobody:1"
    }
