"""Tests for the control of a StatefulSet, against a fake API server whose controller and kubelet are slow."""

import copy
import functools
import operator
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from harness.cluster.certificates import CertificateAuthority
from raftkeeper.client.errors import ClientError
from raftkeeper.client.session import Server
from raftkeeper.migration.config.members import Member
from raftkeeper.migration.takeover import stateful_set
from raftkeeper.migration.takeover.fence import Fence
from raftkeeper.migration.takeover.routes import ClientRoute, ClientRoutes
from raftkeeper.migration.takeover.stateful_set import KubernetesApi, Object, StatefulSetControl

LAG = 4
"""The number of requests after which the controller or the kubelet reacts."""
TARGET = {"app": "keeper"}


class Kubernetes:
    """One StatefulSet with its pods, and one Service."""

    def __init__(self) -> None:
        self.api: KubernetesApi
        self.forbidden: tuple[str, str] | None = None
        self.create(3)

    def create(self, size: int, first: int = 0) -> None:
        spec = {"replicas": size, "volumeClaimTemplates": [{}], "template": {"spec": {}}}
        ports = [{"port": 2181, "targetPort": "zk"}, {"port": 7000, "targetPort": 7000}]
        self.objects: dict[str, Object] = {
            "statefulsets": {"spec": spec | ({"ordinals": {"start": first}} if first else {})},
            "services": {"spec": {"clusterIP": "10.0.0.1", "selector": {"a": "b"}, "ports": ports}},
        }
        for body in self.objects.values():
            body["metadata"] = {"name": "zk", "generation": 1, "annotations": {}}
        self.members = [Member(n + 1, f"zk-{first + n}.zk", 2888) for n in range(size)]
        self.pods: dict[str, int] = {}
        """For each pod whose process runs, the number of requests until it dies, or -1."""
        self._lag = 0
        self._advance()

    def control(self) -> StatefulSetControl:
        return StatefulSetControl(self.api, "zk", self.members, "zk", TARGET, {2181: 2181})

    async def prepared(self) -> StatefulSetControl:
        await (control := self.control()).claim()
        await control.check()
        return control

    def specs(self) -> list[Object]:
        return copy.deepcopy([body["spec"] for body in self.objects.values()])

    def settle(self) -> set[str]:
        for _ in range(4 * LAG):
            self._advance()
        return set(self.pods)

    def _advance(self) -> None:
        self._lag -= 1
        if self._lag < 0:
            found = self.objects["statefulsets"]
            start = found["spec"].get("ordinals", {}).get("start", 0)
            self._wanted = {f"zk-{start + n}" for n in range(found["spec"]["replicas"])}
            found["status"] = {"observedGeneration": found["metadata"]["generation"]}
        self.pods |= dict.fromkeys(self._wanted - self.pods.keys(), -1)
        self.pods |= {pod: LAG for pod in self.pods.keys() - self._wanted if self.pods[pod] < 0}
        self.pods = {pod: max(left - 1, -1) for pod, left in self.pods.items() if left}

    async def handle(self, request: web.Request) -> web.Response:
        *_, kind, name = request.path.split("/")
        self._advance()
        if self.forbidden == (request.method, kind):
            return web.json_response({"message": "forbidden"}, status=403)
        if kind == "pods":
            if request.method == "DELETE" and "dryRun" not in request.query:
                assert int(request.query["gracePeriodSeconds"]) > 0
                self.pods[name] = 1
            status = 200 if name in self.pods else 404
            return web.json_response({"status": {"phase": "Running"}}, status=status)
        body = copy.deepcopy(self.objects[kind])
        if request.content_type == "application/merge-patch+json":
            body["metadata"]["annotations"] |= (await request.json())["metadata"]["annotations"]
        elif request.method == "PATCH" and not apply_patch(body, await request.json()):
            return web.json_response({"message": "rejected"}, status=422)
        if request.method == "PATCH" and "dryRun" not in request.query:
            if kind == "statefulsets" and body["spec"] != self.objects[kind]["spec"]:
                body["metadata"]["generation"] += 1
                self._lag = LAG
            self.objects[kind] = body
        return web.json_response(body)


def apply_patch(body: Object, operations: list[Object]) -> bool:
    for operation in operations:
        *parents, key = (part.replace("~1", "/") for part in operation["path"].split("/")[1:])
        parent = functools.reduce(operator.getitem, parents, body)
        if operation["op"] == "test" and parent.get(key) != operation["value"]:
            return False
        parent[key] = operation.get("value")
        if parent[key] is None:
            del parent[key]
    return True


@pytest.fixture
async def kube(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Kubernetes]:
    monkeypatch.setattr(stateful_set, "POLL_S", 0)
    CertificateAuthority(tmp_path).file.rename(tmp_path / "ca.crt")
    for name in ("token", "namespace"):
        (tmp_path / name).write_text("text")
    fake, application = Kubernetes(), web.Application()
    application.router.add_route("*", "/{path:.*}", fake.handle)
    async with TestServer(application) as server:
        fake.api = KubernetesApi(str(server.make_url("")), tmp_path)
        yield fake


def stops_of_the_fence(members: list[Member], leader: Member) -> list[list[Member]]:
    source = SimpleNamespace(voters=members, members=members)
    link = SimpleNamespace(leader=leader, role=SimpleNamespace(shadow=object()), close=None)
    fence = cast("Any", Fence)(source, link, None, print, limits_s={}, clients=None)
    return [fence._spare, fence._needed, fence._rest]


def pods(members: list[Member]) -> set[str]:
    return {member.host.partition(".")[0] for member in members}


@pytest.mark.parametrize(("size", "first"), [(3, 0), (4, 0), (5, 1), (7, 0)])
async def test_each_stop_of_the_fence_ends_exactly_its_servers_for_good(
    kube: Kubernetes, size: int, first: int
) -> None:
    for leader in range(size):
        kube.create(size, first)
        control, running = await kube.prepared(), pods(kube.members)
        for members in stops_of_the_fence(kube.members, kube.members[leader]):
            await control.stop(members)
            running -= pods(members)
            assert set(kube.pods) == running == kube.settle()
        assert not running


async def test_each_switched_port_of_the_service_is_a_route(kube: Kubernetes) -> None:
    kube.objects["services"]["spec"]["ports"].append({"port": 3181, "targetPort": "tls"})
    ports = {2181: 2181, 3181: 2281}
    control = StatefulSetControl(kube.api, "zk", kube.members, "zk", TARGET, ports, 3181)
    expected = [ClientRoute("10.0.0.1:2181"), ClientRoute("10.0.0.1:3181", is_tls=True)]
    assert await control.routes([ClientRoute("zk-0.zk:2181")]) == ClientRoutes(named=expected)
    control.service = ""
    assert await control.routes([ClientRoute("zk-0.zk:2181")]) == ClientRoutes()


@pytest.mark.parametrize("steps", range(5))
async def test_successor_restores_the_source_and_disarms_its_predecessor(
    kube: Kubernetes, steps: int
) -> None:
    original, first = kube.specs(), await kube.prepared()
    assert kube.specs() == original
    spare, needed, rest = stops_of_the_fence(kube.members, kube.members[1])
    for members in [spare, [], needed, rest][:steps]:
        await (first.stop(members) if members else first.switch("target"))
    if steps > 1:
        service = kube.specs()[1]
        assert service["selector"] == TARGET
        assert [port["targetPort"] for port in service["ports"]] == [2181, 7000]

    await (second := kube.control()).claim()
    await second.switch("source")
    await second.start(kube.members)
    assert (kube.specs(), kube.settle()) == (original, pods(kube.members))

    with pytest.raises(ClientError, match="may no longer be"):
        await first.switch("target")
    await second.check()
    await second.stop(kube.members)
    with pytest.raises(ClientError, match="may no longer be"):
        await first.start(kube.members)
    assert not kube.settle()


async def test_only_retiring_adds_the_gate_and_keeps_the_others(kube: Kubernetes) -> None:
    def gates() -> list[str]:
        return [gate["name"] for gate in kube.specs()[0]["template"]["spec"]["schedulingGates"]]

    kube.objects["statefulsets"]["spec"]["template"]["spec"]["schedulingGates"] = [{"name": "own"}]
    control = await kube.prepared()
    await control.stop(kube.members)
    assert gates() == ["own"]
    for _ in range(2):
        await control.retire()
        assert gates() == ["own", "raftkeeper.io/superseded"]


async def test_stop_fails_after_someone_else_has_scaled_the_source(kube: Kubernetes) -> None:
    control = await kube.prepared()
    await control.stop(kube.members[:1])
    kube.objects["statefulsets"]["metadata"]["generation"] += 1
    with pytest.raises(ClientError, match="someone else changed StatefulSet zk"):
        await control.stop(kube.members[1:2])


@pytest.mark.parametrize("kind", ["statefulsets", "services", "pods"])
@pytest.mark.parametrize("writes", [False, True])
async def test_preflight_names_a_missing_permission(
    kube: Kubernetes, kind: str, writes: bool
) -> None:
    method = ("DELETE" if kind == "pods" else "PATCH") if writes else "GET"
    original, kube.forbidden = kube.specs(), (method, kind)
    with pytest.raises(ClientError, match=f"cannot {method.lower()} {kind}/zk.*Grant the Role"):
        await kube.prepared()
    assert (kube.specs(), kube.settle()) == (original, pods(kube.members))


@pytest.mark.parametrize(
    ("kind", "fields", "message"),
    [
        ("statefulsets", {"replicas": 5}, "List every pod"),
        ("statefulsets", {"ordinals": {"start": 1}}, "List every pod"),
        ("statefulsets", {"volumeClaimTemplates": []}, "could lose its data"),
        (
            "statefulsets",
            {"persistentVolumeClaimRetentionPolicy": {"whenScaled": "Delete"}},
            "deletes the volumes",
        ),
        (
            "statefulsets",
            {"template": {"spec": {"terminationGracePeriodSeconds": 0}}},
            "before they have stopped",
        ),
        (
            "statefulsets",
            {"template": {"spec": {"schedulingGates": [stateful_set.GATE]}}},
            "an abort could not start its pods",
        ),
        ("services", {"clusterIP": "None"}, "is headless"),
        ("services", {"selector": {}}, "has no selector"),
        ("services", {"ports": [{"port": 1}]}, "Set servicePort"),
    ],
)
async def test_preflight_refuses_an_unsafe_source(
    kube: Kubernetes, kind: str, fields: Object, message: str
) -> None:
    kube.objects[kind]["spec"] |= fields
    with pytest.raises(ClientError, match=message):
        await kube.prepared()


@pytest.mark.parametrize("has_switched", [False, True])
async def test_import_into_another_target_never_undoes_a_cutover(
    kube: Kubernetes, *, has_switched: bool
) -> None:
    control = await kube.prepared()
    await (control.switch("target") if has_switched else control.stop(kube.members[:1]))
    before = copy.deepcopy(kube.objects)
    other = StatefulSetControl(kube.api, "zk", kube.members, "zk", {"app": "other"}, {2181: 2181})
    with pytest.raises(ClientError, match="not to this target"):
        await other.claim()
    assert [body["metadata"] for body in kube.objects.values()] == [
        body["metadata"] for body in before.values()
    ]
    await kube.control().claim()


async def test_preflight_names_the_ports_that_will_stop_working(kube: Kubernetes) -> None:
    assert "ports [7000] of Service" in str(await (await kube.prepared()).check())


@pytest.mark.parametrize("servers", ["zk:2181", "zk-0.zk,zk-1.zk", "zk-0.zk,zk-1.zk,other-2.zk"])
def test_source_must_list_pods_of_the_stateful_set(servers: str) -> None:
    with pytest.raises(ClientError, match="3 or more pods of StatefulSet zk"):
        stateful_set.control_of(
            Server(servers), name="zk", quorum_port=1, first_id=1, service="", selector={}, ports=()
        )
