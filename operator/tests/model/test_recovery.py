"""Model-based tests for permanent quorum loss, forced recovery and returning disks.

A recovery must not start while there is a leader or a majority, and must use the survivor with the most recent log.
The old ensemble must never elect a leader again, and the cluster must converge to its spec.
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
    run.move("lose many", at)
    run.force()
    for turn in range(120):
        run.step(dies=turn % dies == 0)
        if not run.acted:
            run.world.tick()
    run.converge()
    now = run.world.ensemble
    assert (now.recovery_epoch, run.world.replaced) == (1, [was])
    assert now.cluster_id != was.cluster_id
    assert not {member.id for member in now.members} & set(was.ids_committed)


@settings(max_examples=30)
@given(size=SIZES, zones=ZONES, at=st.integers(0, 59), later=st.integers(0, 80))
def test_old_ensemble_cannot_elect_a_leader_during_recovery(
    size: int, zones: tuple[str, ...], at: int, later: int
) -> None:
    run = started(size, zones)
    run.move("lose many", at)
    run.world.tick()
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
