"""Tests of imports against the fake Kubernetes, with an operator that crashes after every action."""

import contextlib
import json

import pytest
from tests.fake_api.objects import Object
from tests.flow.controllers import SPACE
from tests.flow.test_exposure import require_login
from tests.flow.test_flow import KEY, STEPS_MAX, Crashed, World, world
from tests.manifests.test_import_job import TAKEOVER

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.imports import RELEASED_PHASES

pytestmark = pytest.mark.slow

__all__ = ["world"]

SOURCE = {"ensemble": {"servers": ["zookeeper:2181"]}}
VOLUMES = {
    "volumes": {"members": [{"data": {"claimName": f"zk-{n}"}} for n in range(3)]},
    "accept": ["login"],
}


async def reach(world: World, phase: str, text: str = "") -> None:
    """Reconcile until the import is waiting in `phase`, with `text` in the operator's message."""
    for _ in range(STEPS_MAX):
        with contextlib.suppress(Crashed):
            await world.start("after:*")(KEY)
            found = world.cluster()["status"]["import"]
            if found["phase"] == phase and text in found["message"]:
                return
            await world.controllers.tick(seconds=2)
    raise AssertionError(f"expected {phase}, got {world.cluster()['status']['import']}")


def admits_clients(world: World) -> bool:
    selector = world.controllers.of("services")["zoo"]["spec"]["selector"].items()
    pods = world.controllers.of("pods").values()
    assert any(selector <= pod["metadata"]["labels"].items() for pod in pods)
    return not world.keepers.held


def start_pod(world: World, name: str) -> Object:
    """Create the pod of a Job, as the Job controller would."""
    job = world.controllers.of("jobs")[name]
    uid, template = job["metadata"]["uid"], job["spec"]["template"]
    metadata = {
        "namespace": SPACE,
        "name": f"{name}-{uid}",
        "labels": template["metadata"]["labels"] | {"batch.kubernetes.io/controller-uid": uid},
        "ownerReferences": [{"kind": "Job", "uid": uid}],
    }
    body = {"kind": "Pod", "metadata": metadata, "spec": template["spec"]}
    return world.api.put(body, status={"phase": "Running"})


def finish(world: World, pod: Object, code: int, result: Object) -> None:
    ended = {"exitCode": code, "message": json.dumps(result)}
    ended["finishedAt"] = world.controllers.timestamp()
    pod["status"] = {
        "phase": "Failed" if code else "Succeeded",
        "containerStatuses": [{"name": "import", "state": {"terminated": ended}}],
    }
    owner = pod["metadata"]["ownerReferences"][0]["uid"]
    job = next(
        job for job in world.controllers.of("jobs").values() if job["metadata"]["uid"] == owner
    )
    job["status"] = {"conditions": [{"type": "Failed" if code else "Complete", "status": "True"}]}


def record(world: World, pod: Object, phase: str) -> None:
    importer = f"{pod['metadata']['name']}/1234"
    world.keepers.held &= phase not in RELEASED_PHASES
    world.keepers.import_record = {
        "importer": importer,
        "phase": phase,
        "znodes": 7,
        "message": phase,
    }


async def test_znode_copy_admits_clients_only_after_cutover(world: World) -> None:
    world.want(bootstrap={"import": SOURCE})
    await reach(world, "Pending", "Job zoo-import is starting")
    pod = start_pod(world, "zoo-import")
    record(world, pod, "following")
    await reach(world, "ReadyForCutover")
    assert "annotations" not in pod["metadata"]

    world.want(bootstrap={"import": SOURCE | {"cutover": True}})
    await reach(world, "CuttingOver")
    pod = world.controllers.of("pods")[pod["metadata"]["name"]]
    assert pod["metadata"]["annotations"] == {labels.CUTOVER: "true"}
    finish(world, pod, 4, {"error": "/lock is still changing", "cutover_failed": True})
    await world.controllers.tick(seconds=600)
    await reach(world, "Failed", "/lock is still changing")

    world.want(bootstrap={"import": SOURCE})
    await reach(world, "Pending", "Job zoo-import is starting")
    pod = start_pod(world, "zoo-import")
    world.want(bootstrap={"import": SOURCE | {"cutover": True}})
    record(world, pod, "cutting over")
    await reach(world, "CuttingOver")
    assert not admits_clients(world)
    assert world.cluster()["status"]["phase"] == "Importing"

    record(world, pod, "complete")
    await reach(world, "Completed")
    assert admits_clients(world)
    await world.settle()
    assert not world.controllers.of("jobs")
    assert world.cluster()["status"]["import"]["znodes"] == 7
    assert "lastFailure" not in world.cluster()["status"]["import"]

    await world.controllers.restore_namespace()
    since = len(world.api.objects.history)
    await reach(world, "Completed")
    assert admits_clients(world)
    assert "jobs" not in {change.key[0] for change in world.api.objects.history[since:]}


async def test_takeover_that_dies_during_its_cutover_is_replaced_at_once(world: World) -> None:
    world.want(bootstrap={"import": {"ensemble": TAKEOVER, "cutover": True}})
    await reach(world, "Pending", "Job zoo-import is starting")
    pod = start_pod(world, "zoo-import")
    record(world, pod, "cutting over")
    await reach(world, "CuttingOver")
    finish(world, world.controllers.of("pods")[pod["metadata"]["name"]], 137, {})
    with contextlib.suppress(Crashed):
        await world.start("after:*")(KEY)
    assert not world.controllers.of("jobs")

    await reach(world, "Pending", "Job zoo-import is starting")
    pod = start_pod(world, "zoo-import")
    record(world, pod, "cutting over")
    finish(world, pod, 1, {"error": "The source serves again", "cutover_failed": True})
    await world.controllers.tick(seconds=600)
    await reach(world, "Failed", "the cutover failed: The source serves again")


@pytest.mark.parametrize("event", ["none", "pod dies", "spec changes"])
async def test_refused_cutover_keeps_its_job_and_can_be_requested_again(
    world: World, event: str
) -> None:
    world.want(bootstrap={"import": {"ensemble": TAKEOVER, "cutover": True}})
    await reach(world, "Pending", "Job zoo-import is starting")
    record(world, pod := start_pod(world, "zoo-import"), "refused")
    await reach(world, "Failed", "refused. To request it again")
    if event == "pod dies":
        finish(world, pod, 137, {})
    if event == "spec changes":
        world.want(
            bootstrap={"import": {"ensemble": TAKEOVER, "cutover": True, "accept": ["sasl"]}}
        )
    await world.controllers.tick(seconds=600)
    await reach(world, "Failed", "refused. To request it again")
    world.want(bootstrap={"import": {"ensemble": TAKEOVER}})
    await reach(world, "Pending", "Job zoo-import is starting")
    record(world, start_pod(world, "zoo-import"), "following")
    await reach(world, "ReadyForCutover")
    world.want(bootstrap={"import": {"ensemble": TAKEOVER, "cutover": True}})
    await reach(world, "CuttingOver")


@pytest.mark.parametrize("last", ["clients missing", "released"], ids=["missing", "importer dies"])
async def test_import_without_its_clients_is_neither_undone_nor_completed(
    world: World, last: str
) -> None:
    world.want(bootstrap={"import": {"ensemble": TAKEOVER}})
    await reach(world, "Pending", "Job zoo-import is starting")
    record(world, pod := start_pod(world, "zoo-import"), "released")
    await reach(world, "AwaitingClients")
    assert world.controllers.of("jobs")
    record(world, pod, last)
    finish(world, pod, 4, {})
    for _ in range(2):
        await world.controllers.tick(seconds=600)
        await reach(world, "ClientsMissing", last)
    assert world.cluster()["status"]["phase"] == "Running"
    assert not world.controllers.of("jobs")
    world.want(bootstrap={"import": {"ensemble": TAKEOVER, "accept": ["clients"]}})
    await reach(world, "Completed")


async def test_source_that_comes_back_is_reported(world: World) -> None:
    world.want(bootstrap={"import": {"ensemble": TAKEOVER, "cutover": True}})
    await reach(world, "Pending", "Job zoo-import is starting")
    record(world, start_pod(world, "zoo-import"), "complete")
    await reach(world, "Completed")
    await world.settle()
    gated = {"template": {"spec": {"schedulingGates": [{"name": "raftkeeper.io/superseded"}]}}}
    for spec, ready, reason in (
        ({"replicas": 0}, 0, "SourceNotGated"),
        ({"replicas": 3}, 0, "SourceRestarted"),
        ({"replicas": 3} | gated, 0, "Reconciled"),
        ({"replicas": 3} | gated, 1, "SourceRestarted"),
    ):
        metadata, status = {"namespace": SPACE, "name": "zk"}, {"readyReplicas": ready}
        world.api.put({"kind": "StatefulSet", "metadata": metadata, "spec": spec, "status": status})
        await world.start("after:*")(KEY)
        assert world.plan()["reason"] == reason


@pytest.mark.parametrize("cutover", [False, True])
async def test_volumes_are_read_only_once_every_member_requires_a_login(
    world: World, cutover: bool
) -> None:
    request = {"volumes": VOLUMES["volumes"], "cutover": cutover}
    world.want(replicas=1, bootstrap={"import": request})
    await reach(world, "Failed", "add `login` to")
    old = world.cluster()["status"]["revision"]
    assert not world.controllers.of("jobs")

    require_login(world)
    await world.run_until("inspecting the volumes")
    pods = world.controllers.of("pods").values()
    assert old not in {pod["metadata"]["annotations"][labels.REVISION] for pod in pods}


@pytest.mark.parametrize("by_list", [False, True])
async def test_new_cluster_that_requires_a_login_imports_volumes(
    world: World, by_list: bool
) -> None:
    if by_list:
        world.want(tls={"client": {"mode": "Required"}}, applications=[{"name": "app"}])
    else:
        require_login(world)
    world.want(replicas=1, bootstrap={"import": {"volumes": VOLUMES["volumes"]}})
    await reach(world, "Pending", "waiting for Jobs")


async def test_import_from_volumes_asks_for_the_outage_only_after_a_rehearsal(world: World) -> None:
    volume = {"name": "data", "persistentVolumeClaim": {"claimName": "zk-2"}}
    spec = {"nodeName": "node-7", "volumes": [volume]}
    metadata = {"namespace": SPACE, "name": "old-2", "labels": {}}
    world.api.put({"kind": "Pod", "metadata": metadata, "spec": spec}, status={"phase": "Running"})
    world.want(bootstrap={"import": VOLUMES})
    await reach(world, "Pending", "waiting for Jobs")
    pods = [start_pod(world, f"zoo-import-{member}") for member in range(3)]
    assert [pod["spec"].get("nodeName") for pod in pods] == [None, None, "node-7"]
    assert "--dry-run" in pods[2]["spec"]["containers"][0]["args"]
    for pod, code in zip(pods, (0, 1, 0), strict=True):
        finish(world, pod, code, {"error": "permission denied"} if code else {})
    await reach(world, "Failed", "permission denied")
    await reach(world, "Pending", "waiting for Jobs")
    finish(world, start_pod(world, "zoo-import-1"), 0, {})
    await reach(world, "ReadyForCutover")


@pytest.mark.parametrize(
    "results",
    [
        [{"member": 1, "needed": 3}, {"member": 2, "needed": 3}],
        [{"member": 1, "needed": 2}, {"member": 4, "needed": 2, "votes": False}],
        [{"member": 1, "needed": 2}, {"member": 1, "needed": 2}],
    ],
    ids=["two of five", "observer", "one member twice"],
)
async def test_rehearsal_refuses_less_than_a_majority(world: World, results: list[Object]) -> None:
    volumes = {"volumes": {"members": VOLUMES["volumes"]["members"][:2]}}
    for accept, phase in (([], "Failed"), (["voters"], "ReadyForCutover")):
        world.want(bootstrap={"import": volumes | {"accept": ["login", *accept]}})
        await reach(world, "Pending", "waiting for Jobs")
        for member, result in enumerate(results):
            finish(world, start_pod(world, f"zoo-import-{member}"), 0, result)
        await reach(world, phase, "" if accept else "add `voters` to")


@pytest.mark.parametrize(("epoch", "phase"), [(0, "Pending"), (1, "Failed")])
async def test_one_volume_from_an_older_image_must_be_standalone(
    world: World, epoch: int, phase: str
) -> None:
    volumes = VOLUMES | {"volumes": {"members": VOLUMES["volumes"]["members"][:1]}}
    world.want(bootstrap={"import": volumes | {"cutover": True}})
    await reach(world, "CuttingOver", "waiting for Jobs")
    result = {"server": "ZooKeeper", "position": [epoch, 5]}
    finish(world, start_pod(world, "zoo-import-0"), 0, result)
    await reach(world, phase, "add `voters` to" if epoch else "Job zoo-import is starting")


async def test_import_uses_the_source_volume_with_the_most_recent_data(world: World) -> None:
    mounts = {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "zk-2"}}]}
    body = {"kind": "Pod", "metadata": {"namespace": SPACE, "name": "old-2"}, "spec": mounts}
    world.api.put(body, status={"phase": "Running"})
    world.want(bootstrap={"import": VOLUMES | {"cutover": True}})
    await reach(world, "Pending", "waiting for Jobs")
    for member in range(3):
        finish(world, start_pod(world, f"zoo-import-{member}"), 0, {})
    await reach(world, "Pending", "in use by old-2")
    await world.controllers.kill("old-2")
    await reach(world, "CuttingOver", "waiting for Jobs")
    for member, position in enumerate([[1, 900], [2, 5], [2, 4]]):
        result = {"server": "ZooKeeper", "position": position}
        finish(world, start_pod(world, f"zoo-import-{member}"), 0, result)
    await reach(world, "Pending", "Job zoo-import is starting")

    spec = world.controllers.of("jobs")["zoo-import"]["spec"]["template"]["spec"]
    claims = [v["persistentVolumeClaim"] for v in spec["volumes"] if "persistentVolumeClaim" in v]
    assert claims == [{"claimName": "zk-1", "readOnly": True}]
    assert "--expect-position=2,5" in spec["containers"][0]["args"]

    finish(world, start_pod(world, "zoo-import"), 1, {"error": "its server has run since"})
    await reach(world, "Failed", "its server has run since")
    await reach(world, "CuttingOver", "zoo-import-0, zoo-import-1, zoo-import-2")
    await reach(world, "CuttingOver", "the last attempt failed: its server has run since")
    assert not admits_clients(world)
