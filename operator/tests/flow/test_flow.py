"""Cluster lifecycle tests against a fake Kubernetes, with an operator that crashes after every action.

Each new operator starts without in-memory state. It must finish its predecessor's work without
violating any invariant.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest
from tests.fake_api.objects import ApiError, Object
from tests.fake_api.rbac import all_granted
from tests.fake_api.server import FakeApi
from tests.flow.controllers import SPACE, Controllers, is_ready
from tests.flow.keepers import Keepers, KeeperServers

from raftkeeper_operator.act.action_context import Clients
from raftkeeper_operator.act.executor import Executor
from raftkeeper_operator.act.failpoints import ANNOTATION, Failpoints
from raftkeeper_operator.api import labels
from raftkeeper_operator.api.recovery_request import RecoveryRequest
from raftkeeper_operator.app.reconciler import ClusterReconciler
from raftkeeper_operator.clients.keeper import KeeperClient, open_session
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.manifests.cluster_context import OperatorContext
from raftkeeper_operator.observe.drift import Applied
from raftkeeper_operator.observe.infrastructure import Infrastructure
from raftkeeper_operator.observe.observer import Observer
from raftkeeper_operator.report.events import EventRecorder
from raftkeeper_operator.report.metrics import Metrics
from raftkeeper_operator.report.reporter import Reporter

KEY = (SPACE, "zoo")
STEPS_MAX = 250
"""The maximum number of reconciles per operation. Upgrading five members takes about 80."""


class Crashed(BaseException):
    """A simulated operator crash. It derives from BaseException so that the operator cannot catch it."""


class World:
    """The test environment: a fake ensemble, a fake Kubernetes and the operator.

    The operator is restarted after each simulated crash.
    """

    def __init__(self, controllers: Controllers, kube: Kube, keeper: KeeperClient) -> None:
        self.controllers = controllers
        self.api = controllers.api
        self.keepers = controllers.servers.keepers
        self.starts = 0
        self.domain = "cluster.local"
        self.operator_version = "1.0.0"
        self._kube = kube
        self._keeper = keeper
        self._step: ClusterReconciler | None = None

    def start(self, failpoint: str) -> ClusterReconciler:
        self.starts += 1
        clock_ms: Callable[[], int] = lambda: self.controllers.now_ms  # noqa: E731
        seconds: Callable[[], float] = lambda: self.controllers.now_ms / 1000  # noqa: E731
        applied = Applied()
        observer = Observer(
            self._kube,
            self._keeper,
            Infrastructure(self._kube, seconds),
            OperatorContext("operators", self.operator_version, domain=self.domain),
            applied=applied,
            clock_ms=clock_ms,
        )
        clients = Clients(self._kube, self._keeper, applied, clock_ms)
        executor = Executor(clients, Failpoints(failpoint, crash, honor_annotations=True))
        reporter = Reporter(
            self._kube, EventRecorder(self._kube, "test", seconds), Metrics("1.0.0"), seconds
        )
        return ClusterReconciler(self._kube, observer, executor, reporter)

    def upgrade_operator(self, version: str) -> None:
        self.operator_version, self._step = version, None

    async def settle(self, failpoint: str = "after:*") -> None:
        """Reconcile until the cluster is stable, restarting the operator after each crash."""
        for _ in range(STEPS_MAX):
            step = self._step = self._step or self.start(failpoint)
            try:
                await step(KEY)
            except Crashed:
                self._step = None
            else:
                if self.plan().get("reason") in {"Reconciled", "RolledBack", "UpgradeQueued"}:
                    return
                await self.controllers.tick()
            self.check()
        raise AssertionError(f"not settled: {self.plan()}, {self.keepers.rows}")

    async def run_until(self, text: str) -> None:
        """Start a new operator, and reconcile until the plan's message contains `text`."""
        step = self._step = self.start("")
        for _ in range(STEPS_MAX):
            await step(KEY)
            if text in self.plan().get("message", ""):
                self._step = None
                return
            await self.controllers.tick()
        raise AssertionError(f"{text!r} was not reported: {self.plan()}")

    def check(self) -> None:
        """Assert the invariants that must hold after every reconcile."""
        keepers = self.keepers
        ids = [row.id for row in keepers.rows]
        assert len(ids) == len(set(ids))
        assert keepers.bootstrapped <= 1
        for row in keepers.rows:
            if row.role == "voter" and self.failed_voters == 0:
                claim = f"data-{row.address.partition('.')[0]}"
                assert claim in self.controllers.of("persistentvolumeclaims"), row
        voters = keepers.voters()
        down = [row for row in voters if keepers.running(row) is None]
        assert len(down) <= 1 + self.failed_voters, (down, self.plan())
        service = self.service_ports()
        for pod in self.controllers.of("pods").values() if service else ():
            assert client_ports(pod["spec"]["containers"][0]["ports"]) <= service, self.plan()

    failed_voters = 0

    # Reading and changing the RaftKeeperCluster

    def cluster(self) -> Object:
        return self.api.objects.get(("raftkeeperclusters", *KEY))

    def plan(self) -> Object:
        found = self.cluster().get("status", {}).get("plan", {})
        return dict(found)

    def service_ports(self) -> set[int]:
        """Return the ports of the client Service, or an empty set if it does not exist yet."""
        service = self.controllers.of("services").get("zoo")
        return {port["port"] for port in service["spec"]["ports"]} if service else set()

    def want(self, **spec: object) -> None:
        """Update the cluster's spec."""
        body = self.cluster()
        body["spec"] = {**body["spec"], **spec}
        body["metadata"]["generation"] += 1
        self.api.objects.touch(("raftkeeperclusters", *KEY))

    def request_recovery(self, survivor: str = "") -> str:
        """Request a recovery from `survivor`, or else the isolation, with the status's token. Return the request."""
        body = self.cluster()
        token = body["status"]["recovery"]["token"]
        return self.annotate(RecoveryRequest(body["metadata"]["uid"], token, survivor).text)

    def annotate(self, request: str) -> str:
        self.cluster()["metadata"].setdefault("annotations", {})[labels.RECOVER] = request
        self.api.objects.touch(("raftkeeperclusters", *KEY))
        return request

    def recovery_answer(self) -> str:
        """Return the result of the last request for a recovery, after checking that its annotation is gone."""
        body = self.cluster()
        assert labels.RECOVER not in body["metadata"].get("annotations", {})
        return str(next(r["result"] for r in body["status"]["requests"] if r["name"] == "recover"))


def client_ports(ports: list[Object]) -> set[int]:
    return {port["containerPort"] for port in ports if port["name"].startswith("client")}


def crash() -> None:
    raise Crashed


@pytest.fixture
async def world(api: FakeApi, kube: Kube, tmp_path: Path) -> AsyncIterator[World]:
    """Provide a `World` with a new three-member cluster.

    The operator has only the RBAC permissions that its Helm chart grants.
    """
    api.rights = all_granted()
    servers = KeeperServers(Keepers(), tmp_path)
    controllers = Controllers(api, servers)
    api.put(
        {
            "apiVersion": "raftkeeper.io/v1beta1",
            "kind": "RaftKeeperCluster",
            "metadata": {"namespace": SPACE, "name": "zoo", "annotations": {}},
            "spec": {"replicas": 3},
        }
    )
    async with open_session() as session:
        yield World(controllers, kube, KeeperClient(session))
        await servers.stop_all()


async def test_cluster_bootstraps_exactly_once_despite_operator_crashes(world: World) -> None:
    await world.settle()
    assert [row.role for row in world.keepers.rows] == ["voter"] * 3
    assert world.keepers.bootstrapped == 1
    assert world.starts > 10
    status = world.cluster()["status"]
    assert status["ready"] == "3/3"
    assert status["clusterId"] == "c" * 32
    bootstrap = world.api.objects.get(("configmaps", SPACE, "zoo-bootstrap"))["data"]
    assert (bootstrap["bootstrap"], bootstrap["members"]) == ("false", "")


FST, FAST = (
    {"data": {"size": "1Gi", "storageClassName": name}, "retention": {"whenDeleted": "Retain"}}
    for name in ("fst", "fast")
)


async def apply_missing_storage_class(world: World) -> None:
    """Apply a spec with a misspelled storage class, and check that the status reports it."""
    world.api.put({"kind": "StorageClass", "metadata": {"name": "fast"}})
    world.want(storage=FST)
    for _ in range(STEPS_MAX):
        with contextlib.suppress(Crashed):
            await world.start("after:*")(KEY)
        await world.controllers.tick()
        if world.plan().get("reason") == "Bootstrapping":
            break
    status = world.cluster()["status"]
    conditions = {c["type"]: c for c in status["conditions"]}
    assert conditions["StorageHealthy"]["reason"] == "VolumePending"
    for text in (conditions["StorageHealthy"]["message"], conditions["Ready"]["message"]):
        assert "StorageClass fst (storage.data.storageClassName) does not exist" in text
    assert "clusterId" not in status, "the API server would reject a corrected class"


def classes_of(world: World) -> list[str]:
    claims = world.controllers.of("persistentvolumeclaims").values()
    return [claim["spec"]["storageClassName"] for claim in claims]


@pytest.mark.slow
async def test_storage_class_can_be_corrected_before_bootstrap(world: World) -> None:
    await apply_missing_storage_class(world)
    world.want(storage=FAST)
    await world.settle()
    assert classes_of(world) == ["fast"] * 3
    assert len(world.keepers.voters()) == 3


@pytest.mark.slow
async def test_recreated_cluster_uses_the_corrected_storage_class(
    world: World,
) -> None:
    await apply_missing_storage_class(world)
    body = world.cluster()
    world.api.objects.delete(("raftkeeperclusters", *KEY), {})
    for pod in world.controllers.of("pods"):
        await world.controllers.kill(pod)
    assert classes_of(world) == ["fst"] * 3, "Kubernetes keeps the claims"
    meta = {"namespace": SPACE, "name": "zoo", "annotations": {}}
    again = {"apiVersion": body["apiVersion"], "kind": body["kind"], "metadata": meta}
    world.api.put({**again, "spec": {"replicas": 3, "storage": FAST}})
    await world.settle()
    assert classes_of(world) == ["fast"] * 3
    assert len(world.keepers.voters()) == 3


@pytest.mark.slow
async def test_cluster_scales_up_and_down_despite_operator_crashes(world: World) -> None:
    await world.settle("")
    world.want(replicas=5)
    await world.settle()
    assert len(world.keepers.voters()) == 5
    assert len(world.controllers.of("pods")) == 5
    for replicas in (3, 1):
        world.want(replicas=replicas)
        await world.settle()
        assert len(world.keepers.voters()) == replicas
        assert len(world.controllers.of("pods")) == replicas
    retired = [row["claim"] for row in world.cluster()["status"]["retiredVolumes"]]
    assert len(retired) == 4
    world.want(replicas=3)
    await world.settle()
    assert max(row.id for row in world.keepers.rows) == 7


async def test_new_version_is_rolled_out_despite_operator_crashes(world: World) -> None:
    await world.settle("")
    before = {name: pod["metadata"]["uid"] for name, pod in world.controllers.of("pods").items()}
    world.want(version="1.0.1")
    await world.settle()
    pods = world.controllers.of("pods")
    assert all(pod["spec"]["containers"][0]["image"].endswith(":1.0.1") for pod in pods.values())
    assert all(before[name] != pod["metadata"]["uid"] for name, pod in pods.items())
    assert [row.id for row in world.keepers.rows] == [1, 2, 3], "same disks, same members"


@pytest.mark.slow
async def test_kubectl_rollout_restart_is_reverted_and_reported(
    world: World,
) -> None:
    await world.settle("")
    key = ("statefulsets", *KEY)
    for moment in ("2026-01-01T00:00:00Z", "2026-01-01T00:01:00Z"):
        template = world.api.objects.get(key)["spec"]["template"]
        template["metadata"]["annotations"]["kubectl.kubernetes.io/restartedAt"] = moment
        world.api.objects.touch(key)
        await world.settle("")
    events = [body for body in world.api.objects.of("events") if "restart" in body["note"]]
    assert [event["regarding"]["kind"] for event in events] == ["StatefulSet"] * 2
    assert all("kubectl raftkeeper restart zoo" in event["note"] for event in events)
    left = world.api.objects.get(key)["spec"]["template"]["metadata"]["annotations"]
    assert "kubectl.kubernetes.io/restartedAt" not in left


@pytest.mark.slow
async def test_upgrade_to_a_missing_image_is_rolled_back_despite_operator_crashes(
    world: World,
) -> None:
    await world.settle("")
    image = world.controllers.of("pods")["zoo-0"]["spec"]["containers"][0]["image"]
    world.controllers.bad_images.add(image.replace("1.0.0", "1.0.9"))
    world.want(version="1.0.9")
    await world.settle()
    pods = world.controllers.of("pods")
    assert {pod["spec"]["containers"][0]["image"] for pod in pods.values()} == {image}
    conditions = {c["type"]: c for c in world.cluster()["status"]["conditions"]}
    assert conditions["Upgraded"]["reason"] == conditions["Stalled"]["reason"] == "RolledBack"
    assert (conditions["Reconciling"]["status"], conditions["Stalled"]["status"]) == (
        "False",
        "True",
    )
    assert len([row for row in world.keepers.rows if row.role == "voter"]) == 3


@pytest.mark.slow
async def test_unknown_topology_key_is_reported(world: World) -> None:
    world.want(placement={"topologyKey": "example.test/rack"})
    await world.settle("")
    conditions = {c["type"]: c for c in world.cluster()["status"]["conditions"]}
    assert conditions["SpecAccepted"]["reason"] == "FieldsIgnored"
    assert "example.test/rack" in conditions["SpecAccepted"]["message"]


@pytest.mark.slow
async def test_service_keeps_the_plaintext_port_until_every_pod_requires_tls(world: World) -> None:
    """While any pod serves the plaintext port, the Service must expose it.

    `World.check` asserts this after every reconcile.
    """
    await world.settle("")
    assert world.service_ports() == {2181}
    world.want(tls={"client": {"mode": "Required"}}, networkPolicy={"enabled": True})
    await world.settle()
    assert world.service_ports() == {2281}
    rules = world.api.objects.get(("networkpolicies", SPACE, "zoo"))["spec"]["ingress"]
    ports = {port["port"] for rule in rules for port in rule["ports"]}
    assert 2181 not in ports
    assert 2281 in ports


@pytest.mark.slow
async def test_rollback_restores_the_service_ports(world: World) -> None:
    await world.settle("")
    image = world.controllers.of("pods")["zoo-0"]["spec"]["containers"][0]["image"]
    world.controllers.bad_images.add(image.replace("1.0.0", "1.0.9"))
    world.want(version="1.0.9", tls={"client": {"mode": "Required"}})
    await world.settle()
    assert world.plan()["reason"] == "RolledBack"
    assert world.service_ports() == {2181}
    endpoints = world.cluster()["status"]["endpoints"]
    assert endpoints["client"].endswith(":2181")
    assert "clientTls" not in endpoints


@pytest.mark.slow
async def test_member_with_a_lost_volume_is_replaced_despite_operator_crashes(world: World) -> None:
    await world.settle("")
    world.failed_voters = 1
    await world.controllers.lose_disk("zoo-0")
    for _ in range(2):
        await world.controllers.tick()
    await world.settle()
    assert sorted(row.id for row in world.keepers.rows) == [2, 3, 4]
    assert {row.role for row in world.keepers.rows} == {"voter"}


@pytest.mark.slow
async def test_apply_failures_do_not_block_replacing_a_lost_member(
    world: World,
) -> None:
    await world.settle("")
    theirs = {labels.CLUSTER: "other"}
    budget = world.api.objects.get(("poddisruptionbudgets", *KEY))
    budget["metadata"]["labels"] = theirs
    world.api.objects.touch(("poddisruptionbudgets", *KEY))
    world.api.faults.append(
        lambda method, path: (
            ApiError(422, "Invalid", "a bad peer")
            if method == "PATCH" and "networkpolicies" in path
            else None
        )
    )
    world.want(networkPolicy={"enabled": True})
    world.failed_voters = 1
    await world.controllers.lose_disk("zoo-0")
    step = world.start("")
    for _ in range(60):
        await world.controllers.tick()
        await step(KEY)
        world.check()
    assert sorted(row.id for row in world.keepers.rows) == [2, 3, 4]
    assert {row.role for row in world.keepers.rows} == {"voter"}
    plan = world.plan()
    assert plan["reason"] == "ActionBackOff"
    blockers = " ".join(plan["blockedBy"])
    assert "PodDisruptionBudget zoo exists and does not belong" in blockers
    assert "a bad peer" in blockers
    conditions = {c["type"]: c for c in world.cluster()["status"]["conditions"]}
    assert conditions["SpecAccepted"]["reason"] == "NameConflict"
    assert conditions["Stalled"]["reason"] == "NameConflict"
    assert budget["metadata"]["labels"] == theirs


@pytest.mark.slow
async def test_cluster_hibernates_and_resumes_with_the_same_members(world: World) -> None:
    await world.settle("")
    world.failed_voters = 3
    world.want(hibernate=True)
    for _ in range(10):
        await world.controllers.tick()
        try:
            await world.start("")(KEY)
        except Crashed:
            continue
    assert world.controllers.of("pods") == {}
    assert world.plan()["reason"] == "Hibernated"
    world.want(hibernate=False)
    await world.controllers.tick()
    await world.settle()
    assert [row.id for row in world.keepers.rows] == [1, 2, 3]
    assert all(is_ready(pod) for pod in world.controllers.of("pods").values())


@pytest.mark.slow
async def test_switching_to_retain_while_hibernated_preserves_volumes(world: World) -> None:
    await world.settle("")
    world.want(storage={"retention": {"whenDeleted": "Delete"}})
    await world.settle()
    await world.controllers.tick()
    claims = world.controllers.of("persistentvolumeclaims")
    assert all(claim["metadata"]["ownerReferences"] for claim in claims.values())
    world.failed_voters = 3
    world.want(hibernate=True)
    for _ in range(STEPS_MAX):
        with contextlib.suppress(Crashed):
            await world.start("after:*")(KEY)
        await world.controllers.tick()
        if not world.controllers.of("pods"):
            break
    world.want(storage={"retention": {"whenDeleted": "Retain"}})
    world.cluster()["metadata"]["finalizers"] = ["raftkeeper.io/finalizer"]
    world.api.objects.delete(("raftkeeperclusters", *KEY), {})
    for _ in range(STEPS_MAX):
        with contextlib.suppress(Crashed):
            if (await world.start("after:RemoveVolumeOwner")(KEY)).finished:
                break
        await world.controllers.tick()
    world.api.objects.merge(
        ("raftkeeperclusters", *KEY), {"metadata": {"finalizers": []}}, status=False
    )
    assert world.controllers.of("statefulsets") == {}
    assert sorted(world.controllers.of("persistentvolumeclaims")) == sorted(claims)


@pytest.mark.slow
async def test_forced_recovery_completes_despite_operator_crashes(world: World) -> None:
    await world.settle("")
    world.failed_voters = 3
    await world.controllers.lose_disk("zoo-0")
    await world.controllers.lose_disk("zoo-1")
    step = world.start("")
    for _ in range(6):
        await world.controllers.tick()
        await step(KEY)
    status = world.cluster()["status"]
    conditions = {c["type"]: c for c in status["conditions"]}
    assert conditions["RecoveryRequired"]["reason"] == "PermanentQuorumLoss"
    assert status["recovery"]["proposedSurvivor"] == "zoo-2"
    assert status["clusterId"] == "c" * 32

    world.request_recovery("zoo-2")
    await world.settle()
    assert sorted(row.id for row in world.keepers.rows) == [4, 5, 6]
    assert {row.role for row in world.keepers.rows} == {"voter"}
    status = world.cluster()["status"]
    epoch = world.keepers.recovery_epoch
    assert status["clusterId"] == f"{epoch:032x}"
    recorded = {"phase": "Completed", "epoch": epoch, "survivor": "zoo-2"}
    assert recorded.items() <= status["recovery"].items()
    assert world.recovery_answer() == "Accepted"
    conditions = {c["type"]: c for c in status["conditions"]}
    assert conditions["RecoveryRequired"]["status"] == "False"
    bootstrap = world.api.objects.get(("configmaps", SPACE, "zoo-bootstrap"))["data"]
    assert bootstrap["recovery"] == f"{epoch}@nobody:1"
    assert (bootstrap["cluster-id"], bootstrap["join"]) == (f"{epoch:032x}", "true")


@pytest.mark.slow
async def test_two_concurrent_operators_add_each_new_member_only_once(world: World) -> None:
    await world.settle("")
    world.want(replicas=5)
    one, two = world.start(""), world.start("")
    for _ in range(60):
        await asyncio.gather(one(KEY), two(KEY))
        await world.controllers.tick()
        world.check()
    assert sorted(row.id for row in world.keepers.rows) == [1, 2, 3, 4, 5]
    assert world.plan()["reason"] == "Reconciled"


@pytest.mark.slow
async def test_failpoint_annotation_crashes_the_operator(world: World) -> None:
    world.cluster()["metadata"]["annotations"][ANNOTATION] = "after:CreateBootstrapConfig"
    world.api.objects.touch(("raftkeeperclusters", *KEY))
    with pytest.raises(Crashed):
        await world.start("")(KEY)
    assert "zoo-bootstrap" in world.controllers.of("configmaps")
