"""Tests of restoring a backup into an empty data directory.

If the restore is interrupted, a node must never start from the partial data.
"""

import random
from pathlib import Path

import pytest

from harness.faulty_files import Crashed, FaultyFiles, Survival
from raftkeeper._engine import Engine
from raftkeeper.backup.local_engine import empty_engine
from raftkeeper.raft import Member, Membership
from raftkeeper.server.state.forced_recovery import begin_successor, fork_state
from raftkeeper.storage import DataDirectory, Identity, StorageError, StorageOptions

ROOT = Path("/data")
OPTIONS = StorageOptions(segment_bytes=65536, record_bytes_max=8192)
IDENTITY = Identity(b"n" * 16, 1, b"i" * 16)
MEMBERSHIP = Membership.of([1], details=[Member(1, b"i" * 16, "a:1")], next_id=9)
TERM = 7


def bootstrapped_engine() -> Engine:
    """Return an engine with a bootstrapped, empty cluster."""
    engine = empty_engine()
    first = engine.bootstrap_entry(
        cluster_id=b"o" * 16, secret=b"s" * 32, first_session=1 << 56, now_ms=1
    )
    engine.apply(1, first, 0)
    return engine


def restore(files: FaultyFiles) -> None:
    """Restore into an empty data directory, as `raftkeeper restore` does."""
    directory = DataDirectory.open(ROOT, OPTIONS, files=files, random_bytes=bytes, restoring=True)
    assert directory.identity is None
    old_data = begin_successor(directory, bootstrapped_engine(), IDENTITY, MEMBERSHIP, TERM)
    assert old_data == ROOT, "there was no old data to move"
    directory.close()


def check_restored(files: FaultyFiles) -> None:
    """Check that the directory holds a single-member ensemble whose log starts after the backup's last entry."""
    directory = DataDirectory.open(ROOT, OPTIONS, files=files, random_bytes=bytes)
    assert directory.identity == IDENTITY
    found = directory.recover()
    assert found.snapshot is not None
    assert (found.term, found.vote, found.first_index, found.last_index) == (TERM, 0, 2, 1)
    assert Membership.decode(found.snapshot.membership) == MEMBERSHIP
    engine = empty_engine()
    engine.restore_begin()
    for chunk in directory.snapshots.read(found.snapshot):
        engine.restore_chunk(chunk)
    engine.restore_end()
    assert engine.last_zxid == found.snapshot.zxid > 1 << 32
    directory.release_recovered()
    directory.close()


def test_restore_into_empty_directory_leaves_no_extra_files() -> None:
    files = FaultyFiles()
    restore(files)
    check_restored(files)
    assert {path.relative_to(ROOT).parts[0] for path in files.paths()} == {
        *("hard_state", "identity", "log", "snapshots")
    }


def test_immediate_second_restore_of_a_backup_starts_above_the_first() -> None:
    first, second = bootstrapped_engine(), bootstrapped_engine()
    # The cluster ID chooses the random distance, which is the longest for the first and 0 for the second.
    fork_state(first, bytes([0xFF]) * 16)
    fork_state(second, bytes(16))
    assert first.last_zxid < second.last_zxid < 1 << 53


@pytest.mark.parametrize("survival", Survival)
def test_crash_during_restore_never_exposes_partial_data(
    survival: Survival,
) -> None:
    reference = FaultyFiles()
    restore(reference)
    outcomes = set()
    for step in range(1, reference.steps + 1):
        files = FaultyFiles()
        files.crash_at = step
        with pytest.raises(Crashed):
            restore(files)
        files = files.after_crash(survival, random.Random(step))
        outcomes.add(outcome := _try_open(files))
        if outcome != "restored":
            restore(files)
        check_restored(files)
    assert {"rejected", "restored"} <= outcomes <= {"rejected", "restored", "untouched"}


def _try_open(files: FaultyFiles) -> str:
    """Open the data directory as a node would at startup.

    Return "restored", "untouched" or "rejected", or the message of an unexpected storage error.
    """
    try:
        directory = DataDirectory.open(ROOT, OPTIONS, files=files, random_bytes=bytes)
    except StorageError as error:
        return "rejected" if "unfinished restore" in str(error) else str(error)
    directory.close()
    return "restored" if directory.identity else "untouched"
