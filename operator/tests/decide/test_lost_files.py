"""Tests that no pod is stopped while it reports lost files, and that the way out stays open."""

from dataclasses import replace

import pytest
from tests.decide.states import (
    NOW,
    add_member,
    add_pod,
    add_volume,
    break_pod,
    change_ensemble,
    change_member,
    change_node,
    change_pod,
    change_stateful_set,
    decide_after_budget,
    decide_when_granted,
    drop_member,
    drop_pod,
    healthy_cluster,
    leaderless,
    make_member,
    make_node,
    make_pod,
    make_stateful_set,
    make_volume,
    make_waiting,
    refusal,
    want,
    with_budget,
    with_recorded_recovery,
    with_request,
    without_budget,
)
from tests.decide.test_address_change import moved
from tests.decide.test_capacity import displace, placed, with_observer
from tests.decide.test_change_order import rolled_back
from tests.decide.test_disruptions import keep
from tests.decide.test_local_volumes import moving
from tests.decide.test_outage import REPAIR
from tests.decide.test_recovery import accepted, fenced, lost, ordered, recovered
from tests.decide.test_restored_volumes import isolated
from tests.decide.test_rollout import rolling
from tests.decide.test_sites import first_site
from tests.manifests.clusters import make_cluster
from tests.report.test_cluster_status import status_of

from raftkeeper.protocol.problems import HAS_LOST_FILES
from raftkeeper_operator.decide.availability.lost_files import risks_last_copy
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import (
    Action,
    DeletePod,
    DeleteVolume,
    DrainMember,
    EvictPod,
    FinishDeletion,
    Plan,
    ScaleStatefulSet,
    act,
)
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import ObservedState, Revisions
from raftkeeper_operator.observe.spec import read_previous_status
from raftkeeper_operator.report.cluster_conditions import evaluate_cluster
from raftkeeper_operator.report.verdict import with_stalled

PAGE = "docs/runbook/files-missing.md"


def losing(state: ObservedState, *pods: str) -> ObservedState:
    """Let the pods report lost files. A leader has not heard of it, so its verdicts protect nothing."""
    for pod in pods:
        state = change_node(state, pod, lost_files=HAS_LOST_FILES)
    return state


def next_plan(state: ObservedState) -> Plan:
    return decide_when_granted(with_recorded_recovery(state))


def deletion(pod: str) -> DeletePod:
    return DeletePod(pod, f"uid-{pod}")


def conditions(state: ObservedState) -> dict[str, tuple[str, ...]]:
    verdicts = with_stalled(evaluate_cluster(state, next_plan(state))[1])
    return {verdict[0]: verdict[1:] for verdict in verdicts}


def outdated_observer() -> ObservedState:
    state = change_member(healthy_cluster(replicas=1, observers=1), 2, role="learner")
    return replace(rolling("x-0", base=state), revisions=Revisions("v2", "", ("v2",)))


def outdated_learner() -> ObservedState:
    state = change_member(healthy_cluster(), 3, role="learner", caught_up=False)
    return rolling("x-0", "x-1", base=without_budget(state))


def with_surplus_pod(cluster_id: str = "c1") -> ObservedState:
    """Return a cluster whose fourth pod has no member."""
    state = change_stateful_set(without_budget(healthy_cluster()), "x", replicas=4)
    pod = make_pod("x-3", make_node(4, cluster_id=cluster_id), ready=False)
    return add_volume(add_pod(state, pod), make_volume("x-3", 4, cluster_id=cluster_id))


def with_stale_member() -> ObservedState:
    """Return a recovered cluster in which x-4 still runs as a member of the old ensemble."""
    return accepted(recovered(fenced(ordered(lost()), "x-1", "x-2")))


def only_outdated(state: ObservedState, pod: str, revision: str) -> ObservedState:
    for other in state.pods:
        if other.name != pod:
            state = change_pod(state, other.name, revision=revision)
    return state


ZONES = ("a", "b", "c")
RECOVERING = ordered(lost(), "x-1", "x-2", "x-3", "x-4")
ISOLATING = isolated(outdated_pods=frozenset({"uid-x-0", "uid-x-1", "uid-x-2"}))
PATHS: dict[str, tuple[ObservedState, str, Action]] = {
    "rollout": (rolling(), "x-2", EvictPod("x-2", "uid-x-2")),
    "rollout of another voter": (rolling(), "x-0", EvictPod("x-2", "uid-x-2")),
    "rollout of the only voter": (
        rolling(base=healthy_cluster(replicas=1)),
        "x-0",
        deletion("x-0"),
    ),
    "rollout of a learner": (outdated_learner(), "x-2", EvictPod("x-2", "uid-x-2")),
    "rollout of an observer": (
        outdated_observer(),
        "x-observer-0",
        EvictPod("x-observer-0", "uid-x-observer-0"),
    ),
    "rollout of a member that is out of contact": (
        change_pod(change_member(rolling(), 3, active=False), "x-2", ready=False),
        "x-2",
        deletion("x-2"),
    ),
    "rollout without a leader": (only_outdated(REPAIR, "x-0", "v2"), "x-0", deletion("x-0")),
    "rollout in isolation": (rolling(base=isolated()), "x-2", deletion("x-0")),
    "recovery, another pod": (RECOVERING, "x-4", deletion("x-1")),
    "recovery, before the survivor's turn": (RECOVERING, "x-3", deletion("x-1")),
    "recovery, the survivor's turn": (
        fenced(RECOVERING, "x-1", "x-2", "x-4"),
        "x-3",
        deletion("x-3"),
    ),
    "isolation, its turn": (ISOLATING, "x-0", deletion("x-0")),
    "isolation, before its turn": (ISOLATING, "x-2", deletion("x-0")),
    "hibernation": (healthy_cluster(hibernate=True), "x-1", ScaleStatefulSet("x", 0, "rv-x")),
    "hibernation of another zone": (
        healthy_cluster(hibernate=True, zones=ZONES),
        "x-c-0",
        ScaleStatefulSet("x-a", 0, "rv-x-a"),
    ),
    "hibernation without a leader": (
        leaderless(healthy_cluster(hibernate=True)),
        "x-1",
        ScaleStatefulSet("x", 0, "rv-x"),
    ),
    "scale-down past another ensemble's member": (
        with_surplus_pod("other"),
        "x-3",
        ScaleStatefulSet("x", 3, "rv-x"),
    ),
}
"""The ways to stop a pod: a state, the pod that then loses files, and the action that is taken otherwise."""


@pytest.mark.parametrize("path", PATHS)
def test_no_pod_is_stopped_and_the_plan_names_the_way_out(path: str) -> None:
    state, pod, action = PATHS[path]
    assert next_plan(state).action == action
    plan = next_plan(losing(state, pod))
    assert plan.action is None
    assert f"{pod} {HAS_LOST_FILES}" in plan.message
    assert plan.message.count(PAGE) == 1


def test_rollback_without_a_leader_leaves_the_pod_out() -> None:
    state = only_outdated(rolled_back(), "x-0", "v1")
    state = change_pod(state, "x-0", revision="v2")
    for pod in state.pods:
        state = change_node(state, pod.name, config=state.previous.members)
    assert next_plan(state).action == deletion("x-0")
    assert next_plan(losing(state, "x-0")).action is None


def test_observer_does_not_give_way() -> None:
    state = with_observer(displace(placed(), "x-2", "n2"), node_name="n2", scheduled_ms=NOW)
    state = replace(state, stateful_sets=(*state.stateful_sets, make_stateful_set("x-observer", 1)))
    assert next_plan(state).action == deletion("x-observer-0")
    assert next_plan(losing(state, "x-observer-0")).action != deletion("x-observer-0")


def test_member_of_a_replaced_ensemble_stays_but_the_others_are_fenced() -> None:
    state = with_stale_member()
    assert next_plan(state).action == deletion("x-4")
    assert next_plan(losing(state, "x-4")).action != deletion("x-4")
    two = change_pod(state, "x-2", node=make_node(3))
    assert next_plan(losing(two, "x-2")).action == deletion("x-4")


@pytest.mark.parametrize(
    ("action", "is_risky"),
    [
        (deletion("x-1"), True),
        (EvictPod("x-1", "uid-x-1"), True),
        (ScaleStatefulSet("x", 1, "rv-x"), True),
        (deletion("x-2"), False),
        (ScaleStatefulSet("x", 2, "rv-x"), False),
        (ScaleStatefulSet("x", 4, "rv-x"), False),
        (ScaleStatefulSet("x-observer", 0, "rv"), False),
        (ScaleStatefulSet("unknown", 0, "rv"), False),
    ],
)
def test_actions_are_judged_by_the_pods_that_they_stop(action: Action, is_risky: bool) -> None:
    facts = Facts(losing(healthy_cluster(observers=2), "x-1"))
    assert risks_last_copy(facts, act(action, "Any", "")) == is_risky


@pytest.mark.parametrize("state", [RECOVERING, ISOLATING], ids=["recovery", "isolation"])
def test_action_that_stops_no_pod_is_allowed_in_a_recovery(state: ObservedState) -> None:
    facts = Facts(losing(state, state.pods[-1].name))
    assert risks_last_copy(facts, act(deletion("x-1"), "Any", ""))
    assert not risks_last_copy(facts, act(keep(3), "Any", ""))


# Requests for a recovery


@pytest.mark.parametrize("survivor", ["x-3", "x-4", ""], ids=["itself", "another", "isolation"])
def test_request_is_refused_whether_it_was_made_before_the_loss_or_after(survivor: str) -> None:
    early = with_request(lost(), survivor, accepts_older_copy=bool(survivor))
    assert decide(early).name in {"StartRecovery", "IsolateMembers"}
    late = with_request(losing(lost(), "x-3"), survivor, accepts_older_copy=bool(survivor))
    for state in (losing(early, "x-3"), late):
        assert refusal(state).count(PAGE) == 1
        assert "raftkeeper recover" not in refusal(state)


@pytest.mark.parametrize(
    ("state", "pod"),
    [(lost(), "x-3"), (moved(), "x-1"), (isolated(), "x-1")],
    ids=["lost majority", "moved volumes", "isolated"],
)
def test_status_neither_advises_a_recovery_nor_calls_the_copy_intact(
    state: ObservedState, pod: str
) -> None:
    def describe(state: ObservedState) -> str:
        state = with_budget(with_recorded_recovery(state), len(state.previous.members))
        return repr((status_of(state), conditions(state)))

    assert "Intact" in describe(state)
    assert "raftkeeper recover" in describe(state)
    state = losing(state, pod)
    for advice in ("Intact", "raftkeeper recover", "PermanentQuorumLoss"):
        assert advice not in describe(state)
    assert next_plan(state).reason == "FilesMissing"
    assert conditions(state)["RecoveryRequired"][:2] == ("Unknown", "FilesMissing")
    assert PAGE in status_of(state)["recovery"]["blockedBy"]


# The status


@pytest.mark.parametrize("has_leader", [True, False])
def test_status_names_the_pod_and_the_page(has_leader: bool) -> None:
    before = status_of(healthy_cluster())
    state = losing(healthy_cluster() if has_leader else leaderless(healthy_cluster()), "x-1")
    plan = next_plan(state)
    assert (plan.reason, plan.target, plan.idle) == ("FilesMissing", "x-1", False)
    assert evaluate_cluster(state, plan)[0] == "Blocked"
    assert conditions(state)["StorageHealthy"] == ("False", "FilesMissing", plan.message)
    assert conditions(state)["Stalled"] == ("True", "FilesMissing", plan.message)
    states = [row["state"] for row in status_of(state, before)["members"]]
    assert states == ["Healthy", "FilesMissing", "Healthy"]


def test_member_state_ends_with_the_report_even_without_a_leader() -> None:
    before = status_of(losing(healthy_cluster(), "x-1"))
    after = status_of(leaderless(healthy_cluster()), before)
    assert after["members"][1]["state"] == "Unreachable"


def test_member_state_ends_with_the_pod_even_without_a_leader() -> None:
    before = status_of(losing(healthy_cluster(), "x-1"))
    after = status_of(drop_pod(leaderless(healthy_cluster()), "x-1"), before)
    assert [row["state"] for row in after["members"]] == ["Healthy", "Unreachable", "Healthy"]


def test_plan_still_says_why_there_is_no_leader() -> None:
    state = losing(break_pod(leaderless(healthy_cluster()), "x-0"), "x-1")
    assert "x-0 (member 1): its container is not running" in next_plan(state).blocked_by[-1]
    assert "there is no leader" in next_plan(state).blocked_by


def test_outdated_pod_is_not_listed_as_one_to_be_restarted() -> None:
    _, reason, message = conditions(losing(rolling(), "x-1"))["Upgraded"]
    assert reason == "Blocked"
    assert PAGE in message


def test_loss_calls_neither_for_an_upgrade_nor_for_a_recovery_while_there_is_a_leader() -> None:
    before, after = conditions(healthy_cluster()), conditions(losing(healthy_cluster(), "x-1"))
    for kind in ("Upgraded", "RecoveryRequired"):
        assert after[kind] == before[kind]


def test_moved_volumes_are_explained_unless_files_are_lost() -> None:
    assert conditions(moved())["Ready"][2] == decide_after_budget(moved()).message
    assert PAGE in conditions(losing(moved(), "x-1"))["Ready"][2]


@pytest.mark.parametrize("pods", [("x-0",), ("x-1", "x-2")], ids=["its own", "the only intact one"])
def test_held_rollout_names_no_volume_to_delete(pods: tuple[str, ...]) -> None:
    assert "kubectl delete pvc/data-x-0" in next_plan(moving()).message
    state = losing(moving(), *pods)
    assert "kubectl delete" not in repr((next_plan(state), conditions(state)))


def test_paused_cluster_reports_the_loss() -> None:
    plan = next_plan(losing(healthy_cluster(paused=True), "x-1"))
    assert plan.reason == "Paused"
    assert PAGE in plan.message


def test_leader_that_answers_but_rejects_writes_is_not_called_unreachable() -> None:
    state = leaderless(healthy_cluster())
    for pod in state.pods:
        members = state.previous.members
        state = change_node(state, pod.name, leader_id=1, config=members, writes_rejected="full")
    assert "x-0, but it cannot confirm that it leads" in decide(state).message
    assert "cannot reach" in decide(change_pod(state, "x-0", node=None)).message
    state = losing(state, "x-0", "x-1", "x-2")
    assert next_plan(state).reason == "FilesMissing"
    assert "cannot reach" not in repr((next_plan(state), conditions(state)))
    assert "writes are rejected by x-0, x-1, x-2" in next_plan(state).blocked_by[1]


def test_leader_is_called_unreachable_if_no_member_rejects_writes() -> None:
    state = leaderless(healthy_cluster())
    for pod in state.pods:
        state = change_node(state, pod.name, leader_id=1, config=state.previous.members)
    assert "x-0, but the operator cannot reach it" in decide(state).message


# Silence


def silenced(state: ObservedState, pod: str) -> ObservedState:
    """Return the next observation, in which the pod does not answer. Only the status knows of its report."""
    written = read_previous_status({"status": status_of(state)}, make_cluster().names)
    previous = replace(state.previous, lost_files=written.lost_files)
    return change_pod(replace(state, previous=previous), pod, node=None)


@pytest.mark.parametrize("path", PATHS)
def test_pod_stays_protected_however_often_it_does_not_answer(path: str) -> None:
    state, pod, action = PATHS[path]
    state = silenced(silenced(losing(state, pod), pod), pod)
    plan = next_plan(state)
    assert plan.action != action
    assert not isinstance(plan.action, DeletePod | EvictPod | ScaleStatefulSet)
    assert f"{pod} {HAS_LOST_FILES}" in conditions(state)["StorageHealthy"][2]


def test_silence_does_not_bring_back_the_advice_to_recover() -> None:
    state = silenced(losing(lost(), "x-3"), "x-3")
    assert "raftkeeper recover" not in repr((status_of(state), conditions(state)))
    assert PAGE in refusal(with_request(state, "x-4", accepts_older_copy=True))


def test_silent_member_keeps_its_state_and_the_budget_closed() -> None:
    reporting = losing(healthy_cluster(), "x-1")
    silent = silenced(reporting, "x-1")
    for state in (silent, leaderless(silent)):
        assert status_of(state, status_of(reporting))["members"][1]["state"] == "FilesMissing"
        assert decide(state).action == keep(3)


@pytest.mark.parametrize(
    ("change", "is_protected"),
    [
        ({"node": make_node(2, lost_files=None)}, True),
        ({"node": make_node(2)}, False),
        ({"uid": "another"}, False),
        ({"restarts": 1}, False),
        ({"running": False}, False),
        ({"terminating": True}, False),
    ],
    ids=["does not say", "withdrawn", "new pod", "new container", "exited", "deleted"],
)
def test_report_ends_only_with_the_word_or_the_process_of_its_node(
    change: dict[str, object], is_protected: bool
) -> None:
    state = change_pod(silenced(losing(healthy_cluster(), "x-1"), "x-1"), "x-1", **change)
    assert bool(Facts(state).pods_with_lost_files) == is_protected


def test_report_of_a_silent_pod_ends_with_the_removal_of_its_member() -> None:
    state = silenced(losing(healthy_cluster(), "x-2"), "x-2")
    assert not Facts(drop_member(state, 3)).pods_with_lost_files


# Node drains


@pytest.mark.parametrize(
    "state",
    [
        healthy_cluster(),
        leaderless(healthy_cluster()),
        healthy_cluster(hibernate=True),
        leaderless(healthy_cluster(paused=True)),
        change_pod(change_member(healthy_cluster(), 1, active=False), "x-0", ready=False),
    ],
    ids=["leader", "no leader", "hibernating", "paused", "out of contact"],
)
def test_budget_is_closed(state: ObservedState) -> None:
    assert decide(losing(state, "x-0")).action == keep(3)


def test_site_takes_no_grant_for_a_drain() -> None:
    state = change_pod(first_site(), "x-0", cordoned=True)
    state = replace(state, now_ms=NOW + 80_000 - NOW % 80_000)  # the turn of site a
    assert decide(state).name == "RequestGrant"
    assert decide(losing(state, "x-0")).action is None


# The ways out


def test_hibernation_is_postponed_and_the_stopped_members_return() -> None:
    state = losing(healthy_cluster(hibernate=True, zones=ZONES), "x-c-0")
    assert "set spec.hibernate to false" in next_plan(state).message
    assert "observedAt" in status_of(leaderless(state))
    begun = change_stateful_set(state, "x-a", replicas=0)
    assert decide(begun).action == ScaleStatefulSet("x-a", 1, "rv-x-a")


def test_deleting_the_pod_lets_the_hibernation_continue() -> None:
    state = change_pod(losing(healthy_cluster(hibernate=True), "x-1"), "x-1", terminating=True)
    assert decide(state).action == ScaleStatefulSet("x", 0, "rv-x")


def test_deleting_the_pod_lets_the_recovery_continue() -> None:
    state = fenced(losing(RECOVERING, "x-4"), "x-4")
    assert next_plan(state).action == deletion("x-1")


def test_pod_is_stopped_once_the_removal_of_its_member_is_committed() -> None:
    state = losing(with_surplus_pod(), "x-3")
    assert decide(state).action == ScaleStatefulSet("x", 3, "rv-x")
    assert conditions(state)["StorageHealthy"][0] == "True"
    for unproven in (change_ensemble(state, commit_index=6), leaderless(state)):
        assert [pod.name for pod in Facts(unproven).pods_with_lost_files] == ["x-3"]


def test_scale_down_begins_with_the_surplus_voter_that_has_lost_files() -> None:
    """The leader refuses to remove an intact voter meanwhile."""
    state = losing(want(healthy_cluster(replicas=5), replicas=3), "x-3")
    assert decide_when_granted(state).action == DrainMember("x-3", "uid-x-3", 4)


def test_lost_files_come_before_the_other_reasons_to_remove_a_voter_first() -> None:
    state = losing(want(healthy_cluster(replicas=5, zones=ZONES), replicas=3), "x-b-1")
    assert decide_when_granted(state).action == DrainMember("x-b-1", "uid-x-b-1", 5)


def test_claim_is_deleted_only_after_the_removal_of_its_member() -> None:
    state = losing(without_budget(healthy_cluster()), "x-2")
    assert decide(state).action is None
    assert decide(drop_member(state, 3)).action == DeleteVolume("data-x-2", "uid-data-x-2")


def test_voter_that_is_down_gets_the_repair() -> None:
    state = break_pod(losing(rolling(), "x-0"), "x-1")
    assert decide_after_budget(state).action == deletion("x-1")


def test_wait_for_a_replacement_keeps_its_reason() -> None:
    state = change_member(losing(without_budget(healthy_cluster()), "x-0", "x-1"), 3, active=False)
    state = change_pod(state, "x-2", node=make_waiting("life-4"), ready=False)
    assert decide(state).name == "AddLearner"
    plan = decide(add_member(state, make_member(4, "x-2", "learner", caught_up=False)))
    assert plan.reason == "LearnerCatchingUp"
    assert PAGE in plan.message


@pytest.mark.parametrize("deletes_volumes", [True, False])
def test_cluster_is_deleted_as_before(deletes_volumes: bool) -> None:
    state = replace(want(lost(), delete_volumes=deletes_volumes), deleting=True)
    assert isinstance(decide(state).action, DeleteVolume | FinishDeletion)
    assert decide(losing(state, "x-3")) == decide(state)
