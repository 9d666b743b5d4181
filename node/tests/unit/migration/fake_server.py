"""A fake ZooKeeper server, backed by an in-process engine, that supports just the requests a migration needs."""

import asyncio
import json
import struct
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress

from raftkeeper._engine import Engine
from raftkeeper.backup.local_engine import EngineClient, empty_engine
from raftkeeper.client.session import Reply, Server
from raftkeeper.migration.config.translation import Translation
from raftkeeper.protocol import wire
from raftkeeper.protocol.wire import OPEN_ACL, Znode
from raftkeeper.server.settings.public import public_settings

SESSION = wire.buffer(struct.pack(">iiq", 0, 30_000, 1) + wire.buffer(bytes(16)))
"""The response to every connect request."""
TOKEN = bytes(range(16))


def bootstrapped_engine(cluster_id: bytes = bytes(16)) -> Engine:
    """Return a bootstrapped engine with an empty tree."""
    engine = empty_engine()
    first = engine.bootstrap_entry(
        cluster_id=cluster_id, secret=bytes(32), first_session=1, now_ms=1
    )
    while not engine.apply(1, first, 0):
        pass
    engine.set_superuser_token(TOKEN, "")
    return engine


def superuser(engine: Engine) -> EngineClient:
    """Return a client that is authenticated as the superuser. Only the superuser may import znodes."""
    client = EngineClient(engine)
    assert client.call(wire.auth_request("token", TOKEN)).error == wire.OK
    return client


def create_typed(client: EngineClient, path: str, *, ttl_ms: int = 0) -> None:
    """Create a TTL znode if `ttl_ms` is nonzero, and otherwise a container znode."""
    body = wire.create_request(path, Znode(b"", OPEN_ACL))[4:-4]
    operation, mode = (21, struct.pack(">iq", 5, ttl_ms)) if ttl_ms else (19, struct.pack(">i", 4))
    assert client.call(wire.request(operation, body + mode)).error == wire.OK


def dump(client: EngineClient, root: str = "/") -> dict[str, tuple[bytes, bytes]]:
    """Return the data, ACL, Stat and type of each znode in a subtree, in their wire encoding."""
    found, pending = {}, [root]
    while pending:
        path = pending.pop()
        found[path] = (
            client.call(wire.read_request(wire.GET_DATA, path)).body,
            client.call(wire.path_request(wire.GET_ACL_AND_TYPE, path)).body,
        )
        names = wire.parse_names(client.call(wire.read_request(wire.GET_CHILDREN, path)).body)
        pending += [f"{path.rstrip('/')}/{name}" for name in names]
    return found


def alter_imports(server: FakeServer, alter: Callable[[bytes], bytes]) -> None:
    """Make the server apply `alter` to the body of each import request before executing it."""
    start = wire.request(wire.IMPORT, b"")
    server.call = lambda request: server.client.call(
        start + alter(request.removeprefix(start)) if request.startswith(start) else request
    )


def publish_settings(server: FakeServer) -> None:
    """Make the server report the default settings to a preflight, as member 1."""
    server.engine.set_public_settings(json.dumps({"id": 1, **public_settings(Translation("").get)}))


def create(client: EngineClient, path: str, data: bytes) -> None:
    assert client.call(wire.create_request(path, Znode(data, OPEN_ACL))).error == wire.OK


def write(client: EngineClient, path: str, data: bytes) -> None:
    assert client.call(wire.set_data_request(path, data, -1)).error == wire.OK


def read(client: EngineClient, path: str) -> bytes:
    return wire.parse_data(client.call(wire.read_request(wire.GET_DATA, path)).body)


class FakeServer:
    """A TCP server backed by an engine. By default it closes the connection on addWatch, as ZooKeeper 3.4 does."""

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.client = superuser(engine)
        self.server = Server("")
        """The address to connect to."""
        self.watches: Callable[[], bool] = lambda: False
        """Called on each addWatch to decide whether to accept it. Accepted watches never fire."""
        self.call: Callable[[bytes], Reply] = self.client.call
        """The handler for znode requests."""
        self.ignored: set[int] = set()
        """The operations that the server ignores without responding, as RaftKeeper 2.x (C++) does with addWatch."""
        self.fatal: set[int] = set()
        """The operations on which the server closes the connection."""
        self.is_raftkeeper = False
        """Whether the server serves the znode that identifies it as RaftKeeper."""
        self.zxids_ahead = 0
        """Offset added to the zxid in every response."""
        self.commands = {
            b"srvr": "Zookeeper version: 3.4.14\nConnections: 9\n",
            b"mntr": "",
            b"conf": "",
        }
        """Responses to four-letter commands."""
        self._listener: asyncio.Server | None = None
        self._writers: set[asyncio.StreamWriter] = set()

    @asynccontextmanager
    async def serving(self) -> AsyncIterator[FakeServer]:
        self._listener = await asyncio.start_server(self._serve, "127.0.0.1", 0)
        self.server = Server(f"127.0.0.1:{self._listener.sockets[0].getsockname()[1]}")
        try:
            yield self
        finally:
            self.stop()

    def stop(self) -> None:
        """Stop listening and drop all connections."""
        assert self._listener is not None
        self._listener.close()
        self.disconnect_all()

    def replace_engine(self, engine: Engine) -> None:
        """Continue with another held state, and drop all connections."""
        self.engine, self.client = engine, EngineClient(engine)
        self.call = self.client.call
        self.disconnect_all()

    def disconnect_all(self) -> None:
        for writer in self._writers:
            writer.transport.abort()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._writers.add(writer)
        with suppress(OSError, asyncio.IncompleteReadError):
            start = await reader.readexactly(4)
            if start in self.commands:
                writer.write(self.commands[start].encode())
                writer.close()
                return
            await reader.readexactly(int.from_bytes(start))
            writer.write(SESSION)
            while response := self._respond(await self._read_request(reader)):
                writer.write(wire.buffer(response))
        writer.close()

    def _respond(self, frame: bytes) -> bytes:
        xid, operation = struct.unpack_from(">ii", frame)
        error, body = wire.OK, b""
        if operation in self.fatal or (operation == wire.ADD_WATCH and not self.watches()):
            return b""
        if b"/keeper/max_request_size" in frame and not self.is_raftkeeper:
            error = wire.NO_NODE
        elif operation not in (wire.ADD_WATCH, wire.PING, wire.SYNC, wire.CLOSE_SESSION):
            error, body = self.call(frame[4:])
        return struct.pack(">iqi", xid, self.engine.last_zxid + self.zxids_ahead, error) + body

    async def _read_request(self, reader: asyncio.StreamReader) -> bytes:
        frame = await self._read_frame(reader)
        if int.from_bytes(frame[4:8]) in self.ignored:
            return await self._read_frame(reader)
        return frame

    @staticmethod
    async def _read_frame(reader: asyncio.StreamReader) -> bytes:
        return await reader.readexactly(int.from_bytes(await reader.readexactly(4), "big"))
