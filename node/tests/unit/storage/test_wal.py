"""Tests of block placement, reading and purging in the write-ahead log."""

import random

import pytest
from tests.unit.storage.log_fixture import LOG, LogFixture

from harness.faulty_files import Crashed, Survival
from raftkeeper.storage.segments import remove_segments
from raftkeeper.storage.storage_errors import StorageError

BIG = b"x" * 1200


def test_block_that_fits_exactly_stays_in_segment(log: LogFixture) -> None:
    for payload, sequence in ((4096 - 1024 - 56, 1), (4096 - 1024 - 55, 2)):
        log = LogFixture()
        log.append((1, 1, 2, b""))
        assert log.append((2, 1, 2, bytes(payload)))[0] == sequence


def test_purge_detaches_only_full_segments_below_index(log: LogFixture) -> None:
    for index in range(1, 8):
        log.append((index, 1, 2, BIG))
    assert [s.last_index for s in log.wal._segments] == [2, 4, 6, 7]
    assert log.wal.detach_purgeable(1) == []
    assert [s.sequence for s in log.wal.detach_purgeable(5)] == [1, 2]
    assert log.wal.first_index == 5
    assert [s.sequence for s in log.wal.detach_purgeable(99)] == [3]
    assert (log.wal.first_index, log.wal.last_index) == (7, 7)


@pytest.mark.parametrize("step", range(1, 7))
def test_crash_during_purge_leaves_no_sequence_gap(step: int) -> None:
    for seed in range(20):
        log = LogFixture()
        for index in range(1, 8):
            log.append((index, 1, 2, BIG))
        segments = log.wal.detach_purgeable(6)
        log.files.crash_at = log.files.steps + step
        with pytest.raises(Crashed):
            remove_segments(log.files, LOG, segments)
        log.files = log.files.after_crash(Survival.TORN, random.Random(seed))
        assert log.open().last_index == 7


def test_reading_purged_entries_raises_key_error(log: LogFixture) -> None:
    for index in range(1, 8):
        log.append((index, 1, 2, BIG))
    reader = log.wal.read(1, 7)
    assert next(reader)[0] == 1
    log.wal.detach_purgeable(4)
    assert next(reader)[0] == 2
    with pytest.raises(KeyError, match="entry 3"):
        next(reader)
    with pytest.raises(KeyError, match="entry 8"):
        list(log.wal.read(7, 8))


def test_log_retention_is_limited_by_bytes(log: LogFixture) -> None:
    assert log.wal.before_tail(7, 0) == 0
    for index in range(1, 8):
        log.append((index, 1, 2, BIG))
    extent_bytes = 2 * 1536
    assert log.wal.before_tail(7, 0) == 7
    assert log.wal.before_tail(6, extent_bytes) == 4
    assert log.wal.before_tail(5, 2 * extent_bytes) == 2
    assert log.wal.before_tail(7, 100 * extent_bytes) == 0
    log.wal.detach_purgeable(4)
    assert log.wal.before_tail(7, 100 * extent_bytes) == 4


def test_read_reports_offset_of_corrupt_block(log: LogFixture) -> None:
    log.append((1, 1, 2, b"a"))
    sequence, offset = log.append((2, 1, 2, b"b"))
    log.content(sequence)[offset + 60] ^= 1
    with pytest.raises(StorageError, match=f"at byte {offset}"):
        list(log.wal.read(1, 2))


def test_durable_entries_are_readable_during_a_write(
    log: LogFixture,
) -> None:
    log.append((1, 1, 2, b"a"))
    log.disk.manual = True
    log.append((2, 1, 2, b"b"))
    assert [record[0] for record in log.wal.read(1, 1)] == [1]


def test_new_segment_is_durable_before_it_is_used(log: LogFixture) -> None:
    log.allocator.make(2)
    assert log.files.unsynced_paths() == []
