"""Tests that the clients' CA alone never admits a member or an administrator."""

import re
import ssl
from pathlib import Path

import pytest
import trustme

from harness.cluster.certificates import openssl
from raftkeeper._engine import certificate_key
from raftkeeper.server.ports.shared_authority import check_authorities
from raftkeeper.server.settings.sources import ConfigError, load_config

ROOT, OTHER = trustme.CA(), trustme.CA()
INTERMEDIATE = ROOT.create_child_ca()
NAMESAKES = [trustme.CA(organization_name="Example", organization_unit_name="CA") for _ in range(2)]

PEER = {"--ensemble-join": "true", "--peer-tls-certificate": "own.pem"}
ADMIN = {"--admin-tls-certificate": "own.pem"}
PORTS = [("--peer-tls-ca", PEER), ("--admin-tls-client-ca", ADMIN)]


def check(
    directory: Path,
    clients: list[trustme.CA],
    flag: str,
    trusted: list[trustme.CA],
    flags: dict[str, str],
) -> None:
    for name, authorities in {"clients.pem": clients, "trusted.pem": trusted}.items():
        (directory / name).write_bytes(b"".join(one.cert_pem.bytes() for one in authorities))
    defaults = {
        "--client-tls-port": "2281",
        "--client-tls-certificate": "own.pem",
        "--client-tls-client-auth": "want",
        "--client-tls-ca": str(directory / "clients.pem"),
        flag: str(directory / "trusted.pem"),
    }
    check_authorities(load_config(None, {}, defaults | flags))


@pytest.mark.parametrize(("flag", "flags"), PORTS)
@pytest.mark.parametrize(
    ("clients", "trusted"),
    [([ROOT], [ROOT]), ([ROOT], [OTHER, ROOT]), ([OTHER, ROOT], [ROOT]), ([INTERMEDIATE], [ROOT])],
)
def test_shared_authority_is_refused(
    tmp_path: Path,
    clients: list[trustme.CA],
    trusted: list[trustme.CA],
    flag: str,
    flags: dict[str, str],
) -> None:
    with pytest.raises(ConfigError, match="any client"):
        check(tmp_path, clients, flag, trusted, flags)


@pytest.mark.parametrize(("flag", "flags"), PORTS)
@pytest.mark.parametrize(
    ("clients", "trusted"),
    [([ROOT], [OTHER]), ([ROOT], [INTERMEDIATE]), (NAMESAKES[:1], NAMESAKES[1:])],
)
def test_separate_authority_is_accepted(
    tmp_path: Path,
    clients: list[trustme.CA],
    trusted: list[trustme.CA],
    flag: str,
    flags: dict[str, str],
) -> None:
    check(tmp_path, clients, flag, trusted, flags)


@pytest.mark.parametrize(
    ("flag", "flags"),
    [
        ("--peer-tls-ca", PEER | {"--peer-tls-names": "*.keeper.example"}),
        ("--peer-tls-ca", PEER | {"--peer-secret-file": "secret"}),
        (
            "--peer-tls-ca",
            PEER | {"--peer-kerberos-keytab": "k", "--peer-kerberos-principal": "a@B"},
        ),
        ("--peer-tls-ca", PEER | {"--ensemble-join": "false"}),
        ("--peer-tls-ca", PEER | {"--client-tls-client-auth": "none"}),
        ("--admin-tls-client-ca", ADMIN | {"--admin-tls-admin-names": "ann"}),
    ],
)
def test_shared_authority_is_accepted_if_it_is_not_enough(
    tmp_path: Path, flag: str, flags: dict[str, str]
) -> None:
    check(tmp_path, [ROOT], flag, [ROOT], flags)


@pytest.mark.parametrize("key_type", list(trustme.KeyType))
def test_renewed_authority_is_refused(tmp_path: Path, key_type: trustme.KeyType) -> None:
    first = trustme.CA(key_type=key_type)
    key = first.private_key_pem.bytes()
    (both := tmp_path / "first.pem").write_bytes(first.cert_pem.bytes() + key)
    openssl("x509", "-in", both, "-signkey", both, "-days", 2, "-out", tmp_path / "renewed.pem")
    renewed = trustme.CA.from_pem((tmp_path / "renewed.pem").read_bytes(), key)
    assert renewed.cert_pem.bytes() != first.cert_pem.bytes()
    with pytest.raises(ConfigError, match="any client"):
        check(tmp_path, [first], "--peer-tls-ca", [renewed], PEER)


def test_renewed_authority_that_only_openssl_can_parse_is_refused(tmp_path: Path) -> None:
    # The engine rejects a date before 1970. A port does not check the signature of a CA that it trusts.
    encoded = ssl.PEM_cert_to_DER_cert(ROOT.cert_pem.bytes().decode())
    backdated = re.sub(rb"(?<=\x17\x0d)\d\d", b"69", encoded, count=1)
    with pytest.raises(ValueError, match="not a valid"):
        certificate_key(backdated)
    (file := tmp_path / "backdated.pem").write_text(ssl.DER_cert_to_PEM_cert(backdated))
    assert ssl.create_default_context(cafile=file).get_ca_certs()
    with pytest.raises(ConfigError, match="any client"):
        check(tmp_path, [ROOT], "--peer-tls-ca", [], PEER | {"--peer-tls-ca": str(file)})


def test_same_path_is_refused_where_the_file_is_not_readable(tmp_path: Path) -> None:
    same = {"--client-tls-ca": "/nonexistent/ca.pem", "--peer-tls-ca": "/nonexistent/ca.pem"}
    with pytest.raises(ConfigError, match="any client"):
        check(tmp_path, [ROOT], "--peer-tls-ca", [OTHER], PEER | same)


@pytest.mark.parametrize("clients", [ROOT, INTERMEDIATE], ids=["root", "intermediate"])
@pytest.mark.parametrize("label", ["TRUSTED CERTIFICATE", "X509 CERTIFICATE"])
def test_shared_authority_is_refused_in_every_form_that_openssl_trusts(
    tmp_path: Path, label: str, clients: trustme.CA
) -> None:
    plain, file = tmp_path / "plain.pem", tmp_path / "labeled.pem"
    ROOT.cert_pem.write_to_path(plain)
    if label.startswith("TRUSTED"):
        openssl("x509", "-in", plain, "-addtrust", "clientAuth", "-out", file)
    else:
        file.write_text(plain.read_text().replace("CERTIFICATE", label))
    assert label in file.read_text()
    assert ssl.create_default_context(cafile=file).get_ca_certs()
    flag = "--admin-tls-client-ca"
    with pytest.raises(ConfigError, match="any client"):
        check(tmp_path, [clients], flag, [], ADMIN | {flag: str(file)})
