"""Single incidents under continuous load, with the real peer transport. The `Availability` checker judges them."""

import pytest
from tests.sim.scripted import SECOND_US, ScriptedWorld

from harness.sim.faults.incidents import Incidents
from harness.sim.machine import Machine
from harness.sim.options import ELECTION_US, TICK_US


class LoadedWorld(ScriptedWorld):
    """An ensemble whose members each have a client that writes 100 KB per second."""

    def __init__(self, timeout_ms: int = 4_000, **overrides: object) -> None:
        super().__init__(batch_bytes_max=256_000, **overrides)
        self.start_load(timeout_ms=timeout_ms, interval_us=30_000, value_bytes=3_000)
        self.incidents = Incidents(self)
        self.incidents.recover()

    @property
    def term(self) -> int:
        return max(machine.node.core.term for machine in self.machines if machine.node)

    def drops(self, machine: Machine) -> int:
        return self.trace.counts[f"load on {machine.name} lost"]


@pytest.mark.parametrize("voters", [3, pytest.param(5, marks=pytest.mark.slow)])
def test_bare_quorum_elects_a_leader_after_a_follower_pauses(voters: int) -> None:
    world = LoadedWorld(voters=voters)
    for machine in world.followers()[: voters // 2]:
        world.incidents.stop(machine)
    term = world.term
    for pause_us in range(ELECTION_US, 2 * ELECTION_US + 1, TICK_US):
        world.incidents.pause(world.followers()[0], pause_us)
        world.incidents.recover()
    assert world.term > term, "no pause made the leader step down"
    assert [world.drops(machine) for machine in world.running()] == [0] * len(world.running())


@pytest.mark.parametrize("role", ["follower", pytest.param("leader", marks=pytest.mark.slow)])
def test_member_that_wakes_from_a_pause_keeps_a_session_that_it_would_release_if_isolated(
    role: str,
) -> None:
    world = LoadedWorld(timeout_ms=9_000, snapshot_every=10_000)
    paused = world.current_leader if role == "leader" else world.followers()[0]
    world.incidents.pause(paused, 4 * SECOND_US)
    world.incidents.recover()
    assert [world.drops(machine) for machine in world.machines] == [0, 0, 0]


@pytest.mark.parametrize("failure", ["killed", "hung"])
@pytest.mark.parametrize("cause", ["restart", "snapshot", "backlog"])
def test_busy_member_does_not_win_an_election(cause: str, failure: str) -> None:
    world = LoadedWorld(snapshot_every=15 if cause == "snapshot" else 10_000, tail_entries=0)
    leader, (busy, healthy) = world.current_leader, world.followers()
    if cause != "backlog":
        world.incidents.restart(busy, SECOND_US)
    busy.replays_until_us = world.loop.now_us + 4 * SECOND_US
    term = world.term
    world.wait(0.5)
    assert bool(world.trace.counts["restores"]) == (cause == "snapshot")
    if failure == "killed":
        world.incidents.restart(leader, 3 * SECOND_US)
    else:
        world.incidents.pause(leader, 3 * SECOND_US)
    assert (world.leader(), world.term, world.drops(healthy)) == (healthy, term + 1, 0)
    world.incidents.recover()


def test_replaying_member_with_the_longest_log_hands_over() -> None:
    world = LoadedWorld(snapshot_every=10_000)
    leader, (busy, healthy) = world.current_leader, world.followers()
    world.incidents.restart(busy, SECOND_US)
    busy.replays_until_us = world.loop.now_us + 4 * SECOND_US
    world.wait(0.5)
    world.network.size_limits[leader.number, healthy.number] = 0
    world.wait(0.1)
    term = world.term
    world.incidents.restart(leader, SECOND_US)
    assert (world.leader(), world.term, world.drops(healthy)) == (healthy, term + 2, 0)


def test_quorum_recovers_in_time_with_a_replaying_member_that_is_far_behind() -> None:
    world = LoadedWorld(snapshot_every=10_000, append_bytes_max=500, window_count=1)
    world.incidents.lift_append_limit()
    leader, (behind, healthy) = world.current_leader, world.followers()
    world.incidents.restart(behind, 3 * SECOND_US)
    behind.replays_until_us = world.loop.now_us + 4 * SECOND_US
    killed_us = world.loop.now_us
    world.incidents.restart(leader, 3 * SECOND_US)
    assert world.leader() is healthy
    assert max(client.served_us for client in world.load) > killed_us


def test_leadership_does_not_circulate_while_all_members_replay() -> None:
    world = LoadedWorld(snapshot_every=10_000)
    term = world.term
    for machine in world.machines:
        world.incidents.stop(machine)
    for machine in world.machines:
        machine.start()
        machine.replays_until_us = world.loop.now_us + 3 * SECOND_US
    world.wait(2.9)
    assert world.leader() is not None
    assert world.term == term + 1
    world.incidents.recover()


def test_refused_ipv6_address_neither_blocks_links_nor_starts_an_election() -> None:
    world = LoadedWorld(dual_stack=True)
    term = world.term
    world.incidents.restart(world.followers()[0], SECOND_US)
    world.incidents.recover()
    assert world.term == term
