"""Tests for snapshot transfer between members over real sockets."""

import asyncio
import os
import threading
from typing import Any

import pytest
from tests.integration.peer_nodes import PeerNode, on_uvloop, stop

from harness.polling import async_wait_until
from harness.tcp_proxy import TcpProxy
from raftkeeper.server.peers import link_limits
from raftkeeper.storage import StorageError


class Disk:
    """An in-memory fake of the snapshot store and of an open snapshot file."""

    def __init__(self, content: bytes = b"", index: int = 7) -> None:
        self.content = content
        self.index = index
        self.term = 2
        self.parts: dict[tuple[int, int, int], bytearray] = {}
        self.offsets: list[int] = []
        self.finished: list[bytes] = []
        self.receiving = threading.Event()
        self.may_receive = threading.Event()
        self.may_receive.set()
        self.closed = 0
        self.corrupt = False
        self.checks = 0
        self.fallback = b""
        """The content of an older snapshot.

        The store serves it once the newest snapshot has been quarantined as corrupt.
        """

    # Methods that fake the snapshot store
    def newest(self) -> Disk | None:
        return self if self.content else None

    def quarantine_corrupt(self) -> None:
        self.checks += 1
        self.content = self.fallback or self.content

    def receive(self, index: int, term: int, size: int) -> Receipt:
        self.receiving.set()
        assert self.may_receive.wait(10)
        part = self.parts.setdefault((index, term, size), bytearray())
        self.offsets.append(len(part))
        return Receipt(self, (index, term, size), part)

    # Methods that fake an open snapshot file
    @property
    def size(self) -> int:
        return len(self.content)

    def read(self, offset: int, length: int) -> bytes:
        return self.content[offset : offset + length]

    def close(self) -> None:
        pass


class Receipt:
    """A fake of the file that an incoming snapshot is written to."""

    def __init__(self, disk: Disk, key: tuple[int, int, int], part: bytearray) -> None:
        self.disk, self.key, self.part = disk, key, part

    @property
    def offset(self) -> int:
        return len(self.part)

    def add(self, data: bytes) -> None:
        self.part += data

    def finish(self) -> Any:
        if self.disk.corrupt:
            from pathlib import Path

            raise StorageError(Path("x.snap"), "checksum mismatch", "Try again")
        self.disk.finished.append(bytes(self.part))
        return self.key

    def abandon(self) -> None:
        del self.disk.parts[self.key]

    def close(self) -> None:
        self.disk.closed += 1


async def members(
    content: bytes, *, bytes_per_s: int = 0, **addresses: str
) -> tuple[PeerNode, PeerNode, Disk]:
    """Return a leader with a snapshot, a follower without one, and the follower's store."""
    leader = await PeerNode(1, bytes_per_s=bytes_per_s).serve(snapshots=Disk(content))
    disk = Disk()
    follower = await PeerNode(2).serve(snapshots=disk)
    follower.set_peers(leader, **addresses)
    leader.set_peers(follower)
    return leader, follower, disk


@on_uvloop
async def test_snapshot_is_transferred_intact() -> None:
    content = os.urandom(3_000_000)
    leader, follower, disk = await members(content)
    follower.transport.fetch_snapshot(1, 7)
    await async_wait_until(lambda: follower.snapshots)
    assert follower.snapshots == [(7, 2, len(content))]
    assert disk.finished == [content]
    await async_wait_until(lambda: leader.transport.metrics.snapshots_sent == 1)
    await stop(leader, follower)


@on_uvloop
async def test_interrupted_snapshot_transfer_resumes_at_its_offset(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(link_limits, "SNAPSHOT_RETRY_S", 0.02)
    content = os.urandom(4_000_000)
    leader, follower, disk = await members(content)
    async with TcpProxy(("127.0.0.1", leader.port)) as proxy:
        proxy.reverse.bytes_per_s = 20_000_000
        follower.set_peers(leader, m1=proxy.address)
        follower.transport.fetch_snapshot(1, 7)
        metrics = follower.transport.metrics
        await async_wait_until(lambda: metrics.snapshot_bytes_fetched > 500_000)
        proxy.cut()
        await async_wait_until(lambda: follower.snapshots)
    assert disk.finished == [content]
    assert disk.offsets[0] == 0
    assert disk.offsets[-1] >= 500_000
    assert metrics.snapshot_bytes_fetched == len(content)
    await stop(leader, follower)


@on_uvloop
async def test_snapshot_transfer_respects_the_rate_limit() -> None:
    leader, follower, _ = await members(bytes(1_000_000), bytes_per_s=2_000_000)
    loop = asyncio.get_running_loop()
    began = loop.time()
    follower.transport.fetch_snapshot(1, 7)
    await async_wait_until(lambda: follower.snapshots)
    assert loop.time() - began > 0.3
    await stop(leader, follower)


@on_uvloop
async def test_awaited_member_gets_its_snapshot_despite_the_limits_that_hold_back_others(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(link_limits, "SNAPSHOT_SENDS_MAX", 1)
    leader, voter, _ = await members(bytes(1_000_000), bytes_per_s=1)
    observer = await PeerNode(3).serve(snapshots=Disk())
    observer.set_peers(leader)
    leader.set_peers(voter, observer)
    leader.awaited.add(voter.member_id)
    observer.transport.fetch_snapshot(1, 7)
    await async_wait_until(lambda: observer.transport.metrics.snapshot_bytes_fetched)
    voter.transport.fetch_snapshot(1, 7)
    await async_wait_until(lambda: voter.snapshots)
    assert voter.snapshots[0] is not None
    assert not any(observer.snapshots)
    await stop(leader, voter, observer)


@on_uvloop
@pytest.mark.parametrize("content", [b"", b"x" * 100])
async def test_fetch_of_a_missing_or_stale_snapshot_fails_immediately(
    content: bytes,
) -> None:
    leader, follower, disk = await members(content)
    follower.transport.fetch_snapshot(1, 8)
    await async_wait_until(lambda: follower.snapshots)
    assert follower.snapshots == [None]
    assert disk.offsets == []
    await stop(leader, follower)


@on_uvloop
async def test_corrupt_snapshot_is_discarded_and_fetched_again() -> None:
    leader, follower, disk = await members(b"x" * 1000)
    disk.corrupt = True
    follower.transport.fetch_snapshot(1, 7)
    await async_wait_until(lambda: follower.snapshots)
    assert follower.snapshots == [None]
    assert disk.parts == {}
    disk.corrupt = False
    follower.transport.fetch_snapshot(1, 7)
    await async_wait_until(lambda: len(follower.snapshots) == 2)
    assert disk.finished == [b"x" * 1000]
    await stop(leader, follower)


@on_uvloop
async def test_sender_verifies_its_snapshot_when_a_peer_fetches_it_again() -> None:
    leader, follower, disk = await members(b"corrupt")
    sender = leader.snapshot_store
    sender.fallback = b"older and intact"
    disk.corrupt = True
    follower.transport.fetch_snapshot(1, 7)
    await async_wait_until(lambda: follower.snapshots)
    assert (follower.snapshots, sender.checks) == ([None], 0)
    disk.corrupt = False
    follower.transport.fetch_snapshot(1, 7)
    await async_wait_until(lambda: len(follower.snapshots) == 2)
    assert sender.checks == 1
    assert disk.finished == [b"older and intact"]
    await stop(leader, follower)


@on_uvloop
async def test_fetch_from_an_unreachable_sender_fails_after_retries(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(link_limits, "SNAPSHOT_RETRY_S", 0.01)
    follower = await PeerNode(2).serve(snapshots=Disk())
    follower.transport.fetch_snapshot(1, 7)
    await async_wait_until(lambda: follower.snapshots)
    assert follower.snapshots == [None]
    assert follower.transport.metrics.snapshot_fetches_failed == 1
    await stop(follower)


@on_uvloop
async def test_cancelled_fetch_does_not_report_a_result() -> None:
    leader, follower, disk = await members(bytes(2_000_000), bytes_per_s=1_000_000)
    follower.transport.fetch_snapshot(1, 7)
    await async_wait_until(lambda: disk.offsets)
    follower.transport.cancel_fetch()
    follower.transport.fetch_snapshot(1, 8)
    await async_wait_until(lambda: follower.snapshots)
    assert follower.snapshots == [None]
    await stop(leader, follower)


@on_uvloop
async def test_cancelled_fetch_does_not_leak_its_file() -> None:
    leader, follower, disk = await members(b"x" * 1000)
    disk.may_receive.clear()
    follower.transport.fetch_snapshot(1, 7)
    await async_wait_until(disk.receiving.is_set)
    follower.transport.cancel_fetch()
    await asyncio.sleep(0)
    disk.may_receive.set()
    await async_wait_until(lambda: disk.closed == 1)
    await stop(leader, follower)


@on_uvloop
async def test_diverged_member_does_not_send_snapshots(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(link_limits, "SNAPSHOT_RETRY_S", 0.01)
    problem = ["its state differs"]
    leader, disk = (
        await PeerNode(1).serve(snapshots=Disk(b"x" * 1000), why_no_snapshot=lambda: problem[0]),
        Disk(),
    )
    follower = await PeerNode(2).serve(snapshots=disk)
    follower.set_peers(leader)
    leader.set_peers(follower)
    follower.transport.fetch_snapshot(1, 7)
    await async_wait_until(lambda: follower.snapshots)
    assert (follower.snapshots, disk.finished) == ([None], [])
    assert leader.transport.metrics.rejections["busy"]
    problem[0] = ""
    follower.transport.fetch_snapshot(1, 7)
    await async_wait_until(lambda: len(follower.snapshots) == 2)
    assert disk.finished == [b"x" * 1000]
    await stop(leader, follower)


@on_uvloop
async def test_snapshot_transfer_is_flow_controlled(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Without flow control, socket buffers would fill with snapshot data and delay heartbeats."""
    leader, follower, _ = await members(bytes(3_000_000))
    add, progress = Receipt.add, []

    def record(receipt: Receipt, data: bytes) -> None:
        progress.append((receipt.offset, leader.transport.metrics.snapshot_bytes_sent))
        add(receipt, data)

    monkeypatch.setattr(Receipt, "add", record)
    follower.transport.fetch_snapshot(1, 7)
    await async_wait_until(lambda: follower.snapshots)
    # The window is at most its initial size plus twice the acknowledged bytes, and one fragment may exceed it.
    assert all(sent - got <= 3 * (link_limits.WINDOW_BYTES_MIN + got) for got, sent in progress)
    await stop(leader, follower)
