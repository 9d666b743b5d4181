"""Clients that keep writing whatever happens, as the applications on a busy ensemble do.

A client that waits for each response goes quiet during an outage, which hides faults that last only as long as requests
keep arriving.
"""

from collections import deque
from typing import TYPE_CHECKING

from harness.sim.full_node import FullNode
from harness.sim.sockets import SimConnection
from raftkeeper.protocol import wire

if TYPE_CHECKING:
    from harness.sim.machine import Machine

TIMEOUTS_MS = (4_000, 10_000, 30_000)
"""Ordinary session timeouts: the default minimum, kazoo's default and ClickHouse's default."""
IN_FLIGHT_MAX = 500


class LoadClient:
    """A client of one machine that writes at a fixed rate. After a disconnect, it opens a new session."""

    def __init__(
        self, machine: Machine, *, timeout_ms: int = 0, interval_us: int = 0, value_bytes: int = 0
    ) -> None:
        """Create a client. Parameters that are 0 are drawn from the seed."""
        self.machine = machine
        self._world = machine.world
        rng = self._world.rng.stream(f"load on {machine.name}")
        self.timeout_ms = timeout_ms or rng.pick(TIMEOUTS_MS)
        self.served_us = 0
        """The time at which the latest acknowledged write was sent."""
        self._interval_us = interval_us or rng.between(25_000, 75_000)
        body = wire.set_body("/", bytes(value_bytes or rng.pick([100, 1_000, 3_000, 3_000])))
        self._request = wire.request_frame(1, wire.SET_DATA, body)
        self._connection: SimConnection | None = None
        self._node: FullNode | None = None
        self._has_session = False
        self._received = bytearray()
        self._sent_us: deque[int] = deque()

    def start(self) -> None:
        """Connect or write, now and after every interval."""
        self._world.loop.after(self._interval_us, self.start)
        node = self.machine.node
        if self._connection is not None and node is not self._node:
            self.lost(self._connection, "the process died before it accepted the connection")
        if self._has_session and self._connection and len(self._sent_us) < IN_FLIGHT_MAX:
            self._sent_us.append(self._world.loop.now_us)
            self._connection.send(self._request)
        elif self._connection is None and isinstance(node, FullNode) and hasattr(node, "sockets"):
            self._node, self._connection = node, node.sockets.accept(self)
            self._connection.send(wire.connect_frame(self.timeout_ms))

    def give_up(self) -> None:
        """Close the connection if a write has had no response."""
        if self._connection is not None and self._sent_us:
            self._connection.abandon()
            self.lost(self._connection, "the client gave up")

    def received(self, connection: SimConnection, data: bytes) -> None:
        self._received += data
        for frame in wire.take_frames(self._received):
            if not self._has_session:
                self._has_session = True
                self._world.checks.session_opened(wire.parse_connect_response(frame).session)
                continue
            sent_us = self._sent_us.popleft()
            if not wire.parse_response(frame).error:
                self.served_us = sent_us
                self._world.checks.load_served(self)

    def lost(self, connection: SimConnection, reason: str) -> None:
        if connection is not self._connection:
            return
        if self._has_session:
            self._world.log(f"load on {self.machine.name} lost", reason)
            self._world.checks.load_dropped(self, reason)
        self._connection, self._has_session = None, False
        self._received.clear()
        self._sent_us.clear()
