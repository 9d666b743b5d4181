"""Tests for loading the newest snapshot while the data directory is being recovered."""

import asyncio
import itertools
import threading
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest

from raftkeeper._engine import EngineError
from raftkeeper.server.basics.node_error import CorruptData
from raftkeeper.server.state import snapshot_loader
from raftkeeper.server.state.snapshot_loader import LoadedState, recover_and_load
from raftkeeper.storage import StorageError

TIMEOUT_S = 60
NEWEST, OLDER = Mock(index=2, zxid=2), Mock(index=1, zxid=1)


@pytest.fixture
def directory() -> Mock:
    directory = Mock()
    directory.snapshots.newest_unverified.return_value = NEWEST
    directory.recover.return_value.snapshot = NEWEST
    return directory


@pytest.fixture(autouse=True)
def restore(monkeypatch: pytest.MonkeyPatch) -> Mock:
    """Replace the steps of a snapshot restore. By default, the restore never ends."""
    restore = Mock(return_value=itertools.repeat(None))
    monkeypatch.setattr(snapshot_loader, "restore_in_steps", restore)
    return restore


async def load(directory: Mock) -> LoadedState:
    async with asyncio.timeout(TIMEOUT_S):
        return await recover_and_load(directory, Mock, lambda: 0)


async def test_cancelled_load_waits_for_the_recovery_thread(directory: Mock) -> None:
    started, may_finish = threading.Event(), threading.Event()

    def recover() -> None:
        started.set()
        may_finish.wait(TIMEOUT_S)

    directory.recover = recover
    loading = asyncio.create_task(load(directory))
    await asyncio.to_thread(started.wait, TIMEOUT_S)
    loading.cancel()
    finished_early, _ = await asyncio.wait({loading}, timeout=0.05)
    may_finish.set()
    with pytest.raises(asyncio.CancelledError):
        await loading
    assert not finished_early


async def test_recovery_error_ends_the_load(directory: Mock) -> None:
    directory.recover.side_effect = StorageError(Path("log"), "the log is missing", "Restore it")
    with pytest.raises(StorageError, match="the log is missing"):
        await load(directory)


async def test_load_switches_to_the_snapshot_that_recovery_selects(
    directory: Mock, restore: Mock
) -> None:
    directory.recover.return_value.snapshot = OLDER
    restore.side_effect = [itertools.repeat(None), [None]]
    loaded = await load(directory)
    directory.snapshots.read.assert_called_with(OLDER)
    abandoned, selected = (call.args[0] for call in restore.call_args_list)
    assert loaded.engine is selected is not abandoned


async def test_inconsistent_snapshot_is_loaded_only_once(directory: Mock, restore: Mock) -> None:
    restore.side_effect = EngineError("a znode has no parent")
    with pytest.raises(CorruptData, match="snapshot 2 is inconsistent"):
        await load(directory)
    assert restore.call_count == 1


async def test_load_time_excludes_the_wait_for_recovery(directory: Mock, restore: Mock) -> None:
    now_us, restored, loop = Mock(return_value=0), threading.Event(), asyncio.get_running_loop()

    def steps() -> Iterator[None]:
        yield
        now_us.return_value = 5
        loop.call_soon(restored.set)

    def recover() -> Mock:
        restored.wait(TIMEOUT_S)
        now_us.return_value = 100
        return Mock(snapshot=NEWEST)

    restore.return_value, directory.recover = steps(), recover
    assert (await recover_and_load(directory, Mock, now_us)).snapshot_load_us == 5
