"""Tests of the disruption grant on a quiet ensemble, in which nothing else reveals a hung disk."""

import pytest
from tests.sim.scripted import SECOND_US, ScriptedWorld

from harness.sim.faults.grants import request_grant
from harness.sim.faults.gray import GrayFaults


@pytest.mark.parametrize(
    ("voters", "hung", "leaving", "removal", "is_granted"),
    [
        (3, [], 1, False, True),
        (3, [1], 1, False, True),
        (3, [2], 1, False, False),
        (3, [2], 1, True, False),
        (3, [2], 0, False, False),
        (3, [0], 1, False, False),
        (4, [2], 1, False, False),
        (4, [2], 1, True, True),
        (5, [2, 3], 1, False, False),
    ],
)
def test_grant_needs_the_disks_of_a_remaining_quorum(
    voters: int, hung: list[int], leaving: int, removal: bool, is_granted: bool
) -> None:
    """`hung` and `leaving` are positions in the list of members, which starts with the leader."""
    world = ScriptedWorld(voters=voters)
    machines = [leader := world.current_leader, *world.followers()]
    for position in hung:
        GrayFaults(world).hang_disk(machines[position], 60 * SECOND_US)
    world.wait(1)
    request = request_grant(leader, machines[leaving].member, removal=removal)
    world.wait(1)
    if is_granted:
        assert not request.result()
    else:
        assert f"member {machines[hung[0]].member} has not stored the grant" in request.result()
    assert leader.node is not None
    assert leader.node.core.membership.grant is None


def test_grant_waits_for_a_slow_disk() -> None:
    world = ScriptedWorld()
    world.wait(1)
    leaving, slow = world.followers()
    world.slow.slow_disks([slow], 200_000)
    request = request_grant(world.current_leader, leaving.member, removal=False)
    world.wait(1)
    assert not request.result()
