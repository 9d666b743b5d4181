"""Fake Kubernetes controllers for StatefulSets, kubelets, claims and disruption budgets.

The controllers run only when the test calls `tick`, which also advances the clock.
"""

import base64
import itertools
import os
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

from tests.fake_api.objects import Key, Object
from tests.fake_api.server import FakeApi
from tests.flow.keepers import Disk, KeeperServers, Node

from raftkeeper_operator.api import labels

SPACE = "ns"
# Give each test process its own loopback subnet, so that parallel test runs do not bind the same addresses.
NETWORK = f"127.{10 + os.getpid() % 200}.{os.getpid() // 200 % 250}"


class Controllers:
    """Fake Kubernetes controllers and kubelets for one namespace."""

    def __init__(self, api: FakeApi, servers: KeeperServers) -> None:
        self.api = api
        self.servers = servers
        # The operator issues certificates using the simulated clock, but OpenSSL validates them against the real
        # clock. Start the simulated clock at the current time, so that the two clocks agree.
        self.now_ms = time.time_ns() // 1_000_000
        self._uids: dict[str, str] = {}
        self.disks: dict[str, Disk] = {}
        self.bad_images: set[str] = set()
        self.old_images: set[str] = set()
        """The images of a release that does not pin certificates."""
        self.slow_kubelets: set[str] = set()
        """The running pods whose mounted Secrets are not updated."""
        self.admission_error = ""
        """If set, new pods are rejected with this message."""
        self.created_pods: list[Object] = []
        self._addresses: Iterator[int] = itertools.cycle(range(2, 250))
        self._incarnations = itertools.count(1)
        for number in (1, 2, 3):
            self._add_node(f"node{number}", f"zone-{number}")

    def of(self, plural: str) -> dict[str, Object]:
        return {body["metadata"]["name"]: body for body in self.api.objects.of(plural, SPACE)}

    def timestamp(self) -> str:
        moment = datetime.fromtimestamp(self.now_ms / 1000, UTC)
        return moment.strftime("%Y-%m-%dT%H:%M:%SZ")

    # Advancing time and injecting faults

    async def tick(self, seconds: float = 20.0) -> None:
        """Advance the clock and run each controller once."""
        self.now_ms += round(seconds * 1000)
        for node in self.servers.keepers.nodes.values():
            for done in node.shed_rounds:
                done["age_ms"] += round(seconds * 1000)
        await self._stop_leftovers()
        for name, stateful_set in self.of("statefulsets").items():
            await self._reconcile_stateful_set(name, stateful_set)
        await self._run_pods()
        for name, pod in self._members().items():
            if (node := self.servers.keepers.nodes.get(name)) and name not in self.slow_kubelets:
                node.applications = self._applications_file(pod)
        self.servers.keepers.tick()
        self._probe()
        self._release_claims()

    async def lose_disk(self, pod: str) -> None:
        """Delete a pod and its volume."""
        self.api.objects.delete(("persistentvolumeclaims", SPACE, f"data-{pod}"), {})
        await self.kill(pod)

    async def kill(self, pod: str) -> None:
        """Delete a pod."""
        self.api.objects.delete(("pods", SPACE, pod), {})

    async def restore_namespace(self) -> None:
        """Create all objects again as a backup tool does: with new UIDs, no owners and no status."""
        objects = self.api.objects
        for key in [key for key in objects.by_key if key[1] == SPACE]:
            body = objects.by_key.pop(key)
            old = body["metadata"]
            body["metadata"] = {
                name: old[name] for name in ("labels", "annotations") if name in old
            }
            if key[0] == "persistentvolumeclaims":
                self.disks[objects.create(key, body)["metadata"]["uid"]] = self.disks[old["uid"]]
            elif key[0] != "pods":
                body.pop("status", None)
                objects.create(key, body)
        objects.applied.clear()
        await self.tick()

    # Simulation of the StatefulSet controller

    async def _reconcile_stateful_set(self, name: str, stateful_set: Object) -> None:
        pods = self.of("pods")
        wanted = [f"{name}-{at}" for at in range(stateful_set["spec"]["replicas"])]
        for pod in [p for p in pods if p.rpartition("-")[0] == name and p not in wanted]:
            await self.kill(pod)
        status = {"observedGeneration": stateful_set["metadata"]["generation"]}
        if stateful_set.get("status") != status:
            stateful_set["status"] = status
            self.api.objects.touch(("statefulsets", SPACE, name))
        self._own_claims(stateful_set, [p for p in wanted if p in pods])
        for pod in [p for p in wanted if p not in pods]:
            claim = self.of("persistentvolumeclaims").get(f"data-{pod}")
            if claim is not None and claim["metadata"].get("deletionTimestamp"):
                continue
            if claim is None:
                self._make_claim(pod, stateful_set)
            if self.admission_error:
                self._reject_pod(pod, stateful_set)
            else:
                self._make_pod(pod, stateful_set)

    def _reject_pod(self, pod: str, stateful_set: Object) -> None:
        owner = stateful_set["metadata"]
        preamble = f"create Pod {pod} in StatefulSet {owner['name']} failed error"
        self.api.put(
            {
                "kind": "Event",
                "metadata": {"namespace": SPACE, "name": f"{pod}.{self.now_ms}"},
                "type": "Warning",
                "reason": "FailedCreate",
                "regarding": {"uid": owner["uid"]},
                "note": f"{preamble}: {self.admission_error}",
                "deprecatedLastTimestamp": self.timestamp(),
            }
        )

    def _own_claims(self, stateful_set: Object, pods: list[str]) -> None:
        """Update the owner references on the pods' claims to match the StatefulSet's retention policy."""
        policy = stateful_set["spec"]["persistentVolumeClaimRetentionPolicy"]["whenDeleted"]
        owner = {"kind": "StatefulSet", "uid": stateful_set["metadata"]["uid"]}
        owners = [owner] if policy == "Delete" else []
        for pod in pods:
            claim = self.of("persistentvolumeclaims").get(f"data-{pod}")
            if claim and (claim["metadata"].get("ownerReferences") or []) != owners:
                claim["metadata"]["ownerReferences"] = owners
                self.api.objects.touch(("persistentvolumeclaims", SPACE, f"data-{pod}"))

    def _make_claim(self, pod: str, stateful_set: Object) -> None:
        template = stateful_set["spec"]["volumeClaimTemplates"][0]
        size = template["spec"]["resources"]["requests"]["storage"]
        known = {body["metadata"]["name"] for body in self.api.objects.of("storageclasses", "")}
        is_bound = template["spec"].get("storageClassName") in {None, *known}
        bound = {"phase": "Bound", "capacity": {"storage": size}}
        created = self.api.put(
            {
                "kind": "PersistentVolumeClaim",
                "metadata": {
                    "namespace": SPACE,
                    "name": f"data-{pod}",
                    "labels": dict(template["metadata"]["labels"]),
                    "finalizers": ["kubernetes.io/pvc-protection"],
                },
                "spec": template["spec"],
            },
            status=bound if is_bound else {"phase": "Pending"},
        )
        self.disks[created["metadata"]["uid"]] = Disk(f"{next(self._incarnations):032x}")

    def _make_pod(self, pod: str, stateful_set: Object) -> None:
        template = stateful_set["spec"]["template"]
        number = int(pod.rpartition("-")[2])
        meta = {
            "namespace": SPACE,
            "name": pod,
            "labels": dict(template["metadata"]["labels"]),
            "annotations": dict(template["metadata"]["annotations"]),
            "ownerReferences": [{"uid": stateful_set["metadata"]["uid"], "controller": True}],
        }
        created = self.api.put(
            {
                "kind": "Pod",
                "metadata": meta,
                "spec": {**template["spec"], "nodeName": f"node{number % 3 + 1}"},
            },
            status={"phase": "Pending", "conditions": []},
        )
        created["metadata"]["creationTimestamp"] = self.timestamp()
        self.created_pods.append(created)

    # Simulation of the kubelets

    async def _stop_leftovers(self) -> None:
        pods = self.of("pods")
        for pod, node in list(self.servers.keepers.nodes.items()):
            if pod not in pods or pods[pod]["metadata"]["uid"] != self._uids.get(node.pod):
                await self.servers.stop(pod)

    async def _run_pods(self) -> None:
        config = self.of("configmaps")
        for name, pod in self._members().items():
            if name in self.servers.keepers.nodes or not self._has_storage(name, pod):
                continue
            image = pod["spec"]["containers"][0]["image"]
            if image in self.bad_images:
                waiting = {"reason": "ImagePullBackOff", "message": f"no image {image}"}
                state = [{"name": "raftkeeper", "state": {"waiting": waiting}}]
                pod["status"] = {**pod["status"], "containerStatuses": state}
                self.api.objects.touch(("pods", SPACE, name))
                continue
            cluster = pod["metadata"]["labels"][labels.CLUSTER]
            claim = self.of("persistentvolumeclaims")[f"data-{name}"]["metadata"]["uid"]
            bootstrap = config.get(f"{cluster}-bootstrap", {}).get("data", {})
            variables = {v["name"]: v.get("value") for v in pod["spec"]["containers"][0]["env"]}
            address = variables["RAFTKEEPER__PEER__ADDRESS"].replace("$(POD_NAME)", name)
            node = Node(name, address, self.disks[claim], dict(bootstrap))
            node.applications = self._applications_file(pod)
            node.pins_certificates = image not in self.old_images
            ip = f"{NETWORK}.{next(self._addresses)}"
            peer_tls = next(one for one in pod["spec"]["volumes"] if one["name"] == "peer-tls")
            secret = self.api.objects.get(("secrets", SPACE, peer_tls["secret"]["secretName"]))
            self.servers.keepers.token = decode(
                self.api.objects.get(("secrets", SPACE, f"{cluster}-admin"))
            )["token"]
            await self.servers.start(ip, node, decode(secret))
            self._uids[name] = pod["metadata"]["uid"]
            state = [{"name": "raftkeeper", "state": {"running": {}}}]
            pod["status"] = {
                **pod["status"],
                "phase": "Running",
                "podIP": ip,
                "hostIP": f"192.0.2.{pod['spec']['nodeName'].removeprefix('node')}",
                "containerStatuses": state,
            }
            self.api.objects.touch(("pods", SPACE, name))

    def _applications_file(self, pod: Object) -> str | None:
        """Return the file of applications that a pod mounts. Fail if the kubelet could not mount it."""
        for volume in pod["spec"]["volumes"]:
            if volume["name"] == "applications":
                files = decode(self.of("secrets")[volume["secret"]["secretName"]])
                assert {item["key"] for item in volume["secret"]["items"]} <= files.keys()
                return files["applications"]
        return None

    def _members(self) -> dict[str, Object]:
        """Return the member pods, which are the only pods that the fake kubelets run."""
        return {
            name: pod
            for name, pod in self.of("pods").items()
            if pod["metadata"].get("labels", {}).get(labels.COMPONENT) == "member"
        }

    def _has_storage(self, name: str, pod: Object) -> bool:
        """Return whether the pod's claim is bound. If not, mark the pod as unschedulable."""
        claim = self.of("persistentvolumeclaims").get(f"data-{name}", {})
        if claim.get("status", {}).get("phase") == "Bound":
            return True
        message = "pod has unbound immediate PersistentVolumeClaims"
        condition = {"type": "PodScheduled", "status": "False", "message": message}
        pod["spec"].pop("nodeName", None)
        pod["status"] = {"phase": "Pending", "conditions": [condition]}
        self.api.objects.touch(("pods", SPACE, name))
        return False

    def _probe(self) -> None:
        for name, pod in self._members().items():
            ready = "True" if self.servers.keepers.serves(name) else "False"
            before = (pod["status"].get("conditions") or [{}])[0]
            if before.get("status") != ready:
                now = self.timestamp()
                pod["status"]["conditions"] = [
                    {"type": "Ready", "status": ready, "lastTransitionTime": now}
                ]
                self.api.objects.touch(("pods", SPACE, name))

    def _release_claims(self) -> None:
        """Remove terminating claims that no pod uses."""
        pods = self.of("pods")
        for name, claim in self.of("persistentvolumeclaims").items():
            deleting = claim["metadata"].get("deletionTimestamp")
            if deleting and name.removeprefix("data-") not in pods:
                key: Key = ("persistentvolumeclaims", SPACE, name)
                claim["metadata"]["finalizers"] = []
                self.api.objects.delete(key, {})

    # Simulation of the node controller

    def _add_node(self, name: str, zone: str) -> None:
        ready = [{"type": "Ready", "status": "True"}]
        meta = {"name": name, "labels": {"topology.kubernetes.io/zone": zone}}
        self.api.put({"kind": "Node", "metadata": meta}, status={"conditions": ready})


def is_ready(pod: Object) -> bool:
    return any(
        c["type"] == "Ready" and c["status"] == "True" for c in pod["status"].get("conditions", [])
    )


def decode(secret: dict[str, Any]) -> dict[str, str]:
    return {key: base64.b64decode(value).decode() for key, value in secret["data"].items()}
