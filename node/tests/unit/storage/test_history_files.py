"""Tests of the storage support for history: log pages, retained snapshots and the commit marker."""

from pathlib import Path

import pytest
from tests.unit.storage.log_fixture import CLUSTER, LOG, LogFixture

from raftkeeper.storage import StorageError
from raftkeeper.storage.commit_marker import read_commit_marker, write_commit_marker
from raftkeeper.storage.hard_state import LogPosition
from raftkeeper.storage.layout import COMMIT_MARKER
from raftkeeper.storage.log_page import decode_page, read_page


def filled_log() -> LogFixture:
    """Return a log of 20 entries in several segments. A new leader has overwritten entries 10 and later."""
    log = LogFixture()
    for index in range(1, 13):
        log.append((index, 1, 2, b"old"))
    for index in range(10, 21):
        log.append((index, 2, 2, b"new"))
    return log


def test_log_page_contains_the_requested_entries_and_omits_overwritten_ones() -> None:
    log = filled_log()
    page = read_page(log.files, log.wal.locate(3, 18, 1 << 20))
    found = [(index, payload) for index, _, _, payload in decode_page(page, LOG)]
    assert found == [(index, b"old" if index < 10 else b"new") for index in range(3, 19)]


def test_log_page_ends_at_its_size_limit() -> None:
    (extent,) = filled_log().wal.locate(3, 18, 1)
    assert extent.first == 3
    assert extent.last < 18


def test_corrupt_log_page_is_rejected() -> None:
    log = filled_log()
    page = read_page(log.files, log.wal.locate(1, 20, 1 << 20))
    with pytest.raises(StorageError, match="corrupt"):
        list(decode_page(page.replace(b"new", b"bad", 1), LOG))


def test_predicted_first_index_matches_an_actual_purge() -> None:
    for index in range(21):
        wal = filled_log().wal
        predicted = wal.first_index_after_purge(index)
        wal.detach_purgeable(index)
        assert predicted == wal.first_index
        assert wal.locate(predicted - 1, 20, 1) == []


def test_commit_marker_is_ignored_if_missing_torn_or_from_another_cluster(tmp_path: Path) -> None:
    assert read_commit_marker(tmp_path, CLUSTER) is None
    write_commit_marker(tmp_path, CLUSTER, LogPosition(2, 9))
    assert read_commit_marker(tmp_path, CLUSTER) == LogPosition(2, 9)
    assert read_commit_marker(tmp_path, b"another cluster!") is None
    file = tmp_path / COMMIT_MARKER
    intact = file.read_bytes()
    for torn in (b"", intact[:-1], b"\xff" + intact[1:]):
        file.write_bytes(torn)
        assert read_commit_marker(tmp_path, CLUSTER) is None
