"""Model-based tests for permanent quorum loss, forced recovery and returning disks.

A recovery needs a request that has just been made. Unless the members are isolated, it must not start while there is a
leader or a majority. It must use the survivor with the most recent log, and delete no volume. The old ensemble must
never elect a leader again, and the cluster must converge to its spec.
"""

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from tests.model.run import RECOVERY_KINDS, Move, Run, play
from tests.model.world import World, first_desired

from raftkeeper_operator.decide.rules import decide

pytestmark = pytest.mark.slow

MOVES = st.lists(st.tuples(st.sampled_from(RECOVERY_KINDS), st.integers(0, 59)), max_size=120)
SIZES = st.sampled_from([3, 5])
ZONES = st.sampled_from([(), ("a", "b", "c")])


def started(size: int, zones: tuple[str, ...]) -> Run:
    """Return a model-based test run with a healthy cluster of the given size and zones."""
    run = Run(World(first_desired(size, zones)), decide)
    run.converge()
    return run


def lose_majority(run: Run, at: int = 0) -> None:
    """Lose a majority of the disks, and wait until the status proposes a survivor."""
    run.move("lose many", at)
    run.work(8)
    assert run.world.offer.proposed_survivor


@settings(max_examples=60, suppress_health_check=list(HealthCheck))
@given(size=SIZES, zones=ZONES, moves=MOVES)
def test_cluster_converges_after_disks_are_lost_and_restored(
    size: int, zones: tuple[str, ...], moves: list[Move]
) -> None:
    play(decide, World(first_desired(size, zones)), moves)


@settings(max_examples=30)
@given(size=SIZES, zones=ZONES, dies=st.sampled_from([1, 2, 3]), at=st.integers(0, 59))
def test_forced_recovery_completes_despite_repeated_operator_crashes(
    size: int, zones: tuple[str, ...], dies: int, at: int
) -> None:
    run = started(size, zones)
    was = run.world.ensemble
    lose_majority(run, at)
    run.force()
    for turn in range(120):
        run.step(dies=turn % dies == 0)
        if not run.acted:
            run.world.tick()
    run.converge()
    now = run.world.ensemble
    assert run.world.replaced == [was]
    assert now.cluster_id != was.cluster_id
    assert not {member.id for member in now.members} & set(was.ids_committed)


@settings(max_examples=30)
@given(size=SIZES, zones=ZONES, at=st.integers(0, 59), later=st.integers(0, 80))
def test_old_ensemble_cannot_elect_a_leader_during_recovery(
    size: int, zones: tuple[str, ...], at: int, later: int
) -> None:
    run = started(size, zones)
    lose_majority(run, at)
    run.force()
    for turn in range(120):
        run.step()
        if turn == later:
            for name in sorted(run.world.lost_disks):
                run.move("restore disk", 0)
                assert name
        if not run.acted:
            run.world.tick()
    run.converge()
    assert not any(old.leader_id for old in run.world.replaced)


@pytest.mark.parametrize("event", ["apply again", "restore namespace"])
@pytest.mark.parametrize("slow_pods", [set(), {"x-1", "x-2"}], ids=["prompt", "late"])
def test_cluster_that_is_recreated_at_any_step_keeps_its_volumes_and_the_later_writes(
    event: str, slow_pods: set[str]
) -> None:
    for steps in range(0, 30, 2):
        run = started(3, ())
        world = run.world
        claims = set(world.kube.claims)
        run.isolate()
        run.work(16)
        run.force("x-0")
        run.step()
        world.kube.slow_pods = set(slow_pods)
        run.work(steps)
        was_complete = world.offer.phase == "Completed"
        run.move(event, 0)
        run.work(40)
        run.move("old request", 1)
        run.converge()
        assert set(world.kube.claims) == claims
        assert len(world.replaced) == 1 or not was_complete, f"repeated after {steps} steps"


def test_members_join_the_survivor_while_another_pod_never_starts() -> None:
    run = started(3, ())
    run.isolate()
    run.work(16)
    run.force("x-0")
    run.step()
    run.world.kube.slow_pods = {"x-1"}
    run.work(150)
    assert [member.pod for member in run.world.ensemble.members] == ["x-0", "x-2"]
    assert run.world.kube.claims["data-x-1"].disk.member_id == 2


@pytest.mark.parametrize("zones", [(), ("a", "b", "c")])
@pytest.mark.parametrize("at", range(3))
def test_cluster_that_is_recreated_without_its_majority_can_be_recovered(
    zones: tuple[str, ...], at: int
) -> None:
    run = started(3, zones)
    run.move("lose many", at)
    run.delete_and_apply_again()
    run.work(30)
    assert run.step().reason == "PermanentQuorumLoss"
    run.converge()
    assert len(run.world.replaced) == 1


def test_recovery_never_starts_without_a_request() -> None:
    run = started(3, ())
    run.move("lose many", 0)
    for _ in range(100):
        plan = run.step()
        if not run.acted:
            run.world.tick()
    assert plan.reason == "PermanentQuorumLoss"
    assert not run.world.replaced


def test_wiped_node_does_not_bootstrap_a_second_ensemble() -> None:
    """Losing every disk right after the first election must not cause a second bootstrap.

    The first disk is lost while bootstrapping is still enabled. The other two are lost after the first pod has
    restarted.
    """
    run = Run(World(first_desired(3, ())), decide)
    world = run.world
    while not world.ensemble.leader_id:
        run.step()
        if not run.acted:
            world.tick()
    for lost in ("x-0",), ("x-1", "x-2"):
        for name in lost:
            world.kube.claims[f"data-{name}"].terminating = True
            world.kube.stop(world.kube.pods[name])
        world.tick()
        run.step()
    assert all(pod.running for pod in world.kube.pods.values())
    assert world.ensemble.bootstraps == 1
