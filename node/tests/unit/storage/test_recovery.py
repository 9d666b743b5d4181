"""Tests that recovery verifies that the hard state, snapshot and log are consistent."""

import json
from collections.abc import Callable

import pytest
from tests.unit.storage.restartable_directory import CLUSTER, ROOT, RestartableDirectory, settle

from harness.faulty_files import (
    CountingWakeup,
    FaultyDisk,
    InlineExecutor,
)
from raftkeeper._engine import crc32c
from raftkeeper.storage import (
    Recovered,
    SnapshotMeta,
    StorageError,
)
from raftkeeper.storage.hard_state import HardStateFile
from raftkeeper.storage.layout import quarantine_path, segment_name, snapshot_name, temporary_path

Records = list[tuple[int, int, int, bytes]]


class Member(RestartableDirectory):
    """A member's data directory that is reopened, as after a restart, before every operation."""

    def __init__(self) -> None:
        super().__init__(member_id=1)
        self.recover()

    def recover(self) -> Recovered:
        return self.open().recover()

    def write(self, term: int, records: Records) -> None:
        _, writer = self.start()
        writer.write(1, (term, 1), records)
        settle(writer)
        writer.close()

    def snapshot(self, index: int, term: int, *, installed: bool = False) -> None:
        job = self.open().snapshots.begin(
            SnapshotMeta(index, term, 0, b"members", CLUSTER, installed=installed)
        )
        job.finish()


@pytest.fixture
def member() -> Member:
    return Member()


def entries(first: int, last: int, term: int = 1) -> Records:
    return [(index, term, 2, b"x") for index in range(first, last + 1)]


def test_received_snapshot_replaces_shorter_log(member: Member) -> None:
    member.write(2, entries(1, 5))
    member.snapshot(1000, 2, installed=True)
    recovered = member.recover()
    assert (recovered.first_index, recovered.last_index) == (1001, 1000)
    assert recovered.term_starts == ()
    member.write(3, entries(1001, 1003, term=3))
    recovered = member.recover()
    assert (recovered.first_index, recovered.last_index) == (1001, 1003)


def test_received_snapshot_without_log_is_valid(member: Member) -> None:
    member.snapshot(7, 1, installed=True)
    recovered = member.recover()
    assert (recovered.first_index, recovered.last_index) == (8, 7)


@pytest.mark.parametrize(
    ("break_it", "message"),
    [
        (lambda member: member.snapshot(9, 1), "the log up to entry 9 is missing"),
        (
            lambda member: (member.write(1, entries(1, 5)), member.snapshot(9, 1)),
            "does not contain the snapshot's last entry .index 9, term 1",
        ),
        (
            lambda member: (member.write(1, entries(1, 5)), member.snapshot(4, 2)),
            "does not contain the snapshot's last entry .index 4, term 2",
        ),
        (
            lambda member: (
                member.write(3, entries(1, 5, term=3)),
                HardStateFile.create(member.files, ROOT / "hard_state"),
            ),
            "term 0 is older than the log's last term 3",
        ),
    ],
)
def test_inconsistent_files_fail_startup(
    member: Member, break_it: Callable[[Member], object], message: str
) -> None:
    break_it(member)
    with pytest.raises(StorageError, match=message):
        member.recover()


def corrupt_snapshot(member: Member, index: int, term: int, *, installed: bool = False) -> None:
    """Flip one bit in a snapshot file."""
    member.files.content(ROOT / "snapshots" / snapshot_name(index, term, installed=installed))[
        -30
    ] ^= 1


def test_corrupt_snapshot_is_skipped_if_the_log_is_complete(
    member: Member, caplog: pytest.LogCaptureFixture
) -> None:
    member.write(1, entries(1, 9))
    member.snapshot(5, 1)
    corrupt_snapshot(member, 5, 1)
    recovered = member.recover()
    assert recovered.snapshot is None
    assert (recovered.first_index, recovered.last_index) == (1, 9)
    assert "no data is lost" in caplog.text
    member.snapshot(9, 1)
    assert member.recover().snapshot is not None


def test_corrupt_snapshot_not_covered_by_log_fails_startup(
    member: Member,
) -> None:
    member.write(2, entries(1, 3))
    member.snapshot(50, 2, installed=True)
    member.write(2, entries(51, 53, term=2))
    corrupt_snapshot(member, 50, 2, installed=True)
    message = "is corrupt, there is no older snapshot, and the log begins at entry 51"
    with pytest.raises(StorageError, match=message):
        member.recover()


def test_recovery_never_falls_back_past_an_installed_snapshot(
    member: Member,
) -> None:
    """Falling back to the older snapshot is unsafe, because the member has acknowledged the newer one to its leader."""
    member.write(2, entries(1, 3))
    for index in (50, 90):
        member.snapshot(index, 2, installed=True)
        member.write(2, [])
    corrupt_snapshot(member, 90, 2, installed=True)
    with pytest.raises(StorageError, match="is corrupt, the previous snapshot ends at entry 50"):
        member.recover()
    member.files.remove(ROOT / "snapshots" / snapshot_name(90, 2, installed=True))
    with pytest.raises(StorageError, match="the snapshot covering entry 90 is missing"):
        member.recover()


def test_missing_snapshot_after_a_log_reset_fails_startup(member: Member) -> None:
    """After a log reset, the snapshot holds all the data. If it is lost, the node must not start empty."""
    member.snapshot(7, 1, installed=True)
    member.write(1, [])
    member.files.remove(ROOT / "snapshots" / snapshot_name(7, 1, installed=True))
    with pytest.raises(StorageError, match="the snapshot covering entry 7 is missing"):
        member.recover()


def test_newer_directory_format_is_rejected(member: Member) -> None:
    content = member.files.content(ROOT / "identity")
    value = json.loads(bytes(content).splitlines()[0])
    body = json.dumps({**value, "version": 2}).encode()
    content[:] = body + f"\ncrc32c {crc32c(body):08x}\n".encode()
    with pytest.raises(StorageError, match="has format version 2, but this node supports 1"):
        member.open()


def test_newer_segment_format_is_rejected(member: Member) -> None:
    content = member.files.content(ROOT / "log" / "00000000000000000001.wal")
    content[4] = 2
    content[508:512] = crc32c(bytes(content[:508])).to_bytes(4, "little")
    with pytest.raises(StorageError, match="the log has format version 2"):
        member.recover()


def test_purge_drops_the_term_ranges_of_removed_segments(member: Member) -> None:
    member.write(3, [(index, (index + 6) // 5, 2, bytes(1400)) for index in range(1, 13)])
    data = member.open()
    data.recover()
    writer = data.start_writer(
        wakeup=CountingWakeup(), disk=FaultyDisk(member.files), executor=InlineExecutor()
    )
    assert writer.purge(7) == 6
    writer.close()
    member.snapshot(6, 2)
    recovered = member.recover()
    assert recovered.term_starts == ((6, 2), (9, 3))


def test_recovery_syncs_what_a_killed_process_left_in_the_page_cache(member: Member) -> None:
    """The member acknowledges whatever it recovers, so that must survive a later power failure."""
    member.write(1, entries(1, 5))
    data, files = member.open(), member.files
    for path in (ROOT / "hard_state", ROOT / "log" / segment_name(1)):
        files.write(files.open(path), bytes(files.content(path)), 0)
    for directory in (ROOT, ROOT / "log", ROOT / "snapshots"):
        files.create(directory / "new")
    assert len(files.unsynced_paths()) == 5
    data.recover()
    assert files.unsynced_paths() == []


def test_recovery_deletes_only_unfinished_files(member: Member) -> None:
    unfinished = [
        ROOT / "log" / segment_name(9),
        ROOT / "snapshots" / snapshot_name(9, 1, installed=False),
    ]
    for path in unfinished:
        member.files.create(quarantine_path(path))
    kept = member.files.paths()
    for path in unfinished:
        member.files.create(temporary_path(path))
    member.recover()
    assert member.files.paths() == kept


def test_received_snapshot_of_the_current_term_keeps_the_vote(member: Member) -> None:
    member.write(2, entries(1, 5))
    member.snapshot(50, 2, installed=True)
    recovered = member.recover()
    assert (recovered.term, recovered.vote) == (2, 1)


def test_term_of_a_received_snapshot_is_written_one_copy_at_a_time(member: Member) -> None:
    member.snapshot(50, 2, installed=True)
    data = member.open()
    steps: list[str] = []
    member.files.on_step = steps.append
    assert data.recover().term == 2
    assert steps[:4] == ["write", "sync", "write", "sync"]


@pytest.mark.parametrize(
    ("term", "lost", "message"),
    [
        (2, ("*.wal", "*.snap"), "the log is missing"),
        (0, ("*.wal",), "the log is missing"),
        (2, ("hard_state", "*.snap"), "term and vote is missing"),
        (2, ("hard_state", "*.wal"), "term and vote is missing"),
        (2, ("identity", "*.wal"), "identity file is missing, but hard_state exists"),
        (2, ("identity", "hard_state"), "identity file is missing, but 0+1.wal exists"),
    ],
)
def test_member_that_lost_files_does_not_start_as_a_new_one(
    member: Member, term: int, lost: tuple[str, ...], message: str
) -> None:
    member.write(term, [])
    member.snapshot(7, 2, installed=True)
    for path in member.files.paths():
        if any(map(path.match, lost)):
            member.files.remove(path)
    with pytest.raises(StorageError, match=message):
        member.recover()


def test_corrupt_snapshot_with_an_empty_log_fails_startup(member: Member) -> None:
    member.snapshot(7, 1, installed=True)
    corrupt_snapshot(member, 7, 1, installed=True)
    with pytest.raises(StorageError, match="is corrupt, there is no older snapshot"):
        member.recover()


def test_only_a_forced_recovery_accepts_a_log_that_ends_before_the_snapshot(member: Member) -> None:
    member.write(1, entries(1, 3))
    member.snapshot(5, 1)
    with pytest.raises(StorageError, match="does not contain the snapshot's last entry"):
        member.recover()
    assert member.open().recover(is_forced=True).last_index == 5


def test_only_a_forced_recovery_accepts_a_log_with_a_later_term(member: Member) -> None:
    member.write(1, entries(1, 3, term=2))
    with pytest.raises(StorageError, match="older than the log's last term"):
        member.recover()
    assert member.open().recover(is_forced=True).last_index == 3
