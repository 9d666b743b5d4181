"""Simulator tests of the sessions that have no line in `auth.applications_file`. `SessionLease` judges the locks."""

from typing import Any

import pytest
from tests.sim.scripted import SECOND_US, ScriptedWorld

from harness.sim.full_node import FullNode
from harness.sim.lock_clients import LOCK, LockClient
from harness.sim.machine import Machine
from harness.sim.sockets import SimConnection

EVERYONE = [("/", "world", "anyone")]


class ResumingClient(LockClient):
    """A lock client that keeps its session across disconnects, as real clients do."""

    def lost(self, connection: SimConnection, reason: str) -> None:
        kept = self.session, self.acquired_zxid
        super().lost(connection, reason)
        self.session, self.acquired_zxid = kept


def set_lines(machines: list[Machine], lines: list[Any]) -> None:
    for machine in machines:
        assert isinstance(machine.node, FullNode)
        machine.node.engine.set_applications(lines)
        machine.node.sockets.deliver()


def hold_lock(world: ScriptedWorld) -> ResumingClient:
    set_lines(world.running(), EVERYONE)
    client = ResumingClient(world, "holder")
    client.timeout_ms = 6_000
    client.start()
    world.wait(5)
    assert client.acquired_zxid
    return client


def is_locked(world: ScriptedWorld) -> bool:
    node = world.current_leader.node
    assert isinstance(node, FullNode)
    return node.engine.znode_data(LOCK) is not None


@pytest.mark.parametrize("voters", [1, 3])
def test_removed_client_loses_its_lock_although_it_keeps_reconnecting(voters: int) -> None:
    world = ScriptedWorld(voters=voters)
    client = hold_lock(world)
    set_lines(world.running(), [])
    removed_us = world.loop.now_us
    while is_locked(world):
        world.wait(0.1)
        # The client reconnects at random, and sends its first request a third of a timeout later.
        assert world.loop.now_us - removed_us < (voters + 1) * client.timeout_ms * 1000
    assert world.loop.now_us - removed_us >= client.timeout_ms * 1000 - SECOND_US // 10
    assert client.disconnects > voters


def test_edits_of_other_lines_do_not_keep_a_removed_clients_lock() -> None:
    world = ScriptedWorld()
    client = hold_lock(world)
    for second in range(4 * client.timeout_ms // 1000):
        set_lines(world.running(), [("/other", "sasl", f"user{second}")])
        world.wait(1)
    assert not is_locked(world)


def test_member_with_an_incomplete_file_only_sends_its_client_away() -> None:
    world = ScriptedWorld()
    client = hold_lock(world)
    session, first = client.session, client.machine
    set_lines([first], [])
    client.machines = [machine for machine in world.running() if machine is not first]
    world.wait(20)
    assert (client.session, client.disconnects, is_locked(world)) == (session, 1, True)
