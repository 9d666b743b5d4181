"""Simulator tests of a member that serves from memory while its disk is stalled.

See docs/design/consensus.md#serving-through-a-disk-stall.
"""

from typing import Any

import pytest
from tests.sim.scripted import SECOND_US, ScriptedWorld, driver_of

from harness.faulty_files import Survival
from harness.sim import full_node
from harness.sim.faults.gray import GrayFaults
from harness.sim.options import TICK_US
from raftkeeper.admin.disruptions import standing_of
from raftkeeper.protocol import wire
from raftkeeper.server.write_path.stall_buffer import ENTRY_OVERHEAD_BYTES

ROLES = ("leader", "follower")
WRITE_EVERY_US = 100_000


@pytest.fixture(autouse=True)
def segments_that_outlast_a_stall(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(full_node, "SEGMENT_BYTES", 256 * 1024)


class Stall:
    """An ensemble with a writer on each member, in which one member's log has just stopped."""

    def __init__(self, role: str, seconds: int, value_bytes: int = 10, **options: Any) -> None:
        self.world = world = ScriptedWorld(cache_bytes_max=3_000, window_count=3, **options)
        world.start_load(timeout_ms=30_000, interval_us=WRITE_EVERY_US, value_bytes=value_bytes)
        world.wait(1)
        self.machine = world.current_leader if role == "leader" else world.followers()[0]
        self.driver = driver_of(self.machine)
        self.client = next(one for one in world.load if one.machine is self.machine)
        GrayFaults(world).hang_log(self.machine, seconds * SECOND_US)

    def longest_wait_us(self, seconds: float) -> int:
        """Let time pass, and return the longest time for which a write at the stalled member had no response."""
        longest_us = 0
        for _ in range(int(seconds * SECOND_US) // TICK_US):
            self.world.wait(TICK_US / SECOND_US)
            next_sent_us = self.client.served_us + WRITE_EVERY_US
            longest_us = max(longest_us, self.world.loop.now_us - next_sent_us)
        return longest_us

    @property
    def is_connected(self) -> bool:
        return self.client._has_session


@pytest.mark.parametrize("role", ROLES)
def test_clients_notice_nothing_until_the_stall_has_lasted_thirty_seconds(role: str) -> None:
    stall = Stall(role, seconds=33)
    assert stall.longest_wait_us(29) <= 3 * TICK_US
    assert stall.world.leader() is not stall.machine
    stall.world.wait(3)
    assert not stall.is_connected
    stall.world.wait(3)
    assert stall.longest_wait_us(1) <= TICK_US
    assert not stall.driver.core.is_ahead_of_disk


def test_queued_entries_are_applied_from_memory_too() -> None:
    stall = Stall("follower", seconds=3, value_bytes=100, apply_steps_max=1)
    stall.driver.applier.block(blocked=True)
    stall.world.wait(1)
    stall.driver.applier.block(blocked=False)
    stall.world.wait(0.1)
    assert stall.longest_wait_us(1) <= TICK_US


@pytest.mark.parametrize("role", ROLES)
def test_stalled_voter_is_unhealthy_in_stop_verdicts(role: str) -> None:
    stall = Stall(role, seconds=3)
    # The simulator's short election timeout would move the leadership first.
    stall.driver.storage_health._hung_samples = 16
    stall.world.wait(1.5)
    members = driver_of(stall.world.current_leader).members()
    assert [one.id for one in members if standing_of(one).fault] == [stall.machine.member]


@pytest.mark.parametrize("role", ROLES)
def test_member_whose_memory_is_exhausted_hands_over(role: str) -> None:
    stall = Stall(role, seconds=9)
    stall.driver.storage_health._hung_samples = 16
    stall.driver.stall_buffer._bytes_max = 20 * ENTRY_OVERHEAD_BYTES
    stall.world.wait(2)
    assert stall.world.leader() is not stall.machine
    core = stall.driver.core
    last_index = core.last_index
    stall.world.wait(5)
    assert 0 < core.applied_index - core.persisted_index < 20
    assert (core.last_index, stall.is_connected) == (last_index, False)


def test_stalled_leader_is_unhealthy_even_if_nothing_commits() -> None:
    stall = Stall("leader", seconds=3)
    stalled, healthy = stall.world.followers()
    GrayFaults(stall.world).hang_log(stalled, 3 * SECOND_US)
    stall.world.wait(2)
    assert not stall.driver.storage_health.disk_fault
    members = stall.driver.members()
    assert [one.id for one in members if not standing_of(one).fault] == [healthy.member]


@pytest.mark.parametrize("fault", ["killed", "disk hangs"])
def test_stalled_leader_stays_until_the_others_can_elect_a_successor(fault: str) -> None:
    stall = Stall("leader", seconds=60)
    world, second = stall.world, stall.world.followers()[0]
    stall.driver.storage_health._hung_samples = 16
    world.wait(2)
    if fault == "killed":
        second.crash(Survival.KILLED, "test")
        world.loop.after(13 * SECOND_US, second.start)
    else:
        GrayFaults(world).hang_disk(second, 13 * SECOND_US)
    world.wait(12)
    assert world.leader() is stall.machine
    assert stall.is_connected
    world.wait(4)
    assert world.current_leader is not stall.machine
    assert stall.longest_wait_us(1) <= 3 * TICK_US


def test_everything_that_was_applied_fits_in_the_log_of_a_full_disk() -> None:
    """Otherwise no snapshot could finish, and only a snapshot frees space."""
    stall = Stall("follower", seconds=12, value_bytes=1_900)
    stall.machine.files.capacity_bytes = stall.machine.files.used_bytes
    stall.world.wait(11.9)
    core = stall.driver.core
    applied_index = core.applied_index
    assert applied_index > core.persisted_index
    assert applied_index < driver_of(stall.world.current_leader).core.applied_index - 100
    stall.world.wait(1)
    assert core.persisted_index >= applied_index


def test_member_without_clients_goes_at_the_pace_of_its_disk() -> None:
    stall = Stall("follower", seconds=2)
    stall.world.wait(0.5)
    stall.machine.crash(Survival.LOST, "power failure")
    stall.machine.start()
    GrayFaults(stall.world).hang_log(stall.machine, 2 * SECOND_US)
    stall.world.wait(1.5)
    core = driver_of(stall.machine).core
    assert core.commit_index > core.persisted_index >= core.applied_index


def test_sole_voter_waits_for_its_disk() -> None:
    stall = Stall("leader", seconds=2, voters=1)
    assert stall.longest_wait_us(2) >= 2 * SECOND_US - 2 * WRITE_EVERY_US


@pytest.mark.parametrize("role", ROLES)
def test_member_that_lost_its_buffer_shows_no_client_an_older_state(role: str) -> None:
    stall = Stall(role, seconds=5, snapshot_every=15, read_only_mode=True)
    world, machine = stall.world, stall.machine
    world.wait(2)
    seen_index, seen_zxid = stall.driver.core.applied_index, stall.driver.engine.last_zxid
    machine.crash(Survival.LOST, "power failure")
    world.network.cuts |= {(other.number, machine.number) for other in world.machines}
    machine.start()
    world.wait(2)
    driver = driver_of(machine)
    assert driver.core.last_index < seen_index

    def is_accepted(zxid: int) -> bool:
        engine, now_us = driver.engine, world.loop.now_us
        handshake = wire.connect_frame(30_000, last_zxid=zxid, read_only=True)
        return bool(engine.feed(engine.connect("client:1", now_us), handshake, now_us))

    assert is_accepted(0)
    assert not is_accepted(seen_zxid)
    world.network.calm()
    world.wait(5)
    assert driver.engine.last_zxid > seen_zxid
