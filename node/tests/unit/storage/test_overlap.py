"""Tests of overlapping log writes: every completion order, every crash state, and fsync errors.

See docs/design/storage.md#the-log.
"""

import errno
import logging
import random
from collections.abc import Callable
from contextlib import suppress
from itertools import count, permutations, product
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
from harness.sim.mutations.core import MUTATIONS, injected
from raftkeeper.storage import DataDirectory, Identity, StorageError, StorageFailed, StorageOptions
from raftkeeper.storage.hard_state import HardStateFile
from raftkeeper.storage.layout import HARD_STATE, LOG, SECTOR_BYTES, segment_name
from raftkeeper.storage.wal import Record

ROOT = Path("/data")
SEGMENT = ROOT / LOG / segment_name(1)
OPTIONS = StorageOptions(segment_bytes=8192, record_bytes_max=1500)
DEPTH = OPTIONS.write_depth_max
DURABLE = 2
"""The number of entries that are acknowledged before the overlapping blocks are issued."""
SECTORS = 2
"""The length of each block."""


@pytest.fixture(autouse=True)
def _quiet(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.CRITICAL)


def entry(index: int) -> Record:
    return (index, 1, 2, bytes([index]) * 700)


class Member:
    """A started member whose disk jobs the test runs. Each entry is one write and one block."""

    def __init__(self, files: FaultyFiles) -> None:
        self.files = files
        data = DataDirectory.open(ROOT, OPTIONS, files=files, random_bytes=lambda n: b"s" * n)
        if data.identity is None:
            data.create(Identity(b"c" * 16, 1, b"i" * 16))
        self.recovered = data.recover()
        self.disk = FaultyDisk(files, manual=True)
        self.writer = data.start_writer(
            wakeup=CountingWakeup(), disk=self.disk, executor=InlineExecutor()
        )
        self.writer.depth = DEPTH

    def append(self, index: int) -> None:
        self.writer.write(index, (1, 1) if index == 1 else None, [entry(index)])
        self.disk.run()
        assert self.writer.poll() == index

    def check_log(self, last_index: int) -> None:
        assert (self.recovered.last_index, self.recovered.lost) == (last_index, None)
        assert list(self.writer.read(1, last_index)) == [entry(i + 1) for i in range(last_index)]


def with_blocks_in_flight() -> Member:
    member = Member(FaultyFiles())
    for index in range(1, DURABLE + 1):
        member.append(index)
    for index in range(DURABLE + 1, DURABLE + DEPTH + 1):
        member.writer.write(index, None, [entry(index)])
    assert [len(job.data) for job in member.disk.in_flight] == [SECTORS * SECTOR_BYTES] * DEPTH
    return member


def crash(files: FaultyFiles, survival: Survival = Survival.LOST, seed: int = 0) -> FaultyFiles:
    return files.after_crash(survival, random.Random(seed))


def crash_with(persisted: tuple[bool, ...]) -> tuple[FaultyFiles, int]:
    """Crash with the given sectors of the blocks in flight on disk. Return the files and the log's last index."""
    member = with_blocks_in_flight()
    sectors = product(member.disk.in_flight, range(0, SECTORS * SECTOR_BYTES, SECTOR_BYTES))
    for (job, at), is_persisted in zip(sectors, persisted, strict=True):
        if is_persisted:
            member.files.write(job.fd, job.data[at : at + SECTOR_BYTES], job.offset + at)
            member.files.sync(job.fd)
    return crash(member.files), DURABLE + (*persisted, False).index(False) // SECTORS


def check_recovery(files: FaultyFiles, last_index: int) -> None:
    """Recover, rewrite the first discarded block identically, and crash again."""
    member = Member(files)
    member.check_log(last_index)
    member.append(last_index + 1)
    Member(crash(files)).check_log(last_index + 1)


def test_crash_with_any_subset_of_sectors_keeps_exactly_the_complete_prefix() -> None:
    for persisted in product([False, True], repeat=DEPTH * SECTORS):
        check_recovery(*crash_with(persisted))


def test_second_crash_with_any_subset_of_new_blocks_revives_no_discarded_block() -> None:
    subsets = list(product([False, True], repeat=DEPTH))
    for first, second in product(subsets[:-1], subsets):
        files, last_index = crash_with(tuple(kept for kept in first for _ in range(SECTORS)))
        member = Member(files)
        member.append(last_index + 1)
        indexes = range(last_index + 2, DURABLE + DEPTH + 2)
        for index in indexes:
            member.writer.write(index, None, [entry(index)])
        assert len(member.disk.in_flight) == len(indexes)
        kept = second[: len(indexes)]
        for job, is_kept in zip(member.disk.in_flight, kept, strict=True):
            assert not is_kept or (member.disk.write(job) or member.disk.sync(job)) is None
        Member(crash(files)).check_log(last_index + 1 + (*kept, False).index(False))


@pytest.mark.parametrize("survival", Survival)
def test_crash_at_any_step_of_recovery_revives_no_discarded_block(survival: Survival) -> None:
    for seed, blocks in enumerate(product([False, True], repeat=DEPTH)):
        for step in count(1):
            files, last_index = crash_with(tuple(kept for kept in blocks for _ in range(SECTORS)))
            files.crash_at = step
            with suppress(Crashed):
                Member(files)
            check_recovery(crash(files, survival, seed), last_index)
            if not files.crashed:
                break


def test_acknowledgements_and_the_mark_cover_only_a_contiguous_prefix() -> None:
    for order in permutations(range(DEPTH)):
        member = with_blocks_in_flight()
        jobs, disk, acknowledged = member.disk.in_flight, member.disk, DURABLE
        for finished, position in enumerate(order, 1):
            disk.finish(jobs[position], disk.write(jobs[position]) or disk.sync(jobs[position]))
            acknowledged = member.writer.poll() or acknowledged
            assert acknowledged == DURABLE + min(order[finished:], default=DEPTH)
            mark = HardStateFile.open(member.files, ROOT / HARD_STATE).mark
            assert mark.last.index == acknowledged
            # The stall detector times the oldest write.
            assert member.writer.in_flight == (acknowledged + 1 if finished < DEPTH else None)


def test_fsync_error_in_one_thread_is_seen_by_all_blocks_in_flight() -> None:
    """The failed fsync drops the pages of every block, and its thread is the last to report."""
    for failing in range(DEPTH):
        member = with_blocks_in_flight()
        jobs, disk = member.disk.in_flight, member.disk
        assert not any(disk.write(job) for job in jobs)
        member.files.fail_at[member.files.steps + 1] = errno.EIO
        assert disk.sync(jobs.pop(failing)) is not None
        for job in jobs:
            disk.finish(job, disk.sync(job))
        acknowledged = None
        with suppress(StorageFailed):
            acknowledged = member.writer.poll()
        assert acknowledged is None
        assert disk.done()[2] == errno.EIO


@pytest.mark.parametrize(
    ("bug", "test"),
    [
        (
            "block_acknowledged_early",
            test_acknowledgements_and_the_mark_cover_only_a_contiguous_prefix,
        ),
        (
            "stale_block_kept",
            test_crash_with_any_subset_of_sectors_keeps_exactly_the_complete_prefix,
        ),
        ("fsync_error_lost", test_fsync_error_in_one_thread_is_seen_by_all_blocks_in_flight),
    ],
)
def test_injected_bug_is_caught(bug: str, test: Callable[[], None]) -> None:
    with injected(MUTATIONS[bug]), pytest.raises(AssertionError):
        test()


@pytest.mark.parametrize("victim", range(DEPTH - 1))
@pytest.mark.parametrize("witness", ["the mark", "a later block"])
def test_corrupt_acknowledged_block_is_not_mistaken_for_a_torn_tail(
    victim: int, witness: str
) -> None:
    member = with_blocks_in_flight()
    offset = member.disk.in_flight[victim].offset
    member.disk.run(victim + 1)
    assert member.writer.poll() == DURABLE + victim + 1
    if witness == "a later block":
        member.writer.write(DURABLE + DEPTH + 1, None, [entry(DURABLE + DEPTH + 1)])
    for job in member.disk.in_flight:
        assert (member.disk.write(job) or member.disk.sync(job)) is None
    # A power failure loses the latest updates of the mark.
    files = crash(member.files, Survival.KEPT if witness == "the mark" else Survival.LOST)
    files.rot(SEGMENT, offset + 100, 0)
    before = files.durable_content(SEGMENT)
    with pytest.raises(StorageError, match=f"at byte {offset}.*followed by valid blocks"):
        Member(files)
    assert files.durable_content(SEGMENT) == before


def test_close_flushes_the_blocks_in_flight_and_those_behind_them() -> None:
    member = with_blocks_in_flight()
    member.writer.write(DURABLE + DEPTH + 1, None, [entry(DURABLE + DEPTH + 1)])
    assert len(member.disk.waiting) == DEPTH
    member.writer.close()
    Member(crash(member.files)).check_log(DURABLE + DEPTH + 1)


@pytest.mark.parametrize("descriptors", range(1, DEPTH + 1))
def test_fewer_blocks_overlap_if_descriptors_run_out(descriptors: int) -> None:
    class FewDescriptors(FaultyFiles):
        opened = 0

        def open(self, path: Path) -> int:
            if path == SEGMENT:
                self.opened += 1
                if self.opened > descriptors:
                    raise OSError(errno.EMFILE, "too many open files")
            return super().open(path)

    member = Member(FewDescriptors())
    member.append(1)
    for index in range(2, 8):
        member.writer.write(index, None, [entry(index)])
    assert len({job.fd for job in member.disk.waiting}) == len(member.disk.waiting) == descriptors


def test_torn_block_right_after_the_mark_is_not_corruption() -> None:
    member = with_blocks_in_flight()
    member.files.sync(member.recovered.hard_state_file.fd)
    second = member.disk.in_flight[1]
    assert (member.disk.write(second) or member.disk.sync(second)) is None
    check_recovery(crash(member.files), DURABLE)
