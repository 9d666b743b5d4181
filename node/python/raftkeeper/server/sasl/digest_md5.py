"""DIGEST-MD5 (RFC 2831), the server's half, as clients of ZooKeeper speak it: a password that is not sent.

No library has this half. The mechanism is old and its hash is weak, so whoever can listen can guess passwords: it
belongs behind TLS. It is here because clients that are configured for ZooKeeper use it.
"""

import hmac
import re
import secrets
from collections.abc import Callable, Mapping
from hashlib import md5
from pathlib import Path

from raftkeeper.server.followed_files import FollowedFiles
from raftkeeper.server.sasl.mechanism import Answer, LoginRefused

REALM = "zk-sasl-md5"
"""ZooKeeper's. Its clients have it built in, as the name of the server too."""

SERVICE = "zookeeper/"
"""How the address begins that a client puts into its answer."""

NONCE_BYTES = 24

RESPONSE_BYTES_MAX = 4096
"""The limit in RFC 2831, section 2.1.2."""

_FIELD = re.compile(r'\s*([\w-]+)=(?:"((?:[^"\\]|\\.)*)"|([^",\s]*))\s*(?:,|$)', re.DOTALL)
_ESCAPED = re.compile(r"\\(.)", re.DOTALL)


class PasswordMechanism:
    """The mechanism, with the users of a file: `user:password`, one in a line. It is read again when it changes."""

    def __init__(self, users_file: Path) -> None:
        """Raises OSError or ValueError when the file cannot be used."""
        self._users = FollowedFiles(
            [users_file], lambda: read_users(users_file), "auth.sasl_users_file"
        )

    def begin(self) -> "PasswordExchange":
        """The newest users count."""
        return PasswordExchange(self._users.newest().get, secrets.token_urlsafe(NONCE_BYTES))


class PasswordExchange:
    """One login: the client sends an empty token, is given a nonce, and proves that it knows the password."""

    def __init__(self, password_of: Callable[[str], str | None], nonce: str) -> None:
        self._password_of = password_of
        self._nonce = nonce
        self._is_challenged = False

    def step(self, token: bytes) -> Answer:
        """Raises LoginRefused."""
        if not self._is_challenged:
            self._is_challenged = True
            return Answer(
                f'realm="{REALM}",nonce="{self._nonce}",qop="auth",charset=utf-8,algorithm=md5-sess'.encode()
            )
        fields = parse_fields(token)
        uri = fields.get("digest-uri", "")
        if fields.get("nonce") != self._nonce or fields.get("nc") != "00000001":
            raise LoginRefused("the answer belongs to another login")
        if fields.get("qop", "auth") != "auth" or not uri.startswith(SERVICE):
            raise LoginRefused("the answer asks for what is not offered")
        coding = "utf-8" if fields.get("charset") == "utf-8" else "latin-1"
        try:
            user = fields.get("username", "").encode("latin-1").decode(coding)
        except UnicodeDecodeError:
            raise LoginRefused("the user's name is not in the coding that it names") from None
        password = self._password_of(user)
        # An unknown user takes as long as a wrong password.
        expected = prove(user, password or "", fields, f"AUTHENTICATE:{uri}")
        is_proven = hmac.compare_digest(expected.encode(), fields.get("response", "").encode())
        if password is None or not is_proven:
            raise LoginRefused(f"user {user!r} is not known, or has another password")
        return Answer(f"rspauth={prove(user, password, fields, f':{uri}')}".encode(), user)


def prove(user: str, password: str, fields: Mapping[str, str], request: str) -> str:
    """The hash that only somebody who knows the password can make. Client and server differ in `request`."""
    realm = fields.get("realm", "").encode("latin-1")
    secret = _hash(_coded(user) + b":" + realm + b":" + _coded(password))
    parts = [fields.get("nonce", ""), fields.get("cnonce", "")]
    if "authzid" in fields:
        parts.append(fields["authzid"])
    session = _hash(secret + f":{':'.join(parts)}".encode("latin-1")).hex()
    asked = _hash(request.encode("latin-1")).hex()
    counted = f"{fields.get('nonce', '')}:{fields.get('nc', '')}:{fields.get('cnonce', '')}"
    return _hash(f"{session}:{counted}:auth:{asked}".encode("latin-1")).hex()


def parse_fields(token: bytes) -> dict[str, str]:
    """The fields of a client's answer. A character stands for a byte. Raises LoginRefused."""
    if len(token) > RESPONSE_BYTES_MAX:
        raise LoginRefused(
            f"DIGEST-MD5 response of {len(token)} bytes exceeds the limit of {RESPONSE_BYTES_MAX}"
        )
    text, at = token.decode("latin-1"), 0
    fields: dict[str, str] = {}
    while at < len(text):
        found = _FIELD.match(text, at)
        if not found or found[1] in fields:
            raise LoginRefused("the answer is not in the form of DIGEST-MD5")
        quoted, plain = found[2], found[3]
        fields[found[1]] = plain if quoted is None else _ESCAPED.sub(r"\1", quoted)
        at = found.end()
    return fields


def read_users(file: Path) -> dict[str, str]:
    """Passwords by user. Raises OSError or ValueError."""
    users: dict[str, str] = {}
    for number, line in enumerate(file.read_text(encoding="utf-8").splitlines(), 1):
        user, colon, password = line.partition(":")
        if not line.strip():
            continue
        if not user or not colon or not password:
            raise ValueError(f"{file}, line {number}: must look like user:password")
        users[user] = password
    return users


def _coded(text: str) -> bytes:
    """RFC 2831: a name is hashed in ISO 8859-1 where that has all its letters."""
    try:
        return text.encode("latin-1")
    except UnicodeEncodeError:
        return text.encode()


def _hash(data: bytes) -> bytes:
    return md5(data, usedforsecurity=False).digest()
