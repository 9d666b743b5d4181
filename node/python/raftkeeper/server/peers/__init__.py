"""Connections between members: TCP, TLS, handshakes, messages and snapshots. Contains no Raft logic.

The driver and `lifecycle.app` use `transport`, which is built on:

- `link_table`, which keeps at most one `link` per member.
- `peer_connection`, which dials, `listener`, which accepts, and `authentication`, which authenticates both ends.
- `handshake` and `codec`, which define and encode the messages.
- `credential_trial`, which tries a reloaded certificate or secret on the linked members.
- `peer_snapshots`, which sends and fetches snapshots.

A node listens on every local address of a name, and dials all addresses of a member's name (`peer_connection`). It uses
a name's last answer while DNS is slow or failing (`resolver`). Members can move, but a copy of a volume is refused: a
member trusts only a process that it has dialed (`locator` and `moves`; see docs/design/membership.md#moves-and-copies).
"""

from raftkeeper.server.peers.transport import PeerSettings, PeerTransport

__all__ = [
    "PeerSettings",
    "PeerTransport",
]
