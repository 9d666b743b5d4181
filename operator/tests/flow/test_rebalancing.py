"""Tests that client connections are rebalanced by an operator that crashes after every action."""

import pytest
from tests.flow.test_flow import World, world

pytestmark = pytest.mark.slow

__all__ = ["world"]


async def test_clients_are_rebalanced_only_while_enabled(world: World) -> None:
    world.want(disruption={"rebalanceClients": False})
    await world.settle("")
    nodes = list(world.keepers.nodes.values())
    for node, clients in zip(nodes, (35, 0, 55), strict=True):
        node.clients = clients
    await world.settle("")
    assert [node.clients for node in nodes] == [35, 0, 55]
    world.want(disruption={})
    # The next `settle()` should crash the operator after every action. That failpoint is set only at startup, so
    # force a restart by "upgrading" the operator to the same version.
    world.upgrade_operator(world.operator_version)
    starts = world.starts
    await world.settle()
    assert [node.clients for node in nodes] == [30, 30, 30]
    ages = [done["age_ms"] for node in nodes for done in node.shed_rounds]
    assert len(set(ages)) == len(ages) == 6, "a restarted operator must wait for the next round"
    assert world.starts > starts + 6
