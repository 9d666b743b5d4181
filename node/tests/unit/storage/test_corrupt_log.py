"""Tests of recovery from a corrupt or truncated log, with and without a snapshot that covers the lost entries."""

import errno
import logging
import random
from collections.abc import Callable
from pathlib import Path

import pytest
from tests.unit.storage.restartable_directory import (
    CLUSTER,
    OPTIONS,
    ROOT,
    RestartableDirectory,
    settle,
)

from harness.faulty_files import CountingWakeup, FaultyDisk, InlineExecutor, Survival
from raftkeeper._engine import crc32c, encode_mark
from raftkeeper.storage import DataDirectory, Recovered, SnapshotMeta, StorageError, StorageFailed
from raftkeeper.storage.hard_state import EMPTY_LOG, MARK_OFFSET, LogMark, LogPosition, decode_mark
from raftkeeper.storage.layout import quarantine_path, segment_name, segment_sequence

LAST = 14
"""The number of entries written. Each has 1,400 bytes, so five fit in a segment."""


class Member(RestartableDirectory):
    """A member that wrote `LAST` entries and shut down cleanly."""

    def __init__(self) -> None:
        super().__init__(member_id=1)
        data, writer = self.start()
        for index in range(1, LAST + 1):
            writer.write(index, (1, 1) if index == 1 else None, [(index, 1, 2, b"x" * 1400)])
            settle(writer)
        writer.close()
        data.close()

    def snapshot(self, index: int) -> None:
        self.open().snapshots.begin(SnapshotMeta(index, 1, 0, b"members", CLUSTER)).finish()

    def path(self, sequence: int) -> Path:
        return ROOT / "log" / segment_name(sequence)

    def segments(self) -> list[int]:
        names = (path.name for path in self.files.paths())
        return [sequence for name in names if (sequence := segment_sequence(name))]

    def lose(self, sequence: int) -> None:
        self.files.remove(self.path(sequence))
        self.files.sync_directory(ROOT / "log")

    def recover(self) -> Recovered:
        return self.open().recover()


@pytest.fixture
def member() -> Member:
    return Member()


def corrupt_first_segment(member: Member) -> None:
    member.files.rot(member.path(1), 512 + 100, 3)


def corrupt_header(member: Member) -> None:
    member.files.rot(member.path(1), 20, 3)


def corrupt_second_segment(member: Member) -> None:
    member.files.rot(member.path(2), 512 + 100, 3)


def remove_second_segment(member: Member) -> None:
    member.lose(2)


@pytest.mark.parametrize(
    ("corrupt", "quarantined", "first_index"),
    [
        (corrupt_first_segment, [], 2),
        (corrupt_header, [1], 6),
        (corrupt_second_segment, [1], 7),
        (remove_second_segment, [1], 11),
    ],
)
def test_log_corruption_covered_by_a_snapshot_is_quarantined(
    member: Member,
    caplog: pytest.LogCaptureFixture,
    corrupt: Callable[[Member], None],
    quarantined: list[int],
    first_index: int,
) -> None:
    member.snapshot(12)
    corrupt(member)
    with caplog.at_level(logging.WARNING):
        recovered = member.recover()
    assert (recovered.first_index, recovered.last_index) == (first_index, LAST)
    assert recovered.lost is None
    assert "no data is lost" in caplog.text
    for sequence in quarantined:
        assert quarantine_path(member.path(sequence)) in member.files.paths()
    assert not set(quarantined) & set(member.segments())
    for index in (LAST + 1, LAST + 2):
        _, writer = member.start()
        writer.write(1, None, [(index, 1, 2, b"x")])
        settle(writer)
        assert [record[0] for record in writer.read(13, index)] == list(range(13, index + 1))
        writer.close()


@pytest.mark.parametrize(
    "corrupt",
    [corrupt_first_segment, corrupt_header, corrupt_second_segment, remove_second_segment],
)
def test_log_corruption_not_covered_by_a_snapshot_fails_startup(
    member: Member, corrupt: Callable[[Member], None]
) -> None:
    member.snapshot(1)
    corrupt(member)
    if corrupt is corrupt_first_segment:  # harmless, because the snapshot covers the first segment
        assert member.recover().last_index == LAST
        return
    before = member.files.paths()
    with pytest.raises(
        StorageError, match=r"0000[12]\.wal.*(corrupt block|header is corrupt|segment is missing)"
    ):
        member.recover()
    assert member.files.paths() == before


def test_snapshot_replaces_a_fully_corrupt_log_only_after_a_clean_shutdown(
    member: Member,
) -> None:
    member.snapshot(LAST)
    kept = member.files.copy()
    for sequence in member.segments():
        member.files.rot(member.path(sequence), 20, 3)
    recovered = member.recover()
    assert (recovered.first_index, recovered.last_index) == (LAST + 1, LAST)
    _, writer = member.start()
    writer.write(1, None, [(LAST + 1, 1, 2, b"x")])
    settle(writer)
    assert member.recover().last_index == LAST + 1
    member.files = kept
    member.start()  # leave the member running, so that its files look as if it was killed
    for sequence in member.segments():
        member.files.rot(member.path(sequence), 20, 3)
    with pytest.raises(StorageError, match="header is corrupt"):
        member.recover()


def corrupt_last_block(member: Member) -> int:
    member.files.rot(member.path(3), 512 + 3 * 1536 + 100, 3)
    return 13


def remove_last_segments(member: Member) -> int:
    for sequence in member.segments()[2:]:
        member.lose(sequence)
    return 10


def zero_the_end(member: Member) -> int:
    content = member.files.content(member.path(3))
    content[512 + 1536 + 100 :] = bytes(len(content) - 512 - 1536 - 100)
    return 11


@pytest.mark.parametrize("corrupt", [corrupt_last_block, remove_last_segments, zero_the_end])
def test_lost_log_tail_is_remembered_until_the_log_catches_up(
    member: Member, corrupt: Callable[[Member], int]
) -> None:
    left = corrupt(member)
    for _ in range(2):
        recovered = member.recover()
        assert recovered.last_index == left
        assert "was durable up to byte" in str(recovered.lost)
        assert recovered.lost_tail == (1, LAST)
    member.start()
    recovered = member.recover()
    assert (recovered.last_index, recovered.lost, recovered.lost_tail) == (left, None, (1, LAST))
    _, writer = member.start()
    for index in range(left + 1, LAST + 1):
        assert member.recover().lost_tail == (1, LAST)
        _, writer = member.start()
        writer.write(1, None, [(index, 1, 2, b"again")])
        settle(writer)
    assert member.recover().lost_tail == EMPTY_LOG


def test_truncated_log_restarts_from_the_snapshot_index(
    member: Member,
) -> None:
    """If the log ends before the snapshot, a new log starts at the snapshot index.

    This must also work if the process is killed after detecting the lost entries but before starting the new log.
    """
    member.snapshot(12)
    assert remove_last_segments(member) == 10
    data = member.open()
    assert data.recover().restart == (12, 1)
    data.start_writer(
        wakeup=CountingWakeup(),
        disk=FaultyDisk(member.files, manual=True),
        executor=InlineExecutor(),
    )
    recovered = member.recover()
    assert (recovered.restart, recovered.lost_tail) == ((12, 1), (1, LAST))
    _, writer = member.start()
    writer.write(1, None, [(13, 1, 2, b"x")])
    settle(writer)
    recovered = member.recover()
    assert (recovered.restart, recovered.last_index) == (None, 13)


def write_unmarked_block(member: Member) -> None:
    """Append an entry as a process does that is killed before it advances the mark."""
    _, writer = member.start()
    mark = bytes(member.files.content(ROOT / "hard_state")[MARK_OFFSET:])
    writer.write(1, None, [(LAST + 1, 1, 2, bytes(1000))])
    settle(writer)
    member.files.content(ROOT / "hard_state")[MARK_OFFSET:] = mark


def test_torn_block_past_the_recorded_end_is_not_data_loss(member: Member) -> None:
    write_unmarked_block(member)
    member.files.rot(member.path(3), 512 + 4 * 1536 + 600, 3)
    recovered = member.recover()
    assert (recovered.last_index, recovered.lost) == (LAST, None)


def test_recovery_marks_the_blocks_that_it_keeps_before_any_writer_starts(member: Member) -> None:
    write_unmarked_block(member)
    assert member.recover().last_index == LAST + 1
    assert not member.files.unsynced_paths()
    member.files.rot(member.path(3), 512 + 4 * 1536 + 600, 3)
    recovered = member.recover()
    assert (recovered.last_index, recovered.lost_tail) == (LAST, (1, LAST + 1))


def test_block_whose_fsync_failed_is_rewritten_before_it_is_marked(member: Member) -> None:
    _, writer = member.start()
    member.files.fail_at[member.files.steps + 2] = errno.EIO
    writer.write(1, None, [(LAST + 1, 1, 2, bytes(1000))])
    with pytest.raises(StorageFailed):
        settle(writer)
    files = member.files.after_crash(Survival.KILLED, random.Random(0))
    assert DataDirectory.open(ROOT, OPTIONS, files=files).recover().last_index == LAST + 1
    member.files = files.after_crash(Survival.LOST, random.Random(0))
    recovered = member.recover()
    assert (recovered.last_index, recovered.lost) == (LAST + 1, None)


def test_lost_tail_is_reported_beside_corruption_that_a_snapshot_covers(member: Member) -> None:
    member.snapshot(12)
    corrupt_first_segment(member)
    left = corrupt_last_block(member)
    recovered = member.recover()
    assert (recovered.last_index, recovered.lost_tail) == (left, (1, LAST))


def test_recovery_fails_if_the_mark_does_not_advance(
    member: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_unmarked_block(member)
    data = member.open()
    monkeypatch.setattr(member.files, "write", lambda *_: None)
    with pytest.raises(StorageError, match="mark is at byte 6656 of segment 3, but should have"):
        data.recover()


def test_recovery_fails_if_the_mark_stays_unreadable(
    member: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    member.files.rot(ROOT / "hard_state", MARK_OFFSET, 3)
    data = member.open()
    monkeypatch.setattr(member.files, "write", lambda *_: None)
    with pytest.raises(StorageError, match="should have advanced"):
        data.recover()


def test_forced_recovery_leaves_the_mark_as_it_is(member: Member) -> None:
    write_unmarked_block(member)
    before = bytes(member.files.content(ROOT / "hard_state"))
    assert member.open().recover(is_forced=True).last_index == LAST + 1
    assert member.files.content(ROOT / "hard_state") == before


def test_lost_tail_outlasts_a_start_that_finds_the_log_caught_up(member: Member) -> None:
    """Only the writer forgets it, with a block that follows the member's new term."""
    write_unmarked_block(member)
    content = member.files.content(ROOT / "hard_state")
    mark = decode_mark(bytes(content[MARK_OFFSET:]))
    assert mark is not None
    content[MARK_OFFSET:] = encode_mark(mark._replace(lost_tail=LogPosition(1, LAST + 1)))
    member.start()
    assert member.recover().lost_tail == (1, LAST + 1)


def test_snapshot_does_not_replace_a_fully_corrupt_log_with_later_entries(member: Member) -> None:
    member.snapshot(LAST - 1)
    for sequence in member.segments():
        member.files.rot(member.path(sequence), 20, 3)
    with pytest.raises(StorageError, match=r"00001\.wal.*header is corrupt"):
        member.recover()


def test_snapshot_does_not_replace_a_fully_corrupt_log_if_the_mark_names_no_entry(
    member: Member,
) -> None:
    member.snapshot(LAST - 1)
    member.files.content(ROOT / "hard_state")[MARK_OFFSET:] = encode_mark(LogMark(closed=True))
    for sequence in member.segments():
        member.files.rot(member.path(sequence), 20, 3)
    with pytest.raises(StorageError, match="header is corrupt"):
        member.recover()


def test_corruption_is_never_skipped_without_a_snapshot(member: Member) -> None:
    _, writer = member.start()
    writer.write(1, (2, 1), [(1, 2, 2, b"replaces every entry")])
    settle(writer)
    corrupt_last_block(member)
    with pytest.raises(StorageError, match="corrupt block"):
        member.recover()


def misplace_block(member: Member, index: int, *, place_of: int) -> None:
    """Copy the block of an entry to the place of another one in the third segment."""
    content = member.files.content(member.path(3))
    source, target = (512 + (one - 11) * 1536 for one in (index, place_of))
    content[target : target + 1536] = content[source : source + 1536]


def test_misplaced_block_is_harmless_if_the_snapshot_has_every_entry(member: Member) -> None:
    member.snapshot(LAST)
    misplace_block(member, 12, place_of=LAST)
    recovered = member.recover()
    assert (recovered.last_index, recovered.lost) == (LAST, None)


def test_second_misplaced_block_does_not_hide_the_entries_before_the_first(member: Member) -> None:
    member.snapshot(12)
    misplace_block(member, 12, place_of=LAST)
    misplace_block(member, 11, place_of=LAST + 1)
    member.files.rot(ROOT / "hard_state", MARK_OFFSET, 3)  # The mark would show the loss too.
    with pytest.raises(StorageError, match=r"00003\.wal"):
        member.recover()


def test_segment_of_a_newer_format_is_not_quarantined(member: Member) -> None:
    member.snapshot(12)
    content = member.files.content(member.path(1))
    content[4] = 2
    content[508:512] = crc32c(bytes(content[:508])).to_bytes(4, "little")
    with pytest.raises(StorageError, match="the log has format version 2"):
        member.recover()


@pytest.mark.parametrize("is_clean", [True, False])
def test_snapshot_covers_a_lost_tail_only_after_a_clean_shutdown(
    member: Member, is_clean: bool
) -> None:
    member.snapshot(LAST)
    if not is_clean:
        member.start()
        assert ROOT / "hard_state" not in member.files.unsynced_paths()
    corrupt_last_block(member)
    assert (member.recover().lost is None) == is_clean


def test_corrupt_durable_block_is_erased_only_when_the_writer_starts(member: Member) -> None:
    corrupt_last_block(member)
    before = bytes(member.files.content(member.path(3)))
    end = member.recover().log.segments[-1].end
    assert member.files.content(member.path(3)) == before
    member.start()
    assert not any(member.files.durable_content(member.path(3))[end:])


def test_truncated_log_that_contradicts_the_snapshot_fails_startup(member: Member) -> None:
    member.open().snapshots.begin(SnapshotMeta(5, 2, 0, b"members", CLUSTER)).finish()
    corrupt_last_block(member)
    with pytest.raises(StorageError, match="does not contain the snapshot's last entry"):
        member.recover()


def test_entries_that_a_truncation_uncovers_give_way_to_the_snapshot(member: Member) -> None:
    data, writer = member.start()
    writer.write(1, (2, 1), [(LAST - 1, 2, 2, b"replaces two entries")])
    settle(writer)
    writer.close()
    data.close()
    member.open().snapshots.begin(SnapshotMeta(LAST - 1, 2, 0, b"members", CLUSTER)).finish()
    member.files.rot(member.path(3), 512 + 4 * 1536 + 20, 3)
    assert member.recover().restart == (LAST - 1, 2)


def test_log_that_lost_every_entry_after_a_purge_is_truncated(member: Member) -> None:
    member.snapshot(10)
    member.lose(1)
    member.lose(2)
    content = member.files.content(member.path(3))
    content[512:] = bytes(len(content) - 512)
    recovered = member.recover()
    assert (recovered.last_index, recovered.lost_tail) == (10, (1, LAST))
    _, writer = member.start()
    assert writer.first_index == 0


def test_mark_of_a_truncated_log_names_its_last_remaining_entry(member: Member) -> None:
    left = corrupt_last_block(member)
    member.start()
    assert member.recover().hard_state_file.mark.last == (1, left)
