"""Secrets, the CA bundle, and the certificates that cert-manager makes for a spec that names an issuer.

The data of our own Secrets are made elsewhere (`tls/`, `act/`). cert-manager creates and renews its Secrets
itself. Not every Kubernetes has its kind of object; only the fields that are written here are known.
"""

import base64
from collections.abc import Mapping
from typing import Final

from raftkeeper_operator.api.security import IssuerReference
from raftkeeper_operator.manifests.cluster_context import ClusterContext, Object

API_VERSION: Final = "cert-manager.io/v1"


def build_admin_secret(cluster: ClusterContext, data: Mapping[str, str]) -> Object:
    """The token that the operator and backups show to the members, and the secret that members prove to each
    other.
    """
    return _secret(cluster, cluster.names.admin_secret, data, "Opaque")


def build_authority_secret(cluster: ClusterContext, data: Mapping[str, str]) -> Object:
    """The CA with its key. No pod mounts it."""
    return _secret(cluster, cluster.names.ca_secret, data, "Opaque")


def build_certificate_secret(cluster: ClusterContext, data: Mapping[str, str]) -> Object:
    """tls.crt, tls.key and ca.crt of all members."""
    return _secret(cluster, cluster.names.tls_secret, data, "kubernetes.io/tls")


def build_authority_bundle(cluster: ClusterContext, certificates: str) -> Object:
    """The CA certificates that clients need to check the members. They are not secret."""
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": cluster.metadata(cluster.names.ca_bundle, component="tls"),
        "data": {"ca.crt": certificates},
    }


def _secret(cluster: ClusterContext, name: str, data: Mapping[str, str], kind: str) -> Object:
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": cluster.metadata(name),
        "type": kind,
        "data": {
            key: base64.b64encode(value.encode()).decode("ascii") for key, value in data.items()
        },
    }


def has_peer_certificate(cluster: ClusterContext) -> bool:
    """Whether the spec names an issuer for the members' certificates."""
    return cluster.spec.tls.peer.issuer_ref is not None


def has_client_certificate(cluster: ClusterContext) -> bool:
    """Whether the spec names an issuer for the certificate that clients see."""
    return cluster.serves_tls and cluster.spec.tls.client.issuer_ref is not None


def build_peer_certificate(cluster: ClusterContext) -> Object:
    """For connections between members and for the admin API. Each member is client and server."""
    names = cluster.names
    return _certificate(
        cluster,
        names.peer_certificate,
        (*names.member_patterns()[:2], names.tls_server_name),
        ["digital signature", "server auth", "client auth"],
        cluster.spec.tls.peer.issuer_ref,
    )


def build_client_certificate(cluster: ClusterContext) -> Object:
    """For the names that clients connect to: the Service, and each member's own name."""
    return _certificate(
        cluster,
        cluster.names.client_certificate,
        cluster.names.certificate_names(),
        ["digital signature", "server auth"],
        cluster.spec.tls.client.issuer_ref,
    )


def _certificate(
    cluster: ClusterContext,
    name: str,
    hosts: tuple[str, ...],
    usages: list[str],
    issuer: IssuerReference | None,
) -> Object:
    spec: Object = {
        "secretName": name,
        "dnsNames": list(hosts),
        "usages": usages,
        # Members read new files by themselves, so a new key needs no restart.
        "privateKey": {"algorithm": "ECDSA", "size": 256, "rotationPolicy": "Always"},
    }
    if issuer is not None:
        spec["issuerRef"] = {"name": issuer.name, "kind": issuer.kind, "group": issuer.group}
    return {
        "apiVersion": API_VERSION,
        "kind": "Certificate",
        "metadata": cluster.metadata(name),
        "spec": spec,
    }
