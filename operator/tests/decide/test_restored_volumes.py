"""Tests for the forced recovery that follows a restore of all volumes."""

from dataclasses import replace

import pytest
from tests.decide.states import (
    CLUSTER_ID,
    SUFFIX,
    add_pod,
    break_pod,
    change_node,
    change_pod,
    change_stateful_set,
    change_volume,
    drop_pod,
    healthy_cluster,
    leaderless,
    make_member,
    make_node,
    make_pod,
    make_waiting,
    proposed_survivor,
    refusal,
    want,
    with_request,
)
from tests.decide.test_recovery import decide

from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import DeletePod, IsolateMembers, StartRecovery
from raftkeeper_operator.decide.rollouts.rollback import stalled_pod
from raftkeeper_operator.observe.observed_state import (
    BootstrapConfig,
    ObservedState,
    PreviousStatus,
    RecoveryOrder,
)


def isolated(**changes: object) -> ObservedState:
    """Return a cluster whose restored members have reported in isolation. x-1 has the most recent log, then x-2."""
    state = leaderless(healthy_cluster())
    for pod, (term, index) in {"x-0": (2, 90), "x-1": (3, 60), "x-2": (3, 50)}.items():
        state = change_pod(state, pod, ready=False)
        state = change_node(
            state, pod, config=state.previous.members, last_term=term, last_index=index
        )
    bootstrap = BootstrapConfig(False, "rv", cluster_id=CLUSTER_ID, is_isolated=True)
    return replace(state, bootstrap=replace(bootstrap, **changes))  # type: ignore[arg-type]


def change_nodes(state: ObservedState, *pods: str, **changes: object) -> ObservedState:
    for pod in pods or ("x-0", "x-1", "x-2"):
        state = change_node(state, pod, **changes)
    return state


def with_observer(state: ObservedState, last_term: int) -> ObservedState:
    node = make_node(4, config=state.previous.members, last_term=last_term)
    return add_pod(state, make_pod("x-observer-0", node))


def emptied(state: ObservedState, *pods: str) -> ObservedState:
    for pod in pods:
        state = change_pod(state, pod, node=make_waiting(pod))
    return state


@pytest.mark.parametrize(
    "state",
    [
        healthy_cluster(),
        replace(healthy_cluster(), previous=PreviousStatus()),
        replace(leaderless(healthy_cluster(hibernate=True)), pods=()),
        replace(healthy_cluster(), previous=PreviousStatus("later")),
    ],
    ids=["leader", "no status", "hibernated", "earlier ensemble"],
)
def test_request_isolates_the_members_first(state: ObservedState) -> None:
    assert isinstance(decide(with_request(state)).action, IsolateMembers)


def test_request_is_rejected_while_other_sites_are_listed() -> None:
    state = want(leaderless(healthy_cluster()), sites=(("a", "a.test"), ("b", "b.test")))
    assert "other sites" in refusal(with_request(state))


def test_isolated_members_wait_for_a_request_that_names_the_survivor() -> None:
    plan = decide(isolated())
    assert plan.action is None
    assert "kubectl raftkeeper recover x" in plan.message
    assert "already isolated" in refusal(with_request(isolated()))


def test_pod_that_predates_the_isolation_is_restarted_and_its_log_is_not_trusted() -> None:
    state = isolated(outdated_pods=frozenset({"uid-x-2"}))
    assert decide(state).action == DeletePod("x-2", "uid-x-2")
    assert "waiting for x-2" in decide(change_pod(state, "x-2", terminating=True)).message


def test_nothing_is_recovered_while_the_members_are_stopping_for_the_restore() -> None:
    state = want(isolated(), hibernate=True)
    assert decide(state).reason == "Hibernating"
    assert "spec.hibernate" in refusal(with_request(state, "x-1"))


def test_claim_that_awaits_its_copy_is_not_deleted() -> None:
    state = replace(want(isolated(), hibernate=True), pods=(), stateful_sets=())
    assert decide(change_volume(state, "data-x-0", unbound=True)).reason == "Hibernated"


def test_most_recent_usable_log_is_proposed() -> None:
    assert proposed_survivor(isolated()) == "x-1"
    assert proposed_survivor(change_node(isolated(), "x-1", corruption="marked")) == "x-2"
    assert proposed_survivor(change_node(isolated(), "x-1", diverged="digest")) == "x-2"
    assert proposed_survivor(emptied(isolated(), "x-1")) == "x-2"
    assert proposed_survivor(with_observer(isolated(), last_term=1)) == "x-1"
    assert proposed_survivor(add_pod(isolated(), make_pod("x-observer-0", None))) == "x-1"


def test_copies_from_before_and_after_an_earlier_recovery_can_be_recovered() -> None:
    state = change_nodes(isolated(order=RecoveryOrder.completed(1)), cluster_id="earlier")
    assert proposed_survivor(state) == "x-1"
    assert (
        proposed_survivor(change_node(state, "x-0", cluster_id=CLUSTER_ID, recovery_epoch=1))
        == "x-0"
    )


def without_status(state: ObservedState) -> ObservedState:
    """Return the state with a fourth pod that only its StatefulSet knows of."""
    return change_stateful_set(replace(state, previous=PreviousStatus()), "x", replicas=4)


@pytest.mark.parametrize(
    ("state", "text"),
    [
        (break_pod(isolated(), "x-0"), "x-0 may have a more recent log"),
        (drop_pod(isolated(), "x-0"), "x-0 may have a more recent log"),
        (change_node(isolated(), "x-0", config=()), "x-0 may have a more recent log"),
        (without_status(isolated()), "x-3 may have a more recent log"),
        (change_node(isolated(), "x-0", cluster_id="other"), "different ensembles"),
        (change_nodes(isolated(), cluster_id="other"), "different ensembles"),
        (emptied(isolated(), "x-0", "x-1"), "only 1 of 3"),
        (with_observer(emptied(isolated(), "x-0", "x-1"), last_term=1), "only 1 of 3"),
        (with_observer(isolated(), last_term=9), "it is behind x-observer-0"),
        (change_nodes(isolated(), corruption="marked"), "it is corrupt"),
    ],
)
def test_doubtful_choice_takes_its_own_consent(state: ObservedState, text: str) -> None:
    assert not proposed_survivor(state)
    assert text in refusal(with_request(state, "x-2"))
    action = decide(with_request(state, "x-2", accepts_older_copy=True)).action
    assert isinstance(action, StartRecovery)
    assert action.survivor == f"x-2{SUFFIX}"


@pytest.mark.parametrize(
    ("state", "survivor"),
    [
        (change_node(isolated(), "x-1", corruption="marked"), "x-1"),
        (break_pod(change_nodes(isolated(), corruption="marked"), "x-0"), "x-1"),
        (change_nodes(isolated(), diverged="digest"), "x-1"),
        (emptied(isolated(), "x-1"), "x-1"),
        (break_pod(isolated(), "x-1"), "x-1"),
        (isolated(outdated_pods=frozenset({"uid-x-1"})), "x-1"),
        (with_observer(isolated(), last_term=9), "x-observer-0"),
    ],
)
def test_unusable_survivor_is_rejected(state: ObservedState, survivor: str) -> None:
    why = refusal(with_request(state, survivor, accepts_older_copy=True))
    assert f"{survivor} cannot be the survivor" in why or "no pod has reported a usable copy" in why


def test_moved_survivor_gets_its_new_address_first() -> None:
    state = change_nodes(isolated(), config=(make_member(1, "x-0", address="x-0.old:2888"),))
    assert proposed_survivor(state) == "x-1"
    assert "new addresses" in refusal(with_request(want(state, revision="v2"), "x-1"))


def test_empty_volumes_do_not_become_a_new_ensemble() -> None:
    state = replace(isolated(cluster_id=""), previous=PreviousStatus())
    plan = decide(emptied(state, "x-0", "x-1", "x-2"))
    assert (plan.action, plan.reason) == (None, "VolumesRestored")


def test_isolated_sole_voter_does_not_count_against_a_new_template() -> None:
    state = leaderless(healthy_cluster(replicas=1, revision="v2"))
    state = change_pod(state, "x-0", revision="v2", ready=False)
    assert stalled_pod(Facts(state)) is not None
    assert stalled_pod(Facts(replace(state, bootstrap=isolated().bootstrap))) is None


def test_isolated_pods_get_the_template_that_their_recovery_waits_for() -> None:
    state = change_nodes(isolated(), config=(make_member(1, "x-0", address="x-0.old:2888"),))
    state = change_stateful_set(want(state, revision="v2"), "x", revision="v2")
    # The status does not count the isolation as time without a leader.
    assert decide(leaderless(state, since_ms=0)).action == DeletePod("x-0", "uid-x-0")


def test_copy_from_a_time_with_one_voter_does_not_win_by_electing_itself() -> None:
    state = change_nodes(isolated(), config_index=40)
    alone = {"config": (make_member(1, "x-0"),), "last_term": 99, "last_index": 12}
    assert proposed_survivor(change_node(state, "x-0", config_index=1, **alone)) == "x-1"
    assert proposed_survivor(change_node(state, "x-0", config_index=70, **alone)) == "x-0"
