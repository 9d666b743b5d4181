"""Tests of which history a member keeps, and of the snapshots from which its log can be replayed."""

from pathlib import Path

import pytest

from raftkeeper.server.settings.config import History
from raftkeeper.server.state.disk_budget import (
    DiskSpace,
    decide_interval,
    largest_request_bytes,
    measure_volumes,
    plan_retention,
)
from raftkeeper.server.state.history_bases import Base, find_bases
from raftkeeper.storage import SnapshotMeta
from raftkeeper.storage.layout import LOG, SNAPSHOTS, quarantine_path

HOUR_MS = 3_600_000


def plan(
    hours: list[float], *, bytes_max: int = 10_000, shortfall_bytes: int = 0
) -> tuple[list[float], int, bool]:
    """Run the retention planner at hour 40 on snapshots taken at `hours`.

    The retention period is 24 hours. Each snapshot takes 10 bytes, and the log between two snapshots takes 100
    bytes.
    """
    bases = [Base(index, 1, index, int(hour * HOUR_MS), 10) for index, hour in enumerate(hours)]
    result = plan_retention(
        bases,
        lambda index: 100 * index,
        now_ms=40 * HOUR_MS,
        retain=1,
        history=History(bytes_max=bytes_max),
        followers_index=len(hours),
        is_enough=lambda log, snapshots: log + snapshots >= shortfall_bytes,
    )
    return (
        [base.time_ms / HOUR_MS for base in result.bases],
        result.history_bytes,
        bool(result.limited_by),
    )


def test_newest_snapshot_before_the_retention_period_is_kept() -> None:
    assert plan([0, 10, 20, 30]) == ([10, 20, 30], 220, False)


def test_only_the_latest_snapshot_is_kept_if_all_snapshots_have_expired() -> None:
    assert plan([0, 5, 10]) == ([10], 0, False)


def test_oldest_history_is_discarded_at_the_size_limit() -> None:
    assert plan([10, 20, 30], bytes_max=219) == ([20, 30], 110, True)


def test_low_disk_space_discards_only_as_much_history_as_needed() -> None:
    assert plan([10, 20, 30], shortfall_bytes=110) == ([20, 30], 110, True)
    assert plan([10, 20, 30], shortfall_bytes=10**9) == ([30], 0, True)


def test_closely_spaced_snapshots_are_pruned_but_the_oldest_is_kept() -> None:
    assert plan([30, 31, 32, 33, 34, 35]) == ([30, 33, 35], 520, False)


def test_snapshots_separated_by_a_large_amount_of_log_are_not_pruned() -> None:
    assert plan([30, 30.5, 31, 31.5], bytes_max=800)[0] == [30, 30.5, 31, 31.5]


@pytest.mark.parametrize(
    ("volume", "shortfall", "expected"),
    [
        ("both", 0, (5, [10, 20, 30])),
        ("both", 8, (8, [10, 20, 30])),
        ("both", 100, (11, [20, 30])),
        ("both", 225, (25, [30])),
        ("both", 10**9, (30, [30])),
        ("log", 15, (15, [20, 30])),
        ("snapshots", 101, (21, [30])),
    ],
)
def test_pressure_releases_oldest_first_down_to_the_newest_snapshot(
    volume: str, shortfall: int, expected: tuple[int, list[int]]
) -> None:
    short = DiskSpace(0, 0, has_log=volume != "snapshots", has_snapshots=volume != "log")
    result = plan_retention(
        [Base(index, 1, index, 0, file_bytes=100) for index in (10, 20, 30)],
        lambda index: index,
        retain=3,
        history=History(),
        now_ms=0,
        followers_index=5,
        is_enough=lambda *freed: short.share(*freed) >= shortfall,
    )
    assert (result.purge_index, [base.index for base in result.bases]) == expected
    assert result.compact_index == result.purge_index


@pytest.mark.parametrize(
    ("indexes", "retention_ms", "expected"),
    [([0, 10], 0, (0, 0)), ([0, 10, 20, 30], 0, (20, 20)), ([0, 10, 20, 30], HOUR_MS, (0, 20))],
)
def test_log_is_kept_for_the_retained_snapshots_and_history_does_not_hold_back_raft(
    indexes: list[int], retention_ms: int, expected: tuple[int, int]
) -> None:
    result = plan_retention(
        [Base(index, 1, index, 0, file_bytes=10) for index in indexes],
        lambda index: index,
        retain=2,
        history=History(retention_ms=retention_ms),
        now_ms=0,
        followers_index=indexes[-1],
        is_enough=lambda *_: True,
    )
    assert (result.purge_index, result.compact_index) == expected


@pytest.mark.parametrize(
    ("snapshot_bytes", "followers_index", "compact_index"),
    [(500, 3000, 1000), (100, 3000, 2600), (1, 3000, 2996), (1, 1500, 1500)],
)
def test_log_that_is_much_larger_than_the_snapshot_stays_on_disk_but_is_not_replicated(
    snapshot_bytes: int, followers_index: int, compact_index: int
) -> None:
    result = plan_retention(
        [Base(index, 1, index, 0, snapshot_bytes) for index in (1000, 2000, 3000)],
        lambda index: index,
        retain=3,
        history=History(),
        now_ms=0,
        followers_index=followers_index,
        is_enough=lambda *_: True,
    )
    assert (result.purge_index, result.compact_index) == (1000, compact_index)


def test_interval_grows_with_the_snapshot_within_the_replay_limit_and_the_volume() -> None:
    assert [decide_interval(256, size, 10**6) for size in (1, 300, 900)] == [256, 600, 1_024]
    assert decide_interval(256, 5_000, 10**6) == 5_000
    assert decide_interval(256, 5_000, 12_000) == 3_000
    assert decide_interval(256, 300, 400) == 100


def test_largest_request_leaves_room_for_two_enlarged_segments_and_their_spares() -> None:
    assert [largest_request_bytes(budget, 10) for budget in (0, 1000)] == [10, 480]


def test_budget_includes_the_members_own_files_unless_they_are_quarantined(tmp_path: Path) -> None:
    for directory, size in ((LOG, 100), (SNAPSHOTS, 20)):
        (tmp_path / directory).mkdir()
        (tmp_path / directory / "file").write_bytes(bytes(size))
        quarantine_path(tmp_path / directory / "file").write_bytes(bytes(3))
    (volume,) = measure_volumes(tmp_path)
    assert volume.budget_bytes - volume.free_bytes == 120
    assert volume.share(log_bytes=1, snapshot_bytes=2) == 3


def base_indexes(snapshots: list[int], log: range) -> list[int]:
    headers = [(SnapshotMeta(index, 1, index, b"", b""), 0) for index in snapshots]
    return [base.index for base in find_bases(headers, log, bootstrap_ms=1)]


def test_complete_log_can_be_replayed_from_the_empty_state() -> None:
    assert base_indexes([9, 5], range(1, 12)) == [0, 5, 9]


def test_log_replay_cannot_start_before_an_installed_snapshot() -> None:
    assert base_indexes([50, 9, 5], range(51, 60)) == [50]
    assert base_indexes([50, 9, 5], range(51, 51)) == [50]


def test_log_cannot_be_replayed_from_a_snapshot_beyond_the_applied_index() -> None:
    assert base_indexes([50, 9], range(8, 12)) == [9]
