"""An established connection to one member, with bounded buffers in both directions.

`send` and `data_received` are implemented in Rust (`node/crates/bindings/src/message_stream.rs`).
Raft messages may be dropped. A batch is never dropped; the link is closed instead.

`BULK_MESSAGES` are flow-controlled (`send_window`) and stay in order among themselves. All other messages may
overtake them.

Small bulk messages bypass Python: the Rust side may send up to one fragment's worth of bytes directly (its credit).
A frame that exceeds the credit is queued and sent in fragments. The acknowledgement of the first fragment also
covers the bytes that were sent directly.
"""

import asyncio
import errno
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Self

from raftkeeper._engine import FrameReader, MessageStream
from raftkeeper.raft import Append, Message
from raftkeeper.server.interfaces import (
    ControlMessage,
    Eligibility,
    ForwardedBatch,
    PeerHandler,
    ReconfigRequest,
)
from raftkeeper.server.peers import link_limits
from raftkeeper.server.peers.codec import MESSAGE_CODEC, Fragment, FragmentAck, NodeMessage
from raftkeeper.server.peers.handshake import Hello, printable
from raftkeeper.server.peers.peer_metrics import PeerMetrics
from raftkeeper.server.peers.send_window import SendWindow
from raftkeeper.storage.storage_options import ENTRY_BYTES_MAX

BULK_MESSAGES = (Append, ForwardedBatch, ReconfigRequest)
"""The message types that carry client data and are therefore subject to flow control."""

_NOT_A_RESET = frozenset(
    {errno.ETIMEDOUT, errno.EHOSTUNREACH, errno.ENETUNREACH, errno.EHOSTDOWN, errno.ENETDOWN}
)


@dataclass(frozen=True, slots=True)
class Loss:
    """The reason why a connection to a member was closed."""

    reset: bool
    """Whether the peer closed or reset the connection, as opposed to a timeout or a local close."""
    reason: str


@dataclass(frozen=True, slots=True)
class LinkContext:
    """State shared by all links of a node."""

    own_id: int
    handler: PeerHandler
    metrics: PeerMetrics
    now_us: Callable[[], int]
    on_lost: Callable[[Link, Loss], None]


class Link(MessageStream, asyncio.Protocol):
    """An established connection to another member, over which messages are sent and received.

    Nothing else may write to its transport.
    """

    # The Rust base class, `MessageStream`, takes its arguments in __new__ rather than in __init__.
    def __new__(
        cls, context: LinkContext, transport: asyncio.Transport, hello: Hello, **_: bool
    ) -> Self:
        return super().__new__(
            cls,
            codec=MESSAGE_CODEC,
            reader=FrameReader(ENTRY_BYTES_MAX),
            transport=transport,
            handler=context.handler,
            metrics=context.metrics,
            now_us=context.now_us,
            route=(hello.member_id, context.own_id),
            unsent_bytes_max=link_limits.MESSAGE_QUEUE_BYTES_MAX,
            bulk_types=BULK_MESSAGES,
        )

    def __init__(
        self,
        context: LinkContext,
        transport: asyncio.Transport,
        hello: Hello,
        *,
        dialed_by_us: bool,
    ) -> None:
        self.hello = hello
        self.member_id = hello.member_id
        self.dialed_by_us = dialed_by_us
        self.established_us = self.received_us
        self._context = context
        self._reason = ""
        self._transport = transport
        self._window = SendWindow()
        self._queue: deque[memoryview] = deque()
        self._fragments = FrameReader(ENTRY_BYTES_MAX)
        self._granted_bytes = self.credit_bytes = self._window.allowance(self.established_us)

    def send_batch(self, batch: ForwardedBatch) -> None:
        """Queue a forwarded write batch after any earlier ones, or close the link if its send queue is full."""
        if self.unsent_bytes >= link_limits.BATCH_QUEUE_BYTES_MAX:
            self._context.metrics.links_reset_full += 1
            self.end("too many write batches are waiting to be sent to the peer")
        else:
            self.send(batch, may_drop=False)

    # Callbacks from the Rust base class, `MessageStream`

    def _on_other_message(self, message: Message | NodeMessage) -> None:
        handler = self._context.handler
        match message:
            case ForwardedBatch():
                handler.on_batch(self.member_id, message)
            case Fragment(data):
                self._on_fragment(data)
            case FragmentAck():
                self._on_fragment_ack()
            case Eligibility(ineligible=ineligible, unusable_files=unusable_files):
                report = message._replace(
                    ineligible=printable(ineligible), unusable_files=printable(unusable_files)
                )
                handler.on_control(self.member_id, report)
            case _ if isinstance(message, ControlMessage):
                handler.on_control(self.member_id, message)
            case _:
                self._on_malformed(
                    f"received a message from {message.sender} to {message.to} on the link from "
                    f"{self.member_id} to {self._context.own_id}"
                )

    def _on_malformed(self, reason: str) -> None:
        self._context.metrics.links_reset_malformed += 1
        self.end(reason)

    def _enqueue(self, frame: bytes) -> None:
        self._queue.append(memoryview(frame))
        self.queued_bytes += len(frame)
        self._send_queued()

    # Flow control of bulk data

    def _send_queued(self) -> None:
        """Send as many queued fragments as the send window allows.

        Once the queue is empty, allow small messages to be sent directly again.
        """
        now_us = self._context.now_us()
        spent_bytes = self._granted_bytes - self.credit_bytes
        while (allowance := self._window.allowance(now_us)) and self._queue:
            self._window.on_sent(spent_bytes + self._send_fragment(allowance), now_us)
            spent_bytes = 0
        if self._queue:
            self._context.metrics.window_waits += 1
        # `credit_bytes` is how much may be sent directly, bypassing the queue. It is 0 while any frames are queued,
        # so that new frames cannot overtake them.
        self.credit_bytes = max(0, allowance - spent_bytes)
        self._granted_bytes = spent_bytes + self.credit_bytes

    def _send_fragment(self, length_max: int) -> int:
        """Send up to `length_max` bytes from the queue, and return how many were sent."""
        parts, length = [], 0
        while self._queue and length < length_max:
            part, available = self._queue.popleft(), length_max - length
            if len(part) > available:
                self._queue.appendleft(part[available:])
            parts.append(part[:available])
            length += len(parts[-1])
        self.queued_bytes -= length
        self.send(Fragment(b"".join(parts)), may_drop=False)
        return length

    def _on_fragment(self, data: bytes) -> None:
        if self._transport.get_write_buffer_size() > link_limits.BATCH_QUEUE_BYTES_MAX:
            self._on_malformed(
                "the peer sends fragments of a large message but does not read their acknowledgements"
            )
            return
        try:
            messages = MESSAGE_CODEC.read(self._fragments, data)
        except ValueError as error:
            self._on_malformed(str(error))
            return
        self.send(FragmentAck(), may_drop=False)
        handler, route = self._context.handler, (self.member_id, self._context.own_id)
        handler.on_contact(self.member_id, is_inbound=True)
        for message in messages:
            if self.ended:
                return
            if isinstance(message, Append) and (message.sender, message.to) == route:
                handler.on_message(message)
            elif isinstance(message, BULK_MESSAGES):
                self._on_other_message(message)
            else:
                self._on_malformed(f"unexpected {type(message).__name__} inside a fragment")

    def _on_fragment_ack(self) -> None:
        if not self._window.in_flight_bytes:
            self._on_malformed("received an acknowledgement, but no message fragment is in flight")
            return
        self._window.on_acknowledged(self.received_us)
        self._context.handler.on_contact(self.member_id, is_inbound=False)
        self._send_queued()

    def end(self, reason: str) -> None:
        """Abort the link with a reason. `on_lost` is called in a later loop iteration."""
        if not self.ended:
            self.ended = True
            self._reason = reason
            self._transport.abort()

    def leave(self) -> None:
        """Flush queued frames and close the link gracefully. `on_lost` is called later."""
        if not self.ended:
            while self._queue:
                self._send_fragment(link_limits.FRAGMENT_BYTES_MAX)
            self.ended = True
            self._reason = "no longer needed"
            self._transport.close()

    def abort(self) -> None:
        """Abort the link, even if a graceful close is in progress."""
        self.ended = True
        self._transport.abort()

    def eof_received(self) -> None:
        """Let the transport close when the peer does."""

    def connection_lost(self, exc: Exception | None) -> None:
        """Report the closure and its cause to the link table."""
        by_us = bool(self._reason)
        self.ended = True
        reason = self._reason or (str(exc) if exc else "closed by the peer")
        self._context.on_lost(self, Loss(not by_us and is_reset(exc), reason))


def is_reset(error: BaseException | None) -> bool:
    """Return whether the peer closed or reset the connection, as opposed to a timeout or routing failure."""
    if error is None:
        return True
    return not (
        isinstance(error, TimeoutError)
        or (isinstance(error, OSError) and error.errno in _NOT_A_RESET)
    )
