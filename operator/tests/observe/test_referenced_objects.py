"""Secrets that the spec names: they may be missing, lack a key, or have a bad certificate."""

import base64
from typing import Any

from tests.fake_api.server import FakeApi
from tests.manifests.clusters import EVERYTHING, make_cluster

from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.observe.referenced_objects import (
    ReferencedSecrets,
    inspect_referenced_secrets,
)
from raftkeeper_operator.tls.authority import LEAF_DAYS, issue, make_authority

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


async def test_what_a_spec_names_must_be_there(api: FakeApi, kube: Kube) -> None:
    """The message names the Secret and the field of the spec."""
    cluster = make_cluster(EVERYTHING)
    assert (await inspect_referenced_secrets(kube, cluster, NOW_MS)).missing == (
        "Secret client-cert (spec.tls.client.secretName) is not there",
        "Secret super (spec.auth.superDigest) is not there",
    )
    put_secret(api, "client-cert", "tls.crt", "tls.key")
    put_secret(api, "super", "digest")
    assert (await inspect_referenced_secrets(kube, cluster, NOW_MS)).missing == (
        "Secret client-cert (spec.tls.client.secretName) lacks ca.crt",
    )


async def test_a_spec_that_names_none_asks_for_none(api: FakeApi, kube: Kube) -> None:
    """The operator's own Secrets are not checked here, and there is no request."""
    assert await inspect_referenced_secrets(kube, make_cluster(), NOW_MS) == ReferencedSecrets()
    assert api.requests == []


async def test_a_certificate_of_somebody_else_is_looked_at(api: FakeApi, kube: Kube) -> None:
    """It must be readable, valid for the names of the members, and not expired."""
    cluster = make_cluster({"tls": {"peer": {"secretName": "theirs"}}})
    put_secret(api, "theirs", "tls.crt", "tls.key", "ca.crt")
    seen = await inspect_referenced_secrets(kube, cluster, NOW_MS)
    assert seen.missing == (
        "Secret theirs (spec.tls.peer.secretName): tls.crt is not a certificate",
    )
    put_certificate(api, "theirs", *MEMBERS)
    seen = await inspect_referenced_secrets(kube, cluster, NOW_MS)
    (sentence,) = seen.missing
    assert sentence.endswith("is not valid for zoo-0.zoo-members.default.svc.cluster.local")
    put_certificate(api, "theirs", *MEMBERS, "*.zoo-members.default.svc.cluster.local")
    assert await inspect_referenced_secrets(kube, cluster, NOW_MS) == ReferencedSecrets()
    later_ms = NOW_MS + (LEAF_DAYS + 1) * DAY_MS
    seen = await inspect_referenced_secrets(kube, cluster, later_ms)
    assert seen.expired == (
        "Secret theirs (spec.tls.peer.secretName): its certificate has expired",
    )


async def test_an_issuers_secret_is_waited_for_with_the_reason(api: FakeApi, kube: Kube) -> None:
    """cert-manager needs a moment. Without cert-manager the Secret will never be created."""
    cluster = make_cluster({"tls": {"peer": {"issuerRef": {"name": "ours"}}}})
    (sentence,) = (await inspect_referenced_secrets(kube, cluster, NOW_MS)).missing
    assert sentence == "Secret zoo-tls-peer (spec.tls.peer.issuerRef) is not there"
    seen = await inspect_referenced_secrets(kube, cluster, NOW_MS, issuers=False)
    assert "this Kubernetes has no cert-manager" in seen.missing[0]
    put_certificate(api, "zoo-tls-peer", *MEMBERS, "*.zoo-members.default.svc.cluster.local")
    assert await inspect_referenced_secrets(kube, cluster, NOW_MS) == ReferencedSecrets()
