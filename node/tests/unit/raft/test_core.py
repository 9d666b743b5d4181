"""Tests of the single-member Raft behavior that the transcripts in tests/scenarios do not cover."""

import pytest

from harness.raft_checks import check_core
from harness.scenarios.scenario_runner import is_empty
from raftkeeper.raft import (
    Append,
    Entry,
    EntryKind,
    HardState,
    InitialState,
    InvariantViolation,
    Membership,
    NotLeader,
    RaftConfig,
    RaftCore,
    Ready,
    Role,
    SnapshotMeta,
)


def leader() -> RaftCore:
    """Return a sole voter that is the leader and has applied its no-op entry."""
    core = RaftCore(RaftConfig(1, cache_bytes_max=100, nonce=0), InitialState())
    core.bootstrap(Membership.of([1]))
    core.tick()
    settle(core)
    assert core.role is Role.LEADER
    return core


def settle(core: RaftCore) -> None:
    """Handle each `Ready` batch until the core has no more work."""
    while core.may_have_ready:
        ready = core.ready()
        core.persisted(ready.number)
        if ready.committed:
            core.applied(ready.committed[-1].index)
        check_core(core)


def test_own_vote_counts_only_when_durable_in_current_term() -> None:
    core = RaftCore(RaftConfig(1, nonce=0), InitialState())
    core.bootstrap(Membership.of([1]))
    core.campaign()
    first = core.ready()
    core.campaign()
    core.persisted(first.number)
    assert core.role is Role.CANDIDATE
    second = core.ready()
    assert second.hard_state == HardState(3, 1)
    core.persisted(second.number)
    assert core.role is Role.LEADER


def test_entry_commits_only_when_durable() -> None:
    core = leader()
    index = core.propose(b"x")
    ready = core.ready()
    assert is_empty(core.ready())
    assert core.commit_index == index - 1
    core.persisted(ready.number)
    assert core.commit_index == index


def test_persisting_a_ready_also_persists_earlier_ones() -> None:
    core = leader()
    core.propose(b"a")
    first = core.ready()
    core.propose(b"b")
    core.propose(b"c")
    second = core.ready()
    core.persisted(second.number)
    core.persisted(first.number)
    assert [entry.payload for entry in core.ready().committed] == [b"a", b"b", b"c"]


def test_uncached_committed_entries_are_returned_as_an_index_range() -> None:
    core = leader()
    for _ in range(10):
        core.propose(b"x" * 50)
        settle(core)
    initial = InitialState(
        hard_state=HardState(core.term, core.vote),
        term_starts=((1, 1), (2, 2)),
        last_index=core.last_index,
        configs=((1, Membership.of([1]).encode()),),
    )
    again = RaftCore(RaftConfig(1, nonce=0), initial)
    again.tick()
    again.persisted(again.ready().number)
    again.persisted(again.ready().number)
    ready = again.ready()
    assert ready.committed_on_disk == (1, 12)
    assert [(entry.index, entry.kind) for entry in ready.committed] == [(13, EntryKind.NOOP)]


def test_bootstrap_entry_always_has_term_1() -> None:
    """A higher term would let a freshly bootstrapped log appear newer than one with committed entries."""
    for hard_state in HardState(0, 0), HardState(1, 2), HardState(7, 1):
        core = RaftCore(RaftConfig(1, nonce=0), InitialState(hard_state=hard_state))
        core.bootstrap(Membership.of([1, 2, 3]))
        assert core.term_at(1) == 1
        assert core.term == max(hard_state.term, 1)


def test_propose_and_read_fail_without_a_leader() -> None:
    core = RaftCore(RaftConfig(1, nonce=0), InitialState())
    for call in (lambda: core.propose(b""), lambda: core.read_index(1)):
        with pytest.raises(NotLeader, match="unknown"):
            call()
    assert str(NotLeader(3)).endswith("leader is 3")


def test_misuse_of_the_core_api_raises_an_error() -> None:
    core = leader()
    with pytest.raises(InvariantViolation, match="Ready 99 must be issued"):
        core.persisted(99)
    with pytest.raises(InvariantViolation, match="must be between"):
        core.applied(99)
    with pytest.raises(InvariantViolation, match="must already be applied"):
        core.compact(99)
    with pytest.raises(InvariantViolation, match="only voters"):
        RaftCore(RaftConfig(1, nonce=0), InitialState()).campaign()


def test_pre_vote_without_responses_does_not_advance_the_term() -> None:
    core = RaftCore(RaftConfig(1, election_ticks=50, nonce=0), InitialState())
    core.bootstrap(Membership.of([1, 2, 3]))
    core.set_election_timeout(2)
    core.tick()
    core.tick()
    settle(core)
    assert (core.role, core.term, core.commit_index) == (Role.PRE_CANDIDATE, 1, 0)


def test_leader_does_not_campaign_on_tick() -> None:
    core = leader()
    for _ in range(100):
        core.tick()
    assert core.term == 2
    assert is_empty(core.ready())


def test_log_queries_reflect_appends_and_compaction() -> None:
    core = leader()
    core.propose(b"x")
    settle(core)
    assert (core.first_index, core.last_index, core.persisted_index) == (1, 3, 3)
    assert [core.term_at(index) for index in (1, 2, 3)] == [1, 2, 2]
    assert core.membership_at(3) == core.membership == Membership.of([1])
    core.compact(2)
    assert core.first_index == 3
    assert core.membership_at(3) == Membership.of([1])


def test_hard_state_with_a_lower_term_than_the_log_is_rejected() -> None:
    with pytest.raises(InvariantViolation, match="hard state"):
        RaftCore(
            RaftConfig(1, nonce=0),
            InitialState(hard_state=HardState(1, 1), term_starts=((1, 2),), last_index=1),
        )


def test_entry_cache_is_bounded_while_apply_is_stalled() -> None:
    """A follower that is loading a snapshot applies no entries, but keeps receiving them from the leader."""
    core = RaftCore(RaftConfig(1, cache_bytes_max=1_000, nonce=0), InitialState())
    bootstrap = Entry(1, 1, EntryKind.CONFIG, Membership.of([1, 2, 3]).encode())
    core.step(Append(2, 1, 1, 0, 0, (bootstrap,), 0, 1))
    for index in range(2, 50):
        core.step(Append(2, 1, 1, index - 1, 1, (Entry(index, 1, 2, bytes(100)),), index - 1, 1))
        while core.may_have_ready:
            core.persisted(core.ready().number)
        check_core(core)
    cached = core.log.entries(core.log.first_cached, core.last_index)
    assert core.applied_index == 0
    assert core.log.first_cached > 1
    assert sum(len(entry.payload) for entry in cached) <= core.config.cache_bytes_max


def test_config_entries_older_than_the_snapshot_are_ignored_at_startup() -> None:
    initial = InitialState(
        hard_state=HardState(2, 1),
        snapshot_index=5,
        snapshot_term=2,
        membership=Membership.of([1]),
        term_starts=((1, 1), (2, 2)),
        last_index=7,
        configs=((1, Membership.of([9]).encode()), (6, Membership.of([1], [4]).encode())),
    )
    core = RaftCore(RaftConfig(1, nonce=0), initial)
    assert core.membership_at(5) == Membership.of([1])
    assert core.membership == Membership.of([1], [4])


def test_invariant_check_detects_a_commit_index_beyond_the_log() -> None:
    core = leader()
    core.commit_index = core.last_index + 1
    with pytest.raises(InvariantViolation, match="2: commit_index is within the log"):
        check_core(core)


def test_old_term_entry_commits_only_with_a_current_term_entry() -> None:
    """This is the commit rule of the Raft paper, section 5.4.2."""
    initial = InitialState(
        hard_state=HardState(1, 1),
        term_starts=((1, 1),),
        last_index=3,
        configs=((1, Membership.of([1]).encode()),),
    )
    core = RaftCore(RaftConfig(1, nonce=0), initial)
    core.tick()
    core.persisted(core.ready().number)
    assert core.role is Role.LEADER
    core.persisted(core.ready().number - 1)
    assert (core.persisted_index, core.commit_index) == (3, 0)
    core.persisted(2)
    assert core.ready().committed_on_disk == (1, 3)


def append_and_take_ready(core: RaftCore, *indexes: int) -> Ready:
    """Append entries in term 1 at these indexes, and return the next Ready."""
    for index in indexes:
        core.log.append(Entry(index, 1, 2, bytes(100)))
    return core.ready()


def follower() -> RaftCore:
    return RaftCore(
        RaftConfig(1, cache_bytes_max=10, nonce=0), InitialState(hard_state=HardState(4, 0))
    )


def test_entry_appears_in_only_one_ready_batch() -> None:
    core = follower()
    assert [entry.index for entry in append_and_take_ready(core, 1, 2).entries] == [1, 2]
    assert append_and_take_ready(core).entries == ()
    core.truncate_from(2)
    assert [entry.index for entry in append_and_take_ready(core, 2).entries] == [2]


def test_replacement_of_a_truncated_entry_is_not_yet_durable() -> None:
    core = follower()
    first = append_and_take_ready(core, 1, 2, 3)
    core.truncate_from(2)
    second = append_and_take_ready(core, 2)
    core.persisted(first.number)
    assert core.persisted_index == 1
    core.persisted(second.number)
    assert core.persisted_index == 2
    core.truncate_from(2)
    assert core.persisted_index == 1


def test_persist_notification_for_a_replaced_log_is_ignored() -> None:
    core = follower()
    _, second, third = (
        append_and_take_ready(core, 1),
        append_and_take_ready(core, 2),
        append_and_take_ready(core, 3, 4, 5),
    )
    core.persisted(second.number)
    assert core.persisted_index == 2
    core.replace_log(SnapshotMeta(4, 4, Membership.of([1, 2, 3])))
    core.persisted(third.number)
    assert core.persisted_index == 4


def test_only_durable_entries_are_evicted_from_the_cache() -> None:
    core = follower()
    first, _ = append_and_take_ready(core, 1), append_and_take_ready(core, 2, 3)
    core.commit(3)
    core.persisted(first.number)
    assert [entry.index for entry in core.ready().committed] == [1]
    assert core.log.first_cached == 2
