"""Tests for forced recovery: choosing a survivor, rejecting unsafe requests, and fencing old members."""

from dataclasses import replace

import pytest
from tests.decide.states import (
    CLUSTER_ID,
    SUFFIX,
    add_member,
    change_ensemble,
    change_node,
    change_pod,
    drop_pod,
    drop_volume,
    empty,
    healthy_cluster,
    leaderless,
    make_member,
    make_node,
    make_waiting,
    want,
    without_budget,
)

from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import (
    AddLearner,
    CloseBootstrap,
    CreateBootstrapConfig,
    DeletePod,
    StartRecovery,
)
from raftkeeper_operator.decide.recovery import force_recovery, gather_evidence, propose_survivor
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.desired_state import ForceQuorum
from raftkeeper_operator.observe.ensemble import Ensemble, NodeStatus
from raftkeeper_operator.observe.observed_state import BootstrapConfig, ObservedState, RecoveryOrder

ORDER = RecoveryOrder(1, f"x-3{SUFFIX}")
NEW = "c2"


def lost() -> ObservedState:
    """Return a cluster in which three of five voters lost their disks. x-3 has a newer log than x-4."""
    state = leaderless(healthy_cluster(replicas=5))
    state = drop_volume(drop_pod(state, "x-0"), "data-x-0")
    for name in ("x-1", "x-2"):
        state = change_pod(state, name, node=make_waiting(f"new-{name}"), ready=False)
    state = change_node(state, "x-3", last_term=7, last_index=50)
    return change_node(state, "x-4", last_term=6, last_index=90)


def with_request(
    state: ObservedState, survivor: str = "", epoch: int = 1, *, acknowledged: bool = True
) -> ObservedState:
    return want(state, force_quorum=ForceQuorum(epoch, survivor, acknowledged))


def ordered(state: ObservedState, *outdated_pods: str) -> ObservedState:
    """Record a forced recovery in the bootstrap ConfigMap. `outdated_pods` are the pods that predate it."""
    bootstrap = BootstrapConfig(
        False,
        "rv-ordered",
        cluster_id=CLUSTER_ID,
        order=ORDER,
        outdated_pods=frozenset(f"uid-{pod}" for pod in outdated_pods),
    )
    return replace(state, bootstrap=bootstrap)


def fenced(state: ObservedState, *pods: str) -> ObservedState:
    """Simulate restarting the given pods during a forced recovery.

    Each pod discards its data and waits to be added to the new ensemble.
    """
    for pod in pods:
        node = replace(make_waiting(f"fenced-{pod}"), recovery_epoch=1)
        state = change_pod(state, pod, node=node, uid=f"again-{pod}", ready=False)
    return state


def recovered(state: ObservedState) -> ObservedState:
    """Make x-3 the leader of a new single-member ensemble."""
    node = make_node(6, cluster_id=NEW, recovery_epoch=1, role="leader")
    state = change_pod(state, "x-3", node=node, uid="again-x-3")
    leader = make_member(6, "x-3", "leader")
    ensemble = Ensemble(NEW, 50, 9, 51, 6, 7, is_joint=False, transferring=False, members=(leader,))
    return replace(state, ensemble=replace(ensemble, recovery_epoch=1))


def accepted(state: ObservedState) -> ObservedState:
    """Record the new ensemble's ID in the bootstrap ConfigMap."""
    assert state.bootstrap is not None
    return replace(state, bootstrap=replace(state.bootstrap, cluster_id=NEW))


def test_survivor_selection_prefers_higher_term_over_longer_log() -> None:
    facts = Facts(lost())
    assert propose_survivor(facts) == "x-3"
    assert [entry.pod for entry in gather_evidence(facts)][:2] == ["x-3", "x-4"]
    assert [entry.reachable for entry in gather_evidence(facts)] == [
        True,
        True,
        False,
        False,
        False,
    ]


def test_survivor_is_proposed_only_after_quorum_loss() -> None:
    assert propose_survivor(Facts(healthy_cluster())) == ""
    assert propose_survivor(Facts(leaderless(healthy_cluster()))) == ""
    alone = replace(lost(), pods=())
    assert propose_survivor(Facts(alone)) == ""


def test_recovery_is_rejected_while_quorum_is_recoverable() -> None:
    plan = decide(with_request(leaderless(healthy_cluster())))
    assert (plan.action, plan.reason) == (None, "RecoveryRejected")


def test_recovery_is_rejected_if_a_newer_membership_still_has_a_quorum() -> None:
    """A surviving voter's log contains a newer membership, and a majority of its voters are still intact.

    A leader that the operator never saw may have committed that membership, so forced recovery is unsafe.
    """
    members = (make_member(4, "x-3"), make_member(5, "x-4"), make_member(6, "x-5"))
    state = with_request(change_node(lost(), "x-3", config=members, config_index=60))
    plan = decide(state)
    assert (plan.action, plan.reason) == (None, "RecoveryRejected")
    known = {"config": lost().previous.members, "config_index": 61, "last_term": 8}
    longer = change_node(state, "x-4", **known)
    assert isinstance(decide(longer).action, StartRecovery)


def test_recovery_ignores_superseded_memberships() -> None:
    """Quorum loss is judged by the latest membership in the logs, not by an older one.

    Three of the original five voters still have their disks, but one of the three has since been removed. The other
    two are not a majority of the four current voters, so recovery is allowed.
    """
    members = tuple(make_member(at, f"x-{at - 1}") for at in (1, 2, 3, 4))
    state = lost()
    for pod in ("x-2", "x-3", "x-4"):
        state = change_node(state, pod, config=members, config_index=60)
    assert isinstance(decide(with_request(state)).action, StartRecovery)


def test_recovery_is_rejected_unless_data_loss_is_acknowledged() -> None:
    """The operator checks the acknowledgment too, because the object may predate the CRD's validation rule."""
    plan = decide(with_request(lost(), acknowledged=False))
    assert (plan.action, plan.reason) == (None, "RecoveryRejected")
    assert "acknowledgeDataLoss" in plan.message


def test_recovery_is_rejected_for_an_unusable_survivor() -> None:
    for survivor in ("x-0", "x-1", "y-0"):
        plan = decide(with_request(lost(), survivor))
        assert (plan.action, plan.reason) == (None, "RecoveryRejected")
        assert survivor in plan.message


def test_recovery_is_rejected_when_all_disks_are_lost() -> None:
    state = lost()
    for name in ("x-3", "x-4"):
        state = change_pod(state, name, node=make_waiting(f"new-{name}"), ready=False)
    plan = decide(with_request(state))
    assert (plan.action, plan.reason) == (None, "RecoveryRejected")
    assert "restore a backup" in plan.message


def test_start_recovery_records_the_survivor_and_observed_objects() -> None:
    for survivor in ("", "x-4"):
        state = with_request(lost(), survivor)
        plan = decide(state)
        assert plan.action == StartRecovery(
            1,
            (survivor or "x-3") + SUFFIX,
            CLUSTER_ID,
            tuple(pod.uid for pod in state.pods),
            tuple(volume.uid for volume in state.volumes),
            "rv-bootstrap",
        )
        assert plan.target == (survivor or "x-3")


def test_each_epoch_triggers_at_most_one_recovery() -> None:
    done = with_request(lost())
    done = replace(done, previous=replace(done.previous, recovery_epoch=1))
    assert decide(done).reason == "PermanentQuorumLoss"
    assert decide(with_request(healthy_cluster())).reason == "Reconciled"
    assert decide(with_request(empty())).reason == "Bootstrapping"
    assert (
        decide(with_request(replace(empty(), bootstrap=lost().bootstrap))).name
        == "CreateStatefulSet"
    )


def test_recovery_request_is_discarded_if_there_is_a_leader() -> None:
    facts = Facts(with_request(healthy_cluster(), epoch=3))
    assert facts.recovered_epoch == 3
    later = with_request(lost(), epoch=3)
    later = replace(later, previous=replace(later.previous, recovery_epoch=3))
    assert decide(later).reason == "PermanentQuorumLoss"
    assert isinstance(decide(with_request(later, epoch=4)).action, StartRecovery)
    in_progress = ordered(with_request(healthy_cluster(replicas=5), epoch=3))
    assert Facts(in_progress).recovered_epoch == 0


def test_recovery_restarts_all_pods_with_the_survivor_last() -> None:
    state = ordered(lost(), "x-1", "x-2", "x-3", "x-4")
    restarted = []
    for _ in range(4):
        action = decide(state).action
        assert isinstance(action, DeletePod)
        restarted.append(action.pod)
        state = fenced(state, action.pod)
    assert restarted == ["x-1", "x-2", "x-4", "x-3"]


def test_recovery_continues_after_the_request_is_withdrawn() -> None:
    state = want(ordered(lost(), "x-1", "x-2", "x-3", "x-4"), force_quorum=None)
    assert isinstance(decide(state).action, DeletePod)


@pytest.mark.parametrize(
    ("node", "uid", "restarts"),
    [
        (None, "uid-x-4", True),
        (None, "again-x-4", False),
        (NodeStatus("starting", 0, "", ""), "again-x-4", False),
        (make_node(5), "again-x-4", True),
        (make_node(5, role="starting"), "again-x-4", True),
        (make_node(5, corruption="rot"), "again-x-4", True),
        (make_node(5, recovery_epoch=1), "uid-x-4", False),
    ],
    ids=[
        "unresponsive, predates the order",
        "unresponsive, restarted",
        "starting, restarted",
        "old epoch",
        "old epoch, loading",
        "corrupt",
        "new epoch",
    ],
)
def test_recovery_restarts_only_pods_that_have_not_applied_it(
    node: NodeStatus | None, uid: str, restarts: bool
) -> None:
    state = fenced(ordered(lost(), "x-1", "x-2", "x-3", "x-4"), "x-1", "x-2")
    state = change_pod(state, "x-4", node=node, uid=uid)
    action = decide(state).action
    assert isinstance(action, DeletePod)
    assert action.pod == ("x-4" if restarts else "x-3")


def test_survivor_restart_waits_for_old_members_to_stop() -> None:
    state = fenced(ordered(lost(), "x-1", "x-2", "x-3", "x-4"), "x-1", "x-2")
    stopping = change_pod(state, "x-4", terminating=True)
    assert (decide(stopping).action, decide(stopping).reason) == (None, "Recovering")
    gone = change_pod(stopping, "x-4", node=None)
    action = decide(gone).action
    assert isinstance(action, DeletePod)
    assert action.pod == "x-3"


def test_survivor_is_not_restarted_while_loading_or_corrupt() -> None:
    state = fenced(ordered(lost()), "x-1", "x-2", "x-4")
    busy = change_pod(state, "x-3", uid="again", node=make_node(4, role="starting"))
    assert (decide(busy).action, decide(busy).reason) == (None, "Recovering")
    for node in (make_node(4, corruption="rot"), replace(make_waiting("l"), recovery_epoch=1)):
        stuck = change_pod(state, "x-3", uid="again", node=node)
        assert (decide(stuck).action, decide(stuck).reason) == (None, "RecoveryStalled")


def test_recovery_with_a_higher_epoch_can_choose_another_survivor() -> None:
    state = fenced(ordered(lost()), "x-1", "x-2")
    stuck = change_pod(state, "x-3", uid="again", node=make_node(4, corruption="rot"))
    action = decide(with_request(stuck, "x-4", epoch=2)).action
    assert isinstance(action, StartRecovery)
    assert (action.epoch, action.survivor) == (2, f"x-4{SUFFIX}")


def test_recovered_ensemble_id_is_recorded() -> None:
    state = recovered(fenced(ordered(lost()), "x-1", "x-2", "x-4"))
    plan = decide(state)
    assert plan.action == CloseBootstrap(NEW, "rv-ordered", ORDER.text)
    state = accepted(state)
    facts = Facts(state)
    assert (facts.cluster_id, facts.recovered_epoch) == (NEW, 1)
    assert decide(without_budget(state)).reason == "AddingLearner"


def test_unexpected_ensemble_after_recovery_is_a_cluster_id_mismatch() -> None:
    state = recovered(fenced(ordered(lost()), "x-1", "x-2", "x-4"))
    for changed in (
        change_ensemble(state, recovery_epoch=2),
        change_ensemble(state, members=(make_member(6, "x-4", "leader"),)),
        replace(state, bootstrap=lost().bootstrap),
    ):
        assert (decide(changed).action, decide(changed).reason) == (None, "ClusterIdMismatch")


def test_stale_member_of_the_old_ensemble_is_restarted() -> None:
    state = accepted(recovered(fenced(ordered(lost()), "x-1", "x-2")))
    plan = decide(state)
    assert isinstance(plan.action, DeletePod)
    assert plan.action.pod == "x-4"
    in_contact = add_member(without_budget(state), make_member(7, "x-4", active=True))
    assert decide(in_contact).name != "DeletePod", (
        "the state of the pod is older than the membership"
    )


def test_empty_pod_that_missed_the_recovery_is_restarted_before_it_joins() -> None:
    """A pod that started before the recovery must be restarted before it joins.

    Otherwise it would apply the recovery at its next restart, and discard the new ensemble's data.
    """
    state = accepted(recovered(fenced(ordered(lost()), "x-1", "x-2", "x-4")))
    state = without_budget(state)
    informed = decide(state).action
    assert isinstance(informed, AddLearner)
    plan = decide(change_node(state, informed.pod, recovery_epoch=0))
    assert plan.action == DeletePod(informed.pod, f"again-{informed.pod}")
    assert plan.reason == "RestartingForRecovery"


def test_recreated_bootstrap_config_keeps_the_record_of_a_forced_recovery() -> None:
    state = recovered(lost())
    previous = replace(state.previous, cluster_id=NEW, order=ORDER, recovery_epoch=1)
    action = decide(replace(state, bootstrap=None, previous=previous)).action
    assert action == CreateBootstrapConfig((), ORDER.text)


@pytest.mark.parametrize("text", ["", "1", "x@y:1", "1@"])
def test_malformed_recovery_setting_is_ignored(text: str) -> None:
    assert RecoveryOrder.parse(text) is None
    assert RecoveryOrder.parse(ORDER.text) == ORDER
    assert ORDER.pod == "x-3"


def test_request_for_restored_volumes_starts_no_recovery_without_isolation() -> None:
    request = ForceQuorum(1, "", acknowledged=True, restored=True)
    assert force_recovery(Facts(with_request(lost()))) is not None
    assert force_recovery(Facts(want(lost(), force_quorum=request))) is None
