"""A log that is damaged where no start needs it, and one that has lost its end."""

import logging
from collections.abc import Callable
from pathlib import Path

import pytest
from tests.unit.storage.restartable_directory import CLUSTER, ROOT, DirectoryLives, settle

from harness.faulty_files import CountingWakeup, FaultyDisk, InlineExecutor
from raftkeeper.storage import Recovered, SnapshotMeta, StorageError
from raftkeeper.storage.hard_state import EMPTY_LOG, MARK_OFFSET
from raftkeeper.storage.layout import quarantine_path, segment_name, segment_sequence

LAST = 14
"""Entries of 1,400 bytes; five fit into a segment."""


class Member(DirectoryLives):
    """Has written all entries; what it has closed is durable and marked."""

    def __init__(self) -> None:
        super().__init__(member_id=1)
        data, writer = self.live()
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


def rot_first(member: Member) -> None:
    member.files.rot(member.path(1), 512 + 100, 3)


def rot_header(member: Member) -> None:
    member.files.rot(member.path(1), 20, 3)


def rot_second(member: Member) -> None:
    member.files.rot(member.path(2), 512 + 100, 3)


def lose_second(member: Member) -> None:
    member.lose(2)


@pytest.mark.parametrize(
    ("hurt", "aside", "first_index"),
    [(rot_first, [], 2), (rot_header, [1], 6), (rot_second, [1], 7), (lose_second, [1], 11)],
)
def test_damage_that_a_snapshot_covers_stops_no_start(
    member: Member,
    caplog: pytest.LogCaptureFixture,
    hurt: Callable[[Member], None],
    aside: list[int],
    first_index: int,
) -> None:
    """It is said, what cannot be used is kept under another name, and the log goes on."""
    member.snapshot(12)
    hurt(member)
    with caplog.at_level(logging.WARNING):
        recovered = member.recover()
    assert (recovered.first_index, recovered.last_index) == (first_index, LAST)
    assert recovered.lost is None
    assert "nothing is lost" in caplog.text
    for sequence in aside:
        assert quarantine_path(member.path(sequence)) in member.files.paths()
    assert not set(aside) & set(member.segments())
    for index in (LAST + 1, LAST + 2):
        _, writer = member.live()
        writer.write(1, None, [(index, 1, 2, b"x")])
        settle(writer)
        assert [record[0] for record in writer.read(13, index)] == list(range(13, index + 1))
        writer.close()


@pytest.mark.parametrize("hurt", [rot_first, rot_header, rot_second, lose_second])
def test_damage_behind_the_snapshot_stops_the_start(
    member: Member, hurt: Callable[[Member], None]
) -> None:
    """With the first thing that is wrong, and nothing has been moved."""
    member.snapshot(1)
    hurt(member)
    if hurt is rot_first:  # entry 1 is in the snapshot
        assert member.recover().last_index == LAST
        return
    before = member.files.paths()
    with pytest.raises(StorageError, match=r"0000[12]\.log"):
        member.recover()
    assert member.files.paths() == before


def test_log_that_is_wholly_in_the_snapshot_may_be_gone(member: Member) -> None:
    """Only where the writer has ended in order: otherwise nobody knows what else was in it."""
    member.snapshot(LAST)
    kept = member.files.copy()
    for sequence in member.segments():
        member.files.rot(member.path(sequence), 20, 3)
    recovered = member.recover()
    assert (recovered.first_index, recovered.last_index) == (LAST + 1, LAST)
    _, writer = member.live()
    writer.write(1, None, [(LAST + 1, 1, 2, b"x")])
    settle(writer)
    assert member.recover().last_index == LAST + 1
    member.files = kept
    member.live()  # and is killed
    for sequence in member.segments():
        member.files.rot(member.path(sequence), 20, 3)
    with pytest.raises(StorageError, match="header is damaged"):
        member.recover()


def rot_last_block(member: Member) -> int:
    member.files.rot(member.path(3), 512 + 3 * 1536 + 100, 3)
    return 13


def lose_last_segments(member: Member) -> int:
    for sequence in member.segments()[2:]:
        member.lose(sequence)
    return 10


def zero_the_end(member: Member) -> int:
    content = member.files.content(member.path(3))
    content[512 + 1536 + 100 :] = bytes(len(content) - 512 - 1536 - 100)
    return 11


@pytest.mark.parametrize("hurt", [rot_last_block, lose_last_segments, zero_the_end])
def test_log_that_has_lost_its_end_says_so(member: Member, hurt: Callable[[Member], int]) -> None:
    """As often as it is asked, until a writer goes on; then what is owed stays known until it is back."""
    left = hurt(member)
    for _ in range(2):
        recovered = member.recover()
        assert recovered.last_index == left
        assert "was durable up to byte" in str(recovered.lost)
        assert recovered.lost_end == (1, LAST)
    member.live()
    recovered = member.recover()
    assert (recovered.last_index, recovered.lost, recovered.lost_end) == (left, None, (1, LAST))
    _, writer = member.live()
    for index in range(left + 1, LAST + 1):
        assert member.recover().lost_end == (1, LAST)
        _, writer = member.live()
        writer.write(1, None, [(index, 1, 2, b"again")])
        settle(writer)
    assert member.recover().lost_end == EMPTY_LOG


def test_log_that_ends_before_its_snapshot_goes_on_behind_it(member: Member) -> None:
    """Also when the process is killed between taking the loss and restarting the log."""
    member.snapshot(12)
    assert lose_last_segments(member) == 10
    data = member.open()
    assert data.recover().restart == (12, 1)
    data.start_writer(
        wakeup=CountingWakeup(),
        disk=FaultyDisk(member.files, manual=True),
        executor=InlineExecutor(),
    )
    recovered = member.recover()
    assert (recovered.restart, recovered.lost_end) == ((12, 1), (1, LAST))
    _, writer = member.live()
    writer.write(1, None, [(13, 1, 2, b"x")])
    settle(writer)
    recovered = member.recover()
    assert (recovered.restart, recovered.last_index) == (None, 13)


def test_block_that_was_never_durable_is_no_loss(member: Member) -> None:
    """As a power cut leaves it: torn, and behind the mark."""
    _, writer = member.live()
    mark = bytes(member.files.content(ROOT / "hard_state")[MARK_OFFSET:])
    writer.write(1, None, [(LAST + 1, 1, 2, bytes(1000))])
    settle(writer)
    member.files.content(ROOT / "hard_state")[MARK_OFFSET:] = mark
    member.files.rot(member.path(3), 512 + 4 * 1536 + 600, 3)
    recovered = member.recover()
    assert (recovered.last_index, recovered.lost) == (LAST, None)
