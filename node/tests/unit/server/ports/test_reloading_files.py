"""Tests of reloads that fail or hang."""

import asyncio
import errno
import os
import threading
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from harness.polling import async_wait_until
from raftkeeper.server.basics import limits
from raftkeeper.server.ports import reloading_files
from raftkeeper.server.ports.reloading_files import ReloadingFiles, watch_files


class FailingFile:
    """A file whose next reload fails until `error` is cleared."""

    def __init__(self, directory: Path) -> None:
        self.path, self.error, self.loads = directory / "file", 0, 0
        self.path.write_text("old")
        self.files = ReloadingFiles([self.path], self._load, "a.setting")
        self.path.write_text("renewed")
        self.error = errno.EMFILE

    def _load(self) -> str:
        self.loads += 1
        if self.error:
            raise OSError(self.error, "Too many open files")
        return self.path.read_text()


def test_failed_reload_is_retried_and_logged_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "FILES_CHECK_EVERY_S", 0)
    file = FailingFile(tmp_path)
    with capture_logs() as lines:
        assert [file.files.newest() for _ in range(3)] == ["old"] * 3
        assert file.files.error == f"cannot read {file.path}: Too many open files"
        file.error = 0
        assert (file.files.newest(), file.files.error) == ("renewed", "")
    assert [line["event"] for line in lines] == ["files.reload_failed", "files.reloaded"]


def test_retries_are_paced(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "FILES_CHECK_EVERY_S", 3600)
    file = FailingFile(tmp_path)
    for _ in range(10):
        file.files.newest()
    assert file.loads == 2


def test_file_that_comes_back_is_loaded_again(tmp_path: Path) -> None:
    file = FailingFile(tmp_path)
    file.error = 0
    file.files.newest()
    moved = file.path.rename(tmp_path / "elsewhere")
    assert file.files.newest() == "renewed"
    assert file.files.error
    moved.rename(file.path)
    assert (file.files.newest(), file.files.error) == ("renewed", "")


def test_pipe_in_place_of_a_file_is_a_failed_reload(tmp_path: Path) -> None:
    file = FailingFile(tmp_path)
    file.error = 0
    file.path.unlink()
    os.mkfifo(file.path)
    assert file.files.newest() == "old"
    assert "is a pipe" in file.files.error
    file.path.unlink()
    file.path.write_text("renewed")
    assert (file.files.newest(), file.files.error) == ("renewed", "")


def test_hung_file_keeps_its_value_is_reported_and_recovers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The watched file names the file to read, so that a pipe can stand in for a hung mount."""
    monkeypatch.setattr(limits, "FILES_CHECK_EVERY_S", 0.01)
    pointer = tmp_path / "pointer"
    pointer.write_text("old")
    (tmp_path / "old").write_text("old")

    def load() -> str:
        return (tmp_path / pointer.read_text()).read_text()

    files = ReloadingFiles([pointer], load, "hung")
    monkeypatch.setattr(reloading_files, "watched", {"hung": files})
    os.mkfifo(tmp_path / "pipe")
    pointer.write_text("pipe")

    async def hang_and_recover() -> None:
        before = set(threading.enumerate())
        assert [files.newest() for _ in range(1000)] == ["old"] * 1000
        (reading,) = set(threading.enumerate()) - before
        assert reading.daemon
        monkeypatch.setattr(limits, "FILES_HUNG_S", 0.01)
        watching = asyncio.create_task(watch_files())
        await async_wait_until(lambda: "no response" in files.error)
        (tmp_path / "pipe").write_text("renewed")
        await async_wait_until(lambda: (files.value, files.error) == ("renewed", ""))
        watching.cancel()

    asyncio.run(hang_and_recover())
