import errno
import fcntl
import os

import pytest

from raftkeeper.storage.files import sync_to_disk

F_FULLFSYNC = 51


def fake_macos(monkeypatch: pytest.MonkeyPatch, error: int) -> list[str]:
    """Fake the F_FULLFSYNC call of macOS, and return a list that records the sync calls.

    The fake fails with errno `error`, or succeeds if `error` is 0.
    """
    calls: list[str] = []

    def control(fd: int, command: int) -> None:
        assert command == F_FULLFSYNC
        calls.append("F_FULLFSYNC")
        if error:
            raise OSError(error, os.strerror(error))

    monkeypatch.setattr(fcntl, "F_FULLFSYNC", F_FULLFSYNC, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", control)
    monkeypatch.setattr(os, "fsync", lambda fd: calls.append("fsync"))
    return calls


@pytest.mark.parametrize(
    ("error", "expected"), [(0, ["F_FULLFSYNC"]), (errno.ENOTSUP, ["F_FULLFSYNC", "fsync"])]
)
def test_full_fsync_is_used_on_macos_and_falls_back_to_fsync_if_unsupported(
    monkeypatch: pytest.MonkeyPatch, error: int, expected: list[str]
) -> None:
    calls = fake_macos(monkeypatch, error)
    sync_to_disk(0)
    assert calls == expected


def test_io_error_from_full_fsync_is_raised_without_falling_back_to_fsync(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    calls = fake_macos(monkeypatch, errno.EIO)
    with pytest.raises(OSError, match="Input/output error"):
        sync_to_disk(0)
    assert calls == ["F_FULLFSYNC"]
