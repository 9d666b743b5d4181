"""Model-based tests for observers, which never vote and never delay work on the voters."""

from dataclasses import replace

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from tests.model.kubernetes import OBSERVER_ZONE
from tests.model.run import RECOVERY_KINDS, Move, Run, play
from tests.model.test_model import KINDS, SIZES, ZONES
from tests.model.world import World, first_desired, want

from raftkeeper_operator.decide.rules import decide

STEPS_MAX = 300


def moves_of(kinds: tuple[str, ...]) -> st.SearchStrategy[list[Move]]:
    kind = st.sampled_from((*kinds, "observers", "observers"))
    return st.lists(st.tuples(kind, st.integers(0, 59)), max_size=100)


def started(size: int = 3, zones: tuple[str, ...] = (), *, log: bool = False) -> Run:
    """Return a model-based test run with a healthy cluster that has two observers."""
    run = Run(World(replace(first_desired(size, zones, log=log), observers=2)), decide)
    run.converge()
    return run


def crash_after_every_action(run: Run) -> None:
    """Reconcile until idle. The operator crashes after each action, before it writes the status."""
    for _ in range(STEPS_MAX):
        is_committed = run.world.ensemble.before is None
        plan = run.step(dies=decide(run.world.observe()).action is not None)
        if not run.acted:
            run.world.tick()
        if (
            plan.idle
            and is_committed
            and all(pod.ready_since_ms for pod in run.world.kube.pods.values())
        ):
            return


def member_ids(run: Run, *, votes: bool) -> set[int]:
    return {member.id for member in run.world.ensemble.members if member.votes == votes}


@pytest.mark.slow
@settings(max_examples=30, suppress_health_check=list(HealthCheck))
@given(size=SIZES, zones=ZONES, log=st.booleans(), releases=st.booleans(), moves=moves_of(KINDS))
def test_cluster_with_observers_converges_to_its_spec_after_random_events(
    size: int, zones: tuple[str, ...], log: bool, releases: bool, moves: list[Move]
) -> None:
    world = started(size, zones, log=log).world
    world.has_releases = releases
    play(decide, world, moves)


@pytest.mark.slow
@settings(max_examples=15, suppress_health_check=list(HealthCheck))
@given(zones=ZONES, moves=moves_of(RECOVERY_KINDS))
def test_cluster_with_observers_converges_after_a_forced_recovery(
    zones: tuple[str, ...], moves: list[Move]
) -> None:
    play(decide, started(3, zones).world, [("lose many", 0), *moves])


@pytest.mark.parametrize(
    "change",
    [
        {"observers": 4},
        {"observers": 0},
        {"observers": 1, "replicas": 5},
        {"observers": 3, "revision": "v2"},
        {"observer_zones": ("a",)},
        {"zones": ("a", "b", "c")},
    ],
    ids=str,
)
def test_spec_change_completes_despite_operator_crashes(
    change: dict[str, object],
) -> None:
    run = started()
    want(run.world, **change)
    crash_after_every_action(run)
    wanted = run.world.desired
    assert len(member_ids(run, votes=False)) == wanted.observers
    assert len(member_ids(run, votes=True)) == wanted.replicas
    run.converge()


@pytest.mark.parametrize("loss", ["volume", "node"])
def test_lost_observer_is_replaced_despite_operator_crashes(loss: str) -> None:
    run = started()
    world = run.world
    voters, observers = member_ids(run, votes=True), member_ids(run, votes=False)
    if loss == "node":
        world.lose_node("x-observer-0")
    else:
        world.kube.claims["data-x-observer-0"].terminating = True
        world.kube.stop(world.kube.pods["x-observer-0"])
    world.tick()
    crash_after_every_action(run)
    assert member_ids(run, votes=True) == voters
    assert len(member_ids(run, votes=False) - observers) == 1
    run.check_converged()


def test_unavailable_observers_do_not_block_voter_changes() -> None:
    run = started()
    world = run.world
    world.kube.zones_down.add(OBSERVER_ZONE)
    want(world, replicas=5, revision="v2")
    crash_after_every_action(run)
    voters = [world.kube.pods[member.pod] for member in world.ensemble.members if member.votes]
    assert [(pod.revision, bool(pod.ready_since_ms)) for pod in voters] == [("v2", True)] * 5
    assert (world.revisions.good, world.kube.budget) == ("v2", 4)
    run.converge()


def test_failed_revision_is_not_rolled_out_to_observers() -> None:
    run = started()
    pods = {name: pod.uid for name, pod in run.world.kube.pods.items() if "observer" in name}
    want(run.world, revision="bad")
    crash_after_every_action(run)
    assert run.world.revisions.rejected == "bad"
    assert {name: run.world.kube.pods[name].uid for name in pods} == pods


def test_observer_zone_change_converges_despite_a_volume_in_the_old_zone() -> None:
    run = started()
    want(run.world, observers=3)
    run.step()
    run.world.tick()
    assert run.world.kube.claims["data-x-observer-2"].zone == OBSERVER_ZONE
    run.world.kube.stop(run.world.kube.pods["x-observer-2"])
    want(run.world, observer_zones=("b",))
    run.converge()


def test_changing_observer_placement_does_not_restart_voters() -> None:
    run = started()
    pods = {name: pod.uid for name, pod in run.world.kube.pods.items() if "observer" not in name}
    want(run.world, observer_zones=("b",))
    run.converge()
    assert {name: run.world.kube.pods[name].uid for name in pods} == pods
    assert {pod.zone for name, pod in run.world.kube.pods.items() if name not in pods} == {"b"}
