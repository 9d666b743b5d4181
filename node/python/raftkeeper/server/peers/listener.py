"""The port on which other members come in: sockets are accepted, bounded, and greeted.

Everything until the hello is believed happens under one deadline and in a bounded number of tasks; a
stranger that sends garbage, or nothing, costs no more than that and keeps no member out. What a greeted
connection is then used for is the business of `answer`.
"""

import asyncio
import socket
import ssl
from collections.abc import Callable
from functools import partial

from raftkeeper.server.listening import accept, choose_eviction, wait_readable
from raftkeeper.server.logs import get_logger
from raftkeeper.server.peers import link_limits
from raftkeeper.server.peers.authentication import AcceptedPeer, Credentials, accept_handshake
from raftkeeper.server.peers.codec import CodecError
from raftkeeper.server.peers.handshake import Refusal, RefusalCause, encode_refusal
from raftkeeper.server.peers.peer_connection import ConnectionClosed, PeerConnection, prepare
from raftkeeper.server.peers.peer_metrics import PeerMetrics
from raftkeeper.server.scheduler import Lane, Scheduler

log = get_logger(__name__)

Answer = Callable[[AcceptedPeer], Refusal | None]
"""Takes the connection over, or says why not. Called for each guest whose handshake was good."""


class RefusalLog:
    """Says each cause once until it is over, so that a member that dials twice a second for a week
    does not fill the disk.
    """

    def __init__(self, metrics: PeerMetrics) -> None:
        self._metrics = metrics
        self._said: set[tuple[str, RefusalCause]] = set()

    def note(self, who: str, refusal: Refusal, *, by_us: bool) -> None:
        """Somebody was refused."""
        self._metrics.refusals[refusal.cause.value] += 1
        key = (who, refusal.cause)
        if not refusal.cause.is_trouble or key in self._said:
            return
        if len(self._said) >= link_limits.CAUSES_KEPT:
            self._said.clear()
        self._said.add(key)
        event = "peer.rejected" if by_us else "peer.rejected_by_peer"
        log.warning(event, peer=who, cause=refusal.cause.value, reason=refusal.reason)

    def over(self, who: str) -> None:
        """They got in: the next refusal is news again."""
        self._said = {key for key in self._said if key[0] != who}


class Listener:
    """Accepts until it is stopped."""

    def __init__(
        self,
        sock: socket.socket,
        credentials: Credentials,
        answer: Answer,
        metrics: PeerMetrics,
        refusals: RefusalLog,
        *,
        scheduler: Scheduler,
    ) -> None:
        sock.listen(link_limits.ACCEPT_BACKLOG)
        sock.setblocking(False)
        self._sock = sock
        self._credentials = credentials
        self._answer = answer
        self._metrics = metrics
        self._refusals = refusals
        self._scheduler = scheduler
        self._greetings: dict[asyncio.Task[None], str] = {}
        """Handshakes under way, the oldest first, with the address of each."""
        self._task = asyncio.get_running_loop().create_task(self._accept())

    async def stop(self) -> None:
        """Accepts nobody any more, and closes the connections that have not finished their handshake."""
        tasks = {self._task, *self._greetings}
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks, timeout=link_limits.CLOSE_TIMEOUT_S)
        self._sock.close()

    async def _accept(self) -> None:
        loop = asyncio.get_running_loop()
        while True:
            sock, place = await accept(self._sock, "peer")
            if len(self._greetings) >= link_limits.HANDSHAKES_MAX:
                self._make_room()
            greet = partial(self._greet, sock)
            task = loop.create_task(self._scheduler.run(Lane.PEER_HANDSHAKES, place[0], greet))
            self._greetings[task] = place[0]
            task.add_done_callback(lambda done: self._greetings.pop(done, None))
            # A task that is cancelled before its first step cannot close anything itself.
            task.add_done_callback(partial(_close_if_cancelled, sock))
            # Accepting faster than handshakes advance would evict them before they can finish.
            await self._scheduler.wait_turn(Lane.PEER_HANDSHAKES, place[0])

    def _make_room(self) -> None:
        """Cancels the oldest handshake of the address that has most of them under way.

        A member finishes its handshake within two round trips, so one that takes long, or an address with many of
        them, is probably no member. Refusing the newest connection instead would let such an address keep all
        members out.
        """
        self._metrics.handshakes_overflowed += 1
        oldest = choose_eviction(self._greetings)
        del self._greetings[oldest]
        oldest.cancel()

    async def _greet(self, sock: socket.socket) -> None:
        # Made here: with TLS uvloop hands back its own protocol and not the one that was asked for.
        connection = PeerConnection()
        try:
            prepare(sock)
            async with asyncio.timeout(link_limits.HANDSHAKE_TIMEOUT_S):
                await self._open(sock, connection)
                guest = await accept_handshake(connection, self._credentials)
            self._judge(guest)
        except (OSError, ssl.SSLError, ConnectionClosed, CodecError) as error:
            # Anything may knock at an open port; it is counted, and logged for who looks for it.
            self._metrics.handshakes_failed += 1
            log.debug("peer.handshake_failed", reason=str(error))
            _abort(connection, sock)
        except asyncio.CancelledError:
            _abort(connection, sock)
            raise
        except Exception as error:  # the top frame of a task: a bug must not close the port
            log.critical("peer.listener_error", exc_info=error)
            _abort(connection, sock)

    async def _open(self, sock: socket.socket, connection: PeerConnection) -> None:
        loop = asyncio.get_running_loop()
        tls = self._credentials.tls
        if tls is None:
            await loop.connect_accepted_socket(lambda: connection, sock)
        else:
            # The loop processes a ClientHello as soon as it owns the socket, so that has to wait for a turn.
            await wait_readable(sock)
            await loop.connect_accepted_socket(
                lambda: connection,
                sock,
                ssl=tls.server(),
                ssl_handshake_timeout=link_limits.HANDSHAKE_TIMEOUT_S,
            )

    def _judge(self, guest: AcceptedPeer) -> None:
        transport = guest.connection.transport
        if guest.refusal is None and transport is not None and transport.is_closing():
            # It closed while this step was queued. A link would never be notified of that.
            raise ConnectionClosed("the connection was closed during the handshake")
        refusal = guest.refusal or self._answer(guest)
        if refusal is None:
            return
        connection = guest.connection
        host = connection.peer.rpartition(":")[0]
        # The member id of a node without a valid proof may be made up. It would open a new line in the log for each id.
        who = "somebody" if guest.refusal else f"member {guest.hello.member_id}"
        self._refusals.note(f"{who} at {host}", refusal, by_us=True)
        connection.say(encode_refusal(refusal))
        connection.close()


def _close_if_cancelled(sock: socket.socket, task: "asyncio.Task[None]") -> None:
    if task.cancelled():
        sock.close()


def _abort(connection: PeerConnection, sock: socket.socket) -> None:
    connection.abort()
    sock.close()  # needed only where the loop has not taken the socket over yet
