"""Claims about backups: complete or not there, the newest always kept; a restore that fails leaves nothing."""

from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from tests.unit.cli.fake_s3 import BUCKET, FakeS3

from raftkeeper.backup.operations import WORK_PREFIX, RestoreTarget, find_backup, restore_member
from raftkeeper.backup.repository import (
    BackupError,
    BackupRecord,
    Repository,
    check_name,
    open_repository,
    read_records,
)
from raftkeeper.cli.backup import select_expired
from raftkeeper.cli.main import main

RECORD = BackupRecord("20261123T190000Z-42-3", 42, 3, 40, 7, 4, "ab" * 32, "cd" * 16, "t")


@pytest.fixture(params=["folder", "bucket"])
def repository(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Repository]:
    """An empty one."""
    if request.param == "folder":
        yield open_repository(f"file://{tmp_path}/some/backups", {})[0]
        return
    store = FakeS3()
    yield open_repository(f"s3://{BUCKET}/some/backups", store.environment)[0]
    store.close()


@pytest.fixture
def file(tmp_path: Path) -> Path:
    """A snapshot, for all that a place knows."""
    file = tmp_path / "file"
    file.write_bytes(b"snap")
    return file


def test_stored_backup_is_listed_and_fetched(
    repository: Repository, file: Path, tmp_path: Path
) -> None:
    """With its record."""
    assert repository.names() == []
    repository.store(RECORD, file)
    assert repository.names() == [RECORD.name]
    assert repository.record(RECORD.name) == RECORD
    copy = tmp_path / "copy"
    repository.fetch(RECORD.name, copy)
    assert copy.read_bytes() == b"snap"


def test_the_newest_is_the_one_that_was_taken_last(tmp_path: Path, file: Path) -> None:
    """Whatever the names begin with, and however they came."""
    repository, _ = open_repository(str(tmp_path), {})
    hours = {"weekly-1": "17", "hourly-2": "19", "hourly-1": "18"}
    for name, hour in hours.items():
        repository.store(replace(RECORD, name=name, taken_at=f"2026-11-23T{hour}:00:00Z"), file)
    assert list(read_records(repository)) == ["weekly-1", "hourly-1", "hourly-2"]
    assert find_backup(str(tmp_path), {})[1] == "hourly-2"


@pytest.mark.parametrize("broken", [b"", b"\xff{", b"[]", RECORD.encode().replace(b'"t"', b"7")])
def test_a_broken_record_is_passed_over_and_named(
    tmp_path: Path, file: Path, broken: bytes, capsys: pytest.CaptureFixture[str]
) -> None:
    """The other backups are still of use."""
    repository, _ = open_repository(str(tmp_path), {})
    for name in ("a", "b"):
        repository.store(replace(RECORD, name=name), file)
    (tmp_path / "b.snap.json").write_bytes(broken)
    assert find_backup(str(tmp_path), {})[1] == "a"
    assert "b.snap.json is no record of a backup" in capsys.readouterr().err
    with pytest.raises(BackupError, match="is no record"):
        find_backup(str(tmp_path), {}, strict=True)
    assert main(["backups", "prune", str(tmp_path), "--keep", "1"]) == 0
    assert repository.names() == ["a", "b"]


def test_a_record_of_a_later_release_is_not_passed_over(tmp_path: Path, file: Path) -> None:
    """It is whole, and most likely that of the newest backup."""
    repository, _ = open_repository(str(tmp_path), {})
    for name in ("a", "b"):
        repository.store(replace(RECORD, name=name), file)
    (tmp_path / "b.snap.json").write_bytes(b'{"record": 2}')
    with pytest.raises(BackupError, match="its version is not known here"):
        find_backup(str(tmp_path), {})


def test_backup_is_never_replaced(repository: Repository, file: Path) -> None:
    """Two Jobs of one name: the second fails."""
    repository.store(RECORD, file)
    with pytest.raises(BackupError, match="already"):
        repository.store(replace(RECORD, index=43), file)
    assert repository.record(RECORD.name) == RECORD


def test_deleted_backup_is_gone_and_may_be_deleted_again(
    repository: Repository, file: Path
) -> None:
    """Both of its parts."""
    repository.store(RECORD, file)
    repository.delete(RECORD.name)
    repository.delete(RECORD.name)
    assert (repository.names(), repository.record(RECORD.name)) == ([], None)
    with pytest.raises(BackupError):
        repository.fetch(RECORD.name, file.with_name("copy"))


def test_what_has_no_record_is_no_backup(tmp_path: Path) -> None:
    """A job that was killed in between."""
    (tmp_path / "a.snap").write_bytes(b"")
    (tmp_path / "b.snap.json").write_bytes(RECORD.encode())
    (tmp_path / "c.snap.part").write_bytes(b"")
    repository, _ = open_repository(str(tmp_path), {})
    assert repository.names() == []


def test_backup_that_found_no_room_leaves_nothing(tmp_path: Path, file: Path) -> None:
    """Its half would be in the way of the next one."""
    part = tmp_path / f"{RECORD.name}.snap.part"
    part.symlink_to("/dev/full")
    repository, _ = open_repository(str(tmp_path), {})
    with pytest.raises(BackupError, match="No space left"):
        repository.store(RECORD, file)
    assert not part.is_symlink()
    repository.store(RECORD, file)
    assert repository.names() == [RECORD.name]


def test_record_that_cannot_be_read_is_said(tmp_path: Path) -> None:
    """With its file."""
    (tmp_path / "a.snap.json").write_bytes(b'{"record": 2}')
    repository, _ = open_repository(str(tmp_path), {})
    with pytest.raises(BackupError, match=r"a\.snap\.json is no record of a backup"):
        repository.record("a")


def test_address_of_one_backup_is_taken_apart(tmp_path: Path) -> None:
    """Folder or bucket, and the name."""
    repository, name = open_repository(f"{tmp_path}/x/a-1.snap", {})
    assert (repository.url, name) == (f"file://{tmp_path}/x", "a-1")
    keys = {"AWS_ACCESS_KEY_ID": "k", "AWS_SECRET_ACCESS_KEY": "s"}
    repository, name = open_repository("s3://bucket/deep/er/a-1.snap", keys)
    assert (repository.url, name) == ("s3://bucket/deep/er", "a-1")
    repository, name = open_repository("s3://bucket", keys)
    assert (repository.url, name) == ("s3://bucket", "")


@pytest.mark.parametrize("url", ["ftp://a/b", "s3://", "file://host/a"])
def test_address_of_another_kind_is_refused(url: str) -> None:
    """With the kinds that there are."""
    with pytest.raises(BackupError, match="s3://bucket"):
        open_repository(url, {"AWS_ACCESS_KEY_ID": "k", "AWS_SECRET_ACCESS_KEY": "s"})


@pytest.mark.parametrize("name", ["", "a/b", "..", "-a", "a b", "ä"])
def test_name_that_is_no_file_name_is_refused(name: str) -> None:
    """It must not lead out of the folder."""
    with pytest.raises(BackupError):
        check_name(name)


NOW = datetime(2026, 11, 23, tzinfo=UTC)


def taken(days_ago: float, index: int = 1) -> BackupRecord:
    moment = NOW - timedelta(days=days_ago)
    return BackupRecord(f"{days_ago}-{index}", index, 1, 1, 1, 1, "", "", moment.isoformat())


def outdated(records: list[BackupRecord], keep: int, days: float = 0) -> list[str]:
    return [r.name for r in select_expired(records, keep, timedelta(days=days), NOW)]


def test_newest_are_kept_whatever_their_order() -> None:
    """By time, and by index within it."""
    records = [taken(3), taken(1), taken(5), taken(1, 2), taken(4)]
    assert outdated(records, 2) == ["5-1", "4-1", "3-1"]


def test_young_ones_stay_beside_the_newest() -> None:
    """Both bounds must be passed."""
    assert outdated([taken(d) for d in (0.5, 1, 2, 8, 9)], 1, days=7) == ["9-1", "8-1"]


def test_last_backup_is_never_deleted() -> None:
    """Even if somebody asks to keep none."""
    assert outdated([taken(100), taken(200)], 0) == ["200-1"]
    assert outdated([], 1) == []


def test_backup_without_a_readable_time_is_left_alone() -> None:
    """A person should look at it."""
    odd = BackupRecord("odd", 1, 1, 1, 1, 1, "", "", "yesterday")
    assert outdated([odd, taken(1), taken(2)], 1) == ["2-1"]


def test_a_place_with_parts_only_names_the_newest(tmp_path: Path, file: Path) -> None:
    """It is not taken for a whole ensemble, but whoever wants it learns how to ask for it."""
    repository, _ = open_repository(str(tmp_path), {})
    repository.store(replace(RECORD, path="/app"), file)
    with pytest.raises(BackupError, match=rf"of a part, /app, is .*/{RECORD.name}\.snap"):
        find_backup(str(tmp_path), {})


def test_address_that_nobody_could_reach_is_refused(tmp_path: Path) -> None:
    """Before it is in the membership, which tells the other members where to go."""
    assert main(["restore", str(tmp_path), "--data-dir", f"{tmp_path}/new", "--address", "a"]) == 2


def test_a_disk_that_is_full_is_not_taken_for_that_of_the_backup(
    tmp_path: Path, file: Path
) -> None:
    """Room is missing where the copy goes."""
    repository, _ = open_repository(str(tmp_path), {})
    repository.store(RECORD, file)
    with pytest.raises(BackupError, match=r"cannot be copied to /dev/full: No space left"):
        repository.fetch(RECORD.name, Path("/dev/full"))


def test_a_folder_that_is_in_use_is_left_alone(tmp_path: Path) -> None:
    """It may be somebody's home. What is there is named, and nothing is written beside it."""
    (tmp_path / "letters").write_text("dear")
    assert main(["restore", str(tmp_path / "none.snap"), "--data-dir", str(tmp_path)]) == 1
    with pytest.raises(BackupError, match="is not empty, there is letters: name an empty folder"):
        restore_member(RestoreTarget(tmp_path, ""), f"{tmp_path}/none.snap", {})
    assert [path.name for path in tmp_path.iterdir()] == ["letters"]


def test_a_restore_that_was_killed_while_data_were_moved_in_begins_anew(tmp_path: Path) -> None:
    """An init container would be refused for ever."""
    (tmp_path / "successor").mkdir()
    for name in ("lock", "swap", "hard_state"):
        (tmp_path / name).touch()
    with pytest.raises(BackupError, match="No such file"):  # it is the backup that is missing
        restore_member(RestoreTarget(tmp_path, ""), f"{tmp_path}/none.snap", {})


def test_tries_that_were_killed_leave_nothing_in_the_folder(tmp_path: Path) -> None:
    """What an earlier process had fetched is removed, and so is what this one has."""
    data, backups = tmp_path / "data", tmp_path / "backups"
    for number in range(3):
        (data / f"{WORK_PREFIX}{number}").mkdir(parents=True)
        (data / f"{WORK_PREFIX}{number}" / "snapshot").write_bytes(b"half of it")
    backups.mkdir()
    (backups / "damaged.snap").write_bytes(b"this is no snapshot")
    with pytest.raises(BackupError, match="no backup that could be restored"):
        restore_member(RestoreTarget(data, "10.0.0.1:2888"), f"{backups}/damaged.snap", {})
    assert list(data.iterdir()) == []
