"""Creation and parsing of the per-cluster CA and the leaf certificates of members and clients.

Keys use P-256, which is compact, fast and supported by every TLS library.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from raftkeeper_operator.api.names import certificate_name, ip_address_of

AUTHORITY_DAYS = 3650
"""Lifetime of the CA. It is long because clients keep the CA certificate in their configuration."""
LEAF_DAYS = 90
"""Lifetime of a leaf certificate. It is short so that a broken renewal is noticed early."""
CLIENT_DAYS = 36_500
"""Lifetime of the clients' CA and certificates. Not every client reloads them, and the list revokes them instead."""
BACKDATED = timedelta(minutes=5)
"""Amount by which certificates are backdated, to tolerate clock skew."""
COMMON_NAME_CHARACTERS_MAX = 64
"""Maximum length of an X.509 common name. Truncating it is harmless, because verification ignores the common name."""


class BadCertificate(ValueError):
    """The PEM data is not a valid certificate or key."""


@dataclass(frozen=True, slots=True)
class Issued:
    """A PEM-encoded certificate and private key."""

    certificate: str
    key: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class CertificateInfo:
    """The validity period of a certificate, and its DNS names and IP addresses."""

    not_before_ms: int
    not_after_ms: int
    names: frozenset[str]

    @property
    def renew_ms(self) -> int:
        """Time at which two thirds of the lifetime has elapsed."""
        return self.not_before_ms + (self.not_after_ms - self.not_before_ms) * 2 // 3


def make_authority(common_name: str, now_ms: int, *, days: int = AUTHORITY_DAYS) -> Issued:
    """Generate a self-signed CA that can sign only leaf certificates."""
    key = ec.generate_private_key(ec.SECP256R1())
    start = _start(now_ms)
    end = start + timedelta(days=days)
    builder = (
        _builder(_name(common_name), _name(common_name), key.public_key(), start=start, end=end)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_key_usage(signs_certificates=True), critical=True)
    )
    return _signed(builder, key, key)


def issue(authority: Issued, names: Sequence[str], now_ms: int) -> Issued:
    """Issue a leaf certificate for server and client authentication. It never outlives its CA."""
    common_name = next((n for n in names if len(n) <= COMMON_NAME_CHARACTERS_MAX), "raftkeeper")
    alternatives = [
        x509.IPAddress(address) if (address := ip_address_of(name)) else x509.DNSName(name)
        for name in names
    ]
    usages = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
    extensions = [x509.ExtendedKeyUsage(usages), x509.SubjectAlternativeName(alternatives)]
    return _leaf(authority, _name(common_name), extensions, now_ms, LEAF_DAYS)


def issue_client(authority: Issued, user_id: str, now_ms: int) -> Issued:
    """Issue a certificate for client authentication only, with the subject `UID=<user_id>`."""
    subject = x509.Name([x509.NameAttribute(NameOID.USER_ID, user_id)])
    usage = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH])
    return _leaf(authority, subject, [usage], now_ms, CLIENT_DAYS)


def identity_of(certificate: str) -> str:
    """Return the identity of a certificate from the clients' CA, as the members write it in an ACL."""
    return f"x509:{_certificate(certificate).subject.rfc4514_string()}"


def fingerprint_of(certificate: str) -> str:
    """Return the SHA-256 of a certificate's DER encoding, in hex."""
    return _certificate(certificate).fingerprint(hashes.SHA256()).hex()


def read_certificate_info(certificate: str) -> CertificateInfo:
    """Parse the first certificate in a PEM string. Raise BadCertificate if there is none."""
    found = _certificate(certificate)
    try:
        names = found.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        hosts = frozenset(
            certificate_name(str(name.value))
            for name in names
            if isinstance(name, x509.DNSName | x509.IPAddress)
        )
    except x509.ExtensionNotFound:
        hosts = frozenset()
    return CertificateInfo(_ms(found.not_valid_before_utc), _ms(found.not_valid_after_utc), hosts)


def is_signed_by(certificate: str, authority: str) -> bool:
    """Return whether the certificate was issued directly by this CA."""
    try:
        _certificate(certificate).verify_directly_issued_by(_certificate(authority))
    except ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm:
        return False
    return True


def key_matches(certificate: str, key: str) -> bool:
    """Return whether the private key matches the certificate."""
    return bool(_certificate(certificate).public_key() == _key(key).public_key())


def bundle(*certificates: str) -> str:
    """Concatenate PEM certificates, dropping empty strings and duplicates."""
    return "".join(dict.fromkeys(c.strip() + "\n" for c in certificates if c.strip()))


def certificates_in(pem: str) -> list[str]:
    """Split a PEM bundle into certificates. Return an empty list if any is malformed."""
    try:
        found = x509.load_pem_x509_certificates(pem.encode())
    except ValueError:
        return []
    return [certificate.public_bytes(serialization.Encoding.PEM).decode() for certificate in found]


def _leaf(
    authority: Issued,
    subject: x509.Name,
    extensions: Sequence[x509.ExtensionType],
    now_ms: int,
    days: int,
) -> Issued:
    ca = _certificate(authority.certificate)
    ca_key = _key(authority.key)
    key = ec.generate_private_key(ec.SECP256R1())
    start = _start(now_ms)
    end = min(start + timedelta(days=days), ca.not_valid_after_utc)
    builder = (
        _builder(subject, ca.subject, key.public_key(), start=start, end=end)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_key_usage(signs_certificates=False), critical=True)
    )
    issuer = x509.AuthorityKeyIdentifier.from_issuer_public_key(ca_key.public_key())
    for extension in (*extensions, issuer):
        builder = builder.add_extension(extension, critical=False)
    return _signed(builder, key, ca_key)


def _builder(
    subject: x509.Name,
    issuer: x509.Name,
    key: ec.EllipticCurvePublicKey,
    *,
    start: datetime,
    end: datetime,
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(start)
        .not_valid_after(end)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
    )


def _signed(
    builder: x509.CertificateBuilder,
    key: ec.EllipticCurvePrivateKey,
    signer: ec.EllipticCurvePrivateKey,
) -> Issued:
    certificate = builder.sign(signer, hashes.SHA256())
    pem = serialization.Encoding.PEM
    return Issued(
        certificate.public_bytes(pem).decode(),
        key.private_bytes(
            pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        ).decode(),
    )


def _name(common_name: str) -> x509.Name:
    short = common_name[:COMMON_NAME_CHARACTERS_MAX]
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, short)])


def _key_usage(*, signs_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not signs_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=signs_certificates,
        crl_sign=signs_certificates,
        encipher_only=False,
        decipher_only=False,
    )


def _certificate(pem: str) -> x509.Certificate:
    try:
        return x509.load_pem_x509_certificate(pem.encode())
    except ValueError as error:
        raise BadCertificate(f"invalid certificate: {error}") from error


def _key(pem: str) -> ec.EllipticCurvePrivateKey:
    try:
        key = serialization.load_pem_private_key(pem.encode(), password=None)
    except (ValueError, TypeError) as error:
        raise BadCertificate("invalid private key") from error
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise BadCertificate("the private key is not an elliptic curve key")
    return key


def _start(now_ms: int) -> datetime:
    return datetime.fromtimestamp(now_ms / 1000, UTC) - BACKDATED


def _ms(time: datetime) -> int:
    return round(time.timestamp() * 1000)
