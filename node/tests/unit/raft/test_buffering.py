"""Tests of entries that are applied and reported while the local disk is stalled.

See docs/design/consensus.md#serving-through-a-disk-stall.
"""

import pytest
from tests.unit.raft.ensemble import core_of, ensemble

from harness.scenarios.cluster_runner import ClusterScenario
from raftkeeper.raft import (
    Append,
    AppendReply,
    Entry,
    EntryKind,
    FollowerState,
    Heartbeat,
    InvalidMessage,
    InvariantViolation,
    RaftCore,
    Receipt,
)


def run(scenario: ClusterScenario, *stalled: int) -> None:
    """Exchange messages for a few rounds, in which the `stalled` members persist nothing."""
    for _ in range(8):
        for member in scenario.nodes:
            if member in stalled:
                core_of(scenario, member).buffer_entries()
            else:
                scenario.do(f"persist {member}")
            scenario.do(f"apply {member}")
        if scenario.network:
            scenario.do("deliver")


def receipts(core: RaftCore) -> list[int]:
    core.buffer_entries()
    return [message.up_to for message in core.ready().messages if isinstance(message, Receipt)]


@pytest.mark.parametrize("stalled", [1, 2], ids=["leader", "follower"])
def test_entries_are_applied_beyond_the_window_and_stay_cached_until_durable(stalled: int) -> None:
    scenario = ensemble(window_count=1, cache_bytes_max=1)
    core = core_of(scenario, stalled)
    for index in range(3, 8):
        scenario.do("forward 1 2 abc")
        run(scenario, stalled)
        assert (core.applied_index, core.persisted_index, core.log.first_cached) == (index, 2, 3)
    with pytest.raises(InvariantViolation, match="must be durable"):
        core.compact(3)
    core.persisted(core.persisted_number + 1)
    assert core.log.first_cached == core.persisted_index + 1 == 4
    scenario.do(f"persist {stalled}")
    assert core.log.cached_bytes == 0


@pytest.mark.parametrize(("size", "stalled"), [(1, [1]), (3, [1, 2]), (3, [2, 3]), (5, [3, 4, 5])])
def test_buffered_entries_count_toward_no_quorum(size: int, stalled: list[int]) -> None:
    scenario = ensemble(f"nodes {size}")
    run(scenario)
    scenario.do("forward 1 2 a")
    run(scenario, *stalled)
    assert {node.alive.commit_index for node in scenario.nodes.values()} == {2}
    followers = core_of(scenario, 1).followers()
    assert all(one.match_index == 2 for one in followers if one.member in stalled)


def test_entries_wait_for_the_disk_again_when_buffering_stops() -> None:
    scenario = ensemble()
    core = core_of(scenario, 1)
    scenario.do("propose 1 a")
    core.buffer_entries()
    core.stop_buffering()
    for command in ("deliver", "persist 2", "persist 3", "deliver"):
        scenario.do(command)
    assert (core.commit_index, core.applying_index) == (3, 2)


def test_lost_append_is_sent_again_during_the_stall() -> None:
    scenario = ensemble()
    for command in ("propose 1 a", "deliver", "propose 1 b", "drop to=2", "propose 1 c"):
        scenario.do(command)
    run(scenario, 2)
    assert core_of(scenario, 2).applied_index == 5


def test_stalled_member_follows_a_new_leader_without_voting() -> None:
    scenario = ensemble()
    scenario.do("transfer 1 2")
    run(scenario, 1)
    scenario.do("propose 2 a")
    run(scenario, 1)
    core = core_of(scenario, 1)
    assert (core.leader_id, core.applied_index, core.durable_hard_state.term) == (2, 4, 2)


def test_entries_lost_in_a_crash_are_sent_again() -> None:
    scenario = ensemble()
    scenario.do("propose 1 a")
    run(scenario, 2)
    for command in ("crash 2", "restart 2", "tick 1 2", "settle"):
        scenario.do(command)
    assert core_of(scenario, 2).persisted_index == 3


def test_receipt_covers_only_entries_that_were_compared_in_this_term() -> None:
    core = core_of(ensemble(), 2)
    core.step(Append(1, 2, 2, 2, 2, (Entry(3, 2, EntryKind.BATCH, b"a"),), 2, 1))
    core.ready()
    assert receipts(core) == [3]
    core.step(Heartbeat(3, 2, 3, 0, 1))
    assert receipts(core) == []
    core.step(Append(3, 2, 3, 2, 2, (), 2, 1))
    assert receipts(core) == [2]


def test_entry_that_replaces_a_buffered_one_is_not_buffered() -> None:
    core = core_of(ensemble(), 2)
    core.step(Append(1, 2, 2, 2, 2, (Entry(3, 2, EntryKind.BATCH, b"a"),), 2, 1))
    core.ready()
    core.buffer_entries()
    core.step(Append(3, 2, 3, 2, 2, (Entry(3, 3, EntryKind.BATCH, b"b"),), 3, 1))
    assert core.ready().committed == ()


def test_receipt_before_the_probed_entry_does_not_end_the_probe() -> None:
    scenario = ensemble()
    core = core_of(scenario, 1)
    for _ in range(3):
        scenario.do("propose 1 a")
    core.step(AppendReply(2, 1, 2, 5, False, 4, 2, 0))
    core.step(Receipt(2, 1, 2, 3))
    assert core.followers()[0].state is FollowerState.PROBE


def test_receipt_beyond_the_log_is_invalid() -> None:
    with pytest.raises(InvalidMessage, match="claims to have entry 3"):
        core_of(ensemble(), 1).step(Receipt(2, 1, 2, 3))


def test_member_is_ahead_of_its_disk_only_while_a_buffered_entry_is_not_durable() -> None:
    scenario, seen = ensemble(), []
    for command in ("propose 1 a", "stall 1", "persist 1"):
        scenario.run(command)
        seen.append(core_of(scenario, 1).is_ahead_of_disk)
    assert seen == [False, True, False]
