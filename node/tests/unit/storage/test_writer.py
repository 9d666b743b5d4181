"""What the writer promises, and when."""

import errno
import os
import random
from collections.abc import Callable
from concurrent.futures import Executor
from pathlib import Path

import pytest
from tests.unit.storage.log_fixture import end_of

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
from raftkeeper.storage.storage_options import BLOCK_BYTES_MAX

SMALL = StorageOptions(segment_bytes=8192, record_bytes_max=1500)


class Bench:
    """A writer over a disk that works job by job."""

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


def test_nothing_is_durable_before_its_last_job_is_done() -> None:
    """Both slots of the hard state, then the block; nobody waits for the mark behind it."""
    bench = Bench()
    bench.writer.write(1, (2, 1), [(1, 1, 2, b"x")])
    assert len(bench.disk.waiting) == 4
    for _ in range(2):
        bench.disk.run(1)
        assert bench.writer.poll() is None
    bench.disk.run(1)
    assert bench.writer.poll() == 1
    assert bench.writer.idle


def test_what_comes_meanwhile_leaves_under_one_fsync() -> None:
    """One block in flight; three Readys in the next."""
    bench = Bench()
    bench.writer.write(1, None, [(1, 1, 2, b"a")])
    for number in (2, 3, 4):
        bench.writer.write(number, None, [(number, 1, 2, b"b")])
    assert [job[2][:4] for job in bench.disk.waiting] == [b"RKB1", b"RKLM"]
    assert not bench.writer.idle
    bench.disk.run()
    assert bench.writer.poll() == 1
    assert len(bench.disk.waiting) == 1
    bench.disk.run()
    assert bench.writer.poll() == 4
    assert [record[0] for record in bench.writer.read(1, 4)] == [1, 2, 3, 4]


def test_records_that_replace_others_get_a_block_of_their_own() -> None:
    """A block holds indexes without a step back."""
    bench = Bench()
    bench.writer.write(1, None, [(1, 1, 2, b"a")])
    bench.writer.write(2, None, [(2, 1, 2, b"b")])
    bench.writer.write(3, None, [(2, 2, 2, b"B")])
    bench.disk.run()
    assert bench.writer.poll() == 1
    assert len(bench.disk.waiting) == 2
    bench.disk.run(1)
    assert bench.writer.poll() is None
    bench.disk.run()
    assert bench.writer.poll() == 3
    assert list(bench.writer.read(1, 2)) == [(1, 1, 2, b"a"), (2, 2, 2, b"B")]


@pytest.mark.slow
def test_a_long_row_of_records_is_cut_into_blocks() -> None:
    """And its number is durable with the last of them."""
    bench = Bench(StorageOptions())
    payload = bytes(BLOCK_BYTES_MAX // 3)
    bench.writer.write(5, (2, 1), [(index, 1, 2, payload) for index in range(1, 8)])
    assert len(bench.disk.waiting) == 2 + 4 + 1
    bench.disk.run(6)
    assert bench.writer.poll() is None
    bench.disk.run()
    assert bench.writer.poll() == 5


def test_a_record_that_fits_no_segment_is_refused_at_once() -> None:
    """Instead of waiting for ever."""
    bench = Bench()
    with pytest.raises(ValueError, match="entry 1 fits no segment"):
        bench.writer.write(1, None, [(1, 1, 2, bytes(8000))])


def test_longer_records_get_longer_segments_after_a_start() -> None:
    """The spare segment that an earlier start has made is too short for them, so another one takes its place."""
    bench = Bench(manual=False)
    bench.writer.write(1, (1, 1), [(1, 1, 2, b"x")])
    bench.writer.poll()
    bench.writer.close()
    bench.data.close()
    longer = StorageOptions(segment_bytes=65536, record_bytes_max=16000)
    data = DataDirectory.open(
        Path("/data"), longer, files=bench.files, random_bytes=lambda count: b"s" * count
    )
    data.recover()
    writer = data.start_writer(
        wakeup=CountingWakeup(), disk=FaultyDisk(bench.files), executor=InlineExecutor()
    )
    writer.poll()
    assert writer.available_bytes >= 16000
    writer.write(1, None, [(2, 1, 2, bytes(16000))])
    assert writer.poll() == 1
    writer.close()
    assert data.recover().last_index == 2


def test_blocks_are_never_longer_than_a_segment() -> None:
    """However many records one Ready brings."""
    bench = Bench(manual=False)
    bench.writer.write(1, (1, 1), [(index, 1, 2, bytes(1400)) for index in range(1, 40)])
    durable = None
    while not bench.writer.idle:
        assert durable != 1
        durable = bench.writer.poll()
    assert durable == 1
    assert len(list(bench.writer.read(1, 39))) == 39


def test_a_hard_state_alone_is_persisted() -> None:
    """A vote for another has no entry."""
    bench = Bench()
    bench.writer.write(1, (7, 3), [])
    bench.disk.run()
    assert bench.writer.poll() == 1
    bench.writer.close()
    bench.data.close()
    recovered = bench.data.recover()
    assert (recovered.term, recovered.vote) == (7, 3)


def test_what_has_no_job_of_its_own_is_durable_with_what_came_before() -> None:
    """A restart of the log with nothing behind it: nobody wakes the driver a second time."""
    bench = Bench()
    bench.writer.write(0, None, [], restart=(7, 2))
    bench.writer.write(1, None, [])
    assert bench.writer.poll() is None
    bench.disk.run()
    assert bench.writer.poll() == 1
    assert bench.writer.idle


def test_hard_state_is_durable_before_the_log_restarts_in_its_term() -> None:
    """A crash between the two must not leave a log that is ahead of its hard state."""
    bench = Bench()
    bench.writer.write(1, (4, 0), [(51, 4, 2, b"x")], restart=(50, 4))
    kinds = [job[2][:4] for job in bench.disk.waiting]
    assert kinds == [b"RKHS", b"RKHS", b"RKB1", b"RKLM"]
    while not bench.writer.idle:
        bench.disk.run(1)
        durable = bench.writer.poll()
        assert durable != 1 or bench.writer.idle
    assert durable == 1
    assert bench.writer.metrics()["log_first_index"] == 51


def mark_on_disk(bench: Bench) -> LogMark:
    """What a start after a power cut finds."""
    files = bench.files.after_crash(Survival.LOST, random.Random(0))
    return HardStateFile.open(files, Path("/data/hard_state")).mark


def test_mark_follows_each_block_without_an_fsync_of_its_own() -> None:
    """A killed process leaves it; a power cut may take it back to the last one that was synced."""
    bench = Bench(manual=False)
    for index in (1, 2, 3):
        bench.writer.write(index, None, [(index, 2, 2, b"x")])
        bench.writer.poll()
    assert mark_on_disk(bench).last == (2, 1)  # of the segment's first block
    before = bench.files.steps
    bench.writer.write(4, None, [(4, 2, 2, b"x")])
    assert bench.files.steps == before + 3  # the block, its fsync, the mark
    files = bench.files.after_crash(Survival.KILLED, random.Random(0))
    mark = HardStateFile.open(files, Path("/data/hard_state")).mark
    assert mark == (end_of(bench.writer._wal), (2, 4), EMPTY_LOG, False)


def test_mark_never_says_more_than_is_durable() -> None:
    """A block that is still under way is not in it."""
    bench = Bench()
    bench.writer.write(1, None, [(1, 1, 2, b"x")])
    for _ in range(SMALL.mark_ticks):
        bench.writer.tick()
    assert mark_on_disk(bench) == LogMark()
    bench.disk.run()
    assert mark_on_disk(bench).last == (1, 1)


def test_mark_is_synced_now_and_then_where_it_has_moved() -> None:
    """However busy the log is; and a quiet one costs nothing."""
    bench = Bench(manual=False)
    for index in (1, 2):
        bench.writer.write(index, None, [(index, 1, 2, b"x")])
        bench.writer.poll()
    for _ in range(SMALL.mark_ticks):
        assert mark_on_disk(bench).last == (1, 1)
        bench.writer.tick()
    assert mark_on_disk(bench).last == (1, 2)
    before = bench.files.steps
    for _ in range(3 * SMALL.mark_ticks):
        bench.writer.tick()
    assert bench.files.steps == before


def test_each_segment_begins_with_a_mark_that_is_synced() -> None:
    """So none can be missing without a word."""
    bench = Bench(manual=False)
    for index in range(1, 12):
        bench.writer.write(index, None, [(index, 1, 2, bytes(1500))])
        bench.writer.poll()
    assert mark_on_disk(bench).end.segment == end_of(bench.writer._wal).segment > 2


def test_writer_that_is_closed_leaves_its_last_block_known() -> None:
    """Also to a power cut right after it."""
    bench = Bench(manual=False)
    for index in (1, 2):
        bench.writer.write(index, None, [(index, 1, 2, b"x")])
        bench.writer.poll()
    end = end_of(bench.writer._wal)
    bench.writer.close()
    assert mark_on_disk(bench) == (end, (1, 2), EMPTY_LOG, True)


def test_a_record_waits_for_a_segment_that_is_still_being_made() -> None:
    """A slow files thread is no full disk, and loses nothing."""
    executor = InlineExecutor(manual=True)
    bench = Bench(manual=False, executor=executor)
    for index in range(1, 10):
        bench.writer.write(index, None, [(index, 1, 2, bytes(1500))])
        bench.writer.poll()
    assert not bench.writer.idle
    assert bench.writer.available_bytes == 0
    assert bench.writer.full == ""
    executor.run()
    assert bench.wakeup.count
    durable = None
    while not bench.writer.idle:
        executor.run()
        durable = bench.writer.poll() or durable
    assert durable == 9
    assert len(list(bench.writer.read(1, 9))) == 9


def test_closing_finishes_what_was_handed_over() -> None:
    """Whatever waits goes to disk before the threads end."""
    bench = Bench()
    for index in range(1, 4):
        bench.writer.write(index, (1, 1), [(index, 1, 2, b"x")])
    bench.writer.close()
    assert bench.data.recover().last_index == 3


def test_without_descriptors_the_log_is_full_until_there_are_some() -> None:
    """Neither a segment that cannot be made nor one that cannot be removed ends the node."""
    bench = Bench(manual=False)
    written = 0

    def write_until(done: Callable[[], bool]) -> None:
        nonlocal written
        for _ in range(50):
            if done():
                return
            written += 1
            bench.writer.write(written, None, [(written, 1, 2, bytes(1500))])
            bench.writer.poll()
        raise AssertionError("it did not come about")

    write_until(lambda: written == 20)
    bench.files.on_step = lack_descriptors
    write_until(lambda: bool(bench.writer.full))
    assert "file descriptor" in bench.writer.full
    log = Path("/data/log")
    oldest = bench.files.names(log)[0]
    assert bench.writer.purge(12) > 1
    bench.writer.tick()
    bench.files.on_step = lambda _: None
    for _ in range(3):
        bench.writer.tick()
        bench.writer.poll()
    assert bench.writer.full == ""
    assert oldest not in bench.files.names(log)
    write_until(lambda: written == 40)
    assert bench.writer.idle
    assert len(list(bench.writer.read(13, 40))) == 28


def lack_descriptors(step: str) -> None:
    """Of a disk in memory: the steps for which a real one opens a file."""
    if step.startswith(("create", "sync directory")):
        raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))


def test_a_long_log_holds_few_descriptors() -> None:
    """Of its hundreds of segments only those that will be written, also after a start."""
    bench = Bench(manual=False)
    before = bench.files.open_count
    for index in range(1, 200):
        bench.writer.write(index, (1, 1), [(index, 1, 2, bytes(1500))])
        bench.writer.poll()
    assert bench.files.open_count <= before + 1
    assert [record[0] for record in bench.writer.read(1, 199)] == [*range(1, 200)]
    bench.writer.close()
    assert bench.data.recover().last_index == 199
    assert bench.files.open_count <= before + 1


@pytest.mark.parametrize("step", [1, 2])
def test_a_failure_while_making_a_segment_stops_the_node(step: int) -> None:
    """An fsync that fails is final, also for zeros."""
    bench = Bench(manual=False)
    bench.files.fail_at = dict.fromkeys(
        range(bench.files.steps + 2, bench.files.steps + 60, step), errno.EIO
    )

    def work() -> None:
        for index in range(1, 20):
            bench.writer.write(index, None, [(index, 1, 2, bytes(1500))])
            bench.writer.poll()

    with pytest.raises(StorageFailed, match="Check the disk"):
        work()


def test_statistics_say_what_was_written() -> None:
    """Blocks, bytes, and where the log begins and ends."""
    bench = Bench(manual=False)
    bench.writer.write(1, None, [(1, 1, 2, b"x")])
    metrics = bench.writer.metrics()
    assert metrics["log_blocks"] == 1
    assert metrics["log_bytes"] == 512
    assert metrics["log_disk_bytes"] == 2 * 8192
    assert (metrics["log_first_index"], metrics["log_last_index"]) == (1, 1)
    assert bench.writer.fsync_us() == []


@pytest.mark.parametrize(
    ("tail_entries", "tail_bytes", "kept_behind"),
    [(3, 1 << 20, 7), (100, 8000, 5), (100, 1 << 20, 0), (0, 1 << 20, 10)],
    ids=["entries", "bytes", "neither", "none"],
)
def test_the_tail_for_followers_is_bounded_in_entries_and_in_bytes(
    tail_entries: int, tail_bytes: int, kept_behind: int
) -> None:
    """Whichever is hit first."""
    bench = Bench(
        StorageOptions(
            segment_bytes=8192,
            record_bytes_max=1500,
            tail_entries=tail_entries,
            tail_bytes=tail_bytes,
        ),
        manual=False,
    )
    for number in range(1, 11):
        bench.writer.write(number, None, [(number, 1, 2, b"x" * 1000)])
        bench.writer.poll()
    assert bench.writer.before_tail(10) == kept_behind


def test_snapshots_cut_the_log_down_to_the_tail_in_bytes() -> None:
    """Though it holds far fewer entries than may be kept: a follower behind gets a snapshot."""
    options = StorageOptions(
        segment_bytes=8192, record_bytes_max=1500, snapshots_kept=2, tail_bytes=8000
    )
    bench = Bench(options, manual=False)
    snapshots = bench.data.snapshots
    for number in range(1, 11):
        bench.writer.write(number, None, [(number, 1, 2, b"x" * 1000)])
        bench.writer.poll()
        if number >= 9:
            snapshots.begin(SnapshotMeta(number, 1, number, b"m", b"c" * 16)).finish()
    assert bench.writer.purge(snapshots.purge_index(bench.writer.before_tail)) == 6
    with pytest.raises(KeyError, match="entry 5"):
        next(bench.writer.read(5, 6))
