"""The ensemble is bootstrapped once, on empty disks only. Volumes of a former cluster are adopted."""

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
    leaderless,
    make_node,
    make_pod,
    make_stateful_set,
    make_volume,
    make_waiting,
    want,
    well,
)

from raftkeeper_operator.decide.bootstrap import (
    PLACEHOLDER_ADDRESS,
    adopt_volumes,
    bootstrap_ensemble,
    create_stateful_sets,
)
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import (
    AdoptVolume,
    CloseBootstrap,
    CreateBootstrapConfig,
    CreateStatefulSet,
    DeletePod,
    OpenBootstrap,
    Plan,
)
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import (
    BootstrapConfig,
    ObservedState,
    PreviousStatus,
)

CLOSED = BootstrapConfig(False, "rv")


def plan_of(plan: Plan | None) -> Plan:
    assert plan is not None
    return plan


def retained() -> ObservedState:
    """The bootstrap is closed. There are volumes of a former cluster, with StatefulSets and pods that have not
    answered yet.
    """
    pods = tuple(make_pod(f"x-{at}", None, ready=False) for at in range(3))
    return replace(
        empty(),
        bootstrap=CLOSED,
        stateful_sets=(make_stateful_set("x", 3),),
        pods=pods,
        volumes=tuple(make_volume(f"x-{at}", 0) for at in range(3)),
    )


def test_first_thing_is_an_open_bootstrap() -> None:
    """If no volume exists, all members of the first size create the ensemble."""
    assert decide(empty()).action == CreateBootstrapConfig(ALL)


def test_restored_ensemble_is_bootstrapped_by_one() -> None:
    """Only the pod with the restored backup may create the ensemble."""
    assert decide(empty(restore=True)).action == CreateBootstrapConfig(ALL[:1])


def test_initial_members_spread_over_zones() -> None:
    """Each zone gets its first member before any zone gets a second one."""
    action = decide(empty(replicas=5, zones=("a", "b", "c"))).action
    assert isinstance(action, CreateBootstrapConfig)
    pods = [address.partition(".")[0] for _, address in action.members]
    assert pods == ["x-a-0", "x-b-0", "x-c-0", "x-a-1", "x-b-1"]


def test_bootstrap_is_closed_over_volumes() -> None:
    """A volume may hold a former ensemble, so no pod may create another one."""
    state = replace(empty(), volumes=(make_volume("x-0", 0),))
    assert decide(state).action == CreateBootstrapConfig(())


def test_bootstrap_is_closed_over_members() -> None:
    """If a pod reports that it is a member, there is an ensemble."""
    state = replace(empty(), pods=(make_pod("x-0", make_node(1)),))
    assert decide(state).action == CreateBootstrapConfig(())


def test_lost_bootstrap_of_a_bootstrapped_cluster_is_made_closed() -> None:
    """If somebody deletes the ConfigMap, no second ensemble is created."""
    state = replace(empty(), previous=PreviousStatus(CLUSTER_ID))
    assert decide(state).action == CreateBootstrapConfig(())


def test_stateful_sets_are_created_with_all_initial_members() -> None:
    """All pods of the first size start at the same time."""
    action = plan_of(create_stateful_sets(Facts(replace(empty(), bootstrap=OPEN)))).action
    assert action == CreateStatefulSet("x", "", 3, "v1", GIB)


def test_adopted_cluster_starts_with_all_its_volumes() -> None:
    """Members that the spec no longer asks for are needed until they have been removed."""
    volumes = tuple(make_volume(f"x-{at}", 0) for at in range(5))
    state = replace(empty(), bootstrap=CLOSED, volumes=volumes)
    assert plan_of(create_stateful_sets(Facts(state))).action == CreateStatefulSet(
        "x", "", 5, "v1", GIB
    )


def test_stateful_set_of_a_new_zone_begins_empty() -> None:
    """Its members are added one at a time, with the template that the other StatefulSets have."""
    state = want(well(zones=("a", "b", "c")), zones=("a", "b", "d"), revision="v2")
    assert plan_of(create_stateful_sets(Facts(state))).action == CreateStatefulSet(
        "x-d", "d", 0, "v1", GIB
    )


def test_deleted_stateful_set_is_made_again_over_its_pods() -> None:
    """This is also done if the spec no longer asks for it, so that its members can be removed in order."""
    state = want(replace(well(), stateful_sets=(make_stateful_set("x-a", 0),)), zones=("a",))
    assert plan_of(create_stateful_sets(Facts(state))).action == CreateStatefulSet(
        "x", "", 3, "v1", GIB
    )


def test_stateful_set_that_is_being_deleted_is_waited_for() -> None:
    """Its name cannot be used before it is gone."""
    plan = plan_of(create_stateful_sets(Facts(change_stateful_set(well(), "x", deleting=True))))
    assert (plan.action, plan.reason) == (None, "StatefulSetTerminating")


def test_bootstrap_closes_when_a_leader_is_seen() -> None:
    """From then on empty disks wait to be added."""
    plan = plan_of(bootstrap_ensemble(Facts(replace(well(), bootstrap=OPEN))))
    assert plan.action == CloseBootstrap(CLUSTER_ID, "rv")


def test_adopted_ensemble_gets_its_id_written_down() -> None:
    """If the bootstrap was closed from the start, the leader tells the id of the ensemble."""
    plan = plan_of(bootstrap_ensemble(Facts(replace(well(), bootstrap=CLOSED))))
    assert plan.action == CloseBootstrap(CLUSTER_ID, "rv")


def test_recovery_that_members_have_been_through_is_written_down_again() -> None:
    """The order was deleted with a former cluster of this name, but older disks must still be set aside."""
    state = change_ensemble(replace(well(), bootstrap=CLOSED), recovery_epoch=2)
    plan = plan_of(bootstrap_ensemble(Facts(state)))
    assert plan.action == CloseBootstrap(CLUSTER_ID, "rv", f"2@{PLACEHOLDER_ADDRESS}")


def test_bootstrap_waits_for_a_leader() -> None:
    """The bootstrap is not closed before the ensemble exists."""
    assert bootstrap_ensemble(Facts(replace(leaderless(well()), bootstrap=OPEN))) is None


def test_retained_volume_becomes_this_clusters() -> None:
    """The volume is found by its name, and gets the UID of this cluster as a label."""
    state = retained()
    volume = replace(state.volumes[0], owned=False)
    plan = plan_of(adopt_volumes(Facts(replace(state, volumes=(volume,)))))
    assert plan.action == AdoptVolume("data-x-0", "uid-data-x-0")


def test_nothing_is_bootstrapped_while_a_disk_has_not_been_seen() -> None:
    """The disk that has not been seen may hold all the data."""
    state = retained()
    for name in ("x-0", "x-1"):
        state = change_pod(state, name, node=make_waiting(name))
    plan = plan_of(adopt_volumes(Facts(state)))
    assert (plan.action, plan.blocked_by) == (None, ("x-2 must report what is on its disk",))


def test_volume_without_a_pod_counts_as_not_seen() -> None:
    """Beside three empty disks, a fourth volume may hold a former member."""
    state = retained()
    for name in ("x-0", "x-1", "x-2"):
        state = change_pod(state, name, node=make_waiting(name))
    state = replace(state, volumes=(*state.volumes, make_volume("x-3", 4)))
    assert plan_of(adopt_volumes(Facts(state))).action is None


def test_bootstrap_opens_when_all_disks_are_empty() -> None:
    """This happens when a cluster was deleted before its bootstrap."""
    state = retained()
    for name in ("x-0", "x-1", "x-2"):
        state = change_pod(state, name, node=make_waiting(name))
    assert plan_of(adopt_volumes(Facts(state))).action == OpenBootstrap(ALL, "rv")


def test_one_member_keeps_bootstrap_closed() -> None:
    """Its ensemble is adopted. Another rule explains which members are missing."""
    state = change_pod(retained(), "x-0", node=make_node(1))
    assert adopt_volumes(Facts(state)) is None


def test_pods_from_before_the_opening_start_again() -> None:
    """A container reads the bootstrap ConfigMap only when it starts."""
    state = replace(retained(), bootstrap=replace(OPEN, opened_ms=NOW))
    assert plan_of(adopt_volumes(Facts(state))).action == DeletePod("x-0", "uid-x-0")
    state = change_pod(drop_pod(drop_pod(state, "x-1"), "x-2"), "x-0", terminating=True)
    assert adopt_volumes(Facts(state)) is None


def test_bootstrapped_cluster_adopts_nothing_more() -> None:
    """An empty disk that appears later is a lost one."""
    assert adopt_volumes(Facts(leaderless(well()))) is None
    assert adopt_volumes(Facts(empty())) is None
