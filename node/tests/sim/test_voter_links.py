"""Two followers that reach the leader, but not each other."""

import pytest
from tests.sim.scripted import driver_of

from harness.faulty_files import Survival
from harness.sim.faults.moves import LINK_TIMEOUT_US, WATCH_US
from harness.sim.machine import Machine
from harness.sim.world import World
from raftkeeper.server.basics import limits


def awaited(machine: Machine) -> frozenset[int]:
    return driver_of(machine).peering.voter_links.awaited(machine.clock.now_us())


def pass_time(world: World, duration_us: int = WATCH_US) -> None:
    world.loop.run_until(world.loop.now_us + duration_us)


@pytest.fixture
def roles(world: World) -> tuple[Machine, Machine, Machine]:
    """Return the leader, a follower that has just restarted, and the follower that it has no link to."""
    world.tcp.reset_per_mille = 0
    leader = world.leader()
    assert leader is not None
    restarted, other = (machine for machine in world.machines if machine is not leader)
    world.network.cuts |= {(restarted.number, other.number), (other.number, restarted.number)}
    restarted.crash(Survival.KILLED, "restarted with a new IP address")
    restarted.start()
    pass_time(world, LINK_TIMEOUT_US + WATCH_US)
    return leader, restarted, other


def test_only_the_restarted_voter_waits_until_it_is_linked(
    world: World, roles: tuple[Machine, ...]
) -> None:
    leader, restarted, other = roles
    assert [awaited(one) for one in roles] == [set(), {other.member}, set()]
    assert not driver_of(leader).core.find_transferee()
    world.network.calm()
    pass_time(world)
    assert not awaited(restarted)
    assert driver_of(leader).core.find_transferee()


@pytest.mark.parametrize("is_frozen", [False, True])
def test_voter_that_is_down_keeps_nobody_waiting(
    world: World, roles: tuple[Machine, ...], is_frozen: bool
) -> None:
    _, restarted, other = roles
    if is_frozen:
        other.stall(2 * WATCH_US)
    else:
        other.crash(Survival.KILLED, "stays down")
    pass_time(world)
    assert not awaited(restarted)


def test_restarted_voter_waits_even_before_its_first_lease_grant(
    roles: tuple[Machine, ...],
) -> None:
    _, restarted, other = roles
    restarted.crash(Survival.KILLED, "restarted again")
    restarted.start()
    assert other.member in awaited(restarted)


def test_wait_ends_if_the_link_never_comes(roles: tuple[Machine, ...]) -> None:
    _, restarted, _ = roles
    later_us = restarted.clock.now_us() + limits.VOTER_LINKS_WAIT_US
    assert not driver_of(restarted).peering.voter_links.awaited(later_us)


def test_drained_leader_stays_but_one_that_cannot_serve_hands_over(
    world: World, roles: tuple[Machine, ...]
) -> None:
    leader, *_ = roles
    driver = driver_of(leader)
    driver.leader_placement.drained = True
    pass_time(world)
    assert world.leader() is leader
    driver.leader_placement.tick(ineligible="its disk is full")
    assert driver.core.transferee
