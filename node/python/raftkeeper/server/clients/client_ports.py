"""The client ports, and the Python side of client I/O.

Rust threads (`node/crates/client-io`) own the sockets and serve reads without Python. They wake the
driver for writes, and this module for four-letter commands and log messages.
"""

import asyncio
import socket
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Protocol

from raftkeeper._engine import ClientServer, Engine
from raftkeeper.protocol.addresses import host_of
from raftkeeper.server.basics import limits
from raftkeeper.server.basics.clock import Clock
from raftkeeper.server.basics.scheduler import Cancel, Lane, Scheduler
from raftkeeper.server.clients.connection_limit import ConnectionLimit
from raftkeeper.server.clients.startup_responder import StartupResponder
from raftkeeper.server.logs.logger import get_logger
from raftkeeper.server.logs.rejection_log import ClientRejectionLog
from raftkeeper.server.ports.listening import bind, close_all
from raftkeeper.server.ports.tls import ClientTls
from raftkeeper.server.settings.config import Config
from raftkeeper.storage.wakeup import CLOSED, WakeupChannel

log = get_logger(__name__)

PROBE_WORDS = frozenset({"ruok", "isro"})
"""Four-letter commands that health checks use. They do not queue behind other commands."""


class FourLetterCommands(Protocol):
    """The four-letter commands, implemented by the admin package."""

    def execute(self, word: bytes, peer: str) -> str | Iterator[str] | None:
        """Return a command's output, whole or in pieces, or None if `word` is not a command."""


@dataclass(slots=True)
class _Command:
    """A four-letter command in progress."""

    word: str
    address: str
    response: Iterator[bytes]
    cancel: Cancel | None = None


class Clients:
    """Owns the client ports and the I/O threads that serve them.

    Construction binds the ports, and `serve` starts the threads.
    """

    def __init__(self, config: Config, clock: Clock, scheduler: Scheduler) -> None:
        """Bind the ports, or raise NodeError if one is in use or the certificate is unusable."""
        settings = config.client
        self.deliver: Callable[[], None] = _deliver_nothing
        """Sends the engine's pending output to clients."""
        self._config = config
        self._clock = clock
        self._scheduler = scheduler
        self._tls = ClientTls(settings) if settings.tls_port else None
        self._tls_config = self._tls.newest() if self._tls is not None else None
        if self._tls is not None:
            self._tls.files.on_change = self.reload_certificate
        self._plain: list[socket.socket] = []
        self._secure: list[socket.socket] = []
        """The TLS sockets. Like the plaintext ones, they are kept here until `serve` hands them to the I/O threads."""
        self._server: ClientServer | None = None
        self._responder: StartupResponder | None = None
        self._admits = False
        self._notices = CLOSED
        self._woken = asyncio.Event()
        self._in_progress: dict[int, _Command] = {}
        self._rejection_log = ClientRejectionLog()
        try:
            if settings.plaintext:
                self._plain = bind(settings.listen, settings.port, "client")
            if settings.tls_port:
                self._secure = bind(settings.listen, settings.tls_port, "client", "tls_port")
        except BaseException:
            close_all(self._plain + self._secure)
            raise
        self.listeners = [sock.getsockname()[:2] for sock in self._plain + self._secure]
        """The IP address and port of each client listener."""

    def start_responder(self) -> None:
        """Answer `ruok` on the plaintext port during startup, if `four_letter.ruok_while_starting` is set."""
        settings = self._config.four_letter
        if settings.ruok_while_starting and self._plain:
            self._responder = StartupResponder(self._plain, settings.whitelist)

    async def stop_responder(self) -> None:
        """Stop answering `ruok` during startup. New connections wait in the port's backlog until `serve`."""
        responder, self._responder = self._responder, None
        if responder is not None:
            await responder.stop()

    def serve(
        self,
        engine: Engine,
        commands: FourLetterCommands,
        *,
        limit: ConnectionLimit,
        work_fd: int,
    ) -> None:
        """Start the I/O threads and begin accepting connections.

        Args:
            engine: The engine that handles requests.
            commands: The four-letter commands.
            limit: The limits on the number of connections.
            work_fd: The descriptor that wakes the event loop.
        """
        client = self._config.client
        self._commands = commands
        self._notices = WakeupChannel.open()
        asyncio.get_running_loop().add_reader(self._notices.read_fd, self._on_notices)
        for sock in self._plain + self._secure:
            sock.listen(limits.CLIENT_ACCEPT_BACKLOG)
        self._server = ClientServer(
            engine,
            plain_fds=[sock.detach() for sock in self._plain],
            tls_fds=[sock.detach() for sock in self._secure],
            tls=self._tls_config,
            work_fd=work_fd,
            notice_fd=self._notices.write_fd,
            now_us=self._clock.now_us(),
            connections_max=limit.total,
            reconnect_reserve=limit.reconnect_reserve,
            connections_per_address_max=limit.per_address,
            unsent_bytes_max=client.unsent_bytes_max,
            unsent_stall_ms=client.unsent_stall_ms,
            super_subject=self._config.auth.super_subject,
        )
        self.deliver = self._server.deliver
        if self._admits:
            self._server.admit()

    # Methods called by the driver

    @property
    def connected(self) -> int:
        """The number of open client connections."""
        return self._server.connected if self._server is not None else 0

    def admit(self) -> None:
        """Allow clients to establish sessions. Until this is called, only four-letter commands are served."""
        self._admits = True
        if self._server is not None:
            self._server.admit()

    def disconnect_all(self) -> None:
        """Close all connections immediately, and reject new ones until `admit`."""
        self._admits = False
        if self._server is not None:
            self._server.disconnect_all()

    # Methods called by the node for monitoring and shutdown

    def metrics(self) -> Mapping[str, int]:
        """Return the connection counters and gauges, which are all 0 before `serve`."""
        return self._server.metrics() if self._server is not None else Counter()

    def reload_certificate(self) -> None:
        """Use a renewed certificate for new connections. Call it about once a second."""
        if self._tls is None or self._server is None:
            return
        newest = self._tls.files.value.config  # `watch_files` keeps it current without blocking
        if newest is not self._tls_config:
            self._tls_config = newest
            self._server.set_tls(newest)

    def log_rejections(self) -> None:
        """Log the limits that clients have run into. Call it about once a second."""
        if self._server is not None:
            self._rejection_log.add(self._server.take_rejections(), self._clock.now_us())

    def stop_accepting(self) -> None:
        """Stop accepting connections. Existing ones stay open."""
        if self._server is not None:
            self._server.stop_accepting()

    def stop_reading(self) -> None:
        """Stop reading requests, and close connections that have no session yet."""
        if self._server is not None:
            self._server.stop_reading()

    async def close_all(self) -> None:
        """Close each connection once its responses are sent, or forcibly after a timeout."""
        if self._server is None:
            return
        self._server.close_clients()
        try:
            async with asyncio.timeout(limits.CLOSE_TIMEOUT_S):
                while self.connected:
                    self._woken.clear()
                    await self._woken.wait()
        except TimeoutError:
            self.disconnect_all()

    def stop(self) -> None:
        """Stop the I/O threads and close the ports."""
        if self._server is not None:
            self._server.stop()
            asyncio.get_running_loop().remove_reader(self._notices.read_fd)
            self._notices.close()
            self._server, self.deliver = None, _deliver_nothing
        close_all(self._plain + self._secure)

    # Handling notifications from the I/O threads

    def _on_notices(self) -> None:
        self._notices.wakeup().drain()
        self._woken.set()
        if self._server is None:
            return
        for kind, number, peer, detail in self._server.take_notices():
            if not number:
                self._log(kind, peer, detail)
            elif kind == "command":
                address = host_of(peer)
                self._in_progress[number] = _Command(detail, address, self._respond(peer, detail))
                self._queue_part(number)
            elif kind == "command_continue":
                self._queue_part(number)
            elif (gone := self._in_progress.pop(number, None)) and gone.cancel is not None:
                gone.cancel()

    def _respond(self, peer: str, word: str) -> Iterator[bytes]:
        """Yield the chunks of a four-letter command's output. The command runs when the first chunk is requested."""
        try:
            output = self._commands.execute(word.encode(), peer)
            if output is None:
                self._log("rejected", peer, f"{word!r} is not a four-letter command")
                return
            yield from chunk_response((output,) if isinstance(output, str) else output)
        # If the command fails, log the error and produce no more output. The connection is closed when the output
        # ends.
        except Exception as error:
            log.critical("command.internal_error", command=word, exc_info=error)

    def _queue_part(self, number: int) -> None:
        command = self._in_progress.get(number)
        if command is not None:
            lane = Lane.PROBES if command.word in PROBE_WORDS else Lane.FOUR_LETTER
            step = partial(self._send_part, number)
            command.cancel = self._scheduler.submit(lane, command.address, step)

    def _send_part(self, number: int) -> None:
        """Pass the next chunk of a command's output to the I/O thread, which asks for more once the chunk is sent."""
        command = self._in_progress.get(number)
        if command is None or self._server is None:
            return
        part = next(command.response, None)
        if part == b"":  # the command has produced no output yet
            self._queue_part(number)
            return
        if part is None:
            del self._in_progress[number]
        self._server.send_command_output(number, part or b"")

    def _log(self, kind: str, peer: str, reason: str) -> None:
        if kind == "closed":
            log.info("client.closed", peer=peer, reason=reason)
        elif kind == "rejected":
            log.warning("client.rejected", address=peer, reason=reason)
        else:
            log.error("accept.failed", port="client", reason=reason)


def _deliver_nothing() -> None:
    """Stand in for `ClientServer.deliver` while the I/O threads are not running."""


def chunk_response(pieces: Iterable[str]) -> Iterator[bytes]:
    """Group the pieces of a long response into chunks of bounded size.

    Chunks are produced lazily, so that other work can run between them.

    An empty piece adds no text, but still counts toward the maximum number of pieces in a chunk.
    """
    chunk: list[str] = []
    remaining = limits.RESPONSE_CHUNK_BYTES
    for piece in pieces:
        chunk.append(piece)
        remaining -= len(piece)
        if remaining <= 0 or len(chunk) >= limits.RESPONSE_CHUNK_PIECES:
            yield "".join(chunk).encode()
            chunk.clear()
            remaining = limits.RESPONSE_CHUNK_BYTES
    yield "".join(chunk).encode()
