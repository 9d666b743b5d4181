"""Clients that compete for one ephemeral lock znode, to provide input for the `SessionLease` checker.

The lock holder sends only pings, and waits indefinitely for responses. If it sent writes, it would notice a broken
member and reconnect elsewhere. The test would then miss a member that keeps serving an expired session.
"""

from collections import deque
from typing import TYPE_CHECKING

from harness.sim.full_node import SESSION_MIN_MS, FullNode
from harness.sim.sockets import SimConnection
from raftkeeper.protocol import wire

if TYPE_CHECKING:
    from harness.sim.machine import Machine
    from harness.sim.world import World

LOCK = "/lock"


class LockClient:
    """A client that tries to create the lock znode and then holds it.

    After a disconnect it opens a new session. With `Options.read_only_mode`, it accepts read-only members and
    tries to resume its session instead.
    """

    def __init__(self, world: World, name: str, *, competes: bool = True) -> None:
        """Create a client. If `competes` is False, it only pings and never tries to acquire the lock."""
        self._competes = competes
        self._world = world
        self._name = name
        self._rng = world.rng.stream(f"lock client {name}")
        self.machines: list[Machine] = world.machines
        """The machines to which the client may connect."""
        self.machine = world.machines[0]
        """The machine of the most recent connection."""
        self.timeout_ms = SESSION_MIN_MS * (self._rng.between(1, 2) if competes else 1)
        self.session = 0
        self.acquired_zxid = 0
        """The zxid at which the client acquired the lock, or 0 if it does not hold it."""
        self.disconnects = 0
        self._password = bytes(16)
        self._is_connected = False
        self._is_hung = False
        self._connection: SimConnection | None = None
        self._received = bytearray()
        self._sent_us: deque[int] = deque()

    def start(self) -> None:
        """Send requests periodically until the faults end.

        The first is sent immediately. The interval is one third of the session timeout.
        """
        if self._world.calming or self._is_hung:
            return
        self._world.loop.after(self.timeout_ms * 1000 // 3, self.start)
        if self._connection is None:
            self.machine = self._rng.pick(self.machines)
            node = self.machine.node
            if isinstance(node, FullNode) and hasattr(node, "sockets"):
                self._connection = node.sockets.accept(self)
                self._send(
                    wire.connect_frame(
                        self.timeout_ms,
                        self.session,
                        self._password,
                        read_only=self._world.options.read_only_mode,
                    )
                )
        elif self._is_connected:
            if self.acquired_zxid or self._sent_us or not self._competes:
                request = wire.request_frame(wire.XID_PING, wire.PING)
            else:
                request = wire.request_frame(
                    1, wire.CREATE2, wire.create_body(LOCK, b"", wire.EPHEMERAL)
                )
            self._send(request)

    def flood(self, count: int) -> None:
        """Send `count` reads without waiting for the responses."""
        for _ in range(count):
            self._send(wire.request_frame(2, wire.EXISTS, wire.read_body(LOCK)))

    def hang(self) -> None:
        """Stop sending, but keep the connection open."""
        self._is_hung = True

    def received(self, connection: SimConnection, data: bytes) -> None:
        self._received += data
        for frame in wire.take_frames(self._received):
            if not self._is_connected:
                self._on_connect_response(wire.parse_connect_response(frame))
            elif self._sent_us:
                self._on_response(wire.parse_response(frame), self._sent_us.popleft())

    def lost(self, connection: SimConnection, reason: str) -> None:
        self._world.log(f"{self._name} lost", reason)
        self.disconnects += 1
        self._connection, self._is_connected = None, False
        if not self._world.options.read_only_mode:
            self.session, self.acquired_zxid = 0, 0
        self._received.clear()
        self._sent_us.clear()

    def _send(self, frame: bytes) -> None:
        if self._connection is not None:
            self._sent_us.append(self._world.loop.now_us)
            self._connection.send(frame)

    def _on_connect_response(self, response: wire.ConnectResponse) -> None:
        sent_us = self._sent_us.popleft()
        self.session, self._password = response.session, response.password
        self._is_connected = bool(self.session)
        if self.session:
            self._world.checks.responded(self.session, self.acquired_zxid, sent_us)
        else:
            self.acquired_zxid = 0

    def _on_response(self, reply: wire.Response, sent_us: int) -> None:
        if reply.xid == 1 and not reply.error:
            self.acquired_zxid = reply.zxid
            self._world.log(f"{self._name} locks", f"session {self.session:x} zxid {reply.zxid}")
        self._world.checks.responded(self.session, self.acquired_zxid, sent_us)
