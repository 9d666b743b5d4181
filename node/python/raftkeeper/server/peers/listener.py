"""The peer port: accepts connections and runs their handshakes.

Handshakes have a deadline and are limited in number, so an unauthenticated peer that sends garbage
or nothing cannot lock members out. Authenticated connections are passed to a handler.
"""

import asyncio
import socket
import ssl
from collections.abc import Callable, Sequence
from functools import partial

from raftkeeper.protocol.addresses import host_of
from raftkeeper.server.basics.scheduler import Lane, Scheduler
from raftkeeper.server.logs.logger import get_logger
from raftkeeper.server.peers import link_limits
from raftkeeper.server.peers.authentication import AcceptedPeer, Credentials, accept_handshake
from raftkeeper.server.peers.codec import CodecError
from raftkeeper.server.peers.handshake import Rejection, RejectionCause, encode_rejection
from raftkeeper.server.peers.peer_connection import ConnectionClosed, PeerConnection, prepare
from raftkeeper.server.peers.peer_metrics import PeerMetrics
from raftkeeper.server.ports.listening import accept, choose_eviction, close_all, wait_readable

log = get_logger(__name__)

AcceptHandler = Callable[[AcceptedPeer], Rejection | None]
"""A function that takes ownership of an authenticated peer connection, or returns a rejection."""


class RejectionLog:
    """Logs rejected peer connections. Repeats for the same peer and cause are suppressed until the peer connects."""

    def __init__(self, metrics: PeerMetrics) -> None:
        self._metrics = metrics
        self._logged: set[tuple[str, RejectionCause]] = set()

    def record(self, name: str, rejection: Rejection, *, by_us: bool) -> None:
        """Count a rejection, and log it unless it is transient or already logged."""
        self._metrics.rejections[rejection.cause.value] += 1
        key = (name, rejection.cause)
        if not rejection.cause.needs_attention or key in self._logged:
            return
        if len(self._logged) >= link_limits.CAUSES_KEPT:
            self._logged.clear()
        self._logged.add(key)
        event = "peer.rejected" if by_us else "peer.rejected_by_peer"
        log.warning(event, peer=name, cause=rejection.cause.value, reason=rejection.reason)

    def record_tls_failure(self, name: str, error: BaseException | None) -> None:
        """Record a failed connection if the cause is that this member does not accept the peer's certificate."""
        if isinstance(error, ssl.SSLCertVerificationError):
            reason = f"its certificate fails the check against peer.tls_ca: {error.verify_message}"
            self.record(name, Rejection(RejectionCause.CERTIFICATE, reason), by_us=True)

    def clear(self, name: str) -> None:
        """Forget a peer's rejections after it has connected."""
        self._logged = {key for key in self._logged if key[0] != name}


class Listener:
    """Accepts peer connections until it is stopped."""

    def __init__(
        self,
        sockets: Sequence[socket.socket],
        credentials: Credentials,
        on_accepted: AcceptHandler,
        metrics: PeerMetrics,
        rejections: RejectionLog,
        *,
        scheduler: Scheduler,
    ) -> None:
        for sock in sockets:
            sock.listen(link_limits.ACCEPT_BACKLOG)
            sock.setblocking(False)
        self._sockets = sockets
        self._credentials = credentials
        self._on_accepted = on_accepted
        self._metrics = metrics
        self._rejections = rejections
        self._scheduler = scheduler
        self._handshakes: dict[asyncio.Task[None], str] = {}
        """Handshakes in progress and their remote addresses, oldest first."""
        self._task = asyncio.get_running_loop().create_task(self._accept())

    async def stop(self) -> None:
        """Stop accepting, and close connections whose handshake is incomplete."""
        tasks = {self._task, *self._handshakes}
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks, timeout=link_limits.CLOSE_TIMEOUT_S)
        close_all(self._sockets)

    async def _accept(self) -> None:
        loop = asyncio.get_running_loop()
        while True:
            sock, address = await accept(self._sockets, "peer")
            if len(self._handshakes) >= link_limits.HANDSHAKES_MAX:
                self._evict_handshake()
            handshake = partial(self._handshake, sock, address[0])
            task = loop.create_task(
                self._scheduler.run(Lane.PEER_HANDSHAKES, address[0], handshake)
            )
            self._handshakes[task] = address[0]
            task.add_done_callback(lambda done: self._handshakes.pop(done, None))
            # A task that is canceled before it starts never runs its cleanup code, so close the
            # socket in a callback.
            task.add_done_callback(partial(_close_if_cancelled, sock))
            # The number of concurrent handshakes is limited, so a flood of new connections could evict handshakes
            # before they finish. Let the queued handshake work for this address run before accepting another
            # connection.
            await self._scheduler.wait_turn(Lane.PEER_HANDSHAKES, address[0])

    def _evict_handshake(self) -> None:
        """Cancel the oldest handshake from the remote address that has the most handshakes in progress.

        A real member finishes within a few round trips. Rejecting the newest connection instead
        would let one address lock all members out.
        """
        self._metrics.handshakes_overflowed += 1
        oldest = choose_eviction(self._handshakes)
        del self._handshakes[oldest]
        oldest.cancel()

    async def _handshake(self, sock: socket.socket, host: str) -> None:
        # Create the protocol object here instead of using the one that `connect_accepted_socket` returns. With TLS,
        # uvloop returns a wrapper instead of the original object.
        connection = PeerConnection()
        try:
            prepare(sock)
            async with asyncio.timeout(link_limits.HANDSHAKE_TIMEOUT_S):
                await self._open(sock, connection)
                peer = await accept_handshake(connection, self._credentials)
            self._dispatch(peer)
        except (OSError, ssl.SSLError, ConnectionClosed, CodecError) as error:
            # Stray connections are normal on an open port, so log them only at debug level.
            self._metrics.handshakes_failed += 1
            log.debug("peer.handshake_failed", reason=str(error))
            self._rejections.record_tls_failure(f"unauthenticated peer at {host}", error)
            _abort(connection, sock)
        except asyncio.CancelledError:
            _abort(connection, sock)
            raise
        except Exception as error:  # an unexpected error must not stop the listener
            log.critical("peer.listener_error", exc_info=error)
            _abort(connection, sock)

    async def _open(self, sock: socket.socket, connection: PeerConnection) -> None:
        loop = asyncio.get_running_loop()
        tls = self._credentials.tls
        if tls is None:
            await loop.connect_accepted_socket(lambda: connection, sock)
        else:
            # TLS handshakes are CPU-intensive, and the event loop runs them outside the scheduler once it owns the
            # socket. Hand the socket over only after the ClientHello has arrived, so that the scheduler decides
            # when the handshake starts.
            await wait_readable(sock)
            await loop.connect_accepted_socket(
                lambda: connection,
                sock,
                ssl=tls.server(),
                ssl_handshake_timeout=link_limits.HANDSHAKE_TIMEOUT_S,
            )

    def _dispatch(self, peer: AcceptedPeer) -> None:
        transport = peer.connection.transport
        if peer.rejection is None and transport is not None and transport.is_closing():
            # The peer closed the connection while the handshake was waiting to be scheduled. Fail
            # now, because a link created from this connection would never receive the close event.
            raise ConnectionClosed("the connection was closed during the handshake")
        rejection = peer.rejection or self._on_accepted(peer)
        if rejection is None:
            return
        connection = peer.connection
        host = host_of(connection.peer)
        # Duplicate rejections are logged only once per peer name. An unauthenticated peer could flood the log by
        # claiming a different member ID each time, so leave the ID out of its name.
        name = "unauthenticated peer" if peer.rejection else f"member {peer.hello.member_id}"
        self._rejections.record(f"{name} at {host}", rejection, by_us=True)
        connection.write(encode_rejection(rejection))
        connection.close()


def _close_if_cancelled(sock: socket.socket, task: asyncio.Task[None]) -> None:
    if task.cancelled():
        sock.close()


def _abort(connection: PeerConnection, sock: socket.socket) -> None:
    connection.abort()
    sock.close()  # in case the event loop does not own the socket yet
