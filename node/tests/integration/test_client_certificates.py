"""Differential test: the client port accepts no certificate chain that OpenSSL rejects.

Each chain is valid except for one or two variations. OpenSSL is configured as on the admin port.
"""

import random
import socket
import ssl
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address, ip_network
from itertools import product
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID as Purpose
from cryptography.x509.oid import ExtensionOID, NameOID
from tests.unit.server.ports.test_tls import handshake

from harness.cluster import Node
from raftkeeper._engine import TlsConfig
from raftkeeper.server.ports.tls import AdminTls

SEED = 1
RANDOM_CHAINS = 100
NOW, DAY = datetime.now(UTC), timedelta(days=1)


@dataclass
class Draft:
    """The contents of a certificate before it is signed."""

    name: list[x509.NameAttribute[str]]
    extensions: dict[x509.ObjectIdentifier, tuple[x509.ExtensionType, bool]] = field(
        default_factory=dict
    )
    valid_from: datetime = NOW - DAY
    key: ec.EllipticCurvePrivateKey = field(
        default_factory=lambda: ec.generate_private_key(ec.SECP256R1())
    )
    has_wrong_signature: bool = False
    has_issuers_name: bool = False


Variation = Callable[[Draft], object]


def extension(value: x509.ExtensionType, *, critical: bool = False) -> Variation:
    return lambda draft: draft.extensions.update({value.oid: (value, critical)})


def raw(oid: str, der: str, *, critical: bool = False) -> Variation:
    value = x509.UnrecognizedExtension(x509.ObjectIdentifier(oid), bytes.fromhex(der))
    return extension(value, critical=critical)


def permitted(name: x509.GeneralName) -> Variation:
    return extension(x509.NameConstraints([name], None), critical=True)


def attribute(oid: x509.ObjectIdentifier, value: str) -> Variation:
    return lambda draft: draft.name.append(x509.NameAttribute(oid, value))


def alternative(name: x509.GeneralName) -> Variation:
    return extension(x509.SubjectAlternativeName([name]))


TENANT = x509.DirectoryName(x509.Name.from_rfc4514_string("O=Tenant"))

VARIATIONS: dict[str, Variation] = {
    "none": lambda _: None,
    "expired": lambda draft: setattr(draft, "valid_from", NOW - 9 * DAY),
    "not yet valid": lambda draft: setattr(draft, "valid_from", NOW + DAY),
    "wrong signature": lambda draft: setattr(draft, "has_wrong_signature", True),
    "issuer's name": lambda draft: setattr(draft, "has_issuers_name", True),
    "no basic constraints": lambda draft: draft.extensions.pop(ExtensionOID.BASIC_CONSTRAINTS, 0),
    "not a CA": extension(x509.BasicConstraints(ca=False, path_length=None)),
    **{
        f"path length {length}": extension(x509.BasicConstraints(ca=True, path_length=length))
        for length in range(3)
    },
    "may sign data": raw("2.5.29.15", "03020780"),
    "may encipher keys": raw("2.5.29.15", "03020520"),
    "may sign certificates": raw("2.5.29.15", "03020204"),
    "malformed key usage": raw("2.5.29.15", "0500"),
    "for clients": extension(x509.ExtendedKeyUsage([Purpose.CLIENT_AUTH])),
    "for servers": extension(x509.ExtendedKeyUsage([Purpose.SERVER_AUTH])),
    "for any purpose": extension(x509.ExtendedKeyUsage([Purpose.ANY_EXTENDED_KEY_USAGE])),
    "Netscape client": raw("2.16.840.1.113730.1.1", "03020780"),
    "Netscape server": raw("2.16.840.1.113730.1.1", "03020640"),
    "unknown extension": raw("1.2.3.4", "0500"),
    "unknown critical extension": raw("1.2.3.4", "0500", critical=True),
    "critical policy": raw("2.5.29.32", "3007300506032a0304", critical=True),
    "proxy": raw("1.3.6.1.5.5.7.1.14", "300c300a06082b06010505071501"),
    "AS numbers": raw("1.3.6.1.5.5.7.1.8", "3007a0053003020101"),
    "malformed distribution points": raw("2.5.29.31", "0500"),
    "other key ID": extension(x509.SubjectKeyIdentifier(b"other")),
    "other issuer key ID": extension(x509.AuthorityKeyIdentifier(b"other", None, None)),
    "other issuer serial": extension(x509.AuthorityKeyIdentifier(None, [TENANT], 7)),
    "no issuer key ID": lambda one: one.extensions.pop(ExtensionOID.AUTHORITY_KEY_IDENTIFIER, 0),
    "permits a domain": permitted(x509.DNSName("in.example")),
    "permits a network": permitted(x509.IPAddress(ip_network("10.0.0.0/8"))),
    "permits a mail domain": permitted(x509.RFC822Name("in.example")),
    "permits a directory": permitted(TENANT),
    "DNS name inside": alternative(x509.DNSName("a.in.example")),
    "DNS name outside": alternative(x509.DNSName("a.out.example")),
    "address outside": alternative(x509.IPAddress(ip_address("192.0.2.1"))),
    "mail name outside": alternative(x509.RFC822Name("a@out.example")),
    "common name inside": attribute(NameOID.COMMON_NAME, "a.in.example"),
    "common name outside": attribute(NameOID.COMMON_NAME, "a.out.example"),
    "subject mail outside": attribute(NameOID.EMAIL_ADDRESS, "a@out.example"),
}


@dataclass(frozen=True)
class Chain:
    """A chain in which position 0 is the client's certificate, and the last position is a self-signed root."""

    length: int
    trusted: tuple[int, ...]
    variations: tuple[tuple[int, str], ...]

    @property
    def is_documented_as_rejected(self) -> bool:
        """Whether docs/operating/tls.md says that the client port rejects this chain even if OpenSSL accepts it."""
        names = [name for _, name in self.variations]
        is_constrained = any(name.startswith("permits") for name in names)
        return any(
            name in {"critical policy", "AS numbers", "permits a directory"}
            or (is_constrained and name.startswith(("common name", "mail name", "subject mail")))
            or (position == 0 and name.startswith("path length") and self.trusted != (0,))
            or (position == 1 and self.trusted == (0, 1) and name == "proxy")
            or (position in self.trusted and name == "malformed key usage")
            for position, name in self.variations
        )


SHAPES = [(1, (0,)), (2, (0,)), (2, (1,)), (2, (0, 1)), (3, (1,)), (3, (2,)), (4, (2,)), (4, (3,))]


def generate_chains() -> Iterator[Chain]:
    """Yield each variation at each position, each name below each constraint, and random pairs."""
    for (length, trusted), name in product(SHAPES, VARIATIONS):
        for position in range(max(trusted) + 1):
            yield Chain(length, trusted, ((position, name),))
    names = [name for name in VARIATIONS if name.endswith(("inside", "outside"))]
    constraints = [name for name in VARIATIONS if name.startswith("permits")]
    for name, constraint, (low, high) in product(names, constraints, [(0, 1), (0, 2), (1, 2)]):
        yield Chain(3, (2,), ((low, name), (high, constraint)))
    rng = random.Random(SEED)
    for length, trusted in rng.choices(SHAPES, k=RANDOM_CHAINS):
        pair = ((rng.randrange(length), name) for name in rng.sample([*VARIATIONS], 2))
        yield Chain(length, trusted, tuple(pair))


def issue(chain: Chain, number: int) -> tuple[list[bytes], bytes]:
    """Return the chain's PEM certificates and the client's key. `number` makes the names unique."""
    certificates: list[bytes] = []
    issuer = None
    for position in reversed(range(chain.length)):
        draft = Draft([x509.NameAttribute(NameOID.COMMON_NAME, f"chain {number} at {position}")])
        issuer = issuer or draft
        extension(x509.BasicConstraints(ca=position > 0, path_length=None), critical=True)(draft)
        extension(x509.SubjectKeyIdentifier.from_public_key(draft.key.public_key()))(draft)
        issuer_key = issuer.key.public_key()
        extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer_key))(draft)
        for name in (name for at, name in chain.variations if at == position):
            VARIATIONS[name](draft)
        if draft.has_issuers_name:
            draft.name = issuer.name
        builder = x509.CertificateBuilder(
            x509.Name(issuer.name),
            x509.Name(draft.name),
            draft.key.public_key(),
            x509.random_serial_number(),
            draft.valid_from,
            draft.valid_from + 3 * DAY,
        )
        for value, critical in draft.extensions.values():
            builder = builder.add_extension(value, critical)
        signer = Draft([]) if draft.has_wrong_signature else issuer
        certificates.insert(0, builder.sign(signer.key, hashes.SHA256()).public_bytes(Encoding.PEM))
        issuer = draft
    return certificates, draft.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def build_client(file: Path, pems: Sequence[bytes]) -> ssl.SSLContext | None:
    """Return a client that presents the certificates, or None if they are too malformed for it to load."""
    file.write_bytes(b"".join(pems))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    try:
        context.load_cert_chain(file)
    except ssl.SSLError:
        return None
    return context


def openssl_accepts(server: ssl.SSLContext, client: ssl.SSLContext) -> bool:
    try:
        handshake(server, client)
    except ssl.SSLError:
        return False
    return True


def node_accepts(node: Node, client: ssl.SSLContext) -> bool:
    try:
        with client.wrap_socket(socket.create_connection((node.host, node.tls_port), 60)) as sock:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            sock.sendall(b"ruok")
            return sock.recv(4) == b"imok"
    except ssl.SSLError, ConnectionError:
        return False


def loads_as_ca_file(node: Node, trusted: bytes) -> bool:
    own = node.certificate.read_bytes()
    try:
        TlsConfig(certificate=own, key=own, ca=trusted, client_auth="need")
    except ValueError:
        return False
    return True


@pytest.mark.slow
def test_client_port_accepts_no_chain_that_openssl_rejects(tmp_path: Path) -> None:
    ca = tmp_path / "trusted.pem"
    node = Node(tmp_path, tls=True, client_tls_ca=ca, client_tls_client_auth="need")
    clients, store = {}, []
    for number, chain in enumerate(generate_chains()):
        certificates, key = issue(chain, number)
        trusted = b"".join(certificates[position] for position in chain.trusted)
        client = build_client(
            tmp_path / "client.pem", [*certificates[: max(*chain.trusted, 1)], key]
        )
        if client is not None and loads_as_ca_file(node, trusted):
            clients[chain] = client
            store.append(trusted)
    ca.write_bytes(b"".join(store))
    with node:
        server = AdminTls(str(node.certificate), "", str(ca)).newest()
        theirs = {chain for chain, client in clients.items() if openssl_accepts(server, client)}
        ours = {chain for chain, client in clients.items() if node_accepts(node, client)}
    assert len(clients) / 4 < len(theirs) < len(clients) * 3 / 4
    assert [chain for chain in clients if chain in ours - theirs] == []
    assert [chain for chain in theirs - ours if not chain.is_documented_as_rejected] == []
