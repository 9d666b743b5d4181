"""Tests that the operator never mounts, changes or deletes a claim that is not the cluster's own."""

import copy
import json

import pytest
from tests.fake_api.objects import Object
from tests.flow.controllers import SPACE
from tests.flow.keepers import Disk
from tests.flow.test_advice import DELETE, delete_and_apply
from tests.flow.test_flow import KEY, World, world

from raftkeeper_operator.api import labels

pytestmark = pytest.mark.slow

__all__ = ["world"]

CLAIMS = "persistentvolumeclaims"
CONFLICT = "claims that do not belong to this cluster"


def put_claim(world: World, name: str, **metadata: object) -> Object:
    """Create a bound claim with an empty disk, and return a copy of it."""
    body = {
        "kind": "PersistentVolumeClaim",
        "metadata": {"namespace": SPACE, "name": name, **metadata},
        "spec": {"resources": {"requests": {"storage": "1Mi"}}},
    }
    created = world.api.put(body, status={"phase": "Bound"})
    uid = created["metadata"]["uid"]
    world.controllers.disks[uid] = Disk(f"{len(world.controllers.disks):032x}"[::-1])
    return copy.deepcopy(created)


def copy_claim(world: World, source: str, name: str) -> Object:
    """Copy a claim's metadata, replacing its name everywhere, as `kubectl get -o yaml | sed` does."""
    text = json.dumps(world.controllers.of(CLAIMS)[source]["metadata"])
    old = json.loads(text.replace(source.removeprefix("data-"), name.partition("-")[2]))
    kept = {key: old[key] for key in ("labels", "annotations", "ownerReferences") if key in old}
    return put_claim(world, name, **kept)


def assert_unchanged(world: World, *claims: Object) -> None:
    for claim in claims:
        assert world.controllers.of(CLAIMS)[claim["metadata"]["name"]] == claim


def sizes(world: World) -> dict[str, int]:
    found = world.controllers.of("statefulsets")
    return {name: body["spec"]["replicas"] for name, body in found.items()}


def accepted(world: World) -> Object:
    conditions: list[Object] = world.cluster()["status"]["conditions"]
    return next(one for one in conditions if one["type"] == "SpecAccepted")


async def test_copies_are_ignored_without_a_leader_and_by_a_recreated_cluster(world: World) -> None:
    world.controllers.now_ms -= 24 * 3_600_000  # new certificates must not be in the future
    world.failed_voters = 3
    await world.settle("")
    names = ("data-zoo-0-1229", "data-zoo-3", "data-zoo-b-0", "data-zoo-observer-0", "log-zoo-0")
    claims = [copy_claim(world, "data-zoo-0", name) for name in names]
    claims.append(put_claim(world, "data-zoo-archive-1", labels={labels.CLUSTER: "zoo"}))
    world.want(hibernate=True)
    await world.run_until("all members are stopped")
    world.want(hibernate=False, storage={"retention": {"whenScaled": "Delete"}})
    await world.settle("")
    await delete_and_apply(world)
    await world.settle("")
    assert sizes(world) == {"zoo": 3}
    assert {pod["metadata"]["name"] for pod in world.controllers.created_pods} == {
        f"zoo-{ordinal}" for ordinal in range(3)
    }
    assert accepted(world)["status"] == "True"
    assert_unchanged(world, *claims)


@pytest.mark.parametrize(
    ("name", "claim_labels", "spec"),
    [
        ("data-zoo-2", {"app": "zookeeper"}, {}),
        ("log-zoo-0", {}, {"storage": {"log": {"size": "1Gi"}} | DELETE}),
        ("data-zoo-b-0", {labels.CLUSTER: "zoo-b"}, {"placement": {"zones": ["a", "b", "c"]}}),
    ],
)
async def test_new_cluster_starts_no_pod_on_a_leftover_claim_and_does_not_delete_it(
    world: World, name: str, claim_labels: dict[str, str], spec: Object
) -> None:
    claim = put_claim(world, name, labels=claim_labels)
    world.want(**{"storage": DELETE, **spec})
    await world.run_until("spec.bootstrap.import.volumes")
    assert (accepted(world)["reason"], sizes(world)) == ("NameConflict", {})
    assert "zoo-bootstrap" not in world.controllers.of("configmaps")
    await delete_and_apply(world)
    assert_unchanged(world, claim)


@pytest.mark.parametrize("kind", ["unlabeled", "labeled", "copy", "observer"])
async def test_scale_up_waits_until_the_name_is_free(world: World, kind: str) -> None:
    await world.settle("")
    name = "data-zoo-observer-0" if kind == "observer" else "data-zoo-3"
    if kind == "copy":
        claim = copy_claim(world, "data-zoo-0", name)
    else:
        claim = put_claim(world, name, labels={labels.CLUSTER: "zoo"} if kind == "labeled" else {})
    world.want(**({"observers": {"replicas": 1}} if kind == "observer" else {"replicas": 5}))
    await world.run_until(f"{CONFLICT}: {name}")
    assert (accepted(world)["reason"], len(world.controllers.of("pods"))) == ("NameConflict", 3)
    assert_unchanged(world, claim)
    world.api.objects.delete((CLAIMS, SPACE, name), {})
    await world.settle("")
    assert len(world.keepers.rows) == (4 if kind == "observer" else 5)


@pytest.mark.parametrize("recreated", [False, True])
async def test_claims_that_were_restored_by_hand_are_used_once_they_are_labeled(
    world: World, recreated: bool
) -> None:
    world.controllers.now_ms -= 24 * 3_600_000  # new certificates must not be in the future
    world.failed_voters = 3
    await world.settle("")
    world.want(hibernate=True)
    await world.run_until("all members are stopped")
    for claim in world.controllers.of(CLAIMS).values():
        claim["metadata"]["labels"] = {}
    world.want(hibernate=False)
    if recreated:
        await delete_and_apply(world)
    await world.run_until(CONFLICT)
    assert not any(sizes(world).values())
    assert "proposedSurvivor" not in world.cluster()["status"].get("recovery", {})
    assert world.cluster()["status"]["phase"] != "QuorumLost"
    for claim in world.controllers.of(CLAIMS).values():
        claim["metadata"]["labels"] = {labels.CLUSTER: "zoo"}
    await world.settle("")
    assert [row.id for row in world.keepers.rows] == [1, 2, 3]


async def test_deletion_spares_a_mounted_foreign_claim_and_a_copy_with_an_owner(
    world: World,
) -> None:
    world.failed_voters = 1
    world.want(storage=DELETE)
    await world.settle("")
    await world.controllers.tick()
    assert copy_claim(world, "data-zoo-0", "data-zoo-0-1")["metadata"]["ownerReferences"]
    del world.api.objects.by_key[CLAIMS, SPACE, "data-zoo-2"]
    put_claim(world, "data-zoo-2")
    await world.controllers.kill("zoo-2")
    await world.controllers.tick()
    await world.controllers.tick()
    await world.run_until(f"{CONFLICT}: data-zoo-2")
    assert len(world.keepers.rows) == 3, "the node on the foreign claim was added"
    await delete_and_apply(world)
    assert set(world.controllers.of(CLAIMS)) == {"data-zoo-0-1", "data-zoo-2"}


async def test_copy_does_not_block_a_forced_recovery(world: World) -> None:
    world.failed_voters = 3
    await world.settle("")
    claim = copy_claim(world, "data-zoo-0", "data-zoo-0-1")
    for pod in ("zoo-0", "zoo-1"):
        await world.controllers.lose_disk(pod)
    await world.controllers.tick()
    await world.run_until("permanently lost")
    world.request_recovery("zoo-2")
    await world.settle("")
    assert world.keepers.recovery_epoch
    assert_unchanged(world, claim)


async def test_copy_does_not_replace_the_restore_of_a_backup(world: World) -> None:
    copied = {labels.CLUSTER: "zoo", labels.MEMBER: "1", labels.CLAIM: "of-another-name"}
    put_claim(world, "data-zoo-0-1", labels=copied)
    world.want(bootstrap={"restore": {"backupName": "missing"}})
    await world.start("")(KEY)
    assert "RaftKeeperBackup missing does not exist" in accepted(world)["message"]
