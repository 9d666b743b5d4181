"""Responds to `ruok` on the client port before the node can serve clients, as ZooKeeper does without a quorum."""

import asyncio
import socket
from collections.abc import Collection, Sequence
from contextlib import suppress

from raftkeeper.server.basics import limits
from raftkeeper.server.ports.listening import accept

NOT_SERVING = "This ZooKeeper instance is not currently serving requests\n"

WORD_BYTES = 4


class StartupResponder:
    """Responds to four-letter commands such as `ruok` on the client port while the node is starting.

    `stop` leaves the sockets listening, so that the client I/O threads can take them over.
    """

    def __init__(self, sockets: Sequence[socket.socket], whitelist: Collection[str]) -> None:
        self._allows_ruok = "ruok" in whitelist or "*" in whitelist
        self._connections: dict[asyncio.Task[None], socket.socket] = {}
        """Open connections, oldest first."""
        for sock in sockets:
            sock.listen(limits.CLIENT_ACCEPT_BACKLOG)
        self._accepting = asyncio.create_task(self._accept(sockets))

    async def stop(self) -> None:
        """Stop accepting, and close the open connections."""
        tasks = {self._accepting, *self._connections}
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)

    async def _accept(self, sockets: Sequence[socket.socket]) -> None:
        while True:
            connection, _ = await accept(sockets, "client")
            if len(self._connections) >= limits.STARTUP_CONNECTIONS_MAX:
                oldest = next(iter(self._connections))
                oldest.cancel()
            connection.setblocking(False)
            task = asyncio.create_task(self._respond(connection))
            self._connections[task] = connection
            task.add_done_callback(lambda done: self._connections.pop(done).close())

    async def _respond(self, connection: socket.socket) -> None:
        loop = asyncio.get_running_loop()
        with suppress(OSError):  # TimeoutError is an OSError too
            async with asyncio.timeout(limits.STARTUP_COMMAND_TIMEOUT_S):
                received = b""
                # Commands are four bytes long, but read up to 64 to consume any trailing newline. Closing a socket
                # with unread input would reset the connection.
                while len(received) < WORD_BYTES and (more := await loop.sock_recv(connection, 64)):
                    received += more
                await loop.sock_sendall(connection, self._response_to(received[:WORD_BYTES]))

    def _response_to(self, word: bytes) -> bytes:
        """Return the response to a connection's first four bytes.

        A session request gets an empty response, so that the client tries its next server.
        """
        if word == b"ruok" and self._allows_ruok:
            return b"imok"
        if word == b"isro":
            return b"null"
        return NOT_SERVING.encode() if word.isalpha() else b""
