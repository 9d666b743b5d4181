"""Tests for the guards of the rules for scarce nodes. tests/model/test_scarcity.py has the complete flows."""

from dataclasses import replace
from typing import Any

import pytest
from tests.decide.states import (
    LONG_AGO,
    NOW,
    add_member,
    add_pod,
    add_volume,
    as_repair,
    break_pod,
    change_ensemble,
    change_member,
    change_pod,
    change_stateful_set,
    change_volume,
    disown,
    drop_pod,
    grant,
    healthy_cluster,
    leaderless,
    make_log,
    make_member,
    make_node,
    make_pod,
    make_stateful_set,
    make_volume,
    make_waiting,
    want,
    with_budget,
    with_logs,
    without_budget,
)
from tests.decide.test_backoff import with_backoff
from tests.observe.kubelet import after_exits

from raftkeeper_operator.decide.availability.capacity import is_held_by_cordon
from raftkeeper_operator.decide.availability.disruptions import reconcile_budget
from raftkeeper_operator.decide.availability.giving_way import (
    REPORT_WAIT_MS,
    give_way,
    why_new_member_waits,
)
from raftkeeper_operator.decide.availability.pods_not_running import explain_lack_of_room
from raftkeeper_operator.decide.availability.scale_up import awaits_rollout, pods_needed
from raftkeeper_operator.decide.facts import Facts, Slot
from raftkeeper_operator.decide.lifecycle.hibernation import wake
from raftkeeper_operator.decide.plan import (
    Action,
    DeleteEmptyVolume,
    DeletePod,
    RemoveMember,
    ScaleStatefulSet,
)
from raftkeeper_operator.decide.rollouts.rollback import failed_start
from raftkeeper_operator.decide.rollouts.rollout import roll_out
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import (
    Crash,
    ObservedState,
    RecoveryOrder,
    Rejection,
    Revisions,
    RollbackPlacement,
)
from raftkeeper_operator.report.cluster_conditions import evaluate_cluster
from raftkeeper_operator.report.verdict import with_stalled

WITHDRAW = ScaleStatefulSet("x", 3, "rv-x")
DELETE_CLAIM = DeleteEmptyVolume("data-x-3", "uid-data-x-3")
PENDING: dict[str, Any] = {
    "node": None,
    "running": False,
    "ready": False,
    "node_name": "",
    "unschedulable": "didn't match pod anti-affinity rules",
}


def placed(replicas: int = 3) -> ObservedState:
    """Return a healthy cluster in which x-N runs on node nN."""
    state = without_budget(healthy_cluster(replicas=replicas, requires_own_node=True))
    for number in range(replicas):
        state = change_pod(state, f"x-{number}", node_name=f"n{number}")
    return replace(state, open_nodes={f"n{number}": "" for number in range(replicas)})


def displace(state: ObservedState, pod: str, *nodes: str) -> ObservedState:
    """Make a member's pod unschedulable, with a volume that only `nodes` can mount."""
    state = change_pod(break_pod(state, pod, problem=""), pod, **PENDING)
    return change_volume(state, f"data-{pod}", node_names=frozenset(nodes))


def excluding(state: ObservedState, *nodes: str) -> ObservedState:
    """Let these open nodes not admit the voters' next pods."""
    return change_stateful_set(state, "x", excluded_nodes=frozenset(nodes))


def with_new_pod(state: ObservedState, **pod: Any) -> ObservedState:
    state = change_stateful_set(want(state, replicas=5), "x", replicas=4)
    state = add_pod(state, make_pod("x-3", None, ready=False))
    state = add_volume(state, make_volume("x-3", 0, unbound=not pod["node_name"]))
    return change_pod(state, "x-3", **pod)


def stolen(**pod: Any) -> ObservedState:
    """Return a cluster in which x-3, which is empty, runs on the only node that x-2 can use."""
    values = {"node": make_waiting("new"), "node_name": "n2", "scheduled_ms": LONG_AGO} | pod
    return with_new_pod(displace(placed(), "x-2", "n2"), **values)


def step_to_give_way(state: ObservedState) -> Action | None:
    plan = give_way(Facts(state))
    return plan.action if plan else None


# Giving way


def test_new_pod_loses_its_empty_claim_and_is_then_scaled_away() -> None:
    for state in (stolen(), leaderless(stolen())):
        assert decide(state).action == DELETE_CLAIM
        assert decide(change_volume(state, "data-x-3", terminating=True)).action == WITHDRAW


@pytest.mark.parametrize("label", [{"member_id": 9}, {"cluster_id": "before a recovery"}], ids=str)
def test_labeled_claim_is_kept(label: dict[str, Any]) -> None:
    assert step_to_give_way(change_volume(stolen(), "data-x-3", **label)) == WITHDRAW


def test_claim_is_kept_if_its_node_may_have_set_data_aside() -> None:
    assert step_to_give_way(stolen(node=replace(make_waiting("new"), recovery_epoch=1))) == WITHDRAW


def test_new_pod_gets_a_limited_time_to_report_its_disk() -> None:
    assert step_to_give_way(stolen(node=None, scheduled_ms=NOW - 1_000)) is None
    assert step_to_give_way(stolen(node=None, scheduled_ms=NOW - REPORT_WAIT_MS)) == WITHDRAW


@pytest.mark.parametrize("node", [None, make_node(4)])
def test_pod_that_may_be_a_voter_is_kept_while_there_is_no_leader(node: Any) -> None:
    assert step_to_give_way(leaderless(stolen(node=node))) is None


@pytest.mark.parametrize("bound", ["data-x-3", "log-x-3"])
def test_pod_with_only_one_of_two_claims_unbound_may_be_a_member(bound: str) -> None:
    state = with_new_pod(displace(want(placed(), log_bytes=1), "x-2", "n2"), **PENDING)
    log = make_volume("x-3", 0, name="log-x-3", is_log=True, unbound=True)
    state = leaderless(add_volume(state, log))
    assert step_to_give_way(state) == WITHDRAW
    assert step_to_give_way(change_volume(state, bound, unbound=False)) is None


def test_pod_that_the_leader_has_added_is_kept() -> None:
    learner = make_member(4, "x-3", "learner", incarnation="new")
    assert step_to_give_way(add_member(stolen(), learner)) is None


def test_pod_on_a_node_that_the_voter_cannot_use_stays_but_is_not_added() -> None:
    state = change_stateful_set(stolen(node_name="n3", scheduled_ms=1), "x", replicas=5)
    state = add_pod(state, make_pod("x-4", make_waiting("other"), ready=False, node_name="n4"))
    plan = decide(state)
    assert (plan.action, plan.target) == (None, "x-2")


def test_pending_pod_stays_unless_a_voter_needs_a_node() -> None:
    state = with_new_pod(placed(), **PENDING)
    assert step_to_give_way(state) is None
    assert step_to_give_way(break_pod(state, "x-1")) is None
    assert step_to_give_way(change_volume(displace(state, "x-1"), "data-x-1", lost=True)) is None
    on_failed_node = change_pod(state, "x-1", terminating=True, unready_since_ms=LONG_AGO)
    assert step_to_give_way(on_failed_node) is None
    for needy in (
        displace(state, "x-1"),
        drop_pod(state, "x-1"),
        change_pod(state, "x-1", terminating=True),
    ):
        assert step_to_give_way(needy) == WITHDRAW


def replacement_on_n2(**pod: Any) -> ObservedState:
    """Return a cluster in which x-1 has a new disk, and runs on the only node that x-2 can use."""
    state = break_pod(displace(placed(5), "x-2", "n2"), "x-1", problem="")
    state = change_volume(state, "data-x-1", member_id=0, cluster_id="", terminating=True)
    return change_pod(state, "x-1", node=make_waiting("new"), node_name="n2", **pod)


def test_pod_is_not_deleted_again_and_again_on_a_guess() -> None:
    late = replacement_on_n2(created_ms=NOW, scheduled_ms=NOW)
    assert step_to_give_way(late) == DeletePod("x-1", "uid-x-1")
    assert step_to_give_way(replace(late, open_nodes=None)) is None
    competitor = replacement_on_n2(scheduled_ms=LONG_AGO)
    assert step_to_give_way(replace(competitor, open_nodes=None)) == DeletePod("x-1", "uid-x-1")


def test_observer_that_was_there_first_keeps_its_node() -> None:
    state = want(displace(placed(), "x-2", "n2"), observers=1)
    state = change_pod(state, "x-2", created_ms=NOW)
    state = add_member(state, make_member(4, "x-observer-0", "learner"))
    observer = make_pod("x-observer-0", make_node(4), node_name="n2", scheduled_ms=LONG_AGO)
    assert step_to_give_way(add_pod(state, observer)) is None
    deletion = DeletePod("x-observer-0", "uid-x-observer-0")
    assert step_to_give_way(add_pod(state, replace(observer, scheduled_ms=NOW))) == deletion


def test_observer_that_has_just_been_added_keeps_its_claim() -> None:
    state = want(displace(placed(), "x-2", "n2"), observers=1)
    state = add_member(state, make_member(4, "x-observer-0", "learner", incarnation="new"))
    observer = make_pod("x-observer-0", make_waiting("new"), node_name="n2", scheduled_ms=NOW)
    state = add_volume(add_pod(state, observer), make_volume("x-observer-0", 0))
    assert step_to_give_way(state) == DeletePod("x-observer-0", "uid-x-observer-0")


def with_observer(state: ObservedState, **pod: Any) -> ObservedState:
    """Add an observer that has joined the ensemble."""
    state = add_member(want(state, observers=1), make_member(4, "x-observer-0", "learner"))
    return add_pod(state, make_pod("x-observer-0", make_node(4), **pod))


def test_observer_that_is_not_in_the_way_does_not_keep_a_new_pod_from_giving_way() -> None:
    assert step_to_give_way(with_observer(stolen(), node_name="n0")) == DELETE_CLAIM


def test_observer_in_backoff_does_not_keep_a_new_pod_from_giving_way() -> None:
    state = with_observer(stolen(), node_name="n2", scheduled_ms=NOW)
    state = with_backoff(state, DeletePod("x-observer-0", "uid-x-observer-0"))
    assert step_to_give_way(state) == DELETE_CLAIM


def test_observer_that_is_waited_for_does_not_keep_a_new_pod_from_giving_way() -> None:
    state = want(stolen(), observers=1)
    state = replace(state, stateful_sets=(*state.stateful_sets, make_stateful_set("x-observer", 1)))
    starting = make_pod("x-observer-0", None, ready=False, node_name="n2", scheduled_ms=NOW)
    state = add_volume(add_pod(state, starting), make_volume("x-observer-0", 0))
    alone = give_way(Facts(drop_pod(state, "x-3")))
    assert alone is not None
    assert (alone.action, alone.target) == (None, "x-observer-0")
    assert step_to_give_way(state) == DELETE_CLAIM


def test_observer_that_votes_does_not_give_way() -> None:
    state = add_member(displace(placed(), "x-2", "n2"), make_member(4, "x-observer-0"))
    promoted = make_pod("x-observer-0", make_node(4), node_name="n2", scheduled_ms=NOW)
    assert step_to_give_way(add_pod(state, promoted)) is None


def test_successor_in_another_zone_is_added_although_the_nodes_are_unknown() -> None:
    state = want(without_budget(healthy_cluster(zones=("a", "b", "c"))), zones=("a", "b", "d"))
    state = change_pod(break_pod(state, "x-c-0"), "x-c-0", **PENDING)
    state = replace(state, stateful_sets=(*state.stateful_sets, make_stateful_set("x-d", 1)))
    state = add_pod(state, make_pod("x-d-0", make_waiting("new"), ready=False, node_name="n"))
    assert decide(add_volume(state, make_volume("x-d-0", 0))).name == "AddLearner"


def test_scale_up_waits_for_new_requirements_only_if_a_pod_can_prove_them() -> None:
    state = want(placed(), replicas=5, revision="v2")
    state = replace(state, revisions=Revisions("v1", "", ("v1",), frozenset({"v2"})))
    assert state.ensemble is not None
    assert awaits_rollout(Facts(state), state.ensemble)
    elsewhere = tuple(replace(member, is_foreign=True) for member in state.ensemble.members)
    assert not awaits_rollout(Facts(state), replace(state.ensemble, members=elsewhere))


def test_pod_on_a_claim_that_is_not_the_clusters_own_is_kept_while_there_is_no_leader() -> None:
    assert step_to_give_way(leaderless(disown(stolen(node=None), "data-x-3"))) is None


def test_scaling_away_never_removes_a_pod_that_may_be_a_voter() -> None:
    state = change_volume(leaderless(stolen()), "data-x-3", terminating=True)
    state = add_volume(change_stateful_set(state, "x", replicas=5), make_volume("x-4", 0))
    assert step_to_give_way(state) == DeletePod("x-3", "uid-x-3")


def test_voter_with_a_new_disk_is_not_scaled_away() -> None:
    state = break_pod(displace(placed(), "x-1", "n1"), "x-2", problem="")
    state = change_pod(state, "x-2", node=make_waiting("new"), node_name="n1")
    assert step_to_give_way(state) == DeletePod("x-2", "uid-x-2")


def test_last_pod_of_a_stateful_set_is_not_scaled_away_only_to_be_woken() -> None:
    state = leaderless(displace(placed(), "x-2", "n2"))
    state = replace(state, stateful_sets=(*state.stateful_sets, make_stateful_set("x-a", 1)))
    state = add_pod(state, make_pod("x-a-0", make_waiting("new"), ready=False, node_name="n2"))
    state = add_volume(state, make_volume("x-a-0", 9))
    assert step_to_give_way(state) == DeletePod("x-a-0", "uid-x-a-0")


def test_pod_keeps_a_node_that_would_not_help_the_voter() -> None:
    beside_a_voter = change_volume(stolen(node_name="n1"), "data-x-2", node_names=None)
    cordoned = change_pod(stolen(cordoned=True), "x-2", created_ms=NOW)
    refused = change_stateful_set(drop_pod(replacement_on_n2(), "x-2"), "x", creation_error="quota")
    for state in (beside_a_voter, cordoned, refused):
        assert step_to_give_way(state) is None


def test_replacement_is_not_added_on_the_node_of_another_voter() -> None:
    facts = Facts(replacement_on_n2())
    assert why_new_member_waits(facts, Slot("x", 1)) == "x-2 needs its place"
    assert not why_new_member_waits(
        Facts(change_pod(facts.state, "x-1", node_name="n1")), Slot("x", 1)
    )


def test_pod_is_not_in_the_way_on_a_node_that_would_not_admit_the_voter() -> None:
    state = change_pod(replacement_on_n2(), "x-2", created_ms=NOW)
    assert step_to_give_way(state) == DeletePod("x-1", "uid-x-1")
    assert step_to_give_way(excluding(state, "n2")) is None


def test_replacement_does_not_wait_for_a_leaving_voter_because_of_a_tainted_node() -> None:
    state = change_pod(break_pod(placed(), "x-2", problem=""), "x-2", **PENDING)
    state = replace(want(state, zones=("a",), requires_zones=False), open_nodes={"spare": ""})
    assert why_new_member_waits(Facts(state), Slot("x-a", 0)) == "x-2 must run first"
    assert not why_new_member_waits(Facts(excluding(state, "spare")), Slot("x-a", 0))


def test_replacements_do_not_give_way_to_each_other() -> None:
    assert step_to_give_way(change_volume(replacement_on_n2(), "data-x-2", unbound=True)) is None


# Scaling up


@pytest.mark.parametrize(
    ("voters", "epoch", "needed"), [(1, 0, 4), (1, 9, 1), (2, 0, 1), (3, 9, 2)]
)
def test_only_a_repair_begins_before_all_pods_run(voters: int, epoch: int, needed: int) -> None:
    state = change_ensemble(want(placed(voters), replicas=5), recovery_epoch=epoch)
    assert state.ensemble is not None
    assert pods_needed(Facts(state), state.ensemble) == needed


def test_pods_of_a_scale_up_that_cannot_begin_do_not_use_up_the_budget() -> None:
    state = with_new_pod(healthy_cluster(), node=make_waiting("a"), node_name="n3")
    assert reconcile_budget(Facts(state)) is None
    state = want(add_pod(state, make_pod("x-4", make_waiting("b"), ready=False)), revision="v2")
    assert reconcile_budget(Facts(state)) is not None
    state = replace(state, revisions=Revisions("v1", "", ("v1",), frozenset({"v2"})))
    assert reconcile_budget(Facts(state)) is None


# Scaling down


def test_surplus_voters_leave_without_a_grant_only_to_free_a_node() -> None:
    state = want(placed(5), replicas=3)
    needy = displace(state, "x-1", "n3")
    assert decide(needy).action == RemoveMember(5, 7)
    for blocked in (
        displace(state, "x-1", "elsewhere"),
        displace(needy, "x-2", "n4"),  # one of the three that stay is no quorum
        grant(needy, 3, "someone"),
        replace(needy, open_nodes=None),
    ):
        assert decide(blocked).name not in {"RemoveMember", "DrainMember"}


def test_replacement_of_a_surplus_voter_is_removed_once_its_volume_is_lost() -> None:
    state = add_member(placed(5), make_member(6, "x-4", "learner"))
    state = change_volume(displace(state, "x-4"), "data-x-4", lost=True, lost_since_ms=NOW)
    assert decide(state).action is None
    assert decide(want(state, replicas=3)).reason == "RemovingLearner"


# Stalled


def stall(state: ObservedState, waited_ms: int) -> str:
    """Return the reason and message of Stalled, or '', after the plan has been the same for `waited_ms`."""
    plan = decide(state)
    previous = replace(state.previous, plan_reason=plan.reason, plan_since_ms=NOW - waited_ms)
    verdicts = with_stalled(evaluate_cluster(replace(state, previous=previous), plan)[1])
    return next((": ".join(one[2:]) for one in verdicts if one[0] == "Stalled"), "")


def test_pod_without_a_node_is_named_at_once_but_stalls_the_cluster_only_at_the_deadline() -> None:
    state = with_new_pod(placed(), **PENDING)
    assert decide(state).message.startswith("x-3 cannot run: unschedulable")
    assert not stall(state, 599_000)
    assert not stall(change_pod(state, "x-3", created_ms=NOW - 599_000), 600_000)
    assert stall(state, 600_000).endswith(
        "Add a node, or set placement.nodeAntiAffinity to Preferred, "
        "or revert the change of the spec that added this pod"
    )


def test_voter_without_a_node_gets_only_advice_that_works_for_it() -> None:
    message = stall(displace(placed(), "x-2", "n2"), 600_000)
    assert message.endswith("Make room on node n2, which has its volume, and uncordon that node")


def test_only_a_learner_is_advised_to_release_a_node_that_another_pod_has_taken() -> None:
    state = add_member(stolen(), make_member(4, "x-3", "learner"))
    state = change_volume(displace(state, "x-3", "n0"), "data-x-3", cluster_id="ours")

    def advice(one: ObservedState, pod: str = "x-3") -> str:
        return explain_lack_of_room(Facts(one), Slot.of(pod)).message

    assert "Release it from node n0" in advice(state)
    assert "Make room" in advice(displace(state, "x-3", "free"))
    assert "to Preferred, because" in advice(leaderless(state))
    assert "to Preferred, because" in advice(displace(state, "x-2", "n0"), "x-2")


def test_lost_volume_that_will_be_replaced_stalls_nothing() -> None:
    state = displace(placed(), "x-2")
    state = change_volume(state, "data-x-2", lost=True, lost_since_ms=NOW - 600_000)
    assert not stall(state, 600_000)
    assert "volume-lost.md" in stall(want(state, replace_after_ms=None), 600_000)


def test_cluster_is_not_stalled_while_a_learner_catches_up() -> None:
    state = change_stateful_set(with_new_pod(placed(), **PENDING), "x", replicas=5)
    state = add_pod(state, make_pod("x-4", make_node(4), ready=False, progressed_ms=NOW))
    assert not stall(add_member(state, make_member(4, "x-4", "learner", caught_up=False)), 600_000)


def test_stalled_learner_stalls_the_cluster_and_names_the_way_out() -> None:
    state = with_new_pod(placed(), node=make_waiting("life-4"), node_name="n3")
    state = add_member(state, make_member(4, "x-3", "learner", active=False, caught_up=False))
    assert not stall(change_pod(state, "x-3", progressed_ms=NOW), 600_000)
    assert stall(state, 600_000).startswith("LearnerStalled: member 4 of x-3")
    caught_up = change_member(state, 4, active=True, caught_up=True)
    assert stall(caught_up, 600_000)
    assert not stall(change_pod(caught_up, "x-3", ready=True), 600_000)
    changed = change_pod(want(state, revision="v2"), "x-3", revision="v2")
    assert stall(changed, 600_000).endswith("If the change is the cause, revert it")
    for without_change in (want(state, revision="v2"), want(changed, revision="v1")):
        assert stall(without_change, 600_000).endswith("learner-stalled.md")
    assert stall(displace(state, "x-3", "n3"), 600_000).startswith("PodUnschedulable: x-3")


def test_refused_learner_stalls_a_rollout_that_the_budget_would_block() -> None:
    state = want(healthy_cluster(), replicas=5, revision="v2")
    state = change_stateful_set(state, "x", replicas=4, revision="v2", creation_error="quota")
    state = add_member(state, make_member(4, "x-3", "learner", active=False, caught_up=False))
    previous = replace(state.previous, rejections={"x-3": Rejection("v2", LONG_AGO)})
    state = with_budget(replace(state, previous=previous), 3)
    assert stall(state, 600_000).startswith("PodRejected: x-3")
    assert decide(without_budget(state)).name == "RequestGrant"


def test_retained_volume_stalls_the_cluster() -> None:
    state = add_volume(placed(), make_volume("x-3", 4, retired_ms=LONG_AGO))
    assert stall(want(state, replicas=5, when_scaled="Retain"), 0).startswith("VolumeRetained")


# Rolling back


def on_nodes(*names: str) -> RollbackPlacement:
    return RollbackPlacement(dict.fromkeys(names, LONG_AGO), requires_own_node=True)


def on_new_revision(**pod: Any) -> ObservedState:
    """Return a cluster in which x-2 has just been recreated with revision v2, and is not ready."""
    state = change_stateful_set(want(placed(), revision="v2"), "x", revision="v2")
    state = replace(state, revisions=Revisions("v1", "", ("v1", "v2"), frozenset({"v2"})))
    state = replace(state, rollback_placement=on_nodes("n0", "n1", "n2"))
    state = break_pod(state, "x-2", problem="")
    return change_pod(state, "x-2", revision="v2", created_ms=NOW, unready_since_ms=NOW, **pod)


def outage(state: ObservedState, since_ms: int = LONG_AGO) -> ObservedState:
    """Take x-1 down too, which leaves only x-0."""
    return leaderless(break_pod(state, "x-1"), since_ms)


def overdue(state: ObservedState) -> ObservedState:
    return replace(state, now_ms=NOW + 600_000)


def test_revision_that_cannot_start_is_rolled_back_early_only_in_an_outage() -> None:
    state = on_new_revision(cannot_start=True, problem="ErrImagePull")
    assert decide(replace(state, now_ms=NOW + 599_000)).name != "RejectRevision"
    assert decide(overdue(state)).name == "RejectRevision"
    assert decide(outage(state)).name == "RejectRevision"


def test_revision_that_cannot_start_is_rolled_back_at_once_in_a_new_outage() -> None:
    state = on_new_revision(cannot_start=True, problem="ErrImagePull")
    assert decide(outage(state, NOW)).name == "RejectRevision"


def test_revision_that_is_ready_between_its_crashes_is_rolled_back_at_the_third_in_an_outage() -> (
    None
):
    state = outage(on_new_revision(), NOW)
    for pod in (after_exits(3, "terminated"), after_exits(3, "waiting")):
        assert decide(change_pod(state, "x-2", **pod)).name == "RejectRevision"
    for pod in (after_exits(2, "terminated"), after_exits(2, "waiting"), after_exits(2, "running")):
        assert decide(change_pod(state, "x-2", **pod)).name != "RejectRevision"


def test_revision_is_not_blamed_for_the_crashes_of_an_old_pod() -> None:
    state = change_pod(outage(on_new_revision()), "x-1", **after_exits(3))
    assert failed_start(Facts(state)) is None


def test_revision_is_not_blamed_for_an_outage_while_it_may_still_start() -> None:
    loading = on_new_revision(running=True, node=replace(make_node(3), state="starting"))
    rebooted = on_new_revision(problem="exit code 255")
    for state in (loading, rebooted):
        assert failed_start(Facts(outage(state))) is None


def test_lack_of_room_gets_the_whole_deadline_even_in_an_outage() -> None:
    pending = on_new_revision(**PENDING)
    for state in (pending, outage(pending)):
        assert decide(replace(state, now_ms=NOW + 599_000)).action is None
        assert decide(overdue(state)).name == "RejectRevision"


def test_rollback_needs_a_node_that_admits_the_old_revision_and_not_the_new_one() -> None:
    state = overdue(on_new_revision(**PENDING))
    assert decide(excluding(state, "n2")).name == "RejectRevision"
    under_pressure = replace(on_nodes("n0", "n1", "n2"), excluded_nodes=frozenset({"n2"}))
    assert decide(replace(state, rollback_placement=under_pressure)).name != "RejectRevision"


def test_outage_without_room_names_the_revert_at_once() -> None:
    for lacking in (on_new_revision(**PENDING), refused()):
        state = outage(lacking, NOW)
        plan = decide(state)
        ready, *_ = evaluate_cluster(state, plan)[1]
        for message in (plan.message, ready[3]):
            assert "no room for x-2" in message
            assert "revert the change, or it is rolled back after" in message


def test_outage_without_room_names_the_nodes_that_no_budget_protects() -> None:
    state = outage(on_new_revision(**PENDING))
    assert "Do not delete" not in decide(state).message
    local = change_volume(state, "data-x-2", node_names=frozenset({"n2"}))
    assert "Do not delete the nodes that have their volumes (n2)" in decide(local).message


def test_outage_without_room_promises_no_rollback_that_will_not_come() -> None:
    state = outage(on_new_revision(**PENDING))
    for kept in (want(state, on_failure="Pause"), break_pod(state, "x-0")):
        assert "which the operator does not roll back" in decide(kept).message
        assert decide(overdue(kept)).name != "RejectRevision"
    for manual in (want(state, strategy="OnDelete"), want(state, paused=True)):
        ready, *_ = evaluate_cluster(manual, decide(manual))[1]
        assert "upgrade.strategy set to Auto and paused set to false" in ready[3]


def test_revert_is_not_advised_for_an_outage_that_it_cannot_end() -> None:
    unchanged = outage(displace(placed(), "x-2", "n2"))
    lost = outage(break_pod(on_new_revision(**PENDING), "x-0"))
    for claim in ("data-x-0", "data-x-1"):
        lost = change_volume(lost, claim, lost=True)
    unreachable = leaderless(on_new_revision(**PENDING))
    unreachable = change_pod(change_pod(unreachable, "x-0", node=None), "x-1", node=None)
    for state in (unchanged, lost, unreachable):
        assert "revert" not in decide(state).message


def refused(recorded: Rejection | None = None) -> ObservedState:
    """Return a cluster whose quota refuses x-2 on revision v2. `recorded` is what the status says about it."""
    state = change_stateful_set(drop_pod(on_new_revision(), "x-2"), "x", creation_error="quota")
    known = {"x-2": recorded} if recorded else {}
    return replace(state, previous=replace(state.previous, rejections=known))


def test_deadline_of_a_refused_pod_counts_from_the_first_refusal_of_its_revision() -> None:
    assert decide(refused(Rejection("v2", NOW - 600_000))).name == "RejectRevision"
    for recorded in (None, Rejection("v2", NOW - 599_000), Rejection("v1", NOW - 600_000)):
        assert decide(refused(recorded)).action is None


def test_refusal_is_remembered_until_the_pod_exists() -> None:
    state = refused(Rejection("v2", LONG_AGO))
    without_event = change_stateful_set(state, "x", creation_error="")
    assert Facts(without_event).rejections == state.previous.rejections
    assert not Facts(add_pod(state, make_pod("x-2", None))).rejections
    assert not Facts(change_stateful_set(refused(), "x", creation_error="")).rejections


def with_dead_node(state: ObservedState) -> ObservedState:
    """Leave x-1, which is still young, terminating on a dead node."""
    state = change_pod(outage(state), "x-0", ready=False)
    return change_pod(state, "x-1", terminating=True, created_ms=NOW)


@pytest.mark.parametrize("revision", ["v1", "v3"])
@pytest.mark.parametrize("pod", [PENDING, {"cannot_start": True}])
def test_terminating_pod_holds_back_only_running_pods_in_an_outage(
    pod: dict[str, Any], revision: str
) -> None:
    state = with_dead_node(on_new_revision(**pod))
    state = change_stateful_set(want(state, revision=revision), "x", revision=revision)
    assert decide(state).action == DeletePod("x-2", "uid-x-2")
    assert decide(change_pod(state, "x-2", running=True, unschedulable="")).action is None


def test_only_a_pod_on_a_dead_node_needs_no_way_back() -> None:
    state = with_dead_node(on_new_revision(**PENDING))
    state = change_pod(state, "x-1", revision="v2", node_name="new")
    state = change_volume(state, "data-x-1", node_names=frozenset({"new"}))
    assert decide(overdue(state)).name == "RejectRevision"
    stopping = change_pod(overdue(state), "x-1", unready_since_ms=overdue(state).now_ms)
    assert decide(stopping).name != "RejectRevision"


def test_repair_is_kept_if_the_only_running_pod_is_on_a_dead_node() -> None:
    state = with_dead_node(break_pod(on_new_revision(**PENDING), "x-0"))
    assert failed_start(Facts(overdue(change_pod(state, "x-1", running=True)))) is None


def test_restarting_container_keeps_its_node_while_another_voter_terminates() -> None:
    state = as_repair(with_dead_node(change_pod(on_new_revision(), "x-2", revision="v1")))
    assert decide(state).action is None
    assert decide(change_pod(state, "x-2", cannot_start=True)).action == DeletePod("x-2", "uid-x-2")


def test_restarting_container_does_not_get_an_untried_image() -> None:
    state = want(on_new_revision(), on_failure="Pause")
    state = replace(state, revisions=replace(state.revisions, other_requirements=frozenset()))
    stopping = change_pod(state, "x-2", revision="v1", terminating=True)
    failed = change_pod(state, "x-2", cannot_start=True, created_ms=LONG_AGO)
    missing = drop_pod(state, "x-2")
    restart = DeletePod("x-1", "uid-x-1")
    for waiting in (*map(outage, (stopping, missing, failed)), break_pod(missing, "x-1")):
        assert decide(waiting).action is None
        assert decide(change_pod(waiting, "x-1", cannot_start=True)).action == restart
    proven = replace(missing, revisions=replace(state.revisions, good="v2"))
    assert decide(outage(proven)).action == restart
    refused = outage(change_stateful_set(missing, "x", creation_error="quota"))
    assert decide(refused).action is None
    assert decide(as_repair(refused)).action == restart


def with_sole_survivor(*losses: str) -> ObservedState:
    """Return an outage in which x-0 lacks the repair, and has a local volume. `losses` are those of x-1 and x-2."""
    state = as_repair(outage(on_new_revision()))
    state = change_pod(state, "x-0", ready=False)
    state = change_volume(state, "data-x-0", node_names=frozenset({"n0"}))
    for name, loss in zip(("x-1", "x-2"), losses, strict=True):
        state = change_pod(state, name, revision="v2", running=True, created_ms=LONG_AGO)
        if loss == "volume":
            state = change_volume(change_pod(state, name, **PENDING), f"data-{name}", lost=True)
        elif loss == "data":
            state = change_pod(state, name, node=make_waiting(name))
        elif loss == "node":
            state = change_pod(state, name, start_blocker="its node is not ready")
        elif loss == "mount":
            state = change_pod(state, name, running=False, start_blocker="no volumes")
    return state


@pytest.mark.parametrize("first", ["volume", "data", "node"])
@pytest.mark.parametrize("second", ["volume", "data", "node"])
def test_last_local_copy_keeps_its_node(first: str, second: str) -> None:
    state = with_sole_survivor(first, second)
    assert decide(state).action is None
    assert decide(change_pod(state, "x-0", running=False, node=None)).action is None
    with_crashing_sidecar = change_pod(state, "x-0", cannot_start=True)
    assert decide(with_crashing_sidecar).action is None


def test_last_local_copy_keeps_its_node_after_a_revert() -> None:
    state = want(with_sole_survivor("data", "data"), revision="v1")
    state = change_pod(change_stateful_set(state, "x", revision="v1"), "x-0", revision="v2")
    assert decide(state).action is None


def test_survivor_is_restarted_if_that_is_safe_or_may_be_the_repair() -> None:
    lost = with_sole_survivor("volume", "volume")
    for state in (
        with_sole_survivor("volume", "nothing"),
        want(with_sole_survivor("mount", "mount"), on_failure="Pause"),
        replace(change_pod(lost, "x-0", node=None), previous=replace(lost.previous, members=())),
        change_pod(lost, "x-0", running=False, cannot_start=True),
        replace(lost, revisions=replace(lost.revisions, other_requirements=frozenset())),
    ):
        assert decide(state).action == DeletePod("x-0", "uid-x-0")


def test_outdated_observer_without_a_node_returns_the_quota_of_a_voter() -> None:
    state = add_member(want(refused(), observers=1), make_member(4, "x-observer-0", "learner"))
    observers = replace(state.stateful_sets[0], name="x-observer", replicas=1, creation_error="")
    state = replace(state, stateful_sets=(*state.stateful_sets, observers))
    state = add_volume(
        add_pod(state, make_pod("x-observer-0", None)), make_volume("x-observer-0", 4)
    )
    state = outage(change_pod(state, "x-observer-0", **PENDING))
    assert step_to_give_way(state) == DeletePod("x-observer-0", "uid-x-observer-0")
    assert step_to_give_way(change_pod(state, "x-observer-0", revision="v2")) is None


def test_outage_restarts_no_voter_until_a_missing_pod_has_tried_the_new_requirements() -> None:
    state = as_repair(change_pod(outage(drop_pod(on_new_revision(), "x-2")), "x-0", ready=False))
    assert decide(state).action is None
    same_requirements = replace(state.revisions, other_requirements=frozenset())
    assert decide(replace(state, revisions=same_requirements)).name == "DeletePod"


def test_lack_of_room_is_never_rolled_back_to_nodes_that_may_be_gone() -> None:
    pending = on_new_revision(**PENDING)
    cordoned = change_volume(pending, "data-x-2", node_names=frozenset({"n9"}))
    only_other_pools = replace(pending, rollback_placement=on_nodes("n0", "n1"))
    nothing_runs = outage(break_pod(pending, "x-0"))
    only_new_runs = outage(change_pod(pending, "x-0", revision="v2"))
    for state in (cordoned, only_other_pools, nothing_runs, only_new_runs):
        assert failed_start(Facts(overdue(state))) is None


def test_voter_that_has_moved_is_rolled_back_only_if_an_old_node_is_free() -> None:
    state = overdue(on_new_revision(cannot_start=True, problem="ErrImagePull", node_name="new"))
    plan = decide(replace(state, rollback_placement=on_nodes("n0", "n1")))
    assert "whose nodes have no place for x-2" in plan.message
    plan = decide(replace(state, rollback_placement=on_nodes("n0", "n1", "n2")))
    assert plan.name == "RejectRevision"


def test_voters_that_must_share_a_node_are_not_rolled_back_to_separate_ones() -> None:
    state = overdue(on_new_revision(cannot_start=True, problem="ErrImagePull", node_name="n1"))
    assert decide(state).name == "RejectRevision"
    state = change_volume(state, "data-x-2", node_names=frozenset({"n1"}))
    assert "whose nodes have no place for x-2" in decide(state).message


def test_outage_restarts_no_voter_into_a_revision_that_has_no_room() -> None:
    state = replace(outage(on_new_revision(**PENDING)), rollback_placement=on_nodes())
    state = as_repair(change_pod(state, "x-0", ready=False))
    assert decide(state).action is None
    restart = DeletePod("x-1", "uid-x-1")
    assert decide(change_pod(state, "x-1", cannot_start=True)).action == restart
    assert decide(want(state, requires_own_node=False)).action == restart


def test_outage_does_not_hand_a_local_volume_to_a_drain() -> None:
    state = as_repair(outage(on_new_revision(running=True)))
    state = change_pod(state, "x-1", cordoned=True, node_name="n9")
    assert decide(state).action == DeletePod("x-1", "uid-x-1")
    state = change_volume(state, "data-x-1", node_names=frozenset({"n9"}))
    assert decide(state).action is None
    assert "uncordon that node" in stall(state, 600_000)


def test_revision_is_not_blamed_for_a_new_pod_or_for_the_place_that_it_took() -> None:
    later = NOW + 600_000
    state = with_new_pod(on_new_revision(ready=True), **PENDING, revision="v2")
    assert failed_start(Facts(replace(state, now_ms=later))) is None
    state = with_new_pod(on_new_revision(**PENDING), node=make_waiting("new"), node_name="n2")
    assert failed_start(Facts(overdue(outage(state)))) is None


def test_leader_that_the_operator_cannot_reach_is_no_outage() -> None:
    state = leaderless(on_new_revision(cannot_start=True))
    state = change_pod(change_pod(state, "x-0", node=None), "x-1", node=None)
    assert failed_start(Facts(state)) is None


def test_rollback_says_how_to_restore_the_pods_if_the_operator_may_not() -> None:
    state = want(on_new_revision(), strategy="OnDelete")
    state = replace(state, revisions=replace(state.revisions, rejected="v2"))
    assert stall(state, 0).endswith("set upgrade.strategy to Auto to restore x-2")


def test_rollback_names_the_last_crash_of_a_container_that_is_running_again() -> None:
    state = on_new_revision(running=True, last_crash=Crash(NOW, "exit code 2: bad setting"))
    failed = failed_start(Facts(replace(state, now_ms=NOW + 600_000)))
    assert failed == ("x-2", "exit code 2: bad setting")


# Restarts that would cost a voter its place


@pytest.mark.parametrize(
    ("name", "open_node", "is_held"),
    [("x-0", "n1", True), ("x-0", "spare", False), ("x-observer-0", "n1", False)],
)
def test_cordon_holds_a_voter_in_an_outage_if_the_other_nodes_are_taken(
    name: str, open_node: str, is_held: bool
) -> None:
    state = replace(leaderless(want(placed(), revision="v2")), open_nodes={open_node: ""})
    pod = make_pod(name, None, node_name="n0", cordoned=True)
    assert is_held_by_cordon(Facts(state), pod) == is_held


@pytest.mark.parametrize(
    ("other_requirements", "reason"), [((), "DisruptionBlocked"), (("v2",), "RestartingPod")]
)
def test_sole_voter_restarts_beside_a_refused_pod_only_if_that_may_make_room(
    other_requirements: tuple[str, ...], reason: str
) -> None:
    state = want(placed(1), replicas=3, revision="v2")
    state = change_stateful_set(state, "x", replicas=2, revision="v2", creation_error="quota")
    revisions = replace(state.revisions, other_requirements=frozenset(other_requirements))
    plan = roll_out(Facts(replace(state, revisions=revisions)))
    assert plan is not None
    assert plan.reason == reason


def test_voter_is_not_told_to_make_room_on_the_node_of_another_voter() -> None:
    assert "Make room on node n2" in decide(displace(placed(), "x-2", "n2")).message
    message = decide(displace(placed(), "x-2", "n1")).message
    assert "to Preferred, because another member runs on node n1" in message


def with_emptied_stateful_set(state: ObservedState) -> ObservedState:
    """Add the StatefulSet x-b, which has no replicas, and a volume that is not retired yet."""
    emptied = replace(state.stateful_sets[0], name="x-b", replicas=0, creation_error="")
    state = replace(state, stateful_sets=(*state.stateful_sets, emptied))
    return add_volume(state, make_volume("x-b-0", 4))


def wakes(state: ObservedState) -> bool:
    return wake(Facts(state)) is not None


def test_emptied_stateful_set_wakes_only_once_the_voters_have_their_places() -> None:
    state = leaderless(with_emptied_stateful_set(placed(1)), NOW)
    assert not wakes(change_pod(state, "x-0", terminating=True))
    assert not wakes(drop_pod(state, "x-0"))
    assert not wakes(change_stateful_set(drop_pod(state, "x-0"), "x", creation_error="quota"))
    assert not wakes(displace(state, "x-0", "n0"))
    assert wakes(break_pod(state, "x-0"))


def test_voter_wakes_although_another_has_no_node() -> None:
    state = change_stateful_set(drop_pod(placed(), "x-2"), "x", replicas=2)
    assert wakes(leaderless(displace(state, "x-0", "n0"), NOW))


def test_every_volume_wakes_in_a_long_outage_because_the_status_may_omit_voters() -> None:
    assert wakes(leaderless(with_emptied_stateful_set(displace(placed(1), "x-0", "n0")), LONG_AGO))


def test_learner_wakes_under_a_leader_although_a_voter_has_no_node() -> None:
    state = with_emptied_stateful_set(displace(placed(), "x-0", "n0"))
    assert wakes(add_member(state, make_member(4, "x-b-0", role="learner")))


def test_every_copy_wakes_if_a_forced_recovery_may_need_it() -> None:
    state = outage(with_emptied_stateful_set(displace(placed(), "x-2", "n2")), NOW)
    assert not wakes(state)
    lost = break_pod(state, "x-0")
    for claim in ("data-x-0", "data-x-1"):
        lost = change_volume(lost, claim, lost=True)
    assert wakes(lost)
    assert state.bootstrap is not None
    assert wakes(replace(state, bootstrap=replace(state.bootstrap, is_isolated=True)))
    ordered = replace(state.bootstrap, order=RecoveryOrder(1, "x-0"))
    assert wakes(replace(state, bootstrap=ordered))


def test_retained_volume_is_not_adopted_while_the_other_volume_terminates() -> None:
    state = want(with_logs(placed()), replicas=5, when_scaled="Retain")
    state = add_volume(state, make_volume("x-3", 0, retired_ms=LONG_AGO))
    plan = decide(add_volume(state, make_log("x-3", 0, terminating=True)))
    assert (plan.action, plan.reason) == (None, "VolumeTerminating")
