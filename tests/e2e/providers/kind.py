"""The `kind` provider. It requires Docker, kind, kubectl and Helm."""

import json
from contextlib import AbstractContextManager
from pathlib import Path

from e2e.framework.cache import home, progress
from e2e.framework.provider import Unsupported
from e2e.framework.shell import MissingTool, require, run
from harness.polling import wait_until

CLUSTER = "raftkeeper-e2e"
ZONES = ("zone-1", "zone-2", "zone-3")
UP_TIMEOUT_S = 600
LOAD_TIMEOUT_S = 300
READY_TIMEOUT_S = 180


class KindCluster:
    """A kind cluster with one control plane node and three workers, one in each zone."""

    name = "kind"
    storage_class = "standard"
    # kindnet has enforced NetworkPolicies since kind 0.24.
    enforces_policies = True

    def __init__(self) -> None:
        missing = (
            "https://kind.sigs.k8s.io, https://helm.sh and https://kubernetes.io/docs/tasks/tools"
        )
        try:
            require(["docker", "kind", "kubectl", "helm"], [])
        except MissingTool as error:
            raise MissingTool(f"kind provider: {error}; see {missing}") from error

    @property
    def kubeconfig(self) -> Path:
        return home() / "kind.kubeconfig"

    @property
    def kubectl(self) -> list[str]:
        return ["kubectl"]

    @property
    def helm(self) -> list[str]:
        return ["helm"]

    @property
    def zones(self) -> list[str]:
        return list(ZONES)

    def check(self) -> None:
        """Do nothing, because the constructor checks the prerequisites."""

    def prepare(self) -> None:
        """Do nothing, because kind downloads its node image when the cluster starts."""

    def up(self) -> bool:
        if CLUSTER in run("kind", "get", "clusters").split():
            run("kind", "export", "kubeconfig", "--name", CLUSTER, "--kubeconfig", self.kubeconfig)
            return False
        workers = [
            {"role": "worker", "labels": {"topology.kubernetes.io/zone": zone}} for zone in ZONES
        ]
        config = {
            "kind": "Cluster",
            "apiVersion": "kind.x-k8s.io/v1alpha4",
            "nodes": [{"role": "control-plane"}, *workers],
            # Some tests crash the operator after every action, and the default backoff grows to five minutes.
            "featureGates": {"KubeletCrashLoopBackOffMax": True},
            "kubeadmConfigPatches": [
                "kind: KubeletConfiguration\ncrashLoopBackOff: {maxContainerRestartPeriod: 1s}\n"
            ],
        }
        path = home() / "kind.json"
        path.write_text(json.dumps(config))
        progress("creating a kind cluster")
        run(
            *["kind", "create", "cluster", "--name", CLUSTER, "--config", path],
            *["--kubeconfig", self.kubeconfig, "--wait", f"{READY_TIMEOUT_S}s"],
            timeout_s=UP_TIMEOUT_S,
        )
        return True

    def down(self) -> None:
        run("kind", "delete", "cluster", "--name", CLUSTER, timeout_s=UP_TIMEOUT_S)

    def load_image(self, archive: Path) -> None:
        run("kind", "load", "image-archive", archive, "--name", CLUSTER, timeout_s=LOAD_TIMEOUT_S)

    def stop_zone(self, zone: str) -> None:
        run("docker", "kill", _container(zone))

    def start_zone(self, zone: str) -> None:
        run("docker", "start", _container(zone))
        args = [*self.kubectl, f"--kubeconfig={self.kubeconfig}", "get", "nodes"]
        args += ["-l", f"topology.kubernetes.io/zone={zone}", "-o", "json"]

        def is_ready() -> bool:
            conditions = json.loads(run(*args))["items"][0]["status"]["conditions"]
            return any(one["type"] == "Ready" and one["status"] == "True" for one in conditions)

        wait_until(
            is_ready,
            f"the node in {zone} to be ready",
            timeout_s=READY_TIMEOUT_S,
            interval_s=1,
            retry_on=(AssertionError,),
        )

    def default_restart_backoff(self) -> AbstractContextManager[None]:
        raise Unsupported(
            "the kubelets of a kind cluster keep the backoff that it was created with"
        )

    def collect_logs(self, target: Path) -> None:
        run("kind", "export", "logs", target, "--name", CLUSTER, timeout_s=LOAD_TIMEOUT_S)

    def status(self) -> str:
        clusters = run("kind", "get", "clusters").split()
        return f"up; KUBECONFIG={self.kubeconfig}" if CLUSTER in clusters else "down"


def _container(zone: str) -> str:
    """Return the container name of a zone's worker. kind omits the number from the first worker's name."""
    number = ZONES.index(zone) + 1
    return f"{CLUSTER}-worker" + (str(number) if number > 1 else "")
