"""Keeps the client addresses in the membership up to date; clients read them in /zookeeper/config.

A member tells its client address when it bootstraps an ensemble or joins one. It may be restarted with another address
later, and members of older releases told none. The leader compares the membership with what each member says in
the handshake, and writes the difference to the log.
"""

from raftkeeper.raft import ChangeRejected, Member, RaftCore, Role, UpdateClientAddresses
from raftkeeper.server.write_path.interfaces import PeerLinks
from raftkeeper.storage import Writer


class ClientAddresses:
    """Part of an ensemble's driver. `own`: the client address of this member."""

    def __init__(self, *, core: RaftCore, writer: Writer, links: PeerLinks, own: str) -> None:
        self._core = core
        self._writer = writer
        self._links = links
        self._own = own

    def tick(self) -> bool:
        """Called by each slow tick. Proposes all changed addresses in one entry; True when it did."""
        core = self._core
        if core.role is not Role.LEADER or self._writer.full:
            return False
        current = ((member, self._address_of(member)) for member in core.membership.members)
        changed = tuple(
            (m.id, address) for m, address in current if address not in {"", m.client_address}
        )
        if not changed:
            return False
        try:
            core.change(UpdateClientAddresses(changed), core.config_index)
        except ChangeRejected:
            return False  # another change, or a transfer of leadership, is under way; the next tick tries again
        return True

    def _address_of(self, member: Member) -> str:
        is_own = member.id == self._core.config.member_id
        return self._own if is_own else self._links.client_address_of(member.id)
