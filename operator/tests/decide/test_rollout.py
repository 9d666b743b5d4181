"""A new template reaches the pods one at a time: broken pods first, the leader last, and none while a member is
down.
"""

from dataclasses import replace

import pytest
from tests.decide.states import (
    LONG_AGO,
    NOW,
    add_member,
    add_pod,
    break_pod,
    change_ensemble,
    change_member,
    change_node,
    change_pod,
    change_stateful_set,
    drop_member,
    drop_pod,
    leaderless,
    make_member,
    make_node,
    make_pod,
    make_waiting,
    want,
    well,
)

from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import DeletePod, EvictPod, TransferLeadership
from raftkeeper_operator.decide.rollout import roll_out, transfer_leadership
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.desired_state import Strategy
from raftkeeper_operator.observe.observed_state import (
    BootstrapConfig,
    DisruptionBudget,
    ObservedState,
)


def rolling(*updated: str, base: ObservedState | None = None) -> ObservedState:
    """The StatefulSets have the template v2, and so have these pods. All have been healthy for a long time."""
    state = want(base or well(), revision="v2")
    for stateful_set in state.stateful_sets:
        state = change_stateful_set(state, stateful_set.name, revision="v2")
    for name in updated:
        state = change_pod(state, name, revision="v2")
    return state


def test_followers_go_first() -> None:
    """The pod with the highest ordinal is first, and the Eviction API is used."""
    assert decide(rolling()).action == EvictPod("x-2", "uid-x-2")


def test_memory_alarm_does_not_block_a_rollout() -> None:
    """A larger memory limit can only reach the pods through a rollout."""
    state = rolling()
    for pod in state.pods:
        state = change_node(state, pod.name, memory_level="alarm")
    assert decide(state).action == EvictPod("x-2", "uid-x-2")


def test_zones_are_done_one_after_the_other() -> None:
    """All pods of a zone are restarted before those of the next zone."""
    base = well(replicas=5, zones=("a", "b", "c"))
    assert decide(rolling(base=base)).action == EvictPod("x-a-1", "uid-x-a-1")
    assert decide(rolling("x-a-1", base=base)).action == EvictPod("x-b-1", "uid-x-b-1")


def test_next_one_waits_until_the_last_has_been_well_for_a_while() -> None:
    """A pod must not only become ready, but stay ready."""
    for changes in (
        {"ready_since_ms": NOW - 1_000},
        {"ready": False, "ready_since_ms": 0, "created_ms": NOW - 1_000},
        {"node": None},
    ):
        plan = decide(change_pod(rolling("x-2"), "x-2", **changes))
        assert (plan.action, plan.reason) == (None, "WaitingForPod")


def test_next_one_waits_until_the_last_has_caught_up() -> None:
    """A pod may be ready before the leader says that its member has all entries."""
    plan = decide(change_member(rolling("x-2"), 3, caught_up=False))
    assert (plan.action, plan.reason) == (None, "WaitingForPod")


def test_drained_pod_is_not_waited_for() -> None:
    """It is not ready because it was drained. It is restarted when the broken pod is healthy again."""
    state = want(rolling("x-1", "x-2", "x-3", "x-4", base=well(replicas=5)), replicas=3)
    state = change_node(state, "x-4", draining=True)
    state = change_pod(state, "x-4", ready=False, ready_since_ms=0)
    assert decide(break_pod(state, "x-0")).action == DeletePod("x-0", "uid-x-0")


def test_drained_pod_that_is_still_ready_is_waited_for_like_any_other() -> None:
    """It became ready a second ago, so it may not stay ready."""
    state = want(rolling("x-3", "x-4", base=well(replicas=5)), replicas=3)
    state = change_node(state, "x-4", draining=True)
    state = change_pod(state, "x-4", ready_since_ms=NOW - 1_000)
    plan = roll_out(Facts(state))
    assert plan is not None
    assert (plan.action, plan.reason) == (None, "WaitingForPod")


def test_pod_that_stops_is_waited_for() -> None:
    """It does not matter who has stopped it."""
    plan = decide(change_pod(rolling(), "x-1", terminating=True))
    assert (plan.action, plan.reason) == (None, "PodTerminating")


def test_leader_hands_over_to_an_updated_voter() -> None:
    """After the transfer it is a follower, and is restarted like the others."""
    state = rolling("x-1", "x-2")
    assert decide(change_member(state, 3, match_index=101)).action == TransferLeadership(1, 3, 2)
    handed = change_member(change_member(state, 1, role="voter"), 3, role="leader")
    handed = change_ensemble(handed, leader_id=3)
    assert decide(handed).action == EvictPod("x-0", "uid-x-0")


def test_leadership_is_not_transferred_to_a_drained_member() -> None:
    """A drained member would hand leadership back at once, again and again."""
    going = change_node(rolling("x-1", "x-2"), "x-1", draining=True)
    plan = roll_out(Facts(going))
    assert plan is not None
    assert plan.action == TransferLeadership(1, 3, 2)
    plan = roll_out(Facts(change_node(going, "x-2", draining=True)))
    assert plan is not None
    assert plan.action is None
    assert "no other voter can take over" in plan.message


def test_only_voter_is_restarted_without_a_check() -> None:
    """No other member can lead, and the spec has asked for the restart."""
    base = replace(well(replicas=1, allow_single_node_drain=False), budget=DisruptionBudget(1, 0))
    assert decide(rolling(base=base)).action == DeletePod("x-0", "uid-x-0")


@pytest.mark.parametrize(
    ("state", "blocker"),
    [
        (drop_pod(rolling(), "x-1"), "not healthy: x-1 (member 2)"),
        (change_ensemble(rolling(), leader_since_ms=NOW - 1_000), "the leader is new"),
        (change_ensemble(rolling(), is_joint=True), "a change of the voters is not finished"),
        (
            change_ensemble(rolling(), config_index=101),
            "the last change of the membership is not committed",
        ),
        (change_ensemble(rolling(), transferring=True), "leadership is being transferred"),
        (
            replace(rolling(), budget=DisruptionBudget(2, 0)),
            "the PodDisruptionBudget allows no disruption now; is a node being drained?",
        ),
    ],
)
def test_plan_names_what_blocks_the_restart(state: ObservedState, blocker: str) -> None:
    """The message says it in words for people."""
    plan = decide(state)
    assert (plan.action, plan.reason) == (None, "DisruptionBlocked")
    assert blocker in plan.blocked_by


def test_learner_stops_the_rollout() -> None:
    """The learner needs the leader and its log."""
    state = add_member(rolling(), make_member(4, "x-3", "learner", caught_up=False))
    state = want(change_stateful_set(state, "x", replicas=4), replicas=5)
    state = add_pod(state, make_pod("x-3", make_node(4), revision="v2"))
    plan = decide(state)
    assert (plan.action, plan.reason) == (None, "LearnerCatchingUp")


def test_pod_that_waits_to_be_added_does_not_stop_the_rollout() -> None:
    """The pod has started, so its template works. It is not the template's fault that it is no member yet."""
    state = want(change_stateful_set(rolling(), "x", replicas=4), replicas=5, zones=())
    waiting = make_pod("x-3", make_waiting("life-1"), revision="v2", ready=False)
    assert decide(add_pod(state, waiting)).action == EvictPod("x-2", "uid-x-2")


def test_disruption_check_applies_to_the_leader() -> None:
    """The disruption check applies to the leader too."""
    state = change_ensemble(rolling("x-1", "x-2"), leader_since_ms=NOW - 1_000)
    assert (decide(state).action, decide(state).reason) == (None, "DisruptionBlocked")


def test_unhealthy_leader_stays_without_a_successor() -> None:
    """The others are a majority, but none of them is known to have all entries."""
    state = change_pod(rolling(), "x-0", ready=False, ready_since_ms=0)
    ensemble = state.ensemble
    assert ensemble is not None
    leader = ensemble.members[0]
    plan = transfer_leadership(Facts(state), ensemble, state.pods[0], leader, ())
    assert (plan.action, plan.reason) == (None, "DisruptionBlocked")


# ---- broken ones -----------------------------------------------------------------------------------


def test_pod_that_does_not_run_is_replaced_first_without_a_check() -> None:
    """It serves no clients."""
    state = break_pod(rolling(), "x-0", "ImagePullBackOff")
    assert decide(state).action == DeletePod("x-0", "uid-x-0")
    assert "ImagePullBackOff" in decide(state).message


def test_removed_member_is_one_until_its_removal_is_committed() -> None:
    """Its vote may be needed to commit the removal. Without it the ensemble may never finish the change."""
    state = drop_member(rolling("x-0", "x-1"), 3)
    plan = roll_out(Facts(state))
    assert plan is not None
    assert plan.action == DeletePod("x-2", "uid-x-2")
    plan = roll_out(Facts(change_ensemble(state, config_index=101)))
    assert plan is not None
    assert (plan.action, plan.reason, plan.target) == (None, "DisruptionBlocked", "x-2")


def test_pod_that_the_leader_hears_is_not_broken() -> None:
    """The report of the kubelet is older than that of the leader."""
    state = change_pod(rolling(), "x-1", running=False)
    assert decide(state).name != "DeletePod"


def test_waiting_pod_is_replaced_without_a_check() -> None:
    """It is no member yet."""
    state = want(change_stateful_set(rolling(), "x", replicas=4), replicas=3)
    waiting = make_pod("x-3", make_waiting("life-4"), ready=False)
    state = change_stateful_set(add_pod(state, waiting), "x", deleting=True)
    assert decide(state).action == DeletePod("x-3", "uid-x-3")


def test_running_but_unwell_pod_goes_before_the_healthy() -> None:
    """This needs a majority of the other voters."""
    state = change_pod(rolling(), "x-1", ready=False, ready_since_ms=0)
    assert decide(state).action == EvictPod("x-1", "uid-x-1")
    second = change_member(change_pod(state, "x-2", revision="v1"), 3, caught_up=False)
    plan = decide(second)
    assert (plan.action, plan.reason) == (None, "DisruptionBlocked")


def test_unhealthy_leader_transfers_leadership_first() -> None:
    """Any healthy voter can take over."""
    state = change_pod(rolling(), "x-0", ready=False, ready_since_ms=0)
    assert decide(state).action == TransferLeadership(1, 2, 2)


def test_unwell_pod_waits_for_a_change_under_way() -> None:
    """Its vote may be needed for that change."""
    state = change_ensemble(
        change_pod(rolling(), "x-1", ready=False, ready_since_ms=0), is_joint=True
    )
    assert decide(state).reason == "DisruptionBlocked"


def test_starting_pod_is_known_by_its_place() -> None:
    """Before its node has answered, the member is found by the pod's name."""
    state = change_node(rolling("x-2"), "x-2", state="starting", member_id=0)
    assert decide(state).reason == "WaitingForPod"


# ---- no leader -------------------------------------------------------------------------------------


def test_broken_pods_are_replaced_without_a_leader() -> None:
    """This corrects a mistake of the first start. No pod runs, so no data can be lost."""
    base = replace(leaderless(well()), bootstrap=BootstrapConfig(True, "rv", "1=x-0.s"))
    state = break_pod(rolling(base=base), "x-1", "ImagePullBackOff")
    assert decide(state).action == DeletePod("x-1", "uid-x-1")


def test_one_broken_pod_after_the_other() -> None:
    """The next pod waits until the first one has started with the new template, or has failed to."""
    state = break_pod(break_pod(rolling(base=leaderless(well())), "x-1"), "x-2")
    started = change_pod(state, "x-2", revision="v2", created_ms=NOW - 1_000)
    assert decide(started).action is None
    failed = change_pod(state, "x-2", revision="v2", created_ms=LONG_AGO)
    assert decide(want(failed, progress_deadline_ms=60_000)).name in {"DeletePod", "RejectRevision"}


def test_running_pods_stay_while_clients_may_be_served() -> None:
    """A pod may be ready although the operator cannot reach it, or an election may be in progress."""
    assert decide(rolling(base=leaderless(well()))).name != "DeletePod"
    nobody_ready = rolling(base=leaderless(well(), NOW - 1_000))
    for name in ("x-0", "x-1", "x-2"):
        nobody_ready = change_pod(nobody_ready, name, ready=False, ready_since_ms=0)
    assert decide(nobody_ready).name != "DeletePod"
    for_long = replace(nobody_ready, previous=leaderless(well()).previous)
    assert decide(for_long).action == DeletePod("x-0", "uid-x-0")


# ---- by hand ---------------------------------------------------------------------------------------


@pytest.mark.parametrize("strategy", [Strategy.ON_DELETE, Strategy.PAUSED])
def test_strategy_keeps_pods_as_they_are(strategy: Strategy) -> None:
    """With OnDelete a person restarts the pods. With Paused nobody does."""
    plan = decide(want(rolling(), strategy=strategy))
    assert (plan.action, plan.reason) == (None, "UpgradePaused")
