"""Tests of how a member measures the time in which it cannot write."""

from raftkeeper.server.basics import limits
from raftkeeper.server.write_path.write_stalls import WriteOutage, WriteStalls

SECOND_US = 1_000_000


def writable_at(*seconds: int) -> WriteStalls:
    stalls = WriteStalls()
    for second in seconds:
        stalls.record_writable(second * SECOND_US)
    return stalls


def test_election_and_start_are_not_counted_as_stalls() -> None:
    assert writable_at(100, 102, 104).count == 0
    assert writable_at(100, 103, 104, 130).count == 2


def test_start_is_an_outage_whose_beginning_is_unknown() -> None:
    assert writable_at().recent_outage(100 * SECOND_US) is None
    assert writable_at(100, 101).recent_outage(101 * SECOND_US) == WriteOutage(
        None, 100 * SECOND_US
    )


def test_outage_outlasts_shorter_stalls_and_is_then_forgotten() -> None:
    stalls, outage = writable_at(100), WriteOutage(100 * SECOND_US, 130 * SECOND_US)
    assert stalls.recent_outage(outage.end_us) == outage
    last_us = outage.end_us + limits.WRITE_OUTAGE_KEPT_US
    for now_us in range(outage.end_us, last_us + 1, 10 * SECOND_US):
        stalls.record_writable(now_us)
        assert stalls.recent_outage(now_us) == outage
    assert stalls.recent_outage(last_us + 1) is None
