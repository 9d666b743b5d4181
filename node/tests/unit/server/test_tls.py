"""Claims about certificates: whose are believed, and that the dates of the own ones are told and stop nobody."""

import ssl
import subprocess
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from structlog.testing import capture_logs

from harness.cluster.certificates import CertificateAuthority, openssl
from raftkeeper.server import limits
from raftkeeper.server.settings.client_sections import Client
from raftkeeper.server.tls import (
    AdminTls,
    ClientTls,
    PeerTls,
    PeerTlsSettings,
    check_certificate_dates,
    dates_of,
)

SUBJECT = "/O=ZooKeeper/CN=zookeeper.apache.org"


class Made:
    """Certificates as the script that comes with ZooKeeper 3.9 makes them: one subject for all, no extension."""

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


def shake_hands(server: ssl.SSLContext, client: ssl.SSLContext) -> None:
    """Both sides in memory; raises ssl.SSLError when one does not believe the other."""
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
def made(tmp_path_factory: pytest.TempPathFactory) -> Made:
    """They take a second."""
    return Made(tmp_path_factory.mktemp("certificates"))


def test_certificate_that_is_in_the_file_itself_is_believed(made: Made) -> None:
    """By the admin port, and by members of each other. The client port has its own tests, in `node/crates/client-io`."""
    members = PeerTls(PeerTlsSettings(made.own, made.key, made.trusted))
    admin = AdminTls(str(made.own), str(made.key), str(made.trusted))
    for server in (members.server(), admin.context):
        shake_hands(server, members.client())


def test_stranger_is_not_believed(made: Made, tmp_path: Path) -> None:
    """Who is signed by somebody else has nothing that is in the file."""
    members = PeerTls(PeerTlsSettings(made.own, made.key, made.trusted))
    other = Made(tmp_path)
    strangers = PeerTls(PeerTlsSettings(other.own, other.key, made.trusted))
    with pytest.raises(ssl.SSLError, match="verify failed"):
        shake_hands(members.server(), strangers.client())
    with pytest.raises(ssl.SSLError, match="verify failed"):
        shake_hands(strangers.server(), members.client())


DAY_MS = 86_400_000


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> CertificateAuthority:
    """Its certificates are good for two days from now."""
    return CertificateAuthority(tmp_path_factory.mktemp("ca"))


@pytest.fixture
def certificate(authority: CertificateAuthority, tmp_path: Path) -> Path:
    """A leaf, and its key."""
    return authority.issue("node", tmp_path / "node.pem")


def now_ms() -> int:
    """Since 1970."""
    return int(datetime.now(UTC).timestamp() * 1000)


def said(certificate: Path, days_on: float) -> list[Any]:
    """What is logged of it, so many days from now."""
    with capture_logs() as lines:
        check_certificate_dates(certificate, "client.tls", now_ms() + int(days_on * DAY_MS))
    return lines


@pytest.mark.parametrize("days", [30, 365 * 40, 365 * 2000])
def test_dates_are_those_that_openssl_prints(tmp_path: Path, days: int) -> None:
    """Up to 2049 they are written in one form, later in another."""
    file = tmp_path / "certificate.pem"
    made = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
    rest = ["-nodes", "-keyout", "/dev/null", "-out", str(file), "-subj", "/CN=a"]
    subprocess.run([*made, *rest, "-days", str(days)], check=True, capture_output=True)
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


def test_bytes_cut_short_have_no_dates(certificate: Path) -> None:
    """Wherever they end."""
    end = "-----END CERTIFICATE-----\n"
    text = certificate.read_text(encoding="ascii").partition(end)[0] + end
    whole = ssl.PEM_cert_to_DER_cert(text)
    for length in range(len(whole)):
        with pytest.raises(ValueError, match="certificate"):
            dates_of(whole[:length])


def test_expired_certificate_is_told_with_file_and_date(certificate: Path) -> None:
    """And what to do, and that nothing has to be restarted."""
    (line,) = said(certificate, 3)
    assert (line["event"], line["log_level"]) == ("certificate.expired", "warning")
    assert (line["setting"], line["file"]) == ("client.tls", str(certificate))
    assert line["expired"][:10] == str((datetime.now(UTC) + timedelta(days=2)).date())
    assert "no restart" in line["hint"]


def test_certificate_of_the_future_is_told(certificate: Path) -> None:
    """Either it was made wrong, or this machine's clock is."""
    (line,) = said(certificate, -1)
    assert line["event"] == "certificate.not_yet_valid"
    assert line["valid_from"][:10] == str(datetime.now(UTC).date())
    assert "clock" in line["hint"]


def test_certificate_that_expires_soon_is_told(certificate: Path) -> None:
    """In time for somebody to look after it."""
    (line,) = said(certificate, 0)
    assert line["event"] == "certificate.expires_soon"
    assert line["expires"][:10] == str((datetime.now(UTC) + timedelta(days=2)).date())


def test_certificate_that_is_good_for_long_is_not_mentioned(
    certificate: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Nobody reads what is always said."""
    monkeypatch.setattr(limits, "CERTIFICATE_EXPIRY_WARNING_DAYS", 1)
    assert said(certificate, 0) == []


def test_chain_behind_the_certificate_is_not_looked_at(
    authority: CertificateAuthority, certificate: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The node's own stands first; it has to be renewed, whatever a CA sends along."""
    monkeypatch.setattr(limits, "CERTIFICATE_EXPIRY_WARNING_DAYS", 1)
    chained = authority.issue("intermediate", certificate.with_name("chained.pem"))
    stale = said(chained, 3)
    certificate.write_bytes(certificate.read_bytes() + chained.read_bytes())
    assert (len(stale), said(certificate, 0)) == (1, [])


def test_certificate_without_readable_dates_is_told(tmp_path: Path) -> None:
    """It may still be used: OpenSSL reads more forms than we do."""
    file = tmp_path / "other.pem"
    file.write_text("-----BEGIN TRUSTED CERTIFICATE-----\n")
    (line,) = said(file, 0)
    assert line["event"] == "certificate.dates_unknown"


@pytest.mark.parametrize("of", ["client.tls", "peer.tls", "admin.tls"])
def test_dates_are_told_at_start_and_at_each_reload(
    authority: CertificateAuthority, certificate: Path, of: str
) -> None:
    """Once each, for every port; a certificate that expires soon is used all the same."""
    with capture_logs() as lines:
        look = port(of, authority, certificate)
        look()
        first = [(line["event"], line["setting"]) for line in lines]
        authority.issue("node", certificate)
        look()
        look()
    assert first == [("certificate.expires_soon", of)]
    assert [line["event"] for line in lines][1:] == ["certificate.expires_soon", "files.reloaded"]


def port(of: str, authority: CertificateAuthority, certificate: Path) -> Any:
    """What a port does before each new connection."""
    if of == "peer.tls":
        return PeerTls(PeerTlsSettings(certificate, certificate, authority.file)).server
    if of == "admin.tls":
        context: Any = AdminTls(str(certificate), "", "").context
        connection = context.wrap_bio(ssl.MemoryBIO(), ssl.MemoryBIO(), server_side=True)
        return lambda: context.sni_callback(connection, None, context)
    return ClientTls(Client(tls_port=1, tls_certificate=str(certificate))).newest
