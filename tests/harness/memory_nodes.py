"""In-memory RaftKeeper nodes for measuring and tracing the write path.

All nodes run in one thread. The engine, Raft core, log writer, driver and peer links are real. The disk, sockets
and event loop are fakes that never block, so measurements exclude I/O time.
"""

import sys
import tempfile
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from types import FrameType
from typing import Any, ClassVar, cast

import raftkeeper
from harness.faulty_files import InlineExecutor
from raftkeeper._engine import Engine
from raftkeeper.protocol import wire
from raftkeeper.raft import Membership, RaftConfig, RaftCore
from raftkeeper.server.basics.feature_level import FEATURE_LEVEL
from raftkeeper.server.driver.peer_message_handler import PeerMessageHandler
from raftkeeper.server.driver.ticker import Ticker
from raftkeeper.server.interfaces import (
    Capacity,
    ControlMessage,
    Demand,
    LeaseGrant,
    Touches,
)
from raftkeeper.server.lifecycle.wiring import build_driver
from raftkeeper.server.peers.handshake import Hello, LocalMember, Purpose
from raftkeeper.server.peers.link import Link, LinkContext
from raftkeeper.server.peers.peer_metrics import PeerMetrics
from raftkeeper.server.peers.transport import PeerTransport
from raftkeeper.server.state.recovered_state import initial_state_from
from raftkeeper.storage import DataDirectory, Identity, StorageOptions

PACKAGE = f"{Path(raftkeeper.__file__).parent}/"
CLUSTER_ID = b"in one thread...".ljust(16, b".")
FRAME_BYTES_MAX = 1 << 20
SEGMENT_BYTES = 4 * FRAME_BYTES_MAX
"""The smallest valid size, because each node fills two real segments with zeros when it starts."""
TICK_US = 100_000
TICKS_MAX = 100
"""An upper bound on the ticks needed for an election and a read barrier."""


class FakeClock:
    """A clock that advances only when set, so that runs are repeatable."""

    def __init__(self) -> None:
        self.us = 1_000_000

    def now_us(self) -> int:
        return self.us

    def wall_ms(self) -> int:
        return 1_700_000_000_000 + self.us // 1000


class Loop:
    """A fake event loop. Timers fire only after the test calls `pass_time`."""

    def __init__(self) -> None:
        self.soon: deque[tuple[Callable[..., object], tuple[object, ...]]] = deque()
        self.later: list[tuple[Callable[..., object], tuple[object, ...]]] = []

    def call_soon(self, callback: Callable[..., object], *args: object) -> None:
        self.soon.append((callback, args))

    def call_later(self, delay: float, callback: Callable[..., object], *args: object) -> None:
        self.later.append((callback, args))

    def turn(self) -> None:
        """Run one iteration of the event loop.

        Callbacks that are scheduled during this iteration run in the next one.
        """
        for _ in range(len(self.soon)):
            callback, arguments = self.soon.popleft()
            callback(*arguments)

    def pass_time(self) -> None:
        """Make all timers due."""
        self.soon += self.later
        self.later.clear()


class Disk:
    """A fake disk thread whose jobs complete by the next poll."""

    def __init__(self) -> None:
        self.jobs = 0
        self.is_due = False

    def write_sync(
        self, fd: int, offset: int, data: bytes, note: object = None, overlaps: bool = False
    ) -> int:
        self.jobs += 1
        self.is_due = True
        return self.jobs

    def done(self) -> tuple[int, str, int]:
        return self.jobs, "", 0

    def fsync_us(self) -> list[tuple[int, bool]]:
        return []

    def close(self) -> None:
        pass


class Wakeup:
    """A fake of the eventfd through which the log writer's background thread wakes the event loop."""

    def __init__(self, disk: Disk) -> None:
        self._disk = disk

    def notify(self) -> None:
        self._disk.is_due = True

    def drain(self) -> None:
        pass


class PeerSocket:
    """A fake socket that appends written data to the peer's inbox."""

    def __init__(self, sender: int, inbox: deque[tuple[int, bytes]]) -> None:
        self._sender = sender
        self._inbox = inbox

    def write(self, data: bytes) -> None:
        self._inbox.append((self._sender, data))

    def get_write_buffer_size(self) -> int:
        return 0


class PeerLinks:
    """A stand-in for `PeerTransport` that runs real peer links over in-memory sockets."""

    def __init__(self) -> None:
        self.links: dict[int, Link] = {}
        self._link_table = self

    def is_up(self, member: int) -> bool:
        return member in self.links

    def moves(self) -> dict[int, str]:
        return {}

    def unproven(self) -> frozenset[int]:
        return frozenset()

    def level_of(self, member: int) -> int:
        return FEATURE_LEVEL if member in self.links else 0

    def client_address_of(self, member: int) -> str:
        return ""

    # Use the real transport's methods, so that they appear in call traces.
    send = PeerTransport.send
    send_batch = PeerTransport.send_batch

    def send_control(self, to: int, message: ControlMessage) -> None:
        """Send only the messages that the write path depends on."""
        if to in self.links and isinstance(message, Touches | LeaseGrant | Capacity | Demand):
            self.links[to].send(message)

    def __getattr__(self, name: str) -> Callable[..., None]:
        """Ignore calls that are not part of the write path, such as snapshot transfers."""
        return lambda *_arguments, **_named: None


class Node:
    """A RaftKeeper member with a fake disk, clock, event loop and network."""

    awake: ClassVar[int] = 1
    """The ID of the member whose code is currently executing."""

    def __init__(self, member: int, members: int, directory: Path, segment_bytes: int) -> None:
        self.member = member
        self.loop = Loop()
        self.clock = FakeClock()
        self.disk = Disk()
        self.links = PeerLinks()
        self.inbox: deque[tuple[int, bytes]] = deque()
        self.responses: list[bytes] = []
        self.connected = 0
        self._data = DataDirectory.open(
            directory, StorageOptions(segment_bytes=segment_bytes, record_bytes_max=FRAME_BYTES_MAX)
        )
        self._data.create(Identity(CLUSTER_ID, member, bytes([member]) * 16))
        self.engine = Engine(
            origin=member,
            min_session_timeout_ms=4_000,
            max_session_timeout_ms=40_000,
            frame_bytes_max=FRAME_BYTES_MAX,
            batch_bytes_max=FRAME_BYTES_MAX,
            connection_outstanding_max=1_000,
            outstanding_max=100_000,
        )
        self.engine.set_member(member)
        recovered = self._data.recover()
        self.writer = self._data.start_writer(
            wakeup=Wakeup(self.disk), disk=self.disk, executor=InlineExecutor()
        )
        self.core = RaftCore(
            RaftConfig(member_id=member, nonce=member), initial_state_from(recovered)
        )
        self.core.bootstrap(Membership.of(list(range(1, members + 1))))
        self.driver = build_driver(
            engine=self.engine,
            core=self.core,
            writer=self.writer,
            clients=self,
            clock=self.clock,
            loop=self.loop,
            record_bytes_max=FRAME_BYTES_MAX,
            first_entry=self._make_first_entry,
            on_fatal=_raise,
            links=cast("Any", self.links) if members > 1 else None,
        )

    # Implementation of the driver's `Clients` interface

    def deliver(self) -> None:
        """Collect the engine's responses."""
        self.responses += [data for _, data in self.engine.take_replies()]
        self.engine.take_actions()

    def admit(self) -> None:
        """Do nothing: connections are always accepted."""

    def disconnect_all(self) -> None:
        """Do nothing: no test here disconnects clients."""

    # Methods that act as a client

    def connect(self) -> int:
        """Open a session and return its connection ID."""
        conn = self.engine.connect("127.0.0.1", self.clock.now_us())
        self.feed(conn, wire.connect_frame(30_000))
        return conn

    def feed(self, conn: int, request: bytes) -> None:
        """Pass a client's bytes to the engine and wake the loop, as the client I/O thread does."""
        Node.awake = self.member
        response = self.engine.feed(conn, request, self.clock.now_us())
        if response:
            self.responses.append(response)
        if self.engine.pending_work:
            self.disk.is_due = True  # client requests use the same wakeup as disk jobs

    # Methods that run the node's event loop

    def wake(self) -> bool:
        """Process pending socket data, disk jobs and callbacks once. Return whether there was any work."""
        Node.awake = self.member
        had_work = bool(self.inbox or self.disk.is_due or self.loop.soon)
        while self.inbox:
            sender, data = self.inbox.popleft()
            self.links.links[sender].data_received(data)
        if self.disk.is_due:
            self.disk.is_due = False
            self.driver.runner.guarded(self.driver.on_wake)
        self.loop.turn()
        return had_work

    def close(self) -> None:
        self.driver.runner.stop()
        self.writer.close()
        self._data.close()

    def _make_first_entry(self) -> bytes:
        return self.engine.bootstrap_entry(
            cluster_id=CLUSTER_ID,
            secret=b"s" * 32,
            first_session=(self.member << 56) + 1,
            now_ms=self.clock.wall_ms(),
        )


class Nodes:
    """An ensemble of in-memory nodes that is ready to serve clients, with its first member as the leader."""

    def __init__(self, members: int, directory: Path, segment_bytes: int) -> None:
        self.all = [
            Node(member, members, directory / str(member), segment_bytes)
            for member in range(1, members + 1)
        ]
        self.leader = self.all[0]
        for node in self.all:
            for peer in self.all:
                if peer is not node:
                    node.links.links[peer.member] = _link(node, peer)
            Ticker(node.driver, node.loop, node.clock).start()
        if members > 1:
            self.leader.core.campaign()
            self.leader.driver.runner.schedule()
        for _ in range(TICKS_MAX):
            self.settle()
            if all(node.driver.serving.is_set() for node in self.all):
                return
            for node in self.all:
                node.clock.us += TICK_US
                node.loop.pass_time()
        raise RuntimeError("the nodes did not start serving within TICKS_MAX ticks")

    def settle(self) -> None:
        """Run all nodes until they are idle."""
        while any(node.wake() for node in self.all):
            pass

    def trace(self, step: Callable[[], object]) -> dict[int, list[str]]:
        """Call `step`, and return the RaftKeeper functions that ran on each member.

        Each function is named as `file:Class.function`.
        """
        calls: dict[int, list[str]] = {node.member: [] for node in self.all}

        def note(frame: FrameType, event: str, _argument: object) -> None:
            code = frame.f_code
            if event == "call" and code.co_filename.startswith(PACKAGE):
                path = code.co_filename.removeprefix(PACKAGE)
                calls[Node.awake].append(f"{path}:{code.co_qualname}")

        sys.setprofile(note)
        try:
            step()
        finally:
            sys.setprofile(None)
        return calls


@contextmanager
def running_nodes(members: int, segment_bytes: int = SEGMENT_BYTES) -> Iterator[Nodes]:
    """Run an ensemble of `members` nodes in a temporary directory, on tmpfs if available."""
    memory = Path("/dev/shm")
    with tempfile.TemporaryDirectory(dir=memory if memory.is_dir() else None) as directory:
        nodes = Nodes(members, Path(directory), segment_bytes)
        try:
            yield nodes
        finally:
            for node in nodes.all:
                node.close()


def _link(node: Node, peer: Node) -> Link:
    who = LocalMember(
        cluster_id=CLUSTER_ID,
        member_id=peer.member,
        incarnation=bytes([peer.member]) * 16,
        run=1,
        address="",
        software="",
    )
    context = LinkContext(
        own_id=node.member,
        handler=PeerMessageHandler(node.driver),
        metrics=PeerMetrics(),
        now_us=node.clock.now_us,
        on_lost=lambda _link, _loss: None,
    )
    hello = Hello.of(who, Purpose.MESSAGES)
    return Link(context, cast("Any", PeerSocket(node.member, peer.inbox)), hello, dialed_by_us=True)


def _raise(error: BaseException) -> None:
    raise error
