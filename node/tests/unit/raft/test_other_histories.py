"""Tests of messages that are impossible in Raft, but that members send after their disks were restored."""

import random
from contextlib import suppress

import pytest
from tests.unit.raft.ensemble import core_of, ensemble

from harness.raft_checks import check_core
from raftkeeper.raft import (
    Append,
    AppendReply,
    CommitOffer,
    ConflictingHistory,
    Entry,
    FollowerState,
    HardState,
    Heartbeat,
    HeartbeatReply,
    InitialState,
    InvalidMessage,
    Membership,
    Message,
    PreVoteReply,
    PreVoteRequest,
    RaftConfig,
    RaftCore,
    ReadReply,
    ReadRequest,
    Role,
    SnapshotMeta,
    SnapshotOffer,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)

VOTERS = Membership.of([1, 2, 3])
RESTART_TERM = 1000


def restarted(*, first_index: int) -> RaftCore:
    """Return member 3, with a snapshot of entry 50 of term 3, and a log of that term from `first_index`."""
    starts = ((first_index, 3),) if first_index <= 50 else ()
    found = InitialState(HardState(3, 0), 50, 3, VOTERS, term_starts=starts, last_index=50)
    return RaftCore(RaftConfig(3, restart_term=RESTART_TERM, nonce=0), found)


def replies(core: RaftCore) -> list[tuple[bool, int]]:
    """Return whether each append reply accepts, and its match index."""
    ready = core.ready()
    sent = ready.messages + ready.messages_after_persist
    return [(one.accepted, one.match_index) for one in sent if isinstance(one, AppendReply)]


def test_follower_acknowledges_only_what_the_append_covers() -> None:
    core = restarted(first_index=5)
    core.step(Append(1, 3, 9, 7, 3, (), 7, 1))
    core.step(Append(1, 3, 9, 7, 3, (Entry(8, 3, 2, b"a"),), 8, 1))
    assert replies(core) == [(True, 7), (True, 8)]


@pytest.mark.parametrize("message", [Append(1, 3, 9, 7, 3, (), 7, 1), SnapshotOffer(1, 3, 9, 7)])
def test_follower_that_cannot_compare_asks_for_a_probe(message: Message) -> None:
    core = restarted(first_index=51)
    core.step(message)
    assert replies(core) == [(False, 50)]


@pytest.mark.parametrize(
    ("first_index", "append"),
    [
        (5, Append(1, 3, 9, 7, 3, (Entry(8, 9, 1, b""),), 8, 1)),
        (5, Append(1, 3, 9, 8, 2, (), 8, 1)),
        (51, Append(1, 3, 9, 8, 9, (), 8, 1)),
        (51, Append(1, 3, 9, 50, 2, (), 60, 1)),
        (51, Append(1, 3, 9, 49, 2, (Entry(50, 2, 1, b""), Entry(51, 2, 1, b"")), 60, 1)),
    ],
)
def test_follower_stops_only_if_the_leader_has_committed_a_different_entry(
    first_index: int, append: Append
) -> None:
    core = restarted(first_index=first_index)
    core.step(append._replace(commit=7))
    assert replies(core) == []
    with pytest.raises(ConflictingHistory, match=r"the leader \(member 1\) has committed entry"):
        core.step(append)


@pytest.mark.parametrize("read_index", [12, 50])
def test_follower_that_has_not_compared_its_log_serves_no_read(read_index: int) -> None:
    core = restarted(first_index=5)
    core.step(Heartbeat(1, 3, 9, 0, 1))
    core.read_index(77)
    (request,) = (one for one in core.ready().messages if isinstance(one, ReadRequest))
    core.step(ReadReply(1, 3, 9, request.context, read_index))
    assert core.ready().reads == ()


def test_leader_probes_a_follower_that_is_ahead_and_then_drops_it() -> None:
    core = core_of(ensemble(), 1)
    core.step(AppendReply(3, 1, 2, 1, False, 50, 1, 1))
    assert core.ready().messages == (Append(1, 3, 2, 2, 2, (), 2, 1),)
    with pytest.raises(InvalidMessage, match="member 3 claims to have entry 50"):
        core.step(AppendReply(3, 1, 2, 2, False, 50, 2, 1))
    assert core.role is Role.LEADER


def test_stale_request_for_a_probe_does_not_interrupt_replication() -> None:
    core = core_of(ensemble(), 1)
    core.step(AppendReply(3, 1, 2, 0, False, 1, 1, 1))
    assert core.followers()[1].state is FollowerState.REPLICATE


@pytest.mark.parametrize("to", [1, 2])
def test_second_leader_of_a_term_is_dropped(to: int) -> None:
    core = core_of(ensemble(), to)
    for message in (
        Append(3, to, 2, 2, 2, (), 0, 1),
        Heartbeat(3, to, 2, 0, 1),
        SnapshotOffer(3, to, 2, 9),
        CommitOffer(3, to, 2, 9),
    ):
        with pytest.raises(InvalidMessage, match="member 3 acts as the leader of term 2"):
            core.step(message)
    assert core.leader_id == 1


def test_reply_to_a_future_round_confirms_no_read() -> None:
    core = core_of(ensemble(), 1)
    core.read_index(77)
    core.ready()
    with pytest.raises(InvalidMessage, match="member 2 confirmed round 99"):
        core.step(HeartbeatReply(2, 1, 2, 99))
    assert core.ready().reads == ()


@pytest.mark.parametrize("seed", range(20))
def test_no_message_of_its_term_stops_a_leader(seed: int) -> None:
    rng = random.Random(seed)
    scenario = ensemble()
    core = core_of(scenario, 1)

    def number() -> int:
        return rng.choice([0, 1, rng.randrange(core.last_index + 3), core.last_index, 1 << 62])

    for _ in range(200):
        route = (rng.choice([2, 3, 9]), 1, rng.choice([1, 2, 2, 2]))
        flag = rng.random() < 0.5
        messages: list[Message] = [
            AppendReply(*route, number(), flag, number(), number(), number()),
            HeartbeatReply(*route, number()),
            Append(*route, number(), number(), (), number(), number()),
            Heartbeat(*route, number(), number()),
            CommitOffer(*route, number()),
            SnapshotOffer(*route, number()),
            ReadRequest(*route, number()),
            ReadReply(*route, number(), number()),
            PreVoteRequest(*route, number(), number()),
            PreVoteReply(*route, flag),
            VoteRequest(*route, number(), number(), flag),
            VoteReply(*route, flag),
            TimeoutNow(*route),
        ]
        with suppress(InvalidMessage):
            core.step(rng.choice(messages[:1] * 8 + messages))
        core.propose(b"x")
        core.read_index(1)
        core.persisted(core.ready().number)
        check_core(core)
    assert core.role is Role.LEADER


@pytest.mark.parametrize(
    ("has_followed", "voter_has_restarted", "term"),
    [(False, True, RESTART_TERM), (False, False, 4), (True, True, 4)],
)
def test_terms_are_skipped_only_if_the_whole_quorum_has_restarted(
    has_followed: bool, voter_has_restarted: bool, term: int
) -> None:
    core = restarted(first_index=5)
    if has_followed:
        core.step(Heartbeat(1, 3, 3, 0, 1))
    core.campaign()
    core.step(PreVoteReply(2, 3, 4, True, voter_has_restarted))
    assert (core.role, core.term) == (Role.CANDIDATE, term)


def test_clock_that_is_behind_does_not_lower_the_term() -> None:
    found = InitialState(HardState(2 * RESTART_TERM, 0), 50, 3, VOTERS, last_index=50)
    core = RaftCore(RaftConfig(3, restart_term=RESTART_TERM, nonce=0), found)
    core.campaign()
    core.step(PreVoteReply(2, 3, 2 * RESTART_TERM + 1, True, True))
    assert core.term == 2 * RESTART_TERM + 1


@pytest.mark.parametrize(("term", "commit_index"), [(2, 50), (3, 60), (4, 50)])
def test_entry_from_before_a_restart_is_committed_only_if_the_log_has_its_term(
    term: int, commit_index: int
) -> None:
    found = InitialState(HardState(4, 0), 50, 3, VOTERS, term_starts=((51, 3),), last_index=70)
    core = RaftCore(RaftConfig(3, nonce=0), found)
    core.note_committed(60, term)
    assert core.commit_index == commit_index


def test_observer_finds_that_its_only_voter_was_restored() -> None:
    """The observer has the entries of term 3, which began after the voter's copy was taken."""
    membership = Membership.of([1], learners=[2])
    copied = InitialState(HardState(2, 1), 10, 2, membership, last_index=10)
    voter = RaftCore(RaftConfig(1, restart_term=RESTART_TERM, nonce=0), copied)
    starts = ((5, 2), (11, 3))
    later = InitialState(HardState(3, 0), 50, 3, membership, term_starts=starts, last_index=50)
    observer = RaftCore(RaftConfig(2, nonce=0), later)
    voter.campaign()

    def run() -> None:
        for _ in range(20):
            voter.tick()
            for sender, receiver in ((voter, observer), (observer, voter)):
                ready = sender.ready()
                sender.persisted(ready.number)
                for message in ready.messages + ready.messages_after_persist:
                    receiver.step(message)

    with pytest.raises(ConflictingHistory):
        run()


def test_candidate_that_installs_a_snapshot_counts_no_more_votes() -> None:
    core = restarted(first_index=5)
    core.campaign()
    core.step(PreVoteReply(2, 3, 4, True))
    core.persisted(core.ready().number)
    assert core.install_snapshot(SnapshotMeta(60, 4, Membership.of([1, 3, 4])))
    core.step(VoteReply(4, 3, 4, True))
    assert (core.role, core.term, core.vote) == (Role.FOLLOWER, 4, 3)
