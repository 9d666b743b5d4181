"""TLS configuration for the client, peer and admin ports.

Certificates can be replaced at run time, and new connections pick them up (see `reloading_files`).
Client handshakes run in `node/crates/client-io`. An expired certificate causes a warning but is
still presented.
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
from raftkeeper.server.logs import get_logger
from raftkeeper.server.node_error import NodeError
from raftkeeper.server.reloading_files import UNUSABLE, ReloadingFiles, describe_unusable

if TYPE_CHECKING:
    from raftkeeper.server.settings.client_sections import Client

log = get_logger(__name__)

_CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", re.DOTALL)

_INVALID_EFFECT = "it is still presented, but peers that verify it will reject the connection"
_RENEW_HINT = "replace the file; no restart is needed"


class AdminTls:
    """Provides the admin port's TLS context, built from the latest valid certificate files."""

    def __init__(self, certificate: str, key: str, client_ca: str) -> None:
        """Load the files, or raise ssl.SSLError or OSError if they are unusable."""
        self._certificate = Path(certificate)
        self._key = Path(key) if key else self._certificate
        self._client_ca = Path(client_ca) if client_ca else None
        paths = (self._certificate, self._key, self._client_ca)
        self._files = ReloadingFiles(
            [path for path in paths if path is not None], self._load, "admin.tls"
        )
        self.context = self._build()
        """The TLS context of the admin listener. Each handshake switches to the latest certificates."""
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
        check_certificate_dates(self._certificate, "admin.tls")
        return context

    def _build(self) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        context.load_cert_chain(self._certificate, self._key)
        if self._client_ca is not None:
            trust(context, self._client_ca)
            # Client certificates are optional, because clients can authenticate with a token
            # instead.
            context.verify_mode = ssl.CERT_OPTIONAL
        return context


class ClientTls:
    """Provides the client port's TLS configuration, built from the latest valid certificate files.

    `Clients.reload_certificate` passes renewed certificates to the I/O threads.
    """

    def __init__(self, settings: "Client") -> None:
        """Load the files, or raise NodeError if they are unusable."""
        self._certificate = Path(settings.tls_certificate)
        self._key = Path(settings.tls_key or settings.tls_certificate)
        self._ca = Path(settings.tls_ca) if settings.tls_ca else None
        self._client_auth = settings.tls_client_auth
        paths = [path for path in (self._certificate, self._key, self._ca) if path is not None]
        try:
            self._files = ReloadingFiles(paths, self._load, "client.tls")
        except UNUSABLE as error:
            reason = describe_unusable(error, paths)
            raise NodeError(
                f"cannot load client.tls_certificate, tls_key or tls_ca: {reason}"
            ) from error

    def newest(self) -> TlsConfig:
        """Return the configuration from the latest valid files."""
        return self._files.newest()

    def _load(self) -> TlsConfig:
        config = TlsConfig(
            certificate=self._certificate.read_bytes(),
            key=self._key.read_bytes(),
            ca=self._ca.read_bytes() if self._ca is not None else None,
            client_auth=self._client_auth,
        )
        check_certificate_dates(self._certificate, "client.tls")
        return config


@dataclass(frozen=True, slots=True)
class PeerTlsSettings:
    """This member's certificate and the peers that it trusts."""

    certificate_file: Path
    """PEM file with the certificate followed by its chain."""
    key_file: Path
    ca_file: Path
    """PEM file with the CAs that sign members' certificates, ideally dedicated to this ensemble."""
    peer_names: tuple[str, ...] = ()
    """Patterns for the DNS names in peer certificates; at least one must match. If empty, names are not checked."""


class PeerTls:
    """Server and client TLS contexts for peer connections, using the latest valid certificate files."""

    def __init__(self, settings: PeerTlsSettings) -> None:
        self._settings = settings
        paths = (settings.certificate_file, settings.key_file, settings.ca_file)
        try:
            self._files = ReloadingFiles(paths, self._load, "peer.tls")
        except UNUSABLE as error:
            raise NodeError(f"peer.tls: {describe_unusable(error, paths)}") from error

    @property
    def reloads(self) -> int:
        """Number of times the files have been reloaded."""
        return self._files.reloads

    def server(self) -> ssl.SSLContext:
        """Return the context for incoming connections."""
        return self._files.newest()[0]

    def client(self) -> ssl.SSLContext:
        """Return the context for outgoing connections."""
        return self._files.newest()[1]

    def wrong_name(self, certificate: Mapping[str, object] | None) -> str:
        """Return why the certificate matches none of `peer_names`, or '' if it is acceptable."""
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
            # Skip host name verification, because the dialed address may be an IP address or a
            # service name. Peers are verified against the CA and `peer_names` instead.
            context.check_hostname = False
            context.verify_mode = ssl.CERT_REQUIRED
            trust(context, settings.ca_file)
            context.load_cert_chain(settings.certificate_file, settings.key_file)
            contexts.append(context)
        check_certificate_dates(settings.certificate_file, "peer.tls")
        return contexts[0], contexts[1]


def dns_names(certificate: Mapping[str, object]) -> tuple[str, ...]:
    """Return the DNS names in a certificate as decoded by `ssl`."""
    names = certificate.get("subjectAltName", ())
    if not isinstance(names, Sequence):
        return ()
    return tuple(name for kind, name in names if kind == "DNS")


def trust(context: ssl.SSLContext, file: Path) -> None:
    """Trust every certificate in `file` and any certificate signed by one of them.

    By default OpenSSL accepts only root certificates as trust anchors. Java accepts any certificate
    in a truststore, and ZooKeeper deployments rely on this by listing an intermediate CA or the
    members' own certificates.
    """
    context.load_verify_locations(file)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN


def build_client_context(ca: Path | str | None) -> ssl.SSLContext:
    """Create a client context that trusts `ca`, or the system's CAs if it is None.

    Strict verification is disabled. Python 3.13 enables it by default, and it rejects CAs without a
    key usage extension, such as those from `openssl req -x509`.
    """
    context = ssl.create_default_context(cafile=ca)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def check_certificate_dates(file: Path, setting: str, now_ms: int | None = None) -> None:
    """Warn if the first certificate in a PEM file is expired, not yet valid or about to expire.

    Invalid dates do not prevent startup, because the cause may only be a wrong clock. Refusing to start would cost
    the ensemble a voter and close the node's plaintext ports too.
    """
    try:
        since, until = _dates_in(file)
    except (OSError, ValueError) as error:
        log.warning("certificate.dates_unknown", setting=setting, file=str(file), reason=str(error))
        return
    wall_ms = SystemClock.wall_ms() if now_ms is None else now_ms
    now = datetime.fromtimestamp(wall_ms / 1000, UTC)
    if until < now:
        log.warning(
            "certificate.expired",
            setting=setting,
            file=str(file),
            expired=until.isoformat(),
            effect=_INVALID_EFFECT,
            hint=_RENEW_HINT,
        )
    elif since > now:
        log.warning(
            "certificate.not_yet_valid",
            setting=setting,
            file=str(file),
            valid_from=since.isoformat(),
            effect=_INVALID_EFFECT,
            hint=f"if this machine's clock is correct, {_RENEW_HINT}",
        )
    elif until - now < timedelta(days=limits.CERTIFICATE_EXPIRY_WARNING_DAYS):
        log.warning(
            "certificate.expires_soon",
            setting=setting,
            file=str(file),
            expires=until.isoformat(),
            hint=_RENEW_HINT,
        )


def dates_of(certificate: bytes) -> tuple[datetime, datetime]:
    """Return the validity period of a DER certificate, or raise ValueError if it cannot be parsed.

    Python's `ssl` exposes dates only for CAs and verified peers, so the engine parses them.
    """
    since, until = certificate_dates(certificate)
    return datetime.fromtimestamp(since, UTC), datetime.fromtimestamp(until, UTC)


def _dates_in(file: Path) -> tuple[datetime, datetime]:
    found = _CERTIFICATE.search(file.read_text(encoding="ascii", errors="replace"))
    if found is None:
        raise ValueError("the file contains no BEGIN CERTIFICATE block")
    return dates_of(ssl.PEM_cert_to_DER_cert(found.group()))
