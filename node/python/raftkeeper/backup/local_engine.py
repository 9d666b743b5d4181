"""Walks a snapshot's tree as a client would: the engine itself restores it and answers the reads.

So what is shown is what would be served. It happens in memory; nothing is logged anywhere.
"""

import asyncio
import secrets
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from raftkeeper._engine import Engine
from raftkeeper.client import wire
from raftkeeper.client.session import Reply
from raftkeeper.server.state.recovered_state import load_state

_ROOM = 1 << 30


@dataclass(frozen=True, slots=True)
class Znode:
    """One znode."""

    path: str
    data: bytes
    czxid: int
    mzxid: int
    version: int
    owner: int
    children: int


def empty_engine() -> Engine:
    """One that looks at data and serves nobody: with room for whatever may be in them."""
    return Engine(
        origin=secrets.randbits(64),
        min_session_timeout_ms=1,
        max_session_timeout_ms=1_000_000,
        frame_bytes_max=_ROOM,
        batch_bytes_max=_ROOM,
        connection_outstanding_max=2,
        outstanding_max=2,
        skip_acl=True,
    )


class EngineClient:
    """The only client of an engine in this process. What it writes is applied there and goes nowhere else."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._conn = engine.connect("inspect", 0)
        if not engine.bootstrapped:
            raise ValueError("the snapshot is of a cluster that never began")
        self._exchange(wire.connect_frame(1_000_000))

    @property
    def zxid(self) -> int:
        """The engine's last zxid."""
        return self._engine.last_zxid

    def call(self, request: bytes) -> Reply:
        """Carried out at once."""
        answer = self._exchange(wire.buffer(bytes(4) + request))
        return Reply(int.from_bytes(answer[16:20], "big", signed=True), answer[20:])

    def ask(self, requests: Sequence[bytes]) -> "asyncio.Future[list[Reply]]":
        """As a session with a server does."""
        future = asyncio.get_running_loop().create_future()
        future.set_result([self.call(request) for request in requests])
        return future

    def _exchange(self, frame: bytes) -> bytes:
        engine = self._engine
        answer = engine.feed(self._conn, frame, 0)
        payload = engine.take_entry(0)
        if payload is not None:
            while not engine.apply(engine.applied_index + 1, payload, 0):
                pass
            answer += b"".join(part for _, part in engine.take_replies())
        return answer


class SnapshotTree:
    """A restored snapshot."""

    def __init__(self, pieces: Iterable[bytes]) -> None:
        self._engine = empty_engine()
        load_state(self._engine, pieces)
        self.index = self._engine.applied_index
        self.zxid = self._engine.last_zxid
        self.sessions = [(session, timeout) for session, timeout, _ in self._engine.sessions()]
        self._client = EngineClient(self._engine)

    def walk(self) -> Iterator[Znode]:
        """Every znode, parents first, siblings by name."""
        stack = ["/"]
        while stack:
            path = stack.pop()
            yield self._get(path)
            names = sorted(wire.parse_names(self._ask(wire.GET_CHILDREN, path)), reverse=True)
            prefix = path if path == "/" else f"{path}/"
            stack.extend(prefix + name for name in names)

    def _ask(self, op: int, path: str) -> bytes:
        reply = self._client.call(wire.read_request(op, path))
        if reply.error:
            raise ValueError(f"{path} is answered with error {reply.error}")
        return reply.body

    def _get(self, path: str) -> Znode:
        reply = self._ask(wire.GET_DATA, path)
        stat = wire.parse_stat(reply)
        return Znode(
            path=path,
            data=wire.parse_data(reply),
            czxid=stat.czxid,
            mzxid=stat.mzxid,
            version=stat.version,
            owner=stat.owner,
            children=stat.children,
        )
