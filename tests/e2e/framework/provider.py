"""The interface between the tests and a Kubernetes cluster, and provider selection."""

import os
import shutil
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Protocol

from e2e.framework.shell import MissingTool, succeeds

CHOICE = "RAFTKEEPER_E2E_PROVIDER"
NAMES = ("local", "kind", "kubeconfig")


class Unsupported(Exception):
    """The provider does not support an operation. Tests that need it are skipped."""


class Provider(Protocol):
    """The interface to a Kubernetes test cluster with at least three zones."""

    @property
    def name(self) -> str: ...

    @property
    def kubeconfig(self) -> Path:
        """The path of a kubeconfig with administrator permissions."""

    @property
    def kubectl(self) -> list[str]:
        """A kubectl command that is compatible with the cluster's version."""

    @property
    def helm(self) -> list[str]:
        """The command line that runs Helm."""

    @property
    def storage_class(self) -> str:
        """The name of a storage class that binds a volume when its pod is scheduled."""

    @property
    def enforces_policies(self) -> bool:
        """Whether NetworkPolicies are enforced."""

    @property
    def zones(self) -> list[str]:
        """The cluster's zones, as values of the node label topology.kubernetes.io/zone."""

    def check(self) -> None:
        """Raise MissingTool, with installation instructions, if a prerequisite is missing."""

    def prepare(self) -> None:
        """Build everything that `up` needs, without starting it."""

    def up(self) -> bool:
        """Start the cluster. Return False if it was already running."""

    def down(self) -> None:
        """Remove everything that `up` created. Idempotent."""

    def load_image(self, archive: Path) -> None:
        """Load a `docker save` archive onto every node."""

    def stop_zone(self, zone: str) -> None:
        """Simulate a power failure in a zone. Raise Unsupported for external clusters."""

    def start_zone(self, zone: str) -> None:
        """Start a stopped zone and wait until its nodes are ready."""

    def default_restart_backoff(self) -> AbstractContextManager[None]:
        """Let the kubelets restart containers with their default backoff meanwhile, or raise Unsupported."""

    def collect_logs(self, target: Path) -> None:
        """Write the logs of the cluster's components to `target`."""

    def status(self) -> str:
        """Return a human-readable description of the cluster's state."""


def choose_name() -> str:
    """Return the provider name from RAFTKEEPER_E2E_PROVIDER.

    If the variable is unset, return `kind` when kind is usable, and `local` otherwise.
    """
    if name := os.environ.get(CHOICE):
        return name
    installed = all(map(shutil.which, ("docker", "kind", "kubectl", "helm")))
    return "kind" if installed and succeeds("docker", "info", timeout_s=20) else "local"


def choose() -> Provider:
    """Return the Kubernetes cluster provider that the environment selects (see `choose_name`)."""
    name = choose_name()
    # Import lazily, because the providers import this module.
    if name == "local":
        from e2e.providers.local.cluster import LocalCluster

        return LocalCluster()
    if name == "kind":
        from e2e.providers.kind import KindCluster

        return KindCluster()
    if name == "kubeconfig":
        from e2e.providers.existing import ExistingCluster

        return ExistingCluster()
    raise MissingTool(f"unknown provider {name!r} in {CHOICE}: expected one of {', '.join(NAMES)}")
