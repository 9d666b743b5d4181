"""Refuses a configuration in which the certificate of any client also makes it a member or an administrator.

That is so if the peer or admin port trusts a CA of the clients, and asks for nothing but a certificate. The CAs are
compared by their keys, because two files often hold the same one.
"""

import ssl
from pathlib import Path

from raftkeeper._engine import certificate_key
from raftkeeper.server.ports.reloading_files import UNUSABLE, watched
from raftkeeper.server.ports.tls import certificates_in
from raftkeeper.server.settings.config import Config
from raftkeeper.server.settings.sources import ConfigError


def check_authorities(config: Config) -> None:
    """Raise ConfigError if the clients' CA is enough to use the peer port or the admin role."""
    client, peer, admin = config.client, config.peer, config.admin
    if not client.tls_port or client.tls_client_auth == "none":
        return
    problems = []
    has_other_proof = peer.tls_names or peer.secret_file or peer.kerberos_keytab
    if config.has_peer_port and not has_other_proof and _admits(peer.tls_ca, client.tls_ca):
        problems.append(
            f"peer.tls_ca ({peer.tls_ca}) trusts a CA in client.tls_ca ({client.tls_ca}), so any client could act as "
            "a member and read or change all data. List the members' names in peer.tls_names, set "
            "peer.secret_file, or give the members their own CA"
        )
    if not admin.tls_admin_names and _admits(admin.tls_client_ca, client.tls_ca):
        problems.append(
            f"admin.tls_client_ca ({admin.tls_client_ca}) trusts a CA in client.tls_ca ({client.tls_ca}), so any "
            "client would have the admin role. List the administrators in admin.tls_admin_names, or give them "
            "their own CA"
        )
    if problems:
        raise ConfigError(problems)


def guard_authorities(config: Config) -> None:
    """Apply `check_authorities` to every later reload of the TLS files that this process has loaded."""

    def veto() -> None:
        try:
            check_authorities(config)
        except ConfigError as error:
            raise ValueError("; ".join(error.problems)) from error

    for setting in ("client.tls", "peer.tls", "admin.tls"):
        if files := watched.get(setting):
            files.veto = veto


def _admits(ca_file: str, client_ca_file: str) -> bool:
    """Return whether a port that trusts `ca_file` accepts the certificates of a CA in `client_ca_file`."""
    if not ca_file or not client_ca_file:
        return False
    if ca_file == client_ca_file:
        return True
    trusted, of_clients = _read(Path(ca_file)), _read(Path(client_ca_file))
    # A renewed CA is another certificate with the same key. The key is searched for, because OpenSSL trusts some
    # certificates that the engine cannot parse.
    all_trusted = b"".join(trusted)
    if any(_public_key(one) in all_trusted for one in of_clients):
        return True
    # A client can send its intermediate CA along. Roots are not compared by name, because unrelated ones share names.
    issuers = {issuer for subject, issuer in _names(of_clients) if issuer != subject}
    return any(subject in issuers for subject, _ in _names(trusted))


def _read(file: Path) -> tuple[bytes, ...]:
    """Return the DER certificates in a file. The port that loads the file reports one that is unusable."""
    try:
        # A pipe can be read only once.
        return certificates_in(file) if file.is_file() else ()
    except UNUSABLE:
        return ()


def _names(certificates: tuple[bytes, ...]) -> list[tuple[object, object]]:
    """Return the subject and the issuer of each CA among DER certificates."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    try:
        context.load_verify_locations(cadata=b"".join(certificates))
    except UNUSABLE:
        return []
    return [(one["subject"], one["issuer"]) for one in context.get_ca_certs()]


def _public_key(certificate: bytes) -> bytes:
    """Return the encoded key of a DER certificate, or the whole certificate if the engine cannot parse it."""
    try:
        return certificate_key(certificate)
    except ValueError:
        return certificate
