"""The admin listener: TLS, authentication and routing.

It is separate from the HTTP port, which is unauthenticated and read-only. It is enabled only if an
authentication method is configured; there is no default password.

Callers authenticate with a bearer token or with a certificate signed by `admin.tls_client_ca`. The
token file is reloaded when it changes. To rotate a token, list both tokens in the file, one per
line, update the callers, and remove the old one. Tokens must never be logged.
"""

import hmac
import socket
import ssl
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from aiohttp import web

from raftkeeper.admin.api_messages import Handler, error_response, errors_as_json
from raftkeeper.admin.errors import AdminApiError, Code
from raftkeeper.admin.http_port import HttpPort
from raftkeeper.admin.membership_api import MembershipApi
from raftkeeper.admin.node_access import NodeAccess
from raftkeeper.admin.node_api import NodeApi
from raftkeeper.admin.snapshot_api import SnapshotApi
from raftkeeper.server.logs import get_logger
from raftkeeper.server.node_error import NodeError
from raftkeeper.server.tls import AdminTls
from raftkeeper.server.view import NodeView

log = get_logger(__name__)

BODY_BYTES_MAX = 64 * 1024
"""Maximum request body size. Valid requests are a few hundred bytes long."""


class AdminServer:
    """Serves the admin API of one node."""

    def __init__(self, view: NodeView) -> None:
        settings = view.config.admin
        token_file = TokenFile(Path(settings.token_file)) if settings.token_file else None
        self._authenticator = Authenticator(token_file)
        self._token_file = token_file
        self._view = view
        application = build_application(view, self._authenticate)
        self._port = HttpPort(view, application, "admin", requires_auth=True)

    async def start(self, sock: socket.socket) -> None:
        """Start serving on a bound socket.

        Raises:
            NodeError: The token file or the TLS files are unreadable or invalid.
        """
        settings = self._view.config.admin
        try:
            if self._token_file is not None:
                self._token_file.read()
            tls = None
            if settings.tls_certificate:
                tls = AdminTls(settings.tls_certificate, settings.tls_key, settings.tls_client_ca)
        except TokenFileError as error:
            raise NodeError(str(error)) from error
        except (ssl.SSLError, OSError) as error:
            raise NodeError(
                f"cannot load admin.tls_certificate, admin.tls_key or admin.tls_client_ca: {error}"
            ) from error
        await self._port.start(sock, tls.context if tls is not None else None)

    async def stop(self) -> None:
        """Close the listener and its connections."""
        await self._port.stop()

    def _authenticate(self, request: web.Request) -> None:
        try:
            principal = self._authenticator.check(request)
        except AdminApiError:
            log.warning("admin.unauthenticated", peer=request.remote, path=request.path)
            raise
        if request.method != "GET":
            log.info(
                "admin.request",
                principal=principal,
                peer=request.remote,
                method=request.method,
                path=request.path,
            )


def build_application(
    view: NodeView, authenticate: Callable[[web.Request], None]
) -> web.Application:
    """Return the admin application. Every route calls `authenticate` first."""

    @web.middleware
    async def authenticated(request: web.Request, handler: Handler) -> web.StreamResponse:
        try:
            authenticate(request)
        except AdminApiError as error:
            return error_response(error)
        return await handler(request)

    port = NodeAccess(view)
    application = web.Application(
        client_max_size=BODY_BYTES_MAX, middlewares=[errors_as_json, authenticated]
    )
    application.add_routes(
        [*NodeApi(port).routes(), *SnapshotApi(port).routes(), *MembershipApi(port).routes()]
    )
    return application


TOKEN_LENGTH_MIN = 16
"""Minimum token length. Shorter tokens could be guessed over the network."""


class TokenFileError(Exception):
    """The token file is unreadable or contains no valid token."""


@dataclass(slots=True)
class TokenFile:
    """A file of bearer tokens, one per line, reloaded when it changes."""

    path: Path
    _stamp: tuple[int, int] = (0, 0)
    _tokens: tuple[bytes, ...] = field(default=(), repr=False)

    def read(self) -> tuple[bytes, ...]:
        """Return the current tokens.

        Raises:
            TokenFileError: The file is unreadable or empty, or a token is too short.
        """
        try:
            found = self.path.stat()
            stamp = (found.st_mtime_ns, found.st_ino)
            if stamp != self._stamp:
                lines = self.path.read_bytes().split(b"\n")
                self._tokens = tuple(line.strip() for line in lines if line.strip())
                self._stamp = stamp
        except OSError as error:
            raise TokenFileError(
                f"admin.token_file: {self.path} cannot be read: {error.strerror}"
            ) from error
        if not self._tokens:
            raise TokenFileError(f"admin.token_file: {self.path} contains no token")
        if any(len(token) < TOKEN_LENGTH_MIN for token in self._tokens):
            raise TokenFileError(
                f"admin.token_file: a token in {self.path} is shorter than {TOKEN_LENGTH_MIN} "
                "characters"
            )
        return self._tokens


class Authenticator:
    """Authenticates admin requests by client certificate or bearer token."""

    def __init__(self, token_file: TokenFile | None) -> None:
        self._token_file = token_file

    def check(self, request: web.Request) -> str:
        """Authenticate a request, and return a description of the caller for the log.

        Raises:
            AdminApiError: The request has no valid credentials.
        """
        subject = _certificate_subject(request)
        if subject:
            return f"certificate {subject}"
        scheme, _, token = request.headers.get("Authorization", "").partition(" ")
        if scheme.lower() == "bearer" and self._is_valid_token(
            token.strip().encode(errors="surrogateescape")
        ):
            return "token"
        raise AdminApiError(
            Code.UNAUTHENTICATED,
            "authentication required: provide an admin token or a client certificate",
            "send `Authorization: Bearer <token>` with one of the tokens in admin.token_file "
            "(--token-file on the command line), or a certificate signed by admin.tls_client_ca",
        )

    def _is_valid_token(self, token: bytes) -> bool:
        if self._token_file is None or not token:
            return False
        try:
            known = self._token_file.read()
        except TokenFileError:
            return False
        return any(hmac.compare_digest(token, good) for good in known)


def _certificate_subject(request: web.Request) -> str:
    """Return the subject of the verified client certificate, or '' if there is none."""
    transport = request.transport
    connection = transport.get_extra_info("ssl_object") if transport is not None else None
    if not isinstance(connection, (ssl.SSLObject, ssl.SSLSocket)):
        return ""
    certificate = connection.getpeercert()
    if not certificate:
        return ""
    subject: Any = certificate.get("subject", ())
    parts = [f"{key}={value}" for part in subject for key, value in part]
    return ",".join(parts) or "(empty subject)"
