"""Moved and copied members. The seeds combine the same scenarios at random.

See docs/design/membership.md#moves-and-copies.
"""

from itertools import product

import pytest
from structlog.testing import capture_logs

from harness.faulty_files import Survival
from harness.sim.failure import SimFailure
from harness.sim.faults.moves import LINK_TIMEOUT_US, WATCH_US, Moves, OwnName
from harness.sim.full_node import FullNode
from harness.sim.tcp import LOOPBACK
from harness.sim.world import World
from raftkeeper.protocol.addresses import host_of
from raftkeeper.server.peers.moves import Admission, Survey

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(("count", "swap"), [(1, False), (2, True), (3, False), (3, True)])
def test_moves_are_recorded(world: World, count: int, swap: bool) -> None:
    Moves(world).move(world.machines[:count], swap=swap)


@pytest.mark.parametrize("is_partitioned", [False, True])
@pytest.mark.parametrize("count", [1, 2, 3])
def test_copies_are_not_counted(world: World, count: int, is_partitioned: bool) -> None:
    Moves(world).clone(world.machines[:count], is_partitioned=is_partitioned)


@pytest.mark.parametrize(
    ("restarted", "is_partitioned"),
    [((1,), False), ((0,), False), ((0, 1, 2), False), ((1,), True)],
    ids=["peer", "original", "all", "partitioned peer"],
)
@pytest.mark.parametrize("own_name", OwnName)
def test_cloned_machine_stays_out_when_members_restart(
    world: World, own_name: OwnName, restarted: tuple[int, ...], is_partitioned: bool
) -> None:
    machines = [world.machines[index] for index in restarted]
    Moves(world).clone_machine(world.machines[0], own_name, machines, is_partitioned=is_partitioned)


def test_refused_copy_at_a_new_address_stays_out_when_all_members_restart(world: World) -> None:
    original, *others = world.machines
    clone = Moves(world).copy_of(original)
    clone.resolves[host_of(original.address)] = LOOPBACK  # so it cannot find its original
    world.clones = [clone]
    clone.start()
    world.loop.run_until(world.loop.now_us + WATCH_US)
    for machine in world.machines:
        machine.crash(Survival.KILLED, "forgets the copy")
    for machine in others:
        machine.start()
    world.loop.run_until(world.loop.now_us + 2 * WATCH_US)
    for machine in others:
        assert isinstance(machine.node, FullNode)
        assert not machine.node.links.is_up(original.member)


def test_copy_in_the_place_of_a_peer_does_not_lock_out_its_original(world: World) -> None:
    Moves(world).copy_over_peer(*world.machines[:2])


def test_voter_on_the_host_of_a_lost_one_restores_the_quorum_as_advised(world: World) -> None:
    kept, lost, moved = world.machines
    taken = lost.address
    lost.address = ""
    lost.crash(Survival.KILLED, "its disk is lost")

    def restart_at(address: str) -> None:
        moved.address = address
        for machine in (kept, moved):
            machine.listed = (kept.address, address)
            machine.crash(Survival.KILLED, "reconfigured")
            machine.start()
        world.loop.run_until(world.loop.now_us + 2 * WATCH_US)

    with capture_logs() as lines:
        restart_at(taken)
    assert world.leader() is None
    assert any("at another port" in line.get("reason", "") for line in lines)
    restart_at(taken.replace(":2888", ":2889"))
    assert world.leader() is not None


def test_restarted_pod_rejoins_behind_stale_dns_caches(world: World) -> None:
    Moves(world).restart_pod(world.machines[0])


def test_admitting_every_copy_is_detected(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Survey, "judge", lambda *_: Admission.ADMIT)
    # The copy may help to elect a leader before the next look at the links.
    with pytest.raises(SimFailure, match=r"counts the copy|LeaderCompleteness"):
        Moves(world).clone(world.machines[:1], is_partitioned=True)


def test_member_that_was_down_during_a_rename_rejoins(world: World) -> None:
    for machine in world.machines:
        machine.crash(Survival.KILLED, "renamed")
        machine.address = f"new-{machine.address}"
    for machine in world.machines:
        machine.listed = tuple(one.address for one in world.machines)
    for machine in world.machines[:2]:
        machine.start()
    world.loop.run_until(world.loop.now_us + 2 * WATCH_US)
    assert world.leader() is not None
    world.start_load()
    world.require_recovery()


def test_volume_that_was_left_behind_does_not_return(world: World) -> None:
    moves, (machine, *others) = Moves(world), world.machines
    left = moves.copy_of(machine)
    left.address = machine.address
    moves.move([machine], swap=False)
    machine.crash(Survival.KILLED, "its successor is down")
    world.clones = [left]
    left.start()
    world.loop.run_until(world.loop.now_us + LINK_TIMEOUT_US + WATCH_US)
    for other in others:
        assert isinstance(other.node, FullNode)
        assert not other.node.links.is_up(machine.member)
        assert other.node.links.metrics.rejections["address"]


def test_copy_with_an_unchanged_configuration_is_not_counted(world: World) -> None:
    original, partner, witness = world.machines
    clone = Moves(world).copy_of(original)
    clone.address, clone.listed = original.address, original.listed
    world.clones = [clone]
    for here, there in product((clone, witness), (original, partner)):
        world.network.cuts |= {(here.number, there.number), (there.number, here.number)}
    witness.crash(Survival.KILLED, "forgets its link to the original")
    witness.start()
    clone.start()
    world.loop.run_until(world.loop.now_us + 2 * WATCH_US)
    assert isinstance(witness.node, FullNode)
    assert not witness.node.links.metrics.links_established
    assert witness.node.links.metrics.rejections["address"]
