"""Tests of writing and rotating the audit log file."""

import asyncio
import os
import re
import stat
from contextlib import closing
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from harness.polling import wait_until
from raftkeeper.backup.local_engine import empty_engine
from raftkeeper.server.basics import limits
from raftkeeper.server.basics.node_error import NodeError
from raftkeeper.server.logs.audit_log import AuditLog, open_audit_log

LINE = re.compile(
    r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d,\d{3} "
    r"(\w+) audit\.Slf4jAuditLogger: user=\S+\toperation=(\w+)\tresult=(\w+)\n"
)


def test_server_start_and_stop_are_logged(tmp_path: Path) -> None:
    file = tmp_path / "audit.log"
    with open_audit_log(str(file)) as audit:
        assert audit is not None
        asyncio.run(_begin(audit))
    with open_audit_log(str(file)):
        pass
    assert LINE.findall(file.read_text()) == [
        ("INFO", "serverStart", "success"),
        ("INFO", "serverStop", "invoked"),
        ("ERROR", "serverStart", "failure"),
    ]


def test_number_of_rotated_audit_files_is_bounded(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "AUDIT_FILE_BYTES_MAX", 10)
    monkeypatch.setattr(limits, "AUDIT_FILES_KEPT", 2)
    for _ in range(5):
        AuditLog(str(tmp_path / "audit.log")).close()
    assert len(list(tmp_path.iterdir())) == 3


def test_new_and_rotated_files_are_private(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "AUDIT_FILE_BYTES_MAX", 10)
    for _ in range(2):
        AuditLog(str(tmp_path / "audit.log")).close()
    assert [stat.S_IMODE(file.stat().st_mode) for file in tmp_path.iterdir()] == [0o600, 0o600]


@pytest.mark.parametrize("suffix", ["", ".1", f".{limits.AUDIT_FILES_KEPT}"])
@pytest.mark.parametrize(("before", "after"), [(0o644, 0o600), (0o640, 0o640)])
def test_existing_file_becomes_private_if_every_user_can_read_it(
    tmp_path: Path, suffix: str, before: int, after: int
) -> None:
    file = tmp_path / f"audit.log{suffix}"
    file.touch()
    file.chmod(before)
    AuditLog(str(tmp_path / "audit.log")).close()
    assert stat.S_IMODE(file.stat().st_mode) == after


def test_redirected_output_keeps_its_mode(tmp_path: Path) -> None:
    file = tmp_path / "output"
    with file.open("w") as output:
        file.chmod(0o644)
        AuditLog(f"/dev/fd/{output.fileno()}").close()
    assert stat.S_IMODE(file.stat().st_mode) == 0o644


def test_target_of_a_link_keeps_its_mode(tmp_path: Path) -> None:
    file = tmp_path / "unrelated"
    file.touch()
    file.chmod(0o644)
    (tmp_path / "audit.log.1").symlink_to(file)
    AuditLog(str(tmp_path / "audit.log")).close()
    assert stat.S_IMODE(file.stat().st_mode) == 0o644


def test_file_of_another_user_is_written_with_a_warning(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(_file: Path, _mode: int) -> None:
        raise PermissionError

    file = tmp_path / "audit.log"
    file.touch()
    file.chmod(0o666)
    monkeypatch.setattr(Path, "chmod", refuse)
    with capture_logs() as lines:
        AuditLog(str(file)).close()
    assert [line["event"] for line in lines] == ["audit.not_private"]
    assert "serverStart" in file.read_text()


def test_close_on_full_disk_logs_error_and_returns() -> None:
    audit = AuditLog("/dev/full")
    with capture_logs() as lines:
        audit.close()
    assert [line["event"] for line in lines] == ["audit.failed"]


def test_audit_lines_are_buffered_until_the_file_is_writable(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Make log rotation fail temporarily. The buffered line must be written once rotation succeeds."""
    monkeypatch.setattr(limits, "AUDIT_FILE_BYTES_MAX", 10)
    monkeypatch.setattr(limits, "AUDIT_FILES_KEPT", 1)
    monkeypatch.setattr(limits, "AUDIT_RETRY_S", 0.01)
    file, obstacle = tmp_path / "audit.log", tmp_path / "audit.log.1"
    file.write_text("too long already")
    obstacle.mkdir()
    with capture_logs() as lines, closing(AuditLog(str(file))) as audit:
        asyncio.run(_begin(audit))
        wait_until(lambda: len(lines) >= 1)
        obstacle.rmdir()
        wait_until(lambda: len(lines) >= 2)
        assert LINE.findall(file.read_text()) == [("INFO", "serverStart", "success")]
    assert [line["event"] for line in lines] == ["audit.failed", "audit.resumed"]


def test_unwritable_file_fails_startup(tmp_path: Path) -> None:
    with pytest.raises(NodeError, match=r"cannot write log.audit_file .*: No such file"):
        AuditLog(str(tmp_path / "none" / "audit.log"))


async def _begin(audit: AuditLog) -> None:
    audit.begin(empty_engine())


def test_file_that_hangs_delays_neither_the_start_nor_the_exit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "AUDIT_OPEN_S", 0.01)
    monkeypatch.setattr(limits, "AUDIT_CLOSE_S", 0.01)
    file = tmp_path / "audit.log"
    os.mkfifo(file)
    with capture_logs() as lines:
        AuditLog(str(file)).close()
    assert [line["event"] for line in lines] == ["audit.failed"]
    with file.open("r+b", buffering=0) as pipe:
        assert b"serverStart" in pipe.readline()
