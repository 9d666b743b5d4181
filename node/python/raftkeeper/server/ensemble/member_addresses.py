"""Keeps the addresses in the membership, and thus in /zookeeper/config, up to date.

A member may restart with different addresses. The leader replicates the client address from each member's handshake,
and the peer addresses that the transport has verified (docs/design/membership.md#moves-and-copies).
"""

from raftkeeper.raft import ChangeRejected, Member, MemberId, RaftCore, RecordAddresses, Role
from raftkeeper.server.interfaces import PeerLinks
from raftkeeper.storage import Writer


class MemberAddresses:
    """Replicates changes to the members' addresses. `own` is this member's client address."""

    def __init__(self, *, core: RaftCore, writer: Writer, links: PeerLinks, own: str) -> None:
        self._core = core
        self._writer = writer
        self._links = links
        self._own = own

    def follow(self) -> None:
        """Tell the transport the recorded addresses, and whether they are committed."""
        is_committed = self._core.commit_index >= self._core.config_index
        self._links.follow_addresses(self._core.membership, is_committed=is_committed)

    def tick(self) -> bool:
        """On the leader, propose one log entry with all changed addresses. Return whether it was proposed."""
        core = self._core
        self.follow()
        if core.role is not Role.LEADER or self._writer.full:
            return False
        client = self._find_new_client_addresses()
        peer = self._find_new_peer_addresses()
        if not client and not peer:
            return False
        try:
            core.change(RecordAddresses(client, peer), core.config_index)
        except ChangeRejected:
            # A membership change or leadership transfer is in progress, so retry on the next tick.
            return False
        return True

    def _find_new_client_addresses(self) -> tuple[tuple[MemberId, str], ...]:
        changes = []
        for member in self._core.membership.members:
            address = self._client_address_of(member)
            if address != member.client_address:
                changes.append((member.id, address))
        return tuple(changes)

    def _find_new_peer_addresses(self) -> tuple[tuple[MemberId, str], ...]:
        moves = self._links.moves()
        changes = []
        for member in self._core.membership.members:
            address = moves.get(member.id, member.address)
            # Recording an address counts as a move, so it must not be done for the one that is recorded already.
            if address != member.address:
                changes.append((member.id, address))
        return tuple(changes)

    def _client_address_of(self, member: Member) -> str:
        """Return the client address that should be recorded for a member, or '' for none."""
        if member.id == self._core.config.member_id:
            configured = self._own
        elif self._links.is_up(member.id):
            configured = self._links.client_address_of(member.id)
        else:
            # Its configuration is unknown while it is down.
            return member.client_address
        if configured:
            return configured
        if member.is_client_address_assigned:
            # An administrator has set it, because the member configures none.
            return member.client_address
        return ""
