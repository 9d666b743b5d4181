"""In-process peer transports that record what they receive, for testing the peer protocol."""

import asyncio
import functools
import socket
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import uvloop

from harness.polling import async_wait_until
from raftkeeper.raft import Member
from raftkeeper.server.basics.clock import SystemClock
from raftkeeper.server.basics.scheduler import Scheduler
from raftkeeper.server.peers import PeerSettings, PeerTransport
from raftkeeper.server.peers.authentication import Tickets
from raftkeeper.server.ports.tls import PeerTlsSettings
from raftkeeper.storage import Identity

CLUSTER = b"c" * 16

_serving: set[PeerNode] = set()
"""The nodes that have been started and not yet stopped."""


def disk(member_id: int) -> bytes:
    """Return the incarnation ID that identifies a member's data directory."""
    return bytes([member_id]) * 16


class PeerNode:
    """A peer transport, with a handler that records every message and event."""

    def __init__(
        self,
        member_id: int,
        *,
        tls: PeerTlsSettings | None = None,
        secret_file: Path | None = None,
        tickets: Tickets | None = None,
        port: int = 0,
        bytes_per_s: int = 0,
        announced: str = "",
    ) -> None:
        self.member_id = member_id
        self.socket = bound(port)
        self.port: int = self.socket.getsockname()[1]
        self.address = f"127.0.0.1:{self.port}"
        settings = PeerSettings(
            tls=tls,
            secret_file=secret_file,
            tickets=tickets,
            snapshot_bytes_per_s=bytes_per_s,
            address=announced or self.address,
            software="test",
        )
        self.transport = PeerTransport(
            settings, clock=SystemClock(), scheduler=Scheduler(SystemClock())
        )
        self.received: list[Any] = []
        self.events: list[tuple[Any, ...]] = []
        self.snapshots: list[Any] = []
        self.awaited: set[int] = set()

    async def serve(
        self,
        cluster_id: bytes = CLUSTER,
        incarnation: bytes | None = None,
        snapshots: Any = None,
        why_no_snapshot: Callable[[], str] = lambda: "",
    ) -> PeerNode:
        """Start listening, with no known members."""
        await self.transport.start(self.socket)
        _serving.add(self)
        self.join(cluster_id, incarnation, snapshots, why_no_snapshot)
        return self

    def join(
        self,
        cluster_id: bytes,
        incarnation: bytes | None = None,
        snapshots: Any = None,
        why_no_snapshot: Callable[[], str] = lambda: "",
    ) -> None:
        identity = Identity(cluster_id, self.member_id, incarnation or disk(self.member_id))
        self.snapshot_store = snapshots
        self.transport.serve(
            identity,
            self,
            snapshots,
            why_no_snapshot=why_no_snapshot,
            is_awaited=self.awaited.__contains__,
        )

    def set_peers(self, *others: PeerNode, level: int = 1, **addresses: str) -> None:
        """Set the known members and the feature level.

        To reach a member through a proxy, pass the proxy's address, for example `m2="host:port"` for member 2.
        """
        self.transport.set_members(
            {
                other.member_id: Member(
                    other.member_id,
                    disk(other.member_id),
                    addresses.get(f"m{other.member_id}", other.address),
                )
                for other in others
            },
            level,
        )

    def is_up(self, other: PeerNode) -> bool:
        return self.transport.is_up(other.member_id)

    # Callbacks from the peer transport

    def on_message(self, message: Any) -> None:
        self.received.append(message)

    def on_batch(self, *arguments: Any) -> None:
        self.received.append(arguments)

    def on_control(self, *arguments: Any) -> None:
        self.received.append(arguments)

    def on_contact(self, member: int, *, is_inbound: bool) -> None:
        pass

    def on_link_up(self, member: int) -> None:
        self.events.append(("up", member))

    def on_link_lost(self, member: int, *, reset: bool) -> None:
        self.events.append(("lost", member, "reset" if reset else "silent"))

    def on_snapshot(self, meta: Any) -> None:
        self.snapshots.append(meta)


def bound(port: int = 0) -> socket.socket:
    sock = socket.socket()
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    sock.bind(("127.0.0.1", port))
    return sock


async def stop(*nodes: PeerNode) -> None:
    _serving.difference_update(nodes)
    await asyncio.gather(*(node.transport.stop() for node in nodes))
    for _ in range(50):
        await asyncio.sleep(0)  # Let rejected connections finish closing.


@asynccontextmanager
async def linked_pair() -> AsyncIterator[tuple[PeerNode, PeerNode]]:
    one, two = await PeerNode(1).serve(), await PeerNode(2).serve()
    try:
        one.set_peers(two)
        two.set_peers(one)
        await async_wait_until(lambda: one.is_up(two) and two.is_up(one))
        yield one, two
    finally:
        await stop(one, two)


def on_uvloop(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    """Run an async test on uvloop, the event loop that real nodes use.

    uvloop differs from asyncio in write batching, TLS and socket errors.
    """

    async def run_and_stop_nodes(*arguments: Any, **named: Any) -> None:
        _serving.clear()  # Forget the nodes of earlier event loops.
        try:
            await test(*arguments, **named)
        finally:
            # A failed test leaves its nodes running, and their open sockets can make closing the loop hang.
            await stop(*_serving)

    @functools.wraps(test)
    def run(*arguments: Any, **named: Any) -> None:
        uvloop.run(run_and_stop_nodes(*arguments, **named))

    return run
