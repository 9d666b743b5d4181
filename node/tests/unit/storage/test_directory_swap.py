"""Tests that replacing a member's data is atomic and preserves the old data."""

import errno
import json
import random
from contextlib import suppress
from pathlib import Path

import pytest

from harness.faulty_files import (
    CountingWakeup,
    Crashed,
    FaultyDisk,
    FaultyFiles,
    InlineExecutor,
    Survival,
)
from raftkeeper.storage import (
    DataDirectory,
    Identity,
    SnapshotMeta,
    StorageError,
    StorageOptions,
    discard_data,
)
from raftkeeper.storage.identity import read_identity

ROOT = Path("/data")
OPTIONS = StorageOptions(segment_bytes=8192, record_bytes_max=1500)
OLD = Identity(b"o" * 16, 2, b"2" * 16)
NEW = Identity(b"n" * 16, 4, b"4" * 16, recovery_epoch=1)
META = SnapshotMeta(3, 1007, 9, b"{}", NEW.cluster_id, installed=True)
CHUNKS = [b"one" * 100, b"two" * 100]


def populate(files: FaultyFiles) -> None:
    """Create a data directory with a vote, a snapshot and some log entries, and close it."""
    directory = DataDirectory.open(ROOT, OPTIONS, files=files, random_bytes=bytes)
    directory.create(OLD)
    directory.recover()
    writer = directory.start_writer(
        wakeup=CountingWakeup(), disk=FaultyDisk(files), executor=InlineExecutor()
    )
    for number in (1, 2, 3):
        writer.write(number, (7, 2), [(number, 7, 1, b"entry %d" % number)])
        assert writer.poll() == number
    writer.close()
    job = directory.snapshots.begin(SnapshotMeta(2, 7, 5, b"{}", OLD.cluster_id))
    job.add(b"old")
    job.finish()
    directory.close()


def open_data(files: FaultyFiles) -> DataDirectory:
    return open_data_at(files, ROOT)


def open_data_at(files: FaultyFiles, path: Path) -> DataDirectory:
    return DataDirectory.open(path, OPTIONS, files=files, random_bytes=bytes)


def replace_data(files: FaultyFiles) -> Path:
    """Replace the data in the same way as a forced recovery."""
    directory = open_data(files)
    swap = directory.prepare_swap()
    job = swap.snapshots.begin(META)
    for chunk in CHUNKS:
        job.add(chunk)
    job.finish()
    old_dir = directory.replace(swap, NEW, META.term)
    assert directory.identity == NEW
    directory.close()
    return old_dir


def find_state(files: FaultyFiles) -> str:
    """Verify the directory and return whether it holds the 'old' or the 'new' data."""
    directory = open_data(files)
    found = directory.recover()
    assert found.snapshot is not None
    if directory.identity == OLD:
        assert (found.term, found.vote, found.last_index) == (7, 2, 3)
        assert [record[3] for record in directory.read_recovered(found)] == [b"entry 3"]
        state = "old"
    else:
        assert directory.identity == NEW
        assert (found.term, found.vote, found.first_index, found.last_index) == (1007, 0, 4, 3)
        assert (found.snapshot.index, found.snapshot.zxid) == (3, 9)
        assert list(directory.snapshots.read(found.snapshot)) == CHUNKS
        state = "new"
    directory.release_recovered()
    directory.close()
    return state


def check_kept(files: FaultyFiles, old_dir: Path) -> None:
    """Check that the old data is still a complete, recoverable directory."""
    assert read_identity(files, old_dir / "identity") == OLD
    directory = DataDirectory.open(old_dir, OPTIONS, files=files, random_bytes=bytes)
    found = directory.recover()
    assert (found.term, found.last_index) == (7, 3)
    directory.release_recovered()
    directory.close()


def test_replaced_data_is_preserved_in_discarded_directory() -> None:
    files = FaultyFiles()
    populate(files)
    opened = files.open_count
    old_dir = replace_data(files)
    assert old_dir == ROOT / "discarded-1"
    assert find_state(files) == "new"
    check_kept(files, old_dir)
    assert not any("staging" in path.parts for path in files.paths())
    assert not any(path.name == "swap" for path in files.paths())
    assert files.open_count == opened


def test_fault_markers_move_with_old_data() -> None:
    files = FaultyFiles()
    populate(files)
    directory = open_data(files)
    directory.mark_corrupt("its disk has lost entries")
    directory.close()
    old_dir = discard_data(ROOT, OPTIONS, 1, files=files, random_bytes=bytes)
    assert old_dir is not None
    assert files.names(ROOT) == ["identity"]
    with pytest.raises(StorageError, match="its disk has lost entries"):
        open_data_at(files, old_dir)


@pytest.mark.parametrize("survival", Survival)
def test_directory_swap_is_atomic_across_crashes(
    survival: Survival,
) -> None:
    reference = FaultyFiles()
    populate(reference)
    before = reference.steps
    replace_data(reference)
    states = set()
    for step in range(before + 1, reference.steps + 1):
        rng = random.Random(step)
        files = FaultyFiles()
        populate(files)
        files.crash_at = step
        with pytest.raises(Crashed):
            replace_data(files)
        files = files.after_crash(survival, rng)
        files.crash_at = rng.randrange(1, 40)
        try:
            find_state(files)
        except Crashed:
            pass
        files = files.after_crash(rng.choice(list(Survival)), rng)
        state = find_state(files)
        states.add(state)
        if state == "old":
            replace_data(files)
            assert find_state(files) == "new"
        check_kept(files, ROOT / "discarded-1")
    assert states == {"old", "new"}


@pytest.mark.slow
def test_directory_is_fsynced_before_an_interrupted_swap_resumes() -> None:
    """Kill the process during a directory swap, then cut the power while the swap resumes.

    Unless the earlier steps are fsynced first, the power failure could undo them and lose the old log.
    """
    reference = FaultyFiles()
    populate(reference)
    stages: list[int] = []
    reference.on_step = lambda what: stages.append(reference.steps) if "swap" in what else None
    replace_data(reference)
    for killed_at in range(stages[0] + 1, stages[-1] + 2):
        for power_loss_at in range(1, 30):
            files = FaultyFiles()
            populate(files)
            files.crash_at = killed_at
            with pytest.raises(Crashed):
                replace_data(files)
            files = files.after_crash(Survival.KILLED, random.Random(0))
            files.crash_at = power_loss_at
            with suppress(Crashed):
                find_state(files)
            files = files.after_crash(Survival.LOST, random.Random(0))
            if find_state(files) == "new":
                check_kept(files, ROOT / "discarded-1")


def test_swap_keeps_the_old_log_on_its_own_volume() -> None:
    class TwoVolumes(FaultyFiles):
        def rename(self, old: Path, new: Path) -> None:
            if old.parent == ROOT / "log" and "log" not in new.relative_to(ROOT).parts[:1]:
                raise OSError(errno.EXDEV, "Invalid cross-device link")
            super().rename(old, new)

    files = TwoVolumes()
    populate(files)
    replace_data(files)
    assert find_state(files) == "new"
    assert ROOT / "log/discarded-1/00000000000000000001.wal" in files.paths()
    assert ROOT / "discarded-1/identity" in files.paths()


def test_discard_resets_the_directory_identity() -> None:
    files = FaultyFiles()
    populate(files)
    assert discard_data(ROOT, OPTIONS, 3, files=files) == ROOT / "discarded-3"
    check_kept(files, ROOT / "discarded-3")
    files = files.copy()
    directory = open_data(files)
    identity = directory.identity
    assert identity is not None
    assert identity.is_waiting
    assert identity.recovery_epoch == 3
    assert identity.incarnation != OLD.incarnation
    directory.create(Identity(NEW.cluster_id, 5, identity.incarnation, recovery_epoch=3))
    assert directory.recover().last_index == 0
    directory.close()
    files = files.copy()
    before = files.paths()
    assert discard_data(ROOT, OPTIONS, 3, files=files) is None, "the data is already at this epoch"
    assert files.paths() == before


@pytest.mark.parametrize("name", ["identity", "hard_state", "00000000000000000001.wal"])
def test_corrupt_data_can_be_discarded(name: str) -> None:
    files = FaultyFiles()
    populate(files)
    files = files.copy()
    (path,) = (path for path in files.paths() if path.name == name)
    files.rot(path, 5, 3)
    if name == "hard_state":
        files.rot(path, 4096 + 5, 3)
    assert discard_data(ROOT, OPTIONS, 1, files=files) == ROOT / "discarded-1"
    files = files.copy()
    directory = open_data(files)
    assert directory.identity is not None
    assert directory.identity.is_waiting
    directory.close()


def test_repeated_discard_uses_a_new_directory_name() -> None:
    """Discarding data twice in one recovery epoch must not overwrite the first discarded copy.

    The copy's directory is named after the epoch. A second discard can happen if the identity file is corrupt,
    because the node then cannot tell that it has already discarded its data in this epoch.
    """
    files = FaultyFiles()
    populate(files)
    assert discard_data(ROOT, OPTIONS, 1, files=files) == ROOT / "discarded-1"
    files = files.copy()
    files.rot(ROOT / "identity", 5, 1)
    assert discard_data(ROOT, OPTIONS, 1, files=files) == ROOT / "discarded-1-2"
    check_kept(files, ROOT / "discarded-1")


def test_discard_is_a_no_op_without_data() -> None:
    files = FaultyFiles()
    assert discard_data(ROOT, OPTIONS, 1, files=files) is None
    files = files.copy()
    directory = open_data(files)
    directory.create(Identity.waiting(b"w" * 16))
    directory.close()
    files = files.copy()
    assert discard_data(ROOT, OPTIONS, 1, files=files) is None
    assert read_identity(files, ROOT / "identity") == Identity.waiting(b"w" * 16, 1)


def test_invalid_swap_file_fails_startup() -> None:
    files = FaultyFiles()
    populate(files)
    files = files.copy()
    for content in (b"{", b"[]", b'{"old_dir": "../x", "stage": "in"}'):
        fd = files.create(ROOT / "swap")
        files.write(fd, content, 0)
        files.close(fd)
        files = files.copy()
        with pytest.raises(StorageError, match="swap"):
            open_data(files)
        files = files.copy()


def test_swap_marker_changes_only_when_the_data_is_durable() -> None:
    files = FaultyFiles()
    populate(files)
    unsynced: dict[str, list[Path]] = {}

    def record(step: str) -> None:
        unsynced.setdefault(step, files.unsynced_paths())

    files.on_step = record
    replace_data(files)
    assert unsynced["create swap.tmp"] == []
    assert set(unsynced["remove swap"]) <= {ROOT / "staging", ROOT / "staging" / "snapshots"}


def test_resumed_swap_syncs_the_log_that_a_killed_process_created() -> None:
    files = FaultyFiles()
    populate(files)

    def kill_after_the_rename(step: str) -> None:
        if step.startswith("rename") and step.endswith(".wal.tmp"):
            files.crash_at = files.steps + 1

    files.on_step = kill_after_the_rename
    with pytest.raises(Crashed, match="sync directory log"):
        replace_data(files)
    resumed = files.after_crash(Survival.KILLED, random.Random(0))
    open_data(resumed)
    assert find_state(resumed.after_crash(Survival.LOST, random.Random(0))) == "new"


def test_unfinished_restore_is_not_taken_for_an_empty_directory() -> None:
    files = FaultyFiles()
    directory = open_data(files)
    directory.prepare_swap()
    directory.close()
    with pytest.raises(StorageError, match="contains an unfinished restore"):
        open_data(files)
    assert DataDirectory.open(ROOT, OPTIONS, files=files, restoring=True).identity is None


@pytest.mark.parametrize(("old_dir", "stage"), [("", "out"), ("discarded-1", "other")])
def test_swap_marker_with_an_invalid_stage_moves_nothing(old_dir: str, stage: str) -> None:
    files = FaultyFiles()
    populate(files)
    marker = json.dumps({"old_dir": old_dir, "stage": stage}).encode()
    files.write(files.create(ROOT / "swap"), marker, 0)
    before = files.paths()
    with pytest.raises(StorageError, match="has an invalid stage"):
        open_data(files)
    assert files.paths() == before


def test_swap_does_not_reuse_the_name_of_a_log_discarded_on_its_own_volume() -> None:
    files = FaultyFiles()
    populate(files)
    files.make_directory(ROOT / "log" / "discarded-1")
    files.create(ROOT / "log" / "discarded-1" / "old.wal")
    assert replace_data(files) == ROOT / "discarded-1-2"
