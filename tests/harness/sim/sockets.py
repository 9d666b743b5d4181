"""Simulated client sockets of a full node.

`SimSockets` is the driver's view of its clients. A `SimConnection` delivers bytes in order, with a delay, until either
side closes it or the process dies.
"""

from typing import TYPE_CHECKING, Protocol

from harness.sim.loop import SimLoop

if TYPE_CHECKING:
    from harness.sim.full_node import FullNode

DELAY_US = 150

CLOSE, ABORT, STOP_READING, READ_AGAIN = 1, 2, 3, 4
"""The actions that the engine can request for a connection."""


class Client(Protocol):
    """The client end of a connection."""

    def received(self, connection: SimConnection, data: bytes) -> None:
        """Handle bytes from the node."""

    def lost(self, connection: SimConnection, reason: str) -> None:
        """Handle the connection closing."""


class SimConnection:
    """One TCP connection of a client to a node."""

    def __init__(self, sockets: SimSockets, client: Client, world_loop: SimLoop) -> None:
        self._sockets = sockets
        self._node = sockets.node
        self._client = client
        self._world = world_loop
        self.open = True
        self._paused = False
        self._is_ending = False
        self._inbox: list[bytes] = []
        self.conn = 0
        self._node.loop.after(DELAY_US, self._accept)

    # Methods called by the client

    def send(self, data: bytes) -> None:
        if self.open:
            self._node.loop.after(DELAY_US, self._feed, data)

    def abandon(self) -> None:
        """Close the connection from the client side."""
        if self.open:
            self.open = False
            self._report_closed()
            self._node.loop.after(DELAY_US, self._gone)

    # Methods called by the node

    def write(self, data: bytes) -> None:
        if not self._is_ending:
            self._world.after(DELAY_US, self._arrive, data)

    def perform(self, action: int, reason: str) -> None:
        """Perform an action that the engine requested."""
        if action in {CLOSE, ABORT}:
            self._end(reason)
        elif action == STOP_READING:
            self._paused = True
            # The engine may still have unprocessed input in its buffer. Call `feed` with no new data, so that the
            # engine processes that input.
            self._node.loop.soon(self._feed, b"")
        elif action == READ_AGAIN:
            self._paused = False
            waiting, self._inbox = self._inbox, []
            for data in waiting:
                self._feed(data)

    def reset(self, reason: str) -> None:
        """Drop the connection abruptly."""
        if self.open:
            self.open = False
            self._report_closed()
            self._world.after(DELAY_US, self._client.lost, self, reason)

    def _accept(self) -> None:
        driver = self._node.driver
        if not self.open:
            return
        if not driver.serving.is_set():
            self.reset("rejected: not serving")
            return
        self.conn = driver.engine.connect("10.0.0.1", self._node.loop.now_us())
        self._sockets.by_conn[self.conn] = self

    def _feed(self, data: bytes) -> None:
        if self.conn not in self._sockets.by_conn:
            return
        if self._paused and data:
            self._inbox.append(data)
            return
        driver = self._node.driver
        replies = driver.engine.feed(self.conn, data, self._node.loop.now_us())
        if replies:
            self.write(replies)
        if driver.engine.pending_work:
            self._node.wakeup.notify()

    def _end(self, reason: str) -> None:
        """Close the connection after the data already written has been delivered."""
        self._is_ending = True
        self._report_closed()
        self._world.after(DELAY_US, self._notify_lost, reason)
        self._node.loop.soon(self._gone)

    def _report_closed(self) -> None:
        if self.conn:
            self._node.world.checks.connection_closed(self._node.origin, self.conn)

    def _notify_lost(self, reason: str) -> None:
        if self.open:
            self.open = False
            self._client.lost(self, reason)

    def _gone(self) -> None:
        if self._sockets.by_conn.pop(self.conn, None) is not None:
            driver = self._node.driver
            driver.engine.disconnect(self.conn)
            if driver.engine.pending_work:
                self._node.wakeup.notify()

    def _arrive(self, data: bytes) -> None:
        if self.open:
            self._client.received(self, data)


class SimSockets:
    """All client sockets of one process. Implements `server.interfaces.Clients`."""

    def __init__(self, node: FullNode) -> None:
        self.node = node
        self.by_conn: dict[int, SimConnection] = {}

    def accept(self, client: Client) -> SimConnection:
        return SimConnection(self, client, self.node.world.loop)

    @property
    def connected(self) -> int:
        return len(self.by_conn)

    def deliver(self) -> None:
        engine = self.node.driver.engine
        for conn, data in engine.take_replies():
            if (connection := self.by_conn.get(conn)) is not None:
                connection.write(data)
        for conn, action, reason in engine.take_actions():
            if (connection := self.by_conn.get(conn)) is not None:
                connection.perform(action, reason)

    def admit(self) -> None:
        """Do nothing: each connection checks whether the driver is serving."""

    def disconnect_all(self) -> None:
        for connection in tuple(self.by_conn.values()):
            connection.perform(ABORT, "")

    def process_gone(self) -> None:
        for connection in tuple(self.by_conn.values()):
            connection.reset("the process is gone")
        self.by_conn.clear()
