"""Forty sessions that ask again before they have their answers, on all I/O threads of three nodes, which are killed.

`crates/client-io/src/tests/ordering.rs` checks the same rules without Raft, and shows that they find deliberate bugs.
"""

import socket
from collections import deque
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from itertools import cycle, islice
from pathlib import Path

import pytest

from harness.cluster import Ensemble
from harness.polling import TIMEOUT_S, wait_until
from raftkeeper.client import wire

pytestmark = pytest.mark.slow

SESSIONS = 40
ROUNDS = 25
"""Between two faults."""
SHARED = ("/shared-0", "/shared-1", "/shared-2")
IO_THREADS = 3

MORE_THREADS = f"""
import functools
from raftkeeper import _engine
_engine.ClientServer = functools.partial(_engine.ClientServer, threads={IO_THREADS})
"""
"""What each node does first (as its `sitecustomize`). By itself it would start one thread on two processors."""


class Session:
    """Counts a znode of its own up, and watches znodes that all share. It moves on when its node is gone."""

    def __init__(self, number: int, ports: list[int]) -> None:
        self.moves = self.events = 0
        self._own = f"/own-{number}"
        self._ports = islice(cycle(ports), number, None)
        self._connected = wire.ConnectResponse(40_000, 0, bytes(16))
        self._xid = self._zxid = 0
        self._sent = self._acknowledged = 0
        """Versions of the own znode."""
        self._asked: deque[tuple[int, Callable[[wire.Response], None]]] = deque()
        self._watched: dict[str, int] = {}
        """When a shared znode was changed last, of those that are watched and of which no event came since."""
        wait_until(self._connect, "a session begins")
        for path in (self._own, *SHARED):
            self._ask(wire.CREATE, wire.create_body(path, b""), lambda _: None)
        self.read(0)

    def send(self, number: int) -> None:
        """One round. A write names the version before it, so it fails if an earlier one was lost or is done twice."""
        shared = SHARED[number % len(SHARED)]
        self._sent = version = self._sent + 1

        def written(reply: wire.Response) -> None:
            assert reply.error == wire.OK, "writes are done in order, each once"
            self._acknowledged = version

        def read_back(reply: wire.Response) -> None:
            assert wire.parse_data_and_stat(reply.body)[1].version == version, (
                "a read shows the write before it"
            )

        def watched(reply: wire.Response) -> None:
            changed = wire.parse_data_and_stat(reply.body)[1].mzxid
            assert self._watched.setdefault(shared, changed) == changed, "the event comes first"

        self._ask(wire.SET_DATA, wire.set_body(self._own, b"", version - 1), written)
        self._ask(wire.GET_DATA, wire.read_body(shared, watch=True), watched)
        if number % 8 == 0:
            self._ask(wire.SET_DATA, wire.set_body(shared, b""), lambda _: None)
        self._ask(wire.GET_DATA, wire.read_body(self._own), read_back)

    def read(self, left: int) -> None:
        """Until at most so many answers are to come."""
        while len(self._asked) > left:
            try:
                self._check(wire.parse_response(self._next_frame()))
            except ConnectionError:
                self._move()
                left = 0

    def close(self) -> None:
        self._input.close()
        self._socket.close()

    def _check(self, reply: wire.Response) -> None:
        if reply.xid == wire.XID_EVENT:
            self.events += 1
            del self._watched[wire.parse_event(reply.body)[1]]
            return
        xid, check = self._asked.popleft()
        assert reply.xid == xid, "answers have the order of the requests"
        assert reply.zxid >= self._zxid, "nobody goes back in time"
        self._zxid = reply.zxid
        check(reply)

    def _move(self) -> None:
        def found(reply: wire.Response) -> None:
            version = wire.parse_data_and_stat(reply.body)[1].version
            assert self._acknowledged <= version <= self._sent, "no acknowledged write is lost"
            self._sent = self._acknowledged = version

        self.close()
        self.moves += 1
        self._asked.clear()
        self._watched.clear()
        wait_until(self._connect, "a session goes on at another node")
        self._ask(wire.GET_DATA, wire.read_body(self._own), found)

    def _connect(self) -> bool:
        self._socket = socket.socket()
        self._socket.settimeout(TIMEOUT_S)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._input = self._socket.makefile("rb")
        try:
            self._socket.connect(("127.0.0.1", next(self._ports)))
            self._socket.sendall(wire.connect_frame(*self._connected, self._zxid))
            self._connected = wire.parse_connect_response(self._next_frame())
        except ConnectionError:
            self.close()
            return False
        assert self._connected.session, "a session outlives its node"
        return True

    def _ask(self, op: int, body: bytes, check: Callable[[wire.Response], None]) -> None:
        self._xid += 1
        self._asked.append((self._xid, check))
        with suppress(ConnectionError):  # the next read notices it
            self._socket.sendall(wire.request_frame(self._xid, op, body))

    def _next_frame(self) -> bytes:
        length = int.from_bytes(self._input.read(4))
        body = self._input.read(length)
        if not length or len(body) < length:
            raise ConnectionError
        return body


def work(sessions: list[Session], fault: Callable[[], object]) -> None:
    """Some rounds. Each is sent while the one before it is under way, and so is the fault."""
    for number in range(ROUNDS):
        for place, session in enumerate(sessions):
            session.send(number + place)
        if number == ROUNDS // 2:
            fault()
        for session in sessions:
            session.read(3)
    for session in sessions:
        session.read(0)


def test_sessions_see_everything_in_order_while_members_are_killed(tmp_path: Path) -> None:
    """The leader, a follower, and the next leader."""
    (tmp_path / "sitecustomize.py").write_text(MORE_THREADS)
    ensemble = Ensemble(tmp_path)
    for node in ensemble.nodes.values():
        node.environment["PYTHONPATH"] = str(tmp_path)
    ports = [node.port for node in ensemble.nodes.values()]
    with ensemble, ExitStack() as stack:
        sessions = [
            stack.enter_context(closing(Session(number, ports))) for number in range(SESSIONS)
        ]
        threads = Path(f"/proc/{ensemble.nodes[1].process.pid}/task").glob("*/comm")
        assert sum("raftkeeper-io" in name.read_text() for name in threads) == IO_THREADS
        for kills_leader in (True, False, True):
            leader = ensemble.leader()
            victim = ensemble.nodes[leader if kills_leader else leader % 3 + 1]
            work(sessions, victim.kill)
            work(sessions, victim.start)
    assert sum(session.moves for session in sessions) >= SESSIONS // 3
    assert all(session.events for session in sessions)
