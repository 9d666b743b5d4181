"""The client side of SASL DIGEST-MD5 (RFC 2831). It does no I/O."""

import secrets

from raftkeeper.protocol import sasl


class PasswordLogin:
    """The client side of one DIGEST-MD5 exchange for a `user:password` credential.

    The caller first sends an empty token. It then answers the server's challenge with `respond`, and checks the
    server's final token with `verify`.
    """

    def __init__(
        self, credential: str, service: str = sasl.SERVICE, realm: str = sasl.REALM
    ) -> None:
        self._uri = service + realm
        self._user, _, self._password = credential.partition(":")
        self._fields = {
            "username": self._user.replace("\\", "\\\\").replace('"', '\\"'),
            "realm": realm,
            "cnonce": secrets.token_urlsafe(sasl.NONCE_BYTES),
            "nc": "00000001",
            "digest-uri": self._uri,
        }

    def respond(self, challenge: bytes) -> bytes:
        """Return the response to the server's challenge, which proves that the client knows the password."""
        self._fields["nonce"] = _field(challenge, "nonce")
        fields = {**self._fields, "response": self._prove(f"AUTHENTICATE:{self._uri}")}
        quoted = "".join(f'{name}="{value}",' for name, value in fields.items())
        return f"{quoted}qop=auth,charset=utf-8".encode()

    def verify(self, token: bytes) -> bool:
        """Return whether the server's final token proves that the server also knows the password."""
        return _field(token, "rspauth") == self._prove(f":{self._uri}")

    def _prove(self, request: str) -> str:
        return sasl.prove(self._user, self._password, self._fields, request)


def _field(token: bytes, name: str) -> str:
    try:
        return sasl.parse_fields(token).get(name, "")
    except sasl.AuthenticationFailed:
        return ""
