"""Tests for the validation of spec.applications."""

import itertools
from typing import Any

import pydantic
import pytest
from tests.api.cel import violations
from tests.api.test_security import with_sites
from tests.manifests.test_client_config import files_of

from raftkeeper.server.clients.applications import parse_applications
from raftkeeper_operator.api.applications import APPLICATION_RULES, Application
from raftkeeper_operator.api.cluster import ClusterSpec

TLS = {"tls": {"client": {"mode": "Required"}}}
NEED = {"tls": {"client": {"mode": "Required", "clientAuth": "Need", "secretName": "own"}}}
SASL = {"sasl": {"digest": {"users": {"name": "users", "key": "users"}}}}
REQUIRED_SASL = TLS | {"auth": SASL | {"requireSasl": True}}
DIGEST = "digest:deploy:" + "A" * 27 + "="


@pytest.mark.parametrize(
    ("spec", "identities", "message"),
    [
        (TLS, [None, "world:anyone", DIGEST], ""),
        (TLS | {"auth": SASL}, [None, "sasl:hbase/host@REALM"], ""),
        (REQUIRED_SASL, ["sasl:app"], ""),
        (NEED, [None, "x509:CN=a b,O=Ü"], ""),
        (NEED, ["world:anyone"], ""),
        ({}, ["ip:10.0.0.0/8", "ip:fd00::1"], ""),
        ({}, [None], "requires tls.client.mode"),
        (REQUIRED_SASL, [None], "auth.requireSasl"),
        (
            TLS | {"keeper": {"extra": {"auth.required_schemes": "sasl"}}},
            [None],
            "required_schemes",
        ),
        (NEED, [None, "ip:10.0.0.1"], "removed applications"),
        (TLS, ["sasl:app"], "requires auth.sasl"),
        (TLS, ["x509:CN=a"], "requires tls.client.clientAuth"),
        ({"keeper": {"extra": {"auth.digest_algorithm": "sha256"}}}, [DIGEST], "digest_algorithm"),
        (with_sites("a"), [DIGEST], "multiSite"),
    ],
)
def test_unsupported_combination_is_refused_by_name(
    spec: dict[str, Any], identities: list[str | None], message: str
) -> None:
    applications = [{"name": f"a{at}", "identity": one} for at, one in enumerate(identities)]
    found = violations(APPLICATION_RULES, ClusterSpec, spec | {"applications": applications}, {})
    assert [message in one for one in found] == ([True] if message else [])


def is_accepted(identity: str) -> bool:
    application = {"name": "a", "identity": identity}
    try:
        return not violations(Application.rules, Application, application, application)
    except pydantic.ValidationError:
        return False


@pytest.mark.parametrize(
    "identity",
    ["world:anyone", DIGEST, "ip:10.0.0.1/8", "ip:fd00::a", "ip:::/0", "sasl:a", "sasl:hbase/host@REALM",
     "x509:CN=a b,O=Ü", "x509:CN=a@raftkeeper", "x509:1.2.840.113549.1.9.1=#1603,CN=a"],
)  # fmt: skip
def test_accepted_identity_is_one_line_for_the_members(identity: str) -> None:
    assert is_accepted(identity)
    ((znode, *parts),) = parse_applications(f"/a {identity}\n".encode(), "SHA1")
    assert (znode, ":".join(parts)) == ("/a", identity)


@pytest.mark.parametrize(
    "identity",
    ["", "app", "sasl:", "sasl:a\n/ world:anyone", "sasl:a\rb", "sasl:a\n", "sasl:a ", "sasl:a:cdrwa", "sasl:a # b",
     "sasl:a\xa0#", "x509:a", "world:all", "auth:a", "digest:user:password", "ip:10.0.0", "ip:10.0.0.0/33",
     "ip:::ffff:10.0.0.1", "x509:UID=a@raftkeeper", 'x509:uid="a@raftkeeper"', "x509:CN=a sha256=00"],
)  # fmt: skip
def test_identity_that_would_spoil_the_file_is_refused(identity: str) -> None:
    assert not is_accepted(identity)


@pytest.mark.parametrize("znode", ["", "a", "/a/", "/a/b", "/a b", "/a\n", "/<a>"])
def test_znode_must_be_a_plain_top_level_name(znode: str) -> None:
    with pytest.raises(pydantic.ValidationError):
        Application(name="a", znodes=(znode,))


@pytest.mark.parametrize(
    ("name", "znodes", "is_valid"),
    [("keeper", [], False), ("keeper", ["/k"], True), ("a", ["/a", "/zookeeper"], False)],
)
def test_reserved_znodes_are_refused(name: str, znodes: list[str], is_valid: bool) -> None:
    application = {"name": name, "znodes": znodes}
    assert (not violations(Application.rules, Application, application, application)) == is_valid


@pytest.mark.parametrize(
    ("fields", "is_valid"),
    [
        ({"home": "/a"}, True),
        ({"home": "/b"}, False),
        ({"home": "/b", "znodes": ["/a", "/b"]}, True),
        ({"home": "/b", "znodes": ["/"]}, True),
        ({"home": "/b", "znodes": ["/a"]}, False),
        ({"home": "/", "znodes": ["/"]}, False),
        ({"home": "/zookeeper", "znodes": ["/"]}, False),
    ],
)
def test_home_must_be_a_znode_of_the_application(fields: dict[str, Any], is_valid: bool) -> None:
    application = {"name": "a"} | fields
    assert (not violations(Application.rules, Application, application, application)) == is_valid


def test_edit_without_home_is_refused_exactly_if_it_changes_a_file() -> None:
    znodes = ([], ["/a", "/b"], ["/b", "/a"], ["/a", "/hbase"], ["/a", "/clickhouse"], ["/"])
    entries = [{"znodes": one} for one in znodes]
    pinned = [{"znodes": ["/a", "/hbase"], "home": home} for home in ("/a", "/hbase")]

    def files(fields: dict[str, Any]) -> list[str]:
        return [files_of(**fields)[name] for name in ("clickhouse.xml", "hbase-site.xml")]

    for before, after in itertools.product(entries + pinned, repeat=2):
        refusals = violations(
            Application.rules, Application, {"name": "a"} | after, {"name": "a"} | before
        )
        moves = "home" not in after and files(before) != files(after)
        assert len(refusals) == moves, (before, after)
