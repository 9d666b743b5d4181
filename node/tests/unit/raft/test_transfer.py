"""Tests of leadership transfer and of the choice of the next leader."""

import pytest
from tests.unit.raft.ensemble import core_of, ensemble

from harness.scenarios.cluster_runner import ClusterScenario
from raftkeeper.raft import (
    NO_MEMBER,
    NotLeader,
    RaftConfig,
    Role,
    TimeoutNow,
    TransferInProgress,
    TransferRejected,
    Update,
)


def let_catch_up(scenario: ClusterScenario) -> None:
    """Exchange enough messages for member 1 to consider its followers caught up."""
    scenario.do("tick 1 2")
    scenario.do("settle")


def test_invalid_leadership_transfer_is_rejected() -> None:
    scenario = ensemble("nodes 3 learners=4")
    core_of(scenario, 4).step(TimeoutNow(1, 4, 2))
    core_of(scenario, 2).step(TimeoutNow(3, 2, 2))
    assert core_of(scenario, 4).term == core_of(scenario, 2).term == 2
    with pytest.raises(TransferRejected, match="4 is not a voter"):
        core_of(scenario, 1).transfer(4)
    with pytest.raises(TransferRejected, match="1 is already the leader"):
        core_of(scenario, 1).transfer(1)
    with pytest.raises(NotLeader) as rejected:
        core_of(scenario, 2).transfer()
    assert rejected.value.leader_id == 1


def test_proposals_are_rejected_during_a_leadership_transfer() -> None:
    core = core_of(ensemble(), 1)
    assert (core.may_propose, core.transferee) == (True, NO_MEMBER)
    core.transfer(3)
    core.transfer(3)
    assert (core.may_propose, core.transferee) == (False, 3)
    with pytest.raises(
        TransferInProgress, match="from member 1 to member 3 is in progress; try again"
    ):
        core.propose(b"")


def test_preferred_leader_is_chosen_by_zone_then_priority() -> None:
    scenario = ensemble()
    core = core_of(scenario, 1)
    let_catch_up(scenario)
    assert core.preferred_leader == NO_MEMBER
    core.change(Update(3, "", "", 2), core.config_index)
    scenario.do("settle")
    assert core.preferred_leader == 3
    core.change(Update(2, "", "near", 0), core.config_index)
    scenario.do("settle")
    zoned = RaftConfig(1, preferred_zones=("near",), nonce=0)
    core.config, kept = zoned, core.config
    assert core.preferred_leader == 2
    core.config = kept
    core.transfer()
    assert core.transferee == 3
    scenario.do("settle")
    assert core_of(scenario, 3).role is Role.LEADER
    assert (core.preferred_leader, core.followers(), core.first_needed_index) == (NO_MEMBER, (), 6)


def test_only_the_given_reason_for_ineligibility_is_overlooked() -> None:
    scenario = ensemble()
    let_catch_up(scenario)
    core = core_of(scenario, 1)
    core.mark_ineligible(2, "its disk is full")
    core.mark_ineligible(3, "it lacks a link")
    assert core.find_transferee() == NO_MEMBER
    assert core.find_transferee(despite="it lacks a link") == 3


def test_transfer_picks_the_longest_log_if_no_follower_is_caught_up() -> None:
    scenario = ensemble()
    core = core_of(scenario, 1)
    scenario.do("change 1 priority 3 2")
    scenario.do("deliver to=2")
    scenario.do("persist 2")
    scenario.do("deliver from=2")
    assert [view.caught_up for view in core.followers()] == [False, False]
    assert core.preferred_leader == NO_MEMBER
    core.transfer()
    assert core.transferee == 2


def test_leadership_transfer_without_other_voters_is_rejected() -> None:
    core = core_of(ensemble("nodes 1"), 1)
    with pytest.raises(TransferRejected, match="no other voter"):
        core.transfer()
    assert core.preferred_leader == NO_MEMBER


def test_leader_being_removed_does_not_select_a_preferred_leader() -> None:
    scenario = ensemble()
    core = core_of(scenario, 1)
    scenario.do("change 1 remove 1")
    scenario.do("deliver")
    for member in (2, 3):
        scenario.do(f"persist {member}")
    scenario.do("deliver")
    assert core.role is Role.LEADER
    assert 1 not in core.membership.member_ids
    assert core.preferred_leader == NO_MEMBER


def test_leadership_is_not_transferred_to_a_learner_or_a_silent_voter() -> None:
    scenario = ensemble("nodes 3 learners=4")
    core = core_of(scenario, 1)
    for line in ("cut 2", "cut 3", f"tick 1 {core.config.election_ticks + 1}", "settle"):
        scenario.do(line)
    with pytest.raises(TransferRejected, match="no other voter is reachable"):
        core.transfer()
