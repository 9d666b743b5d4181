"""Tests that a seed reproduces the same simulation exactly, and that the seeds cover every kind of fault."""

import os
import subprocess
import sys

import pytest

from harness.sim.options import draw_options
from harness.sim.run import LEVELS, run_seed
from raftkeeper.raft import MESSAGES

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("level", LEVELS)
@pytest.mark.parametrize("seed", [2, 17])  # seed 2 includes a forced recovery
def test_simulation_is_deterministic(seed: int, level: str) -> None:
    first = run_seed(seed, level=level, keep="all")
    second = run_seed(seed, level=level, keep="all")
    assert first.lines == second.lines
    assert first.digest == second.digest
    assert len(first.lines) > 100


@pytest.mark.parametrize("level", LEVELS)
def test_simulation_does_not_depend_on_the_python_hash_seed(level: str) -> None:
    program = (
        "from harness.sim.run import run_seed;"
        f"print(run_seed(5, level={level!r}, keep='all').digest)"
    )
    digests = {
        subprocess.run(
            [sys.executable, "-c", program],
            env={**os.environ, "PYTHONHASHSEED": hash_seed},
            capture_output=True,
            text=True,
            check=True,
        ).stdout
        for hash_seed in ("1", "2")
    }
    assert len(digests) == 1


def test_different_seeds_produce_different_simulations() -> None:
    first, second = draw_options(1), draw_options(2)
    assert first.network != second.network or first.intervals != second.intervals
    assert run_seed(1, keep="all").digest != run_seed(2, keep="all").digest


def test_seeds_cover_every_fault_and_message_kind() -> None:
    counts: dict[str, int] = {}
    for seed in range(1, 41):
        for what, count in run_seed(seed, keep="none").counts.items():
            counts[what] = counts.get(what, 0) + count
    wanted = (
        "crashes partition heals stalls wiped changes transfers restores snapshot fetches".split()
    )
    wanted += ["disk full", "disk freed", "steps down", "bit rot", "rejects data"]
    wanted += ["spurious reset", "reconfigures", "overwrites"]
    wanted += [message.__name__ for message in MESSAGES]
    assert [what for what in wanted if not counts.get(what)] == []


def test_state_divergence_is_injected_and_detected() -> None:
    seeds = [seed for seed in range(1, 150) if draw_options(seed).intervals.divergence]
    runs = [run_seed(seed, level="node", keep="none").counts for seed in seeds]
    # Count runs, because one injection can be found many times. No snapshot carries it, so the learners of a sole
    # voter that has it differ from that voter again after each repair.
    detected = [counts for counts in runs if counts.get("divergence found")]
    assert len(detected) > 5
    assert all(counts.get("diverges") for counts in detected)
