"""The same seed is the same simulation, byte for byte: otherwise a failure could not be looked at."""

import os
import subprocess
import sys

import pytest

from harness.sim.options import draw_options
from harness.sim.run import LEVELS, run_seed

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("level", LEVELS)
@pytest.mark.parametrize("seed", [3, 17])
def test_a_seed_gives_the_same_trace_twice(seed: int, level: str) -> None:
    """In one process, where what the first has left behind could leak into the second."""
    first = run_seed(seed, level=level, keep="all")
    second = run_seed(seed, level=level, keep="all")
    assert first.lines == second.lines
    assert first.digest == second.digest
    assert len(first.lines) > 100


@pytest.mark.parametrize("level", LEVELS)
def test_a_seed_gives_the_same_trace_in_another_process(level: str) -> None:
    """With other hashes of strings, so that no order of a set or a dict decides anything."""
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


def test_seeds_differ() -> None:
    """Neighbours have little in common."""
    first, second = draw_options(1), draw_options(2)
    assert first.network != second.network or first.pauses != second.pauses
    assert run_seed(1, keep="all").digest != run_seed(2, keep="all").digest


def test_faults_of_all_kinds_come_up() -> None:
    """A simulator that only simulates fair weather would pass every test."""
    counts: dict[str, int] = {}
    for seed in range(1, 41):
        for what, count in run_seed(seed, keep="none").counts.items():
            counts[what] = counts.get(what, 0) + count
    wanted = "crashes cuts heals stalls wiped changes transfers restores snapshot fetches".split()
    wanted += ["fills", "has room", "steps down", "rots", "refuses"]
    assert [what for what in wanted if not counts.get(what)] == []


def test_states_go_wrong_and_are_noticed() -> None:
    """At the level where members compare them, in the few seeds that draw it."""
    seeds = [seed for seed in range(1, 150) if draw_options(seed).pauses.wrong_state]
    counts: dict[str, int] = {}
    for seed in seeds:
        for what, count in run_seed(seed, level="node", keep="none").counts.items():
            counts[what] = counts.get(what, 0) + count
    assert counts["goes wrong"] >= counts["is wrong"] > 5
