"""Members that know each other by name keep their quorum while the name servers are slow or silent."""

import pytest
from structlog.testing import capture_logs

from harness.faulty_files import Survival
from harness.sim.faults.moves import LINK_TIMEOUT_US
from harness.sim.world import World
from raftkeeper.protocol.addresses import host_of
from raftkeeper.server.basics import limits

pytestmark = pytest.mark.slow

ONE_SERVER_SILENT_US = 5_000_000
ALL_SERVERS_SILENT_US = 20_000_000


def fail_name_servers(world: World, lookup_us: int) -> None:
    world.tcp.lookup_us = lookup_us
    world.tcp.is_dns_down = lookup_us == ALL_SERVERS_SILENT_US


@pytest.mark.parametrize("lookup_us", [ONE_SERVER_SILENT_US, ALL_SERVERS_SILENT_US])
def test_links_return_after_a_network_outage(world: World, lookup_us: int) -> None:
    world.start_load(interval_us=400_000)
    fail_name_servers(world, lookup_us)
    numbers = [machine.number for machine in world.machines]
    world.network.cuts |= {(one, other) for one in numbers for other in numbers if one != other}
    world.loop.run_until(world.loop.now_us + 2 * LINK_TIMEOUT_US)
    world.network.calm()
    world.require_recovery()


def test_all_members_restart_with_one_name_server_silent(world: World) -> None:
    world.start_load(interval_us=400_000)
    fail_name_servers(world, ONE_SERVER_SILENT_US)
    for machine in world.machines:
        machine.crash(Survival.KILLED, "forgets its last answers")
    world.require_recovery()


def test_member_without_a_leader_keeps_logging_why_it_reaches_no_peer(world: World) -> None:
    fail_name_servers(world, ALL_SERVERS_SILENT_US)
    for machine in world.machines:
        machine.crash(Survival.KILLED, "forgets its last answers")
    with capture_logs() as lines:
        world.machines[0].start()
        world.loop.run_until(world.loop.now_us + 3 * limits.NO_LEADER_LOG_INTERVAL_US)
    warnings = [line["unreachable"] for line in lines if line["event"] == "ensemble.no_leader"]
    assert len(warnings) == 3
    for member in (2, 3):
        assert f"member {member}: cannot resolve m{member}: " in warnings[-1]


def test_member_restarts_without_any_name_server(world: World) -> None:
    # Each host finds its own name in /etc/hosts, and reads that at startup.
    for machine in world.machines:
        machine.resolves[host_of(machine.address)] = machine.ip
        machine.crash(Survival.KILLED, "reads /etc/hosts")
    world.start_load(interval_us=400_000)
    world.require_recovery()
    fail_name_servers(world, ALL_SERVERS_SILENT_US)
    world.machines[0].crash(Survival.KILLED, "forgets its last answers")
    world.require_recovery()
