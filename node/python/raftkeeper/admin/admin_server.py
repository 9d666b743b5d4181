"""The admin port: TLS, who may use it, and the handlers of the API behind it.

It is a port of its own: the HTTP port with metrics and health has no password and changes nothing.
It opens only when there is a way to authenticate; there is no default password.

Whoever holds the token may use it, and whoever has a certificate that the operator's CA signed. The token's file is
looked at again when it changes. So a token is rotated by writing both into it, one a line, telling everybody the new
one, and taking the old one out. Nothing here may log a token.
"""

import hmac
import socket
import ssl
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from aiohttp import web

from raftkeeper.admin.api_messages import Handler, refusals_as_json, refuse
from raftkeeper.admin.http_port import HttpPort
from raftkeeper.admin.membership_api import MembershipApi
from raftkeeper.admin.node_access import NodeAccess
from raftkeeper.admin.node_api import NodeApi
from raftkeeper.admin.refusals import AdminRefusal, Code
from raftkeeper.admin.snapshot_api import SnapshotApi
from raftkeeper.server.logs import get_logger
from raftkeeper.server.node_error import NodeError
from raftkeeper.server.tls import AdminTls
from raftkeeper.server.view import NodeView

log = get_logger(__name__)

BODY_BYTES_MAX = 64 * 1024
"""The longest request is a few hundred bytes."""


class AdminServer:
    """The admin port of one node."""

    def __init__(self, view: NodeView) -> None:
        settings = view.config.admin
        token_file = TokenFile(Path(settings.token_file)) if settings.token_file else None
        self._authenticator = Authenticator(token_file)
        self._token_file = token_file
        self._view = view
        application = build_application(view, self._authenticate)
        self._port = HttpPort(view, application, "admin", has_password=True)

    async def start(self, sock: socket.socket) -> None:
        """Serves on this bound socket; NodeError when the settings cannot be used."""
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
                f"admin.tls_certificate, tls_key or tls_client_ca cannot be used: {error}"
            ) from error
        await self._port.start(sock, tls.context if tls is not None else None)

    async def stop(self) -> None:
        """Closes the port."""
        await self._port.stop()

    def _authenticate(self, request: web.Request) -> None:
        try:
            who = self._authenticator.check(request)
        except AdminRefusal:
            log.warning("admin.unauthenticated", peer=request.remote, path=request.path)
            raise
        if request.method != "GET":
            log.info(
                "admin.request",
                who=who,
                peer=request.remote,
                method=request.method,
                path=request.path,
            )


def build_application(
    view: NodeView, authenticate: Callable[[web.Request], None]
) -> web.Application:
    """Every path, behind one check."""

    @web.middleware
    async def authenticated(request: web.Request, handler: Handler) -> web.StreamResponse:
        try:
            authenticate(request)
        except AdminRefusal as error:
            return refuse(error)
        return await handler(request)

    port = NodeAccess(view)
    application = web.Application(
        client_max_size=BODY_BYTES_MAX, middlewares=[refusals_as_json, authenticated]
    )
    application.add_routes(
        [*NodeApi(port).routes(), *SnapshotApi(port).routes(), *MembershipApi(port).routes()]
    )
    return application


TOKEN_LENGTH_MIN = 16
"""Shorter ones can be guessed over the network."""


class TokenFileError(Exception):
    """The file cannot be used; the sentence says why."""


@dataclass(slots=True)
class TokenFile:
    """The tokens that count now."""

    path: Path
    _stamp: tuple[int, int] = (0, 0)
    _tokens: tuple[bytes, ...] = field(default=(), repr=False)

    def read(self) -> tuple[bytes, ...]:
        """Raises TokenFileError when there is none that could be used."""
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
            raise TokenFileError(f"admin.token_file: {self.path} has no token in it")
        if any(len(token) < TOKEN_LENGTH_MIN for token in self._tokens):
            raise TokenFileError(
                f"admin.token_file: a token in {self.path} is shorter than {TOKEN_LENGTH_MIN} "
                "characters"
            )
        return self._tokens


class Authenticator:
    """Decides from a request alone."""

    def __init__(self, token_file: TokenFile | None) -> None:
        self._token_file = token_file

    def check(self, request: web.Request) -> str:
        """Who asks, for the log; AdminRefusal when nobody knows."""
        subject = _certificate_subject(request)
        if subject:
            return f"certificate {subject}"
        scheme, _, token = request.headers.get("Authorization", "").partition(" ")
        if scheme.lower() == "bearer" and self._knows(
            token.strip().encode(errors="surrogateescape")
        ):
            return "token"
        raise AdminRefusal(
            Code.UNAUTHENTICATED,
            "this needs the admin token or a client certificate",
            "send `Authorization: Bearer <token>` with a token of the node's admin.token_file "
            "(`raftkeeper admin --token-file FILE`), or a certificate signed by admin.tls_client_ca",
        )

    def _knows(self, token: bytes) -> bool:
        if self._token_file is None or not token:
            return False
        try:
            known = self._token_file.read()
        except TokenFileError:
            return False
        return any(hmac.compare_digest(token, good) for good in known)


def _certificate_subject(request: web.Request) -> str:
    """The subject of a certificate that the TLS library has verified; '' without one."""
    transport = request.transport
    connection = transport.get_extra_info("ssl_object") if transport is not None else None
    if not isinstance(connection, (ssl.SSLObject, ssl.SSLSocket)):
        return ""
    certificate = connection.getpeercert()
    if not certificate:
        return ""
    subject: Any = certificate.get("subject", ())
    parts = [f"{key}={value}" for part in subject for key, value in part]
    return ",".join(parts) or "without a name"
