"""TLS on the ports for clients, for members and for admins: what each shows, whom it believes, and until when.

All certificates may be replaced while the node runs: the files are looked at before each new connection (see
`followed_files`). Connections that are there keep what they have shaken hands with. Clients' handshakes are in the
threads that serve clients: see `node/crates/client-io`.

A certificate whose dates are wrong is warned of and used all the same. TLS, at the other end, decides on that.
"""

import fnmatch
import re
import ssl
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING

from raftkeeper._engine import TlsConfig, certificate_dates
from raftkeeper.server import limits
from raftkeeper.server.clock import SystemClock
from raftkeeper.server.followed_files import UNUSABLE, FollowedFiles, describe_unusable
from raftkeeper.server.logs import get_logger
from raftkeeper.server.node_error import NodeError

if TYPE_CHECKING:
    from raftkeeper.server.settings.client_sections import Client

log = get_logger(__name__)

_CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", re.DOTALL)

_SHOWN = "it is shown all the same; whoever checks it refuses the connection"
_RENEWED = "put a new one in its place; it is used from then on, with no restart"


class AdminTls:
    """On the admin port, in Python: always the newest certificates that fit together."""

    def __init__(self, certificate: str, key: str, client_ca: str) -> None:
        """Raises ssl.SSLError or OSError when the files cannot be used."""
        self._certificate = Path(certificate)
        self._key = Path(key) if key else self._certificate
        self._client_ca = Path(client_ca) if client_ca else None
        paths = (self._certificate, self._key, self._client_ca)
        self._files = FollowedFiles(
            [path for path in paths if path is not None], self._load, "admin.tls"
        )
        self.context = self._build()
        """For the listening socket: each handshake goes on with the newest."""
        self.context.sni_callback = self._choose

    def _choose(
        self,
        connection: ssl.SSLSocket | ssl.SSLObject,
        _name: str | None,
        _context: ssl.SSLContext,
    ) -> None:
        connection.context = self._files.newest()

    def _load(self) -> ssl.SSLContext:
        context = self._build()
        warn_of_dates(self._certificate, "admin.tls")
        return context

    def _build(self) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        context.load_cert_chain(self._certificate, self._key)
        if self._client_ca is not None:
            trust(context, self._client_ca)
            # A token serves as well, so a certificate is asked for and not demanded.
            context.verify_mode = ssl.CERT_OPTIONAL
        return context


class ClientTls:
    """On the client port, whose threads are told of new certificates by `Clients.follow_certificate`."""

    def __init__(self, settings: "Client") -> None:
        """NodeError when the files cannot be used."""
        self._certificate = Path(settings.tls_certificate)
        self._key = Path(settings.tls_key or settings.tls_certificate)
        self._ca = Path(settings.tls_ca) if settings.tls_ca else None
        self._client_auth = settings.tls_client_auth
        paths = [path for path in (self._certificate, self._key, self._ca) if path is not None]
        try:
            self._files = FollowedFiles(paths, self._load, "client.tls")
        except UNUSABLE as error:
            reason = describe_unusable(error, paths)
            raise NodeError(
                f"client.tls_certificate, tls_key or tls_ca cannot be used: {reason}"
            ) from error

    def newest(self) -> TlsConfig:
        """Made of the newest files that fit together."""
        return self._files.newest()

    def _load(self) -> TlsConfig:
        config = TlsConfig(
            certificate=self._certificate.read_bytes(),
            key=self._key.read_bytes(),
            ca=self._ca.read_bytes() if self._ca is not None else None,
            client_auth=self._client_auth,
        )
        warn_of_dates(self._certificate, "client.tls")
        return config


@dataclass(frozen=True, slots=True)
class PeerTlsSettings:
    """Where this member's certificate is, and whose it trusts."""

    certificate_file: Path
    """PEM, with the chain behind it."""
    key_file: Path
    ca_file: Path
    """PEM of those who sign members' certificates; best a CA of the ensemble's own."""
    peer_names: tuple[str, ...] = ()
    """Patterns (`*.raftkeeper.svc`): one of a member's DNS names must fit one. Empty: whoever the CA
    has signed is a member."""


class PeerTls:
    """The contexts of both roles, always from the newest files that fit together."""

    def __init__(self, settings: PeerTlsSettings) -> None:
        self._settings = settings
        paths = (settings.certificate_file, settings.key_file, settings.ca_file)
        try:
            self._files = FollowedFiles(paths, self._load, "peer.tls")
        except UNUSABLE as error:
            raise NodeError(f"peer.tls: {describe_unusable(error, paths)}") from error

    @property
    def reloads(self) -> int:
        """How often the files were read anew."""
        return self._files.reloads

    def server(self) -> ssl.SSLContext:
        """For a connection that came in."""
        return self._files.newest()[0]

    def client(self) -> ssl.SSLContext:
        """For one that goes out."""
        return self._files.newest()[1]

    def wrong_name(self, certificate: Mapping[str, object] | None) -> str:
        """Why the bearer of this certificate is no member; empty when it may be one."""
        if not self._settings.peer_names:
            return ""
        names = dns_names(certificate or {})
        if any(
            fnmatch.fnmatchcase(name.lower(), pattern.lower())
            for name in names
            for pattern in self._settings.peer_names
        ):
            return ""
        return f"its certificate is for {', '.join(names) or 'no DNS name'}"

    def _load(self) -> tuple[ssl.SSLContext, ssl.SSLContext]:
        settings = self._settings
        contexts = []
        for role in (ssl.PROTOCOL_TLS_SERVER, ssl.PROTOCOL_TLS_CLIENT):
            context = ssl.SSLContext(role)
            context.minimum_version = ssl.TLSVersion.TLSv1_2
            # Members are known by their CA and `peer_names`; the address that was dialed may be
            # a number or a service's.
            context.check_hostname = False
            context.verify_mode = ssl.CERT_REQUIRED
            trust(context, settings.ca_file)
            context.load_cert_chain(settings.certificate_file, settings.key_file)
            contexts.append(context)
        warn_of_dates(settings.certificate_file, "peer.tls")
        return contexts[0], contexts[1]


def dns_names(certificate: Mapping[str, object]) -> tuple[str, ...]:
    """The DNS names of a checked certificate, as `ssl` tells them."""
    names = certificate.get("subjectAltName", ())
    if not isinstance(names, Sequence):
        return ()
    return tuple(name for kind, name in names if kind == "DNS")


def trust(context: ssl.SSLContext, file: Path) -> None:
    """For a port: accepts every certificate that is in this file, or that is signed by one in it.

    OpenSSL by itself accepts only a root as the end of a chain. Java accepts any certificate of a truststore, and
    people rely on that: they put in an intermediate CA, or the members' own certificates, as ZooKeeper's own
    script does.
    """
    context.load_verify_locations(file)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN


def build_client_context(ca: Path | str | None) -> ssl.SSLContext:
    """For a client: accepts servers whose certificates this CA has signed, or one of the system's where it is None.

    From Python 3.13 on the default is strict and refuses a CA without the field for key usage, as `openssl req
    -x509` makes them. Who is trusted must not depend on the version of Python.
    """
    context = ssl.create_default_context(cafile=ca)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def warn_of_dates(file: Path, of: str, now_ms: int | None = None) -> None:
    """Logs what is wrong, or soon will be, with the dates of the first certificate in this PEM file.

    It is used all the same. A node that refused to start for it would take its part of the quorum, and
    every plain port, away from those who could still use them; and a clock that is wrong would do that
    to a good certificate. Of a chain only the first one is the node's: it is the one to be renewed.
    """
    try:
        since, until = _dates_in(file)
    except (OSError, ValueError) as error:
        log.warning("certificate.dates_unknown", setting=of, file=str(file), reason=str(error))
        return
    wall_ms = SystemClock.wall_ms() if now_ms is None else now_ms
    now = datetime.fromtimestamp(wall_ms / 1000, UTC)
    if until < now:
        log.warning(
            "certificate.expired",
            setting=of,
            file=str(file),
            expired=until.isoformat(),
            effect=_SHOWN,
            hint=_RENEWED,
        )
    elif since > now:
        log.warning(
            "certificate.not_yet_valid",
            setting=of,
            file=str(file),
            valid_from=since.isoformat(),
            effect=_SHOWN,
            hint=f"if the clock of this machine is right, {_RENEWED}",
        )
    elif until - now < timedelta(days=limits.CERTIFICATE_EXPIRY_WARNING_DAYS):
        log.warning(
            "certificate.expires_soon",
            setting=of,
            file=str(file),
            expires=until.isoformat(),
            hint=_RENEWED,
        )


def dates_of(certificate: bytes) -> tuple[datetime, datetime]:
    """From when to when a certificate in DER is good. ValueError when that cannot be read.

    Python's `ssl` tells dates only of CAs and of peers it has verified, so the engine's module reads them.
    """
    since, until = certificate_dates(certificate)
    return datetime.fromtimestamp(since, UTC), datetime.fromtimestamp(until, UTC)


def _dates_in(file: Path) -> tuple[datetime, datetime]:
    found = _CERTIFICATE.search(file.read_text(encoding="ascii", errors="replace"))
    if found is None:
        raise ValueError("there is no BEGIN CERTIFICATE in it")
    return dates_of(ssl.PEM_cert_to_DER_cert(found.group()))
