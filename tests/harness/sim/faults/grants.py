"""Requests the disruption grant through the admin API's own code, and checks what a success promises.

See docs/design/membership.md#disruption-grants.
"""

import asyncio
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from harness.sim.failure import Kind
from harness.sim.options import ELECTION_US
from raftkeeper.admin.errors import AdminApiError
from raftkeeper.admin.membership_changes import MembershipChanges
from raftkeeper.raft import Grant
from raftkeeper.raft.quorum import majority
from raftkeeper.server.driver.operations import Operations

if TYPE_CHECKING:
    from harness.sim.machine import Machine

TIMEOUT_S = 4 * ELECTION_US / 1_000_000


def request_grant(leader: Machine, member: int, *, removal: bool) -> asyncio.Task[str]:
    """Ask a full node for the grant, and revoke it after a success. The task returns the refusal, or ''."""
    assert leader.event_loop is not None
    return leader.event_loop.create_task(_request(leader, member, removal=removal))


async def _request(leader: Machine, member: int, *, removal: bool) -> str:
    node: Any = leader.node
    core, world = node.core, leader.world
    changes = MembershipChanges(node.driver, Operations(node.driver), None)
    index, voters = core.last_index + 1, core.membership.voters
    # Watch the current processes, because a restart may find that a fault has destroyed what they stored.
    cores = {one.member: one.node.core for one in world.machines if one.node is not None}
    try:
        result = await changes.request_grant(
            Grant(member, "simulator", 0), core.config_index, removal=removal, timeout_s=TIMEOUT_S
        )
    except AdminApiError as error:
        leader.trace("refuses grant", str(error))
        return str(error)
    leader.trace("grants", f"the disruption of member {member}")
    lacking = {
        one.member
        for one in world.machines
        if one.node is not None
        and one.node.core is cores.get(one.member)
        and one.node.core.persisted_index < index
    }
    stored = voters - lacking - {member}
    if result["changed"] and len(stored) < majority(len(voters) - removal):
        message = f"member {member} got the grant, but only members {sorted(stored)} stored it"
        world.fail(Kind.SAFETY, "DisruptionGrant", message)
    with suppress(AdminApiError):
        await changes.revoke_grant(member, core.config_index, timeout_s=TIMEOUT_S)
    return ""
