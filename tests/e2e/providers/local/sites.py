"""Additional Kubernetes clusters on this machine, for an ensemble that spans several.

Each site is a local cluster with one node, in its own network namespace. It has its own etcd, control plane, CA,
kube-proxy, DNS and cluster domain. The host routes between the sites, with the forwarding rules of the main cluster.
The `Provider` protocol in `framework/provider.py` documents the methods.
"""

import shutil
import sys
from contextlib import AbstractContextManager
from pathlib import Path

from e2e.framework.provider import CHOICE, Unsupported
from e2e.framework.shell import run, succeeds
from e2e.providers.local import binaries
from e2e.providers.local.layout import SITE_VARIABLE, STORAGE_CLASS, Layout, kubeconfig, logs

COMMAND_TIMEOUT_S = 600
UPLINK = "uplink"


class Site(binaries.ClientPrograms):
    """A provider that runs `python -m e2e` in the network namespace of one site."""

    name = "site"
    storage_class = STORAGE_CLASS
    enforces_policies = True

    def __init__(self, layout: Layout) -> None:
        self.layout = layout
        self.kubeconfig = layout.state / kubeconfig().name
        self.zones = [node.zone for node in layout.nodes]
        # The name of the namespace, and of the host's end of the link to it.
        self._network = f"rk-e2e-site{layout.number}"
        self._namespace = Path("/run/netns") / self._network
        # `ip netns exec` would also hide the cgroups, and the mounts of earlier commands.
        self._inside = ("nsenter", f"--net={self._namespace}")

    def check(self) -> None:
        """Do nothing: a site needs only what the main cluster needs."""

    def prepare(self) -> None:
        """Do nothing: a site uses the main cluster's images."""

    def up(self) -> bool:
        """Start a new cluster, replacing any that an interrupted run left."""
        self.down()
        self._connect()
        self._manage("up")
        return True

    def down(self) -> None:
        if self._namespace.exists():
            self._manage("down")
            succeeds("ip", "link", "delete", self._network)
            run("ip", "netns", "delete", self._network)

    def load_image(self, archive: Path) -> None:
        self._manage("load", archive)

    def stop_zone(self, zone: str) -> None:
        """Kill the site's node, and silently drop all traffic to its API server, DNS and pods."""
        self._filter_uplink("--insert")
        self._manage("stop-zone", zone)

    def start_zone(self, zone: str) -> None:
        self._manage("start-zone", zone)
        self._filter_uplink("--delete")

    def default_restart_backoff(self) -> AbstractContextManager[None]:
        raise Unsupported("the kubelet of a site keeps its short backoff")

    def collect_logs(self, target: Path) -> None:
        shutil.copytree(self.layout.state / logs().name, target, dirs_exist_ok=True)

    def status(self) -> str:
        return self._manage("status") if self._namespace.exists() else "down"

    def _connect(self) -> None:
        layout, link = self.layout, self._network
        host, site = f"10.246.{layout.number}.1", f"10.246.{layout.number}.2"
        run("ip", "netns", "add", link)
        run("ip", "link", "add", link, "up", "type", "veth", "peer", UPLINK, "netns", link)
        run("ip", "address", "add", f"{host}/30", "dev", link)
        run(*self._inside, "ip", "address", "add", f"{site}/30", "dev", UPLINK)
        for device in ("lo", UPLINK):
            run(*self._inside, "ip", "link", "set", device, "up")
        run(*self._inside, "ip", "route", "add", "default", "via", host)
        pod_networks = (node.pod_network for node in layout.nodes)
        for network in (layout.control_plane_address, layout.service_network, *pod_networks):
            run("ip", "route", "add", network, "via", site)

    def _filter_uplink(self, action: str) -> None:
        for chain, direction in (("PREROUTING", "-i"), ("POSTROUTING", "-o")):
            rule = (chain, direction, UPLINK, "-j", "DROP")
            run(*self._inside, "iptables", "-w", "-t", "mangle", action, *rule)

    def _manage(self, *args: object) -> str:
        return run(
            *[*self._inside, sys.executable, "-P", "-m", "e2e", *args],
            environment={CHOICE: "local", SITE_VARIABLE: str(self.layout.number)},
            timeout_s=COMMAND_TIMEOUT_S,
        )
