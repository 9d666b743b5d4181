"""Adds the nodes that ask to join over the peer port. Only the image variants run this.

A node repeats its request until it has its role, and the leader responds to each with at most one membership change:

    add it as a learner ─► wait until it has caught up ─► replace its former self, or promote it

The next step depends only on the membership, so either side can restart and the leader can change at any time. A
member's *former self* is an earlier data directory at the same address.

See docs/design/migration.md#image-variants.
"""

import asyncio
from contextlib import suppress

from raftkeeper.admin.errors import AdminApiError, Code
from raftkeeper.admin.membership_changes import DISCOVERY_TIMEOUT_S, MembershipChanges, NewMember
from raftkeeper.admin.node_access import NodeAccess
from raftkeeper.protocol.addresses import is_address
from raftkeeper.raft import Role
from raftkeeper.server.ensemble.views import MemberStatus
from raftkeeper.server.lifecycle.view import NodeView
from raftkeeper.server.logs.logger import get_logger
from raftkeeper.server.peers import PeerTransport
from raftkeeper.server.peers.handshake import Hello, JoinRole

log = get_logger(__name__)

REQUESTS_MAX = 32
"""Maximum number of nodes whose requests are queued. The others ask again."""

CHANGE_TIMEOUT_S = 5.0

_TRANSIENT = {
    Code.CHANGE_IN_PROGRESS,
    Code.CONFIG_INDEX_STALE,
    Code.NOT_CAUGHT_UP,
    Code.NOT_LEADER,
    Code.NO_LEADER,
    Code.OUTCOME_UNKNOWN,
}


async def serve_join_requests(view: NodeView) -> None:
    """Act on requests to join whenever this member is the leader, until canceled."""
    transport = view.transport
    assert transport is not None
    requests: asyncio.Queue[str] = asyncio.Queue(REQUESTS_MAX)
    queued: set[str] = set()

    def on_hello(hello: Hello) -> None:
        leads = view.parts is not None and view.parts.core.role is Role.LEADER
        if leads and hello.joins_as and is_address(hello.address) and hello.address not in queued:
            with suppress(asyncio.QueueFull):
                requests.put_nowait(hello.address)
                queued.add(hello.address)

    transport.on_hello = on_hello
    last_rejection = ""
    while True:
        address = await requests.get()
        try:
            await _take_next_step(NodeAccess(view), transport, address)
        except AdminApiError as error:
            if error.code not in _TRANSIENT and str(error) != last_rejection:
                last_rejection = str(error)
                log.error(
                    "ensemble.join_rejected", address=address, reason=str(error), hint=error.hint
                )
        queued.discard(address)


async def _take_next_step(access: NodeAccess, transport: PeerTransport, address: str) -> None:
    # Trust only what the node at the address says. The request may come from a node with a wrong `myid`.
    node = await transport.discover(address, DISCOVERY_TIMEOUT_S)
    identity = access.view.identity
    if node is None or node.joins_as is None or identity is None:
        return
    changes = MembershipChanges(access, access.operations(), transport)
    index, members = access.status().config_index, access.members()
    timeout_s = CHANGE_TIMEOUT_S
    member = next((one for one in members if one.incarnation == node.incarnation), None)
    if member is None:
        result = await changes.add_learner(
            NewMember(address), index, cluster_id=identity.cluster_id, timeout_s=timeout_s
        )
    elif not member.caught_up:
        return
    else:
        others = [one for one in members if one is not member and one.role != "leader"]
        matches = await asyncio.gather(*(_is_former(transport, one, member) for one in others))
        # Former learners come first, so that the last step is the one that gives the member its role.
        former = sorted(
            (one for one, match in zip(others, matches, strict=True) if match),
            key=lambda one: one.role != "learner",
        )
        needs_vote = node.joins_as is JoinRole.VOTER and member.role == "learner"
        if needs_vote and not former:
            result = await changes.promote(member.id, index, force=False, timeout_s=timeout_s)
        elif needs_vote and former[0].role != "learner":
            result = await changes.replace(
                former[0].id, member.id, index, force=False, timeout_s=timeout_s
            )
        elif former:
            result = await changes.remove(former[0].id, index, force=False, timeout_s=timeout_s)
        else:
            return
    log.info("ensemble.join_step", address=address, **result)


async def _is_former(transport: PeerTransport, other: MemberStatus, member: MemberStatus) -> bool:
    """Return whether the address of `other` now leads to `member`. One host can have several names."""
    if other.address == member.address:
        return True
    if other.link_up:
        return False
    node = await transport.discover(other.address, DISCOVERY_TIMEOUT_S)
    return node is not None and node.incarnation == member.incarnation
