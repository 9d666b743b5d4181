"""Tests of the search itself: that it misses no state, reports honestly, and prints traces that can be run."""

import random
from dataclasses import replace
from pathlib import Path

import pytest

from harness.explorer.__main__ import main
from harness.explorer.bounds import Bounds, Goal
from harness.explorer.catalog import SEARCHES
from harness.explorer.fingerprint import Fingerprint, freeze, thaw
from harness.explorer.search import Search
from harness.explorer.steps import Spent, list_steps
from harness.scenarios.cluster_runner import ClusterScenario, Node
from harness.scenarios.scenario_runner import replay
from harness.sim.mutations.core import injected
from harness.sim.run import MUTATIONS
from raftkeeper.raft import ReadRequest

WALKS = 40
WALK_STEPS = 40


def identify(node: Node) -> Fingerprint:
    return freeze((node.core, node.disk, node.to_persist))


def walk(bounds: Bounds, rng: random.Random) -> list[tuple[Fingerprint, ...]]:
    """Take random steps in an ordinary scenario, which has no caches and no reductions. Return its states."""
    scenario, spent, states = ClusterScenario(), Spent(), []
    for command in bounds.setup():
        scenario.run(command)
    for _ in range(WALK_STEPS):
        steps = [step for one in scenario.nodes.values() for step in list_steps(one, bounds, spent)]
        if scenario.network and (not steps or rng.random() < 0.7):
            position = rng.randrange(len(scenario.network))
            verb = "deliver" if isinstance(scenario.network[position], ReadRequest) else "repeat"
            scenario.run(f"{verb} nth={position + 1}")
        elif steps:
            step = rng.choice(steps)
            spent = spent.plus(step.counts_as)
            for command in step.commands:
                scenario.run(command)
        for node in scenario.nodes.values():
            while node.to_persist and node.id not in bounds.slow:
                scenario.run(f"persist {node.id}")
            scenario.run(f"read_disk {node.id}")
            scenario.run(f"apply {node.id}")
        states.append(tuple(map(identify, scenario.nodes.values())))
    return states


@pytest.mark.parametrize(
    "bounds",
    [
        Bounds(voters=2, writes=1, crashes=1, slow=(1, 2), stalls=(2,)),
        Bounds(voters=2, writes=1, terms=1, candidates=(2,), slow=(1,)),
        Bounds(voters=2, writes=1, reads=1, slow=(2,)),
        SEARCHES["stall-probes"].bounds,
    ],
    ids=Bounds.describe,
)
def test_search_visits_every_state_of_random_runs(bounds: Bounds) -> None:
    search = Search(bounds)
    assert search.run().is_complete
    visited = search.list_visited()
    known = {member: identify(thaw(member.fingerprint)) for member in set().union(*visited)}
    expected = {tuple(known[member] for member in members) for members in visited}
    walked = {state for seed in range(WALKS) for state in walk(bounds, random.Random(seed))}
    assert len(walked) > WALKS
    assert len(walked - expected) == 0


def test_goal_is_reached_only_if_it_happens() -> None:
    bounds = Bounds(writes=1)
    assert Search(bounds).run().reached == {Goal.FOLLOWER_COMMITS_FIRST}
    assert Search(replace(bounds, waiting=())).run().reached == set()


def test_search_that_misses_its_goal_fails(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["reads", "--set", "writes=0"]) == 1
    output = capsys.readouterr().out
    assert "complete and safe" in output
    assert f"NEVER REACHED: {Goal.FOLLOWER_COMMITS_FIRST.value}" in output


def test_search_that_runs_out_of_states_fails(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["reads", "--states", "1000"]) == 1
    output = capsys.readouterr().out
    assert "INCOMPLETE" in output
    assert "NEVER REACHED" not in output


def test_trace_is_a_shortest_scenario_that_shows_the_bug(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    name, path = "offer_accepted_before_the_fsync", tmp_path / "trace.txt"
    assert main(["--mutation", name, "--trace", str(path)]) == 1
    # The write, the leader's fsync, and the deliveries of the append and the offer.
    assert "VIOLATION in 4 steps" in capsys.readouterr().out
    with injected(MUTATIONS[name]):
        trace, with_bug = replay(path)
    assert with_bug == trace
    assert replay(path)[1] != trace
