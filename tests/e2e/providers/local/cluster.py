"""Starts and stops the local Kubernetes cluster.

The `Provider` protocol in `framework/provider.py` documents the methods.
"""

import fcntl
import functools
import json
import os
import shutil
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from e2e.framework.api import Api, ApiError
from e2e.framework.cache import REPOSITORY, home, progress
from e2e.framework.shell import CommandFailed, MissingTool, require, run
from e2e.providers.local import addons, binaries, certificates, control_plane, network, node
from e2e.providers.local.layout import (
    CGROUPS,
    MAIN,
    NODES,
    OWN,
    SITES,
    STORAGE_CLASS,
    Node,
    kubeconfig,
    logs,
    state,
)
from e2e.providers.local.processes import Processes
from e2e.providers.local.provisioner import api as local_api
from e2e.providers.local.sites import Site
from harness.polling import wait_until

PROGRAMS = (
    "containerd",
    "ctr",
    "runc",
    "iptables",
    "ip",
    "conntrack",
    "ethtool",
    "socat",
    "openssl",
)
PACKAGES = (
    *("containerd", "runc", "containernetworking-plugins", "iptables", "iproute2"),
    *("conntrack", "ethtool", "socat", "openssl"),
)
API_TIMEOUT_S = 120
READY_TIMEOUT_S = 180
IMPORT_TIMEOUT_S = 300


class LocalCluster(binaries.ClientPrograms):
    """A Kubernetes cluster on this machine, with three nodes in three zones."""

    name = "local"
    storage_class = STORAGE_CLASS
    enforces_policies = True

    def __init__(self) -> None:
        self._processes = Processes(state() / "processes", logs())

    @property
    def kubeconfig(self) -> Path:
        return kubeconfig()

    @property
    def zones(self) -> list[str]:
        return [item.zone for item in NODES]

    def check(self) -> None:
        _check_machine()
        binaries.check()
        require(["docker", "dockerd", "debootstrap"], ["docker.io", "debootstrap"])

    def prepare(self) -> None:
        addons.images()

    def up(self) -> bool:
        _check_machine()
        with self._exclusive():
            if self._is_up():
                return False
            self._clean_up()
            shutil.rmtree(logs(), ignore_errors=True)
            self._start()
            return True

    def down(self) -> None:
        """Stop and remove everything except the logs, which are kept until the next `up`."""
        with self._exclusive():
            self._clean_up()

    def load_image(self, archive: Path) -> None:
        self._on_all_nodes(lambda item: _import(item, archive))

    def stop_zone(self, zone: str) -> None:
        node.power_off(_node_of(zone), self._processes)

    def start_zone(self, zone: str) -> None:
        item = _node_of(zone)
        node.start_containerd(item, self._processes)
        network.reconnect(item)
        node.start_kubelet(item, self._processes)
        with closing(local_api()) as api:
            wait_until(
                lambda: _is_ready(api, item),
                f"{item.name} to be ready",
                timeout_s=90,
                interval_s=0.25,
                retry_on=(AssertionError,),
            )

    @contextmanager
    def default_restart_backoff(self) -> Iterator[None]:
        try:
            for item in NODES:
                node.restart_kubelet(item, self._processes, caps_backoff=False)
            yield
        finally:
            for item in NODES:
                node.restart_kubelet(item, self._processes, caps_backoff=True)

    def address_of_zone(self, zone: str) -> str:
        """Return the pod CIDR of a zone."""
        return _node_of(zone).pod_network

    def collect_logs(self, target: Path) -> None:
        target.mkdir(parents=True, exist_ok=True)
        for path in logs().glob("*.log"):
            shutil.copy(path, target / path.name)

    def status(self) -> str:
        lines = [
            f"{name:24} {'running' if self._processes.is_running(name) else 'not running'}"
            for name in self._processes.names()
        ]
        if not lines:
            return "down"
        return "\n".join([*lines, f"KUBECONFIG={self.kubeconfig}"])

    def _is_up(self) -> bool:
        names = self._processes.names()
        if not names or not all(map(self._processes.is_running, names)):
            return False
        try:
            with closing(local_api()) as api:
                return all(_is_ready(api, item) for item in NODES)
        except ApiError, OSError:
            return False

    def _start(self) -> None:
        images = addons.images()  # build the images first, because that can take minutes
        progress("starting the nodes and a control plane")
        state().mkdir(parents=True, exist_ok=True)
        certificates.make()
        network.up()
        control_plane.start(self._processes, control_plane.SERVER)

        def start_node(item: Node) -> None:
            node.start_containerd(item, self._processes)
            for image in images:
                _import(item, image)
            node.start_kubelet(item, self._processes)

        with closing(local_api()) as api:
            self._start_on(api, start_node)

    def _start_on(self, api: Api, start_node: Callable[[Node], None]) -> None:
        self._wait("the API server to be ready", lambda: _api_is_ready(api), API_TIMEOUT_S)
        control_plane.start(self._processes, control_plane.CONTROLLERS)
        self._on_all_nodes(start_node)
        for daemon in ("provisioner", "policies"):
            self._processes.start(
                daemon,
                [sys.executable, "-m", f"e2e.providers.local.{daemon}"],
                environment={"PYTHONPATH": str(REPOSITORY / "tests")},
            )
        objects = {"apiVersion": "v1", "kind": "List", "items": addons.manifests()}
        run(
            *[
                *self.kubectl,
                f"--kubeconfig={self.kubeconfig}",
                "apply",
                "--server-side",
                "-f",
                "-",
            ],
            stdin=json.dumps(objects),
        )
        for item in NODES:
            is_ready = functools.partial(_is_ready, api, item)
            self._wait(f"{item.name} to be ready", is_ready, READY_TIMEOUT_S)
        self._wait("cluster DNS to be ready", lambda: _dns_is_ready(api), READY_TIMEOUT_S)
        _link_tools()
        progress(f"up; export KUBECONFIG={self.kubeconfig} PATH={home() / 'bin'}:$PATH")

    def _wait(self, what: str, check: Callable[[], bool], timeout_s: float) -> None:
        """Wait for a condition, but fail immediately if a daemon exits."""

        def check_alive() -> bool:
            for name in self._processes.names():
                if not self._processes.is_running(name):
                    raise CommandFailed(f"{name} exited; see {logs() / name}.log")
            return check()

        wait_until(
            check_alive, what, timeout_s=timeout_s, interval_s=0.25, retry_on=(AssertionError,)
        )

    def _clean_up(self) -> None:
        """Remove everything left by a complete or interrupted run. Idempotent."""
        for name in reversed(self._processes.names()):
            # Kill the process instead of stopping it gracefully, because all state is discarded.
            self._processes.stop(name, force=True)
        network.down()
        for item in NODES:
            node.kill_node_processes(item)
            node.remove(item)
        if OWN == MAIN:
            for layout in SITES:
                Site(layout).down()
            _remove_empty_cgroups()
        kept = logs()
        for path in state().iterdir() if state().exists() else ():
            if path != kept and not path.name.endswith(".lock"):
                shutil.rmtree(path) if path.is_dir() else path.unlink()

    def _on_all_nodes(self, do: Callable[[Node], None]) -> None:
        failures: list[BaseException] = []

        def one(item: Node) -> None:
            try:
                do(item)
            except BaseException as error:
                failures.append(error)

        threads = [threading.Thread(target=one, args=(item,)) for item in NODES]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        if failures:
            raise failures[0]

    @contextmanager
    def _exclusive(self) -> Iterator[None]:
        """Serialize starting and stopping the cluster across processes."""
        state().mkdir(parents=True, exist_ok=True)
        with (state() / "up-or-down.lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            yield


def _check_machine() -> None:
    """Raise MissingTool if this machine cannot run the local cluster."""
    if os.geteuid() != 0:
        raise MissingTool(
            "the local provider requires root. Install Docker and kind, or set "
            "RAFTKEEPER_E2E_PROVIDER=kubeconfig to use an existing cluster"
        )
    if not (CGROUPS / "pids" / "cgroup.procs").exists():
        raise MissingTool(
            "the local provider requires cgroup v1, but this machine uses v2. Install Docker "
            "and kind, or set RAFTKEEPER_E2E_PROVIDER=kubeconfig to use an existing cluster"
        )
    require(PROGRAMS, PACKAGES)
    if not Path("/usr/lib/cni/ptp").exists():
        raise MissingTool(
            "CNI plugins not found. Install them with: apt-get install containernetworking-plugins"
        )


def _link_tools() -> None:
    """Create symlinks to the cluster's kubectl and helm for interactive use."""
    directory = home() / "bin"
    directory.mkdir(exist_ok=True)
    for name in ("kubectl", "helm"):
        link = directory / f"{name}.unfinished"
        link.unlink(missing_ok=True)
        link.symlink_to(binaries.binary(name))
        link.rename(directory / name)


def _import(item: Node, archive: Path) -> None:
    node.ctr(item, "images", "import", archive, timeout_s=IMPORT_TIMEOUT_S)


def _node_of(zone: str) -> Node:
    for item in NODES:
        if item.zone == zone:
            return item
    raise ValueError(f"unknown zone {zone}")


def _api_is_ready(api: Api) -> bool:
    try:
        return api.text("/readyz") == "ok"
    except ApiError, OSError:
        return False


def _is_ready(api: Api, item: Node) -> bool:
    found = api.find("nodes", None, item.name)
    if found is None:
        return False
    conditions = found.get("status", {}).get("conditions", [])
    return any(one["type"] == "Ready" and one["status"] == "True" for one in conditions)


def _dns_is_ready(api: Api) -> bool:
    status = api.get("daemonsets", "kube-system", "coredns").get("status", {})
    return bool(status.get("numberReady", 0) == len(NODES))


def _remove_empty_cgroups() -> None:
    for hierarchy in (*node.hierarchies(), "unified"):
        group = CGROUPS / hierarchy / "raftkeeper-e2e"
        if group.exists():
            group.rmdir()
