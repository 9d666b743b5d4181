"""One connection to the quorum port of ZooKeeper's leader, over which the leader streams its transactions.

The stream does not say whether more transactions are on their way. To find out, a link sends a *marker*: a write that
changes nothing, such as a `setData` with an impossible version. The leader orders it like any other write. When the
marker appears in the stream, the link has therefore received every transaction that the leader had ordered before it.
"""

import asyncio
import math
import secrets
import socket
import ssl
from collections.abc import Callable
from typing import Final, cast

from raftkeeper.client.errors import ClientError, ConnectionLost
from raftkeeper.migration.config.members import Member
from raftkeeper.migration.takeover.quorum_protocol import QuorumRole

LAG_S_MAX: Final = 30.0
"""Disconnect if the stream is silent or falls behind for this long. The leader queues for us without a limit."""


class LeaderLink[R: QuorumRole](asyncio.Protocol):
    """Runs `role` on a connection to `leader`. Packets are processed as they arrive, so there is no queue."""

    def __init__(self, leader: Member, role: R) -> None:
        self.leader = leader
        self.role = role
        self.error: ClientError | None = None
        """Why the link ended, or None while it is open. Only after ConnectionLost can another link continue."""
        self.was_closed_by_leader = False
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport | None = None
        self._changed = asyncio.Event()
        self._received_at = self._loop.time()
        self._delay_s_min = math.inf

    async def open(self, sock: socket.socket, tls: ssl.SSLContext | None) -> None:
        """Start the conversation on a connected socket. Raise ClientError or OSError if TLS fails."""
        try:
            await self._loop.create_connection(
                lambda: self, sock=sock, ssl=tls, server_hostname=self.leader.host if tls else None
            )
        except ssl.SSLCertVerificationError as error:
            raise ClientError(
                f"cannot verify the certificate of {self.leader.address}: {error.verify_message}"
            ) from error

    async def until(self, condition: Callable[[], object]) -> None:
        """Wait until `condition` holds, or raise `error` if the link ends first. The caller limits the time."""
        while not condition():
            self.check()
            self._changed.clear()
            await self._changed.wait()

    async def synchronized(self) -> None:
        """Wait until the leader has brought this link up to date."""
        await self.until(lambda: self.role.is_synchronized)

    async def mark(self, *, with_digest: bool = False) -> int:
        """Send a marker, wait until it appears in the stream, and return its zxid.

        An observer's stream has only committed transactions. A follower's has the marker as soon as it is proposed.

        Args:
            with_digest: Use a marker that carries the leader's digest of the tree, which a failed write does not.

        Raises:
            ClientError: The link has ended.
        """
        # The marker is recognized by a session ID that no client has. The first byte of a real ID is its server's ID,
        # and the next five are a time.
        return await self._send_marker(1 + secrets.randbits(48), with_digest=with_digest)

    async def close_session(self, session: int) -> None:
        """Close a session that this process has opened. The next marker follows its closure."""
        await self._send_marker(session, with_digest=True)

    async def _send_marker(self, session: int, *, with_digest: bool) -> int:
        self.check()
        assert self._transport is not None
        self._transport.write(self.role.marker_request(session, with_digest=with_digest))
        await self.until(lambda: self.role.marker_zxid)
        return self.role.marker_zxid

    def check(self) -> None:
        """Raise `error` if the link has ended."""
        if self.error is not None:
            raise self.error

    def close(self, error: ClientError | None = None) -> None:
        """End the link. No packet is processed afterward."""
        self.error = self.error or error or ConnectionLost("the link was closed")
        self._changed.set()
        if self._transport is not None:
            self._transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self.data_received(b"")
        self._check_silence()

    def connection_lost(self, exc: Exception | None) -> None:
        self.was_closed_by_leader = self.error is None
        reason = f": {exc}" if isinstance(exc, ssl.SSLError) else ""
        self.close(ConnectionLost(f"the leader closed the connection{reason}"))

    def data_received(self, data: bytes) -> None:
        if self.error is not None or self._transport is None:
            return
        self._received_at, committed = self._loop.time(), self.role.committed
        try:
            self._transport.write(self.role.receive(data))
            if self.role.is_synchronized and self.role.committed != committed:
                self._check_lag()
        except ClientError as error:
            self.close(error)
        self._changed.set()

    def _check_lag(self) -> None:
        # The clocks differ by an unknown offset, so only the growth of the delay is meaningful.
        delay_s = self._received_at - self.role.committed_time_ms / 1000
        self._delay_s_min = min(self._delay_s_min, delay_s)
        if delay_s - self._delay_s_min > LAG_S_MAX:
            raise ConnectionLost(f"the link fell more than {LAG_S_MAX:g} s behind the leader")

    def _check_silence(self) -> None:
        if self._loop.time() - self._received_at > LAG_S_MAX:
            self.close(ConnectionLost(f"the leader sent nothing for {LAG_S_MAX:g} s"))
        elif self.error is None:
            self._loop.call_later(1.0, self._check_silence)
