"""Tests for bootstrapping the ensemble and adopting volumes from a previous cluster."""

from dataclasses import replace

from tests.decide.states import (
    ALL,
    CLUSTER_ID,
    GIB,
    NOW,
    OPEN,
    change_ensemble,
    change_pod,
    change_stateful_set,
    drop_pod,
    empty,
    healthy_cluster,
    leaderless,
    make_node,
    make_pod,
    make_stateful_set,
    make_volume,
    make_waiting,
    want,
)

from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.lifecycle.bootstrap import (
    adopt_volumes,
    bootstrap_ensemble,
    create_stateful_sets,
)
from raftkeeper_operator.decide.plan import (
    CloseBootstrap,
    CreateBootstrapConfig,
    CreateStatefulSet,
    DeletePod,
    OpenBootstrap,
    Plan,
)
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import (
    NO_SURVIVOR,
    BootstrapConfig,
    ObservedState,
    PreviousStatus,
)

CLOSED = BootstrapConfig(False, "rv")


def plan_of(plan: Plan | None) -> Plan:
    assert plan is not None
    return plan


def retained() -> ObservedState:
    """Return a cluster that was recreated on retained volumes.

    Bootstrapping is disabled, and its pods have not responded yet.
    """
    pods = tuple(make_pod(f"x-{at}", None, ready=False) for at in range(3))
    return replace(
        empty(),
        bootstrap=CLOSED,
        stateful_sets=(make_stateful_set("x", 3),),
        pods=pods,
        volumes=tuple(make_volume(f"x-{at}", 0) for at in range(3)),
    )


def test_bootstrap_is_enabled_for_a_new_cluster() -> None:
    assert decide(empty()).action == CreateBootstrapConfig(ALL)


def test_restore_bootstraps_with_a_single_member() -> None:
    assert decide(empty(restore=True)).action == CreateBootstrapConfig(ALL[:1])


def test_initial_members_are_spread_across_zones() -> None:
    action = decide(empty(replicas=5, zones=("a", "b", "c"))).action
    assert isinstance(action, CreateBootstrapConfig)
    pods = [address.partition(".")[0] for _, address in action.members]
    assert pods == ["x-a-0", "x-b-0", "x-c-0", "x-a-1", "x-b-1"]


def test_bootstrap_is_disabled_if_volumes_exist() -> None:
    state = replace(empty(), volumes=(make_volume("x-0", 0),))
    assert decide(state).action == CreateBootstrapConfig(())


def test_bootstrap_is_disabled_if_members_exist() -> None:
    state = replace(empty(), pods=(make_pod("x-0", make_node(1)),))
    assert decide(state).action == CreateBootstrapConfig(())


def test_bootstrap_is_disabled_if_the_status_has_an_ensemble_id() -> None:
    state = replace(empty(), previous=PreviousStatus(CLUSTER_ID))
    assert decide(state).action == CreateBootstrapConfig(())


def test_stateful_sets_are_created_with_all_initial_members() -> None:
    action = plan_of(create_stateful_sets(Facts(replace(empty(), bootstrap=OPEN)))).action
    assert action == CreateStatefulSet("x", "", 3, "v1", GIB)


def test_adopted_cluster_starts_one_pod_per_volume() -> None:
    """With five volumes and three replicas, start five pods. The extra members still vote until they are removed."""
    volumes = tuple(make_volume(f"x-{at}", 0) for at in range(5))
    state = replace(empty(), bootstrap=CLOSED, volumes=volumes)
    assert plan_of(create_stateful_sets(Facts(state))).action == CreateStatefulSet(
        "x", "", 5, "v1", GIB
    )


def test_stateful_set_for_a_new_zone_starts_empty() -> None:
    state = want(healthy_cluster(zones=("a", "b", "c")), zones=("a", "b", "d"), revision="v2")
    assert plan_of(create_stateful_sets(Facts(state))).action == CreateStatefulSet(
        "x-d", "d", 0, "v1", GIB
    )


def test_stateful_set_is_recreated_for_orphaned_pods() -> None:
    """Recreate the StatefulSet even if it is no longer in the spec, so that its members can be removed safely."""
    state = want(
        replace(healthy_cluster(), stateful_sets=(make_stateful_set("x-a", 0),)), zones=("a",)
    )
    assert plan_of(create_stateful_sets(Facts(state))).action == CreateStatefulSet(
        "x", "", 3, "v1", GIB
    )


def test_operator_waits_for_a_terminating_stateful_set() -> None:
    plan = plan_of(
        create_stateful_sets(Facts(change_stateful_set(healthy_cluster(), "x", deleting=True)))
    )
    assert (plan.action, plan.reason) == (None, "StatefulSetTerminating")


def test_bootstrap_is_disabled_once_a_leader_is_elected() -> None:
    plan = plan_of(bootstrap_ensemble(Facts(replace(healthy_cluster(), bootstrap=OPEN))))
    assert plan.action == CloseBootstrap(CLUSTER_ID, "rv")


def test_adopted_ensemble_id_is_recorded() -> None:
    plan = plan_of(bootstrap_ensemble(Facts(replace(healthy_cluster(), bootstrap=CLOSED))))
    assert plan.action == CloseBootstrap(CLUSTER_ID, "rv")


def test_adopted_ensemble_keeps_its_recovery_epoch() -> None:
    """A new cluster adopts an ensemble that has been through a forced recovery.

    The recovery record was deleted with the previous cluster. The new cluster must record the epoch again, so that
    disks from before the recovery cannot rejoin.
    """
    state = change_ensemble(replace(healthy_cluster(), bootstrap=CLOSED), recovery_epoch=2)
    plan = plan_of(bootstrap_ensemble(Facts(state)))
    assert plan.action == CloseBootstrap(CLUSTER_ID, "rv", f"2@{NO_SURVIVOR}")


def test_bootstrap_stays_enabled_until_there_is_a_leader() -> None:
    assert bootstrap_ensemble(Facts(replace(leaderless(healthy_cluster()), bootstrap=OPEN))) is None


def test_bootstrap_stays_disabled_until_every_disk_is_inspected() -> None:
    state = retained()
    for name in ("x-0", "x-1"):
        state = change_pod(state, name, node=make_waiting(name))
    plan = plan_of(adopt_volumes(Facts(state)))
    assert (plan.action, plan.blocked_by) == (None, ("x-2 must report its disk state",))


def test_volume_without_a_pod_keeps_bootstrap_disabled() -> None:
    state = retained()
    for name in ("x-0", "x-1", "x-2"):
        state = change_pod(state, name, node=make_waiting(name))
    state = replace(state, volumes=(*state.volumes, make_volume("x-3", 4)))
    assert plan_of(adopt_volumes(Facts(state))).action is None


def test_bootstrap_is_enabled_when_all_disks_are_empty() -> None:
    state = retained()
    for name in ("x-0", "x-1", "x-2"):
        state = change_pod(state, name, node=make_waiting(name))
    assert plan_of(adopt_volumes(Facts(state))).action == OpenBootstrap(ALL, "rv")


def test_bootstrap_stays_disabled_if_a_retained_volume_holds_a_member() -> None:
    state = change_pod(retained(), "x-0", node=make_node(1))
    assert adopt_volumes(Facts(state)) is None


def test_enabling_bootstrap_restarts_existing_pods() -> None:
    """Existing pods must restart, because a container reads the bootstrap ConfigMap only at startup."""
    state = replace(retained(), bootstrap=replace(OPEN, opened_ms=NOW))
    assert plan_of(adopt_volumes(Facts(state))).action == DeletePod("x-0", "uid-x-0")
    state = change_pod(drop_pod(drop_pod(state, "x-1"), "x-2"), "x-0", terminating=True)
    assert adopt_volumes(Facts(state)) is None


def test_enabling_bootstrap_restarts_no_pod_that_has_joined_an_ensemble() -> None:
    """The ensemble can form, and its leader can stop, before the operator has seen it."""
    state = replace(retained(), bootstrap=replace(OPEN, opened_ms=NOW))
    state = change_pod(state, "x-0", ready=True, node=None)
    state = change_pod(state, "x-1", ready=False, node=healthy_cluster().pods[1].node)
    assert plan_of(adopt_volumes(Facts(state))).action == DeletePod("x-2", "uid-x-2")


def test_adoption_does_nothing_for_a_bootstrapped_or_new_cluster() -> None:
    assert adopt_volumes(Facts(leaderless(healthy_cluster()))) is None
    assert adopt_volumes(Facts(empty())) is None
