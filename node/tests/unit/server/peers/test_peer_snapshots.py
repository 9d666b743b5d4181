"""Tests of the rate limiting and retry behavior of snapshot transfers."""

import asyncio
from typing import Any, cast

import pytest
from structlog.testing import capture_logs

from harness.polling import async_wait_until
from raftkeeper.server.peers import link_limits
from raftkeeper.server.peers.peer_connection import PeerConnection
from raftkeeper.server.peers.peer_metrics import PeerMetrics
from raftkeeper.server.peers.peer_snapshots import (
    Pacer,
    SnapshotFetcher,
    SnapshotUnavailable,
    decide_pause_s,
)


def test_snapshot_fetch_backoff_grows_up_to_its_limit() -> None:
    """There is no backoff after the first failure, because another member may offer the next snapshot."""
    pauses = [decide_pause_s(failures) for failures in range(1, 8)]
    retry_s, max_s = link_limits.SNAPSHOT_RETRY_S, link_limits.SNAPSHOT_PAUSE_MAX_S
    assert pauses[:4] == [0, retry_s, 2 * retry_s, 4 * retry_s]
    assert pauses[-1] == max_s
    assert decide_pause_s(10_000) == max_s


class Sender:
    """A fake peer whose connections always fail with `reason`."""

    def __init__(self) -> None:
        self.reason: Exception = SnapshotUnavailable("enough snapshots are being sent")
        self.dialed = 0

    async def connect(self, _member: int, _attempt: int) -> PeerConnection:
        self.dialed += 1
        raise self.reason


async def test_unavailable_snapshot_is_retried_and_logged_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(link_limits, "SNAPSHOT_RETRY_S", 0.001)
    sender, results = Sender(), asyncio.Queue[Any]()
    metrics = PeerMetrics()
    fetcher = SnapshotFetcher(cast("Any", None), sender.connect, results.put_nowait, metrics)
    with capture_logs() as lines:
        for _ in range(5):
            fetcher.start(1, 7)
            assert await results.get() is None
        assert sender.dialed == 5  # one connection per attempt
        sender.reason = OSError("no space left")
        fetcher.start(1, 7)
        assert await results.get() is None
    events = [(line["event"], line["log_level"]) for line in lines]
    assert events.count(("peer.snapshot_unavailable", "info")) == 1
    assert events.count(("peer.snapshot_fetch_aborted", "error")) == 1
    assert metrics.snapshot_fetches_failed == 6
    await fetcher.stop()


async def test_fetch_counts_the_wait_for_its_sender_but_not_for_its_disk() -> None:
    async def hang(_member: int, _attempt: int) -> PeerConnection:
        return await asyncio.Future[PeerConnection]()

    fetcher = SnapshotFetcher(cast("Any", None), hang, print, PeerMetrics())
    fetcher.start(1, 7)
    await async_wait_until(lambda: fetcher.waited_s > 0.01, "the wait for the sender is counted")
    assert await fetcher._in_thread(lambda: fetcher.waited_s) == 0
    await fetcher.stop()


def test_concurrent_snapshot_transfers_share_one_rate_limit() -> None:
    now_us = 0
    pacer = Pacer(1000, lambda: now_us)
    assert [pacer.pause_s(500) for _ in range(3)] == [0.0, 0.5, 1.0]
    now_us = 10_000_000
    assert pacer.pause_s(500) == 0.0
    assert Pacer(0, lambda: now_us).pause_s(1 << 40) == 0.0
