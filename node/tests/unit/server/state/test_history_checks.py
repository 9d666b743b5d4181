"""Tests for how often the background history check reads the snapshot headers."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from raftkeeper.server.settings.config import Config
from raftkeeper.server.state.retention import MEASURE_EVERY_US, Retention
from raftkeeper.storage import SnapshotMeta
from raftkeeper.storage.layout import LOG, SNAPSHOTS


@pytest.mark.parametrize("retention_ms", [0, 60_000])
async def test_writes_alone_do_not_cause_snapshot_headers_to_be_reread(
    retention_ms: int, tmp_path: Path
) -> None:
    for directory in (LOG, SNAPSHOTS):
        (tmp_path / directory).mkdir()
    core, data = (
        Mock(applied_index=10, first_needed_index=11, term_at=lambda _: None),
        Mock(path=tmp_path),
    )
    data.snapshots.awaited_bytes.return_value = 0
    data.snapshots.headers.return_value = [(SnapshotMeta(10, 1, 1, b"", b"", time_ms=400), 100)]
    snapshotter = Mock(last_index=10, written_bytes=0, why_blocked=lambda: "")
    clock = Mock(now_us=lambda: 0, wall_ms=lambda: 1000)
    writer = Mock(
        indexes_until=lambda last: range(11, last + 1), is_removing=False, needed_segment_bytes=0
    )
    writer.bytes_until.return_value = writer.before_tail.return_value = 0
    writer.wal.bytes_after.return_value = writer.wal.first_index_after_purge.return_value = 0
    driver = Mock(core=core, writer=writer, clock=clock, engine=Mock(state_size=lambda: (0, 0)))
    driver.installer.is_busy = False
    config = Config.model_validate({"history": {"retention_ms": retention_ms}})
    history = Retention(driver, data, snapshotter, config)
    await history.close()  # The test runs the checks itself.

    async def write_and_check() -> int:
        core.applied_index += 1
        await history.check()
        return int(data.snapshots.headers.call_count)

    assert [await write_and_check() for _ in range(3)] == [1, 1, 1]
    assert history.window_ms == 600
    snapshotter.last_index = core.applied_index
    assert await write_and_check() == 2
    clock.now_us = lambda: MEASURE_EVERY_US
    assert await write_and_check() == 3
    history.check_soon()
    assert await write_and_check() == 4
