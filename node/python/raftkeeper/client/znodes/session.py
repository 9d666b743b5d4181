"""A blocking wrapper of `client.session` that resumes the session and its watches after a lost connection.

A dedicated thread runs the event loop, so pings and watch events are handled even while the caller is idle. This
also prevents Ctrl-C in the calling thread from leaving a frame half sent or half read.
"""

import asyncio
import itertools
import random
import threading
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from enum import Enum
from typing import Final

from raftkeeper.client.errors import ClientError, ConnectionLost
from raftkeeper.client.session import (
    NO_SESSION,
    CannotReach,
    Reply,
    Server,
    Session,
    SessionExpired,
    explain_no_session,
    status_hint,
)
from raftkeeper.client.znodes.watch_registry import EventType, WatchRegistry
from raftkeeper.protocol import wire
from raftkeeper.protocol.failures import Failure

RETRY_S: Final = 0.2
"""The pause between connection attempts."""
CLOSE_S: Final = 2.0
"""How long to wait for the server to confirm that the session is closed. An unclosed session expires later."""
ACCEPTED_REQUEST_BYTES: Final = 4000
"""A request size that every server accepts, because `client.frame_bytes_max` is at least 4 KiB."""


class State(Enum):
    """The connection state that is reported to `on_state`. The first successful connection is not reported."""

    DISCONNECTED = "Disconnected"
    RECONNECTED = "SyncConnected"
    EXPIRED = "Expired"
    """The session's ephemeral znodes and watches are gone. A new session replaces it."""


class BlockingSession:
    """A ZooKeeper session that reconnects until it is closed. Any thread may send requests.

    Args:
        server: The addresses and credentials. A chroot is left to the caller.
        on_event: Called on the session's thread with the type, path and zxid of each watch event.
        on_state: Called on the session's thread when the connection state changes.

    Raises:
        ClientError: No server accepted a session in time, or a certificate or credential was
            rejected.
    """

    def __init__(
        self,
        server: Server,
        on_event: Callable[[EventType, str, int], None],
        on_state: Callable[[State], None],
    ) -> None:
        self.server = server
        self._endpoints = server.endpoints(allows_chroot=True)
        random.shuffle(self._endpoints)
        self._on_event, self._on_state = on_event, on_state
        self._granted, self._last_zxid, self._watches = NO_SESSION, 0, WatchRegistry()
        self._session: Session
        self._in_flight: deque[bytes] = deque()
        self._last_error: Exception = TimeoutError()
        self._failures: dict[tuple[str, int], OSError | ConnectionLost] = {}
        """The last error of each address since the last connection."""
        self._connected, self._first_outcome = threading.Event(), threading.Event()
        self._loop = asyncio.new_event_loop()
        self._task = self._loop.create_task(self._stay_connected())
        self._thread = threading.Thread(target=self._run, name="session", daemon=True)
        self._thread.start()
        if not self._first_outcome.wait(server.timeout_s) or self._granted is NO_SESSION:
            self.close()
            raise self._unreachable()

    @property
    def is_connected(self) -> bool:
        return self._connected.is_set()

    @property
    def connection(self) -> Session:
        """The latest connection, which may have been lost. Only the session's thread may send on it."""
        return self._session

    def send(self, requests: Sequence[bytes]) -> list[Reply]:
        """Send requests without waiting between them, and return the responses in order.

        Raises:
            ConnectionLost: The connection closed before all responses arrived.
            ClientError: There was no connection or no response within the timeout.
        """
        return self._call(requests, self.server.timeout_s) if requests else []

    def add_identity(self, scheme: str, credential: str) -> None:
        """Add credentials to this connection and to later reconnections. Raise ClientError if they are rejected."""
        request = wire.auth_request(scheme, credential.encode())
        if self._call([request], self.server.timeout_s, wire.XID_AUTH)[0].error != wire.OK:
            raise ClientError(f"the server rejected the {scheme} credentials")
        identities = (*self.server.identities, (scheme, credential))
        self.server = replace(self.server, identities=identities)

    def close(self) -> None:
        """End the session, which deletes its ephemeral znodes."""
        self._on_state = lambda _: None
        try:
            if self.is_connected:
                with suppress(ClientError):
                    self._call([wire.request(wire.CLOSE_SESSION, b"")], CLOSE_S)
        finally:
            with suppress(RuntimeError):  # the loop is already closed
                self._loop.call_soon_threadsafe(self._task.cancel)
        self._thread.join(CLOSE_S)

    def _call(self, requests: Sequence[bytes], timeout_s: float, xid: int = 0) -> list[Reply]:
        # Requests are never queued for a later connection, where they could be applied after the caller saw them fail.
        if not self._connected.wait(timeout_s):
            raise self._unreachable()
        session, received_bytes = self._session, -1
        replies = asyncio.run_coroutine_threadsafe(self._send(session, requests, xid), self._loop)
        try:
            while received_bytes != session.received_bytes:  # keep waiting while responses arrive
                received_bytes = session.received_bytes
                with suppress(TimeoutError):
                    return replies.result(timeout_s)
        except ConnectionLost:
            message = f"lost the connection to {self.server.addresses}"
            if (request_bytes := max(map(len, requests))) > ACCEPTED_REQUEST_BYTES:
                message += (
                    f". The request had {request_bytes:,} bytes; a server closes the connection "
                    "if that exceeds its client.frame_bytes_max"
                )
            raise ConnectionLost(message).unanswered() from None
        raise ClientError(
            f"no response from {self.server.addresses} within {timeout_s:g} s",
            failure=Failure.CONNECTION_LOST,
        ).unanswered()

    async def _send(self, session: Session, requests: Sequence[bytes], xid: int) -> list[Reply]:
        if not session.is_lost:
            self._in_flight += requests
        return await session.send_batch(requests, xid)

    def _unreachable(self) -> ClientError:
        error, server = self._last_error, self.server
        if not isinstance(error, OSError | ConnectionLost):
            return ClientError(str(error), failure=getattr(error, "failure", None))
        reason = explain_no_session(self._failures.copy())  # the session's thread may add to it
        return CannotReach(
            f"cannot reach {server.addresses} within {server.timeout_s:g} s: {reason}",
            status_hint(server),
        )

    def _run(self) -> None:
        with suppress(asyncio.CancelledError):
            self._loop.run_until_complete(self._task)
        self._loop.run_until_complete(asyncio.sleep(0))  # lets the transport close its socket
        self._loop.close()

    async def _stay_connected(self) -> None:
        # Split the timeout among the servers, so that an unresponsive server does not use all of it.
        timeout_s = max(self.server.timeout_s / len(self._endpoints), 1.0)
        for endpoint in itertools.cycle(self._endpoints):
            session = Session(on_response=self._on_response)
            try:
                async with asyncio.timeout(timeout_s):
                    await session.connect(self.server, endpoint, self._granted, self._last_zxid)
                await self._serve(session)
            except SessionExpired:
                self._granted, self._last_zxid, self._watches = NO_SESSION, 0, WatchRegistry()
                self._on_state(State.EXPIRED)
            except (OSError, ConnectionLost) as error:
                self._last_error = error
                self._failures[endpoint] = error
            except ClientError as error:
                self._last_error = error
                self._first_outcome.set()
            finally:
                session.abort()
            await asyncio.sleep(RETRY_S)

    async def _serve(self, session: Session) -> None:
        self._session, self._granted = session, session.granted
        self._failures.clear()
        self._in_flight = deque(self._watches.restore_requests(self._last_zxid))
        session.send_batch(list(self._in_flight), wire.XID_SET_WATCHES)
        session.keep_alive()
        self._connected.set()
        if self._first_outcome.is_set():
            self._on_state(State.RECONNECTED)
        self._first_outcome.set()
        try:
            await session.lost.wait()
        finally:
            self._connected.clear()
            self._on_state(State.DISCONNECTED)

    def _on_response(self, response: wire.Response) -> None:
        if response.xid == wire.XID_EVENT:
            number, path = wire.parse_event(response.body)
            self._watches.on_event(EventType(number), path)
            self._on_event(EventType(number), path, response.zxid)
        else:
            # The zxid can fall: a member that withholds events reports the one from which to restore the watches.
            if response.zxid > 0:
                self._last_zxid = response.zxid
            for event, path in self._watches.on_response(self._in_flight.popleft(), response.error):
                self._on_event(event, path, -1)
