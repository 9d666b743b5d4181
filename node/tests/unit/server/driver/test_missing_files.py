"""Tests that the disk check reports files that another process has changed, and nothing that the member does itself."""

import asyncio
import errno
from collections.abc import Callable
from dataclasses import replace
from itertools import combinations, product
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from structlog.testing import capture_logs
from tests.unit.server.driver.sole_voter import FULL_BYTES, LAST_INDEX, Member

from harness.polling import TIMEOUT_S
from raftkeeper.protocol.member_reports import LOST_FILES
from raftkeeper.server.driver.retention import MEASURE_EVERY_US, Retention
from raftkeeper.server.lifecycle.shutdown import save_if_files_are_missing
from raftkeeper.storage import SnapshotMeta, StorageError, StorageFailed, StorageFull
from raftkeeper.storage.data_directory import FileReport
from raftkeeper.storage.files import FileStatus
from raftkeeper.storage.layout import HARD_STATE, IDENTITY, LOG, SNAPSHOTS, is_unfinished
from raftkeeper.storage.segments import CLOSED

ACTIVE, SPARE = -2, -1
"""Positions in the list of segments."""


def paths(member: Member, directory: str) -> list[Path]:
    parent = member.data.path / directory
    return [parent / name for name in member.files.names(parent)]


def delete(member: Member, *files: Path) -> None:
    for file in files:
        member.files.remove(file)
        member.files.sync_directory(file.parent)


def empty(member: Member, file: Path) -> None:
    member.files.truncate(file, 0)


def cut(member: Member, file: Path) -> None:
    member.files.truncate(file, len(member.files.content(file)) - 1)


def replace_with_zeros(member: Member, file: Path) -> None:
    member.files.replace_with_copy(file, keeps_time=False)
    member.files.content(file)[:] = bytes(len(member.files.content(file)))


def replace_with_copy(member: Member, file: Path) -> None:
    member.files.replace_with_copy(file)


def replace_with_short_copy(member: Member, file: Path) -> None:
    member.files.replace_with_copy(file)
    del member.files.content(file)[-1:]


Change = Callable[[Member, Path], None]
DESTRUCTIVE: list[Change] = [delete, empty, cut, replace_with_zeros, replace_with_short_copy]


async def check(member: Member, retention: Retention) -> bool:
    """Run the next periodic check, and then any snapshot that it starts. Return whether it found a loss."""
    member.clock.us += MEASURE_EVERY_US
    await retention.check()
    problem = retention.missing_files.problem
    if member.snapshotter.running:
        await member.snapshotter.take()
    assert problem in {"", LOST_FILES}
    return bool(problem)


def evict_cache(member: Member) -> None:
    member.core.log._cache_bytes_max = -1
    member.core.log.evict(member.core.last_index)


def store_snapshot(member: Member, index: int) -> SnapshotMeta:
    """Store a snapshot as if it came from another member."""
    newest = member.data.snapshots.newest_unverified()
    assert newest is not None
    meta = replace(newest, index=index, installed=True)
    member.data.snapshots.begin(meta).write_all([b"state"], lambda *_: None)
    return meta


def around_listing(
    member: Member,
    patch: pytest.MonkeyPatch,
    *,
    before: Callable[[], None] = lambda: None,
    after: Callable[[], None] = lambda: None,
) -> None:
    """Let the member work while a slow disk lists its directories."""
    check_files = member.data.check_files

    def list_slowly(*arguments: Any) -> FileReport:
        before()
        found = check_files(*arguments)
        after()
        return found

    patch.setattr(member.data, "check_files", list_slowly)


@pytest.mark.parametrize(
    "positions", [chosen for count in (1, 2, 3) for chosen in combinations(range(3), count)]
)
async def test_snapshot_replaces_deleted_full_segments(
    new_member: Member, positions: tuple[int, ...]
) -> None:
    member = new_member
    member.append_until(55)
    retention = await member.start_retention(retention_ms=60_000)
    segments = paths(member, LOG)
    delete(member, *(segments[position] for position in positions))
    with capture_logs() as lines:
        assert await check(member, retention)
        assert not await check(member, retention)
    lost, complete = (line for line in lines if line["event"].startswith("storage.files"))
    assert segments[positions[0]].name in lost["reason"]
    assert complete["event"] == "storage.files_complete"
    assert member.after_power_failure().core.last_index == 55


@pytest.mark.parametrize("change", DESTRUCTIVE)
async def test_snapshot_replaces_a_changed_full_segment(new_member: Member, change: Change) -> None:
    member = new_member
    member.append_until(55)
    retention = await member.start_retention(retention_ms=60_000)
    change(member, paths(member, LOG)[1])
    with pytest.raises(StorageFull, match="Do not restart"):
        member.writer.read_later(1, 55, 1 << 20).result()  # for a follower, before the check
    assert await check(member, retention)
    assert not await check(member, retention)
    assert member.after_power_failure().core.last_index == 55


@pytest.mark.parametrize("change", [delete, empty, replace_with_copy])
@pytest.mark.parametrize("position", [ACTIVE, SPARE])
async def test_open_segment_is_lost_until_it_is_full(
    member: Member, position: int, change: Change
) -> None:
    member.append_until(130)
    retention = await member.start_retention()
    segment = member.writer.wal.list_segments()[position]
    assert bool(segment.last_index) is (position == ACTIVE)
    change(member, segment.path)
    taken = member.snapshotter.taken
    while segment.write_fds:
        assert await check(member, retention)
        assert member.snapshotter.taken == taken + 1
        member.append_until(member.core.last_index + 1)
    assert await check(member, retention)
    assert not await check(member, retention)
    assert member.after_power_failure().core.last_index == member.core.last_index


async def test_loss_lasts_while_no_snapshot_can_be_taken(member: Member) -> None:
    member.append_until(160)
    retention = await member.start_retention()
    delete(member, *paths(member, LOG)[:ACTIVE])
    member.why_blocked = "the state has diverged"
    store_snapshot(member, 160)  # The member does not know whether it is durable.
    evict_cache(member)
    assert await check(member, retention)
    assert await check(member, retention)
    assert member.core.first_index == 121, "the core forgets only what a snapshot covers"


@pytest.mark.parametrize("name", [IDENTITY, HARD_STATE])
async def test_no_snapshot_replaces_the_identity_or_the_vote(member: Member, name: str) -> None:
    retention = await member.start_retention()
    path = member.data.path / name
    member.files.rename(path, path.with_name("moved"))
    assert await check(member, retention)
    assert await check(member, retention)
    member.files.rename(path.with_name("moved"), path)
    assert not await check(member, retention)


@pytest.mark.parametrize(
    ("name", "change"),
    [*product([IDENTITY, HARD_STATE], DESTRUCTIVE), (HARD_STATE, replace_with_copy)],
)
@pytest.mark.parametrize("is_written", [False, True])
async def test_changed_identity_or_vote_is_a_loss(
    member: Member, name: str, change: Change, *, is_written: bool
) -> None:
    retention = await member.start_retention()
    change(member, member.data.path / name)
    if is_written:
        member.append_until(LAST_INDEX + 1)
    # A write replaces the mark, which is all that a cut of one byte has damaged.
    is_repaired = is_written and (name, change) == (HARD_STATE, cut)
    assert await check(member, retention) is not is_repaired


async def test_copy_of_the_vote_is_a_loss_before_the_first_write(member: Member) -> None:
    member = member.after_power_failure()
    retention = await member.start_retention()
    replace_with_copy(member, member.data.path / HARD_STATE)
    await retention.missing_files.check()
    assert retention.missing_files.problem


async def test_second_loss_gets_a_snapshot_of_its_own(member: Member) -> None:
    retention = await member.start_retention()
    delete(member, member.data.path / HARD_STATE)
    assert await check(member, retention)
    member.append_until(LAST_INDEX + 3)
    assert await check(member, retention)
    assert member.snapshotter.last_index == LAST_INDEX
    delete(member, paths(member, LOG)[ACTIVE])
    assert await check(member, retention)
    assert member.snapshotter.last_index == LAST_INDEX + 3


@pytest.mark.parametrize("gap", [0, 1])
async def test_older_snapshot_counts_only_if_the_log_begins_right_after_it(
    new_member: Member, gap: int
) -> None:
    member = new_member
    member.append_until(20)
    first_segment = member.writer.wal.list_segments()[0].last_index
    boundary = 2 * first_segment
    for index in (boundary - gap, boundary + 10):
        member.append_until(index)
        assert await member.snapshotter.take()
    assert member.writer.purge(boundary) == boundary + 1
    retention = await member.start_retention()
    delete(member, paths(member, SNAPSHOTS)[-1])
    member.why_blocked = "no further check must follow"
    await retention.missing_files.check()
    assert bool(retention.missing_files.problem) is bool(gap)


async def test_deleted_snapshot_covers_no_segment(member: Member) -> None:
    retention = await member.start_retention(retain=2)
    segment = member.writer.wal.locate(100, 100, 1)[0].segment
    delete(member, segment.path, paths(member, SNAPSHOTS)[-1])
    assert await check(member, retention)
    assert not await check(member, retention)
    assert member.after_power_failure().core.last_index == LAST_INDEX


async def test_emptied_snapshot_is_taken_again_without_another_write(member: Member) -> None:
    retention = await member.start_retention()
    assert await member.snapshotter.take()
    empty(member, paths(member, SNAPSHOTS)[-1])
    assert await check(member, retention)
    assert not await check(member, retention)
    assert member.after_power_failure().snapshotter.last_index == LAST_INDEX


@pytest.mark.parametrize("number", [errno.EACCES, errno.EROFS])
async def test_copy_of_a_snapshot_that_cannot_be_opened_is_a_loss(
    member: Member, monkeypatch: pytest.MonkeyPatch, number: int
) -> None:
    retention = await member.start_retention()
    assert not await check(member, retention)
    (snapshot,), open_file = paths(member, SNAPSHOTS), member.files.open

    def refuse(path: Path) -> int:
        if path == snapshot:
            raise OSError(number, "refused")
        return open_file(path)

    replace_with_copy(member, snapshot)
    monkeypatch.setattr(member.files, "open", refuse)
    member.why_blocked = "no further check must follow"
    await retention.missing_files.check()
    assert retention.missing_files.problem


@pytest.mark.parametrize("number", [errno.EACCES, errno.ENOTDIR, errno.ELOOP])
async def test_directory_that_cannot_be_entered_is_a_loss(
    member: Member, monkeypatch: pytest.MonkeyPatch, number: int
) -> None:
    def refuse(_path: Path) -> None:
        raise OSError(number, "refused")

    retention = await member.start_retention()
    monkeypatch.setattr(member.files, "names", refuse)
    monkeypatch.setattr(member.files, "status", refuse)
    member.why_blocked = "no further check must follow"
    await retention.missing_files.check()
    assert retention.missing_files.problem


@pytest.mark.parametrize("change", DESTRUCTIVE)
@pytest.mark.parametrize("retain", [1, 2])
async def test_changed_snapshot_is_a_loss_unless_the_log_reaches_an_older_one(
    member: Member, retain: int, change: Change
) -> None:
    retention = await member.start_retention(retain)
    assert not await check(member, retention)
    change(member, paths(member, SNAPSHOTS)[-1])
    assert await check(member, retention) is (retain == 1)
    assert not await check(member, retention)
    assert member.after_power_failure().core.last_index == LAST_INDEX


async def test_deleted_directory_is_a_loss(member: Member) -> None:
    retention = await member.start_retention()
    delete(member, *paths(member, LOG))
    member.files.remove_directory(member.data.path / LOG)
    member.why_blocked = "no further check must follow"
    await retention.missing_files.check()
    assert retention.missing_files.problem


@pytest.mark.parametrize("number", [errno.ENOENT, errno.ENOTDIR, errno.ELOOP])
async def test_member_outlives_its_log_directory(member: Member, number: int) -> None:
    def fail(step: str) -> None:
        if step.startswith(("create", "sync directory")):
            raise OSError(number, "no such directory")

    member.files.on_step = fail
    member.append_until(LAST_INDEX + 16)
    member.settle()
    assert "log is missing; recreate it" in member.writer.allocation_error
    member.writer.purge(40)
    member.settle()
    assert member.writer.is_removing
    member.files.on_step = lambda _: None
    for _ in range(3):
        member.settle()
    assert (member.writer.allocation_error, member.writer.is_removing) == ("", False)


@pytest.mark.parametrize("is_lost", [False, True])
@pytest.mark.parametrize("number", [errno.EACCES, errno.EROFS])
async def test_unwritable_directory_stops_only_a_member_that_could_restart(
    member: Member, number: int, *, is_lost: bool
) -> None:
    def fail(step: str) -> None:
        if step.startswith("create"):
            raise OSError(number, "failed")

    retention = await member.start_retention()
    if is_lost:
        delete(member, *paths(member, LOG))
    await check(member, retention)
    member.files.on_step = fail
    if is_lost:
        member.append_until(LAST_INDEX + 16)
        assert "log is not writable" in member.writer.allocation_error
    else:
        with pytest.raises(StorageFailed):
            member.append_until(LAST_INDEX + 16)


@pytest.mark.parametrize("number", [errno.EACCES, errno.EPERM, errno.EROFS])
async def test_unwritable_copy_of_the_log_does_not_stop_the_member_before_the_check(
    member: Member, number: int
) -> None:
    def fail(step: str) -> None:
        if step.startswith("create"):
            raise OSError(number, "failed")

    await member.start_retention()
    for path in paths(member, LOG):
        replace_with_copy(member, path)
    member.files.on_step = fail
    member.append_until(LAST_INDEX + 16)
    assert "log is not writable" in member.writer.allocation_error


def refuse_new_files(step: str) -> None:
    if step.startswith("create"):
        raise OSError(errno.EROFS, "refused")


async def test_unwritable_directory_does_not_stop_a_member_that_has_lost_only_its_vote(
    member: Member,
) -> None:
    retention = await member.start_retention()
    delete(member, member.data.path / HARD_STATE)
    assert await check(member, retention)
    member.files.on_step = refuse_new_files
    member.append_until(LAST_INDEX + 16)
    assert "log is not writable" in member.writer.allocation_error


async def test_unwritable_directory_stops_a_member_whose_disk_does_not_answer(
    member: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(_file: int | Path) -> FileStatus:
        raise OSError(errno.EIO, "failed")

    assert member.writer.space is None, "as before the first check"
    monkeypatch.setattr(member.files, "status", fail)
    member.files.on_step = refuse_new_files
    with pytest.raises(StorageFailed, match="refused"):
        member.append_until(LAST_INDEX + 16)


@pytest.mark.parametrize("position", [ACTIVE, SPARE])
async def test_emptied_segment_that_is_filled_before_the_check_is_a_loss(
    member: Member, position: int
) -> None:
    retention = await member.start_retention()
    assert not await check(member, retention)
    segment = member.writer.wal.list_segments()[position]
    empty(member, segment.path)
    member.append_until(160)
    assert len(member.files.content(segment.path)) == segment.size
    member.why_blocked = "no snapshot is taken"
    assert await check(member, retention)
    assert await check(member, retention)
    member.why_blocked = ""
    assert await check(member, retention)
    assert not await check(member, retention)
    assert member.after_power_failure().core.last_index == 160


async def test_live_segment_that_is_zeroed_in_place_is_a_loss(member: Member) -> None:
    retention = await member.start_retention()
    assert not await check(member, retention)
    content = member.files.content(member.writer.wal.list_segments()[ACTIVE].path)
    content[:] = bytes(len(content))
    assert await check(member, retention)


async def test_copy_of_an_unfinished_segment_is_not_adopted(member: Member) -> None:
    def copy_before_the_header(step: str) -> None:
        unfinished = [path for path in paths(member, LOG) if is_unfinished(path.name)]
        if step == "write" and unfinished:
            member.files.on_step = lambda _: None
            replace_with_zeros(member, unfinished[0])

    member.files.on_step = copy_before_the_header
    member.append_until(160)
    assert member.after_power_failure().core.last_index == 160


async def test_cut_segment_stays_a_loss_once_it_has_its_size_back(member: Member) -> None:
    retention = await member.start_retention()
    segment = member.writer.wal.list_segments()[ACTIVE]
    member.files.truncate(segment.path, segment.sector_bytes)  # The header stays.
    member.why_blocked = "no snapshot is taken"
    assert await check(member, retention)
    member.append_until(160)
    assert len(member.files.content(segment.path)) == segment.size
    assert await check(member, retention)


async def test_vote_that_cannot_be_opened_hides_no_other_loss(
    member: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    open_file = member.files.open

    def refuse(path: Path) -> int:
        if path.name == HARD_STATE:
            raise OSError(errno.EACCES, "refused")
        return open_file(path)

    retention = await member.start_retention()
    monkeypatch.setattr(member.files, "open", refuse)
    delete(member, segment := paths(member, LOG)[ACTIVE])
    with capture_logs() as lines:
        assert await check(member, retention)
    assert lines[0]["reason"].endswith(f"replaced {LOG}/{segment.name}")


async def test_read_of_a_deleted_segment_can_be_retried(member: Member) -> None:
    delete(member, paths(member, LOG)[0])
    with pytest.raises(StorageFull, match="Do not restart"):
        member.writer.read_later(1, 2, 1).result()


@pytest.mark.parametrize("change", [empty, replace_with_zeros])
async def test_open_segment_is_read_from_its_descriptor_unless_it_is_emptied(
    member: Member, change: Change
) -> None:
    change(member, paths(member, LOG)[ACTIVE])
    records = member.writer.read(LAST_INDEX, LAST_INDEX)
    if change is empty:
        with pytest.raises(StorageFull, match="Do not restart"):
            next(records)
    else:
        assert next(records)[0] == LAST_INDEX


async def test_read_of_a_complete_copy_that_cannot_be_opened_can_be_retried(
    member: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(_path: Path) -> int:
        raise OSError(errno.EROFS, "refused")

    replace_with_copy(member, paths(member, LOG)[0])
    monkeypatch.setattr(member.files, "open", refuse)
    with pytest.raises(StorageFull, match="Do not restart"):
        member.writer.read_later(1, 2, 1).result()


async def test_read_error_of_a_replaced_segment_can_be_retried(
    member: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(_path: Path) -> int:
        raise OSError(errno.EIO, "failed")

    replace_with_zeros(member, paths(member, LOG)[0])
    monkeypatch.setattr(member.files, "open", fail)
    with pytest.raises(StorageFull, match="Do not restart"):
        member.writer.read_later(1, 2, 1).result()


async def test_corrupt_block_in_the_original_file_is_not_retried(member: Member) -> None:
    member.files.rot(paths(member, LOG)[0], 600, 0)
    with pytest.raises(StorageError, match="a log block is corrupt"):
        member.writer.read_later(1, 2, 1).result()


async def test_backlog_is_read_from_the_last_two_segments_after_their_deletion(
    new_member: Member,
) -> None:
    member, wal = new_member, new_member.writer.wal
    wal.is_applied = lambda _index: False
    member.append_until(55)
    delete(member, *paths(member, LOG))
    *_, closed, full, _active, _spare = wal.list_segments()
    backlog = range(closed.last_index + 1, 56)
    assert [record[0] for record in wal.read(backlog[0], backlog[-1])] == list(backlog)
    with pytest.raises(StorageFull):
        next(wal.read(closed.last_index, 55))
    with pytest.raises(StorageFull):
        member.writer.read_later(55, 55, 1).result()  # on another thread
    wal.is_applied = lambda index: index <= full.last_index
    assert wal.purgeable(55)[-1] is full


async def test_covered_segment_only_shortens_the_history(member: Member) -> None:
    retention = await member.start_retention(retain=3, retention_ms=60_000)
    delete(member, member.writer.wal.locate(50, 50, 1)[0].segment.path)
    assert member.after_power_failure().core.last_index == LAST_INDEX
    assert not await check(member, retention)
    assert [base.index for base in await retention.list_bases()] == [80, 120]


async def test_snapshots_before_a_gap_are_kept_if_the_only_later_one_is_corrupt(
    member: Member,
) -> None:
    retention = await member.start_retention(retain=3)
    delete(member, member.writer.wal.locate(100, 100, 1)[0].segment.path)
    newest = paths(member, SNAPSHOTS)[-1]
    member.files.rot(newest, len(member.files.content(newest)) - 1, 0)
    await retention.check()
    assert member.snapshot_indexes == [40, 80]


async def test_follower_gets_a_snapshot_of_entries_that_are_in_no_file(member: Member) -> None:
    member.append_until(128)
    retention = await member.start_retention()
    delete(member, paths(member, LOG)[ACTIVE])
    assert await check(member, retention)
    assert member.core.first_index < 128, "cached entries can still be sent"
    member.append_until(130)
    member.acknowledge(2, 129)
    assert await check(member, retention)
    assert member.snapshotter.last_index == 128
    evict_cache(member)
    assert await check(member, retention)
    assert (member.snapshotter.last_index, member.core.first_index) == (130, 131)


async def test_core_forgets_nothing_that_is_not_applied(member: Member) -> None:
    retention = await member.start_retention()
    delete(member, *paths(member, LOG))
    evict_cache(member)
    member.core.applied_index = 110  # as while the snapshot of entry 120 is being loaded
    member.why_blocked = "the state is being replaced"
    assert await check(member, retention)
    assert member.core.first_index == 111


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_shutdown_looks_for_missing_files_once_more(
    member: Member, *, is_deleted: bool
) -> None:
    parts: Any = SimpleNamespace(
        retention=await member.start_retention(), snapshotter=member.snapshotter
    )
    if is_deleted:
        delete(member, *paths(member, LOG))
    await save_if_files_are_missing(parts)
    assert member.snapshotter.last_index == (LAST_INDEX if is_deleted else 120)


async def test_last_snapshot_has_the_writes_since_the_one_in_progress(member: Member) -> None:
    retention = await member.start_retention()
    delete(member, member.data.path / HARD_STATE)
    is_written, may_end = asyncio.Event(), asyncio.Event()

    async def linger() -> None:
        is_written.set()
        await may_end.wait()

    async def check_files() -> None:
        may_end.set()

    member.snapshotter.on_taken = linger
    await retention.check()
    await asyncio.wait_for(is_written.wait(), TIMEOUT_S)
    member.append_until(LAST_INDEX + 1)
    parts: Any = SimpleNamespace(
        retention=SimpleNamespace(check_files=check_files, has_lost_files=retention.has_lost_files),
        snapshotter=member.snapshotter,
    )
    await save_if_files_are_missing(parts)
    assert member.snapshotter.last_index == LAST_INDEX + 1


# False alarms


async def test_complete_copy_of_a_finished_file_is_no_loss(member: Member) -> None:
    """A file system that renumbers closed files looks the same."""
    member.append_until(160)
    retention = await member.start_retention(retain=3, retention_ms=60_000)
    finished = [
        member.data.path / IDENTITY,
        *paths(member, SNAPSHOTS),
        *paths(member, LOG)[:ACTIVE],
    ]
    for path in finished:
        replace_with_copy(member, path)
    assert not await check(member, retention)
    assert retention.missing_files.gap_index == 0


async def test_segment_whose_status_fails_when_it_is_closed_is_no_loss(
    member: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    segment, status = member.writer.wal.list_segments()[ACTIVE], member.files.status

    def fail(file: int | Path) -> FileStatus:
        if file == segment.fd:
            raise OSError(errno.EIO, "failed")
        return status(file)

    retention = await member.start_retention()
    monkeypatch.setattr(member.files, "status", fail)
    member.append_until(160)
    assert segment.fd == CLOSED
    assert not await check(member, retention)


async def test_files_of_an_earlier_process_are_no_loss(member: Member) -> None:
    member = member.after_power_failure()
    retention = await member.start_retention(retain=3, retention_ms=60_000)
    replace_with_copy(member, paths(member, LOG)[0])
    await retention.missing_files.check()
    assert (retention.missing_files.problem, retention.missing_files.gap_index) == ("", 0)


async def test_unchanged_snapshot_is_not_read_again(
    member: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    retention = await member.start_retention()
    opened, open_file = [], member.files.open

    def record(path: Path) -> int:
        opened.append(path.parent.name)
        return open_file(path)

    monkeypatch.setattr(member.files, "open", record)
    await retention.missing_files.check()
    assert opened.count(SNAPSHOTS) == 0
    opened.clear()
    replace_with_copy(member, paths(member, SNAPSHOTS)[-1])
    for _ in range(2):
        await retention.missing_files.check()
    assert opened.count(SNAPSHOTS) == 1


@pytest.mark.parametrize("is_stalled", [False, True])
async def test_own_purge_and_release_of_the_spare_are_no_loss(
    member: Member, *, is_stalled: bool
) -> None:
    member.append_until(160)
    retention = await member.start_retention()
    before = paths(member, LOG)
    member.leave_free(FULL_BYTES)
    member.file_thread.manual = is_stalled
    for _ in range(4):
        assert not await check(member, retention)
        assert not await check(member, retention)
        member.file_thread.run()
        assert not await check(member, retention)
        member.settle()
    assert not {before[0], before[SPARE]} & set(paths(member, LOG))


async def test_spare_that_is_renamed_after_the_listing_is_no_loss(
    member: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    retention = await member.start_retention()
    around_listing(member, monkeypatch, after=lambda: member.append_until(170))
    assert not await check(member, retention)


async def test_truncation_across_segments_is_no_loss(member: Member) -> None:
    retention = await member.start_retention()
    term = member.core.term
    uncommitted = [(index, term, 2, b"") for index in range(LAST_INDEX + 1, 160)]
    for number, record in enumerate([*uncommitted, (LAST_INDEX + 1, term + 1, 2, b"")], 1000):
        member.writer.write(number, None, [record])
        member.writer.poll()
        member.writer.tick()
        assert not await check(member, retention)
    assert member.writer.wal.last_index == LAST_INDEX + 1


async def test_no_step_of_an_installation_is_a_loss(member: Member) -> None:
    retention = await member.start_retention()
    assert not await check(member, retention)
    member.installer.is_busy = True
    meta = store_snapshot(member, 500)
    assert not await check(member, retention)
    member.snapshotter.on_install(meta)
    assert not await check(member, retention)
    member.writer.write(1000, None, [(501, meta.term, 2, b"")], restart=(500, meta.term))
    member.writer.poll()
    assert member.writer.first_index == 501
    assert not await check(member, retention)


async def test_snapshot_that_exists_is_no_loss_wherever_the_log_begins(member: Member) -> None:
    retention = await member.start_retention()
    member.installer.is_busy = True
    meta = store_snapshot(member, 500)
    member.writer.write(1000, None, [(501, meta.term, 2, b"")], restart=(500, meta.term))
    member.writer.poll()
    assert not await check(member, retention)


async def test_snapshot_that_a_repair_removes_during_the_check_is_no_loss(
    member: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    retention = await member.start_retention()
    assert not await check(member, retention)

    def repair() -> None:
        member.installer.is_busy = True
        meta = store_snapshot(member, LAST_INDEX)
        member.snapshotter.on_install(meta)
        member.data.snapshots.keep_only(meta)

    around_listing(member, monkeypatch, before=repair)
    assert not await check(member, retention)


@pytest.mark.parametrize("is_lost", [False, True])
@pytest.mark.parametrize("number", [errno.EIO, errno.EMFILE])
@pytest.mark.parametrize("operation", ["names", "status"])
async def test_failed_check_changes_nothing(
    member: Member, monkeypatch: pytest.MonkeyPatch, operation: str, number: int, *, is_lost: bool
) -> None:
    def fail(_path: Path) -> None:
        raise OSError(number, "failed")

    retention = await member.start_retention()
    if is_lost:
        delete(member, member.data.path / HARD_STATE)
    await check(member, retention)
    monkeypatch.setattr(member.files, operation, fail)
    with capture_logs():
        assert await check(member, retention) is is_lost
