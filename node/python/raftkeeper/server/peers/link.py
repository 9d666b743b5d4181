"""An established connection to one member: messages in, messages out, and bounds in both directions.

`send` and `data_received` only move bytes, so they are in Rust (`node/src/message_stream.rs`). Raft's messages may
be dropped. A batch of requests is never dropped: the link ends instead. This file must not decide whether there should
be a link.
"""

import asyncio
import errno
from collections.abc import Callable
from dataclasses import dataclass
from typing import Self

from raftkeeper._engine import FrameReader, MessageStream
from raftkeeper.raft import Message
from raftkeeper.server.peers import link_limits
from raftkeeper.server.peers.codec import (
    FRAME_HEAD_BYTES,
    MESSAGE_CODEC,
    Digest,
    Eligibility,
    NodeMessage,
    ReconfigRequest,
    ReconfigResult,
    Touches,
)
from raftkeeper.server.peers.handshake import Hello, printable, protocol_of
from raftkeeper.server.peers.peer_metrics import PeerMetrics
from raftkeeper.server.write_path.interfaces import (
    Capacity,
    ForwardedBatch,
    LeaseGrant,
    PeerHandler,
)

_NOT_A_RESET = frozenset(
    {errno.ETIMEDOUT, errno.EHOSTUNREACH, errno.ENETUNREACH, errno.EHOSTDOWN, errno.ENETDOWN}
)


@dataclass(frozen=True, slots=True)
class Loss:
    """How a link ended."""

    reset: bool
    """By the other side, at once: its process is gone, or wants it so."""
    reason: str


@dataclass(frozen=True, slots=True)
class LinkContext:
    """What all links of a node share."""

    own_id: int
    frame_bytes_max: int
    handler: PeerHandler
    metrics: PeerMetrics
    now_us: Callable[[], int]
    on_lost: Callable[["Link", "Loss"], None]


class Link(MessageStream, asyncio.Protocol):
    """One connection after its handshake. `transport` takes no other writer."""

    # What is in Rust has to be made first.
    def __new__(
        cls, context: LinkContext, transport: asyncio.Transport, hello: Hello, **_: bool
    ) -> Self:
        return super().__new__(
            cls,
            codec=MESSAGE_CODEC,
            reader=FrameReader(context.frame_bytes_max),
            transport=transport,
            handler=context.handler,
            metrics=context.metrics,
            now_us=context.now_us,
            route=(hello.member_id, context.own_id),
            frame_bytes_max=hello.frame_bytes_max + FRAME_HEAD_BYTES,
            unsent_bytes_max=link_limits.MESSAGE_QUEUE_BYTES_MAX,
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
        self.made_us = self.received_us
        self._context = context
        self._reason = ""
        self._transport = transport

    def send_batch(self, batch: ForwardedBatch) -> None:
        """In order with other batches, or the end of the link."""
        if self.unsent_bytes + len(batch.data) > link_limits.BATCH_QUEUE_BYTES_MAX:
            self._context.metrics.links_reset_full += 1
            self.end("takes no more batches")
        else:
            self.send(batch, may_drop=False)

    # ---- what `MessageStream` calls --------------------------------------------------------------

    def _on_other_message(self, message: Message | NodeMessage) -> None:
        handler = self._context.handler
        match message:
            case ForwardedBatch():
                handler.on_batch(self.member_id, message)
            case Touches(term, touches):
                handler.on_touches(self.member_id, term, touches)
            case LeaseGrant():
                handler.on_lease_grant(self.member_id, message)
            case Eligibility(term, ineligible):
                handler.on_eligibility(self.member_id, term, printable(ineligible))
            case Capacity():
                handler.on_capacity(self.member_id, message)
            case Digest(index, zxid, digest):
                handler.on_digest(self.member_id, index, zxid, digest)
            case ReconfigRequest(number, body):
                handler.on_reconfig_request(self.member_id, number, body)
            case ReconfigResult(number, error, config_index):
                handler.on_reconfig_result(self.member_id, number, error, config_index)
            case _:
                self._on_garbage(
                    f"a message from {message.sender} to {message.to} on the link of"
                    f" {self.member_id} to {self._context.own_id}"
                )

    def _on_garbage(self, reason: str) -> None:
        self._context.metrics.links_reset_garbage += 1
        self.end(reason)

    def _on_too_long(self, frame_bytes: int) -> None:
        self._context.metrics.frames_too_long += 1
        self.end(
            f"a frame of {frame_bytes - FRAME_HEAD_BYTES} bytes is longer than member {self.member_id} takes"
            f" ({self.hello.frame_bytes_max}); set client.frame_bytes_max and storage.batch_bytes_max alike"
            " on all members"
        )

    # ---- its end ---------------------------------------------------------------------------------

    @property
    def protocol(self) -> int:
        """The version that both ends speak."""
        return protocol_of(self.hello) or 0

    def end(self, reason: str) -> None:
        """Ends it at once; `on_lost` follows in a later turn."""
        if not self.over:
            self.over = True
            self._reason = reason
            self._transport.abort()

    def leave(self) -> None:
        """Ends it after what was sent; `on_lost` follows."""
        if not self.over:
            self.over = True
            self._reason = "not needed any more"
            self._transport.close()

    def abort(self) -> None:
        """Ends it at once, even if it is leaving already."""
        self.over = True
        self._transport.abort()

    def eof_received(self) -> None:
        """The other side ended it; the transport closes."""

    def connection_lost(self, exc: Exception | None) -> None:
        """The socket is gone: by us when there is a reason, otherwise by them or the network."""
        by_us = bool(self._reason)
        self.over = True
        reason = self._reason or (str(exc) if exc else "closed by the other side")
        self._context.on_lost(self, Loss(not by_us and is_reset(exc), reason))


def is_reset(error: BaseException | None) -> bool:
    """Whether a connection ended because the other side's kernel said so, at once."""
    if error is None:
        return True
    return not (
        isinstance(error, TimeoutError)
        or (isinstance(error, OSError) and error.errno in _NOT_A_RESET)
    )
