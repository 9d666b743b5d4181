"""Tests of the log writer's durability and ordering guarantees."""

import errno
import os
import random
from collections.abc import Callable
from concurrent.futures import Executor
from pathlib import Path

import pytest
from tests.unit.storage.log_fixture import end_of
from tests.unit.storage.restartable_directory import settle

from harness.faulty_files import (
    CountingWakeup,
    FaultyDisk,
    FaultyFiles,
    InlineExecutor,
    Survival,
)
from raftkeeper.storage import (
    DataDirectory,
    Identity,
    SnapshotMeta,
    StorageFailed,
    StorageOptions,
    Writer,
)
from raftkeeper.storage.hard_state import EMPTY_LOG, HardStateFile, LogMark
from raftkeeper.storage.layout import segment_name
from raftkeeper.storage.storage_options import BLOCK_BYTES_MAX

SMALL = StorageOptions(segment_bytes=8192, record_bytes_max=1500)


class WriterFixture:
    """A writer on a fake disk whose jobs the test runs one at a time."""

    def __init__(
        self,
        options: StorageOptions = SMALL,
        *,
        manual: bool = True,
        executor: Executor | None = None,
    ) -> None:
        self.files = FaultyFiles()
        self.data = DataDirectory.open(
            Path("/data"), options, files=self.files, random_bytes=lambda count: b"s" * count
        )
        self.data.create(Identity(b"c" * 16, 1, b"i" * 16))
        self.data.recover()
        self.disk = FaultyDisk(self.files, manual=manual)
        self.wakeup = CountingWakeup()
        self.executor = executor or InlineExecutor()
        self.writer: Writer = self.data.start_writer(
            wakeup=self.wakeup, disk=self.disk, executor=self.executor
        )
        self.writer.poll()


def test_write_is_durable_once_hard_state_and_log_block_are_on_disk() -> None:
    """Only the first three disk jobs are needed: both copies of the hard state, and the log block.

    The fourth job updates the end-of-log marker (`LogMark`). The write does not wait for it.
    """
    fixture = WriterFixture()
    fixture.writer.write(1, (2, 1), [(1, 1, 2, b"x")])
    assert len(fixture.disk.waiting) == 4
    for _ in range(2):
        fixture.disk.run(1)
        assert fixture.writer.poll() is None
    fixture.disk.run(1)
    assert fixture.writer.poll() == 1
    assert fixture.writer.idle


def test_writes_queued_during_fsync_share_one_block() -> None:
    fixture = WriterFixture()
    fixture.writer.write(1, None, [(1, 1, 2, b"a")])
    for number in (2, 3, 4):
        fixture.writer.write(number, None, [(number, 1, 2, b"b")])
    assert [job[2][:4] for job in fixture.disk.waiting] == [b"RKB1", b"RKLM"]
    assert not fixture.writer.idle
    fixture.disk.run()
    assert fixture.writer.poll() == 1
    assert len(fixture.disk.waiting) == 1
    fixture.disk.run()
    assert fixture.writer.poll() == 4
    assert [record[0] for record in fixture.writer.read(1, 4)] == [1, 2, 3, 4]


def test_overwriting_entries_starts_a_new_block() -> None:
    fixture = WriterFixture()
    fixture.writer.write(1, None, [(1, 1, 2, b"a")])
    fixture.writer.write(2, None, [(2, 1, 2, b"b")])
    fixture.writer.write(3, None, [(2, 2, 2, b"B")])
    fixture.disk.run()
    assert fixture.writer.poll() == 1
    assert len(fixture.disk.waiting) == 2
    fixture.disk.run(1)
    assert fixture.writer.poll() is None
    fixture.disk.run()
    assert fixture.writer.poll() == 3
    assert list(fixture.writer.read(1, 2)) == [(1, 1, 2, b"a"), (2, 2, 2, b"B")]


@pytest.mark.slow
def test_large_write_is_split_into_blocks() -> None:
    fixture = WriterFixture(StorageOptions())
    payload = bytes(BLOCK_BYTES_MAX // 3)
    fixture.writer.write(5, (2, 1), [(index, 1, 2, payload) for index in range(1, 8)])
    assert len(fixture.disk.waiting) == 2 + 4 + 1
    fixture.disk.run(6)
    assert fixture.writer.poll() is None
    fixture.disk.run()
    assert fixture.writer.poll() == 5


@pytest.mark.parametrize("length", [7624, 7625, 8192, 50_000])
@pytest.mark.parametrize("before", [0, 1])
def test_record_of_any_length_is_written_and_recovered(length: int, before: int) -> None:
    """7,624 bytes fill a segment exactly. A longer record skips the spare, and the active segment even if empty."""
    fixture = WriterFixture(manual=False)
    lengths = [10] * before + [length, length, 10, length, 10]
    records = [(index, 1, 2, b"x" * size) for index, size in enumerate(lengths, 1)]
    for number, record in enumerate(records, 1):
        fixture.writer.write(number, (1, 1), [record])
        assert number in [fixture.writer.poll() for _ in range(4)]
    assert list(fixture.writer.read(1, len(records))) == records
    first_index = fixture.writer.purge(0)
    fixture.writer.close()
    recovered = fixture.data.recover()
    assert (first_index, recovered.first_index, recovered.last_index) == (1, 1, len(records))


def test_record_larger_than_a_segment_waits_for_disk_space() -> None:
    fixture = WriterFixture(manual=False)
    fixture.files.capacity_bytes = 40_000
    fixture.writer.write(1, (1, 1), [(1, 1, 2, bytes(50_000))])
    assert 1 not in [fixture.writer.poll() for _ in range(4)]
    assert fixture.writer.full
    fixture.files.capacity_bytes = 200_000
    fixture.writer.tick()
    assert 1 in [fixture.writer.poll() for _ in range(4)]
    assert not fixture.writer.full


def test_spare_segment_is_replaced_when_segment_size_grows() -> None:
    fixture = WriterFixture(manual=False)
    fixture.writer.write(1, (1, 1), [(1, 1, 2, b"x")])
    fixture.writer.poll()
    fixture.writer.close()
    fixture.data.close()
    longer = StorageOptions(segment_bytes=65536, record_bytes_max=16000)
    data = DataDirectory.open(
        Path("/data"), longer, files=fixture.files, random_bytes=lambda count: b"s" * count
    )
    data.recover()
    writer = data.start_writer(
        wakeup=CountingWakeup(), disk=FaultyDisk(fixture.files), executor=InlineExecutor()
    )
    writer.poll()
    assert writer.available_bytes >= 16000
    writer.write(1, None, [(2, 1, 2, bytes(16000))])
    assert writer.poll() == 1
    writer.close()
    assert data.recover().last_index == 2


def test_blocks_never_exceed_segment_size() -> None:
    fixture = WriterFixture(manual=False)
    fixture.writer.write(1, (1, 1), [(index, 1, 2, bytes(1400)) for index in range(1, 40)])
    durable = None
    while not fixture.writer.idle:
        assert durable != 1
        durable = fixture.writer.poll()
    assert durable == 1
    assert len(list(fixture.writer.read(1, 39))) == 39


def test_hard_state_without_entries_is_persisted() -> None:
    fixture = WriterFixture()
    fixture.writer.write(1, (7, 3), [])
    fixture.disk.run()
    assert fixture.writer.poll() == 1
    fixture.writer.close()
    fixture.data.close()
    recovered = fixture.data.recover()
    assert (recovered.term, recovered.vote) == (7, 3)


def test_empty_write_completes_with_the_previous_write() -> None:
    """An empty write has no disk job of its own, so nothing else would report its completion."""
    fixture = WriterFixture()
    fixture.writer.write(0, None, [], restart=(7, 2))
    fixture.writer.write(1, None, [])
    assert fixture.writer.poll() is None
    fixture.disk.run()
    assert fixture.writer.poll() == 1
    assert fixture.writer.idle


def test_hard_state_is_durable_before_the_log_is_reset() -> None:
    """If the log were reset first, a crash could leave the log with a higher term than the hard state."""
    fixture = WriterFixture()
    fixture.writer.write(1, (4, 0), [(51, 4, 2, b"x")], restart=(50, 4))
    kinds = [job[2][:4] for job in fixture.disk.waiting]
    assert kinds == [b"RKHS", b"RKHS", b"RKB1", b"RKLM"]
    while not fixture.writer.idle:
        fixture.disk.run(1)
        durable = fixture.writer.poll()
        assert durable != 1 or fixture.writer.idle
    assert durable == 1
    assert fixture.writer.first_index == 51


def mark_on_disk(fixture: WriterFixture) -> LogMark:
    """Return the `LogMark` (the recorded end of the durable log) that would survive a power failure."""
    files = fixture.files.after_crash(Survival.LOST, random.Random(0))
    return HardStateFile.open(files, Path("/data/hard_state")).mark


def test_end_of_log_marker_is_updated_after_each_block() -> None:
    fixture = WriterFixture(manual=False)
    for index in (1, 2, 3):
        fixture.writer.write(index, None, [(index, 2, 2, b"x")])
        fixture.writer.poll()
    # The end-of-log marker is written after every block, but is fsynced only after the first block of a segment.
    # After a power failure, the marker would therefore still point to entry 1.
    assert mark_on_disk(fixture).last == (2, 1)
    before = fixture.files.steps
    fixture.writer.write(4, None, [(4, 2, 2, b"x")])
    # Expect three disk operations: writing the block, syncing it, and recording the end of the log.
    assert fixture.files.steps == before + 3
    files = fixture.files.after_crash(Survival.KILLED, random.Random(0))
    mark = HardStateFile.open(files, Path("/data/hard_state")).mark
    assert mark == (end_of(fixture.writer.wal), (2, 4), EMPTY_LOG, False)


def test_end_of_log_marker_excludes_blocks_in_flight() -> None:
    fixture = WriterFixture()
    fixture.writer.write(1, None, [(1, 1, 2, b"x")])
    for _ in range(SMALL.mark_ticks):
        fixture.writer.tick()
    assert mark_on_disk(fixture) == LogMark()
    fixture.disk.run()
    assert mark_on_disk(fixture).last == (1, 1)


def test_end_of_log_marker_is_fsynced_only_if_changed() -> None:
    fixture = WriterFixture(manual=False)
    for index in (1, 2):
        fixture.writer.write(index, None, [(index, 1, 2, b"x")])
        fixture.writer.poll()
    for _ in range(SMALL.mark_ticks):
        assert mark_on_disk(fixture).last == (1, 1)
        fixture.writer.tick()
    assert mark_on_disk(fixture).last == (1, 2)
    before = fixture.files.steps
    for _ in range(3 * SMALL.mark_ticks):
        fixture.writer.tick()
    assert fixture.files.steps == before


def test_end_of_log_marker_is_fsynced_on_segment_rollover() -> None:
    """The end-of-log marker is fsynced for each new segment, so that recovery can detect a lost segment."""
    fixture = WriterFixture(manual=False)
    for index in range(1, 12):
        fixture.writer.write(index, None, [(index, 1, 2, bytes(1500))])
        fixture.writer.poll()
    assert mark_on_disk(fixture).end.segment == end_of(fixture.writer.wal).segment > 2


def test_close_fsyncs_the_end_of_log_marker() -> None:
    fixture = WriterFixture(manual=False)
    for index in (1, 2):
        fixture.writer.write(index, None, [(index, 1, 2, b"x")])
        fixture.writer.poll()
    end = end_of(fixture.writer.wal)
    fixture.writer.close()
    assert mark_on_disk(fixture) == (end, (1, 2), EMPTY_LOG, True)


def test_writes_wait_until_a_slow_segment_allocation_completes() -> None:
    executor = InlineExecutor(manual=True)
    fixture = WriterFixture(manual=False, executor=executor)
    for index in range(1, 10):
        fixture.writer.write(index, None, [(index, 1, 2, bytes(1500))])
        fixture.writer.poll()
    assert not fixture.writer.idle
    assert fixture.writer.available_bytes == 0
    assert fixture.writer.full == ""
    executor.run()
    assert fixture.wakeup.count
    durable = None
    while not fixture.writer.idle:
        executor.run()
        durable = fixture.writer.poll() or durable
    assert durable == 9
    assert len(list(fixture.writer.read(1, 9))) == 9


def test_close_flushes_pending_writes() -> None:
    fixture = WriterFixture()
    for index in range(1, 4):
        fixture.writer.write(index, (1, 1), [(index, 1, 2, b"x")])
    fixture.writer.close()
    assert fixture.data.recover().last_index == 3


def test_writes_are_blocked_while_file_descriptors_are_exhausted() -> None:
    fixture = WriterFixture(manual=False)
    written = 0

    def write_until(done: Callable[[], bool]) -> None:
        nonlocal written
        for _ in range(50):
            if done():
                return
            written += 1
            fixture.writer.write(written, None, [(written, 1, 2, bytes(1500))])
            fixture.writer.poll()
        raise AssertionError("the condition was not reached after 50 writes")

    write_until(lambda: written == 20)
    fixture.files.on_step = fail_with_emfile
    write_until(lambda: bool(fixture.writer.full))
    assert "file descriptor" in fixture.writer.full
    log = Path("/data/log")
    oldest = fixture.files.names(log)[0]
    assert fixture.writer.purge(12) > 1
    fixture.writer.tick()
    fixture.files.on_step = lambda _: None
    for _ in range(3):
        fixture.writer.tick()
        fixture.writer.poll()
    assert fixture.writer.full == ""
    assert oldest not in fixture.files.names(log)
    write_until(lambda: written == 40)
    assert fixture.writer.idle
    assert len(list(fixture.writer.read(13, 40))) == 28


def fail_with_emfile(step: str) -> None:
    """Raise EMFILE if `step` is an operation that would need a new file descriptor on a real disk."""
    if step.startswith(("create", "sync directory")):
        raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))


def test_full_segments_do_not_hold_descriptors() -> None:
    fixture = WriterFixture(manual=False)
    before = fixture.files.open_count
    for index in range(1, 200):
        fixture.writer.write(index, (1, 1), [(index, 1, 2, bytes(1500))])
        fixture.writer.poll()
    assert fixture.files.open_count <= before + 1
    assert [record[0] for record in fixture.writer.read(1, 199)] == [*range(1, 200)]
    fixture.writer.close()
    assert fixture.data.recover().last_index == 199
    assert fixture.files.open_count <= before + 1


@pytest.mark.parametrize("step", [1, 2])
def test_io_error_during_segment_allocation_is_fatal(step: int) -> None:
    fixture = WriterFixture(manual=False)
    fixture.files.fail_at = dict.fromkeys(
        range(fixture.files.steps + 2, fixture.files.steps + 60, step), errno.EIO
    )

    def work() -> None:
        for index in range(1, 20):
            fixture.writer.write(index, None, [(index, 1, 2, bytes(1500))])
            fixture.writer.poll()

    with pytest.raises(StorageFailed, match="Check the disk"):
        work()


def test_written_bytes_are_counted() -> None:
    fixture = WriterFixture(manual=False)
    fixture.writer.write(1, None, [(1, 1, 2, b"x")])
    assert (fixture.writer.bytes_written, fixture.writer.first_index) == (512, 1)
    assert fixture.writer.collect_fsyncs() == []


@pytest.mark.parametrize(
    ("tail_entries", "tail_bytes", "kept_behind"),
    [(3, 1 << 20, 7), (100, 8000, 5), (100, 1 << 20, 0), (0, 1 << 20, 10)],
    ids=["entries", "bytes", "neither", "none"],
)
def test_log_retention_is_limited_by_entries_and_bytes(
    tail_entries: int, tail_bytes: int, kept_behind: int
) -> None:
    fixture = WriterFixture(
        StorageOptions(
            segment_bytes=8192,
            record_bytes_max=1500,
            tail_entries=tail_entries,
            tail_bytes=tail_bytes,
        ),
        manual=False,
    )
    for number in range(1, 11):
        fixture.writer.write(number, None, [(number, 1, 2, b"x" * 1000)])
        fixture.writer.poll()
    assert fixture.writer.before_tail(10) == kept_behind


def test_purge_after_snapshots_honors_the_retained_bytes_limit() -> None:
    options = StorageOptions(segment_bytes=8192, record_bytes_max=1500, tail_bytes=8000)
    fixture = WriterFixture(options, manual=False)
    snapshots = fixture.data.snapshots
    for number in range(1, 11):
        fixture.writer.write(number, None, [(number, 1, 2, b"x" * 1000)])
        fixture.writer.poll()
        if number >= 9:
            snapshots.begin(SnapshotMeta(number, 1, number, b"m", b"c" * 16)).finish()
    assert fixture.writer.purge(fixture.writer.before_tail(snapshots.newest_index())) == 6
    with pytest.raises(KeyError, match="entry 5"):
        next(fixture.writer.read(5, 6))


def fill_first_segment(fixture: WriterFixture) -> None:
    """Submit one write that continues in the second segment."""
    fixture.writer.tick()
    fixture.writer.write(1, None, [(index, 1, 2, bytes(1400)) for index in range(1, 7)])


def test_segment_with_a_write_in_flight_is_neither_closed_nor_purged() -> None:
    fixture = WriterFixture()
    fill_first_segment(fixture)
    assert fixture.writer.purge(6) == 1
    fixture.disk.run()
    assert fixture.writer.poll() == 1
    assert fixture.writer.purge(6) == 6


def test_segments_are_purged_in_order_after_a_failed_removal() -> None:
    """Removing a later segment first would leave a gap in the log."""
    fixture = WriterFixture(manual=False)
    for index in range(1, 13):
        fixture.writer.write(index, None, [(index, 1, 2, bytes(1400))])
        settle(fixture.writer)
    fixture.files.fail_at[fixture.files.steps + 1] = errno.ENOSPC
    fixture.writer.purge(5)
    for _ in range(2):
        fixture.writer.purge(10)
        fixture.writer.tick()
    assert fixture.files.names(Path("/data/log"))[0] == segment_name(3)


@pytest.mark.parametrize("action", ["creating the next log segment", "removing old log segments"])
def test_writer_stays_failed_after_an_io_error_in_the_background(action: str) -> None:
    executor = InlineExecutor()
    fixture = WriterFixture(manual=False, executor=executor)
    executor.manual = action.startswith("creating")
    fill_first_segment(fixture)
    settle(fixture.writer)
    fixture.files.fail_at[fixture.files.steps + 1] = errno.EIO
    fixture.writer.purge(5)
    executor.run()
    for _ in range(2):
        with pytest.raises(StorageFailed, match=f"{action} failed.*Input/output error"):
            fixture.writer.tick()
    fixture.writer.close()
    assert not HardStateFile.open(fixture.files, Path("/data/hard_state")).mark.closed


def test_slow_allocation_creates_each_segment_once() -> None:
    """A second allocation would replace the file after entries were written to it."""
    executor = InlineExecutor(manual=True)
    fixture = WriterFixture(executor=executor)
    steps: list[str] = []
    fixture.files.on_step = steps.append
    fixture.writer.tick()
    executor.run()
    assert steps.count(f"create {segment_name(2)}.tmp") == 1


@pytest.mark.parametrize("written", range(12))
def test_records_that_had_room_are_written_whatever_is_queued_after_them(written: int) -> None:
    fixture = WriterFixture(manual=False)
    writer = fixture.writer
    writer.tick()
    writer.release_spare()
    fixture.files.capacity_bytes = 0
    for index in range(1, written + 1):
        writer.write(index, None, [(index, 1, 2, b"x")])
        settle(writer)
    promised = 0
    for index in range(written + 1, 100):
        writer.write(index, None, [(index, 1, 2, bytes(100))])
        if writer.has_room_for_queue:
            promised = index
    while writer.poll():
        pass
    assert promised <= writer.wal.last_index < 99
    assert promised or written
