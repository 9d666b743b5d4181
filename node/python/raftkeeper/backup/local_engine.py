"""An in-process engine for reading snapshots.

The engine restores the snapshot and serves ordinary client requests, so the results match what a
node would serve. Nothing is written to disk.
"""

import asyncio
import secrets
from collections.abc import Iterator, Sequence

from raftkeeper._engine import Engine, StateImport
from raftkeeper.client.session import Reply
from raftkeeper.protocol import wire
from raftkeeper.protocol.paths import child_path
from raftkeeper.server.basics import limits
from raftkeeper.server.state.forced_recovery import fork_state
from raftkeeper.server.state.recovered_state import load_state

_SIZE_LIMIT_BYTES = 1 << 30
_ABORT, _PAUSE_READING = 2, 3
"""The codes with which `Engine.take_actions` asks to abort a connection or to pause reading from it."""


def empty_engine() -> Engine:
    """Create an engine for offline use, with ACL checks disabled and generous size limits."""
    return Engine(
        origin=secrets.randbits(64),
        min_session_timeout_ms=1,
        max_session_timeout_ms=1_000_000,
        frame_bytes_max=_SIZE_LIMIT_BYTES,
        batch_bytes_max=_SIZE_LIMIT_BYTES,
        unsent_bytes_max=_SIZE_LIMIT_BYTES,
        connection_outstanding_max=2,
        outstanding_max=2,
        skip_acl=True,
    )


def engine_from(state: StateImport) -> Engine:
    """Load the state imported from another server into a new engine.

    `state` cannot be used afterward.
    """
    fork_state(state, secrets.token_bytes(16))
    state.snapshot_begin()
    engine = empty_engine()
    load_state(engine, iter(lambda: state.snapshot_next(limits.SNAPSHOT_PIECE_BYTES), b""))
    return engine


class EngineClient:
    """The only client of an in-process engine. Its writes are applied immediately and are not replicated."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._conn = engine.connect("inspect", 0)
        if not engine.bootstrapped:
            raise ValueError("the snapshot belongs to an ensemble that was never bootstrapped")
        self._exchange(wire.connect_frame(1_000_000, password=wire.IMPORTER_PASSWORD))
        if engine.held:  # only a superuser can read a held state
            engine.set_superuser_token(token := secrets.token_bytes(16), "")
            self.call(wire.auth_request(wire.SUPERUSER_SCHEME, token))

    @property
    def zxid(self) -> int:
        """The engine's last zxid."""
        return self._engine.last_zxid

    def call(self, request: bytes) -> Reply:
        """Execute one request synchronously."""
        response = self._exchange(wire.buffer(bytes(4) + request))
        return Reply(int.from_bytes(response[16:20], "big", signed=True), response[20:])

    def send_batch(self, requests: Sequence[bytes]) -> asyncio.Future[list[Reply]]:
        """Execute the requests and return a completed future, matching the interface of a network session."""
        future = asyncio.get_running_loop().create_future()
        future.set_result([self.call(request) for request in requests])
        return future

    def walk(self) -> Iterator[tuple[str, bytes, wire.Stat]]:
        """Yield the path, data and Stat of every znode, depth-first, with siblings sorted by name."""
        stack = ["/"]
        while stack:
            path = stack.pop()
            yield path, *wire.parse_data_and_stat(self._read(wire.GET_DATA, path))
            names = sorted(wire.parse_names(self._read(wire.GET_CHILDREN, path)), reverse=True)
            stack.extend(child_path(path, name) for name in names)

    def _exchange(self, frame: bytes) -> bytes:
        engine = self._engine
        parts = [engine.feed(self._conn, frame, 0)]
        payload = engine.take_entry(0)
        if payload is not None:
            while not engine.apply(engine.applied_index + 1, payload, 0):
                pass
            parts += [part for _, part in engine.take_replies()]
        # The engine pauses during a long read or a large response. Keep calling it until the response is complete.
        while self._is_paused():
            parts.append(engine.feed(self._conn, b"", 0))
        return b"".join(parts)

    def _is_paused(self) -> bool:
        actions = {
            action: reason
            for conn, action, reason in self._engine.take_actions()
            if conn == self._conn
        }
        if _ABORT in actions:
            raise ValueError(f"the in-process engine aborted the request: {actions[_ABORT]}")
        return _PAUSE_READING in actions

    def _read(self, op: int, path: str) -> bytes:
        reply = self.call(wire.read_request(op, path))
        if reply.error:
            raise ValueError(
                f"reading {path} from the snapshot failed: {wire.describe_error(reply.error)}"
            )
        return reply.body
