"""Builders for Secrets, the CA bundle and cert-manager Certificates.

The contents of the operator's own Secrets are generated in `tls/` and `act/`. cert-manager creates
and renews the Secrets for its Certificates.
"""

import base64
from collections.abc import Mapping
from typing import Final

from raftkeeper_operator.api.names import ip_address_of
from raftkeeper_operator.manifests.cluster_context import ClusterContext, Object

API_VERSION: Final = "cert-manager.io/v1"


def build_admin_secret(cluster: ClusterContext, data: Mapping[str, str]) -> Object:
    """Build the Secret with the admin API token and the shared secret for peer authentication."""
    return build_secret(cluster, cluster.names.admin_secret, data)


def build_authority_secret(cluster: ClusterContext, data: Mapping[str, str]) -> Object:
    """Build the Secret with the CA certificate and key. No pod mounts it.

    It is retained with the volumes, so that clients keep trusting a recreated cluster.
    """
    return build_unowned_secret(cluster, cluster.names.ca_secret, data)


def build_certificate_secret(cluster: ClusterContext, data: Mapping[str, str]) -> Object:
    """Build the Secret with the tls.crt, tls.key and ca.crt that all members share."""
    return build_secret(cluster, cluster.names.tls_secret, data, "kubernetes.io/tls")


def build_authority_bundle(cluster: ClusterContext, certificates: str) -> Object:
    """Build the ConfigMap that publishes the CA certificates to clients."""
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": cluster.metadata(cluster.names.ca_bundle, component="tls"),
        "data": {"ca.crt": certificates},
    }


def build_revisions(cluster: ClusterContext, data: Mapping[str, str]) -> Object:
    """Build the Secret that records pod templates and rollout outcomes. See `observe.stored_state`."""
    return build_secret(cluster, cluster.names.revisions_secret, data)


def build_secret(
    cluster: ClusterContext, name: str, data: Mapping[str, str], kind: str = "Opaque"
) -> Object:
    """Build a Secret that is deleted with the cluster."""
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": cluster.metadata(name),
        "type": kind,
        "data": {
            key: base64.b64encode(value.encode()).decode("ascii") for key, value in data.items()
        },
    }


def build_unowned_secret(cluster: ClusterContext, name: str, data: Mapping[str, str]) -> Object:
    """Build a Secret that Kubernetes does not delete with the cluster."""
    secret = build_secret(cluster, name, data)
    del secret["metadata"]["ownerReferences"]
    return secret


def has_client_certificate(cluster: ClusterContext) -> bool:
    """Return whether cert-manager issues the certificate for the client port."""
    return cluster.serves_tls and cluster.spec.tls.client.issuer_ref is not None


def build_client_certificate(cluster: ClusterContext) -> Object:
    """Build the Certificate for the client port, covering the Service and each member's hostname."""
    # If clients need a certificate, the CLI in a member's pod presents this one.
    is_needed = cluster.spec.tls.client.client_auth == "Need"
    usages = ["digital signature", "server auth", *(["client auth"] if is_needed else [])]
    name = cluster.names.client_certificate
    hosts = cluster.certificate_names()
    issuer = cluster.spec.tls.client.issuer_ref
    spec: Object = {
        "secretName": name,
        "dnsNames": [host for host in hosts if not ip_address_of(host)],
        "usages": usages,
        # Members reload certificates automatically, so rotating the key needs no restart.
        "privateKey": {"algorithm": "ECDSA", "size": 256, "rotationPolicy": "Always"},
    }
    if addresses := list(filter(ip_address_of, hosts)):
        spec["ipAddresses"] = addresses
    if issuer is not None:
        spec["issuerRef"] = {"name": issuer.name, "kind": issuer.kind, "group": issuer.group}
    return {
        "apiVersion": API_VERSION,
        "kind": "Certificate",
        "metadata": cluster.metadata(name),
        "spec": spec,
    }
