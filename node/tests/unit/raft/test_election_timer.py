"""Tests of the election timer and of vote counting."""

from raftkeeper.raft import InitialState, Membership, RaftConfig, RaftCore, Role
from raftkeeper.raft.candidate import Candidate
from raftkeeper.raft.election_timer import (
    BACKOFF_FACTOR_MAX,
    BACKOFF_FREE_TERMS,
    Backoff,
    ElectionTimer,
    longest_timeout_ticks,
)
from raftkeeper.raft.quorum import VoteResult

THREE = Membership.of([1, 2, 3])


def test_timer_expires_after_each_full_timeout() -> None:
    timer = ElectionTimer(1, 3, Backoff())
    assert [timer.tick(Role.FOLLOWER, THREE) for _ in range(3)] == [False, False, True]
    timer.begin_campaign()
    assert [timer.tick(Role.CANDIDATE, THREE) for _ in range(3)] == [False, False, True]


def test_changed_election_timeout_takes_effect_on_the_next_tick() -> None:
    timer = ElectionTimer(1, 3, Backoff())
    timer.timeout_ticks = 1
    assert timer.tick(Role.FOLLOWER, THREE)


def test_longest_election_timeout_is_below_twice_the_base() -> None:
    assert [longest_timeout_ticks(ticks) for ticks in (4, 10, 100)] == [7, 18, 180]


def test_sole_voter_campaigns_immediately_and_only_once() -> None:
    timer = ElectionTimer(1, 3, Backoff())
    alone = Membership.of([1], learners=[2])
    assert timer.tick(Role.FOLLOWER, alone)
    timer.begin_campaign()
    assert not any(timer.tick(Role.CANDIDATE, alone) for _ in range(10))


def test_only_first_vote_of_each_member_counts() -> None:
    core = RaftCore(RaftConfig(1, nonce=0), InitialState())
    core.bootstrap(THREE)
    candidate = Candidate(core)
    assert candidate.count_vote(1, granted=True) is VoteResult.PENDING
    assert candidate.count_vote(2, granted=False) is VoteResult.PENDING
    assert candidate.count_vote(2, granted=True) is VoteResult.PENDING
    assert candidate.count_vote(3, granted=True) is VoteResult.WON


def test_backoff_is_bounded_and_counts_only_terms_that_timed_out() -> None:
    backoff = Backoff()
    for timed_out, factor in ((False, 1), (True, BACKOFF_FACTOR_MAX)):
        for _ in range(20):
            backoff.timed_out = timed_out
            backoff.on_new_term()
        assert backoff.factor == factor


def test_stable_leader_neither_delays_nor_cuts_short_the_next_backoff() -> None:
    backoff = Backoff()
    for _ in range(100):
        backoff.tick_with_leader(1)
    for _ in range(BACKOFF_FREE_TERMS + 1):
        backoff.timed_out = True
        backoff.on_new_term()
    backoff.tick_with_leader(1)
    assert backoff.factor == 2
