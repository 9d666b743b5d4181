"""Tests that the log scan discards a torn last block and reports any other anomaly as corruption."""

import logging

import pytest
from tests.unit.storage.log_fixture import LOG, LogFixture, end_of

from raftkeeper.storage import log_index, log_scan
from raftkeeper.storage.hard_state import LogEnd
from raftkeeper.storage.layout import RESTART, segment_name
from raftkeeper.storage.storage_errors import StorageError

BIG = b"x" * 1200


def test_scan_recovers_entries_terms_and_memberships(log: LogFixture) -> None:
    for index in range(1, 9):
        log.append((index, 1 + index // 4, 3 if index in {1, 5} else 2, BIG))
    image = log.scan()
    assert (image.index.first_index, image.index.last_index) == (1, 8)
    assert image.index.term_starts == ((1, 1), (4, 2), (8, 3))
    assert [index for index, _ in image.configs] == [1, 5]
    assert len(image.segments) == 4
    assert list(log.open().read(3, 5)) == [(3, 1, 2, BIG), (4, 2, 2, BIG), (5, 2, 3, BIG)]


@pytest.mark.parametrize("read_bytes", [512, 1000, 2048, 1 << 20])
def test_scan_builds_the_same_index_as_the_writer_for_any_read_size(
    log: LogFixture, monkeypatch: pytest.MonkeyPatch, read_bytes: int
) -> None:
    monkeypatch.setattr(log_scan, "SCAN_READ_BYTES", read_bytes)
    for module in (log_scan, log_index):
        monkeypatch.setattr(module, "EXTENT_BYTES", 2048)
    for index in range(1, 30):
        log.append((index, 1, 3 if index == 12 else 2, BIG if index % 7 == 0 else b"small"))
    for index in range(27, 40):
        log.append((index, 2, 2, b"replaces entries of term 1"))

    def describe(extents: list[log_index.Extent]) -> list[tuple[int, ...]]:
        return [(e.first, e.last, e.start, e.end, e.segment.last_index) for e in extents]

    written, image = log.wal.locate(1, 39, 1 << 20), log.scan()
    assert describe(image.index.extents) == describe(written)
    assert image.index.term_starts == ((1, 1), (27, 2))
    assert image.configs == [(12, b"small")]
    assert image.torn is None


def test_torn_last_block_is_zeroed_with_a_warning(
    log: LogFixture, caplog: pytest.LogCaptureFixture
) -> None:
    log.append((1, 1, 2, b"kept"))
    sequence, offset = log.append((2, 1, 2, BIG))
    log.content(sequence)[offset : offset + 512] = bytes(512)
    with caplog.at_level(logging.WARNING):
        log.open()
    assert f"torn block at byte {offset}" in caplog.text
    assert not any(log.content(sequence)[offset:])
    for index in range(2, 8):
        log.append((index, 2, 2, b"new" * 300))
    assert log.scan().index.last_index == 7


@pytest.mark.parametrize("fault", ["one bit", "zeros", "its segment is gone"])
def test_lost_durable_block_is_reported_on_every_scan(log: LogFixture, fault: str) -> None:
    log.append((1, 1, 2, BIG))
    log.append((2, 1, 2, BIG))
    sequence, offset = log.append((3, 1, 2, BIG))
    end = end_of(log.wal)
    assert (sequence, end.segment) == (2, 2)
    content = log.content(sequence)
    if fault == "one bit":
        content[offset + 100] ^= 1
    elif fault == "zeros":
        content[offset : end.offset] = bytes(end.offset - offset)
    else:
        log.files.remove(log.wal._segments[-1].path)
    for _ in range(2):
        image = log.scan(durable_end=end)
        assert image.index.last_index == 2
        assert f"was durable up to byte {end.offset} of segment 2" in str(image.ends_early)
    assert log.scan(durable_end=LogEnd(1, 512 + 1536)).ends_early is None


def test_torn_block_past_the_durable_end_is_discarded(log: LogFixture) -> None:
    log.append((1, 1, 2, b"kept"))
    end = end_of(log.wal)
    sequence, offset = log.append((2, 1, 2, BIG))
    log.content(sequence)[offset + 600] ^= 1
    assert log.scan(durable_end=end).index.last_index == 1
    assert not any(log.content(sequence)[offset:])


def test_recorded_log_end_in_a_purged_segment_is_accepted(log: LogFixture) -> None:
    for index in range(1, 7):
        log.append((index, 1, 2, BIG))
    log.files.remove(log.wal._segments[0].path)
    image = log.scan(durable_end=LogEnd(1, 4096))
    assert (image.index.first_index, image.index.last_index) == (3, 6)


def test_torn_first_block_of_new_segment_is_discarded(log: LogFixture) -> None:
    for index in range(1, 3):
        log.append((index, 1, 2, BIG))
    sequence, offset = log.append((3, 1, 2, BIG))
    assert (sequence, offset) == (2, 512)
    log.content(2)[offset + 40] ^= 1
    log.open()
    assert log.wal.last_index == 2
    log.append((3, 2, 2, b"small"))
    assert list(log.open().read(3, 3)) == [(3, 2, 2, b"small")]


@pytest.mark.parametrize("victim", range(5))
def test_invalid_block_in_mid_log_is_reported_as_corruption(log: LogFixture, victim: int) -> None:
    positions = [log.append((index, 1, 2, BIG)) for index in range(1, 7)]
    sequence, offset = positions[victim]
    content = log.content(sequence)
    saved = bytes(content)
    content[offset + 100] ^= 4
    with pytest.raises(StorageError, match=f"at byte {offset}"):
        log.scan()
    content[:] = saved
    content[offset : offset + 1536] = bytes(1536)
    with pytest.raises(StorageError, match=r"followed by valid blocks|preceding block is missing"):
        log.scan()


def test_checksum_chain_detects_a_missing_block(log: LogFixture) -> None:
    """The missing block's entries were later overwritten, so the log indexes have no gap.

    Only the chain of block checksums reveals the loss.
    """
    log.append((1, 1, 2, BIG))
    log.append((2, 1, 2, BIG))
    sequence, _ = log.append((2, 2, 2, BIG))
    assert sequence == 2
    assert log.scan().index.term_starts == ((1, 1), (2, 2))
    log.content(1)[512 + 1536 :] = bytes(4096 - 512 - 1536)
    with pytest.raises(StorageError, match="the preceding block is missing"):
        log.scan()


def test_missing_first_block_is_reported_as_corruption(log: LogFixture) -> None:
    log.append((1, 1, 2, BIG))
    log.append((1, 2, 2, BIG))
    content = log.content(1)
    content[512:2048] = content[2048:3584]
    content[2048:3584] = bytes(1536)
    with pytest.raises(StorageError, match="first block of the log is missing"):
        log.scan()


def test_missing_middle_segment_is_reported_as_corruption(log: LogFixture) -> None:
    for index in range(1, 9):
        log.append((index, 1, 2, BIG))
    log.files.remove(log.wal._segments[1].path)
    with pytest.raises(StorageError, match="is missing"):
        log.scan()


def test_later_block_replaces_conflicting_entries(log: LogFixture) -> None:
    log.append((1, 1, 2, b"a"), (2, 1, 3, b"b"), (3, 1, 2, b"c"))
    log.append((2, 2, 2, b"B"))
    log.append((3, 2, 2, b"C"), (4, 2, 2, b"D"))
    expected = [(1, 1, 2, b"a"), (2, 2, 2, b"B"), (3, 2, 2, b"C"), (4, 2, 2, b"D")]
    assert list(log.wal.read(1, 4)) == expected
    assert list(log.open().read(1, 4)) == expected
    assert log.scan().configs == []


@pytest.mark.parametrize(
    "records", [[(2, 0, 2, b"")], [(3, 0, 2, b"")], [(3, 2, 2, b""), (4, 1, 2, b"")]]
)
def test_decreasing_term_is_reported_as_corruption(log: LogFixture, records: list) -> None:
    log.append((1, 1, 2, b""), (2, 1, 2, b""))
    log.append(*records)
    with pytest.raises(StorageError, match="the term decreases"):
        log.scan()


def test_entry_can_be_replaced_by_one_with_older_term(log: LogFixture) -> None:
    """Entry 2 has term 3 and was never committed. The leader of term 4 replaces it with a term 2 entry."""
    log.append((1, 1, 2, b""), (2, 3, 2, b"never committed"))
    log.append((2, 2, 2, b""), (3, 4, 1, b""))
    assert log.scan().index.term_starts == ((1, 1), (2, 2), (3, 4))


def test_index_gap_is_reported_as_corruption(log: LogFixture) -> None:
    log.append((1, 1, 2, b""))
    log.append((9, 2, 2, b"x"))
    with pytest.raises(StorageError, match="entries 2 to 8 are missing"):
        log.scan()


def test_index_gap_after_a_log_reset_record_is_reported_as_corruption(log: LogFixture) -> None:
    log.append((1, 1, 2, b""))
    log.append((8, 2, RESTART, b""))
    assert log.scan().restart_index == 8
    log.append((10, 2, 2, b"x"))
    with pytest.raises(StorageError, match="entries 9 to 9 are missing"):
        log.scan()


def test_same_entry_can_be_written_twice(log: LogFixture) -> None:
    """An entry is written twice if one leader truncates it and the next leader sends it again.

    Both must happen within one event loop iteration.
    """
    log.append((1, 1, 2, b""), (2, 2, 2, b"x"))
    log.append((2, 2, 2, b"x"), (3, 4, 2, b"y"))
    image = log.scan()
    assert image.index.term_starts == ((1, 1), (2, 2), (3, 4))
    assert [record[3] for record in log.open().read(2, 3)] == [b"x", b"y"]


def test_missing_first_segment_is_reported_as_corruption(log: LogFixture) -> None:
    """If only the empty preallocated segment remains, the log must not be mistaken for a new one."""
    log.append((1, 1, 2, b"acknowledged"))
    log.wal.add_spare(log.allocator.make(2))
    log.files.remove(log.wal._segments[0].path)
    with pytest.raises(StorageError, match=r"00001.wal: log segment is missing"):
        log.scan()


def test_segment_from_another_cluster_is_rejected(log: LogFixture) -> None:
    with pytest.raises(StorageError, match="another cluster"):
        log.scan(cluster_id=b"16 bytes of else")


@pytest.mark.parametrize("offset", [0, 5, 9, 20, 30, 40, 200, 510])
def test_corrupt_segment_header_is_detected(log: LogFixture, offset: int) -> None:
    log.content(1)[offset] ^= 1
    with pytest.raises(StorageError, match="header is corrupt"):
        log.scan()


def test_truncated_segment_is_reported_as_corruption(log: LogFixture) -> None:
    del log.content(1)[4000:]
    with pytest.raises(StorageError, match="does not match its header"):
        log.scan()


def test_temporary_segments_are_removed(log: LogFixture) -> None:
    path = log.wal._segments[0].path.with_name("00000000000000000002.wal.tmp")
    log.files.create(path)
    log.scan()
    assert path not in log.files.paths()


def test_invalid_blocks_in_two_segments_are_not_a_torn_tail(log: LogFixture) -> None:
    positions = [log.append((index, 1, 2, BIG)) for index in (1, 2, 3)]
    for sequence, offset in positions[1:]:
        log.content(sequence)[offset + 100] ^= 4
    with pytest.raises(StorageError, match="a corrupt block is followed by more data"):
        log.scan()


def test_segment_under_another_name_is_rejected(log: LogFixture) -> None:
    log.files.rename(LOG / segment_name(1), LOG / segment_name(2))
    with pytest.raises(StorageError, match="file name or size does not match its header"):
        log.scan()
