"""Installs, kills and observes the operator under test."""

import json
from pathlib import Path

import yaml

from e2e.framework.api import Api, Object
from e2e.framework.cache import REPOSITORY
from e2e.framework.ensemble import is_ready, name_of
from e2e.framework.images import NODE_IMAGE, OPERATOR_IMAGE
from e2e.framework.provider import Provider
from e2e.framework.shell import run
from harness.polling import wait_until

NAMESPACE = "raftkeeper-system"
RELEASE = "raftkeeper-operator"
CRDS_RELEASE = "raftkeeper-crds"
REPLICAS = 2
INSTALL_TIMEOUT_S = 180
# Timeout for the operator to become ready. It is long because Python starts slowly from a freshly built image.
READY_TIMEOUT_S = 240


class Operator:
    """The Helm release of the operator."""

    def __init__(
        self,
        provider: Provider,
        api: Api,
        release: str = RELEASE,
        *,
        sources: Path = REPOSITORY,
        image: str = OPERATOR_IMAGE,
    ) -> None:
        """Describe a release of the charts in the checkout `sources`, with the operator's `image`."""
        self._sources = sources
        self._image = image
        self._provider = provider
        self._api = api
        self._release = release

    def install(self, **overrides: object) -> None:
        """Install both charts and wait until the operator is ready."""
        chart = self._sources / "charts" / "raftkeeper-crds"
        self._helm("upgrade", "--install", CRDS_RELEASE, chart, "--create-namespace")
        self.install_operator_chart(**overrides)

    def install_operator_chart(self, **overrides: object) -> None:
        """Install or upgrade the operator chart, without the CRD chart.

        `overrides` replaces chart values. Each Helm release uses its own Lease.
        """
        repository, _, tag = self._image.rpartition(":")
        values = {
            "image": {"repository": repository, "tag": tag},
            "nodeImage": NODE_IMAGE.rpartition(":")[0],
            "replicas": REPLICAS,
            # Enable failpoints, which the tests set through an annotation on the RaftKeeperCluster.
            "testing": {"clusterFailpoints": True},
        }
        chart = self._sources / "charts" / "raftkeeper-operator"
        self._helm(
            *["upgrade", "--install", self._release, chart, "--create-namespace"],
            *["--values", "-"],
            stdin=json.dumps(values | overrides),
        )
        self.restart(int(str(overrides.get("replicas", REPLICAS))))

    def render(self, **values: object) -> list[Object]:
        """Return the objects of the operator chart with these values, without installing them."""
        chart = self._sources / "charts" / "raftkeeper-operator"
        text = self._helm(
            "template", self._release, chart, "--values", "-", stdin=json.dumps(values)
        )
        return [body for body in yaml.safe_load_all(text) if body]

    def uninstall(self) -> None:
        """Uninstall the operator chart, keeping the CRDs and clusters."""
        self._helm("uninstall", self._release, "--ignore-not-found", "--wait")

    def restart(self, replicas: int = REPLICAS) -> None:
        """Replace the operator's pods, so that they pick up an image that was reloaded under the same name."""
        self.kill()
        self.wait_ready(replicas)

    def kill(self) -> None:
        """Delete all operator pods without a grace period."""
        for pod in self.pods():
            self._api.delete("pods", NAMESPACE, name_of(pod), grace_s=0)

    def kill_holder(self) -> None:
        """Delete the operator pod that holds the leader election Lease."""
        lease = self._api.get("leases", NAMESPACE, self._release)
        holder = str(lease["spec"].get("holderIdentity", ""))
        self._api.delete("pods", NAMESPACE, holder, grace_s=0)

    def scale(self, replicas: int) -> None:
        """Scale the Deployment and wait until exactly `replicas` pods are ready."""
        self._api.patch(
            "deployments", NAMESPACE, self._release, {"spec": {"replicas": replicas}}, part="scale"
        )
        self.wait_ready(replicas)

    def wait_ready(self, replicas: int = REPLICAS) -> None:
        def settled() -> bool:
            pods = self.pods()
            ready = [name_of(pod) for pod in pods if is_ready(pod)]
            assert len(pods) == len(ready) == replicas, f"{ready} of {len(pods)} pods are Ready"
            return True

        wait_until(
            settled,
            f"{replicas} ready operator pods",
            timeout_s=READY_TIMEOUT_S,
            interval_s=0.25,
            retry_on=(AssertionError,),
        )

    def pods(self) -> list[Object]:
        return self._api.list("pods", NAMESPACE, f"app.kubernetes.io/instance={self._release}")

    def restarts(self) -> int:
        """Return the total restart count of the operator's containers."""
        return sum(
            int(status["restartCount"])
            for pod in self.pods()
            for status in pod.get("status", {}).get("containerStatuses", [])
        )

    def _helm(self, *args: object, stdin: str | None = None) -> str:
        return run(
            *[*self._provider.helm, f"--kubeconfig={self._provider.kubeconfig}"],
            *["--namespace", NAMESPACE, *args],
            stdin=stdin,
            timeout_s=INSTALL_TIMEOUT_S,
        )
