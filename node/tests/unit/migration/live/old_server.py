"""A server in this process that speaks as much of the protocol as a migration needs, and has no recursive watches."""

import asyncio
import struct
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress

from raftkeeper._engine import Engine
from raftkeeper.backup.local_engine import EngineClient, empty_engine
from raftkeeper.client import wire
from raftkeeper.client.session import Reply, Server
from raftkeeper.client.wire import OPEN_ACL, Znode

SESSION = wire.buffer(struct.pack(">iiq", 0, 30_000, 1) + wire.buffer(bytes(16)))
"""The answer to whoever connects."""
TOKEN = bytes(range(16))


def begun() -> Engine:
    """An engine with an empty tree."""
    engine = empty_engine()
    first = engine.bootstrap_entry(
        cluster_id=bytes(16), secret=bytes(32), first_session=1, now_ms=1
    )
    while not engine.apply(1, first, 0):
        pass
    engine.set_superuser_token(TOKEN, "")
    return engine


def superuser(engine: Engine) -> EngineClient:
    """Return a client that may import."""
    client = EngineClient(engine)
    assert client.call(wire.auth_request("token", TOKEN)).error == wire.OK
    return client


def create_typed(client: EngineClient, path: str, *, ttl_ms: int = 0) -> None:
    """Create a TTL znode, or a container."""
    body = wire.create_request(path, Znode(b"", OPEN_ACL))[4:-4]
    operation, mode = (21, struct.pack(">iq", 5, ttl_ms)) if ttl_ms else (19, struct.pack(">i", 4))
    assert client.call(wire.request(operation, body + mode)).error == wire.OK


def dump(client: EngineClient, top: str = "/") -> dict[str, tuple[bytes, bytes]]:
    """Return data, ACL, Stat and type of a subtree, as they are on the wire."""
    found, waiting = {}, [top]
    while waiting:
        path = waiting.pop()
        found[path] = (
            client.call(wire.read_request(wire.GET_DATA, path)).body,
            client.call(wire.path_request(wire.GET_ACL_AND_TYPE, path)).body,
        )
        names = wire.parse_names(client.call(wire.read_request(wire.GET_CHILDREN, path)).body)
        waiting += [f"{path.rstrip('/')}/{name}" for name in names]
    return found


def alter_imports(server: "OldServer", alter: Callable[[bytes], bytes]) -> None:
    """Change the body of each import before the server applies it."""
    start = wire.request(wire.IMPORT, b"")
    server.call = lambda request: server.client.call(
        start + alter(request.removeprefix(start)) if request.startswith(start) else request
    )


def create(client: EngineClient, path: str, data: bytes) -> None:
    assert client.call(wire.create_request(path, Znode(data, OPEN_ACL))).error == wire.OK


def write(client: EngineClient, path: str, data: bytes) -> None:
    assert client.call(wire.set_data_request(path, data, -1)).error == wire.OK


def read(client: EngineClient, path: str) -> bytes:
    return wire.parse_data(client.call(wire.read_request(wire.GET_DATA, path)).body)


class OldServer:
    """Serves an engine. Like ZooKeeper 3.4 it ends a connection that asks for what it does not know."""

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.client = superuser(engine)
        self.server = Server("")
        """How it is reached."""
        self.delay_s = 0.0
        """Of each answer."""
        self.watches: Callable[[], bool] = lambda: False
        """Whether it knows recursive watches, asked each time. They tell nothing."""
        self.call: Callable[[bytes], Reply] = self.client.call
        """What answers a request for a znode."""
        self.ignores_watches = False
        """Like RaftKeeper 2.x (C++), it gives no answer at all to such a request, and goes on with the next."""
        self.is_raftkeeper = False
        """Whether it shows the znode by which a migration recognizes this server."""
        self.zxids_ahead = 0
        """By how many its answers say more than the last transaction."""
        self.commands = {b"srvr": "Zookeeper version: 3.4.14\nConnections: 9\n", b"mntr": ""}
        """Responses to four-letter commands."""
        self._listener: asyncio.Server | None = None
        self._writers: set[asyncio.StreamWriter] = set()

    @asynccontextmanager
    async def serving(self) -> AsyncIterator["OldServer"]:
        """Until it is left, or stopped."""
        self._listener = await asyncio.start_server(self._serve, "127.0.0.1", 0)
        self.server = Server(f"127.0.0.1:{self._listener.sockets[0].getsockname()[1]}")
        try:
            yield self
        finally:
            self.stop()

    def stop(self) -> None:
        """As when it is switched off."""
        assert self._listener is not None
        self._listener.close()
        self.hang_up()

    def hang_up(self) -> None:
        """Ends all connections."""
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
            while answer := self._answer(await self._take_request(reader)):
                await asyncio.sleep(self.delay_s)
                writer.write(wire.buffer(answer))
        writer.close()

    def _answer(self, frame: bytes) -> bytes:
        xid, operation = struct.unpack_from(">ii", frame)
        error, body = wire.OK, b""
        if operation == wire.ADD_WATCH and not self.watches():
            return b""
        if b"/keeper/max_request_size" in frame and not self.is_raftkeeper:
            error = wire.NO_NODE
        elif operation not in (wire.ADD_WATCH, wire.PING, wire.SYNC, wire.CLOSE_SESSION):
            error, body = self.call(frame[4:])
        return struct.pack(">iqi", xid, self.engine.last_zxid + self.zxids_ahead, error) + body

    async def _take_request(self, reader: asyncio.StreamReader) -> bytes:
        frame = await self._take(reader)
        if self.ignores_watches and int.from_bytes(frame[4:8]) == wire.ADD_WATCH:
            return await self._take(reader)
        return frame

    @staticmethod
    async def _take(reader: asyncio.StreamReader) -> bytes:
        return await reader.readexactly(int.from_bytes(await reader.readexactly(4), "big"))
