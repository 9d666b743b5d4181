"""Add-ons of the local cluster: CoreDNS and the storage class."""

import os
from pathlib import Path

from e2e.framework import archive
from e2e.framework.api import Object
from e2e.framework.cache import built_once
from e2e.providers.local import binaries
from e2e.providers.local.layout import DNS_SERVICE_ADDRESS, OWN, PROVISIONER, SITES, STORAGE_CLASS
from e2e.providers.local.node import PAUSE_IMAGE

COREDNS_IMAGE = "localhost/coredns:e2e"

# Resolve only cluster names, because the tests need no others. Cache answers for 30 s, as Kubernetes' usual Corefile
# does: a restarted pod's name then resolves to its old address for a while, and a new name to nothing.
COREFILE = """cluster.local:53 in-addr.arpa:53 {
    errors
    health
    ready
    kubernetes cluster.local in-addr.arpa {
        ttl 30
    }
    cache 30
    loadbalance
}
.:53 {
    template ANY ANY . {
        rcode NXDOMAIN
    }
}
"""
# A cached "no such name" delays each new member by up to 30 s, which most tests are not about. This keeps it for
# 1 s, the shortest that CoreDNS allows, and still keeps addresses for 30 s. 9984 is the default capacity.
SHORT_NEGATIVE_CACHE = """cache 30 {
        denial 9984 1
    }"""


def images() -> list[Path]:
    """Return the archives of the images that every node needs."""
    pause, coredns = binaries.pause(), binaries.binary("coredns")

    def write_pause(target: Path) -> None:
        archive.write(target, PAUSE_IMAGE, {"/pause": pause}, ["/pause"], user="65535")

    def write_coredns(target: Path) -> None:
        archive.write(target, COREDNS_IMAGE, {"/coredns": coredns}, ["/coredns"])

    return [
        built_once("images", "pause.tar", pause.name.encode(), write_pause),
        built_once("images", "coredns.tar", bytes(coredns), write_coredns),
    ]


def manifests() -> list[Object]:
    """Return the add-on objects for `kubectl apply`."""
    return [_storage_class(), *_dns_account(), _dns_config(), _dns_service(), _dns_pods()]


def _storage_class() -> Object:
    default = {"storageclass.kubernetes.io/is-default-class": "true"}
    return {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": STORAGE_CLASS, "annotations": default},
        "provisioner": PROVISIONER,
        "volumeBindingMode": "WaitForFirstConsumer",
        "reclaimPolicy": "Delete",
        "allowVolumeExpansion": True,
    }


def _dns_account() -> list[Object]:
    rules = [
        {
            "apiGroups": [""],
            "resources": ["endpoints", "services", "pods", "namespaces"],
            "verbs": ["list", "watch"],
        },
        {
            "apiGroups": ["discovery.k8s.io"],
            "resources": ["endpointslices"],
            "verbs": ["list", "watch"],
        },
    ]
    account = {"name": "coredns", "namespace": "kube-system"}
    rbac = "rbac.authorization.k8s.io"
    role = {"kind": "ClusterRole", "name": "system:coredns"}
    return [
        {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": account},
        {
            "apiVersion": f"{rbac}/v1",
            "kind": "ClusterRole",
            "metadata": {"name": "system:coredns"},
            "rules": rules,
        },
        {
            "apiVersion": f"{rbac}/v1",
            "kind": "ClusterRoleBinding",
            "metadata": {"name": "system:coredns"},
            "roleRef": {"apiGroup": rbac, **role},
            "subjects": [{"kind": "ServiceAccount", **account}],
        },
    ]


def _dns_config() -> Object:
    corefile = COREFILE.replace("cluster.local", OWN.domain)
    if os.environ.get("RAFTKEEPER_E2E_NEGATIVE_CACHE") == "0":
        corefile = corefile.replace("cache 30", SHORT_NEGATIVE_CACHE)
    for site in SITES if OWN in SITES else ():
        if site != OWN:
            corefile += f"{site.domain}:53 {{\n    forward . {site.dns_address}\n}}\n"
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": "coredns", "namespace": "kube-system"},
        "data": {"Corefile": corefile},
    }


def _dns_service() -> Object:
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": "kube-dns", "namespace": "kube-system"},
        "spec": {
            "clusterIP": DNS_SERVICE_ADDRESS,
            "selector": {"k8s-app": "kube-dns"},
            "ports": [
                {"name": "dns", "port": 53, "protocol": "UDP"},
                {"name": "dns-tcp", "port": 53, "protocol": "TCP"},
            ],
        },
    }


def _dns_pods() -> Object:
    """Return the CoreDNS DaemonSet. With one pod per node, DNS keeps working while a zone is down."""
    labels = {"k8s-app": "kube-dns"}
    container = {
        "name": "coredns",
        "image": COREDNS_IMAGE,
        "imagePullPolicy": "Never",
        "args": ["-conf", "/etc/coredns/Corefile"],
        "resources": {"requests": {"cpu": "10m", "memory": "32Mi"}},
        "readinessProbe": {"httpGet": {"path": "/ready", "port": 8181}, "periodSeconds": 2},
        "securityContext": {
            "allowPrivilegeEscalation": False,
            "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"], "add": ["NET_BIND_SERVICE"]},
        },
        "volumeMounts": [{"name": "config", "mountPath": "/etc/coredns"}],
    }
    return {
        "apiVersion": "apps/v1",
        "kind": "DaemonSet",
        "metadata": {"name": "coredns", "namespace": "kube-system"},
        "spec": {
            "selector": {"matchLabels": labels},
            "template": {
                "metadata": {"labels": labels},
                "spec": {
                    "serviceAccountName": "coredns",
                    "priorityClassName": "system-cluster-critical",
                    "dnsPolicy": "Default",
                    "containers": [container],
                    "volumes": [{"name": "config", "configMap": {"name": "coredns"}}],
                },
            },
        },
    }
