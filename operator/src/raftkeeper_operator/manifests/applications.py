"""The builder of the Secret that an application mounts."""

from dataclasses import dataclass, field

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.applications import Application
from raftkeeper_operator.api.names import CLIENT_TLS_PORT
from raftkeeper_operator.manifests.client_config import (
    AUTHORITY,
    CERTIFICATE,
    KEY,
    KEY_STORE,
    ClientConfig,
    clickhouse_config,
    hbase_config,
    java_options,
)
from raftkeeper_operator.manifests.cluster_context import ClusterContext, Object
from raftkeeper_operator.manifests.credentials import build_unowned_secret
from raftkeeper_operator.manifests.discovery import client_hosts, connection_string


@dataclass(frozen=True, slots=True)
class Credential:
    """An issued certificate and its key, in PEM, and the identity that it has."""

    identity: str
    certificate: str
    key: str = field(repr=False)


def build_application_secret(
    cluster: ClusterContext,
    application: Application,
    issued: Credential | None,
    members_authority: str,
) -> Object:
    """Build the Secret that an application mounts.

    `issued` is None for an application with a login of its own. `members_authority` verifies the client port, and is
    '' for a public CA.
    """
    has_certificate = application.identity is None or application.identity.startswith("x509:")
    port = CLIENT_TLS_PORT if has_certificate else cluster.published_port
    config = ClientConfig(
        client_hosts(cluster),
        port,
        has_authority=port == CLIENT_TLS_PORT and bool(members_authority),
        has_certificate=issued is not None,
        application=application,
    )
    files = {
        "connectString": connection_string(cluster, port),
        "identity": issued.identity if issued else application.identity or "",
        "clickhouse.xml": clickhouse_config(config),
        "hbase-site.xml": hbase_config(config),
        "javaOptions": java_options(config),
    }
    if config.has_authority:
        files[AUTHORITY] = members_authority
    if issued is not None:
        certificate, key = issued.certificate, issued.key
        files |= {CERTIFICATE: certificate, KEY: key, KEY_STORE: key + certificate}
    # Kubernetes would delete a copy in another namespace, where the owner does not exist.
    secret = build_unowned_secret(
        cluster, cluster.names.application_secret(application.name), files
    )
    secret["metadata"]["labels"][labels.CLIENT] = application.name
    if application.secret_annotations:
        secret["metadata"]["annotations"] = dict(application.secret_annotations)
    return secret
