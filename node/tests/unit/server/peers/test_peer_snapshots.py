"""Claims about the ends of a snapshot connection: one rate for all sends; a fetch that brings nothing is told once."""

import asyncio
from typing import Any, cast

import pytest
from structlog.testing import capture_logs

from raftkeeper.server.peers import link_limits
from raftkeeper.server.peers.peer_connection import PeerConnection
from raftkeeper.server.peers.peer_metrics import PeerMetrics
from raftkeeper.server.peers.peer_snapshots import (
    Pacer,
    SnapshotFetcher,
    SnapshotNotYet,
    decide_pause_s,
)


def test_pause_before_a_failure_is_told_grows_to_a_bound() -> None:
    """The first is told at once: the next offer may be another member's."""
    pauses = [decide_pause_s(failures) for failures in range(1, 8)]
    retry_s, most_s = link_limits.SNAPSHOT_RETRY_S, link_limits.SNAPSHOT_PAUSE_MAX_S
    assert pauses[:4] == [0, retry_s, 2 * retry_s, 4 * retry_s]
    assert pauses[-1] == most_s
    assert decide_pause_s(10_000) == most_s


class Sender:
    """A member that has nothing to give, and says why."""

    def __init__(self) -> None:
        self.reason: Exception = SnapshotNotYet("enough snapshots are being sent")
        self.dialed = 0

    async def connect(self, _member: int, _attempt: int) -> PeerConnection:
        self.dialed += 1
        raise self.reason


async def test_sender_that_has_none_yet_is_asked_again_and_mentioned_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """As often as the leader offers it would fill the log; and it is no error, for it passes."""
    monkeypatch.setattr(link_limits, "SNAPSHOT_RETRY_S", 0.001)
    sender, told = Sender(), asyncio.Queue[Any]()
    metrics = PeerMetrics()
    fetcher = SnapshotFetcher(cast("Any", None), sender.connect, told.put_nowait, metrics)
    with capture_logs() as lines:
        for _ in range(5):
            fetcher.start(1, 7)
            assert await told.get() is None
        assert sender.dialed == 5  # a row of connections at once would only be in the way
        sender.reason = OSError("no space left")
        fetcher.start(1, 7)
        assert await told.get() is None
    said = [(line["event"], line["log_level"]) for line in lines]
    assert said.count(("peer.snapshot_unavailable", "info")) == 1
    assert said.count(("peer.snapshot_fetch_aborted", "error")) == 1
    assert metrics.snapshots_given_up == 6
    await fetcher.stop()


def test_all_sends_together_keep_to_the_rate() -> None:
    """Two askers share it; without a rate nobody waits."""
    now_us = 0
    pacer = Pacer(1000, lambda: now_us)
    assert [pacer.pause_s(500) for _ in range(3)] == [0.0, 0.5, 1.0]
    now_us = 10_000_000
    assert pacer.pause_s(500) == 0.0
    assert Pacer(0, lambda: now_us).pause_s(1 << 40) == 0.0
