"""Starts, kills and cleans up one node of the local cluster, including its containerd, kubelet and cgroups."""

import json
import threading
import time
from pathlib import Path

from e2e.framework.shell import CommandFailed, run
from e2e.providers.local import network
from e2e.providers.local.binaries import binary
from e2e.providers.local.layout import (
    CGROUPS,
    DNS_SERVICE_ADDRESS,
    OWN,
    Node,
    certificates,
    kubeconfig,
)
from e2e.providers.local.processes import Processes, kill_cgroup
from harness.polling import wait_until

PAUSE_IMAGE = "localhost/pause:1"
CONTAINERD_TIMEOUT_S = 30.0
# Maximum length of containerd's socket path. A Unix socket path has at most 107 characters, and
# containerd also opens the same path with ".ttrpc" appended.
SOCKET_PATH_MAX = 100
# The tests kill containers often, so the kubelets normally cap the restart backoff at one second.
SHORT_BACKOFF = {
    "featureGates": {"KubeletCrashLoopBackOffMax": True},
    "crashLoopBackOff": {"maxContainerRestartPeriod": "1s"},
}
# Each kubelet deletes and binds this socket, whatever its root directory. One exits if another binds it in between.
DEVICE_PLUGIN_SOCKET = Path("/var/lib/kubelet/device-plugins/kubelet.sock")
_ONE_KUBELET_STARTS = threading.Lock()


def start(node: Node, processes: Processes) -> None:
    """Start containerd and the kubelet without waiting for the node to register."""
    start_containerd(node, processes)
    start_kubelet(node, processes)


def start_containerd(node: Node, processes: Processes) -> None:
    """Start containerd and wait until it responds, so that images can be loaded."""
    if len(str(node.socket)) > SOCKET_PATH_MAX:
        raise ValueError(
            f"{node.socket} is too long for a socket; set RAFTKEEPER_E2E_HOME to a shorter path"
        )
    _make_cgroups(node)
    config = node.directory / "containerd.toml"
    config.write_text(_containerd_config(node))
    processes.start(
        f"{node.name}-containerd",
        ["containerd", "--config", str(config)],
        cgroup=node.daemons_cgroup,
    )
    deadline = time.monotonic() + CONTAINERD_TIMEOUT_S
    while True:
        try:
            ctr(node, "version", timeout_s=5)
            return
        except CommandFailed:
            if time.monotonic() > deadline or not processes.is_running(f"{node.name}-containerd"):
                raise
            time.sleep(0.2)


def start_kubelet(node: Node, processes: Processes, *, caps_backoff: bool = True) -> None:
    """Start the kubelet. The node's containerd must be running."""
    config = node.directory / "kubelet.json"
    config.write_text(
        json.dumps(_kubelet_config(node) | (SHORT_BACKOFF if caps_backoff else {}), indent=1)
    )
    node.volumes.mkdir(parents=True, exist_ok=True)
    command = [
        str(binary("kubelet")),
        f"--config={config}",
        f"--kubeconfig={kubeconfig(node.name)}",
        f"--root-dir={node.directory / 'kubelet'}",
        f"--cert-dir={node.directory / 'kubelet-pki'}",
        f"--hostname-override={node.name}",
        f"--node-ip={node.address}",
        f"--node-labels=topology.kubernetes.io/zone={node.zone}",
    ]
    with _ONE_KUBELET_STARTS:
        DEVICE_PLUGIN_SOCKET.unlink(missing_ok=True)
        processes.start(f"{node.name}-kubelet", command, cgroup=node.daemons_cgroup)
        wait_until(DEVICE_PLUGIN_SOCKET.exists, f"the kubelet of {node.name} to start")


def restart_kubelet(node: Node, processes: Processes, *, caps_backoff: bool) -> None:
    """Restart the kubelet with or without `SHORT_BACKOFF`. The containers keep running."""
    processes.stop(f"{node.name}-kubelet")
    start_kubelet(node, processes, caps_backoff=caps_backoff)


def power_off(node: Node, processes: Processes) -> None:
    """Simulate a power failure: drop the node's traffic and kill its processes with SIGKILL."""
    for daemon in ("kubelet", "containerd"):
        processes.stop(f"{node.name}-{daemon}", force=True)
    network.partition(node)
    kill_node_processes(node)


def kill_node_processes(node: Node) -> None:
    """Kill all processes of the node: its daemons, its containers and their shims."""
    kill_cgroup(node.daemons_cgroup)
    kill_cgroup(CGROUPS / "pids" / node.pods_cgroup.lstrip("/"))


def remove(node: Node) -> None:
    """Unmount the node's container and volume mounts, and remove its cgroups."""
    mounts = [
        args[1].replace("\\040", " ")
        for args in map(str.split, Path("/proc/mounts").read_text().splitlines())
        if Path(args[1]).is_relative_to(node.directory)
    ]
    for mount in sorted(mounts, key=len, reverse=True):
        run("umount", "--lazy", mount)
    for namespace in (node.directory / "addresses").glob("*/10.*"):
        namespace.unlink()
    # In hybrid cgroup mode, the container runtime also creates cgroup v2 groups under `unified`. Remove those as
    # well.
    names = [*hierarchies(), "unified"]
    groups = [CGROUPS / hierarchy / node.pods_cgroup.lstrip("/") for hierarchy in names]
    for group in [*groups, node.daemons_cgroup]:
        _remove_group(group)


def ctr(node: Node, *args: str | Path, timeout_s: float = 60) -> str:
    """Run ctr in the containerd namespace that Kubernetes uses."""
    return run("ctr", "-a", node.socket, "-n", "k8s.io", *args, timeout_s=timeout_s)


def hierarchies() -> list[str]:
    """Return the names of the host's cgroup v1 hierarchies."""
    return sorted(
        path.name
        for path in CGROUPS.iterdir()
        if path.is_dir() and not path.is_symlink() and (path / "cgroup.procs").exists()
        if path.name != "unified"
    )


def _make_cgroups(node: Node) -> None:
    for hierarchy in hierarchies():
        group = CGROUPS / hierarchy / node.pods_cgroup.lstrip("/")
        group.mkdir(parents=True, exist_ok=True)
        if hierarchy != "cpuset":
            continue
        # A new cpuset cgroup has no CPUs or memory nodes, so no process can join it. Copy both settings from the
        # parent.
        for directory in (group.parent, group):
            for name in ("cpuset.cpus", "cpuset.mems"):
                (directory / name).write_text((directory.parent / name).read_text())
    node.daemons_cgroup.mkdir(parents=True, exist_ok=True)


def _remove_group(group: Path) -> None:
    if not group.exists():
        return
    for inner in sorted((path for path in group.rglob("*") if path.is_dir()), reverse=True):
        inner.rmdir()
    group.rmdir()


def _kubelet_config(node: Node) -> dict[str, object]:
    return {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "address": node.address,
        "healthzBindAddress": node.address,
        "authentication": {
            "anonymous": {"enabled": False},
            "webhook": {"enabled": True},
            "x509": {"clientCAFile": str(certificates() / "ca.crt")},
        },
        "authorization": {"mode": "Webhook"},
        "containerRuntimeEndpoint": f"unix://{node.socket}",
        "cgroupDriver": "cgroupfs",
        "cgroupRoot": node.pods_cgroup,
        # Do not enforce the node's allocatable resource limits, because the kubelet does not own the host's
        # cgroups.
        "enforceNodeAllocatable": [],
        "failCgroupV1": False,
        "failSwapOn": False,
        "clusterDomain": OWN.domain,
        "clusterDNS": [DNS_SERVICE_ADDRESS],
        "podLogsDir": str(node.directory / "pod-logs"),
        "volumePluginDir": str(node.directory / "volume-plugins"),
        "staticPodPath": "",
        # Other programs on the host may fill most of the disk. Do not let that trigger image garbage collection or
        # pod evictions.
        "imageGCHighThresholdPercent": 100,
        "evictionHard": {"memory.available": "100Mi", "nodefs.available": "1%"},
        "serializeImagePulls": False,
        "registerWithTaints": [],
        "maxPods": 110,
    }


def _containerd_config(node: Node) -> str:
    """Return containerd's configuration.

    The configuration sets `restrict_oom_score_adj` for hosts without CAP_SYS_RESOURCE. On such hosts, every sandbox
    would otherwise fail with "can't get final child's PID from pipe: EOF".
    """
    return f"""version = 2
root = "{node.directory}/containerd"
state = "{node.directory}/containerd-state"
disabled_plugins = ["io.containerd.snapshotter.v1.btrfs", "io.containerd.snapshotter.v1.zfs",
  "io.containerd.snapshotter.v1.devmapper", "io.containerd.snapshotter.v1.aufs",
  "io.containerd.tracing.processor.v1.otlp"]
[grpc]
  address = "{node.socket}"
[plugins."io.containerd.internal.v1.opt"]
  path = "{node.directory}/containerd-opt"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "{PAUSE_IMAGE}"
  restrict_oom_score_adj = true
  disable_apparmor = true
  netns_mounts_under_state_dir = true
  stream_server_address = "{node.address}"
  stream_server_port = "0"
[plugins."io.containerd.grpc.v1.cri".cni]
  bin_dir = "/usr/lib/cni"
  conf_dir = "{node.directory}/cni"
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
  runtime_type = "io.containerd.runc.v2"
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc.options]
  SystemdCgroup = false
"""
