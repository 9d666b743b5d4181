"""Simulated clients that use the ZooKeeper wire protocol.

Each client pipelines requests, sets watches, reconnects to a random node after a disconnect, and reports its requests
and responses to the checkers.
"""

from collections import deque
from typing import TYPE_CHECKING

from harness.frames import parse_created, set_watches_body
from harness.sim.failure import Kind
from harness.sim.full_node import FullNode
from harness.sim.history import TIMEOUT_MS, ClientEvent, EventKind, Operation
from harness.sim.lock_clients import LockClient
from harness.sim.sockets import SimConnection
from raftkeeper.protocol import wire

if TYPE_CHECKING:
    from harness.sim.machine import Machine
    from harness.sim.world import World

RESPONSE_TIMEOUT_US = 700_000
"""The time without a response after which a client switches to another node."""
POLL_US = 40_000
IN_FLIGHT_MAX = 6
PATHS = ["/a", "/b", "/c", "/d"]
QUEUE = "/q"
CALM_RESPONSES = 8
"""The number of responses that each session must receive after the faults have ended.

This shows that the ensemble has recovered.
"""


class Session:
    """A simulated client that sends random requests, and opens a new session whenever its session expires."""

    def __init__(self, clients: SessionClients, number: int) -> None:
        self.number = number
        self.calm_responses = 0
        self.expired = 0
        self._clients = clients
        self._world = clients.world
        self._rng = clients.world.rng.stream(f"session {number}")
        self._count = 0
        self._connection: SimConnection | None = None
        self._reset()

    def _reset(self) -> None:
        self.id = 0
        self._password = bytes(16)
        self._last_zxid = 0
        self._connected = False
        self._xid = 0
        self._received = bytearray()
        self._in_flight: deque[tuple[int, Operation]] = deque()
        self._watched: set[str] = set()
        self._received_us = 0

    @property
    def is_connected(self) -> bool:
        return self._connected

    @property
    def is_waiting(self) -> bool:
        return bool(self._in_flight)

    # Methods that send requests

    def start(self) -> None:
        self._poll()

    def _poll(self) -> None:
        """Take the client's next action, and schedule the following one.

        The client connects, disconnects from an unresponsive node, or sends requests.
        """
        world = self._world
        world.loop.after(1 + self._rng.below(2 * POLL_US), self._poll)
        now_us = world.loop.now_us
        if self._connection is None:
            self._connect()
        elif now_us - self._received_us > RESPONSE_TIMEOUT_US and (
            self._in_flight or not self._connected
        ):
            self._leave("no response")
        elif self._connected and not self._clients.quiet:
            if self._rng.happens(4) and not world.calming:
                self._leave("random disconnect")
                return
            for _ in range(self._rng.between(1, 3)):
                if len(self._in_flight) < IN_FLIGHT_MAX:
                    self.send(self._draw())

    def _connect(self) -> None:
        machine = self._rng.pick(self._world.machines)
        node = machine.node
        if not isinstance(node, FullNode) or not hasattr(node, "sockets"):
            return
        self._connected = False
        self._received.clear()
        self._received_us = self._world.loop.now_us
        self._connection = node.sockets.accept(self)
        self._connection.send(
            wire.connect_frame(TIMEOUT_MS, self.id, self._password, self._last_zxid)
        )

    def _leave(self, reason: str) -> None:
        connection = self._connection
        if connection is not None:
            connection.abandon()
            self.lost(connection, reason)

    def send(self, operation: Operation) -> None:
        """Send a request without waiting for earlier ones."""
        if self._connection is None:
            return
        self._xid += 1
        self._in_flight.append((self._xid, operation))
        self._clients.record(ClientEvent(EventKind.SENT, self.number, operation))
        number, body = encode(operation)
        self._connection.send(wire.request_frame(self._xid, number, body))

    def _draw(self) -> Operation:
        """Return a random operation."""
        rng = self._rng
        self._count += 1
        data = b"%d.%d" % (self.number, self._count)
        path = rng.pick(PATHS)
        drawn = rng.below(100)
        if drawn < 20:
            return Operation(self.number, "set", path, data)
        if drawn < 30:
            return Operation(self.number, "set", path, data, version=rng.below(5))
        if drawn < 42:
            return Operation(self.number, "create", f"{QUEUE}/s-", data, flags=wire.SEQUENTIAL)
        if drawn < 52:
            return Operation(self.number, "create", path, data)
        if drawn < 60:
            mine = f"/e{self.number}-{rng.below(3)}"
            return Operation(self.number, "create", mine, data, flags=wire.EPHEMERAL)
        if drawn < 66:
            return Operation(self.number, "delete", path)
        if drawn < 74:
            return Operation(self.number, "sync", path)
        if drawn < 77:
            return Operation(self.number, "create", QUEUE, b"the queue")
        return Operation(self.number, "get", path, watch=rng.happens(400))

    # Methods that receive responses (the `sockets.Client` interface)

    def received(self, connection: SimConnection, data: bytes) -> None:
        if connection is not self._connection:
            return
        self._received_us = self._world.loop.now_us
        self._received += data
        for frame in wire.take_frames(self._received):
            if connection is not self._connection:
                return
            if self._connected:
                self._on_response(wire.parse_response(frame))
            else:
                self._on_connect_response(wire.parse_connect_response(frame))

    def lost(self, connection: SimConnection, reason: str) -> None:
        if connection is not self._connection:
            return
        self._connection = None
        self._connected = False
        for _, operation in self._in_flight:
            self._clients.record(ClientEvent(EventKind.UNKNOWN, self.number, operation))
        self._in_flight.clear()
        self._world.log(f"c{self.number} lost", reason)

    def _on_connect_response(self, connected: wire.ConnectResponse) -> None:
        if not connected.session:
            self._world.log(f"c{self.number} expired", f"{self.id:x}")
            self._clients.record(ClientEvent(EventKind.EXPIRED, self.number, session_id=self.id))
            self.expired += 1
            self._leave("its session has expired")
            self._reset()
            return
        if not self.id:
            self._world.log(f"c{self.number} session", f"{connected.session:x}")
        elif self.id != connected.session:
            self._fail(f"session {self.id:x} became {connected.session:x}")
        self.id, self._password = connected.session, connected.password
        self._connected = True
        if self._watched and self._connection is not None:
            body = set_watches_body(self._last_zxid, sorted(self._watched))
            self._connection.send(wire.request_frame(wire.XID_SET_WATCHES, wire.SET_WATCHES, body))

    def _on_response(self, response: wire.Response) -> None:
        if response.xid == wire.XID_EVENT:
            _, path = wire.parse_event(response.body)
            self._world.log(f"c{self.number} event", path)
            if path not in self._watched:
                self._fail(f"received an event for {path}, which it is not watching")
            self._watched.discard(path)
            self._clients.record(ClientEvent(EventKind.EVENT, self.number, path=path))
            return
        if response.xid == wire.XID_SET_WATCHES:
            return
        if not self._in_flight or self._in_flight[0][0] != response.xid:
            expected = self._in_flight[0][0] if self._in_flight else "nothing"
            self._fail(f"received the response to xid {response.xid}, expected {expected}")
        _, operation = self._in_flight.popleft()
        decode(operation, response)
        if response.zxid > 0:
            self._last_zxid = max(self._last_zxid, response.zxid)
        if operation.kind == "get" and operation.watch and not operation.error:
            self._watched.add(operation.path)
        self.calm_responses += self._world.calming
        self._clients.record(
            ClientEvent(EventKind.RESPONDED, self.number, operation, session_id=self.id)
        )

    def _fail(self, message: str) -> None:
        self._world.fail(Kind.SAFETY, "Session", f"session c{self.number}: {message}")


class SessionClients:
    """All clients of a full-node simulation, and their shared history."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.sessions = [Session(self, number) for number in range(1, world.options.clients + 1)]
        self.lock_clients = [LockClient(world, f"l{n}", competes=n <= 2) for n in range(1, 5)]
        self.quiet = False
        """Whether the clients have stopped sending new requests."""
        self._completed_zxid = 0
        self._final_reads: list[Operation] = []

    def start(self) -> None:
        for session in self.sessions:
            self.world.loop.after(100_000 + 1_000 * session.number, session.start)
        for client in self.lock_clients:
            self.world.loop.after(300_000, client.start)

    def calm(self) -> None:
        """Do nothing, because each session checks for itself whether the faults have ended (`world.calming`)."""

    def pending(self) -> str:
        for session in self.sessions:
            if session.calm_responses < CALM_RESPONSES or not session.is_connected:
                return f"session c{session.number} is not served"
        self.quiet = True
        if not self._final_reads and any(session.is_waiting for session in self.sessions):
            return "some requests have no response"
        return self._read_final_state()

    def node_gone(self, machine: Machine) -> None:
        """Do nothing, because clients notice a process exit when their connections close."""

    def read_done(self, token: int, index: int | None) -> None:
        """Do nothing: sessions do not request reads from the Raft core directly."""

    def record(self, event: ClientEvent) -> None:
        operation = event.operation
        if operation is not None:
            if event.kind is EventKind.SENT:
                operation.floor = self._completed_zxid
            elif event.kind is EventKind.RESPONDED:
                if operation.is_write:
                    self._completed_zxid = max(self._completed_zxid, operation.zxid)
                self.world.log(f"c{event.session} {operation.kind}", describe(operation))
        self.world.checks.client(event)

    def _read_final_state(self) -> str:
        """Read the final tree for the checkers, using one session.

        Return a description of the unfinished work, or '' when done.
        """
        session = self.sessions[0]
        if not self._final_reads:
            paths = ["/", QUEUE]
            self._final_reads = [Operation(session.number, "sync", "/")]
            self._final_reads += [Operation(session.number, "children", path) for path in paths]
            for operation in self._final_reads:
                session.send(operation)
        if any(operation.zxid == 0 for operation in self._final_reads) and not session.is_waiting:
            self._final_reads = []  # the connection was lost, so start over
            return "the final read was interrupted"
        root, queue = self._final_reads[1:3]
        if not root.zxid or not queue.zxid:
            return "the final read has no response"
        if len(self._final_reads) == 3:
            found = [f"/{name}" for name in root.names if name.startswith("e")]
            found += [f"{QUEUE}/{name}" for name in queue.names]
            self._final_reads += [Operation(session.number, "get", path) for path in found]
            for operation in self._final_reads[3:]:
                session.send(operation)
        if all(operation.zxid for operation in self._final_reads):
            return ""
        return "the final read has no response"


def encode(operation: Operation) -> tuple[int, bytes]:
    """Return an operation's opcode and request body."""
    path = operation.path
    match operation.kind:
        case "create":
            return wire.CREATE2, wire.create_body(path, operation.data, operation.flags)
        case "set":
            return wire.SET_DATA, wire.set_body(path, operation.data, operation.version)
        case "delete":
            return wire.DELETE, wire.delete_body(path, operation.version)
        case "sync":
            return wire.SYNC, wire.string(path)
        case "children":
            return wire.GET_CHILDREN, wire.read_body(path)
        case _:
            return wire.GET_DATA, wire.read_body(path, watch=operation.watch)


def decode(operation: Operation, response: wire.Response) -> None:
    """Store the response's fields in the operation."""
    operation.zxid, operation.error = response.zxid, response.error
    if response.error:
        return
    match operation.kind:
        case "create":
            operation.created_path, operation.stat = parse_created(response.body)
        case "set":
            operation.stat = wire.parse_stat(response.body)
        case "get":
            operation.data, operation.stat = wire.parse_data_and_stat(response.body)
        case "children":
            operation.names = wire.parse_names(response.body)
        case _:
            pass  # sync and delete return nothing of interest


def describe(operation: Operation) -> str:
    """Format an operation for the trace."""
    text = f"{operation.created_path or operation.path} {operation.data.decode()} zxid {operation.zxid}"
    return f"{text} error {operation.error}" if operation.error else text
