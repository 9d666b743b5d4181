"""Tests for how often the background history check reads the snapshot headers."""

import asyncio
from pathlib import Path
from unittest.mock import Mock

import pytest

from raftkeeper.server.settings.config import Config
from raftkeeper.server.state.history_retention import REFRESH_US, HistoryRetention
from raftkeeper.storage import SnapshotMeta
from raftkeeper.storage.layout import LOG, SNAPSHOTS


@pytest.mark.parametrize("retention_ms", [0, 60_000])
def test_writes_alone_do_not_cause_snapshot_headers_to_be_reread(
    retention_ms: int, tmp_path: Path
) -> None:
    for directory in (LOG, SNAPSHOTS):
        (tmp_path / directory).mkdir()
    core, data = Mock(applied_index=10), Mock(path=tmp_path, identity=None)
    data.snapshots.headers.return_value = [(SnapshotMeta(10, 1, 1, b"", b"", time_ms=400), 100)]
    snapshotter = Mock(last_index=10, why_blocked=lambda: "")
    clock = Mock(now_us=lambda: 0, wall_ms=lambda: 1000)
    history = HistoryRetention(
        core=core,
        writer=Mock(indexes_until=lambda last: range(11, last + 1), bytes_until=lambda _: 0),
        data=data,
        snapshotter=snapshotter,
        config=Config.model_validate({"history": {"retention_ms": retention_ms}}),
        clock=clock,
    )

    async def write_and_check() -> int:
        core.applied_index += 1
        history.check_if_due()
        await history.close()
        return int(data.snapshots.headers.call_count)

    assert [asyncio.run(write_and_check()) for _ in range(3)] == [1, 1, 1]
    assert history.window_ms == 600
    snapshotter.last_index = core.applied_index
    assert asyncio.run(write_and_check()) == 2
    clock.now_us = lambda: REFRESH_US
    assert asyncio.run(write_and_check()) == 3
