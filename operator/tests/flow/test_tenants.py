"""Tests of what a tenant's objects can do to the operator."""

import pytest
from tests.flow.test_flow import KEY, World, world

from raftkeeper_operator.api import labels
from raftkeeper_operator.clients import kube_access
from raftkeeper_operator.clients.errors import Rejected
from raftkeeper_operator.observe.fields import condition

pytestmark = pytest.mark.slow

__all__ = ["world"]


async def test_oversized_list_is_reported_until_it_shrinks(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(kube_access, "LISTED_BYTES_MAX", 500_000)
    own = {labels.CLUSTER: "zoo", labels.MANAGED_BY: labels.MANAGER}
    for kind in ("ConfigMap", "Secret"):
        metadata = {"namespace": KEY[0], "name": "large", "labels": dict(own)}
        world.api.put({"kind": kind, "metadata": metadata, "data": {"a": "a" * 300_000}})
    with pytest.raises(Rejected):
        await world.settle("")
    assert "exceed 500000 bytes" in world.plan()["message"]
    del world.controllers.of("configmaps")["large"]["metadata"]["labels"][labels.MANAGED_BY]
    await world.settle("")


async def test_unexpected_error_reaches_the_status(world: World) -> None:
    world.want(podTemplate={"spec": {"affinity": 7}})
    with pytest.raises((AttributeError, TypeError)):
        await world.settle("")
    stalled = next(
        one for one in world.cluster()["status"]["conditions"] if one["type"] == "Stalled"
    )
    assert (stalled["status"], stalled["reason"]) == ("True", "ReconcileFailed")


async def test_unusable_spec_blocks_a_deletion_only_to_retain_volumes(world: World) -> None:
    world.want(storage={"retention": {"whenDeleted": "Delete"}})
    await world.settle("")
    world.want(
        podTemplate={"spec": {"affinity": 7}}, storage={"retention": {"whenDeleted": "Retain"}}
    )
    world.cluster()["metadata"] |= {
        "deletionTimestamp": "2027-01-01T00:00:00Z",
        "finalizers": ["a"],
    }
    with pytest.raises((AttributeError, TypeError)):
        await world.start("")(KEY)
    for claim in world.controllers.of("persistentvolumeclaims").values():
        del claim["metadata"]["ownerReferences"]
    assert (await world.start("")(KEY)).finished


async def test_oversized_list_of_backups_is_reported(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(kube_access, "LISTED_BYTES_MAX", 500_000)
    metadata = {"namespace": KEY[0], "name": "large", "annotations": {"a": "a" * 600_000}}
    world.api.put({"kind": "RaftKeeperBackup", "metadata": metadata, "spec": {"cluster": "other"}})
    await world.settle("")
    health = condition(world.cluster(), "BackupHealthy")
    assert health["status"] == "False"
    assert "exceed 500000 bytes" in health["message"]


async def test_no_config_map_holds_a_pod_template(world: World) -> None:
    await world.settle("")
    assert "serviceAccountName" not in str(world.controllers.of("configmaps"))
