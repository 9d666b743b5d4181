"""Reading of a cluster's Secrets: their decoded data, certificate renewal times and admin API credentials."""

import base64
import binascii
import ssl
from codecs import BOM_UTF8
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
        except binascii.Error, UnicodeDecodeError:
            continue
    return found


def credential_lines(content: bytes) -> dict[int, bytes]:
    """Return the credentials in a token, secret or user file by line number, as a node reads them.

    Blank lines and lines that start with `#` are omitted, and so are padding and byte order marks.
    """
    lines = (line.removeprefix(BOM_UTF8).strip() for line in content.splitlines())
    return {
        number: line for number, line in enumerate(lines, 1) if line and not line.startswith(b"#")
    }


def _first_credential(secret: Mapping[str, Any] | None, key: str) -> str:
    lines = credential_lines(decode(secret).get(key, "").encode())
    return next(iter(lines.values()), b"").decode()


def token_of(secret: Mapping[str, Any] | None) -> str:
    """Return the first admin token in the Secret, or '' if it has none."""
    return _first_credential(secret, TOKEN_FILE)


def missing_secrets(admin_secret: Mapping[str, Any] | None) -> tuple[str, ...]:
    """Return the required keys that are missing from the admin Secret."""
    keys = (TOKEN_FILE, MEMBERS_SECRET_FILE)
    return tuple(key for key in keys if not _first_credential(admin_secret, key))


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
