"""Tests of the election timer and of vote counting."""

from raftkeeper.raft import InitialState, Membership, RaftConfig, RaftCore, Role
from raftkeeper.raft.candidate import Candidate
from raftkeeper.raft.election_timer import ElectionTimer, longest_timeout_ticks
from raftkeeper.raft.quorum import VoteResult

THREE = Membership.of([1, 2, 3])


def test_timer_expires_after_each_full_timeout() -> None:
    timer = ElectionTimer(1, 3)
    assert [timer.tick(Role.FOLLOWER, THREE) for _ in range(3)] == [False, False, True]
    timer.begin_campaign()
    assert [timer.tick(Role.CANDIDATE, THREE) for _ in range(3)] == [False, False, True]


def test_changed_election_timeout_takes_effect_on_the_next_tick() -> None:
    timer = ElectionTimer(1, 3)
    timer.timeout_ticks = 1
    assert timer.tick(Role.FOLLOWER, THREE)


def test_longest_election_timeout_is_below_twice_the_base() -> None:
    assert [longest_timeout_ticks(ticks) for ticks in (4, 10, 100)] == [7, 18, 180]


def test_sole_voter_campaigns_immediately_and_only_once() -> None:
    timer = ElectionTimer(1, 3)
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
