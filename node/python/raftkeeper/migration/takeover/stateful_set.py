"""Controls a ZooKeeper StatefulSet and its client Service through the Kubernetes API.

A StatefulSet cannot stop an arbitrary pod, but it can shrink from both ends, and the fence keeps the running servers
consecutive. Each patch also records the values that it replaces in an annotation, so any later process can undo it.

A stop deletes the pods with a short grace period, and then shrinks the range. It returns when the controller has
observed the new range, and after that every stopped pod has terminated or is gone. It fails if someone else has changed
the StatefulSet's spec.

After the release, the pod template gets a scheduling gate. Helm scales the StatefulSet up again, but keeps the gate.

See docs/design/migration.md#takeover-on-kubernetes.
"""

import asyncio
import json
import os
import re
import secrets
import socket
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from http import HTTPStatus
from pathlib import Path
from typing import Any, Final, Self

import aiohttp

from raftkeeper.client.admin import build_client_context, read_token
from raftkeeper.client.errors import ClientError
from raftkeeper.client.session import Server
from raftkeeper.migration.config.members import Member
from raftkeeper.migration.takeover.control import Side
from raftkeeper.migration.takeover.routes import ClientRoute, ClientRoutes
from raftkeeper.migration.takeover.source_ensemble import VOTERS_MIN
from raftkeeper.protocol.addresses import format_address

IMPORTER: Final = "raftkeeper.io/importer"
"""The annotation that names the only process that may change an object."""
TARGET: Final = "raftkeeper.io/import-target"
"""The annotation with the labels of that process's target, as JSON."""
ORIGINAL: Final = "raftkeeper.io/original-spec"
"""The annotation with the spec fields to restore, as JSON. It exists only while they are changed."""
GATE: Final = {"name": "raftkeeper.io/superseded"}
"""The scheduling gate that keeps the pods of a replaced ZooKeeper from starting."""
ACCOUNT: Final = Path("/var/run/secrets/kubernetes.io/serviceaccount")
GRACE_S: Final = 1
"""The grace period of a stopped pod. With 0, the pod would disappear before its process is dead."""
POLL_S: Final = 0.05

Object = dict[str, Any]


@dataclass(frozen=True, slots=True)
class KubernetesApi:
    """The API server, and the directory with the files of a ServiceAccount."""

    url: str
    account: Path

    @classmethod
    def of_pod(cls) -> Self:
        """Return the API as this pod reaches it."""
        host = os.environ.get("KUBERNETES_SERVICE_HOST", "kubernetes.default.svc")
        port = int(os.environ.get("KUBERNETES_SERVICE_PORT", "443"))
        return cls(f"https://{format_address(host, port)}", ACCOUNT)

    def path(self, kind: str, name: str) -> str:
        """Return the path of an object in the ServiceAccount's namespace."""
        group = "apis/apps/v1" if kind == "statefulsets" else "api/v1"
        return f"/{group}/namespaces/{(self.account / 'namespace').read_text()}/{kind}/{name}"

    @asynccontextmanager
    async def session(self) -> AsyncIterator[aiohttp.ClientSession]:
        """Open a session with the current token, which the kubelet rotates."""
        headers = {"Authorization": f"Bearer {read_token(self.account / 'token', '')}"}
        connector = aiohttp.TCPConnector(ssl=build_client_context(self.account / "ca.crt"))
        try:
            async with aiohttp.ClientSession(self.url, connector=connector, headers=headers) as one:
                yield one
        except aiohttp.ClientError as error:
            raise ClientError(f"cannot reach the Kubernetes API at {self.url}: {error}") from error


def control_of(
    source: Server,
    *,
    name: str,
    quorum_port: int,
    first_id: int,
    service: str,
    selector: Mapping[str, str],
    ports: Sequence[tuple[int, int]],
    tls_port: int = 0,
) -> StatefulSetControl:
    """Return the control of the StatefulSet `name` in this pod's namespace. `source` lists its pods in order."""
    hosts = [host for host, _ in source.endpoints()]
    pods = [host for host in hosts if re.match(rf"{re.escape(name)}-\d+\.", host)]
    if pods != hosts or len(pods) < VOTERS_MIN:
        raise ClientError(
            f"the source is {source.addresses}, expected the DNS names of {VOTERS_MIN} or more pods of StatefulSet"
            f" {name}, such as {name}-0.HEADLESS-SERVICE:2181"
        )
    members = [Member(number, host, quorum_port) for number, host in enumerate(hosts, first_id)]
    api = KubernetesApi.of_pod()
    return StatefulSetControl(api, name, members, service, selector, dict(ports), tls_port)


@dataclass(slots=True)
class StatefulSetControl:
    """A `SourceControl` that scales a StatefulSet, and points a Service at the target's pods."""

    api: KubernetesApi
    name: str
    members: Sequence[Member]
    service: str
    """The name of the client Service, or '' if the clients list both ensembles."""
    selector: Mapping[str, str]
    """The labels of the target's pods."""
    ports: Mapping[int, int]
    """The target's port for each port of the Service."""
    tls_port: int = 0
    """The port of the Service that leads to the target's TLS port, or 0."""
    _importer: str = field(default_factory=lambda: f"{socket.gethostname()}/{secrets.token_hex(8)}")
    _stopped: set[Member] = field(default_factory=set)
    _generation: int = 0
    """The generation that the StatefulSet has unless someone else has changed it since `check`."""

    async def claim(self) -> None:
        target = json.dumps(self.selector, sort_keys=True)
        patch = {"metadata": {"annotations": {IMPORTER: self._importer, TARGET: target}}}
        objects = [("statefulsets", self.name)]
        if self.service:
            objects.append(("services", self.service))
        async with self.api.session() as session:
            # Undoing the cutover to another target, which may have been released, would restart stale servers.
            for kind, name in objects:
                found = await self._call(session, "GET", kind, name)
                recorded = found["metadata"].get("annotations", {})
                if ORIGINAL in recorded and recorded.get(TARGET) != target:
                    raise ClientError(
                        f"{kind}/{name} has been cut over to the pods {recorded.get(TARGET)}, not to this target."
                        " Delete this cluster, whose copy is out of date"
                    )
            for kind, name in objects:
                await self._call(session, "PATCH", kind, name, patch)

    async def check(self) -> list[str]:
        async with self.api.session() as session:
            found = await self._call(session, "GET", "statefulsets", self.name)
            if problem := self._why_unusable(found["spec"]):
                raise ClientError(f"StatefulSet {self.name} {problem}")
            self._stopped, self._generation = set(), found["metadata"]["generation"]
            window = _window(self.members[1:])
            scaled = await self._change(session, "statefulsets", found, window, dry_run=True)
            if scaled["spec"].get("ordinals") != window["ordinals"]:
                raise ClientError(
                    "this Kubernetes ignores a StatefulSet's spec.ordinals; it needs version 1.27 or later"
                )
            for pod in map(_pod, self.members):
                await self._call(session, "GET", "pods", pod)
                await self._call(session, "DELETE", "pods", pod, dry_run=True)
            await self._add_gate(session, dry_run=True)
            lost = await self._repoint(session, dry_run=True)
        return [f"the ports {lost} of Service {self.service} will stop working"] if lost else []

    async def stop(self, members: Sequence[Member]) -> None:
        self._stopped.update(members)
        running = [member for member in self.members if member not in self._stopped]
        async with self.api.session() as session:
            found = await self._read_unchanged(session)
            # The controller would use the pods' own grace period, and under OrderedReady stop one at a time.
            for pod in map(_pod, members):
                await self._call(session, "DELETE", "pods", pod)
            fields = _window(running) if running else _window(self.members) | {"replicas": 0}
            await self._change(session, "statefulsets", found, fields)
            self._generation += 1
            while not await self._have_stopped(session):  # noqa: ASYNC110  a watch needs more permissions
                await asyncio.sleep(POLL_S)

    async def start(self, members: Sequence[Member]) -> None:
        await self._revert("statefulsets", self.name)

    async def switch(self, side: Side) -> None:
        if side == "target":
            async with self.api.session() as session:
                await self._repoint(session, dry_run=False)
        elif self.service:
            await self._revert("services", self.service)

    async def retire(self) -> None:
        async with self.api.session() as session:
            await self._add_gate(session, dry_run=False)

    async def routes(self, servers: Sequence[ClientRoute]) -> ClientRoutes:
        """Return the Service's ports that are switched. The pods' own addresses cannot be redirected."""
        if not self.service:
            return ClientRoutes()
        async with self.api.session() as session:
            spec = (await self._call(session, "GET", "services", self.service))["spec"]
        ports = [port["port"] for port in spec["ports"] if port["port"] in self.ports]
        address = spec["clusterIP"]
        return ClientRoutes(
            [ClientRoute(format_address(address, port), port == self.tls_port) for port in ports]
        )

    def _why_unusable(self, spec: Object) -> str:
        start = spec.get("ordinals", {}).get("start", 0)
        pods = [f"{self.name}-{start + index}" for index in range(spec["replicas"])]
        if pods != (listed := list(map(_pod, self.members))):
            return f"has the pods {pods}, but the source lists {listed}. List every pod, in order"
        if not spec.get("volumeClaimTemplates"):
            return "has no volumeClaimTemplates, so an aborted cutover could lose its data. Use znodeCopy"
        if spec.get("persistentVolumeClaimRetentionPolicy", {}).get("whenScaled") == "Delete":
            return "deletes the volumes of stopped pods. Set persistentVolumeClaimRetentionPolicy.whenScaled to Retain"
        if spec["template"]["spec"].get("terminationGracePeriodSeconds") == 0:
            return "removes pods before they have stopped. Set terminationGracePeriodSeconds to 1 or more"
        if GATE in _gates(spec):
            return f"has the scheduling gate {GATE['name']}, so an abort could not start its pods. Remove it"
        return ""

    async def _add_gate(self, session: aiohttp.ClientSession, *, dry_run: bool) -> None:
        gates = _gates((await self._call(session, "GET", "statefulsets", self.name))["spec"])
        if GATE not in gates:
            path = "/spec/template/spec/schedulingGates"
            patch = self._patch({}, {"op": "add", "path": path, "value": [*gates, GATE]})
            await self._call(session, "PATCH", "statefulsets", self.name, patch, dry_run=dry_run)

    async def _read_unchanged(self, session: aiohttp.ClientSession) -> Object:
        found = await self._call(session, "GET", "statefulsets", self.name)
        if found["metadata"]["generation"] != self._generation:
            raise ClientError(
                f"someone else changed StatefulSet {self.name} during the cutover. Suspend its operator,"
                " autoscaler or GitOps controller"
            )
        return found

    async def _have_stopped(self, session: aiohttp.ClientSession) -> bool:
        # Until the controller has seen the new size, it replaces a deleted pod.
        if (await self._read_unchanged(session))["status"]["observedGeneration"] < self._generation:
            return False
        for member in self._stopped:
            pod = await self._call(session, "GET", "pods", _pod(member))
            if pod and pod["status"]["phase"] not in ("Succeeded", "Failed"):
                return False
        return True

    async def _repoint(self, session: aiohttp.ClientSession, *, dry_run: bool) -> list[int]:
        """Make the Service select the target, and return its ports that the target does not serve."""
        if not self.service:
            return []
        found = await self._call(session, "GET", "services", self.service)
        spec = found["spec"]
        if spec.get("clusterIP", "None") == "None" or not spec.get("selector"):
            raise ClientError(
                f"Service {self.service} is headless or has no selector, and Java clients cache DNS names. Name a"
                " Service with a cluster IP, or list both ensembles in the clients and name none"
            )
        if not (numbers := {port["port"] for port in spec["ports"]}) & self.ports.keys():
            raise ClientError(
                f"Service {self.service} has the ports {sorted(numbers)}, expected one of {sorted(self.ports)}."
                " Set servicePort or serviceTlsPort, and a tls.client.mode that serves it"
            )
        ports = [
            port | {"targetPort": self.ports.get(port["port"], port["targetPort"])}
            for port in spec["ports"]
        ]
        fields = {"selector": self.selector, "ports": ports}
        await self._change(session, "services", found, fields, dry_run=dry_run)
        return sorted(numbers - self.ports.keys())

    async def _change(
        self,
        session: aiohttp.ClientSession,
        kind: str,
        found: Object,
        fields: Object,
        *,
        dry_run: bool = False,
    ) -> Object:
        """Replace fields of the spec of `found`, and record their original values unless that has been done."""
        original = json.dumps({name: found["spec"].get(name) for name in fields})
        original = found["metadata"].get("annotations", {}).get(ORIGINAL, original)
        patch = self._patch(fields, {"op": "add", "path": _pointer(ORIGINAL), "value": original})
        name = found["metadata"]["name"]
        return await self._call(session, "PATCH", kind, name, patch, dry_run=dry_run)

    async def _revert(self, kind: str, name: str) -> None:
        async with self.api.session() as session:
            found = await self._call(session, "GET", kind, name)
            if original := found["metadata"].get("annotations", {}).get(ORIGINAL):
                forget = {"op": "remove", "path": _pointer(ORIGINAL)}
                patch = self._patch(json.loads(original), forget)
                await self._call(session, "PATCH", kind, name, patch)

    def _patch(self, fields: Object, record: Object) -> list[Object]:
        """Return a JSON patch that fails once another process has claimed the object."""
        changes = [{"op": "add", "path": f"/spec/{key}", "value": fields[key]} for key in fields]
        guard = {"op": "test", "path": _pointer(IMPORTER), "value": self._importer}
        return [guard, record, *changes]

    async def _call(
        self,
        session: aiohttp.ClientSession,
        method: str,
        kind: str,
        name: str,
        patch: Object | list[Object] | None = None,
        *,
        dry_run: bool = False,
    ) -> Object:
        """Send one request, and return the object, or {} for a pod that does not exist."""
        query = {"dryRun": "All"} if dry_run else {}
        query |= {"gracePeriodSeconds": str(GRACE_S)} if method == "DELETE" else {}
        style = "json" if isinstance(patch, list) else "merge"
        headers = {"Content-Type": f"application/{style}-patch+json"} if patch else {}
        path = self.api.path(kind, name)
        async with session.request(method, path, params=query, json=patch, headers=headers) as sent:
            body: Object = await sent.json()
        if sent.ok or (sent.status == HTTPStatus.NOT_FOUND and kind == "pods"):
            return body if sent.ok else {}
        advice: dict[int, str] = {
            HTTPStatus.FORBIDDEN: ". Grant the Role in examples/import.yaml",
            HTTPStatus.UNPROCESSABLE_ENTITY: f". Its annotation {IMPORTER} may no longer be {self._importer}",
        }
        raise ClientError(
            f"cannot {method.lower()} {kind}/{name}: {body.get('message')}{advice.get(sent.status, '')}"
        )


def _pod(member: Member) -> str:
    return member.host.partition(".")[0]


def _gates(spec: Object) -> list[Object]:
    return list(spec["template"]["spec"].get("schedulingGates", ()))


def _window(members: Sequence[Member]) -> Object:
    """Return the spec fields with which a StatefulSet runs exactly `members`."""
    first, last = (int(_pod(members[end]).rpartition("-")[2]) for end in (0, -1))
    if last - first + 1 != len(members):
        raise ClientError(f"a StatefulSet cannot run only {', '.join(map(_pod, members))}")
    return {"replicas": len(members), "ordinals": {"start": first}}


def _pointer(annotation: str) -> str:
    return f"/metadata/annotations/{annotation.replace('/', '~1')}"
