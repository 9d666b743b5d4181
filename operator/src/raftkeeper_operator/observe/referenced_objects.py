"""Reads the objects that the spec names and that somebody else creates: Secrets, and the backup to restore.

Without the check of the Secrets nobody would tell the user: pods wait silently for a missing Secret, and
members with an expired or wrong certificate cannot connect to each other.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from raftkeeper_operator.api.backup import BackupSource, BackupSpec
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.clients.resources import BACKUPS, CONFIG_MAPS, SECRETS
from raftkeeper_operator.manifests.bootstrap_config import CLUSTER_ID
from raftkeeper_operator.manifests.cluster_context import ClusterContext
from raftkeeper_operator.observe.fields import part
from raftkeeper_operator.observe.objects import Objects
from raftkeeper_operator.observe.secret_data import decode
from raftkeeper_operator.tls.authority import BadCertificate, read_certificate_info

CERTIFICATE = ("tls.crt", "tls.key")
AUTHORITY = "ca.crt"
WITHOUT_CERT_MANAGER = (
    ", and it will not be created: this Kubernetes has no cert-manager (kind Certificate of "
    "cert-manager.io/v1)"
)


@dataclass(frozen=True, slots=True)
class ReferencedSecrets:
    """Problems with these Secrets, one sentence each."""

    missing: tuple[str, ...] = ()
    """The Secret does not exist, lacks a key or a name, or cannot be read."""
    expired: tuple[str, ...] = ()


async def inspect_referenced_secrets(
    kube: Kube, cluster: ClusterContext, now_ms: int, *, issuers: bool = True
) -> ReferencedSecrets:
    """Costs one request for each Secret. `issuers`: this Kubernetes has cert-manager."""
    missing: list[str] = []
    expired: list[str] = []
    for field, name, keys in _named(cluster):
        secret = await kube.get(SECRETS, cluster.namespace, name)
        if secret is None:
            why = WITHOUT_CERT_MANAGER if field.endswith("issuerRef") and not issuers else ""
            missing.append(f"Secret {name} ({field}) is not there{why}")
            continue
        lacking = [key for key in keys if not (part(secret, "data") or {}).get(key)]
        if lacking:
            missing.append(f"Secret {name} ({field}) lacks {', '.join(lacking)}")
        elif CERTIFICATE[0] in keys:
            hosts = _hosts(cluster) if field.startswith("spec.tls.peer.") else ()
            trouble, over = _trouble_of(secret, hosts, now_ms)
            sentence = f"Secret {name} ({field}): {trouble}"
            (expired if over else missing).extend([sentence] if trouble else [])
    return ReferencedSecrets(tuple(missing), tuple(expired))


def _trouble_of(secret: Mapping[str, Any], hosts: tuple[str, ...], now_ms: int) -> tuple[str, bool]:
    """What is wrong with its certificate, and whether it has expired."""
    try:
        info = read_certificate_info(decode(secret).get(CERTIFICATE[0], ""))
    except BadCertificate:
        return f"{CERTIFICATE[0]} is not a certificate", False
    if now_ms >= info.not_after_ms:
        return "its certificate has expired", True
    lacking = [host for host in hosts if not _covers(info.names, host)]
    return (f"its certificate is not valid for {', '.join(lacking)}" if lacking else ""), False


def _hosts(cluster: ClusterContext) -> tuple[str, ...]:
    """Names by which backups, people and the operator connect to members."""
    names = cluster.names
    return names.pod_host(f"{names.cluster}-0"), names.tls_server_name


def _covers(names: frozenset[str], host: str) -> bool:
    """A wildcard stands for one label of the name."""
    return host in names or f"*.{host.partition('.')[2]}" in names


def _named(cluster: ClusterContext) -> Iterator[tuple[str, str, tuple[str, ...]]]:
    tls, digest = cluster.spec.tls, cluster.spec.auth.super_digest
    if tls.peer.secret_name or tls.peer.issuer_ref:
        field = "spec.tls.peer." + ("secretName" if tls.peer.secret_name else "issuerRef")
        yield field, cluster.peer_tls_secret, (*CERTIFICATE, AUTHORITY)
    if cluster.serves_tls and (tls.client.secret_name or tls.client.issuer_ref):
        keys = CERTIFICATE if tls.client.client_auth == "None" else (*CERTIFICATE, AUTHORITY)
        field = "spec.tls.client." + ("secretName" if tls.client.secret_name else "issuerRef")
        yield field, cluster.client_tls_secret, keys
    if digest is not None:
        yield "spec.auth.superDigest", digest.name, (digest.key,)


async def find_restore(
    kube: Kube, cluster: ClusterContext, objects: Objects
) -> tuple[BackupSource | None, str]:
    """The backup that a new cluster starts from, or why it cannot be used. None after the bootstrap."""
    restore = cluster.spec.bootstrap.restore
    bootstrap = objects.get(CONFIG_MAPS, cluster.names.bootstrap_config)
    if restore is None or part(bootstrap or {}, "data", CLUSTER_ID):
        return None, ""
    if restore.source is not None:
        return restore.source, ""
    name = restore.backup_name or ""
    body = await kube.get(BACKUPS, cluster.namespace, name)
    where = f"spec.bootstrap.restore.backupName: RaftKeeperBackup {name}"
    if body is None:
        return None, f"{where} is not there, in namespace {cluster.namespace}"
    if part(body, "status", "phase") != "Succeeded":
        return None, f"{where} has not succeeded (yet)"
    destination = BackupSpec.model_validate(body["spec"]).destination
    file = str(part(body, "status", "file") or "")
    source = BackupSource(volume=destination.volume, s3=destination.s3, file=file)
    return source, ""
