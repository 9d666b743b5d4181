"""Names, addresses and paths of the local cluster."""

import os
from dataclasses import dataclass
from pathlib import Path

from e2e.framework.cache import home

API_PORT = 6443
ETCD_PORT = 2379
ETCD_PEER_PORT = 2380
# Pods on node N get addresses in 10.244.N.0/24, which the host can also reach.
POD_NETWORK = "10.244.0.0/16"
STORAGE_CLASS = "local"
PROVISIONER = "raftkeeper.io/e2e-local"
CGROUPS = Path("/sys/fs/cgroup")


@dataclass(frozen=True, slots=True)
class Node:
    """One of the local cluster's Kubernetes nodes."""

    number: int

    @property
    def name(self) -> str:
        return f"node{self.number}"

    @property
    def zone(self) -> str:
        return f"zone-{self.number}"

    @property
    def address(self) -> str:
        # Each node has its own loopback address, so that every kubelet can use the default port.
        return f"10.245.0.{self.number}"

    @property
    def pod_network(self) -> str:
        return f"10.244.{self.number}.0/24"

    @property
    def directory(self) -> Path:
        return state() / self.name

    @property
    def socket(self) -> Path:
        """The socket of the node's containerd."""
        return self.directory / "containerd.sock"

    @property
    def volumes(self) -> Path:
        return self.directory / "volumes"

    @property
    def pods_cgroup(self) -> str:
        """The cgroup of the node's pods, relative to the root of each hierarchy."""
        return f"/raftkeeper-e2e/{self.name}"

    @property
    def daemons_cgroup(self) -> Path:
        """The cgroup of the node's daemons.

        This cgroup is used only to track the daemons' PIDs, so one cgroup hierarchy is enough.
        """
        return CGROUPS / "pids" / "raftkeeper-e2e" / f"{self.name}-daemons"


@dataclass(frozen=True, slots=True)
class Layout:
    """What differs between the main cluster, whose number is 0, and the additional clusters of `sites.py`."""

    number: int
    domain: str
    nodes: tuple[Node, ...]

    @property
    def control_plane_address(self) -> str:
        return f"10.245.0.{100 + self.number}"

    @property
    def service_network(self) -> str:
        return f"10.{96 + self.number}.0.0/16"

    @property
    def dns_address(self) -> str:
        return f"10.{96 + self.number}.0.10"

    @property
    def state(self) -> Path:
        return home() / (f"site{self.number}" if self.number else "local")


MAIN = Layout(0, "cluster.local", (Node(1), Node(2), Node(3)))
SITES = tuple(Layout(number, f"site{number}.test", (Node(3 + number),)) for number in (1, 2, 3))
# A process manages one cluster, because it has to run in that cluster's network namespace.
SITE_VARIABLE = "RAFTKEEPER_E2E_SITE"
OWN = (MAIN, *SITES)[int(os.environ.get(SITE_VARIABLE, "0"))]

NODES = OWN.nodes
CONTROL_PLANE_ADDRESS = OWN.control_plane_address
SERVICE_NETWORK = OWN.service_network
API_SERVICE_ADDRESS = f"10.{96 + OWN.number}.0.1"
DNS_SERVICE_ADDRESS = OWN.dns_address


def state() -> Path:
    """Return the state directory of the running cluster."""
    return OWN.state


def certificates() -> Path:
    return state() / "certificates"


def logs() -> Path:
    return state() / "logs"


def kubeconfig(user: str = "admin") -> Path:
    return state() / f"{user}.kubeconfig"


def server_url() -> str:
    return f"https://{CONTROL_PLANE_ADDRESS}:{API_PORT}"
