"""An HTTP listener with a connection limit. All parsing and all handlers run through the process's scheduler.

Each connection uses a file descriptor that the Raft log may need, so at most HTTP_CONNECTIONS_MAX can be open. At
the limit, a new connection evicts an existing one, so that health probes can still connect. The evicted connection
is the least recently used one from the address with the most connections.

A connection with an authenticated request in progress is never evicted. If no connection can be evicted, the new
one is closed.
"""

import asyncio
import socket
import ssl
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from typing import Protocol, cast

from aiohttp import web

from raftkeeper.admin.access_policy import check_local_request
from raftkeeper.admin.api_messages import Handler, error_response
from raftkeeper.admin.errors import AdminApiError, Code
from raftkeeper.admin.http_input import ScheduledTransport
from raftkeeper.protocol.addresses import is_loopback
from raftkeeper.server.basics import limits
from raftkeeper.server.basics.scheduler import Lane, Scheduler
from raftkeeper.server.logs.logger import get_logger
from raftkeeper.server.ports.listening import accept, choose_eviction, close_all, wait_readable
from raftkeeper.server.settings.config import Config

log = get_logger(__name__)

TlsSource = Callable[[], ssl.SSLContext]
"""Returns the TLS context for a new connection."""


class PortOwner(Protocol):
    """The state that the listeners of one process share."""

    @property
    def scheduler(self) -> Scheduler: ...

    http_connections_evicted: int


def protect(request: web.Request) -> None:
    """Exempt an authenticated request's connection from eviction until the request has been handled."""
    if isinstance(request.protocol, _Connection):
        request.protocol.is_protected = True


class HttpPort:
    """Serves an aiohttp application on one port."""

    tls: TlsSource | None = None

    def __init__(
        self, owner: PortOwner, application: web.Application, name: str, config: Config | None
    ) -> None:
        """Create the listener.

        Args:
            owner: The node or the console.
            application: The handlers. Call `protect` for each request that they authenticate.
            name: `http`, `admin` or `console`.
            config: The node's configuration, or None if the application checks the Host header itself.
        """

        @web.middleware
        async def track(request: web.Request, handler: Handler) -> web.StreamResponse:
            return await self._handle(request, handler)

        application.middlewares.insert(0, track)
        self._owner = owner
        self._config = config
        self._name = name
        self._runner = web.AppRunner(application, access_log=None, shutdown_timeout=1.0)
        self.line_bytes_max = (
            limits.HTTP_LINE_BYTES_MAX if name == "http" else limits.ADMIN_LINE_BYTES_MAX
        )
        self._checks_host = False
        self._lane = Lane.HTTP if name == "http" else Lane.ADMIN
        self._connections: dict[_Connection, asyncio.TimerHandle] = {}
        """Open connections with their idle timers, least recently used first."""
        self._accepting: asyncio.Task[None] | None = None

    async def start(self, *sockets: socket.socket) -> None:
        """Start serving on bound sockets."""
        # On a plaintext loopback listener, check the Host header to prevent DNS rebinding. With TLS, the browser's
        # certificate check already prevents it.
        self._checks_host = self.tls is None and all(
            is_loopback(one.getsockname()[0]) for one in sockets
        )
        await self._runner.setup()
        for sock in sockets:
            sock.listen(limits.HTTP_ACCEPT_BACKLOG)
            sock.setblocking(False)
        self._accepting = asyncio.get_running_loop().create_task(self._accept(sockets))

    async def stop(self) -> None:
        """Close the listener and its connections."""
        if self._accepting is None:
            return
        self._accepting.cancel()
        await asyncio.wait({self._accepting})
        for connection in self._evictable():
            connection.abort()
        await self._runner.cleanup()

    async def _accept(self, sockets: Sequence[socket.socket]) -> None:
        loop = asyncio.get_running_loop()
        server = self._runner.server
        assert server is not None
        with ExitStack() as stack:
            stack.callback(close_all, sockets)
            while True:
                accepted, (address, *_) = await accept(sockets, self._name)
                if len(self._connections) >= limits.HTTP_CONNECTIONS_MAX:
                    self._owner.http_connections_evicted += 1
                    if not (evictable := self._evictable()):
                        accepted.close()
                        continue
                    choose_eviction(evictable).abort()
                connection = _Connection(self, server, self._owner.scheduler, address)
                connection.task = loop.create_task(connection.open(accepted, self.tls))
                connection.task.add_done_callback(partial(self._on_opened, accepted, connection))
                self._touch(connection)
                # Wait until the input queued from this address has been parsed before accepting
                # another connection. Otherwise a flood of new connections would evict earlier ones
                # before their requests are read.
                await self._owner.scheduler.wait_turn(Lane.HTTP_INPUT, address)

    def _evictable(self) -> dict[_Connection, str]:
        return {one: one.address for one in self._connections if not one.is_protected}

    def _on_opened(
        self, accepted: socket.socket, connection: _Connection, opening: asyncio.Task[object]
    ) -> None:
        if connection.transport is None:
            accepted.close()
            self.remove(connection)
        error = None if opening.cancelled() else opening.exception()
        # A failed TLS handshake raises OSError. That is a client error and is not logged.
        if error is not None and not isinstance(error, OSError):
            log.critical("http.accept_error", port=self._name, exc_info=error)

    async def _handle(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        connection = request.protocol
        assert isinstance(connection, _Connection)
        if connection not in self._connections:
            raise asyncio.CancelledError  # The connection was closed before this task started.
        self._touch(connection).cancel()
        connection.task = asyncio.current_task()
        connection.owes_response = True
        is_probe = request.path.startswith("/health/") and not request.match_info.http_exception

        async def respond() -> web.StreamResponse:
            if self._checks_host and (reason := self._check_host(request)):
                hint = "loopback listeners check these headers to prevent DNS rebinding"
                return error_response(AdminApiError(Code.FORBIDDEN_HOST, reason, hint))
            return await handler(request)

        try:
            lane = Lane.PROBES if is_probe else self._lane
            return await self._owner.scheduler.run(lane, connection.address, respond)
        finally:
            connection.task, connection.is_protected = None, False
            if connection in self._connections:
                self._touch(connection)

    def _check_host(self, request: web.Request) -> str:
        config, headers = self._config, request.headers
        if config is None:
            return ""
        allowed = (*config.http.allowed_hosts, config.http.listen, config.admin.listen)
        return check_local_request(headers.get("Host"), headers.get("Origin"), allowed)

    def _touch(self, connection: _Connection) -> asyncio.TimerHandle:
        """Mark the connection as most recently used, and return its restarted idle timer."""
        self.remove(connection)
        timer = asyncio.get_running_loop().call_later(limits.HTTP_IDLE_TIMEOUT_S, connection.abort)
        self._connections[connection] = timer
        return timer

    def remove(self, connection: _Connection) -> None:
        """Remove the connection from the set that counts toward the connection limit."""
        timer = self._connections.pop(connection, None)
        if timer is not None:
            timer.cancel()


class _Connection(web.RequestHandler):
    """An HTTP connection whose input is parsed in small pieces.

    Closing the connection cancels any work that it has queued in the scheduler.
    """

    def __init__(
        self, port: HttpPort, server: web.Server, scheduler: Scheduler, address: str
    ) -> None:
        super().__init__(
            server,
            loop=asyncio.get_running_loop(),
            access_log=None,  # type: ignore[arg-type]  # None disables the access log
            max_line_size=port.line_bytes_max,
            auto_decompress=False,  # a small compressed body can take arbitrarily long to expand
        )
        self.address = address
        self.task: asyncio.Task[object] | None = None
        """The task that is opening the connection or handling its current request."""
        self.is_protected = False
        """Whether an authenticated request is in progress. Such a request completes even if the client disconnects."""
        self.owes_response = False
        self._port = port
        self._scheduler = scheduler
        self._is_half_closed = False
        self._input_lane = Lane.HTTP_INPUT
        self._input: ScheduledTransport | None = None

    async def open(self, accepted: socket.socket, tls: TlsSource | None) -> None:
        """Register the socket with the event loop, and complete the TLS handshake if the port uses TLS."""
        accepted.setblocking(False)
        if tls is not None:
            # Once the event loop has the socket, it runs the CPU-intensive TLS handshake whenever data arrives,
            # bypassing the scheduler. To control when the handshake runs, wait for the ClientHello and then for the
            # scheduler before handing over the socket.
            await wait_readable(accepted)
            await self._scheduler.wait_turn(Lane.HTTP_INPUT, self.address)
        context = tls() if tls is not None else None
        await asyncio.get_running_loop().connect_accepted_socket(
            lambda: self, accepted, ssl=context
        )

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._input = ScheduledTransport(
            cast("asyncio.Transport", transport),
            lambda step: self._scheduler.submit(self._input_lane, self.address, step),
            super().data_received,
        )
        super().connection_made(cast("asyncio.Transport", self._input))

    def data_received(self, data: bytes) -> None:
        if not data:  # aiohttp passes empty data to resume parsing the input that it has buffered.
            super().data_received(data)
        elif self._input is not None:
            # Health probes must stay fast, but a request cannot be identified as a probe until it is parsed. Probes
            # are short, so give priority to all short requests.
            is_short = not self.owes_response and len(data) <= limits.HTTP_PARSE_BYTES
            self._input_lane = Lane.HTTP_INPUT if is_short else Lane.HTTP_BULK_INPUT
            self.owes_response = True
            self._input.receive(data)

    def eof_received(self) -> bool:  # type: ignore[override]  # as in asyncio.Protocol
        """Keep the connection open if a response is still due, because clients such as `nc` half-close early.

        A TLS connection cannot be half-closed, so it is always closed.
        """
        self._is_half_closed = True
        is_plain = self.transport is not None and not self.transport.get_extra_info("sslcontext")
        return self.owes_response and is_plain

    async def finish_response(
        self, request: web.BaseRequest, resp: web.StreamResponse, start_time: float | None
    ) -> tuple[web.StreamResponse, bool]:
        result = await super().finish_response(request, resp, start_time)
        self.owes_response = False
        if self._is_half_closed:
            self.close()
        return result

    def connection_lost(self, exc: BaseException | None) -> None:
        self._release()
        super().connection_lost(exc)

    def abort(self) -> None:
        """Close the socket immediately, even during the TLS handshake."""
        self._release()
        if self.transport is not None:
            self.transport.abort()

    def _release(self) -> None:
        self._port.remove(self)
        if self._input is not None:
            self._input.discard()
        if self.task is not None and not self.is_protected:
            self.task.cancel()
