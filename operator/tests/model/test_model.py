"""Model-based tests: under any sequence of events, the operator keeps its invariants and converges to the spec.

Hypothesis shrinks a failing example, and the error lists the operator's last actions.
"""

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from tests.model.run import SPECS, Move, Run, play
from tests.model.world import World, first_desired

from raftkeeper_operator.decide.rules import decide

pytestmark = pytest.mark.slow

KINDS = (
    *("step",) * 6,
    *("tick",) * 6,
    "die",
    "stale",
    "late",
    "crash",
    "delete pod",
    "lose volume",
    "zone",
    "full",
    "spec",
    "lose change",
    "apply again",
    "restore namespace",
    "cordon",
    "drain",
    "drain",
    "lose node",
    "node back",
    "reject",
    "unreachable",
    "volumes",
    "volumes",
)
MOVES = st.lists(st.tuples(st.sampled_from(KINDS), st.integers(0, 59)), max_size=120)
SIZES = st.sampled_from([1, 3, 5])
ZONES = st.sampled_from([(), ("a", "b", "c")])


@settings(max_examples=100, suppress_health_check=list(HealthCheck))
@given(
    size=SIZES,
    zones=ZONES,
    budget=st.booleans(),
    log=st.booleans(),
    releases=st.booleans(),
    moves=MOVES,
)
def test_cluster_converges_to_its_spec_after_random_events(
    size: int,
    zones: tuple[str, ...],
    moves: list[Move],
    *,
    budget: bool,
    log: bool,
    releases: bool,
) -> None:
    desired = first_desired(size, zones, budget=budget, log=log)
    play(decide, World(desired, has_releases=releases), moves)


@settings(max_examples=30)
@given(
    size=SIZES,
    zones=ZONES,
    specs=st.lists(st.integers(0, len(SPECS) - 1), min_size=1, max_size=3),
    dies=st.sampled_from([1, 2, 3]),
)
def test_cluster_converges_despite_repeated_operator_crashes(
    size: int, zones: tuple[str, ...], specs: list[int], dies: int
) -> None:
    run = Run(World(first_desired(size, zones)), decide)
    for spec in specs:
        run.move("spec", spec)
        for turn in range(150):
            run.step(dies=turn % dies == 0)
            if not run.acted:
                run.world.tick()
    run.converge()


@settings(max_examples=30)
@given(size=SIZES, zones=ZONES, log=st.booleans(), moves=MOVES, again=MOVES)
def test_cluster_recreated_on_retained_volumes_keeps_its_ensemble_id(
    size: int, zones: tuple[str, ...], log: bool, moves: list[Move], again: list[Move]
) -> None:
    run = play(decide, World(first_desired(size, zones, log=log)), moves)
    was = run.world.ensemble.cluster_id
    run.delete_and_apply_again()
    for kind, number in again:
        run.move(kind, number)
    run.converge()
    assert run.world.ensemble.cluster_id == was
