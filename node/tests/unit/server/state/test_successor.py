"""Claims about a state as the beginning of another ensemble, in an empty folder: whole, or nothing that starts."""

import random
from pathlib import Path

import pytest

from harness.faulty_files import Crashed, FaultyFiles, Survival
from raftkeeper._engine import Engine
from raftkeeper.backup.local_engine import empty_engine
from raftkeeper.raft import Member, Membership
from raftkeeper.server.state.forced_recovery import begin_successor
from raftkeeper.storage import DataDirectory, Identity, StorageError, StorageOptions

ROOT = Path("/data")
OPTIONS = StorageOptions(segment_bytes=65536, record_bytes_max=8192)
IDENTITY = Identity(b"n" * 16, 1, b"i" * 16)
MEMBERSHIP = Membership.of([1], details=[Member(1, b"i" * 16, "a:1")], next_id=9)
TERM = 7


def begun() -> Engine:
    """The state of a backup: a cluster that has begun, and no more."""
    engine = empty_engine()
    first = engine.bootstrap_entry(
        cluster_id=b"o" * 16, secret=b"s" * 32, first_session=1 << 56, now_ms=1
    )
    engine.apply(1, first, 0)
    return engine


def restore(files: FaultyFiles) -> None:
    """As `raftkeeper backup restore` does it."""
    directory = DataDirectory.open(ROOT, OPTIONS, files=files, random_bytes=bytes, restoring=True)
    assert directory.identity is None
    aside = begin_successor(directory, begun(), IDENTITY, MEMBERSHIP, TERM)
    assert aside == ROOT, "there was nothing to set aside"
    directory.close()


def check_restored(files: FaultyFiles) -> None:
    """A first member behind the backup's last entry."""
    directory = DataDirectory.open(ROOT, OPTIONS, files=files, random_bytes=bytes)
    assert directory.identity == IDENTITY
    found = directory.recover()
    assert found.snapshot is not None
    assert (found.term, found.vote, found.first_index, found.last_index) == (TERM, 0, 2, 1)
    assert Membership.decode(found.snapshot.membership) == MEMBERSHIP
    engine = empty_engine()
    engine.restore_begin()
    for piece in directory.snapshots.read(found.snapshot):
        engine.restore_chunk(piece)
    engine.restore_end()
    assert engine.last_zxid == found.snapshot.zxid > 1 << 32
    directory.release_recovered()
    directory.close()


def test_empty_directory_becomes_that_of_a_first_member() -> None:
    """And nothing else is left in it."""
    files = FaultyFiles()
    restore(files)
    check_restored(files)
    assert {path.relative_to(ROOT).parts[0] for path in files.paths()} == {
        *("hard_state", "identity", "log", "snapshots")
    }


@pytest.mark.parametrize("survival", Survival)
def test_crash_at_any_step_leaves_nothing_that_starts_half(survival: Survival) -> None:
    """A node never bootstraps an empty ensemble where half a restore lies; and a second try succeeds."""
    whole = FaultyFiles()
    restore(whole)
    outcomes = set()
    for step in range(1, whole.steps + 1):
        files = FaultyFiles()
        files.crash_at = step
        with pytest.raises(Crashed):
            restore(files)
        files = files.after_crash(survival, random.Random(step))
        outcomes.add(outcome := _look(files))
        if outcome != "restored":
            restore(files)
        check_restored(files)
    assert {"refused", "restored"} <= outcomes <= {"refused", "restored", "untouched"}


def _look(files: FaultyFiles) -> str:
    """What a node makes of the directory."""
    try:
        directory = DataDirectory.open(ROOT, OPTIONS, files=files, random_bytes=bytes)
    except StorageError as error:
        return "refused" if "is not finished" in str(error) else str(error)
    directory.close()
    return "restored" if directory.identity else "untouched"
