"""Keeps the addresses in the membership, and thus in /zookeeper/config, up to date.

A member may restart with different addresses. The leader replicates the client address from each member's handshake,
and the peer addresses that the transport has verified (ADR 35).
"""

from raftkeeper.raft import ChangeRejected, Member, RaftCore, RecordAddresses, Role
from raftkeeper.server.write_path.interfaces import PeerLinks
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
        core = self._core
        self._links.follow_addresses(
            core.membership, is_committed=core.commit_index >= core.config_index
        )

    def tick(self) -> bool:
        """On the leader, propose one log entry with all changed addresses. Return whether it was proposed."""
        core = self._core
        self.follow()
        if core.role is not Role.LEADER or self._writer.full:
            return False
        members, moves = core.membership.members, self._links.moves()
        wanted = ((member, self._client_address_of(member)) for member in members)
        client = tuple((m.id, address) for m, address in wanted if address != m.client_address)
        peer = tuple(
            (m.id, moves[m.id]) for m in members if moves.get(m.id, m.address) != m.address
        )
        if not client and not peer:
            return False
        try:
            core.change(RecordAddresses(client, peer), core.config_index)
        except ChangeRejected:
            # A membership change or leadership transfer is in progress, so retry on the next tick.
            return False
        return True

    def _client_address_of(self, member: Member) -> str:
        if member.id == self._core.config.member_id:
            configured = self._own
        elif self._links.is_up(member.id):
            configured = self._links.client_address_of(member.id)
        else:
            return member.client_address
        return configured or (member.client_address if member.is_client_address_assigned else "")
