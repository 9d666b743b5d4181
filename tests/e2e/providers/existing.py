"""The `kubeconfig` provider, which uses the existing cluster in KUBECONFIG.

It cannot stop nodes or load images. The nodes pull the images from RAFTKEEPER_E2E_REGISTRY.
"""

import os
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path

from e2e.framework.images import REGISTRY
from e2e.framework.provider import Unsupported
from e2e.framework.shell import MissingTool, require, run

ZONE_LABEL = "topology.kubernetes.io/zone"


class ExistingCluster:
    """A Kubernetes cluster that the tests use but do not start or stop."""

    name = "kubeconfig"

    def __init__(self) -> None:
        require(["kubectl", "helm"], ["kubectl", "helm"])

    @property
    def kubeconfig(self) -> Path:
        named = os.environ.get("KUBECONFIG", "")
        if not named or not Path(named).is_file():
            raise MissingTool(
                "the kubeconfig provider requires KUBECONFIG to be the path of one file"
            )
        return Path(named)

    @property
    def kubectl(self) -> list[str]:
        return ["kubectl"]

    @property
    def helm(self) -> list[str]:
        return ["helm"]

    @property
    def enforces_policies(self) -> bool:
        """Whether the cluster enforces NetworkPolicies.

        This cannot be detected, so it is read from RAFTKEEPER_E2E_POLICIES (1 for yes).
        """
        return os.environ.get("RAFTKEEPER_E2E_POLICIES", "") == "1"

    @property
    def storage_class(self) -> str:
        """The storage class in RAFTKEEPER_E2E_STORAGE_CLASS, or an empty string for the cluster's default class."""
        return os.environ.get("RAFTKEEPER_E2E_STORAGE_CLASS", "")

    @property
    def zones(self) -> list[str]:
        args = ["get", "nodes", "-o", f"jsonpath={{.items[*].metadata.labels.{_escaped()}}}"]
        zones = sorted(set(self._kubectl(*args).split()))
        if len(zones) < 3:
            raise Unsupported(
                f"the tests need nodes in three zones ({ZONE_LABEL}), but found {zones}"
            )
        return zones

    def check(self) -> None:
        """Check that the cluster is reachable and that a registry is configured."""
        if not REGISTRY:
            raise MissingTool(
                "the kubeconfig provider requires RAFTKEEPER_E2E_REGISTRY. Push "
                "raftkeeper:dev, raftkeeper:next and raftkeeper-operator:dev to it (see "
                "tests/e2e/README.md), or set it to localhost if the images are already on "
                "every node"
            )
        self._kubectl("version")

    def prepare(self) -> None:
        """Do nothing, because the cluster already exists."""

    def up(self) -> bool:
        """Check that the cluster is reachable, and return False because it was already running."""
        self._kubectl("version")
        return False

    def down(self) -> None:
        """Leave the cluster running."""

    def load_image(self, archive: Path) -> None:
        raise Unsupported(
            f"cannot load {archive.name} onto an external cluster: push it to the registry instead"
        )

    def stop_zone(self, zone: str) -> None:
        raise Unsupported(f"cannot stop {zone} in an external cluster")

    def start_zone(self, zone: str) -> None:
        raise Unsupported(f"cannot start {zone} in an external cluster")

    def default_restart_backoff(self) -> AbstractContextManager[None]:
        return nullcontext()

    def collect_logs(self, target: Path) -> None:
        """Do nothing, because an external cluster's component logs are not accessible."""

    def status(self) -> str:
        return self._kubectl("get", "nodes", "-L", ZONE_LABEL)

    def _kubectl(self, *args: str) -> str:
        return run(*self.kubectl, f"--kubeconfig={self.kubeconfig}", *args)


def _escaped() -> str:
    return ZONE_LABEL.replace(".", "\\.")
