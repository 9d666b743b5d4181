"""Tests of how a follower appends, truncates and commits entries, and installs snapshots."""

import pytest
from tests.unit.raft.ensemble import core_of, ensemble

from harness.scenarios.scenario_runner import is_empty
from raftkeeper.raft import (
    AcknowledgedEntryLost,
    Append,
    AppendReply,
    CommitOffer,
    Entry,
    EntryKind,
    HardState,
    Heartbeat,
    InitialState,
    InvariantViolation,
    Membership,
    MembershipTooNew,
    RaftConfig,
    RaftCore,
    SnapshotMeta,
    SnapshotOffer,
    VoteReply,
    VoteRequest,
)


def test_only_a_new_leaders_first_heartbeat_picks_a_new_election_timeout() -> None:
    core = core_of(ensemble(), 2)
    core.ready()
    core.step(Heartbeat(3, 2, 3, 0, 1))
    ready = core.ready()
    assert ready.reset_election_timeout
    core.persisted(ready.number)
    core.step(Heartbeat(3, 2, 3, 0, 2))
    assert not core.ready().reset_election_timeout


def test_committed_entry_cannot_be_truncated() -> None:
    core = core_of(ensemble(), 2)
    with pytest.raises(InvariantViolation, match="truncation index 2 must not be committed"):
        core.truncate_from(2)


def test_snapshot_covered_by_the_log_only_advances_the_commit_index() -> None:
    scenario = ensemble()
    core = core_of(scenario, 3)
    scenario.do("cut 2")
    scenario.do("propose 1 x")
    scenario.do("deliver")
    assert core.last_index == 3
    assert core.commit_index == 2
    meta = SnapshotMeta(3, 2, core.membership)
    assert not core.install_snapshot(meta)
    assert core.commit_index == 3
    assert not core.install_snapshot(meta)
    assert not core_of(scenario, 1).install_snapshot(SnapshotMeta(9, 2, core.membership))


def test_snapshot_from_newer_term_advances_term() -> None:
    core = RaftCore(RaftConfig(4, nonce=0), InitialState())
    assert core.install_snapshot(SnapshotMeta(9, 5, Membership.of([1, 2], [4])))
    ready = core.ready()
    assert (core.term, core.first_index, core.applied_index) == (5, 10, 9)
    assert ready.snapshot is not None
    assert ready.membership == core.membership_at(9) == Membership.of([1, 2], [4])
    assert ready.messages == ready.messages_after_persist == ()


def test_config_index_is_the_same_with_or_without_snapshot() -> None:
    scenario = ensemble("nodes 3 learners=4")
    for line in ("change 1 priority 2 5", "settle", "cut 4", "propose 1 x", "settle", "snapshot 1"):
        scenario.do(line)
    for line in ("heal", *("tick 1", "settle") * 3, "fetch 4", "settle", "crash 1", "restart 1"):
        scenario.do(line)
    cores = [core_of(scenario, member) for member in (1, 2, 4)]
    assert [core.config_index for core in cores] == [3, 3, 3]
    assert [core.memberships.index_at(core.applied_index) for core in cores] == [3, 3, 3]
    assert [core.first_index for core in cores] == [5, 1, 5]


def test_config_index_defaults_to_snapshot_index() -> None:
    old = SnapshotMeta(9, 5, Membership.of([1, 2], [4]))
    core = RaftCore(RaftConfig(4, nonce=0), InitialState())
    assert core.install_snapshot(old)
    assert core.config_index == 9
    found = InitialState(HardState(5, 0), 9, 5, old.membership, last_index=9)
    assert RaftCore(RaftConfig(4, nonce=0), found).config_index == 9


def test_repeated_snapshot_offers_start_only_one_fetch_at_a_time() -> None:
    core = core_of(ensemble(), 3)
    core.step(SnapshotOffer(1, 3, 2, 2))
    assert [type(message) for message in core.ready().messages] == [AppendReply]
    core.step(SnapshotOffer(1, 3, 2, 9))
    assert core.ready().snapshot_fetch is not None
    core.step(SnapshotOffer(1, 3, 2, 10))
    assert is_empty(core.ready())
    core.snapshot_failed()
    core.step(SnapshotOffer(1, 3, 2, 10))
    fetch = core.ready().snapshot_fetch
    assert fetch is not None
    assert fetch.covers_index == 10


def test_follower_commits_only_entries_that_match_leader() -> None:
    scenario = ensemble()
    core = core_of(scenario, 3)
    core.step(Append(1, 3, 2, 2, 2, (Entry(3, 2, 2, b"a"), Entry(4, 2, 2, b"b")), 2, 1))
    core.step(Append(2, 3, 3, 2, 2, (), 4, 1))
    assert (core.last_index, core.commit_index) == (4, 2)
    core.step(Append(2, 3, 3, 2, 2, (Entry(3, 2, 2, b"a"),), 4, 1))
    assert (core.last_index, core.commit_index) == (4, 3)


def test_truncated_entry_is_not_acknowledged() -> None:
    core = core_of(ensemble(), 3)
    core.step(Append(1, 3, 2, 2, 2, (Entry(3, 2, 2, b"a"),), 2, 1))
    core.step(Append(1, 3, 2, 3, 2, (Entry(4, 2, 2, b"b"),), 2, 1))
    core.step(Append(2, 3, 3, 3, 2, (Entry(4, 3, 2, b"c"), Entry(5, 3, 2, b"d")), 2, 1))
    sent = core.ready().messages_after_persist
    matches = [(reply.to, reply.match_index) for reply in sent if isinstance(reply, AppendReply)]
    assert matches == [(1, 3), (2, 5)]


def test_rewritten_entry_is_durable_only_after_its_second_write() -> None:
    """Write an entry, truncate it and write it again. The first write must not make the entry durable."""
    core = core_of(ensemble(), 3)
    numbers = []
    for leader, term, entry in (
        (1, 2, Entry(3, 2, 2, b"a")),
        (2, 3, Entry(3, 3, 2, b"b")),
        (1, 4, Entry(3, 2, 2, b"a")),
    ):
        # The leader of term 4 resends the entry from term 2, followed by an entry from its own term.
        own = (Entry(4, 4, 1, b""),) if term == 4 else ()
        core.step(Append(leader, 3, term, 2, 2, (entry, *own), 2, 1))
        numbers.append(core.ready().number)
    core.persisted(numbers[0])
    assert core.persisted_index == 2
    core.persisted(numbers[2])
    assert core.persisted_index == 4


def test_unsupported_feature_level_raises_membership_too_new() -> None:
    raised = Membership.of([1, 2, 3], level=2)
    core = core_of(ensemble(), 3)
    entry = Entry(3, 2, EntryKind.CONFIG, raised.encode())
    with pytest.raises(MembershipTooNew, match="this member supports up to 1"):
        core.step(Append(1, 3, 2, 2, 2, (entry,), 2, 1))
    with pytest.raises(MembershipTooNew, match="uses feature level 2"):
        RaftCore(RaftConfig(4, nonce=0), InitialState()).install_snapshot(
            SnapshotMeta(9, 5, raised)
        )
    found = InitialState(snapshot_index=9, snapshot_term=5, membership=raised, last_index=9)
    with pytest.raises(MembershipTooNew, match="uses feature level 2"):
        RaftCore(RaftConfig(3, nonce=0), found)


def follower_with_uncommitted_entries() -> RaftCore:
    """Return member 3, with the durable entries 3 and 4 of term 2 after the commit index."""
    core = core_of(ensemble(), 3)
    core.step(Append(1, 3, 2, 2, 2, (Entry(3, 2, 2, b"a"), Entry(4, 2, 2, b"b")), 2, 1))
    core.persisted(core.ready().number)
    return core


@pytest.mark.parametrize(("leader", "term", "committed"), [(1, 2, 4), (2, 3, 2)])
def test_commit_offer_applies_only_to_entries_from_the_same_leader(
    leader: int, term: int, committed: int
) -> None:
    core = follower_with_uncommitted_entries()
    core.step(CommitOffer(leader, 3, term, 4))
    assert core.commit_index == committed


def test_snapshot_keeps_the_acknowledged_entries_after_it() -> None:
    core = follower_with_uncommitted_entries()
    assert not core.install_snapshot(SnapshotMeta(3, 2, core.membership))
    assert (core.applied_index, core.last_index) == (2, 4)


def test_conflict_with_an_acknowledged_entry_reveals_a_rolled_back_disk() -> None:
    core = follower_with_uncommitted_entries()
    core.step(Heartbeat(2, 3, 3, 3, 2))
    core.step(Heartbeat(2, 3, 3, 0, 1))  # delayed
    with pytest.raises(AcknowledgedEntryLost, match="entry 3 differs from the committed entry"):
        core.step(Append(2, 3, 3, 2, 2, (Entry(3, 3, 2, b"c"),), 3, 1))


def test_snapshot_is_acknowledged_only_after_the_log_restart_is_durable() -> None:
    core = core_of(ensemble(), 3)
    assert core.install_snapshot(SnapshotMeta(9, 2, core.membership))
    ready = core.ready()
    assert ready.messages == ()
    assert ready.messages_after_persist == (AppendReply(3, 1, 2, 9, True, 9, 0, 0),)


def test_late_snapshot_or_append_does_not_roll_back_a_compacted_log() -> None:
    core = core_of(ensemble(), 3)
    assert core.install_snapshot(SnapshotMeta(9, 2, core.membership))
    assert not core.install_snapshot(SnapshotMeta(5, 2, core.membership))
    core.step(Append(1, 3, 2, 8, 2, (Entry(9, 2, 2, b"a"), Entry(10, 2, 2, b"b")), 8, 1))
    assert (core.commit_index, core.last_index) == (9, 10)


def test_vote_survives_a_truncation_and_is_durable_with_a_later_write() -> None:
    core = follower_with_uncommitted_entries()
    core.step(VoteRequest(2, 3, 4, 3, 3, True))
    core.step(Append(2, 3, 4, 2, 2, (Entry(3, 3, 2, b"c"),), 2, 1))
    assert VoteReply(3, 2, 4, True) in core.ready().messages_after_persist
    core.step(Append(2, 3, 4, 3, 3, (Entry(4, 4, 1, b""),), 2, 1))
    core.persisted(core.ready().number)
    assert core.is_vote_durable


def test_commit_offer_does_not_hide_entries_that_wait_to_be_persisted() -> None:
    core = core_of(ensemble(), 3)
    core.step(Append(1, 3, 2, 2, 2, (Entry(3, 2, 2, b"a"),), 2, 1))
    core.step(CommitOffer(1, 3, 2, 3))
    assert core.may_have_ready
