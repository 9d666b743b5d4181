"""Storage tests that inject crashes, I/O errors, bit rot and a full disk.

Data that was reported as durable must never be lost silently.
"""

import errno
import logging
import random
from contextlib import suppress

import pytest
from tests.faults import snapshot_install_scenario
from tests.faults.storage_scenario import (
    OPTIONS,
    Ledger,
    MemberRun,
    check_recovered,
    open_directory,
)

from harness.faulty_files import (
    CountingWakeup,
    Crashed,
    FaultyDisk,
    FaultyFiles,
    InlineExecutor,
    Survival,
)
from raftkeeper.storage import StorageError, StorageFailed, StorageFull
from raftkeeper.storage.layout import SEGMENT_SUFFIX, segment_name

PROPOSALS = 30
"""The number of proposals per run: enough for several segments, three snapshots, a snapshot deletion and a log purge.
"""


@pytest.fixture(autouse=True)
def _quiet(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.CRITICAL)


def count_io_steps() -> int:
    files = FaultyFiles()
    MemberRun(files, Ledger(), seed=1).run(PROPOSALS)
    return files.steps


def test_crash_test_workload_deletes_old_log_segments_and_snapshots() -> None:
    files = FaultyFiles()
    seen: list[str] = []
    files.on_step = seen.append
    MemberRun(files, Ledger()).run(PROPOSALS)
    names = [path.name for path in files.paths()]
    assert segment_name(1) not in names
    assert any(step.startswith("remove 0") and step.endswith(".snap") for step in seen)
    assert any(step.startswith("remove 0") and step.endswith(SEGMENT_SUFFIX) for step in seen)


@pytest.mark.parametrize("survival", Survival)
def test_durable_data_survives_a_crash_at_any_io_operation(survival: Survival) -> None:
    """Crash at each I/O operation in turn, and again during or soon after recovery.

    The next restart must recover all durable data and finish its workload.
    """
    for step in range(1, count_io_steps() + 1):
        rng = random.Random(step)
        ledger = Ledger()
        files = FaultyFiles()
        files.crash_at = step
        with pytest.raises(Crashed):
            MemberRun(files, ledger, seed=1).run(PROPOSALS)
        files = files.after_crash(survival, rng)
        files.crash_at = rng.randrange(1, 25)
        with pytest.raises(Crashed):
            MemberRun(files, ledger, seed=step).run(PROPOSALS)
        files = files.after_crash(rng.choice(list(Survival)), rng)
        MemberRun(files, ledger, seed=3).run(3)


def test_snapshot_install_workload_installs_two_snapshots() -> None:
    files, ledger = FaultyFiles(), Ledger()
    seen: list[str] = []
    files.on_step = seen.append
    member = snapshot_install_scenario.run_to_end(files, ledger)
    assert sum(step.endswith(".installed.snap.tmp") for step in seen if "rename" in step) == 2
    assert member.core.commit_index == snapshot_install_scenario.LAST
    assert member.state == snapshot_install_scenario.state_at(snapshot_install_scenario.LAST)
    assert len(ledger.issued[snapshot_install_scenario.UNCOMMITTED[0]]) == 1
    assert not member.recovered.last_index


@pytest.mark.parametrize("survival", Survival)
def test_durable_data_survives_a_crash_during_snapshot_install(
    survival: Survival,
) -> None:
    files = FaultyFiles()
    snapshot_install_scenario.run_to_end(files, Ledger())
    for step in range(1, files.steps + 1):
        rng = random.Random(step)
        ledger = Ledger()
        files = FaultyFiles()
        files.crash_at = step
        with pytest.raises(Crashed):
            snapshot_install_scenario.run_to_end(files, ledger, seed=1)
        files = files.after_crash(survival, rng)
        files.crash_at = rng.randrange(1, 25)
        with suppress(Crashed):
            snapshot_install_scenario.run_to_end(files, ledger, seed=step)
        files = files.after_crash(rng.choice(list(Survival)), rng)
        member = snapshot_install_scenario.run_to_end(files, ledger, seed=3)
        assert member.state == snapshot_install_scenario.state_at(snapshot_install_scenario.LAST)


def test_recovery_fsyncs_data_left_in_the_page_cache() -> None:
    for step in range(1, 120):
        ledger = Ledger()
        files = FaultyFiles()
        files.crash_at = step
        with pytest.raises(Crashed):
            MemberRun(files, ledger).run(PROPOSALS)
        files = files.after_crash(Survival.KILLED, random.Random(0))
        member = MemberRun(files, ledger)
        last_index = member.core.last_index
        files = files.after_crash(Survival.LOST, random.Random(0))
        assert MemberRun(files, ledger).recovered.last_index >= last_index


def test_recovery_fsyncs_both_copies_of_the_hard_state() -> None:
    files = FaultyFiles()
    ledger = Ledger()
    member = MemberRun(files, ledger)
    offsets = member.writer._hard_state.writes(9, 1)
    fd = member.writer._hard_state.fd
    files.write(fd, offsets[0][1], offsets[0][0])
    files.sync(fd)
    files.write(fd, offsets[1][1], offsets[1][0])
    files = files.after_crash(Survival.KILLED, random.Random(0))
    assert open_directory(files).recover().term == 9
    files = files.after_crash(Survival.LOST, random.Random(0))
    path = next(path for path in files.paths() if path.name == "hard_state")
    files.content(path)[offsets[0][0]] ^= 1
    assert open_directory(files).recover().term == 9


def test_durable_data_survives_an_error_in_any_io_operation() -> None:
    stopped: list[StorageError] = []
    for step in range(1, count_io_steps() + 1):
        ledger = Ledger()
        files = FaultyFiles()
        files.fail_at = {step: errno.EIO}
        try:
            MemberRun(files, ledger).run(PROPOSALS)
        except StorageError as error:
            stopped.append(error)
        files = files.after_crash(Survival.LOST, random.Random(step))
        MemberRun(files, ledger).run(3)
    assert len(stopped) > 100
    assert not any(isinstance(error, StorageFull) for error in stopped)


def test_restart_in_place_after_any_io_errors_relies_only_on_durable_data() -> None:
    for step in range(1, count_io_steps() + 1):
        files, ledger, rng = FaultyFiles(), Ledger(), random.Random(step)
        for failing in (step, rng.randrange(1, 20)):
            files.fail_at = {failing: errno.EIO}
            with suppress(StorageError):
                MemberRun(files, ledger, seed=1).run(PROPOSALS)
            files = files.after_crash(Survival.KILLED, rng)
        data = open_directory(files)
        data.recover()
        data.start_writer(
            wakeup=CountingWakeup(), disk=FaultyDisk(files), executor=InlineExecutor()
        )
        assert [
            one for one in files.paths() if files.content(one) != files.durable_content(one)
        ] == []


def test_writer_stays_failed_after_an_io_error() -> None:
    """The writer must not retry, because a repeated fsync can report success although the data was lost."""
    ledger = Ledger()
    files = FaultyFiles()
    member = MemberRun(files, ledger)
    files.fail_at = {files.steps + 2: errno.EIO}
    with pytest.raises(StorageFailed, match="Input/output error"):
        member.propose()
    steps = files.steps
    member.writer.write(999, None, [(member.core.last_index + 1, member.core.term, 2, b"x")])
    with pytest.raises(StorageFailed):
        member.writer.poll()
    with pytest.raises(StorageFailed):
        member.writer.tick()
    assert files.steps == steps


def test_writes_resume_after_space_is_freed_on_a_full_disk() -> None:
    ledger = Ledger()
    files = FaultyFiles()
    member = MemberRun(files, ledger)
    files.capacity_bytes = files.used_bytes
    accepted = 0
    while member.propose():
        accepted += 1
    assert accepted > 3
    assert "no space" in member.writer.full
    with pytest.raises(StorageFull):
        member.snapshot()
    member.writer.tick()
    assert member.writer.full
    files.capacity_bytes += 10 * OPTIONS.segment_bytes
    member.writer.tick()
    member.writer.poll()
    assert not member.writer.full
    assert member.propose()
    files = files.after_crash(Survival.LOST, random.Random(0))
    MemberRun(files, ledger)


def populated_directory() -> tuple[FaultyFiles, Ledger]:
    files, ledger = FaultyFiles(), Ledger()
    MemberRun(files, ledger).run(PROPOSALS)
    return files, ledger


def test_bit_flip_in_a_data_file_is_either_detected_or_harmless() -> None:
    files, ledger = populated_directory()
    rng = random.Random(7)
    rejected: list[StorageError] = []
    flips = [
        (path, offset)
        for path in files.paths()
        for offset in range(len(files.content(path)))
        if len(files.content(path)) < 1000 or rng.random() < 0.06
    ]
    for path, offset in flips:
        corrupt = files.copy()
        corrupt.content(path)[offset] ^= 1 << rng.randrange(8)
        try:
            data = open_directory(corrupt)
            recovered = data.recover()
        except StorageError as error:
            rejected.append(error)
            continue
        if recovered.lost is not None:
            rejected.append(recovered.lost)
            continue
        check_recovered(data, recovered, ledger)
    assert len(flips) > 1500
    assert len(rejected) > 300
    assert all(str(error.path) in str(error) for error in rejected)


def test_missing_data_file_is_detected_unless_redundant() -> None:
    """Delete each data file in turn. Recovery must fail unless the file is redundant.

    The oldest log segment, the preallocated segment and any single snapshot are redundant.
    """
    files, ledger = populated_directory()
    silent = []
    for path in files.paths():
        corrupt = files.copy()
        corrupt.remove(path)
        corrupt.sync_directory(path.parent)
        try:
            data = open_directory(corrupt)
            check_recovered(data, data.recover(), ledger)
        except StorageError:
            continue
        silent.append(path)
    logs = [path for path in files.paths() if path.suffix == SEGMENT_SUFFIX]
    snapshots = [path for path in files.paths() if path.suffix == ".snap"]
    assert silent == [logs[0], logs[-1], *snapshots]
