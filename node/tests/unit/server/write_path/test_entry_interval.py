"""Tests of the rule that decides how long the leader waits between entries."""

import pytest

from raftkeeper.server.basics import limits
from raftkeeper.server.write_path.entry_interval import (
    FASTEST_WINDOW_US,
    EntryInterval,
)

LOCAL_US = 500
ZONES_US = 2_200
REGIONS_US = 80_000


class Leader:
    """Times one entry after another, while writes are applied at a steady rate."""

    def __init__(self) -> None:
        self.now_us = 1_000_000
        self.writes = 0.0
        self.index = 0
        self.interval = EntryInterval(lambda: int(self.writes))

    def commit(self, commit_us: int, *, per_second: int, count: int = 200) -> int:
        """Commit entries that each take `commit_us`, and return the resulting interval."""
        for _ in range(count):
            self.index += 1
            self.interval.on_proposed(self.index, self.now_us)
            self.now_us += commit_us
            self.writes += per_second * commit_us / 1e6
            self.interval.on_committed(self.index, self.now_us)
        return self.interval.us


@pytest.mark.parametrize("fixed_us", [LOCAL_US, ZONES_US, REGIONS_US])
def test_round_trip_and_fsync_cause_no_waiting(fixed_us: int) -> None:
    assert Leader().commit(fixed_us, per_second=10_000) == 0


@pytest.mark.parametrize(
    ("fixed_us", "queueing_us", "interval_us"),
    [(500, 500, 2_000), (2_000, 500, 800), (2_000, 2_000, 2_000), (500, 9_000, 3_000)],
)
def test_interval_follows_the_share_of_queueing(
    fixed_us: int, queueing_us: int, interval_us: int
) -> None:
    leader = Leader()
    leader.commit(fixed_us, per_second=10_000)
    found_us = leader.commit(fixed_us + queueing_us, per_second=10_000)
    assert found_us == pytest.approx(interval_us, abs=10)
    assert leader.commit(fixed_us, per_second=10_000) == 0


def test_light_load_does_not_wait_however_busy_the_machine_is() -> None:
    leader = Leader()
    leader.commit(LOCAL_US, per_second=1_000)
    assert leader.commit(LOCAL_US + 9_000, per_second=1_000) == 0


def test_one_long_pause_does_not_saturate_the_interval() -> None:
    leader = Leader()
    leader.commit(LOCAL_US, per_second=10_000)
    assert leader.commit(1_000_000, per_second=10_000, count=1) < limits.ENTRY_INTERVAL_US_MAX


def test_slower_network_stops_counting_as_queueing() -> None:
    leader = Leader()
    leader.commit(LOCAL_US, per_second=10_000)
    assert leader.commit(ZONES_US, per_second=10_000) > 0
    assert leader.commit(ZONES_US, per_second=10_000, count=2 * FASTEST_WINDOW_US // ZONES_US) == 0


def test_fastest_commit_of_an_earlier_leadership_is_forgotten() -> None:
    leader = Leader()
    leader.commit(LOCAL_US, per_second=10_000)
    leader.now_us += 2 * FASTEST_WINDOW_US
    assert leader.commit(ZONES_US, per_second=10_000) == 0


def test_steady_queueing_is_still_seen_in_the_next_window() -> None:
    leader = Leader()
    leader.commit(LOCAL_US, per_second=10_000)
    assert leader.commit(1_000, per_second=10_000, count=FASTEST_WINDOW_US // 1_000 + 100) > 0
