"""Names, addresses and paths of the local cluster."""

from dataclasses import dataclass
from pathlib import Path

from e2e.framework.cache import home

NODE_NUMBERS = (1, 2, 3)
CONTROL_PLANE_ADDRESS = "10.245.0.100"
API_PORT = 6443
ETCD_PORT = 2379
ETCD_PEER_PORT = 2380
# Pods on node N get addresses in 10.244.N.0/24, which the host can also reach.
POD_NETWORK = "10.244.0.0/16"
SERVICE_NETWORK = "10.96.0.0/16"
API_SERVICE_ADDRESS = "10.96.0.1"
DNS_SERVICE_ADDRESS = "10.96.0.10"
STORAGE_CLASS = "local"
PROVISIONER = "raftkeeper.io/e2e-local"
CGROUPS = Path("/sys/fs/cgroup")


@dataclass(frozen=True, slots=True)
class Node:
    """One of the local cluster's three Kubernetes nodes."""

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


NODES = tuple(Node(number) for number in NODE_NUMBERS)


def state() -> Path:
    """Return the state directory of the running cluster."""
    return home() / "local"


def certificates() -> Path:
    return state() / "certificates"


def logs() -> Path:
    return state() / "logs"


def kubeconfig(user: str = "admin") -> Path:
    return state() / f"{user}.kubeconfig"


def server_url() -> str:
    return f"https://{CONTROL_PLANE_ADDRESS}:{API_PORT}"
