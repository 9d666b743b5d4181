"""Tests of how the leader tracks the replication progress of each follower."""

from raftkeeper.raft import Entry
from raftkeeper.raft.progress import CAUGHT_UP_ROUNDS, FollowerState, Progress


def has_capacity(progress: Progress) -> bool:
    return progress.free_count > 0 and progress.available_bytes > 0


def test_inflight_window_is_bounded_by_count_and_bytes() -> None:
    progress = Progress(1, 2, 100)
    assert has_capacity(progress)
    progress.sent((Entry(1, 1, 2, bytes(1000)),), commit_index=0)
    assert not has_capacity(progress)
    assert progress.accepted(1)
    progress.sent((Entry(2, 1, 2, bytes(10)),), commit_index=0)
    assert has_capacity(progress)
    progress.sent((Entry(3, 1, 2, bytes(10)),), commit_index=0)
    assert not has_capacity(progress)
    assert (progress.in_flight, progress.next_index) == (2, 4)
    progress.accepted(3)
    assert (progress.in_flight, progress.free_count, progress.available_bytes) == (0, 2, 100)


def test_stale_acknowledgement_does_not_lower_match_index() -> None:
    progress = Progress(1, 2, 100)
    assert progress.accepted(5)
    assert (progress.match_index, progress.next_index) == (5, 6)
    assert not progress.accepted(5)
    assert not progress.accepted(3)
    assert progress.match_index == 5


def test_become_probe_resets_inflight_window_and_next_index() -> None:
    progress = Progress(9, 2, 100)
    progress.accepted(4)
    progress.become_replicate()
    progress.sent((Entry(7, 1, 2, bytes(10)),), commit_index=0)
    progress.become_probe(2)
    assert (progress.state, progress.next_index) == (FollowerState.PROBE, 5)
    assert (progress.in_flight, progress.free_count, progress.available_bytes) == (0, 2, 100)


def test_probe_is_due_only_when_replication_stalls() -> None:
    progress = Progress(1, 2, 100)
    progress.become_replicate()
    progress.sent((Entry(3, 1, 2, bytes(10)),), commit_index=0)
    progress.allow_resend()
    assert not progress.probe_due
    progress.allow_resend()
    assert progress.probe_due
    progress.accepted(3)
    progress.allow_resend()
    assert not progress.probe_due
    progress.allow_resend()
    assert not progress.probe_due


def test_follower_is_caught_up_only_after_several_fast_rounds_in_a_row() -> None:
    progress = Progress(11, 2, 100)
    assert not progress.is_caught_up(5)
    progress.accepted(10)
    for _ in range(CAUGHT_UP_ROUNDS):
        progress.tick(10, 5)
    assert progress.is_caught_up(5)
    progress.tick(20, 5)
    for _ in range(6):
        progress.ticks_silent = 0
        progress.tick(20, 5)
    assert not progress.is_caught_up(5)
    progress.accepted(20)
    progress.tick(20, 5)
    assert not progress.is_caught_up(5)


def test_unresponsive_follower_is_not_considered_caught_up() -> None:
    progress = Progress(11, 2, 100)
    progress.accepted(10)
    for _ in range(5):
        progress.tick(10, 5)
    assert progress.is_caught_up(5)
    progress.tick(10, 5)
    assert not progress.is_caught_up(5)
