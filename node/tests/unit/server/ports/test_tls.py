"""Tests of certificate verification and of warnings about validity dates.

An expired or not yet valid certificate is logged, but never prevents startup.
"""

import ssl
import subprocess
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from structlog.testing import capture_logs

from harness.cluster.certificates import CertificateAuthority, openssl
from raftkeeper.server.basics import limits
from raftkeeper.server.ports.tls import (
    AdminTls,
    ClientTls,
    PeerTls,
    PeerTlsSettings,
    check_certificate_dates,
    dates_of,
)
from raftkeeper.server.settings.client_sections import Client

SUBJECT = "/O=ZooKeeper/CN=zookeeper.apache.org"


class Certificates:
    """Test certificates that share one subject and have no extensions.

    They mimic the output of the certificate generation script in ZooKeeper 3.9.
    """

    def __init__(self, directory: Path) -> None:
        self.root, root_key = directory / "root.pem", directory / "root.key"
        bare = directory / "bare.cnf"
        bare.write_text("[req]\ndistinguished_name=dn\n[dn]\n")
        new = ("-newkey", "rsa:2048", "-nodes", "-subj", SUBJECT, "-config", bare)
        openssl("req", "-x509", *new, "-keyout", root_key, "-out", self.root, "-days", 2)
        self.own, self.key, request = (directory / f"own.{end}" for end in ("pem", "key", "csr"))
        openssl("req", *new, "-keyout", self.key, "-out", request)
        openssl(
            *("x509", "-req", "-in", request, "-CA", self.root, "-CAkey", root_key, "-days", 2),
            *("-CAcreateserial", "-out", self.own),
        )
        self.trusted = directory / "trusted.pem"
        self.trusted.write_bytes(self.root.read_bytes() + self.own.read_bytes())


def handshake(server: ssl.SSLContext, client: ssl.SSLContext) -> None:
    """Run a TLS handshake in memory. Raise ssl.SSLError if either side rejects the other."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = [
        client.wrap_bio(to_client, to_server),
        server.wrap_bio(to_server, to_client, server_side=True),
    ]
    while ends:
        for end in tuple(ends):
            try:
                end.do_handshake()
                ends.remove(end)
            except ssl.SSLWantReadError:
                assert to_server.pending or to_client.pending


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Certificates:
    return Certificates(tmp_path_factory.mktemp("certificates"))


def test_certificate_listed_in_ca_file_is_trusted(certificates: Certificates) -> None:
    """This test covers the peer and admin ports. The client port is tested in `node/crates/client-io`."""
    members = PeerTls(PeerTlsSettings(certificates.own, certificates.key, certificates.trusted))
    admin = AdminTls(str(certificates.own), str(certificates.key), str(certificates.trusted))
    for server in (members.server(), admin.newest()):
        handshake(server, members.client())


def test_certificate_from_another_ca_is_rejected(
    certificates: Certificates, tmp_path: Path
) -> None:
    members = PeerTls(PeerTlsSettings(certificates.own, certificates.key, certificates.trusted))
    other = Certificates(tmp_path)
    untrusted = PeerTls(PeerTlsSettings(other.own, other.key, certificates.trusted))
    with pytest.raises(ssl.SSLError, match="verify failed"):
        handshake(members.server(), untrusted.client())
    with pytest.raises(ssl.SSLError, match="verify failed"):
        handshake(untrusted.server(), members.client())


DAY_MS = 86_400_000


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> CertificateAuthority:
    """Return a CA that issues certificates valid for two days."""
    return CertificateAuthority(tmp_path_factory.mktemp("ca"))


@pytest.fixture
def certificate(authority: CertificateAuthority, tmp_path: Path) -> Path:
    """Return a file with a leaf certificate and its key."""
    return authority.issue("node", tmp_path / "node.pem")


def now_ms() -> int:
    return int(datetime.now(UTC).timestamp() * 1000)


def date_warnings(certificate: Path, days_ahead: float) -> list[Any]:
    """Return the warnings that would be logged `days_ahead` days from now."""
    with capture_logs() as lines:
        check_certificate_dates(certificate, "client.tls", now_ms() + int(days_ahead * DAY_MS))
    return lines


@pytest.mark.parametrize("days", [30, 365 * 40, 365 * 2000])
def test_certificate_validity_dates_match_openssl(tmp_path: Path, days: int) -> None:
    """The cases include dates on both sides of 2050, when X.509 switches from UTCTime to GeneralizedTime."""
    file = tmp_path / "certificate.pem"
    command = [
        "openssl",
        "req",
        "-x509",
        "-newkey",
        "ec",
        "-pkeyopt",
        "ec_paramgen_curve:P-256",
    ]
    rest = ["-nodes", "-keyout", "/dev/null", "-out", str(file), "-subj", "/CN=a"]
    subprocess.run([*command, *rest, "-days", str(days)], check=True, capture_output=True)
    shown = subprocess.run(
        ["openssl", "x509", "-in", str(file), "-noout", "-startdate", "-enddate"],
        check=True,
        capture_output=True,
        text=True,
    ).stdout
    printed = [line.partition("=")[2] for line in shown.splitlines()]
    found = dates_of(ssl.PEM_cert_to_DER_cert(file.read_text(encoding="ascii")))
    form = "%b %d %H:%M:%S %Y GMT"
    assert list(found) == [datetime.strptime(text, form).replace(tzinfo=UTC) for text in printed]


def test_truncated_certificate_raises_value_error(certificate: Path) -> None:
    end = "-----END CERTIFICATE-----\n"
    text = certificate.read_text(encoding="ascii").partition(end)[0] + end
    whole = ssl.PEM_cert_to_DER_cert(text)
    for length in range(len(whole)):
        with pytest.raises(ValueError, match="certificate"):
            dates_of(whole[:length])


def test_expired_certificate_warning_has_file_and_date(certificate: Path) -> None:
    (line,) = date_warnings(certificate, 3)
    assert (line["event"], line["log_level"]) == ("certificate.expired", "warning")
    assert (line["setting"], line["file"]) == ("client.tls", str(certificate))
    assert line["expired"][:10] == str((datetime.now(UTC) + timedelta(days=2)).date())
    assert "no restart" in line["hint"]


def test_not_yet_valid_certificate_logs_warning(certificate: Path) -> None:
    (line,) = date_warnings(certificate, -1)
    assert line["event"] == "certificate.not_yet_valid"
    assert line["valid_from"][:10] == str(datetime.now(UTC).date())
    assert "clock" in line["hint"]


def test_expiring_certificate_logs_warning(certificate: Path) -> None:
    assert date_warnings(certificate, 1.5) == []
    (line,) = date_warnings(certificate, 1.7)
    assert line["event"] == "certificate.expires_soon"
    assert line["expires"][:10] == str((datetime.now(UTC) + timedelta(days=2)).date())


def test_no_warning_for_a_certificate_that_is_not_close_to_expiry(
    certificate: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "CERTIFICATE_EXPIRY_WARNING_DAYS", 1)
    assert date_warnings(certificate, 0) == []


def test_only_the_dates_of_the_leaf_certificate_in_a_chain_are_checked(
    authority: CertificateAuthority, certificate: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "CERTIFICATE_EXPIRY_WARNING_DAYS", 1)
    chained = authority.issue("intermediate", certificate.with_name("chained.pem"))
    stale = date_warnings(chained, 3)
    certificate.write_bytes(certificate.read_bytes() + chained.read_bytes())
    assert (len(stale), date_warnings(certificate, 0)) == (1, [])


def test_unreadable_certificate_dates_log_a_warning(tmp_path: Path) -> None:
    file = tmp_path / "other.pem"
    file.write_text("-----BEGIN TRUSTED CERTIFICATE-----\n")
    (line,) = date_warnings(file, 0)
    assert line["event"] == "certificate.dates_unknown"


@pytest.mark.parametrize("setting", ["client.tls", "peer.tls", "admin.tls"])
def test_certificate_dates_are_checked_at_startup_and_on_reload(
    authority: CertificateAuthority,
    certificate: Path,
    setting: str,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(limits, "CERTIFICATE_LIFETIME_DIVISOR", 1)
    with capture_logs() as lines:
        prepare = connection_hook(setting, authority, certificate)
        prepare()
        first = [(line["event"], line["setting"]) for line in lines]
        authority.issue("node", certificate)
        prepare()
        prepare()
    assert first == [("certificate.expires_soon", setting)]
    assert [line["event"] for line in lines][1:] == ["certificate.expires_soon", "files.reloaded"]


def connection_hook(setting: str, authority: CertificateAuthority, certificate: Path) -> Any:
    """Return the TLS callback that the listener configured by `setting` runs before each new connection."""
    if setting == "peer.tls":
        return PeerTls(PeerTlsSettings(certificate, certificate, authority.file)).server
    if setting == "admin.tls":
        return AdminTls(str(certificate), "", "").newest
    return ClientTls(Client(tls_port=1, tls_certificate=str(certificate))).newest
