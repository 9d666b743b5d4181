"""Connections between members: TCP, TLS, handshakes, messages and snapshots. Contains no Raft logic.

The driver and `app` use `transport`, which is built on:

- `link_table`, which keeps at most one `link` per member.
- `peer_connection`, which dials, `listener`, which accepts, and `authentication`, which authenticates both ends.
- `handshake` and `codec`, which define and encode the messages.
- `peer_snapshots`, which sends and fetches snapshots.
"""

from raftkeeper.server.peers.transport import PeerSettings, PeerTransport

__all__ = [
    "PeerSettings",
    "PeerTransport",
]
