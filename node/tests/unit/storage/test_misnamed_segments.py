"""Tests that a directory with segments named `*.log` is rejected, unchanged, by everything that uses it."""

import json
import re
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from tests.formats import samples

from harness.segments import find_segments
from raftkeeper.backup.inspection import InspectionError, Inspector
from raftkeeper.backup.repository import BackupError
from raftkeeper.backup.restoring import check_unused
from raftkeeper.storage import DataDirectory, StorageError, StorageOptions, discard_data

OPTIONS = StorageOptions()
TEXT_LOGS = ("raftkeeper.log", "log/raftkeeper.log", "log/20270103.log")

USES: dict[str, Callable[[Path], object]] = {
    "start": lambda data: DataDirectory.open(data, OPTIONS),
    "restore": lambda data: DataDirectory.open(data, OPTIONS, restoring=True),
    "recover": lambda data: DataDirectory.open(data, OPTIONS, recovery_epoch=1),
    "discard": lambda data: discard_data(data, OPTIONS, 1),
    "inspect": lambda data: Inspector(data).run(),
}


@pytest.fixture
def data(tmp_path: Path) -> Path:
    """Return a data directory with a snapshot, an active segment, a spare one, and text logs."""
    directory = tmp_path / "member data"
    shutil.unpack_archive(samples.HERE / "0.1.0" / samples.DATA, directory)
    for name in TEXT_LOGS:
        (directory / name).write_text("started")
    return directory


def misname(*segments: Path) -> None:
    for segment in segments:
        segment.rename(segment.with_suffix(".log"))


def read_files(data: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in data.rglob("*") if path.is_file()}


def misname_all(data: Path) -> None:
    misname(*find_segments(data))
    for name in ("log/00000000000000000003.log.tmp", "snapshots/unfinished.snap.tmp"):
        (data / name).touch()


def misname_only_the_spare(data: Path) -> None:
    misname(find_segments(data)[-1])


def keep_only_the_log(data: Path) -> None:
    misname_all(data)
    shutil.rmtree(data / "snapshots")
    for name in ("identity", "hard_state"):
        (data / name).unlink()


def interrupt_a_swap(data: Path) -> None:
    misname_all(data)
    (data / "swap").write_text(json.dumps({"old_dir": "discarded-1", "stage": "out"}))


def move_the_log_elsewhere(data: Path) -> None:
    misname_all(data)
    (data / "log").symlink_to((data / "log").rename(data / "volume"))


@pytest.mark.parametrize("use", USES)
@pytest.mark.parametrize(
    "prepare",
    [
        misname_all,
        misname_only_the_spare,
        keep_only_the_log,
        interrupt_a_swap,
        move_the_log_elsewhere,
    ],
)
def test_directory_is_rejected_and_unchanged(
    data: Path, prepare: Callable[[Path], None], use: str
) -> None:
    prepare(data)
    before = read_files(data)
    with pytest.raises((StorageError, InspectionError), match=r"must be named \*\.wal"):
        USES[use](data)
    assert read_files(data) == before


def test_directory_with_only_the_log_is_not_empty(data: Path) -> None:
    keep_only_the_log(data)
    for name in ("commit_index", *TEXT_LOGS):
        (data / name).unlink()
    with pytest.raises(BackupError, match=r"not empty \(it contains log/0+1\.log\)"):
        check_unused(data)


def test_advised_command_makes_the_directory_usable(data: Path) -> None:
    before = read_files(data)
    misname(*find_segments(data))
    with pytest.raises(StorageError) as raised:
        DataDirectory.open(data, OPTIONS)
    assert not raised.value.is_corruption, "the operator replaces the volume of a corrupt member"

    logged = json.dumps(str(raised.value))
    (command,) = re.findall("`(.*)`", logged)
    subprocess.run(["sh", "-c", command], check=True)

    assert read_files(data) == before
    DataDirectory.open(data, OPTIONS).close()
    assert Inspector(data).run().errors == []


def test_segment_with_both_names_is_reported(data: Path) -> None:
    """The advised command overwrites nothing, so it would not help here."""
    segment = find_segments(data)[0]
    shutil.copy(segment, segment.with_suffix(".log"))
    with pytest.raises(StorageError, match=r"two files, 0+1\.log and 0+1\.wal"):
        DataDirectory.open(data, OPTIONS)


def test_search_for_segments_fails_if_it_finds_none(data: Path) -> None:
    assert len(find_segments(data)) == 2
    misname(*find_segments(data))
    with pytest.raises(AssertionError, match="has no log segments"):
        find_segments(data)
