"""Tests for leadership transfers, on request and to preferred zones."""

from dataclasses import replace

from tests.decide.states import (
    NOW,
    break_pod,
    change_ensemble,
    change_member,
    change_node,
    change_pod,
    healthy_cluster,
    leaderless,
    want,
)
from tests.decide.states import decide_after_budget as decide

from raftkeeper_operator.decide.availability.leadership import best_new_leader, move_leader
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import TransferLeadership, UpdateMember
from raftkeeper_operator.observe.observed_state import ObservedState, TransferRequest

ZONED = want(healthy_cluster(zones=("a", "b", "c")), leader_zones=("b",))


def with_request(pod: str, state: ObservedState | None = None) -> ObservedState:
    return replace(state or healthy_cluster(), transfer_request=TransferRequest("t1", pod))


def test_requested_leadership_transfer_targets_the_named_pod() -> None:
    assert decide(with_request("x-2")).action == TransferLeadership(1, 3, 2, "t1")


def test_transfer_without_a_target_picks_the_most_up_to_date_voter() -> None:
    state = change_member(healthy_cluster(), 3, match_index=101)
    assert decide(with_request("", state)).action == TransferLeadership(1, 3, 2, "t1")


def test_transfer_to_the_current_leader_is_accepted() -> None:
    assert decide(with_request("x-0")).action == TransferLeadership(1, 1, 2, "t1")


def test_leadership_transfer_waits_while_its_target_is_down() -> None:
    plan = decide(with_request("x-2", break_pod(healthy_cluster(), "x-2")))
    assert (plan.action, plan.reason) == (None, "NoEligibleLeader")


def test_leadership_transfer_waits_while_another_transfer_is_in_progress() -> None:
    plan = decide(with_request("x-2", change_ensemble(healthy_cluster(), transferring=True)))
    assert (plan.action, plan.reason) == (None, "ChangeInProgress")


def test_leadership_transfer_waits_while_there_is_no_leader() -> None:
    assert decide(with_request("x-2", leaderless(healthy_cluster()))).action is None


def test_leader_candidates_are_ranked_by_zone_then_priority_then_log_length() -> None:
    state = change_member(healthy_cluster(zones=("a", "b", "c")), 3, match_index=200)

    def best(state: ObservedState) -> int:
        assert state.ensemble is not None
        found = best_new_leader(Facts(state), state.ensemble, lambda _: True)
        return found.id if found else 0

    assert best(state) == 3
    assert best(change_member(state, 2, priority=2)) == 2
    assert best(want(change_member(state, 2, priority=2), leader_zones=("c",))) == 3
    assert best(change_member(state, 2, priority=2, ineligible="slow disk")) == 3


def test_leader_moves_to_a_preferred_zone() -> None:
    assert decide(ZONED).action == TransferLeadership(1, 2, 2)


def test_unsafe_or_unnecessary_move_to_a_preferred_zone_is_skipped() -> None:
    for state in (
        break_pod(ZONED, "x-c-0"),
        change_pod(ZONED, "x-c-0", terminating=True),
        change_ensemble(ZONED, leader_since_ms=NOW - 1_000),
        change_ensemble(ZONED, leader_id=9),
        change_ensemble(ZONED, is_joint=True),
        want(ZONED, leader_zones=("d",)),
        change_member(ZONED, 2, ineligible="slow disk"),
        want(ZONED, leader_zones=("a",)),
    ):
        assert decide(state).action is None


def test_member_zone_is_updated_from_its_pod() -> None:
    state = change_member(healthy_cluster(zones=("a", "b", "c")), 2, zone="")
    assert decide(state).action == UpdateMember(2, "b", 7)
    assert decide(change_pod(healthy_cluster(), "x-1", zone="n")).action == UpdateMember(2, "n", 7)


def test_leadership_does_not_move_to_a_departing_member() -> None:
    assert move_leader(Facts(ZONED)) is not None
    assert move_leader(Facts(want(ZONED, zones=("a", "c")))) is None
    assert move_leader(Facts(change_node(ZONED, "x-b-0", draining=True))) is None
