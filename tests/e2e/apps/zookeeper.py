"""Runs Apache ZooKeeper as a three-pod StatefulSet, to serve as the source of the import tests."""

import json
from collections.abc import Sequence
from pathlib import Path

import yaml

from e2e.apps import java
from e2e.apps.pods import USER, restricted_container, restricted_pod
from e2e.framework import archive
from e2e.framework.api import Api, Object
from e2e.framework.cache import built_once
from e2e.framework.ensemble import is_ready
from e2e.framework.provider import Provider
from e2e.framework.shell import run
from harness.cluster.zookeeper import jars
from harness.polling import wait_until

IMAGE = "localhost/zookeeper:3.9"
NAME = "zookeeper"
HEADLESS = f"{NAME}-headless"
REPLICAS = 3
TIMEOUT_S = 240
OFFICIAL_IMAGE_ID = 1000
"""The user and group ID of the official ZooKeeper image."""

START = (
    "mkdir -p /data/zookeeper && echo $((${HOSTNAME##*-} + 1)) > /data/zookeeper/myid && "
    f"exec java -Xmx128m {' '.join(java.QUICK)} -cp '/zookeeper/*' "
    "org.apache.zookeeper.server.quorum.QuorumPeerMain /config/zoo.cfg"
)
SERVING = "exec 3<>/dev/tcp/127.0.0.1/2181 && echo srvr >&3 && grep -q Mode <&3"


def image() -> Path:
    """Return the image archive: Debian with Java, plus ZooKeeper's jars."""
    root, directory = java.java_root(), jars()

    def write(target: Path) -> None:
        files = {f"/zookeeper/{path.name}": path for path in directory.glob("*.jar")}
        layers = [root, archive.layer_of(target, files)]
        archive.write_layers(target, IMAGE, layers, ["tini", "--"], user=str(USER))

    return built_once("images", "zookeeper.tar", f"{root.name} {directory.name}".encode(), write)


class ZooKeeper:
    """A ZooKeeper ensemble with one member in each zone."""

    def __init__(self, provider: Provider, api: Api, namespace: str, directory: Path) -> None:
        """`start` writes the Helm chart into `directory`."""
        self._provider = provider
        self._chart = directory / "chart"
        self._api = api
        self._namespace = namespace
        self.host = f"{NAME}.{namespace}.svc"
        self.hosts = [f"{NAME}-{number}.{HEADLESS}.{namespace}.svc" for number in range(REPLICAS)]

    def start(self) -> None:
        """Install the ensemble with Helm, and wait until every member serves."""
        settings = [
            *("tickTime=2000", "initLimit=20", "syncLimit=10", "clientPort=2181"),
            *("dataDir=/data/zookeeper", "admin.enableServer=false", "quorumListenOnAllIPs=true"),
            *(f"server.{number}={host}:2888:3888" for number, host in enumerate(self.hosts, 1)),
        ]
        pods = {"selector": {"app": NAME}}
        headless = pods | {"clusterIP": "None", "publishNotReadyAddresses": True}
        objects: tuple[tuple[str, Object], ...] = (
            ("ConfigMap", {"data": {"zoo.cfg": "\n".join(settings)}}),
            ("Service", {"metadata": {"name": HEADLESS}, "spec": headless}),
            ("Service", {"spec": pods | {"ports": [{"port": 2181, "targetPort": "zk-client"}]}}),
            ("StatefulSet", {"spec": _stateful_set()}),
        )
        (self._chart / "templates").mkdir(parents=True)
        chart = {"apiVersion": "v2", "name": NAME, "version": "1.0.0"}
        (self._chart / "Chart.yaml").write_text(json.dumps(chart))
        for number, (kind, body) in enumerate(objects):
            version = "apps/v1" if kind == "StatefulSet" else "v1"
            manifest = {"apiVersion": version, "kind": kind, "metadata": {"name": NAME}, **body}
            (self._chart / f"templates/{number}.yaml").write_text(yaml.safe_dump(manifest))
        self._helm(self._provider.helm, "install")
        self.wait_for(REPLICAS)

    def upgrade(self, helm: Sequence[object]) -> None:
        """Upgrade the release to the same chart. Helm 3 merges on the client, and later versions on the server."""
        is_helm_3 = run(*helm, "version", "--short").startswith("v3.")
        flags = () if is_helm_3 else ("--server-side=true", "--force-conflicts")
        self._helm(helm, "upgrade", *flags)

    def _helm(self, helm: Sequence[object], *words: str) -> None:
        release = (NAME, self._chart, "--namespace", self._namespace)
        run(*helm, "--kubeconfig", self._provider.kubeconfig, *words, *release)

    def pods(self) -> list[Object]:
        return self._api.list("pods", self._namespace, f"app={NAME}")

    def scale(self, replicas: int) -> None:
        """Scale the StatefulSet to `replicas`. Members that are stopped keep their volumes."""
        self._api.patch("statefulsets", self._namespace, NAME, {"spec": {"replicas": replicas}})
        self.wait_for(replicas)

    def specs(self) -> list[Object]:
        """Return the specs of the StatefulSet and of the client Service."""
        kinds = ("statefulsets", "services")
        return [self._api.get(kind, self._namespace, NAME)["spec"] for kind in kinds]

    def wait_for(self, replicas: int) -> None:
        def is_reached() -> bool:
            pods = self.pods()
            return len(pods) == replicas and all(map(is_ready, pods))

        wait_until(is_reached, f"{replicas} ZooKeeper pods", timeout_s=TIMEOUT_S, interval_s=0.5)


def _stateful_set() -> Object:
    selector = {"matchLabels": {"app": NAME}}
    container = restricted_container(NAME, IMAGE, ["bash", "-c", START], "384Mi")
    container["volumeMounts"].append({"name": "config", "mountPath": "/config"})
    container["ports"] = [{"name": "zk-client", "containerPort": 2181}]
    probe = {"command": ["bash", "-c", SERVING]}
    container["readinessProbe"] = {"exec": probe, "periodSeconds": 5, "timeoutSeconds": 10}
    spread = {
        "maxSkew": 1,
        "topologyKey": "topology.kubernetes.io/zone",
        "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": selector,
    }
    pod = restricted_pod(NAME, [container])["spec"] | {
        "terminationGracePeriodSeconds": 30,
        "topologySpreadConstraints": [spread],
        "volumes": [{"name": "config", "configMap": {"name": NAME}}],
    }
    pod["securityContext"] |= dict.fromkeys(
        ("runAsUser", "runAsGroup", "fsGroup"), OFFICIAL_IMAGE_ID
    )
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    return {
        "replicas": REPLICAS,
        "serviceName": HEADLESS,
        "podManagementPolicy": "Parallel",
        "selector": selector,
        "template": {"metadata": {"labels": {"app": NAME}}, "spec": pod},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}],
    }
