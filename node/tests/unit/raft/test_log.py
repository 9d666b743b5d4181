"""Tests of the core's in-memory log: the terms of its entries and the cached payloads."""

import pytest

from raftkeeper.raft.errors import InvariantViolation
from raftkeeper.raft.log import RaftLog
from raftkeeper.raft.messages import Entry


def log_of(
    *entries: tuple[int, int], snapshot: tuple[int, int] = (0, 0), cache_bytes_max: int = 1000
) -> RaftLog:
    """Return a log with cached entries at these (index, term) positions."""
    log = RaftLog(
        snapshot=snapshot, term_starts=(), last_index=snapshot[0], cache_bytes_max=cache_bytes_max
    )
    for index, term in entries:
        log.append(Entry(index, term, 2, b"x" * 100))
    return log


def test_term_at_covers_log_and_last_compacted_entry() -> None:
    log = log_of((6, 3), (7, 3), (8, 5), snapshot=(5, 2))
    assert [log.term_at(index) for index in range(4, 10)] == [None, 2, 3, 3, 5, None]


def test_log_may_overlap_snapshot() -> None:
    log = RaftLog(snapshot=(5, 2), term_starts=[(3, 1), (5, 2)], last_index=8, cache_bytes_max=9)
    assert (log.first_index, log.last_index) == (3, 8)
    assert [log.term_at(index) for index in (2, 3, 5, 8)] == [None, 1, 2, 2]


@pytest.mark.parametrize(
    ("snapshot", "starts", "last", "reason"),
    [
        ((5, 2), [(7, 2)], 8, "must continue the snapshot"),
        ((5, 3), [(3, 1), (5, 2)], 8, "must continue the snapshot"),
        ((5, 2), [(3, 2)], 4, "must continue the snapshot"),
        ((0, 0), [(1, 2), (3, 1)], 4, "terms never decrease"),
        ((0, 0), [(1, 1), (6, 2)], 4, "starts within the log"),
    ],
)
def test_log_inconsistent_with_snapshot_is_rejected(
    snapshot: tuple[int, int], starts: list[tuple[int, int]], last: int, reason: str
) -> None:
    with pytest.raises(InvariantViolation, match=reason):
        RaftLog(snapshot=snapshot, term_starts=starts, last_index=last, cache_bytes_max=9)


def test_append_rejects_gap_and_decreasing_term() -> None:
    log = log_of((1, 2))
    with pytest.raises(InvariantViolation, match="entry 3 must directly follow"):
        log.append(Entry(3, 2, 2, b""))
    with pytest.raises(InvariantViolation, match="must not decrease"):
        log.append(Entry(2, 1, 2, b""))


def test_reading_entries_respects_the_byte_limit_but_returns_at_least_one() -> None:
    log = log_of((6, 2), (7, 2), (8, 2), snapshot=(5, 2))
    counts = [len(log.entries(6, 8, bytes_max)) for bytes_max in (1, 199, 200, 300, 0)]
    assert counts == [1, 1, 2, 3, 3]
    with pytest.raises(
        InvariantViolation, match="entry 5 must be cached, but the cache starts at 6"
    ):
        log.entries(5, 8)


def test_truncate_drops_terms_and_payloads() -> None:
    log = RaftLog(snapshot=(0, 0), term_starts=[(1, 1), (4, 2)], last_index=5, cache_bytes_max=9)
    log.append(Entry(6, 3, 2, b"x"))
    log.truncate_from(4)
    log.check()
    assert [log.term_at(index) for index in (3, 4)] == [1, None]
    log.append(Entry(4, 3, 2, b"y"))
    assert (log.first_cached, log.entries(4, 4)) == (4, (Entry(4, 3, 2, b"y"),))
    with pytest.raises(InvariantViolation, match="must not be compacted"):
        log.truncate_from(0)


def test_cache_eviction_keeps_unapplied_entries() -> None:
    log = log_of(*((index, 1) for index in range(1, 21)), cache_bytes_max=1000)
    for applying_index, first_cached in ((0, 1), (8, 9), (20, 16), (20, 16)):
        log.evict(applying_index)
        assert log.first_cached == first_cached
    assert [entry.index for entry in log.entries(16, 20)] == [16, 17, 18, 19, 20]
    log.check()


def test_compaction_keeps_term_of_last_compacted_entry() -> None:
    log = log_of((1, 1), (2, 2), (3, 2), (4, 3))
    log.compact(2)
    assert log.first_index == 3
    assert [log.term_at(index) for index in (1, 2, 3, 4)] == [None, 2, 2, 3]
    log.compact(1)
    log.compact(9)
    assert log.first_index == 3
    log.compact(4)
    assert (log.first_index, log.last_index, log.term_at(4)) == (5, 4, 3)
    log.check()


@pytest.mark.parametrize("start", [(7, 2), (3, 3), (3, 1)], ids=["gap", "later", "earlier"])
def test_log_with_a_gap_or_another_term_at_its_snapshot_is_rejected(start: tuple[int, int]) -> None:
    with pytest.raises(InvariantViolation, match="must continue the snapshot"):
        RaftLog(snapshot=(5, 2), term_starts=[start], last_index=8, cache_bytes_max=9)


def test_entry_is_not_appended_twice() -> None:
    with pytest.raises(InvariantViolation, match="must directly follow entry 2"):
        log_of((1, 1), (2, 1), (2, 1))


def test_single_entry_is_compacted() -> None:
    log = log_of((1, 1), (2, 1))
    log.compact(1)
    assert log.first_index == 2
