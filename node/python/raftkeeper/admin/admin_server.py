"""The admin listener: TLS, authentication and routing.

It is separate from the HTTP port, which is unauthenticated and read-only. It is enabled only if an
authentication method is configured; there is no default password.
"""

import asyncio
import socket

from aiohttp import web

from raftkeeper.admin.api_messages import Handler, error_response, errors_as_json, route_of
from raftkeeper.admin.authentication import CALLER, Authenticator
from raftkeeper.admin.errors import AdminApiError
from raftkeeper.admin.history_api import HistoryApi
from raftkeeper.admin.http_port import HttpPort, protect
from raftkeeper.admin.member_api import MemberApi
from raftkeeper.admin.membership_api import MembershipApi
from raftkeeper.admin.node_access import NodeAccess
from raftkeeper.admin.node_api import NodeApi
from raftkeeper.admin.routing import build_routes
from raftkeeper.admin.sessions_api import SessionsApi
from raftkeeper.admin.snapshot_api import SnapshotApi
from raftkeeper.admin.time_series import TimeSeries
from raftkeeper.admin.tree_api import TreeApi
from raftkeeper.server.lifecycle.view import NodeView
from raftkeeper.server.logs.logger import get_logger

log = get_logger(__name__)

BODY_BYTES_MAX = 64 * 1024
"""Maximum request body size. Valid requests are a few hundred bytes long."""


class AdminServer(HttpPort):
    """Serves the admin API of one node."""

    def __init__(self, view: NodeView) -> None:
        """Load the token and TLS files, or raise NodeError if they are unreadable or invalid."""
        authenticator = Authenticator(view)
        self.tls = authenticator.tls.newest if authenticator.tls is not None else None
        self._series = TimeSeries(view)
        self._sampling: asyncio.Task[None] | None = None
        application = build_application(view, authenticator, self._series)
        super().__init__(view, application, "admin", view.config)

    async def start(self, *sockets: socket.socket) -> None:
        """Start serving on bound sockets."""
        await super().start(*sockets)
        self._sampling = asyncio.create_task(self._series.run())

    async def stop(self) -> None:
        """Close the listener and its connections."""
        if self._sampling is not None:
            self._sampling.cancel()
        await super().stop()


def build_application(
    view: NodeView, authenticator: Authenticator, series: TimeSeries
) -> web.Application:
    """Return the admin application. Every request is authenticated first, even if it matches no route."""

    @web.middleware
    async def authenticated(request: web.Request, handler: Handler) -> web.StreamResponse:
        try:
            request[CALLER] = authenticator.identify(request)
        except AdminApiError as error:
            log.warning("admin.unauthenticated", peer=request.remote, path=route_of(request))
            response = error_response(error)
            if authenticator.has_outdated_certificate(request):
                # Only a new handshake can tell whether the new files accept the certificate. Otherwise a client
                # that reuses its connections would be rejected forever.
                response.force_close()
            return response
        protect(request)
        with authenticator.tracking(request):
            return await handler(request)

    node = NodeAccess(view)
    handlers = {
        **NodeApi(node).handlers(),
        **HistoryApi(node).handlers(),
        **MemberApi(node, series).handlers(),
        **MembershipApi(node).handlers(),
        **SessionsApi(node, series).handlers(),
        **SnapshotApi(node).handlers(),
        **TreeApi(node).handlers(),
    }
    application = web.Application(
        client_max_size=BODY_BYTES_MAX, middlewares=[errors_as_json, authenticated]
    )
    application.add_routes(build_routes(view, handlers))
    return application
