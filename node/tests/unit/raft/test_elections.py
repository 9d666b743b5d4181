"""Tests of when a member campaigns and when it grants its vote."""

import pytest
from tests.unit.raft.ensemble import core_of, ensemble

from harness.scenarios.cluster_runner import ClusterScenario
from raftkeeper.raft import (
    Append,
    Entry,
    EntryKind,
    Heartbeat,
    InitialState,
    InvariantViolation,
    Membership,
    PreVoteReply,
    PreVoteRequest,
    RaftConfig,
    RaftCore,
    Remove,
    Removed,
    Role,
    VoteReply,
    VoteRequest,
    longest_timeout_ticks,
)
from raftkeeper.raft.election_timer import STAGGER_TICKS
from raftkeeper.raft.elections import YIELDS_MAX


def test_leader_ignores_campaign_and_leader_unreachable_calls() -> None:
    core = core_of(ensemble(), 1)
    core.campaign()
    core.leader_unreachable(2)
    core_of(ensemble("nodes 3 learners=4"), 4).leader_unreachable(1)
    assert (core.role, core.term) == (Role.LEADER, 2)


def test_candidate_does_not_lead_before_own_vote_is_durable() -> None:
    """A leader whose own vote is not durable could crash, then vote for another member in the same term."""
    scenario = ClusterScenario()
    for line in ("nodes 3", "campaign 1", "deliver", "deliver", "deliver"):
        scenario.do(line)
    for line in ("persist 2", "persist 3", "deliver"):
        scenario.do(line)
    assert core_of(scenario, 1).role is Role.CANDIDATE
    scenario.do("persist 1")
    assert core_of(scenario, 1).role is Role.LEADER


def test_learners_and_non_members_never_campaign() -> None:
    for membership in ([1, 2, 3], [4]), ([1], [4]), ([1, 2, 3], []):
        core = RaftCore(RaftConfig(4, nonce=0), InitialState())
        core.bootstrap(Membership.of(*membership))
        core.set_election_timeout(1)
        for _ in range(50):
            core.tick()
        assert (core.role, core.term) == (Role.FOLLOWER, 1)
        assert not any(isinstance(sent, VoteRequest) for sent in core.ready().messages)
        with pytest.raises(InvariantViolation, match="only voters"):
            core.campaign()


def test_learner_without_leader_grants_pre_vote() -> None:
    """A learner must grant pre-votes, because it may have been promoted without knowing it yet."""
    core = core_of(ensemble("nodes 3 learners=4"), 4)
    core.set_election_timeout(core.config.election_ticks)
    core.step(Heartbeat(1, 4, 2, 2, 1))
    for _ in range(core.config.election_ticks):
        core.tick()
    core.ready()
    core.step(PreVoteRequest(2, 4, core.term + 1, 9, 2))
    assert PreVoteReply(4, 2, core.term + 1, granted=True) in core.ready().messages


def test_removed_voter_may_campaign_until_removal_commits() -> None:
    core = core_of(ensemble(), 2)
    removal = Entry(3, 2, EntryKind.CONFIG, Membership.of([1, 3]).encode())
    core.step(Append(1, 2, 2, 2, 2, (removal,), 2, 1))
    assert core.may_campaign
    core.step(Heartbeat(1, 2, 2, 3, 1))
    assert not core.may_campaign


def test_voter_being_removed_delays_its_campaign() -> None:
    core = core_of(ensemble(), 2)
    removal = Entry(3, 2, EntryKind.CONFIG, Membership.of([1, 3]).encode())
    core.step(Append(1, 2, 2, 2, 2, (removal,), 2, 1))
    core.leader_unreachable(1)
    assert core.role is Role.FOLLOWER
    for _ in range(STAGGER_TICKS):
        core.tick()
    assert core.role is Role.PRE_CANDIDATE


def test_removal_notice_is_sent_only_after_removal_commits() -> None:
    scenario = ensemble()
    core = core_of(scenario, 1)

    def is_notified(member: int) -> bool:
        core.step(PreVoteRequest(member, 1, core.term + 1, 1, 1))
        return Removed(1, member, core.term) in core.messages

    core.change(Remove(3), core.config_index)
    assert not is_notified(3)
    scenario.do("settle")
    assert is_notified(3)
    assert not is_notified(2)
    assert not is_notified(4)


def test_removed_member_does_not_campaign() -> None:
    core = core_of(ensemble(), 2)
    assert not core.is_removed
    core.step(Removed(1, 2, core.term))
    assert core.is_removed
    core.ready()
    for _ in range(100):
        core.tick()
    assert core.ready().messages == ()


def test_new_member_does_not_treat_an_older_config_as_its_removal() -> None:
    core = RaftCore(RaftConfig(4, nonce=0), InitialState())
    bootstrap = Entry(1, 1, EntryKind.CONFIG, Membership.of([1, 2, 3]).encode())
    core.step(Append(1, 4, 1, 0, 0, (bootstrap,), 1, 1))
    assert core.commit_index == core.config_index == 1
    assert not core.is_removed
    added = Membership.of([1, 2, 3], [4])
    removed = Membership.of([1, 2, 3], next_id=5)
    for index, membership in ((2, added), (3, removed)):
        entry = Entry(index, 1, EntryKind.CONFIG, membership.encode())
        core.step(Append(1, 4, 1, index - 1, 1, (entry,), index, 1))
    assert core.is_removed


def test_rejecting_a_candidate_with_a_stale_log_triggers_an_early_campaign() -> None:
    core = core_of(ensemble(), 2)
    core.set_election_timeout(18)
    core.step(PreVoteRequest(3, 2, 3, 1, 1))
    core.tick()
    assert core.role is Role.FOLLOWER, "the leader is still active"
    for _ in range(9):
        core.tick()
    core.step(PreVoteRequest(3, 2, 3, 1, 1))
    assert PreVoteReply(2, 3, 2, False) in core.ready().messages
    for _ in range(STAGGER_TICKS):
        assert core.role is Role.FOLLOWER
        core.tick()
    assert core.role is Role.PRE_CANDIDATE


def test_forced_vote_request_with_stale_log_is_rejected() -> None:
    core = core_of(ensemble(), 2)
    for term, (last_index, last_term) in enumerate([(1, 1), (9, 1), (1, 2)], start=3):
        core.step(VoteRequest(3, 2, term, last_index, last_term, True))
        ready = core.ready()
        assert ready.messages_after_persist == (VoteReply(2, 3, term, False),)
        core.persisted(ready.number)
    core.step(VoteRequest(3, 2, 6, 2, 2, True))
    assert core.ready().messages_after_persist == (VoteReply(2, 3, 6, True),)


def test_partially_received_message_counts_as_peer_contact() -> None:
    scenario = ensemble()
    cores = [core_of(scenario, member) for member in (1, 2, 3)]
    for _ in range(50):
        for core, peer in zip(cores, (2, 1, 2), strict=True):
            core.note_contact(peer, is_inbound=True)
            core.tick()
    assert [core.leader_id for core in cores] == [1, 1, 0]


def test_acknowledged_fragment_counts_as_contact_only_on_the_leader() -> None:
    """A former leader still acknowledges the fragments of the writes that a follower forwards."""
    scenario = ensemble()
    leader, follower = core_of(scenario, 1), core_of(scenario, 2)
    for _ in range(50):
        for core, peer in ((leader, 2), (follower, 1)):
            core.note_contact(peer, is_inbound=False)
            core.tick()
    assert (leader.role, follower.role) == (Role.LEADER, Role.PRE_CANDIDATE)


@pytest.mark.parametrize(
    ("sender", "term", "granted"), [(1, 3, True), (3, 3, False), (1, 2, False)]
)
def test_pre_vote_from_the_leader_ends_its_leadership(
    sender: int, term: int, granted: bool
) -> None:
    """A request for the current term is one from before the sender won."""
    core = core_of(ensemble(), 2)
    core.step(PreVoteRequest(sender, 2, term, core.last_index, 2))
    assert core.ready().messages == (PreVoteReply(2, sender, 3 if granted else 2, granted),)


@pytest.mark.parametrize("is_reset", [False, True])
def test_member_that_campaigns_last_waits_for_the_slowest_other_member(is_reset: bool) -> None:
    def ticks_until_campaign(member: int, timeout_ticks: int, *, last: bool) -> int:
        core = core_of(ensemble(), member)
        core.campaigns_last = last
        core.set_election_timeout(timeout_ticks)
        if is_reset:
            core.leader_unreachable(1)
        for ticks in range(100):
            if core.role is not Role.FOLLOWER:
                return ticks
            core.tick()
        raise AssertionError(f"member {member} never campaigned")

    slowest = ticks_until_campaign(3, longest_timeout_ticks(10), last=False)
    assert ticks_until_campaign(2, 10, last=True) >= slowest + STAGGER_TICKS


def leaderless(member: int) -> RaftCore:
    """Return a voter of a new three-member ensemble, which is in term 1 and has one entry."""
    scenario = ClusterScenario()
    scenario.do("nodes 3")
    return core_of(scenario, member)


def grants(core: RaftCore, request: PreVoteRequest | VoteRequest) -> list[bool]:
    """Deliver a request, and return the verdict of each reply."""
    core.step(request)
    ready = core.ready()
    sent = (*ready.messages, *ready.messages_after_persist)
    return [reply.granted for reply in sent if isinstance(reply, PreVoteReply | VoteReply)]


def test_vote_is_repeated_only_for_the_same_candidate_and_term() -> None:
    core = leaderless(3)
    for sender, term, granted in ((1, 3, True), (2, 3, False), (1, 3, True), (1, 2, False)):
        assert grants(core, VoteRequest(sender, 3, term, 1, 1, False)) == [granted]


def test_member_does_not_vote_in_a_term_whose_leader_it_knows() -> None:
    core = leaderless(3)
    core.step(Heartbeat(1, 3, 2, 0, 1))
    assert grants(core, VoteRequest(2, 3, 2, 1, 1, False)) == [False]


def test_member_that_is_persisting_its_vote_lets_no_other_election_start() -> None:
    core = leaderless(3)
    assert grants(core, VoteRequest(1, 3, 2, 1, 1, False)) == [True]
    for _ in range(5 * core.config.election_ticks):
        core.tick()
    assert core.role is Role.FOLLOWER
    assert grants(core, PreVoteRequest(2, 3, 3, 1, 1)) == []
    core.persisted(core.ready().number)
    assert grants(core, PreVoteRequest(2, 3, 3, 1, 1)) == [True]


def test_pre_vote_for_another_term_or_round_is_not_counted() -> None:
    core = leaderless(1)
    core.campaign()
    core.step(PreVoteReply(2, 1, 1, True))
    assert core.term == 1
    core.step(PreVoteReply(2, 1, 2, True))
    core.step(PreVoteReply(2, 1, 3, True))
    core.persisted(core.ready().number)
    assert (core.role, core.term) == (Role.CANDIDATE, 2)


def test_winner_of_a_slow_election_keeps_its_leadership() -> None:
    core = leaderless(1)
    core.campaign()
    core.step(PreVoteReply(2, 1, 2, True))
    core.persisted(core.ready().number)
    core.set_election_timeout(10 * core.config.election_ticks)
    for _ in range(3 * core.config.election_ticks):
        core.tick()
    core.step(VoteReply(2, 1, 2, True))
    assert grants(core, PreVoteRequest(3, 1, 3, 2, 2)) == [False]
    for _ in range(3 * core.config.election_ticks):
        core.tick()
    assert core.role is Role.LEADER


def test_preferred_member_that_never_wins_cannot_block_the_election() -> None:
    core, roles = leaderless(2), []
    for _ in range(YIELDS_MAX + 1):
        core.campaign()
        core.step(PreVoteRequest(1, 2, 2, 1, 1))
        roles.append(core.role)
    assert roles == [Role.FOLLOWER] * YIELDS_MAX + [Role.PRE_CANDIDATE]


def test_member_with_a_truncated_log_does_not_campaign_when_the_leader_disconnects() -> None:
    scenario = ensemble()
    for line in ("crash 2", "lose 2 2", "restart 2"):
        scenario.do(line)
    core = core_of(scenario, 2)
    core.step(Heartbeat(1, 2, 4, 0, 1))
    core.leader_unreachable(1)
    assert core.role is Role.FOLLOWER


def test_follower_keeps_its_leader_when_another_member_disconnects() -> None:
    core = core_of(ensemble(), 2)
    core.leader_unreachable(3)
    assert core.leader_id == 1


def test_member_is_not_removed_before_its_removal_is_committed() -> None:
    scenario = ensemble("nodes 3 learners=4")
    leader, leaving = core_of(scenario, 1), core_of(scenario, 4)
    scenario.do("change 1 remove 4")
    leader.step(PreVoteRequest(4, 1, 3, 0, 0))
    for _ in range(2):
        scenario.do("deliver to=4")
    assert 4 not in leaving.membership.member_ids
    assert not leaving.is_removed


def test_election_timeout_stays_the_same_while_elections_time_out() -> None:
    core = leaderless(1)
    core.campaign()
    core.set_election_timeout(10)
    term = core.term
    for _ in range(195):
        core.step(PreVoteReply(2, 1, core.term + 1, True))
        core.persisted(core.ready().number)
        core.tick()
    assert core.term == term + 20


def test_member_that_is_being_removed_grants_pre_votes_while_it_campaigns() -> None:
    core = leaderless(3)
    removal = Entry(2, 2, EntryKind.CONFIG, Membership.of([1, 2], next_id=4).encode())
    core.step(Append(1, 3, 2, 1, 1, (removal,), 1, 1))
    core.campaign()
    assert grants(core, PreVoteRequest(2, 3, 3, 2, 2)) == [True]
    assert core.role is Role.PRE_CANDIDATE
