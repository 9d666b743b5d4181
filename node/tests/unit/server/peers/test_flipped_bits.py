"""Tests that flip every bit of a peer connection, from its handshake to its last message or snapshot chunk.

Both ends first run against each other in memory. Each end then runs again for every bit that it received, with that
bit flipped. Its input stops after the corrupt header or body, and the connection stays open. An end that trusts a
corrupt length therefore keeps waiting.
"""

import asyncio
import secrets
from collections.abc import Callable, Coroutine, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
from structlog.testing import capture_logs
from tests.integration.test_peers_snapshots import Disk
from tests.unit.server.fakes import FakeTransport
from tests.unit.server.peers.test_link import Handler

from harness.faulty_files import InlineExecutor
from harness.tcp_proxy import with_flipped_bit
from raftkeeper._engine import frame_body
from raftkeeper.raft import Append, Entry, EntryKind
from raftkeeper.raft.messages import Heartbeat
from raftkeeper.server.peers import link_limits
from raftkeeper.server.peers.authentication import (
    Credentials,
    SecretFile,
    accept_handshake,
    dial_handshake,
)
from raftkeeper.server.peers.handshake import Hello, LocalMember, Purpose
from raftkeeper.server.peers.link import Link, LinkContext
from raftkeeper.server.peers.peer_connection import ConnectionClosed, PeerConnection
from raftkeeper.server.peers.peer_metrics import PeerMetrics
from raftkeeper.server.peers.peer_snapshots import SnapshotFetcher, SnapshotServer

DIALER, ACCEPTOR = 1, 2
HEADER_BYTES = len(frame_body(b""))
SNAPSHOT = b"a snapshot that needs two chunks to transfer"
FRAGMENT_BYTES = 24
"""A limit that splits the snapshot and the append."""
TURNS = 100
"""The number of event loop iterations in which an end must react. It waits for no thread and no socket."""


class Wire(FakeTransport):
    """A transport that records each frame, and passes it to the other end if there is one."""

    def __init__(self, protocol: Any) -> None:
        super().__init__()
        self.protocol = protocol
        self.other: Wire | None = None
        self.frames: list[bytes] = []

    def write(self, data: Any) -> None:
        self.frames.append(data)
        if self.other is not None:
            asyncio.get_running_loop().call_soon(self.other.receive, data)

    def receive(self, data: bytes) -> None:
        self.protocol.data_received(data)

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return default

    def set_protocol(self, protocol: Any) -> None:
        self.protocol = protocol

    def pause_reading(self) -> None:
        pass

    def resume_reading(self) -> None:
        pass


@dataclass
class End:
    """One end of a connection, which runs the handshake and then a link or a snapshot transfer."""

    member: int
    purpose: Purpose
    credentials: Credentials
    handler: Any = field(default_factory=Handler)
    disk: Disk = field(default_factory=Disk)
    metrics: PeerMetrics = field(default_factory=PeerMetrics)

    def __post_init__(self) -> None:
        self.connection = PeerConnection()
        self.wire = Wire(self.connection)
        self.connection.connection_made(self.wire)
        self._stop: Callable[[], Coroutine[Any, Any, None]] | None = None
        self._task = asyncio.create_task(self._run())

    def messages(self) -> list[Any]:
        return [call[1] for call in self.handler.calls if call[0] == "on_message"]

    def snapshot_bytes(self) -> bytes:
        return b"".join(self.disk.parts.values())

    async def stop(self) -> None:
        await self._task
        if self._stop is not None:
            await self._stop()

    async def _run(self) -> None:
        try:
            hello = await self._handshake()
        except ConnectionClosed:
            # The listener and the dialers do the same, which `integration/test_peers.py` checks.
            self.connection.abort()
            return
        if self.purpose is Purpose.MESSAGES:
            self._link(hello)
        elif self.member == DIALER:
            self._fetch()
        else:
            self._serve()

    async def _handshake(self) -> Hello:
        own = Hello.of(LocalMember(b"c" * 16, self.member, b"d" * 16, 7), self.purpose)
        if self.member == DIALER:
            response, _ = await dial_handshake(self.connection, own, self.credentials)
            assert isinstance(response, Hello), response
            return response
        peer = await accept_handshake(self.connection, self.credentials)
        assert peer.rejection is None
        peer.welcome(own)
        return peer.hello

    def _link(self, hello: Hello) -> None:
        context = LinkContext(self.member, self.handler, self.metrics, lambda: 0, lambda *_: None)
        link = Link(context, self.wire, hello, dialed_by_us=self.member == DIALER)
        rest = self.connection.hand_over(link)
        for message in messages_from(self.member):
            link.send(message)
        link.data_received(rest)

    def _fetch(self) -> None:
        async def connect(_member: int, _attempt: int) -> PeerConnection:
            return self.connection

        fetcher = SnapshotFetcher(
            self.disk, connect, lambda _: None, self.metrics, lambda *_: InlineExecutor()
        )
        self._stop = fetcher.stop
        fetcher.start(ACCEPTOR, 1)

    def _serve(self) -> None:
        server = SnapshotServer(
            Disk(SNAPSHOT),
            bytes_per_s=0,
            metrics=self.metrics,
            now_us=lambda: 0,
            make_executor=lambda *_: InlineExecutor(),
        )
        self._stop = server.stop
        server.serve(self.connection, DIALER)


def messages_from(sender: int) -> list[Any]:
    route = sender, DIALER + ACCEPTOR - sender
    entry = Entry(1, 1, EntryKind.BATCH, b"a write")
    return [Heartbeat(*route, 1, 0, 1), Append(*route, 1, 0, 0, (entry,), 0, 0)]


async def happens(condition: Callable[[], object]) -> bool:
    for _ in range(TURNS):
        await asyncio.sleep(0)
        if condition():
            return True
    return False


async def record(purpose: Purpose, credentials: Credentials) -> dict[int, list[bytes]]:
    """Run both ends of an intact connection, and return the frames that each has received."""
    dialer, acceptor = End(DIALER, purpose, credentials), End(ACCEPTOR, purpose, credentials)
    dialer.wire.other, acceptor.wire.other = acceptor.wire, dialer.wire
    if purpose is Purpose.MESSAGES:
        assert not await happens(lambda: dialer.wire.closing or acceptor.wire.closing)
        assert dialer.messages() == messages_from(ACCEPTOR)
        assert acceptor.messages() == messages_from(DIALER)
    else:
        assert await happens(lambda: dialer.disk.finished and acceptor.metrics.snapshots_sent)
        assert dialer.disk.finished == [SNAPSHOT]
    await dialer.stop()
    await acceptor.stop()
    return {DIALER: acceptor.wire.frames, ACCEPTOR: dialer.wire.frames}


def flip_each_bit(frame: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield each bit's position, and the frame with that bit flipped. A corrupt header comes without its body."""
    for bit in range(len(frame) * 8):
        corrupt = with_flipped_bit(frame, bit)
        yield bit, corrupt[:HEADER_BYTES] if bit < HEADER_BYTES * 8 else corrupt


@pytest.mark.parametrize("member", [DIALER, ACCEPTOR], ids=["dialer", "acceptor"])
@pytest.mark.parametrize("purpose", [Purpose.MESSAGES, Purpose.SNAPSHOT])
async def test_any_flipped_bit_closes_the_connection_at_once(
    purpose: Purpose, member: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(link_limits, "FRAGMENT_BYTES_MAX", FRAGMENT_BYTES)
    monkeypatch.setattr(secrets, "token_bytes", bytes)  # Replayed proofs need the same nonces.
    (tmp_path / "secret").write_text("s" * 32)
    credentials = Credentials(secret_file=SecretFile(tmp_path / "secret"))
    frames = (await record(purpose, credentials))[member]

    async def replay(*received: bytes) -> End:
        end = End(member, purpose, credentials)
        for data in received:
            end.wire.receive(data)
            await asyncio.sleep(0)
        return end

    with capture_logs():
        for number, frame in enumerate(frames):
            # This control shows that only the flipped bit closes the connection, and what may be delivered before it.
            intact = await replay(*frames[:number])
            assert not await happens(lambda end=intact: end.wire.closing)
            delivered = intact.messages(), intact.snapshot_bytes()
            intact.connection.connection_lost(None)
            await intact.stop()

            for bit, corrupt in flip_each_bit(frame):
                end = await replay(*frames[:number], corrupt)
                where = f"bit {bit} of frame {number}"
                assert await happens(lambda end=end: end.wire.aborted), f"still open after {where}"
                await end.stop()
                assert (end.messages(), end.snapshot_bytes()) == delivered, where
                assert not end.disk.finished, where
                assert not end.metrics.snapshots_sent, where
