"""A forced recovery: who has the newest data, when it is refused, and how it is carried out."""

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
    leaderless,
    make_member,
    make_node,
    make_waiting,
    want,
    well,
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
from raftkeeper_operator.decide.recovery import gather_evidence, propose_survivor
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.desired_state import ForceQuorum
from raftkeeper_operator.observe.ensemble import Ensemble, NodeStatus
from raftkeeper_operator.observe.observed_state import BootstrapConfig, ObservedState, RecoveryOrder

ORDER = RecoveryOrder(1, f"x-3{SUFFIX}")
NEW = "c2"


def lost() -> ObservedState:
    """Three of five voters have lost their disks. x-3 and x-4 are left, and x-3 has the newer log."""
    state = leaderless(well(replicas=5))
    state = drop_volume(drop_pod(state, "x-0"), "data-x-0")
    for name in ("x-1", "x-2"):
        state = change_pod(state, name, node=make_waiting(f"new-{name}"), ready=False)
    state = change_node(state, "x-3", last_term=7, last_index=50)
    return change_node(state, "x-4", last_term=6, last_index=90)


def asked(
    state: ObservedState, survivor: str = "", epoch: int = 1, *, acknowledged: bool = True
) -> ObservedState:
    return want(state, force_quorum=ForceQuorum(epoch, survivor, acknowledged))


def ordered(state: ObservedState, *outdated_pods: str) -> ObservedState:
    """The bootstrap ConfigMap has the order. These pods started before it."""
    bootstrap = BootstrapConfig(
        False,
        "rv-ordered",
        cluster_id=CLUSTER_ID,
        order=ORDER,
        outdated_pods=frozenset(f"uid-{pod}" for pod in outdated_pods),
    )
    return replace(state, bootstrap=bootstrap)


def fenced(state: ObservedState, *pods: str) -> ObservedState:
    """These pods have been restarted, and wait with empty disks."""
    for pod in pods:
        node = replace(make_waiting(f"fenced-{pod}"), recovery_epoch=1)
        state = change_pod(state, pod, node=node, uid=f"again-{pod}", ready=False)
    return state


def recovered(state: ObservedState) -> ObservedState:
    """x-3 leads an ensemble with one member."""
    node = make_node(6, cluster_id=NEW, recovery_epoch=1, role="leader")
    state = change_pod(state, "x-3", node=node, uid="again-x-3")
    leader = make_member(6, "x-3", "leader")
    ensemble = Ensemble(NEW, 50, 9, 51, 6, 7, is_joint=False, transferring=False, members=(leader,))
    return replace(state, ensemble=replace(ensemble, recovery_epoch=1))


def accepted(state: ObservedState) -> ObservedState:
    """The bootstrap ConfigMap has the id of the new ensemble."""
    assert state.bootstrap is not None
    return replace(state, bootstrap=replace(state.bootstrap, cluster_id=NEW))


def test_newer_term_knows_more_than_a_longer_log() -> None:
    """This is Raft's own rule for elections."""
    facts = Facts(lost())
    assert propose_survivor(facts) == "x-3"
    assert [one.pod for one in gather_evidence(facts)][:2] == ["x-3", "x-4"]
    assert [one.reachable for one in gather_evidence(facts)] == [True, True, False, False, False]


def test_nobody_is_proposed_while_a_majority_may_come_back() -> None:
    """No survivor is proposed either if no voter answers."""
    assert propose_survivor(Facts(well())) == ""
    assert propose_survivor(Facts(leaderless(well()))) == ""
    alone = replace(lost(), pods=())
    assert propose_survivor(Facts(alone)) == ""


def test_force_is_refused_while_a_majority_may_come_back() -> None:
    """The recovery would throw away data that still exist."""
    plan = decide(asked(leaderless(well())))
    assert (plan.action, plan.reason) == (None, "RecoveryRejected")


def test_force_is_refused_while_a_membership_in_a_log_may_have_a_majority() -> None:
    """A leader that the operator never saw may have committed this membership."""
    members = (make_member(4, "x-3"), make_member(5, "x-4"), make_member(6, "x-5"))
    state = asked(change_node(lost(), "x-3", config=members, config_index=60))
    plan = decide(state)
    assert (plan.action, plan.reason) == (None, "RecoveryRejected")
    known = {"config": lost().previous.members, "config_index": 61, "last_term": 8}
    longer = change_node(state, "x-4", **known)
    assert isinstance(decide(longer).action, StartRecovery)


def test_membership_that_every_log_has_replaced_counts_no_more() -> None:
    """Three of five voters are left, but all three logs say that the last one was removed."""
    members = tuple(make_member(at, f"x-{at - 1}") for at in (1, 2, 3, 4))
    state = lost()
    for pod in ("x-2", "x-3", "x-4"):
        state = change_node(state, pod, config=members, config_index=60)
    assert isinstance(decide(asked(state)).action, StartRecovery)


def test_force_is_refused_without_the_acknowledgement() -> None:
    """The API server checks this too, but an object may be older than the rule."""
    plan = decide(asked(lost(), acknowledged=False))
    assert (plan.action, plan.reason) == (None, "RecoveryRejected")
    assert "acknowledgeDataLoss" in plan.message


def test_force_is_refused_for_one_that_cannot_be_asked() -> None:
    """The survivor must be a voter that answers with its own data."""
    for survivor in ("x-0", "x-1", "y-0"):
        plan = decide(asked(lost(), survivor))
        assert (plan.action, plan.reason) == (None, "RecoveryRejected")
        assert survivor in plan.message


def test_force_is_refused_where_nobody_has_a_disk_left() -> None:
    """There are no data to recover. The message says what is still possible."""
    state = lost()
    for name in ("x-3", "x-4"):
        state = change_pod(state, name, node=make_waiting(f"new-{name}"), ready=False)
    plan = decide(asked(state))
    assert (plan.action, plan.reason) == (None, "RecoveryRejected")
    assert "restore a backup" in plan.message


def test_force_is_ordered_for_the_survivor() -> None:
    """The action contains everything that was observed, so an old decision starts nothing."""
    for survivor in ("", "x-4"):
        state = asked(lost(), survivor)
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


def test_force_is_asked_once_an_epoch() -> None:
    """A finished epoch starts nothing, and neither does one of a cluster that has a leader."""
    done = asked(lost())
    done = replace(done, previous=replace(done.previous, recovery_epoch=1))
    assert decide(done).reason == "PermanentQuorumLoss"
    assert decide(asked(well())).reason == "Reconciled"
    assert decide(asked(empty())).reason == "Bootstrapping"
    assert decide(asked(replace(empty(), bootstrap=lost().bootstrap))).name == "CreateStatefulSet"


def test_epoch_that_is_set_while_there_is_a_leader_counts_as_finished() -> None:
    """It was set before there was a loss that a person could accept."""
    facts = Facts(asked(well(), epoch=3))
    assert facts.recovered_epoch == 3
    later = asked(lost(), epoch=3)
    later = replace(later, previous=replace(later.previous, recovery_epoch=3))
    assert decide(later).reason == "PermanentQuorumLoss"
    assert isinstance(decide(asked(later, epoch=4)).action, StartRecovery)
    under_way = ordered(asked(well(replicas=5), epoch=3))
    assert Facts(under_way).recovered_epoch == 0


def test_all_pods_are_restarted_and_the_survivor_last() -> None:
    """One pod is restarted in each step. The survivor waits until no other pod uses its old data."""
    state = ordered(lost(), "x-1", "x-2", "x-3", "x-4")
    seen = []
    for _ in range(4):
        action = decide(state).action
        assert isinstance(action, DeletePod)
        seen.append(action.pod)
        state = fenced(state, action.pod)
    assert seen == ["x-1", "x-2", "x-4", "x-3"]


def test_recovery_goes_on_if_the_spec_changes() -> None:
    """Some pods may have obeyed the order already, so there is no way back."""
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
        "silent since before",
        "silent and new",
        "starting and new",
        "new and not informed",
        "new, not informed, reading",
        "damaged",
        "informed",
    ],
)
def test_pod_reports_whether_it_knows_the_recovery(
    node: NodeStatus | None, uid: str, restarts: bool
) -> None:
    """A pod that answers reports the epoch that it knows. A pod that does not answer is restarted once."""
    state = fenced(ordered(lost(), "x-1", "x-2", "x-3", "x-4"), "x-1", "x-2")
    state = change_pod(state, "x-4", node=node, uid=uid)
    action = decide(state).action
    assert isinstance(action, DeletePod)
    assert action.pod == ("x-4" if restarts else "x-3")


def test_survivor_waits_until_those_that_stop_are_silent() -> None:
    """Pods that are stopping still answer as members of the old ensemble."""
    state = fenced(ordered(lost(), "x-1", "x-2", "x-3", "x-4"), "x-1", "x-2")
    stopping = change_pod(state, "x-4", terminating=True)
    assert (decide(stopping).action, decide(stopping).reason) == (None, "Recovering")
    gone = change_pod(stopping, "x-4", node=None)
    action = decide(gone).action
    assert isinstance(action, DeletePod)
    assert action.pod == "x-3"


def test_survivor_at_work_is_not_disturbed() -> None:
    """The survivor reports the old epoch until it has read its data. Damaged data are explained."""
    state = fenced(ordered(lost()), "x-1", "x-2", "x-4")
    busy = change_pod(state, "x-3", uid="again", node=make_node(4, role="starting"))
    assert (decide(busy).action, decide(busy).reason) == (None, "Recovering")
    for node in (make_node(4, corruption="rot"), replace(make_waiting("l"), recovery_epoch=1)):
        stuck = change_pod(state, "x-3", uid="again", node=node)
        assert (decide(stuck).action, decide(stuck).reason) == (None, "RecoveryStalled")


def test_later_epoch_names_another_survivor() -> None:
    """This helps when the data of the first survivor are damaged."""
    state = fenced(ordered(lost()), "x-1", "x-2")
    stuck = change_pod(state, "x-3", uid="again", node=make_node(4, corruption="rot"))
    action = decide(asked(stuck, "x-4", epoch=2)).action
    assert isinstance(action, StartRecovery)
    assert (action.epoch, action.survivor) == (2, f"x-4{SUFFIX}")


def test_ensemble_of_the_survivor_becomes_the_clusters() -> None:
    """The bootstrap ConfigMap gets the new id, and keeps the order."""
    state = recovered(fenced(ordered(lost()), "x-1", "x-2", "x-4"))
    plan = decide(state)
    assert plan.action == CloseBootstrap(NEW, "rv-ordered", ORDER.text)
    state = accepted(state)
    facts = Facts(state)
    assert (facts.cluster_id, facts.recovered_epoch) == (NEW, 1)
    assert decide(without_budget(state)).reason == "AddingLearner"


def test_ensemble_that_was_not_ordered_is_foreign() -> None:
    """It has another epoch or another survivor, or there was no order at all."""
    state = recovered(fenced(ordered(lost()), "x-1", "x-2", "x-4"))
    for changed in (
        change_ensemble(state, recovery_epoch=2),
        change_ensemble(state, members=(make_member(6, "x-4", "leader"),)),
        replace(state, bootstrap=lost().bootstrap),
    ):
        assert (decide(changed).action, decide(changed).reason) == (None, "ClusterIdMismatch")


def test_late_pod_of_the_old_ensemble_is_restarted() -> None:
    """Its container started before the order reached its node."""
    state = accepted(recovered(fenced(ordered(lost()), "x-1", "x-2")))
    plan = decide(state)
    assert isinstance(plan.action, DeletePod)
    assert plan.action.pod == "x-4"
    heard = add_member(without_budget(state), make_member(7, "x-4", active=True))
    assert decide(heard).name != "DeletePod", "the state of the pod is older than the membership"


def test_pod_that_waits_without_the_order_starts_anew_before_it_is_added() -> None:
    """Otherwise its next start would set aside the data that it got from the new ensemble."""
    state = accepted(recovered(fenced(ordered(lost()), "x-1", "x-2", "x-4")))
    state = without_budget(state)
    informed = decide(state).action
    assert isinstance(informed, AddLearner)
    plan = decide(change_node(state, informed.pod, recovery_epoch=0))
    assert plan.action == DeletePod(informed.pod, f"again-{informed.pod}")
    assert plan.reason == "RestartingForRecovery"


def test_order_outlives_the_bootstrap() -> None:
    """If somebody deletes the ConfigMap, old disks must still be kept out."""
    state = recovered(lost())
    previous = replace(state.previous, cluster_id=NEW, order=ORDER, recovery_epoch=1)
    action = decide(replace(state, bootstrap=None, previous=previous)).action
    assert action == CreateBootstrapConfig((), ORDER.text)


@pytest.mark.parametrize("text", ["", "1", "x@y:1", "1@"])
def test_what_no_operator_wrote_is_no_order(text: str) -> None:
    """A text that somebody has edited by hand is ignored."""
    assert RecoveryOrder.parse(text) is None
    assert RecoveryOrder.parse(ORDER.text) == ORDER
    assert ORDER.pod == "x-3"
