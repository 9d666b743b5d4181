"""Tests of the driver's election and commit latency metrics."""

from raftkeeper.server.write_path.driver_metrics import DriverMetrics, ElectionMetrics

MS = 1000


def test_election_duration_is_measured_until_a_leader_is_known() -> None:
    elections = ElectionMetrics()
    for leader, now_ms in ((0, 10), (0, 20), (2, 310), (2, 900)):
        elections.follow(leader, 1, now_ms * MS)
    assert (elections.begun, elections.times.count, elections.times.total) == (1, 1, 300 * MS)


def test_leader_change_without_a_leaderless_period_counts_as_an_election() -> None:
    elections = ElectionMetrics()
    elections.follow(1, 1, 10)
    elections.follow(2, 2, 20)
    assert (elections.begun, elections.times.count, elections.times.total) == (2, 2, 0)


def test_commit_latency_is_measured_until_the_entry_is_applied() -> None:
    metrics = DriverMetrics()
    metrics.commit.begin(7, 1 * MS)
    metrics.commit.begin(8, 2 * MS)
    metrics.commit.end(6, 3 * MS)
    assert metrics.commit.count == 0
    metrics.commit.end(8, 5 * MS)
    assert (metrics.commit.count, metrics.commit.total) == (2, 7 * MS)
