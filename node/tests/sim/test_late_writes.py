"""Simulator tests that make a write wait in each place on its way to the leader's log. `LateWrites` judges them."""

from collections.abc import Callable

import pytest
from tests.sim.scripted import SECOND_US, ScriptedWorld

from harness.sim.checkers.late_writes import LEADER_PATIENCE_US, longest_lease_us
from harness.sim.failure import SimFailure
from harness.sim.faults.outages import Outages
from harness.sim.full_node import FullNode
from harness.sim.machine import Machine
from harness.sim.mutations import late_writes  # noqa: F401 - registers the mutations
from harness.sim.mutations.core import MUTATIONS, injected
from harness.sim.options import SHORT_TOLERANCE_MS

TOLERANCE_MS = 5_000
"""Long enough to determine the lease. The default would only take longer to simulate."""
OUTAGE_US = longest_lease_us(TOLERANCE_MS * 1000) + LEADER_PATIENCE_US + 4 * SECOND_US

Fault = Callable[[ScriptedWorld, Outages], None]


def run_outage(fault: Fault, *, gives_up: bool = True) -> None:
    world = ScriptedWorld(clients=1, outage_tolerances_ms=(TOLERANCE_MS,))
    world.calming = True
    world.clients.start()
    outages = Outages(world)
    world.require_recovery()
    fault(world, outages)
    outages.sit_out(OUTAGE_US, gives_up=gives_up)


def in_an_isolated_follower(world: ScriptedWorld, outages: Outages) -> None:
    outages.cut(world.followers()[:1], OUTAGE_US)


def in_an_isolated_leader(world: ScriptedWorld, outages: Outages) -> None:
    outages.cut([world.current_leader], OUTAGE_US)


def in_a_paused_follower(world: ScriptedWorld, outages: Outages) -> None:
    outages.pause(world.followers()[:1], OUTAGE_US)


def in_a_follower_that_is_paused_while_isolated(world: ScriptedWorld, outages: Outages) -> None:
    follower = world.followers()[0]
    outages.cut([follower], SECOND_US)
    world.current_leader.stall(SECOND_US)
    world.wait(0.2)
    follower.stall(OUTAGE_US)


def in_the_socket_of_a_paused_leader(world: ScriptedWorld, _outages: Outages) -> None:
    """The followers are paused too, so that they elect no other leader."""
    world.current_leader.stall(OUTAGE_US)
    world.wait(0.15)
    for follower in world.followers():
        follower.stall(OUTAGE_US)


def in_the_queue_of_the_leader(world: ScriptedWorld, _outages: Outages) -> None:
    """The leader proposes nothing, as when its log cache is full. Then a follower stops, and its link stays open."""
    leader = world.current_leader.node
    assert isinstance(leader, FullNode)
    batcher = leader.driver.peering._leading
    world.loop.after(OUTAGE_US, setattr, batcher, "_log_bytes_max", batcher._log_bytes_max)
    batcher._log_bytes_max = -1
    world.wait(0.3)
    world.followers()[0].stall(OUTAGE_US)


@pytest.mark.slow
@pytest.mark.parametrize("gives_up", [False, True])
@pytest.mark.parametrize(
    "fault",
    [
        in_an_isolated_follower,
        in_an_isolated_leader,
        in_a_paused_follower,
        in_a_follower_that_is_paused_while_isolated,
        in_the_socket_of_a_paused_leader,
        in_the_queue_of_the_leader,
    ],
)
def test_write_that_waits_is_discarded(fault: Fault, gives_up: bool) -> None:
    run_outage(fault, gives_up=gives_up)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("bug", "fault"),
    [
        ("writes_outlive_the_lease", in_an_isolated_follower),
        ("writes_outlive_the_lease", in_an_isolated_leader),
        ("late_batches_accepted", in_the_socket_of_a_paused_leader),
        ("late_batches_accepted", in_the_queue_of_the_leader),
    ],
)
def test_injected_bug_is_detected(bug: str, fault: Fault) -> None:
    with injected(MUTATIONS[bug]), pytest.raises(SimFailure, match="LateWrites"):
        run_outage(fault)


@pytest.mark.slow
def test_each_member_keeps_its_clients_and_their_writes_for_its_own_tolerance() -> None:
    world = ScriptedWorld(clients=1, outage_tolerances_ms=(SHORT_TOLERANCE_MS, 10_000))
    world.calming = True
    world.clients.start()
    outages = Outages(world)
    world.require_recovery()
    outages.cut(world.running(), 7 * SECOND_US)
    outages.sit_out(7 * SECOND_US, gives_up=False)
    for machine in world.machines:
        is_tolerant = world.options.outage_tolerance_us(machine.number) > 7 * SECOND_US
        assert world.trace.counts[f"load on {machine.name} lost"] == (0 if is_tolerant else 1)


def count_links(machine: Machine) -> int:
    assert isinstance(machine.node, FullNode)
    return machine.node.links.metrics.links_established


def test_echoed_grants_keep_the_links_of_a_healthy_ensemble_open() -> None:
    world = ScriptedWorld()
    world.calming = True
    world.start_load(timeout_ms=30_000, interval_us=200_000, value_bytes=10)
    before = count_links(world.current_leader)
    world.wait(3 * LEADER_PATIENCE_US / SECOND_US)
    assert count_links(world.current_leader) == before
