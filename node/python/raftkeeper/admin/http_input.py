"""Passes a socket's input to the HTTP parser in small pieces, so that parsing does not block the event loop.

The event loop delivers up to 256 KiB per read. If that input consists of pipelined requests or
one-byte HTTP chunks, parsing it takes tens of milliseconds, before any handler or middleware runs.
"""

import asyncio
from collections.abc import Callable

from raftkeeper.server.basics import limits
from raftkeeper.server.basics.scheduler import Cancel


class ScheduledTransport:
    """A transport wrapper that passes input to aiohttp's parser in small pieces, yielding between them.

    The socket is not read while unparsed input is waiting.
    """

    def __init__(
        self,
        transport: asyncio.Transport,
        submit: Callable[[Callable[[], None]], Cancel],
        parse: Callable[[bytes], None],
    ) -> None:
        self._transport = transport
        self._submit = submit
        self._parse = parse
        self._input = bytearray()
        self._is_parser_full = False
        self._cancel: Cancel | None = None

    def __getattr__(self, name: str) -> object:
        """Delegate everything except read flow control to the wrapped transport."""
        return getattr(self._transport, name)

    def receive(self, data: bytes) -> None:
        """Queue bytes that were read from the socket."""
        self._input += data
        self._transport.pause_reading()
        self._advance()

    def discard(self) -> None:
        """Drop the unparsed input and cancel any scheduled parsing. Call this when the connection is lost."""
        self._input.clear()
        if self._cancel is not None:
            self._cancel()

    def pause_reading(self) -> None:
        """Stop passing input to the parser."""
        self._is_parser_full = True

    def resume_reading(self) -> None:
        """Continue passing input to the parser."""
        self._is_parser_full = False
        self._advance()

    def _advance(self) -> None:
        if self._is_parser_full or self._cancel is not None or self._transport.is_closing():
            return
        if self._input:
            self._cancel = self._submit(self._parse_some)
        else:
            self._transport.resume_reading()

    def _parse_some(self) -> None:
        part = bytes(self._input[: limits.HTTP_PARSE_BYTES])
        del self._input[: len(part)]
        try:
            self._parse(part)
        except Exception:
            # Abort the connection, as the event loop does when a protocol raises an exception.
            self._transport.abort()
            raise
        self._cancel = None
        self._advance()
