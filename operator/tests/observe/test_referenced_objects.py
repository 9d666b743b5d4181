"""Tests for validating the Secrets that the spec references."""

import base64
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID
from tests.fake_api.server import FakeApi
from tests.manifests.clusters import EVERYTHING, make_cluster

from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.observe.referenced_objects import (
    ReferencedSecrets,
    inspect_referenced_secrets,
)
from raftkeeper_operator.tls.authority import LEAF_DAYS, issue, make_authority
from raftkeeper_operator.tls.chain import why_key_is_unusable

NOW_MS = 1_800_000_000_000
DAY_MS = 86_400_000
MEMBERS = ("*.zoo-members.default.svc", "zoo-members.default.svc")


def put_certificate(api: FakeApi, name: str, *names: str) -> None:
    authority = make_authority("theirs", NOW_MS)
    made = issue(authority, names, NOW_MS)
    files = {"tls.crt": made.certificate, "tls.key": made.key, "ca.crt": authority.certificate}
    put_secret(api, name, **files)


def put_secret(api: FakeApi, name: str, *keys: str, **files: str) -> None:
    data = {key: base64.b64encode(text.encode()).decode() for key, text in files.items()}
    body: dict[str, Any] = {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"namespace": "default", "name": name},
        "data": dict.fromkeys(keys, "eA==") | data,
    }
    api.put(body)


async def test_missing_secret_or_key_is_reported(api: FakeApi, kube: Kube) -> None:
    cluster = make_cluster(EVERYTHING)
    assert (await inspect_referenced_secrets(kube, cluster, NOW_MS)).missing == (
        "Secret client-cert (spec.tls.client.secretName) does not exist",
    )
    put_secret(api, "client-cert", "tls.crt", "tls.key")
    assert (await inspect_referenced_secrets(kube, cluster, NOW_MS)).missing == (
        "Secret client-cert (spec.tls.client.secretName) is missing ca.crt",
    )


async def test_no_request_is_made_without_referenced_secrets(api: FakeApi, kube: Kube) -> None:
    assert await inspect_referenced_secrets(kube, make_cluster(), NOW_MS) == ReferencedSecrets()
    assert api.requests == []


async def test_user_provided_certificate_secret_is_validated(api: FakeApi, kube: Kube) -> None:
    cluster = make_cluster({"tls": {"peer": {"secretName": "theirs"}}})
    put_secret(api, "theirs", "tls.crt", "tls.key", "ca.crt")
    result = await inspect_referenced_secrets(kube, cluster, NOW_MS)
    assert result.missing == (
        "Secret theirs (spec.tls.peer.secretName): tls.crt is not a certificate",
    )
    put_certificate(api, "theirs", *MEMBERS)
    result = await inspect_referenced_secrets(kube, cluster, NOW_MS)
    (message,) = result.missing
    assert message.endswith("is not valid for zoo-0.zoo-members.default.svc.cluster.local")
    put_certificate(api, "theirs", *MEMBERS, "*.zoo-members.default.svc.cluster.local")
    assert await inspect_referenced_secrets(kube, cluster, NOW_MS) == ReferencedSecrets()
    later_ms = NOW_MS + (LEAF_DAYS + 1) * DAY_MS
    result = await inspect_referenced_secrets(kube, cluster, later_ms)
    assert result.expired == (
        "Secret theirs (spec.tls.peer.secretName): its certificate has expired",
    )


async def test_missing_secret_error_says_when_cert_manager_is_not_installed(
    api: FakeApi, kube: Kube
) -> None:
    cluster = make_cluster({"tls": {"client": {"mode": "Required", "issuerRef": {"name": "ours"}}}})
    (message,) = (await inspect_referenced_secrets(kube, cluster, NOW_MS)).missing
    assert message == "Secret zoo-tls-client (spec.tls.client.issuerRef) does not exist"
    result = await inspect_referenced_secrets(kube, cluster, NOW_MS, issuers=False)
    assert "cert-manager is not installed" in result.missing[0]
    put_certificate(api, "zoo-tls-client", "zoo")
    assert (await inspect_referenced_secrets(kube, cluster, NOW_MS)).missing == ()


KEYS = {
    name: ec.generate_private_key(ec.SECP256R1()) for name in ("root", "middle", "other", "zoo")
}
SERVER_AUTH = ExtendedKeyUsageOID.SERVER_AUTH
CLIENT_AUTH = ExtendedKeyUsageOID.CLIENT_AUTH


def signed(
    subject: str, issuer: str, days: int = 30, usages: Sequence[x509.ObjectIdentifier] = ()
) -> str:
    """Return a certificate for the members' names, which expires in `days`. The operator issues none like these."""
    now = datetime.fromtimestamp(NOW_MS / 1000, UTC)
    hosts = (*MEMBERS, "*.zoo-members.default.svc.cluster.local")
    builder = x509.CertificateBuilder(
        issuer_name=x509.Name.from_rfc4514_string(f"CN={issuer}"),
        subject_name=x509.Name.from_rfc4514_string(f"CN={subject}"),
        public_key=KEYS[subject].public_key(),
        serial_number=x509.random_serial_number(),
        not_valid_before=now - timedelta(days=100),
        not_valid_after=now + timedelta(days=days),
    ).add_extension(x509.SubjectAlternativeName(map(x509.DNSName, hosts)), critical=False)
    if usages:
        builder = builder.add_extension(x509.ExtendedKeyUsage(usages), critical=False)
    certificate = builder.sign(KEYS[issuer], hashes.SHA256())
    return certificate.public_bytes(serialization.Encoding.PEM).decode()


def pem(key: ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey, password: bytes = b"") -> str:
    encryption = (
        serialization.BestAvailableEncryption(password)
        if password
        else serialization.NoEncryption()
    )
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, encryption
    ).decode()


ROOT = signed("root", "root")
OLD_ROOT = signed("root", "root", days=-1)
OTHER = signed("other", "other")
OLD_OTHER = signed("other", "other", days=-1)
MIDDLE = signed("middle", "root")
OLD_MIDDLE = signed("middle", "root", days=-1)
LEAF = signed("zoo", "root")
LOWER_LEAF = signed("zoo", "middle")
PINNED = signed("zoo", "zoo")
RENEW_CA = "the CA of its certificate has expired; put the renewed CA into "

PEER_SECRETS = {
    "no extended key usage": (LEAF, ROOT, ""),
    "intermediate CA": (LOWER_LEAF + MIDDLE, ROOT, ""),
    "self-signed": (PINNED, PINNED, ""),
    "expired CA left after a rotation": (LEAF, OLD_OTHER + ROOT, ""),
    "expired CA left after a renewal": (LEAF, OLD_ROOT + ROOT, ""),
    "expired root in the chain only": (LEAF + OLD_ROOT, ROOT, ""),
    "expired CA": (LEAF, OLD_ROOT, RENEW_CA + "ca.crt"),
    "expired CA beside an unrelated one": (LEAF, OLD_ROOT + OTHER, RENEW_CA + "ca.crt"),
    "renewed root in the chain only": (LEAF + ROOT, OLD_ROOT, RENEW_CA + "ca.crt"),
    "expired intermediate CA": (LOWER_LEAF + OLD_MIDDLE, ROOT, RENEW_CA + "tls.crt"),
    "expired root of an intermediate CA": (LOWER_LEAF, MIDDLE + OLD_ROOT, RENEW_CA + "ca.crt"),
    "another CA": (LEAF + ROOT, OTHER, "not signed by a CA in ca.crt"),
    "missing intermediate CA": (LOWER_LEAF, ROOT, "not signed by a CA in ca.crt"),
    "malformed CA": (LEAF, "text", "ca.crt is not a certificate"),
    "server only": (signed("zoo", "root", usages=[SERVER_AUTH]), ROOT, "usage clientAuth;"),
    "client only": (signed("zoo", "root", usages=[CLIENT_AUTH]), ROOT, "usage serverAuth;"),
}
"""The tls.crt and ca.crt of each case, and a part of the expected message."""


@pytest.mark.parametrize("case", PEER_SECRETS)
async def test_peer_certificate_needs_a_current_ca_and_both_usages(
    api: FakeApi, kube: Kube, case: str
) -> None:
    chain, authorities, problem = PEER_SECRETS[case]
    put_secret(
        api, "theirs", **{"tls.crt": chain, "tls.key": pem(KEYS["zoo"]), "ca.crt": authorities}
    )
    cluster = make_cluster({"tls": {"peer": {"secretName": "theirs"}}})
    result = await inspect_referenced_secrets(kube, cluster, NOW_MS)
    if not problem:
        assert result == ReferencedSecrets()
        return
    (message,) = result.expired if "expired" in problem else result.missing
    assert problem in message
    assert result.unusable == (message,)


RSA_KEY = rsa.generate_private_key(65537, 2048)
KEY_PROBLEMS = {
    "another key": (pem(KEYS["other"]), "does not match the certificate"),
    "another algorithm": (pem(RSA_KEY), "does not match the certificate"),
    "encrypted": (pem(KEYS["zoo"], b"password"), "is encrypted"),
    "a certificate": (LEAF, "is not a private key"),
}


@pytest.mark.parametrize("port", ["peer", "client"])
@pytest.mark.parametrize("case", KEY_PROBLEMS)
async def test_key_must_belong_to_the_certificate(
    api: FakeApi, kube: Kube, case: str, port: str
) -> None:
    key, problem = KEY_PROBLEMS[case]
    put_secret(api, "theirs", **{"tls.crt": LEAF, "tls.key": key, "ca.crt": ROOT})
    tls = {"secretName": "theirs"} | ({"mode": "Required"} if port == "client" else {})
    result = await inspect_referenced_secrets(kube, make_cluster({"tls": {port: tls}}), NOW_MS)
    (message,) = result.missing
    assert f"tls.key {problem}" in message
    assert result.unusable == (message,)


def test_rsa_key_is_usable_with_its_certificate() -> None:
    name, now = x509.Name.from_rfc4514_string("CN=zoo"), datetime.now(UTC)
    builder = x509.CertificateBuilder(name, name, RSA_KEY.public_key(), 1, now, now + timedelta(1))
    certificate = builder.sign(RSA_KEY, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)
    assert why_key_is_unusable(certificate.decode(), pem(RSA_KEY)) == ""


async def test_peer_certificate_from_the_future_is_unusable(api: FakeApi, kube: Kube) -> None:
    put_secret(api, "theirs", **{"tls.crt": LEAF, "tls.key": pem(KEYS["zoo"]), "ca.crt": ROOT})
    cluster = make_cluster({"tls": {"peer": {"secretName": "theirs"}}})
    (message,) = (await inspect_referenced_secrets(kube, cluster, NOW_MS - 101 * DAY_MS)).unusable
    assert "is not valid yet" in message


@pytest.mark.parametrize(
    ("client_auth", "authorities", "is_expired"),
    [("Need", OLD_OTHER, True), ("Need", OLD_ROOT + OTHER, False), ("None", OLD_OTHER, False)],
    ids=["expired", "one is current", "unused"],
)
async def test_client_port_needs_a_current_ca_only_to_verify_clients(
    api: FakeApi, kube: Kube, client_auth: str, authorities: str, is_expired: bool
) -> None:
    chain = signed("zoo", "root", usages=[SERVER_AUTH])
    put_secret(
        api, "theirs", **{"tls.crt": chain, "tls.key": pem(KEYS["zoo"]), "ca.crt": authorities}
    )
    client = {"mode": "Required", "secretName": "theirs", "clientAuth": client_auth}
    result = await inspect_referenced_secrets(
        kube, make_cluster({"tls": {"client": client}}), NOW_MS
    )
    assert result.missing == result.unusable == ()
    assert bool(result.expired) == is_expired
