"""Tests of forced recovery, which creates a single-member ensemble from a survivor's log."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.engines import engine_with
from harness.faulty_files import (
    CountingWakeup,
    FaultyDisk,
    FaultyFiles,
    InlineExecutor,
)
from raftkeeper._engine import Engine
from raftkeeper.raft import EntryKind, Member, Membership
from raftkeeper.server.state.forced_recovery import (
    TERMS_SKIPPED,
    Outcome,
    RecoveryRejected,
    Survivor,
    is_due,
    recover_as_sole_member,
)
from raftkeeper.storage import DataDirectory, DataFault, Identity, StorageOptions
from raftkeeper.storage.layout import segment_name

ROOT = Path("/data")
OPTIONS = StorageOptions(segment_bytes=65536, record_bytes_max=8192)
OLD = Identity(b"o" * 16, 2, b"2" * 16)
FIRST = Membership.of([1, 2, 3], details=[Member(2, OLD.incarnation, "old:2888", "zone-b", 7)])
LATER = Membership.of(
    [1, 2, 3], [4], details=[*FIRST.members, Member(4, b"4" * 16, "d:1")], level=2
)
SURVIVOR = Survivor(1, "new:2888")


def make_engine() -> Engine:
    return engine_with(origin=int.from_bytes(os.urandom(8)), member=2)


def entries() -> list[tuple[int, int, int, bytes]]:
    """Return a log that was bootstrapped in term 1 and ends with an uncommitted membership in term 2."""
    bootstrap = make_engine().bootstrap_entry(
        cluster_id=OLD.cluster_id, secret=b"s" * 32, first_session=1 << 56, now_ms=1
    )
    return [
        (1, 1, EntryKind.CONFIG, FIRST.encode()),
        (2, 1, EntryKind.BATCH, bootstrap),
        (3, 2, EntryKind.NOOP, b""),
        (4, 2, EntryKind.CONFIG, LATER.encode()),
    ]


@pytest.fixture
def files() -> FaultyFiles:
    """Return the disk of a stopped member that last voted in a term later than its last log entry."""
    files = FaultyFiles()
    write(files, OLD, entries())
    return files


def write(
    files: FaultyFiles, identity: Identity, records: list[tuple[int, int, int, bytes]]
) -> None:
    directory = DataDirectory.open(ROOT, OPTIONS, files=files)
    directory.create(identity)
    directory.recover()
    writer = directory.start_writer(
        wakeup=CountingWakeup(), disk=FaultyDisk(files), executor=InlineExecutor()
    )
    writer.write(1, (5, 3), records)
    assert writer.poll() == 1
    writer.close()
    directory.close()


@pytest.fixture
def directory(files: FaultyFiles) -> Iterator[DataDirectory]:
    directory = DataDirectory.open(ROOT, OPTIONS, files=files)
    yield directory
    directory.close()


def recover(directory: DataDirectory, survivor: Survivor = SURVIVOR) -> Outcome:
    return recover_as_sole_member(directory, make_engine(), survivor)


def test_forced_recovery_keeps_uncommitted_entries(directory: DataDirectory) -> None:
    """Uncommitted entries must be kept, because the lost members may have committed them."""
    outcome = recover(directory)
    assert (outcome.index, outcome.term) == (4, 2)
    found = directory.recover()
    assert found.snapshot is not None
    assert (found.snapshot.index, found.first_index) == (4, 5)
    engine = make_engine()
    engine.restore_begin()
    for chunk in directory.snapshots.read(found.snapshot):
        engine.restore_chunk(chunk)
    engine.restore_end()
    assert engine.bootstrapped
    assert (engine.applied_index, engine.last_zxid) == (4, outcome.zxid_after)


def test_forced_recovery_accepts_a_log_that_was_copied_after_the_term() -> None:
    files = FaultyFiles()
    write(files, OLD, [*entries(), (5, 9, EntryKind.NOOP, b"")])
    outcome = recover(DataDirectory.open(ROOT, OPTIONS, files=files))
    assert (outcome.index, outcome.term) == (5, 9)


def test_diverged_survivor_is_rejected_until_marker_is_removed(
    directory: DataDirectory,
) -> None:
    directory.mark_diverged(DataFault("it differs from that of members 1 and 3", (1, 3)))
    with pytest.raises(RecoveryRejected, match=r"has diverged: it differs.*/data/diverged"):
        recover(directory)
    directory.clear_diverged()
    assert recover(directory).index == 4


def test_survivor_gets_a_new_member_id(
    directory: DataDirectory,
) -> None:
    outcome = recover(directory)
    assert (outcome.from_member_id, outcome.member_id) == (2, 5)
    found = directory.recover()
    assert found.snapshot is not None
    membership = Membership.decode(found.snapshot.membership)
    (member,) = membership.members
    assert membership.is_sole_voter(5)
    assert membership.next_id == 6
    assert membership.level == 2, "new members must be able to read the existing data"
    assert (member.address, member.zone, member.priority) == ("new:2888", "zone-b", 7)
    assert directory.identity is not None
    assert member.incarnation == directory.identity.incarnation != OLD.incarnation
    assert outcome.others == ("1", "3"), "learners cannot have acknowledged anything"


def test_recovery_creates_new_cluster_id_and_skips_terms(directory: DataDirectory) -> None:
    outcome = recover(directory)
    found = directory.recover()
    assert directory.identity is not None
    assert directory.identity.cluster_id.hex() == outcome.cluster_id != OLD.cluster_id.hex()
    assert directory.identity.recovery_epoch == 1
    assert (found.term, found.vote) == (5 + TERMS_SKIPPED, 0)


def test_recovery_can_be_repeated_in_later_epoch(directory: DataDirectory) -> None:
    first = recover(directory)
    second = recover(directory, Survivor(3, "again:2888", "zone-x"))
    assert second.member_id == first.member_id + 1
    assert second.zxid_after > first.zxid_after > 1 << 32 > first.zxid
    assert second.index == first.index
    assert second.old_data == ROOT / "discarded-3"
    assert second.from_cluster_id == first.cluster_id


def test_recovery_runs_only_for_a_newer_epoch() -> None:
    assert is_due(OLD, 1)
    passed = Identity(OLD.cluster_id, 2, OLD.incarnation, recovery_epoch=2)
    assert not is_due(passed, 2)
    with pytest.raises(RecoveryRejected, match="later than epoch 1"):
        is_due(passed, 1)
    for unbound in (None, Identity.waiting(b"w" * 16)):
        with pytest.raises(RecoveryRejected, match="nothing to recover"):
            is_due(unbound, 1)


def test_corrupt_log_is_rejected_and_left_unchanged(files: FaultyFiles) -> None:
    (path,) = (path for path in files.paths() if path.name == segment_name(1))
    files.rot(path, 512 + 40, 2)
    directory = DataDirectory.open(ROOT, OPTIONS, files=files)
    with pytest.raises(RecoveryRejected, match="No data was deleted"):
        recover(directory)
    directory.close()
    files = files.copy()
    directory = DataDirectory.open(ROOT, OPTIONS, files=files)
    assert directory.identity == OLD
    directory.close()


def test_log_without_bootstrap_entry_is_rejected() -> None:
    files = FaultyFiles()
    write(files, OLD, entries()[:1])
    directory = DataDirectory.open(ROOT, OPTIONS, files=files)
    with pytest.raises(RecoveryRejected, match="never bootstrapped"):
        recover(directory)
    assert directory.identity == OLD
    directory.close()


def test_recoveries_of_two_copies_in_quick_succession_get_different_zxids(
    files: FaultyFiles,
) -> None:
    zxids = []
    for copy in (files.copy(), files.copy()):
        directory = DataDirectory.open(ROOT, OPTIONS, files=copy)
        zxids.append(recover(directory).zxid_after)
        directory.close()
    assert zxids[0] < zxids[1]
