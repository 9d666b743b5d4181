"""Simulator tests in which two of three members are restored from an older copy than the third, which starts last."""

import pytest
from tests.sim.scripted import ScriptedWorld

from harness.sim.failure import SimFailure
from harness.sim.faults.restores import Restores
from harness.sim.mutations import restores  # noqa: F401 - registers the mutations
from harness.sim.mutations.core import MUTATIONS, injected
from raftkeeper.server.basics.feature_level import FEATURE_LEVEL


def start_newest_last(*, elections: int, alone_s: float, tail_entries: int = 1000) -> Restores:
    """Run the scenario, with `elections` between the copies, and `alone_s` until the newest member starts."""
    world = ScriptedWorld(snapshot_every=10_000, tail_entries=tail_entries, small_volumes=False)
    world.calming = True
    scenario = Restores(world)
    *older, newest = world.machines
    world.wait(0.3)
    copies = scenario.copy()
    for _ in range(elections):
        scenario.restart_all()
        world.wait(0.7)
    world.wait(1)
    scenario.take_snapshots([newest])
    world.wait(0.2)
    scenario.restore({machine: copies[machine] for machine in older}, world.machines)
    for machine in older:
        machine.start()
    world.wait(alone_s)
    leader = world.current_leader
    newest.start()
    scenario.watch()
    assert newest.is_rejected
    assert world.running() == older
    assert world.current_leader is leader
    return scenario


@pytest.mark.parametrize("tail_entries", [0, 1000])
@pytest.mark.parametrize(("elections", "alone_s"), [(0, 0.6), (1, 0.6), (1, 3), (3, 0.6)])
def test_only_the_newest_member_stops(elections: int, alone_s: float, tail_entries: int) -> None:
    start_newest_last(elections=elections, alone_s=alone_s, tail_entries=tail_entries)


def test_forced_recovery_of_the_newest_member_brings_the_service_back() -> None:
    scenario = start_newest_last(elections=0, alone_s=0.6)
    world = scenario.members[0].world
    assert isinstance(world, ScriptedWorld)
    world.administrator.start()
    world.clients.start()
    scenario.force_recovery(scenario.members[-1])


@pytest.mark.parametrize(
    ("bug", "elections", "message"),
    [
        ("committed_entries_not_compared", 0, "must be in the leader's log"),
        ("terms_reused_after_a_restore", 2, "OneHistory"),
        ("terms_reused_after_a_restore", 3, "OneHistory"),
    ],
)
def test_injected_bug_is_detected(bug: str, elections: int, message: str) -> None:
    with injected(MUTATIONS[bug]), pytest.raises(SimFailure, match=message):
        start_newest_last(elections=elections, alone_s=0.6)


def restore_every_disk() -> None:
    """Restore all members from a copy that lacks the sessions of their clients, which then open new ones."""
    world = ScriptedWorld(small_volumes=False)
    world.calming = True
    scenario = Restores(world)
    world.wait(0.3)
    copies = scenario.copy()
    scenario.restart_all()
    world.wait(1.5)
    scenario.restore(copies, world.machines)
    for machine in world.machines:
        machine.start()
    scenario.watch()
    assert world.running() == world.machines


def test_restored_ensemble_issues_no_session_twice() -> None:
    restore_every_disk()


def test_counted_session_ids_are_issued_twice(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raftkeeper.server.ensemble.peering.DATED_SESSIONS", FEATURE_LEVEL + 1)
    with pytest.raises(SimFailure, match="issued to two clients"):
        restore_every_disk()
