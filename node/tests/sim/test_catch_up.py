"""Tests of full nodes, of which one is catching up when others fail."""

import pytest
from tests.sim.scripted import SECOND_US, ScriptedWorld, driver_of

from harness.faulty_files import Survival
from harness.sim.faults.gray import GrayFaults
from harness.sim.load import LoadClient
from harness.sim.machine import Machine
from raftkeeper.server.basics import limits


class CatchUp(ScriptedWorld):
    """An ensemble with a follower that would need days to catch up at the configured rate."""

    def __init__(self, voters: int = 3) -> None:
        super().__init__(
            voters=voters, snapshot_every=10_000, catch_up_bytes_per_s=1, cache_bytes_max=0
        )
        self.behind, *self.others = self.followers()
        self.behind.crash(Survival.KILLED, "test")
        # New writes would raise the rate limit, so the client sends its own in a burst.
        self.client = LoadClient(self.current_leader, interval_us=10**9, value_bytes=3_000)
        for _ in range(100):
            self.write()
        self.missed_index = driver_of(self.current_leader).core.commit_index
        self.behind.start()
        self.wait(1)

    def write(self) -> None:
        self.client.start()
        self.wait(0.01)

    def hang_disks(self, *machines: Machine, seconds: int = 60) -> None:
        for machine in machines:
            GrayFaults(self).hang_disk(machine, seconds * SECOND_US)

    @property
    def has_caught_up(self) -> bool:
        return driver_of(self.behind).core.applied_index >= self.missed_index


@pytest.mark.parametrize("victim", ["follower", "leader"])
def test_catch_up_is_throttled_until_a_second_member_fails(victim: str) -> None:
    world = CatchUp()
    world.wait(3)
    assert not world.has_caught_up
    (world.current_leader if victim == "leader" else world.others[0]).crash(Survival.KILLED, "test")
    world.wait(3)
    assert world.has_caught_up


@pytest.mark.parametrize("voters", [3, 4, 5])
def test_leader_hands_over_if_the_catch_up_needs_its_hung_disk(voters: int) -> None:
    world = CatchUp(voters)
    leader = world.current_leader
    if voters == 5:
        world.others[0].crash(Survival.KILLED, "test")
    world.hang_disks(leader)
    world.write()
    written_index = driver_of(leader).core.last_index
    world.wait(3)
    assert world.current_leader is not leader
    assert driver_of(world.behind).core.applied_index >= written_index


@pytest.mark.parametrize("fault", ["member down", "all disks hang"])
def test_leader_with_a_hung_disk_stays_if_no_successor_could_be_elected(fault: str) -> None:
    world = CatchUp()
    leader = world.current_leader
    if fault == "member down":
        world.behind.crash(Survival.KILLED, "test")
        world.hang_disks(leader)
    else:
        world.hang_disks(*world.running())
    world.write()
    world.wait(limits.LOG_STALL_S + 1)
    assert world.leader() is leader
    assert not driver_of(leader).storage_health.why_not_lead


@pytest.mark.parametrize("first_back", ["leader", "behind"])
def test_handover_despite_a_second_hung_disk_ends_when_either_returns(first_back: str) -> None:
    world = CatchUp()
    leader = world.current_leader
    world.hang_disks(leader, seconds=8 if first_back == "leader" else 60)
    world.hang_disks(world.behind, seconds=8 if first_back == "behind" else 60)
    world.write()
    written_index = driver_of(leader).core.last_index
    world.wait(11)
    assert driver_of(world.others[0]).core.applied_index >= written_index


def test_no_member_blames_a_disk_while_writes_wait_for_a_slow_catch_up() -> None:
    world = CatchUp(voters=5)
    current, *victims = world.others
    world.behind.link_bytes_per_s = 30_000
    for machine in victims:
        machine.crash(Survival.KILLED, "test")
    world.write()
    world.wait(limits.LOG_STALL_S + 1)
    assert list(driver_of(world.current_leader).awaited_members.reported) == [world.behind.member]
    assert driver_of(current).storage_health.awaits_quorum
    world.wait(7)
    assert world.has_caught_up
    assert [driver_of(one).storage_health.reported_count for one in world.running()] == [0, 0, 0]


def test_restarted_leader_opens_its_port_to_say_which_member_it_awaits() -> None:
    world = CatchUp()
    leader = world.current_leader
    world.behind.link_bytes_per_s = 30_000
    for machine in (leader, *world.others):
        machine.crash(Survival.KILLED, "test")
    leader.start()
    world.wait(3)
    driver = driver_of(leader)
    assert list(driver.awaited_members.reported) == [world.behind.member]
    assert not driver.serving.is_set()
    assert driver.serving_gate.port_may_open.is_set()
