"""Run a fixed range of simulator seeds.

The range runs at both simulation levels: the Raft core alone, and full nodes.

SIM_SEEDS sets the total number. `make sim` runs more, and `make sim ARGS='--first N'` runs a
different range.
"""

import gc
import os

import pytest

from harness.sim.run import LEVELS, run_seed
from harness.sim.world import World

COUNT = int(os.environ.get("SIM_SEEDS", "50"))
QUICK_SEEDS = 5
"""The number of seeds that `make test` runs for each simulation level (Raft core only, and full nodes)."""
SEEDS = [
    pytest.param(seed, marks=[pytest.mark.slow] if seed > QUICK_SEEDS else [])
    for seed in range(1, COUNT // len(LEVELS) + 1)
]


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("level", LEVELS)
def test_simulation_preserves_all_invariants(level: str, seed: int) -> None:
    outcome = run_seed(seed, level=level)
    assert outcome.failure is None, outcome.summary


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed",
    [
        pytest.param(99824935, id="polls coincide with writes"),
        pytest.param(99827005, id="a diverged voter becomes the only one"),
        pytest.param(99827287, id="the only voter diverges"),
        pytest.param(99828719, id="a catch-up needs the hung disk of the leader"),
        pytest.param(99858643, id="the last healthy voter is due for removal"),
        pytest.param(99916525, id="the quorum needs a replaying member that is far behind"),
    ],
)
def test_ensemble_recovers_in_rare_schedules(seed: int) -> None:
    outcome = run_seed(seed, level="node")
    assert outcome.failure is None, outcome.summary


@pytest.mark.parametrize("level", LEVELS)
def test_finished_simulation_is_garbage_collected(level: str) -> None:
    """Each simulation holds megabytes, and `make sim` runs thousands in one process, so a leak would add up."""

    def count_worlds() -> int:
        gc.collect()
        return sum(type(tracked) is World for tracked in gc.get_objects())

    before = count_worlds()
    run_seed(3, level=level)
    assert count_worlds() <= before
