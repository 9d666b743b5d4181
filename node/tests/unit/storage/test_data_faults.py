"""Tests of the marker files that flag a member's data as corrupt or diverged.

A marker must survive restarts. It is ignored if it was written by another incarnation of the data directory.
"""

from contextlib import nullcontext
from pathlib import Path

import pytest
from tests.unit.storage.restartable_directory import CLUSTER, OPTIONS, ROOT, RestartableDirectory

from harness.faulty_files import FaultyFiles, Survival
from raftkeeper.storage import DataDirectory, Identity, StorageError
from raftkeeper.storage.data_faults import DataFault, read_fault, remove_fault, write_fault

PATH = Path("/data/diverged")
INCARNATION = b"i" * 16


@pytest.fixture
def files() -> FaultyFiles:
    files = FaultyFiles()
    files.make_directory(PATH.parent)
    return files


def test_fault_marker_changes_are_durable(files: FaultyFiles) -> None:
    assert read_fault(files, PATH, INCARNATION) is None
    write_fault(files, PATH, INCARNATION, DataFault("it differs", (1, 3)))
    files = files.after_crash(Survival.LOST, rng=None)  # type: ignore[arg-type]
    assert read_fault(files, PATH, INCARNATION) == DataFault("it differs", (1, 3))
    remove_fault(files, PATH)
    files = files.after_crash(Survival.LOST, rng=None)  # type: ignore[arg-type]
    assert read_fault(files, PATH, INCARNATION) is None


def test_fault_marker_of_another_incarnation_is_ignored(files: FaultyFiles) -> None:
    write_fault(files, PATH, INCARNATION, DataFault("it differs"))
    assert read_fault(files, PATH, b"j" * 16) is None


def test_unreadable_fault_marker_is_treated_as_a_fault(files: FaultyFiles) -> None:
    write_fault(files, PATH, INCARNATION, DataFault("it differs"))
    files.content(PATH)[5] ^= 1
    fault = read_fault(files, PATH, INCARNATION)
    assert fault is not None
    assert "bad checksum" in fault.reason


def test_corruption_marker_prevents_startup() -> None:
    directory = RestartableDirectory(member_id=2)
    data, writer = directory.start()
    data.mark_corrupt("the log ends at entry 4")
    writer.close()
    for _ in range(2):
        with pytest.raises(StorageError, match="the log ends at entry 4") as caught:
            directory.open()
        assert caught.value.is_corruption
    directory.files.remove(ROOT / "corrupt")
    directory.open()


@pytest.mark.parametrize(("recovery_epoch", "is_accepted"), [(2, False), (3, True)])
def test_corruption_marker_gives_way_only_to_a_forced_recovery_that_is_due(
    files: FaultyFiles, recovery_epoch: int, is_accepted: bool
) -> None:
    data = DataDirectory.open(ROOT, OPTIONS, files=files)
    data.create(Identity(CLUSTER, 2, INCARNATION, recovery_epoch=2))
    data.mark_corrupt("the log ends at entry 4")
    data.close()
    with nullcontext() if is_accepted else pytest.raises(StorageError, match="ends at entry 4"):
        DataDirectory.open(ROOT, OPTIONS, files=files, recovery_epoch=recovery_epoch)


def test_divergence_marker_persists_across_restarts_until_cleared() -> None:
    directory = RestartableDirectory(member_id=2)
    data = directory.open()
    assert data.diverged is None
    data.clear_diverged()
    data.mark_diverged(DataFault("it differs", (1, 3)))
    for _ in range(2):
        data = directory.open()
        assert data.diverged == DataFault("it differs", (1, 3))
    data.clear_diverged()
    assert data.diverged is None
    assert directory.open().diverged is None
