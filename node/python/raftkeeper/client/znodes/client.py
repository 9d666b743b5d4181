"""A blocking client with one method per ZooKeeper operation."""

import asyncio
import struct
from collections.abc import Callable, Sequence
from contextlib import suppress
from enum import IntEnum
from typing import Final, NamedTuple

from raftkeeper.client.description import ServerDescription, describe, probe, status_request
from raftkeeper.client.errors import ConnectionLost, ListError, ZnodeError
from raftkeeper.client.session import CredentialsRejected, Reply, Server, Session
from raftkeeper.client.znodes.session import BlockingSession, State
from raftkeeper.client.znodes.watch_registry import EventType, WatchType
from raftkeeper.protocol import wire
from raftkeeper.protocol.addresses import chroot_of
from raftkeeper.protocol.system_paths import CONFIG
from raftkeeper.protocol.wire import AclEntry, encode_acl

ANY_VERSION: Final = -1
RESENDS_MAX: Final = 3
"""Maximum number of times that an idempotent request is resent after the connection is lost."""
_INT = struct.Struct(">i")


class CreateMode(IntEnum):
    PERSISTENT = 0
    EPHEMERAL = 1
    PERSISTENT_SEQUENTIAL = 2
    EPHEMERAL_SEQUENTIAL = 3
    CONTAINER = 4
    TTL = 5
    TTL_SEQUENTIAL = 6


class Event(NamedTuple):
    """A watch event."""

    type: EventType
    path: str
    zxid: int


OPEN_ACL: Final = (AclEntry(31, "world", "anyone"),)


class Client:
    """A blocking ZooKeeper client. If the connection string has a chroot, it is prepended to every path.

    Every operation raises ZnodeError if the server rejects it, and ClientError if the server cannot be
    reached. Reads are resent after a reconnection, but writes are not.

    Args:
        server: The addresses and credentials.
        on_event: Called on the session's thread with each watch event.
        on_state: Called on the session's thread when the connection state changes.
    """

    def __init__(
        self,
        server: Server,
        on_event: Callable[[Event], None] = lambda _: None,
        on_state: Callable[[State], None] = lambda _: None,
    ) -> None:
        self._chroot = chroot_of(server.addresses)
        self.resends = 0
        self._described: tuple[Session, ServerDescription] | None = None
        self.session = BlockingSession(
            server,
            lambda event, path, zxid: on_event(Event(event, self._client_path(path), zxid)),
            on_state,
        )

    def close(self) -> None:
        self.session.close()

    def describe_server(self) -> ServerDescription:
        """Return what kind of server this client is connected to. It is asked once for each connection."""
        if self._described and self._described[0] is self.session.connection:
            return self._described[1]
        for _ in range(RESENDS_MAX):
            if not self.session.is_connected:
                self._await_response()
            connection = self.session.connection
            description = self._ask(connection)
            # A member that stops, or loses its quorum, closes the probe's connection too, and this one with it.
            if not description.is_raftkeeper:
                self._await_response()
            if description.is_raftkeeper or self.session.connection is connection:
                self._described = connection, description
                return description
        raise ConnectionLost(f"{self.session.server.addresses} keeps closing the connection")

    def _ask(self, connection: Session) -> ServerDescription:
        server = self.session.server
        try:
            return asyncio.run(probe(server, connection.endpoint))
        except CredentialsRejected:
            if all(scheme != wire.SUPERUSER_SCHEME for scheme, _ in server.identities):
                raise
        # The member has replaced the superuser token, which stays valid on the connection that has presented it.
        return describe(*self.send_idempotent([status_request()]))

    def _await_response(self) -> None:
        """Return once the current connection has answered a request."""
        self.send_idempotent([wire.read_request(wire.EXISTS, "/")])

    def server_path(self, path: str) -> str:
        """Return the path with the chroot prefix."""
        return self._chroot if self._chroot and path == "/" else self._chroot + path

    def send_idempotent(self, requests: Sequence[bytes]) -> list[Reply]:
        """Pipeline idempotent requests, resending them after a connection loss. Error codes are not checked."""
        for _ in range(RESENDS_MAX):
            with suppress(ConnectionLost):
                return self.session.send(requests)
            self.resends += 1
        return self.session.send(requests)

    def exists(self, path: str) -> bool:
        try:
            self.stat(path)
        except ZnodeError as error:
            if error.error != wire.NO_NODE:
                raise
            return False
        return True

    def stat(self, path: str, *, watch: bool = False) -> wire.Stat:
        return wire.parse_stat(self._read(wire.EXISTS, path, bytes([watch])))

    def get(self, path: str, *, watch: bool = False) -> tuple[bytes | None, wire.Stat]:
        """Return a znode's data and Stat. The data is None if the znode holds null data."""
        body = self._read(wire.GET_DATA, path, bytes([watch]))
        return wire.parse_nullable_data(body), wire.parse_stat(body)

    def children(self, path: str, *, watch: bool = False) -> tuple[list[str], wire.Stat]:
        """Return the sorted names of a znode's children, and the znode's Stat."""
        try:
            body = self._read(wire.GET_CHILDREN2, path, bytes([watch]))
        except ZnodeError as error:
            raise ListError(error.error, path) from None
        return sorted(wire.parse_names(body)), wire.parse_stat(body)

    def count_descendants(self, path: str) -> int:
        return int(_INT.unpack(self._read(wire.GET_ALL_CHILDREN_NUMBER, path))[0])

    def ephemerals(self, prefix: str) -> list[str]:
        """Return the paths of this session's ephemeral znodes that start with `prefix`."""
        paths = wire.parse_names(self._read(wire.GET_EPHEMERALS, prefix))
        return sorted(map(self._client_path, paths))

    def get_acl(self, path: str) -> tuple[list[AclEntry], wire.Stat]:
        body = self._read(wire.GET_ACL, path)
        return wire.decode_acl(body, "replace"), wire.parse_stat(body)

    def identities(self) -> list[tuple[str, str]]:
        """Return the scheme and user of each identity of this connection."""
        body = _body(self.send_idempotent([wire.request(wire.WHO_AM_I, b"")]), "/")
        return wire.parse_identities(body)

    def sync(self, path: str) -> None:
        self._read(wire.SYNC, path)

    def add_watch(self, path: str, *, recursive: bool) -> None:
        """Set a persistent watch."""
        self._read(wire.ADD_WATCH, path, _INT.pack(recursive))

    def remove_watches(self, path: str, watch_type: WatchType) -> None:
        self._write(wire.REMOVE_WATCHES, path, _INT.pack(watch_type))

    def create(
        self,
        path: str,
        data: bytes | None = None,
        acl: Sequence[AclEntry] = OPEN_ACL,
        mode: CreateMode = CreateMode.PERSISTENT,
        ttl_ms: int = 0,
    ) -> str:
        """Create a znode and return its path, including the sequence number if the znode is sequential."""
        operation, body = create_operation(data, acl, mode, ttl_ms)
        created = wire.take_buffer(self._write(operation, path, body), 0)[0]
        return self._client_path(created.decode())

    def ensure_path(self, path: str) -> None:
        """Create a znode and its ancestors, with no data and an open ACL, unless they exist."""
        missing = []
        while path and not self.exists(path):
            missing.append(path)
            path = path.rpartition("/")[0]
        for ancestor in reversed(missing):
            try:
                self.create(ancestor, b"")
            except ZnodeError as error:
                if error.error != wire.NODE_EXISTS:
                    raise

    def set(self, path: str, data: bytes, version: int = ANY_VERSION) -> wire.Stat:
        body = wire.buffer(data) + _INT.pack(version)
        return wire.parse_stat(self._write(wire.SET_DATA, path, body))

    def set_acl(self, path: str, acl: Sequence[AclEntry], version: int = ANY_VERSION) -> wire.Stat:
        body = encode_acl(acl) + _INT.pack(version)
        return wire.parse_stat(self._write(wire.SET_ACL, path, body))

    def delete(self, path: str, version: int = ANY_VERSION) -> None:
        self._write(wire.DELETE, path, _INT.pack(version))

    def get_config(self, *, watch: bool = False) -> tuple[bytes, wire.Stat]:
        """Return the data and Stat of /zookeeper/config, ignoring the chroot."""
        request = wire.request(wire.GET_DATA, wire.read_body(CONFIG, watch=watch))
        return wire.parse_data_and_stat(_body(self.send_idempotent([request]), CONFIG))

    def reconfigure(
        self, joining: str | None, leaving: str | None, members: str | None, version: int
    ) -> tuple[bytes, wire.Stat]:
        """Change the membership and return the new configuration."""
        lists = (
            wire.nullable_buffer(None if text is None else text.encode())
            for text in (joining, leaving, members)
        )
        request = wire.request(wire.RECONFIG, b"".join(lists) + struct.pack(">q", version))
        return wire.parse_data_and_stat(_body(self.session.send([request]), CONFIG))

    def _read(self, operation: int, path: str, rest: bytes = b"") -> bytes:
        request = wire.path_request(operation, self.server_path(path)) + rest
        return _body(self.send_idempotent([request]), path)

    def _write(self, operation: int, path: str, rest: bytes) -> bytes:
        request = wire.path_request(operation, self.server_path(path)) + rest
        return _body(self.session.send([request]), path)

    def _client_path(self, path: str) -> str:
        is_inside = f"{path}/".startswith(f"{self._chroot}/")
        return (path.removeprefix(self._chroot) or "/") if is_inside else path


def create_operation(
    data: bytes | None, acl: Sequence[AclEntry], mode: CreateMode, ttl_ms: int
) -> tuple[int, bytes]:
    """Return the opcode that creates such a znode, and the part of the request after the path."""
    body = wire.nullable_buffer(data) + encode_acl(acl) + _INT.pack(mode)
    if ttl_ms:
        return wire.CREATE_TTL, body + struct.pack(">q", ttl_ms)
    return wire.CREATE_CONTAINER if mode is CreateMode.CONTAINER else wire.CREATE, body


def _body(responses: list[Reply], path: str) -> bytes:
    (response,) = responses
    if response.error != wire.OK:
        raise ZnodeError(response.error, path)
    return response.body
