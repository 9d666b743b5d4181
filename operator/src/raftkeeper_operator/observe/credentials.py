"""Validation of the Secrets in spec.auth and spec.multiSite.

A running node keeps its last valid users file, but does not start with an invalid one. A mistake in a Secret
therefore goes unnoticed until a node restarts, so the operator reports it in advance.
"""

import base64
import hmac
import re
from codecs import BOM_UTF16_BE, BOM_UTF16_LE
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final

from raftkeeper_operator.api.cluster import ClusterSpec
from raftkeeper_operator.api.security import SecretReference
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.clients.resources import SECRETS
from raftkeeper_operator.manifests.cluster_context import ClusterContext
from raftkeeper_operator.manifests.node_config import (
    DIGEST_CHARACTERS,
    MEMBERS_SECRET_FILE,
    TOKEN_FILE,
)
from raftkeeper_operator.observe.fields import get_field, uid_of
from raftkeeper_operator.observe.secret_data import credential_lines

KEYTAB_MAGIC: Final = (b"\x05\x01", b"\x05\x02")
SUPER_DIGEST: Final = re.compile(rb"[^:]+:[A-Za-z0-9+/]{27,}={0,2}")
"""Matches a superuser digest: a user name and a Base64-encoded hash that is at least as long as SHA-1."""
SUPER_DIGEST_FIELD: Final = "spec.auth.superDigest"
TOKEN_LENGTH_MIN: Final = 16
"""Minimum length of an admin API token. A node refuses to start with a shorter one."""


@dataclass(frozen=True, slots=True)
class Credentials:
    """The state of the Secrets in spec.auth."""

    problems: tuple[str, ...] = ()
    """An error message for each unusable Secret. The messages never include the Secret's contents."""
    superuser_fingerprint: str = ""
    why_no_routes: str = ""
    """The principals of the route Services that the keytab lacks, as a message."""


async def read_credentials(kube: Kube, cluster: ClusterContext) -> Credentials:
    """Validate each Secret in spec.auth, using one API request per Secret."""
    problems, fingerprint, why_no_routes = [], "", ""
    for field, reference, check in _references(cluster.spec):
        secret = await kube.get(SECRETS, cluster.namespace, reference.name)
        where = f"Secret {reference.name} ({field})"
        if secret is None:
            problems.append(f"{where} does not exist")
        elif not (value := base64.b64decode(get_field(secret, "data", reference.key) or "")):
            problems.append(f"{where} is missing {reference.key}")
        elif problem := check(value):
            problems.append(f"{where}: {reference.key} {problem}")
        elif check is _check_keytab:
            # A keytab stores each component of a principal as plain text.
            if absent := [host for host in cluster.names.route_hosts if host.encode() not in value]:
                why_no_routes = f"{where} has no principal for {', '.join(absent)}"
        elif field == SUPER_DIGEST_FIELD:
            # The fingerprint of the superuser digest is published in a pod annotation, where a plain hash could be
            # used to brute-force the password. Use an HMAC keyed with the Secret's UID, so that an attacker would
            # also need access to the Secret.
            fingerprint = hmac.new(uid_of(secret).encode(), value, "sha256").hexdigest()
    return Credentials(
        tuple(dict.fromkeys(problems)), fingerprint[:DIGEST_CHARACTERS], why_no_routes
    )


def _references(spec: ClusterSpec) -> Iterator[tuple[str, SecretReference, Callable[[bytes], str]]]:
    auth = spec.auth
    if spec.multi_site is not None:
        for key in (TOKEN_FILE, MEMBERS_SECRET_FILE):
            reference = SecretReference(name=spec.multi_site.credentials_secret, key=key)
            yield "spec.multiSite.credentialsSecret", reference, _check_tokens
    if auth.super_digest is not None:
        yield SUPER_DIGEST_FIELD, auth.super_digest, _check_super_digest
    if auth.sasl.digest is not None:
        yield "spec.auth.sasl.digest.users", auth.sasl.digest.users, _check_users
    if auth.sasl.kerberos is not None:
        yield "spec.auth.sasl.kerberos.keytab", auth.sasl.kerberos.keytab, _check_keytab
    if auth.admin_reader_tokens is not None:
        yield "spec.auth.adminReaderTokens", auth.admin_reader_tokens, _check_tokens


def _check_tokens(value: bytes) -> str:
    if value.startswith((BOM_UTF16_LE, BOM_UTF16_BE)):
        return "is encoded as UTF-16; save it as UTF-8"
    tokens = credential_lines(value).values()
    if tokens and all(len(token) >= TOKEN_LENGTH_MIN for token in tokens):
        return ""
    return f"must hold one token per line, each at least {TOKEN_LENGTH_MIN} characters long"


def _check_super_digest(value: bytes) -> str:
    if SUPER_DIGEST.fullmatch(value):
        return ""
    return "must have the form user:base64(sha1(user:password)), without a trailing newline"


def _check_users(value: bytes) -> str:
    for number, line in credential_lines(value).items():
        try:
            user, _, password = line.decode().partition(":")
        except UnicodeDecodeError:
            return "is not valid UTF-8"
        if not (user and password):
            return f"must have the form user:password in line {number}"
    return ""


def _check_keytab(value: bytes) -> str:
    if value.startswith(KEYTAB_MAGIC):
        return ""
    return "is not a keytab; create the Secret from the binary file with --from-file"
