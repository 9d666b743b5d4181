"""The clients of this node: the ports where they come in, and what Python does for them.

Their sockets belong to threads in Rust (`node/crates/client-io`), which answer reads without Python. They wake the driver when
clients' writes are to be taken. They wake this file when a four-letter command is to be answered, or when something is
to be logged.
"""

import asyncio
import os
import socket
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Protocol

from raftkeeper._engine import ClientServer, Engine
from raftkeeper.server import limits
from raftkeeper.server.clock import Clock
from raftkeeper.server.listening import bind
from raftkeeper.server.logs import get_logger
from raftkeeper.server.scheduler import Cancel, Lane, Scheduler
from raftkeeper.server.tls import ClientTls

if TYPE_CHECKING:
    from raftkeeper.server.settings.config import Config

log = get_logger(__name__)

PROBE_WORDS = frozenset({"ruok", "isro"})
"""Four-letter commands that health checks use. They do not queue behind other commands."""


class FourLetterCommands(Protocol):
    """The commands, as the admin package implements them."""

    def answer(self, word: bytes, peer: str) -> str | Iterator[str] | None:
        """The text of a command or its pieces, None when these four bytes are none."""


@dataclass(slots=True)
class _Command:
    """A four-letter command in progress."""

    word: str
    address: str
    response: Iterator[bytes]
    cancel: Cancel | None = None


class Clients:
    """Binds the ports at once, and serves on them from `serve` on."""

    def __init__(self, config: "Config", clock: Clock, scheduler: Scheduler) -> None:
        """NodeError when a port is taken or a certificate cannot be used."""
        settings = config.client
        self.deliver: Callable[[], None] = _deliver_nothing
        """Sends what the engine has for clients."""
        self._config = config
        self._clock = clock
        self._scheduler = scheduler
        self._tls = ClientTls(settings) if settings.tls_port else None
        self._tls_config = self._tls.newest() if self._tls is not None else None
        self._sockets: list[socket.socket | None] = [None, None]
        """Plain and TLS, until they are served on."""
        self._server: ClientServer | None = None
        self._admits = False
        self._notice_fd = -1
        self._woken = asyncio.Event()
        self._in_progress: dict[int, _Command] = {}
        try:
            if settings.plaintext:
                self._sockets[0] = bind(settings.listen, settings.port, "client")
            if settings.tls_port:
                self._sockets[1] = bind(settings.listen, settings.tls_port, "client", "tls_port")
        except BaseException:
            self._close_sockets()
            raise

    def serve(
        self,
        engine: Engine,
        commands: FourLetterCommands,
        *,
        connections_max: int,
        work_fd: int,
    ) -> None:
        """Starts the threads; from here on clients come in. `work_fd` is the eventfd that wakes the driver."""
        client = self._config.client
        self._commands = commands
        self._notice_fd = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
        asyncio.get_running_loop().add_reader(self._notice_fd, self._on_notices)
        plain_fd, tls_fd = (self._detach(place) for place in range(2))
        self._server = ClientServer(
            engine,
            plain_fd=plain_fd,
            tls_fd=tls_fd,
            tls=self._tls_config,
            work_fd=work_fd,
            notice_fd=self._notice_fd,
            now_us=self._clock.now_us(),
            connections_max=connections_max,
            connections_per_address_max=client.connections_per_address_max,
            unsent_bytes_max=client.unsent_bytes_max,
            unsent_stall_ms=client.unsent_stall_ms,
            super_subject=self._config.auth.super_subject,
        )
        self.deliver = self._server.deliver
        if self._admits:
            self._server.admit()

    # ---- for the driver --------------------------------------------------------------------------

    @property
    def connected(self) -> int:
        """How many clients there are."""
        return self._server.connected if self._server is not None else 0

    def admit(self) -> None:
        """Lets clients in. Until then only four-letter commands are answered."""
        self._admits = True
        if self._server is not None:
            self._server.admit()

    def disconnect_all(self) -> None:
        """Closes all at once, and lets none in until `admit`."""
        self._admits = False
        if self._server is not None:
            self._server.disconnect_all()

    # ---- for the node ----------------------------------------------------------------------------

    def metrics(self) -> Mapping[str, int]:
        """Counters and gauges of connections, all 0 while there are no threads."""
        return self._server.metrics() if self._server is not None else Counter()

    def follow_certificate(self) -> None:
        """New connections get the newest certificate. Call it about every second."""
        if self._tls is None or self._server is None:
            return
        newest = self._tls.newest()
        if newest is not self._tls_config:
            self._tls_config = newest
            self._server.set_tls(newest)

    def stop_accepting(self) -> None:
        """Nobody comes in any more; those who are in stay."""
        if self._server is not None:
            self._server.stop_accepting()

    def stop_reading(self) -> None:
        """No client's requests are taken any more, and whoever is no client yet is closed."""
        if self._server is not None:
            self._server.stop_reading()

    async def close_all(self) -> None:
        """Closes each client when it has its answers; at once when it does not take them."""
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
        """Ends the threads, and closes the ports."""
        if self._server is not None:
            self._server.stop()
            asyncio.get_running_loop().remove_reader(self._notice_fd)
            os.close(self._notice_fd)
            self._server, self.deliver = None, _deliver_nothing
        self._close_sockets()

    def _detach(self, place: int) -> int | None:
        """The descriptor of a socket that listens from now on; the threads own it."""
        sock, self._sockets[place] = self._sockets[place], None
        if sock is None:
            return None
        sock.listen(limits.ACCEPT_BACKLOG)
        return sock.detach()

    def _close_sockets(self) -> None:
        for sock in self._sockets:
            if sock is not None:
                sock.close()

    # ---- what the threads tell -------------------------------------------------------------------

    def _on_notices(self) -> None:
        os.eventfd_read(self._notice_fd)
        self._woken.set()
        if self._server is None:
            return
        for kind, number, who, what in self._server.take_notices():
            if not number:
                self._log(kind, who, what)
            elif kind == "command":
                address = who.rpartition(":")[0]
                self._in_progress[number] = _Command(what, address, self._respond(who, what))
                self._queue_part(number)
            elif kind == "command_continue":
                self._queue_part(number)
            elif (gone := self._in_progress.pop(number, None)) and gone.cancel is not None:
                gone.cancel()

    def _respond(self, peer: str, word: str) -> Iterator[bytes]:
        """Yield the parts of a response. The command runs when the first part is requested."""
        try:
            answer = self._commands.answer(word.encode(), peer)
            if answer is None:
                self._log("refused", peer, f"{word!r} is no four-letter command")
                return
            yield from cut_answer((answer,) if isinstance(answer, str) else answer)
        except Exception as error:  # ending the response closes the connection
            log.critical("command.internal_error", command=word, exc_info=error)

    def _queue_part(self, number: int) -> None:
        command = self._in_progress.get(number)
        if command is not None:
            lane = Lane.PROBES if command.word in PROBE_WORDS else Lane.FOUR_LETTER
            step = partial(self._send_part, number)
            command.cancel = self._scheduler.submit(lane, command.address, step)

    def _send_part(self, number: int) -> None:
        """Pass the next part to the client's thread, which requests another when the client has read it."""
        command = self._in_progress.get(number)
        if command is None or self._server is None:
            return
        part = next(command.response, None)
        if part == b"":  # this step produced no text
            self._queue_part(number)
            return
        if part is None:
            del self._in_progress[number]
        self._server.send_command_output(number, part or b"")

    def _log(self, kind: str, who: str, reason: str) -> None:
        if kind == "closed":
            log.info("client.closed", peer=who, reason=reason)
        elif kind == "refused":
            log.warning("client.rejected", address=who, reason=reason)
        else:
            log.error("accept.failed", port="client", reason=reason)


def _deliver_nothing() -> None:
    """Without threads there are no clients."""


def cut_answer(pieces: Iterable[str]) -> Iterator[bytes]:
    """A long answer in portions of ANSWER_PIECES or ANSWER_BYTES, so that others are served in between.

    Each portion is made when it is asked for. A piece may be empty: it then stands for work that gave no text, and
    counts like any other.
    """
    portion: list[str] = []
    room = limits.ANSWER_BYTES
    for piece in pieces:
        portion.append(piece)
        room -= len(piece)
        if room <= 0 or len(portion) >= limits.ANSWER_PIECES:
            yield "".join(portion).encode()
            portion.clear()
            room = limits.ANSWER_BYTES
    yield "".join(portion).encode()
