"""Checks of certificates that users provide: which CAs they depend on, and what they may be used for.

These checks explain a problem in the status, and keep pods from being restarted into it. OpenSSL decides whether a
connection is accepted.
"""

from collections.abc import Sequence

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from cryptography.x509.oid import ExtendedKeyUsageOID

from raftkeeper_operator.tls.authority import is_signed_by, read_certificate_info

ISSUERS_MAX = 8
"""Maximum number of issuers to follow. It ends the search among CAs that have signed each other."""
PEER_USAGES = {
    "serverAuth": ExtendedKeyUsageOID.SERVER_AUTH,
    "clientAuth": ExtendedKeyUsageOID.CLIENT_AUTH,
}


def certification_path(chain: Sequence[str], authorities: Sequence[str]) -> list[str]:
    """Return the first certificate of `chain`, followed by its issuers as far as they are known.

    `chain` and `authorities` are the PEM certificates of tls.crt and ca.crt. Like OpenSSL, prefer an issuer
    in ca.crt. Of several, take the last to expire, because a renewal can leave the old one in the file.
    """
    path = [chain[0]]
    while len(path) <= ISSUERS_MAX:
        last = path[-1]
        if last in authorities and _is_root(last):
            break  # a trusted root ends the path, even if another CA has signed its key too
        issuers = _issuers(path, authorities) or _issuers(path, chain)
        if not issuers:
            break  # the issuer is in neither file
        path.append(max(issuers, key=expiry_ms))
    return path


def expiry_ms(certificate: str) -> int:
    """Return the time at which a PEM certificate expires."""
    return read_certificate_info(certificate).not_after_ms


def missing_peer_usages(certificate: str) -> list[str]:
    """Return the extended key usages that a member needs, and that a PEM certificate rules out."""
    extensions = x509.load_pem_x509_certificate(certificate.encode()).extensions
    try:
        allowed = extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    except x509.ExtensionNotFound:
        return []  # without the extension, every usage is allowed
    return [name for name, usage in PEER_USAGES.items() if usage not in allowed]


def why_key_is_unusable(certificate: str, key: str) -> str:
    """Return why a node cannot use a PEM key with a PEM certificate, as a phrase that follows its name, or ''."""
    try:
        # Validating an RSA key can block the event loop for a second, and this one never signs anything here.
        loaded = load_pem_private_key(key.encode(), None, unsafe_skip_rsa_key_validation=True)
        certified = x509.load_pem_x509_certificate(certificate.encode()).public_key()
    except UnsupportedAlgorithm:
        return ""  # OpenSSL may support it, and the members report it if not
    except TypeError:
        return "is encrypted; use an unencrypted key"
    except ValueError:
        return "is not a private key in PEM format"
    if loaded.public_key() != certified:
        return "does not match the certificate; put in the key for which it was issued"
    return ""


def _is_root(certificate: str) -> bool:
    return is_signed_by(certificate, certificate)


def _issuers(path: Sequence[str], candidates: Sequence[str]) -> list[str]:
    return [one for one in candidates if one not in path and is_signed_by(path[-1], one)]
