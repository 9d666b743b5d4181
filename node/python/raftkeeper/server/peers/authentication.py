"""How two members prove to each other that they are members, on every new connection between them.

    dialer: hello     acceptor: challenge     dialer: proof     acceptor: welcome, proof

The proof is a certificate with TLS, and knowledge of a shared secret with `peer.secret_file`. A node that was given one
of these, or both, asks for it on every connection, whatever that is for. Whether a member with a good proof is the one
that is wanted is decided by the callers, with the functions of `handshake`.

A proof of the secret is an HMAC-SHA256, keyed by it, of the role of the end that gives it and of every byte that both
ends have sent so far: the nonces, the two hellos, and so the purpose of the connection. Therefore a proof is worthless
on another connection, for another purpose, and when it is sent back. The dialer proves first, because anybody can
connect to an open port. What follows on the connection is neither encrypted nor authenticated; only TLS does that
(ADR 11).

With `peer.kerberos_keytab` four more frames follow the hello, before a challenge (`member_tickets.py`):

    acceptor: its principal     dialer: a ticket for it     acceptor: proof of its key     dialer: a signature

Nothing here may log a secret.
"""

import hashlib
import hmac
import os
import secrets
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum
from pathlib import Path
from typing import Final, Protocol

from raftkeeper.server.followed_files import UNUSABLE, FollowedFiles, describe_unusable
from raftkeeper.server.node_error import NodeError
from raftkeeper.server.peers import codec, link_limits
from raftkeeper.server.peers.codec import CodecError
from raftkeeper.server.peers.handshake import (
    Hello,
    Refusal,
    RefusalCause,
    decode_hello,
    encode_hello,
    printable,
)
from raftkeeper.server.peers.peer_connection import PeerConnection
from raftkeeper.server.sasl.mechanism import LoginRefused
from raftkeeper.server.tls import PeerTls

LENGTH_MIN: Final = 32
"""Characters of a secret. Whoever a member dials gets a proof, and could find a short secret by trying them all."""
COUNT_MAX: Final = 4
"""Secrets in the file: an old and a new one while the secret is replaced, and two that somebody forgot to remove."""
NEW_BYTES: Final = 32
"""Random bytes in a secret that is made here."""
NONCE_BYTES: Final = 16
USER_SECRET_FILE: Final = Path(".raftkeeper/peer.secret")
"""In the home of the user who runs the members. Used on loopback, when neither a secret file nor TLS is configured."""


class Role(Enum):
    """The end that gives a proof. It is part of the proof, so that a proof cannot be sent back to its sender."""

    DIALER = b"raftkeeper peer dialer"
    ACCEPTOR = b"raftkeeper peer acceptor"


def parse_secrets(text: bytes) -> tuple[bytes, ...]:
    """One secret a line. Raises ValueError; its text never contains a secret."""
    known = tuple(line.strip() for line in text.split(b"\n") if line.strip())
    if not known:
        raise ValueError("there is no secret in it; `raftkeeper secret create` makes one")
    if len(known) > COUNT_MAX:
        raise ValueError(f"there are {len(known)} secrets in it, and at most {COUNT_MAX} count")
    if min(map(len, known)) < LENGTH_MIN:
        raise ValueError(f"a secret in it is shorter than {LENGTH_MIN} characters")
    return known


def make_secret_file(path: Path) -> None:
    """Makes a file with a new secret that only its owner can read. A crash leaves no half-written one.

    Raises FileExistsError, and other OSErrors.
    """
    unfinished = path.with_name(f".{path.name}.{secrets.token_hex(4)}")
    try:
        unfinished.touch(mode=0o600)
        with unfinished.open("w", encoding="ascii") as file:
            file.write(f"{secrets.token_urlsafe(NEW_BYTES)}\n")
            file.flush()
            os.fsync(file.fileno())  # or a power cut could leave the name and no secret behind it
        path.hardlink_to(unfinished)
    finally:
        unfinished.unlink(missing_ok=True)


def ensure_user_secret() -> Path:
    """The file with the secret of all members that this user runs on this machine. Makes it when it is missing."""
    path = Path("~") / USER_SECRET_FILE
    try:
        path = path.expanduser()
        path.parent.mkdir(mode=0o700, exist_ok=True)
        if not path.exists():
            with suppress(FileExistsError):  # another member has just made it
                make_secret_file(path)
    except (OSError, RuntimeError) as error:
        # A RuntimeError says that the user has no home, as in some containers.
        reason = error.strerror if isinstance(error, OSError) else error
        raise NodeError(
            f"{path}, the secret of members on one machine, cannot be made: {reason}; make one elsewhere"
            " with `raftkeeper secret create FILE`, and set peer.secret_file on all members"
        ) from error
    return path


class SecretFile:
    """The secrets of a file, which is read again when it has changed."""

    def __init__(self, path: Path) -> None:
        """Raises NodeError when it cannot be used."""
        self._path = path
        try:
            self._files = FollowedFiles((path,), self._load, "peer.secret_file")
        except UNUSABLE as error:
            raise NodeError(f"peer.secret_file: {describe_unusable(error, (path,))}") from error

    def newest(self) -> tuple[bytes, ...]:
        """The secrets that are in the file now."""
        return self._files.newest()

    def _load(self) -> tuple[bytes, ...]:
        try:
            return parse_secrets(self._path.read_bytes())
        except ValueError as error:
            raise ValueError(f"{self._path}: {error}") from error


def encode_challenge() -> bytes:
    """Asks the dialer for a proof. The random bytes keep it from sending an old one again."""
    return codec.pack({"challenge": secrets.token_bytes(NONCE_BYTES)})


def is_challenge(body: bytes) -> bool:
    """Whether this frame asks for a proof. Raises CodecError."""
    value = codec.unpack(body)
    return isinstance(value, dict) and "challenge" in value


class Transcript:
    """All frames of one handshake so far, and the proofs computed from them. Each end keeps one."""

    def __init__(self, known: tuple[bytes, ...]) -> None:
        self._known = known
        self._said = hashlib.sha256()

    def add(self, body: bytes) -> bytes:
        """Adds the next frame, of either end, and returns it unchanged."""
        self._said.update(len(body).to_bytes(4, "little") + body)
        return body

    def digest(self) -> bytes:
        """Of all frames so far."""
        return self._said.digest()

    def prove(self, role: Role) -> bytes:
        """The frame that proves all secrets this end knows. The other end may know only one of them."""
        nonce = secrets.token_bytes(NONCE_BYTES)
        proofs = [self._proof(secret, role, nonce) for secret in self._known]
        return self.add(codec.pack({"nonce": nonce, "proofs": proofs}))

    def is_proven(self, body: bytes, role: Role) -> bool:
        """Whether this frame of the other end, which has this role, proves a secret that is known here.

        Raises CodecError when it is not a frame made by `prove`.
        """
        value = codec.unpack(body)
        nonce, proofs = (
            (value.get("nonce"), value.get("proofs")) if isinstance(value, dict) else (None, None)
        )
        if type(nonce) is not bytes or type(proofs) is not tuple or len(proofs) > COUNT_MAX:
            raise codec.CodecError("something else where a proof should be")
        if not all(type(proof) is bytes for proof in proofs):
            raise codec.CodecError("a proof that is no bytes")
        expected = [self._proof(secret, role, nonce) for secret in self._known]
        self.add(body)
        return any(hmac.compare_digest(good, proof) for good in expected for proof in proofs)

    def _proof(self, secret: bytes, role: Role, nonce: bytes) -> bytes:
        message = role.value + self._said.digest() + hashlib.sha256(nonce).digest()
        return hmac.digest(secret, message, "sha256")


SAME_FILE = "put the same peer.secret_file on all members"
KERBEROS_ON_ALL = "set peer.kerberos_keytab on all members or on none"

Sign = Callable[[bytes, bytes], bytes]
"""(the acceptor's proof, digest of the handshake so far): checks the first, and returns a signature of the second."""
Verify = Callable[[bytes, bytes], None]
"""(that signature, the same digest)."""


class Tickets(Protocol):
    """Kerberos of one node. Each step raises LoginRefused for whatever is wrong."""

    principal: str

    async def show(self, principal: str) -> tuple[bytes, Sign]:
        """A ticket for this member, and the next step."""

    def accept(self, ticket: bytes) -> tuple[bytes, Verify]:
        """Checks that it is a member's ticket. Returns the proof of the own key, and the next step."""


@dataclass(slots=True)
class Credentials:
    """By what this node proves that it is a member, and what it asks the other end for."""

    tls: PeerTls | None = None
    secret_file: SecretFile | None = None
    tickets: Tickets | None = None

    def begin_transcript(self) -> Transcript:
        """For one new connection, with the secrets that are in the file now."""
        return Transcript(self.secret_file.newest() if self.secret_file else ())

    def judge_name(self, connection: PeerConnection) -> Refusal | None:
        """Why the other end's certificate is not a member's; None when it is, and without TLS."""
        if self.tls is None or connection.transport is None:
            return None
        tls_object = connection.transport.get_extra_info("ssl_object")
        wrong = self.tls.wrong_name(tls_object.getpeercert() if tls_object else None)
        if not wrong:
            return None
        return Refusal(RefusalCause.NAME, f"{wrong}, which peer.tls_names does not allow")


@dataclass(frozen=True, slots=True)
class AcceptedPeer:
    """A node that has connected to us, after the handshake."""

    connection: PeerConnection
    hello: Hello
    refusal: Refusal | None
    """Why it is not taken for a member; not even its id in `hello` can be trusted then."""
    transcript: Transcript
    is_challenged: bool
    """It was asked for a proof, so it expects one from us."""

    def welcome(self, hello: Hello) -> None:
        """Answers with our own hello, and the proof that goes with it."""
        self.connection.say(self.transcript.add(encode_hello(hello)))
        if self.is_challenged:
            self.connection.say(self.transcript.prove(Role.ACCEPTOR))


async def accept_handshake(connection: PeerConnection, credentials: Credentials) -> AcceptedPeer:
    """The handshake at the end that was dialed. Raises ConnectionClosed, CodecError."""
    transcript = credentials.begin_transcript()
    body = transcript.add(await _receive(connection))
    hello = decode_hello(body)
    if not isinstance(hello, Hello):
        raise CodecError("something else where a hello should be")
    refusal = credentials.judge_name(connection)
    if refusal is None and credentials.tickets is not None:
        refusal = await _ask_for_ticket(connection, transcript, credentials.tickets)
    is_challenged = refusal is None and credentials.secret_file is not None
    if is_challenged:
        connection.say(transcript.add(encode_challenge()))
        if not transcript.is_proven(await _receive(connection), Role.DIALER):
            refusal = Refusal(
                RefusalCause.SECRET, f"you do not know the ensemble's secret: {SAME_FILE}"
            )
    return AcceptedPeer(connection, hello, refusal, transcript, is_challenged)


async def dial_handshake(
    connection: PeerConnection, hello: Hello, credentials: Credentials
) -> tuple[Hello | Refusal, bool]:
    """The handshake at the end that has dialed. Raises ConnectionClosed, CodecError.

    Returns the other end's hello, or a refusal and whether it is ours.
    """
    if (refusal := credentials.judge_name(connection)) is not None:
        return refusal, True
    transcript = credentials.begin_transcript()
    connection.say(transcript.add(encode_hello(hello)))
    body = transcript.add(await _receive(connection))
    if credentials.tickets is not None or _field(body, "principal") is not None:
        try:
            refusal = await _show_ticket(connection, transcript, credentials.tickets, body)
        except LoginRefused as error:
            return Refusal(RefusalCause.TICKET, printable(str(error))), True
        if refusal is not None:
            return refusal, False
        body = transcript.add(await _receive(connection))
    is_challenged = is_challenge(body)
    if is_challenged:
        connection.say(transcript.prove(Role.DIALER))
        body = transcript.add(await _receive(connection))
    answer = decode_hello(body)
    if isinstance(answer, Refusal):
        return answer, False
    is_proven = is_challenged and transcript.is_proven(await _receive(connection), Role.ACCEPTOR)
    if credentials.secret_file is not None and not is_proven:
        return Refusal(
            RefusalCause.SECRET, f"it does not know the ensemble's secret: {SAME_FILE}"
        ), True
    return answer, False


async def _ask_for_ticket(
    connection: PeerConnection, transcript: Transcript, tickets: Tickets
) -> Refusal | None:
    """Why the dialer is no member by Kerberos; None when it is one."""
    nonce = secrets.token_bytes(NONCE_BYTES)
    connection.say(transcript.add(codec.pack({"principal": tickets.principal, "nonce": nonce})))
    try:
        proof, verify = tickets.accept(await _receive_token(connection, transcript))
        connection.say(transcript.add(codec.pack({"token": proof})))
        said = transcript.digest()
        verify(await _receive_token(connection, transcript), said)
    except LoginRefused as error:
        return Refusal(RefusalCause.TICKET, printable(str(error)))
    return None


async def _receive_token(connection: PeerConnection, transcript: Transcript) -> bytes:
    body = await connection.receive(link_limits.TICKET_BYTES_MAX, link_limits.HANDSHAKE_TIMEOUT_S)
    token = _field(transcript.add(body), "token")
    if type(token) is not bytes:
        raise CodecError("something else where a token of Kerberos should be")
    return token


async def _show_ticket(
    connection: PeerConnection, transcript: Transcript, tickets: Tickets | None, body: bytes
) -> Refusal | None:
    """`body` is the acceptor's first frame. Returns its refusal, or None when both ends are members by Kerberos.

    Raises LoginRefused where this end refuses.
    """
    if tickets is None:
        raise LoginRefused(f"it asks for a ticket: {KERBEROS_ON_ALL}")
    principal = _field(body, "principal")
    if type(principal) is str and principal.isprintable():
        ticket, sign = await tickets.show(principal)
        connection.say(transcript.add(codec.pack({"token": ticket})))
        body = transcript.add(await _receive(connection))
        if type(proof := _field(body, "token")) is bytes:
            signature = sign(proof, transcript.digest())
            connection.say(transcript.add(codec.pack({"token": signature})))
            return None
    if not is_challenge(body) and isinstance(answer := decode_hello(body), Refusal):
        return answer
    raise LoginRefused(f"it does not prove a principal: {KERBEROS_ON_ALL}")


def _field(body: bytes, name: str) -> object:
    value = codec.unpack(body)
    return value.get(name) if isinstance(value, dict) else None


async def _receive(connection: PeerConnection) -> bytes:
    return await connection.receive(link_limits.HELLO_BYTES_MAX, link_limits.HANDSHAKE_TIMEOUT_S)
