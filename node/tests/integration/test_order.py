"""Tests that each session's requests stay in order while members are killed.

Forty sessions pipeline their requests, and each node uses several I/O threads.

`crates/client-io/src/tests/ordering.rs` runs the same ordering checks without Raft, and verifies that the checks
catch injected bugs.
"""

import os
import socket
from collections import deque
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from itertools import cycle, islice
from pathlib import Path

import pytest

from harness.cluster import Ensemble
from harness.polling import TIMEOUT_S, wait_until
from harness.raw_client import RawClient
from raftkeeper.protocol import wire

pytestmark = pytest.mark.slow

SESSIONS = 40
ROUNDS = 25
"""The number of batches of requests that each session sends per injected fault."""
SHARED = ("/shared-0", "/shared-1", "/shared-2")
IO_THREADS = 3

MORE_THREADS = f"""
import functools
from raftkeeper import _engine
_engine.ClientServer = functools.partial(_engine.ClientServer, threads={IO_THREADS})
"""
"""A `sitecustomize` module that makes the node start several I/O threads.

By default, a node on a two-CPU machine starts only one.
"""


class Session:
    """A client session that updates its own znode and watches shared znodes.

    If its node dies, the session reconnects to another one.
    """

    def __init__(self, number: int, ports: list[int]) -> None:
        self.moves = self.events = 0
        self._own = f"/own-{number}"
        self._ports = islice(cycle(ports), number, None)
        self._connected = wire.ConnectResponse(40_000, 0, bytes(16))
        self._xid = self._zxid = 0
        self._sent = self._acknowledged = 0
        """The highest version of this session's znode that was sent, and the highest version that was acknowledged."""
        self._pending: deque[tuple[int, Callable[[wire.Response], None]]] = deque()
        self._watched: dict[str, int] = {}
        """The mzxid of each shared znode whose watch has not fired yet."""
        wait_until(self._connect, "a session is opened")
        for path in (self._own, *SHARED):
            self._send(wire.CREATE, wire.create_body(path, b""), lambda _: None)
        self.read(0)

    def send(self, number: int) -> None:
        """Send one round of requests.

        The write to this session's znode specifies the expected version, so it fails if an earlier write was lost
        or applied twice.
        """
        shared = SHARED[number % len(SHARED)]
        self._sent = version = self._sent + 1

        def written(response: wire.Response) -> None:
            assert response.error == wire.OK, "writes must be applied once and in order"
            self._acknowledged = version

        def read_back(response: wire.Response) -> None:
            assert wire.parse_data_and_stat(response.body)[1].version == version, (
                "a read must see the preceding write"
            )

        def watched(response: wire.Response) -> None:
            changed = wire.parse_data_and_stat(response.body)[1].mzxid
            assert self._watched.setdefault(shared, changed) == changed, (
                "the watch event must precede the new data"
            )

        self._send(wire.SET_DATA, wire.set_body(self._own, b"", version - 1), written)
        self._send(wire.GET_DATA, wire.read_body(shared, watch=True), watched)
        if number % 8 == 0:
            self._send(wire.SET_DATA, wire.set_body(shared, b""), lambda _: None)
        self._send(wire.GET_DATA, wire.read_body(self._own), read_back)

    def read(self, outstanding_max: int) -> None:
        """Read responses until at most `outstanding_max` are pending."""
        while len(self._pending) > outstanding_max:
            try:
                self._check(self._client.read_response())
            except ConnectionError, EOFError:
                self._move()
                outstanding_max = 0

    def close(self) -> None:
        self._client.close()

    def _check(self, response: wire.Response) -> None:
        if response.xid == wire.XID_EVENT:
            self.events += 1
            del self._watched[wire.parse_event(response.body)[1]]
            return
        xid, check = self._pending.popleft()
        assert response.xid == xid, "responses must be in request order"
        assert response.zxid >= self._zxid, "zxids must not decrease"
        self._zxid = response.zxid
        check(response)

    def _move(self) -> None:
        def found(response: wire.Response) -> None:
            version = wire.parse_data_and_stat(response.body)[1].version
            assert self._acknowledged <= version <= self._sent, "an acknowledged write was lost"
            self._sent = self._acknowledged = version

        self.close()
        self.moves += 1
        self._pending.clear()
        self._watched.clear()
        wait_until(self._connect, "the session is resumed on another node")
        self._send(wire.GET_DATA, wire.read_body(self._own), found)

    def _connect(self) -> bool:
        try:
            with ExitStack() as on_failure:
                client = on_failure.enter_context(RawClient(next(self._ports), TIMEOUT_S))
                client.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                self._client = client.handshake(*self._connected, self._zxid)
                on_failure.pop_all()
        except ConnectionError, EOFError:
            return False
        self._connected = wire.ConnectResponse(client.timeout_ms, client.session, client.password)
        assert self._connected.session, "the session must survive its node"
        return True

    def _send(self, op: int, body: bytes, check: Callable[[wire.Response], None]) -> None:
        self._xid += 1
        self._pending.append((self._xid, check))
        with suppress(ConnectionError):  # The next read will detect a broken connection.
            self._client.sock.sendall(wire.request_frame(self._xid, op, body))


def work(sessions: list[Session], fault: Callable[[], object]) -> None:
    """Send `ROUNDS` batches of requests per session, injecting `fault` halfway while requests are in flight."""
    for number in range(ROUNDS):
        for position, session in enumerate(sessions):
            session.send(number + position)
        if number == ROUNDS // 2:
            fault()
        for session in sessions:
            session.read(3)
    for session in sessions:
        session.read(0)


def test_requests_of_each_session_stay_in_order_when_members_crash(tmp_path: Path) -> None:
    (tmp_path / "sitecustomize.py").write_text(MORE_THREADS)
    ensemble = Ensemble(tmp_path)
    for node in ensemble.nodes.values():
        node.environment["PYTHONPATH"] = os.pathsep.join(
            filter(None, [str(tmp_path), os.environ.get("PYTHONPATH")])
        )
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
