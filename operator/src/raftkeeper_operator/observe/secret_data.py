"""Reading of a cluster's Secrets: their decoded data, certificate renewal times and admin API credentials."""

import base64
import binascii
import ssl
from collections.abc import Mapping
from typing import Any

import structlog

from raftkeeper_operator.clients.keeper import KeeperAccess, trust
from raftkeeper_operator.clients.resources import SECRETS
from raftkeeper_operator.manifests.cluster_context import ClusterContext
from raftkeeper_operator.manifests.node_config import MEMBERS_SECRET_FILE, TOKEN_FILE
from raftkeeper_operator.observe.fields import get_field
from raftkeeper_operator.observe.objects import Objects
from raftkeeper_operator.observe.observed_state import Certificate
from raftkeeper_operator.tls.rotation import BUNDLE, NOW, Due, authority_due, leaf_due

log = structlog.get_logger(__name__)


def decode(secret: Mapping[str, Any] | None) -> dict[str, str]:
    """Decode a Secret's data, skipping values that are not valid UTF-8."""
    found = {}
    for key, value in (get_field(secret or {}, "data") or {}).items():
        try:
            found[key] = base64.b64decode(value or "", validate=True).decode()
        except (binascii.Error, UnicodeDecodeError):
            continue
    return found


def token_of(secret: Mapping[str, Any] | None) -> str:
    """Return the first admin token in the Secret, or '' if it has none."""
    lines = decode(secret).get(TOKEN_FILE, "").splitlines()
    return next((line.strip() for line in lines if line.strip()), "")


def missing_secrets(admin_secret: Mapping[str, Any] | None) -> tuple[str, ...]:
    """Return the required keys that are missing from the admin Secret."""
    data = decode(admin_secret)
    return tuple(key for key in (TOKEN_FILE, MEMBERS_SECRET_FILE) if not data.get(key, "").strip())


def read_certificates(cluster: ClusterContext, objects: Objects) -> tuple[Certificate, ...]:
    """Return the operator-issued certificates. The CA comes first, because it signs the members' certificate."""
    if not cluster.issues_certificates:
        return ()
    names = cluster.names
    authority = decode(objects.get(SECRETS, names.ca_secret))
    ca_due = authority_due(authority)
    found = [_certificate(names.ca_secret, ca_due)]
    if ca_due != NOW:
        leaf = decode(objects.get(SECRETS, names.tls_secret))
        due = leaf_due(leaf, authority, cluster.certificate_names())
        found.append(_certificate(names.tls_secret, due))
    return tuple(found)


def read_access(
    cluster: ClusterContext,
    admin_secret: Mapping[str, Any] | None,
    peer_secret: Mapping[str, Any] | None,
) -> tuple[KeeperAccess | None, str]:
    """Return `(credentials, '')` for the admin API, or `(None, reason)` if they are unavailable."""
    token = token_of(admin_secret)
    authority = decode(peer_secret).get(BUNDLE, "")
    if not token or not authority:
        secret_name = cluster.peer_tls_secret if token else cluster.names.admin_secret
        return (
            None,
            f"Secret {secret_name} does not exist, or is missing the token or CA for the members' admin API",
        )
    try:
        context = trust(authority)
    except ssl.SSLError as error:
        log.warning(
            "observe.invalid_ca",
            namespace=cluster.namespace,
            cluster=cluster.name,
            secret=cluster.peer_tls_secret,
            error=str(error),
            next=f"add the CA that signed tls.crt to {BUNDLE} in this Secret",
        )
        return None, f"{BUNDLE} of Secret {cluster.peer_tls_secret} is not a certificate"
    site = cluster.names if cluster.names.site_domain else None
    return KeeperAccess(token, context, cluster.names.tls_server_name, site), ""


def _certificate(name: str, due: Due) -> Certificate:
    return Certificate(name, due.renew_ms, due.not_after_ms, due.covers_all, due.follows_rotation)
