"""Claims about what the driver counts."""

from raftkeeper.server.write_path.driver_metrics import DriverMetrics, ElectionMetrics

MS = 1000


def test_election_lasts_until_a_leader_is_known() -> None:
    """However often the member looks meanwhile."""
    elections = ElectionMetrics()
    for leader, now_ms in ((0, 10), (0, 20), (2, 310), (2, 900)):
        elections.follow(leader, 1, now_ms * MS)
    assert (elections.begun, elections.times.count, elections.times.total) == (1, 1, 300 * MS)


def test_leader_that_takes_over_at_once_was_elected_too() -> None:
    """An alert for elections has to hear of it."""
    elections = ElectionMetrics()
    elections.follow(1, 1, 10)
    elections.follow(2, 2, 20)
    assert (elections.begun, elections.times.count, elections.times.total) == (2, 2, 0)


def test_proposal_takes_until_its_entry_is_applied() -> None:
    """Also where several are under way; those of others are not timed."""
    metrics = DriverMetrics()
    metrics.commit.begin(7, 1 * MS)
    metrics.commit.begin(8, 2 * MS)
    metrics.commit.end(6, 3 * MS)
    assert metrics.commit.count == 0
    metrics.commit.end(8, 5 * MS)
    assert (metrics.commit.count, metrics.commit.total) == (2, 7 * MS)
