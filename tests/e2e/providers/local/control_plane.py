"""The command lines and start order of the local cluster's control plane and kube-proxy."""

import json

from e2e.providers.local.binaries import binary
from e2e.providers.local.layout import (
    API_PORT,
    CONTROL_PLANE_ADDRESS,
    ETCD_PEER_PORT,
    ETCD_PORT,
    NODES,
    POD_NETWORK,
    SERVICE_NETWORK,
    certificates,
    kubeconfig,
    state,
)
from e2e.providers.local.processes import Processes

ETCD_URL = f"http://{CONTROL_PLANE_ADDRESS}:{ETCD_PORT}"

# Start etcd and the API server before the controllers, because a controller exits if the API server has not yet
# created the default RBAC roles.
SERVER = ("etcd", "apiserver")
CONTROLLERS = ("controller-manager", "scheduler", "proxy")


def start(processes: Processes, names: tuple[str, ...]) -> None:
    """Start the named components in order."""
    commands = _commands()
    for name in names:
        processes.start(name, commands[name])


def _commands() -> dict[str, list[str]]:
    pki = certificates()
    return {
        "etcd": [
            str(binary("etcd")),
            f"--data-dir={state() / 'etcd'}",
            f"--listen-client-urls={ETCD_URL}",
            f"--advertise-client-urls={ETCD_URL}",
            f"--listen-peer-urls=http://{CONTROL_PLANE_ADDRESS}:{ETCD_PEER_PORT}",
            f"--initial-advertise-peer-urls=http://{CONTROL_PLANE_ADDRESS}:{ETCD_PEER_PORT}",
            f"--initial-cluster=default=http://{CONTROL_PLANE_ADDRESS}:{ETCD_PEER_PORT}",
            # Skip fsync, because a test cluster does not need to survive a machine crash.
            "--unsafe-no-fsync",
            "--log-level=warn",
        ],
        "apiserver": [
            str(binary("kube-apiserver")),
            f"--etcd-servers={ETCD_URL}",
            f"--bind-address={CONTROL_PLANE_ADDRESS}",
            f"--advertise-address={CONTROL_PLANE_ADDRESS}",
            f"--secure-port={API_PORT}",
            f"--service-cluster-ip-range={SERVICE_NETWORK}",
            "--authorization-mode=Node,RBAC",
            "--enable-admission-plugins=NodeRestriction",
            # The tests use mutating admission policies to simulate platforms that inject a service mesh or assign
            # user IDs.
            "--feature-gates=MutatingAdmissionPolicy=true",
            # The WatchList feature needs a newer etcd than this cluster runs. Disable it, or the operator's watches
            # would fail.
            "--feature-gates=WatchList=false",
            "--runtime-config=admissionregistration.k8s.io/v1beta1=true",
            "--anonymous-auth=false",
            f"--client-ca-file={pki / 'ca.crt'}",
            f"--tls-cert-file={pki / 'apiserver.crt'}",
            f"--tls-private-key-file={pki / 'apiserver.key'}",
            f"--kubelet-client-certificate={pki / 'kubelet-client.crt'}",
            f"--kubelet-client-key={pki / 'kubelet-client.key'}",
            "--kubelet-preferred-address-types=InternalIP",
            "--service-account-issuer=https://kubernetes.default.svc.cluster.local",
            f"--service-account-key-file={pki / 'service-account.key'}",
            f"--service-account-signing-key-file={pki / 'service-account.key'}",
        ],
        "controller-manager": [
            str(binary("kube-controller-manager")),
            *_client("controller-manager"),
            f"--bind-address={CONTROL_PLANE_ADDRESS}",
            f"--service-account-private-key-file={pki / 'service-account.key'}",
            f"--root-ca-file={pki / 'ca.crt'}",
            f"--cluster-signing-cert-file={pki / 'ca.crt'}",
            f"--cluster-signing-key-file={pki / 'ca.key'}",
            "--use-service-account-credentials",
            "--leader-elect=false",
            # Do not allocate CIDRs, because each node's CNI configuration has a fixed pod network.
            "--allocate-node-cidrs=false",
        ],
        "scheduler": [
            str(binary("kube-scheduler")),
            *_client("scheduler"),
            f"--bind-address={CONTROL_PLANE_ADDRESS}",
            "--leader-elect=false",
        ],
        "proxy": [str(binary("kube-proxy")), f"--config={_write_proxy_config()}"],
    }


def _client(user: str) -> list[str]:
    path = kubeconfig(user)
    return [
        f"--kubeconfig={path}",
        f"--authentication-kubeconfig={path}",
        f"--authorization-kubeconfig={path}",
    ]


def _write_proxy_config() -> str:
    """Write the kube-proxy configuration. One instance serves all nodes, because they share the host network."""
    content = {
        "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
        "kind": "KubeProxyConfiguration",
        "clientConnection": {"kubeconfig": str(kubeconfig("proxy"))},
        "mode": "iptables",
        "clusterCIDR": POD_NETWORK,
        "hostnameOverride": NODES[0].name,
        "healthzBindAddress": f"{CONTROL_PLANE_ADDRESS}:10256",
        "metricsBindAddress": f"{CONTROL_PLANE_ADDRESS}:10249",
        # Leave the host's conntrack limits unchanged.
        "conntrack": {"maxPerCore": 0, "min": 0},
    }
    path = state() / "proxy.json"
    path.write_text(json.dumps(content, indent=1))
    return str(path)
