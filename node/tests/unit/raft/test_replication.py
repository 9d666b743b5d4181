"""Tests of replication to followers from the entry cache, from disk and by snapshot."""

import pytest
from tests.unit.raft.ensemble import core_of, ensemble

from raftkeeper.raft import (
    Append,
    AppendReply,
    CommitOffer,
    DiskRead,
    Entry,
    FollowerState,
    Heartbeat,
    InvalidMessage,
    InvariantViolation,
    RaftCore,
)


def test_only_active_followers_delay_log_purging() -> None:
    scenario = ensemble()
    core = core_of(scenario, 1)
    scenario.do("cut 3")
    for _ in range(3):
        scenario.do("propose 1 x")
    scenario.do("settle")
    assert core.first_needed_index == 3
    for _ in range(11):
        scenario.do("tick 1")
        scenario.do("settle")
    assert core.first_needed_index == core.last_index + 1
    scenario.do("snapshot 1")
    scenario.do("heal")
    scenario.do("tick 1 2")
    scenario.do("settle")
    view = next(view for view in core.followers() if view.member == 3)
    assert view.state is FollowerState.SNAPSHOT
    scenario.do("propose 1 y")
    assert core.first_needed_index == 6


def test_failed_disk_read_is_retried_after_next_heartbeat() -> None:
    scenario = ensemble(cache_bytes_max=1, append_bytes_max=1)
    node = scenario.nodes[1]
    core = node.alive
    scenario.do("cut 3")
    for _ in range(3):
        scenario.do("propose 1 x")
        scenario.do("settle")
    scenario.do("heal")
    scenario.do("tick 1 2")
    scenario.do("deliver")
    for _ in range(4):
        scenario.do("deliver")
        if scenario.nodes[3].to_persist or scenario.nodes[3].to_send:
            scenario.do("persist 3")
    (disk_read,) = node.to_read
    node.to_read = []
    core.entries_read(DiskRead(9, 2, 1, 1), ())
    core.entries_read(disk_read._replace(first=1), ())
    core.entries_read(disk_read, ())
    scenario.do("state 1")
    assert node.to_read == []
    scenario.do("tick 1")
    assert node.to_read == [disk_read]
    with pytest.raises(InvariantViolation, match="disk read must return a prefix"):
        core.entries_read(disk_read, (Entry(disk_read.first + 1, 2, 2, b"x"),))
    core_of(scenario, 2).entries_read(disk_read, ())


def test_heartbeats_are_sent_at_the_configured_tick_interval() -> None:
    scenario = ensemble(heartbeat_ticks=3)
    core = core_of(scenario, 1)
    sent = []
    for _ in range(6):
        core.tick()
        sent.append(sum(isinstance(message, Heartbeat) for message in core.ready().messages))
    assert sent == [0, 0, 2, 0, 0, 2]


def notices(core: RaftCore) -> list[tuple[int, int]]:
    """Return (receiver, commit index) for each commit notification in the next `Ready`."""
    messages = core.ready().messages
    return [
        (notice.to, notice.up_to if isinstance(notice, CommitOffer) else notice.commit)
        for notice in messages
        if isinstance(notice, CommitOffer)
        or (isinstance(notice, Heartbeat) and not notice.sequence)
    ]


def acknowledge(core: RaftCore, index: int) -> None:
    """Deliver both followers' acknowledgements of all entries up to `index`."""
    for member in (2, 3):
        core.step(AppendReply(member, 1, core.term, index - 1, True, index, 0, 1))


def test_busy_leader_sends_commit_notifications_only_to_waiting_followers() -> None:
    core = core_of(ensemble(), 1)
    first = core.propose(b"x", [1, 2], in_stream=True)
    core.ready()
    acknowledge(core, first)
    assert notices(core) == [(2, first)]
    core.propose(b"y", [1], in_stream=True)
    appends = [message for message in core.ready().messages if isinstance(message, Append)]
    assert [(append.to, append.commit) for append in appends] == [(2, first), (3, first)]
    acknowledge(core, first + 1)
    assert notices(core) == []


def test_deferred_commit_notifications_are_sent_when_released() -> None:
    core = core_of(ensemble(), 1)
    first = core.propose(b"x", in_stream=True)
    core.ready()
    acknowledge(core, first)
    assert notices(core) == []
    core.release_notices()
    assert notices(core) == [(2, first), (3, first)]
    core.propose(b"y", in_stream=True)
    core.release_notices()
    core.ready()
    acknowledge(core, first + 1)
    assert notices(core) == [(2, first + 1), (3, first + 1)]


def test_waiting_follower_is_notified_of_each_commit() -> None:
    core = core_of(ensemble(), 1)
    first = core.propose(b"x", [2], in_stream=True)
    core.ready()
    core.propose(b"y", [2], in_stream=True)
    core.ready()
    acknowledge(core, first)
    assert notices(core) == [(2, first)]
    acknowledge(core, first + 1)
    assert notices(core) == [(2, first + 1)]


def test_stalled_follower_gets_a_snapshot_after_compaction() -> None:
    scenario = ensemble(window_count=1)
    core = core_of(scenario, 1)
    scenario.do("cut 3")
    for _ in range(3):
        scenario.do("propose 1 x")
        scenario.do("settle")
    scenario.do("snapshot 1")
    scenario.do("tick 1")
    view = next(view for view in core.followers() if view.member == 3)
    assert (view.state, view.next_index, core.first_index) == (FollowerState.SNAPSHOT, 4, 6)


def test_disk_read_is_dropped_if_the_follower_has_caught_up() -> None:
    scenario = ensemble(cache_bytes_max=1)
    node = scenario.nodes[1]
    scenario.do("cut 3")
    scenario.do("propose 1 x")
    scenario.do("settle")
    scenario.do("propose 1 y")
    scenario.do("settle")
    node.alive.step(AppendReply(3, 1, 2, 3, False, 2, 2, 1))
    scenario.do("deliver")
    node.alive.step(AppendReply(3, 1, 2, 2, True, 2, 0, 1))
    scenario.do("state 1")
    (disk_read,) = node.to_read
    assert (disk_read.first, disk_read.last) == (3, 4)
    node.alive.step(AppendReply(3, 1, 2, 2, True, 4, 0, 1))
    scenario.do("state 1")
    found = [node.disk.log[index] for index in (3, 4)]
    node.alive.entries_read(disk_read, found)
    assert not [m for m in node.alive.ready().messages if isinstance(m, Append)]


def reading_from_disk() -> tuple[RaftCore, DiskRead]:
    """Return a leader, and its request to read entries 3 to 5 for member 3."""
    scenario = ensemble(cache_bytes_max=0)
    for command in ("cut 3", *["propose 1 x"] * 3, "settle", "heal", "tick 1 2", *["deliver"] * 4):
        scenario.run(command)
    (disk_read,) = scenario.nodes[1].to_read
    assert (disk_read.first, disk_read.last) == (3, 5)
    return core_of(scenario, 1), disk_read


@pytest.mark.parametrize("indexes", [(2, 4), (4, 4), (3, 3), (3, 5)], ids=str)
def test_disk_read_that_returns_other_entries_stops_the_leader(indexes: tuple[int, ...]) -> None:
    core, disk_read = reading_from_disk()
    with pytest.raises(InvariantViolation, match="disk read must return a prefix"):
        core.entries_read(disk_read, [Entry(index, 2, 2, b"x") for index in indexes])


def test_entries_that_were_compacted_during_their_disk_read_are_not_sent() -> None:
    """The term before them is no longer known, and the follower would take the append for another history."""
    core, disk_read = reading_from_disk()
    core.compact(3)
    core.entries_read(disk_read, [Entry(3, 2, 2, b"x")])
    assert not [one for one in core.ready().messages if isinstance(one, Append)]


def test_entry_beyond_the_log_is_neither_counted_nor_committed() -> None:
    core = core_of(ensemble(), 1)
    with pytest.raises(InvalidMessage, match="member 2 claims to have entry 3"):
        core.step(AppendReply(2, 1, 2, 2, True, 3, 0, 1))
    with pytest.raises(InvariantViolation, match="commit index 3 must be within the log"):
        core.commit(3)


def test_late_rejection_does_not_interrupt_replication() -> None:
    core = core_of(ensemble(), 1)
    core.step(AppendReply(2, 1, 2, 2, False, 1, 1, 1))
    assert core.followers()[0].state is FollowerState.REPLICATE


def test_follower_gets_a_snapshot_if_only_its_next_entry_was_compacted() -> None:
    scenario = ensemble(window_count=1)
    for line in ("cut 3", "propose 1 a", "settle", "propose 1 b", "settle", "snapshot 1", "tick 1"):
        scenario.do(line)
    follower = core_of(scenario, 1).followers()[1]
    assert (follower.next_index, follower.state) == (4, FollowerState.SNAPSHOT)


@pytest.mark.parametrize("member", [1, 2], ids=["leader", "follower"])
def test_reports_about_a_member_that_is_not_a_follower_are_ignored(member: int) -> None:
    core = core_of(ensemble(), member)
    before = core.followers()
    core.note_contact(9, is_inbound=True)
    core.mark_ineligible(9, "its disk is slow")
    assert core.followers() == before


def test_duplicate_reply_does_not_hide_pending_work() -> None:
    core = core_of(ensemble(), 1)
    core.read_index(7)
    core.step(AppendReply(2, 1, 2, 1, True, 2, 0, 1))
    assert core.may_have_ready


def test_follower_tolerates_the_calls_that_a_leader_had_scheduled() -> None:
    core = core_of(ensemble(), 2)
    core.release_notices()
    assert core.transferee == core.find_transferee() == 0
