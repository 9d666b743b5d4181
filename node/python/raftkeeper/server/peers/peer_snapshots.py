"""Snapshots from one member to another, on connections of their own: the end that sends, and the end that fetches.

    fetcher: request     sender: what it is, or a refusal     fetcher: from which byte on     sender: chunks

The sender's file is open while it is sent, so that its retirement does not hurt; disk reads happen in a
thread; all sends together keep to one rate. A snapshot is sent as it lies on disk: whoever gets it
checks every sum. The fetcher acknowledges each chunk, so that a `SendWindow` keeps the transfer from filling a queue
that it shares with heartbeats.

A fetch takes as many connections as it needs. What has come stays on disk and is not sent again while it is the same
snapshot. It gets its name only when every checksum agrees and it is durable (storage sees to that). There is one fetch
at a time. Its end is told exactly once, and that of a failure after a pause that grows with their number in a row.
"""

import asyncio
from collections.abc import Awaitable, Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Protocol, TypeVar

from raftkeeper.server.logs import get_logger
from raftkeeper.server.peers import codec, link_limits
from raftkeeper.server.peers.codec import CodecError
from raftkeeper.server.peers.handshake import Refusal, RefusalCause, encode_refusal
from raftkeeper.server.peers.peer_connection import ConnectionClosed, DialFailed, PeerConnection
from raftkeeper.server.peers.peer_metrics import PeerMetrics
from raftkeeper.server.peers.send_window import SendWindow
from raftkeeper.storage import SnapshotMeta, StorageError

log = get_logger(__name__)


class SnapshotFile(Protocol):
    """An open snapshot."""

    @property
    def index(self) -> int:
        """The last entry in it."""

    @property
    def term(self) -> int:
        """Of that entry."""

    @property
    def size(self) -> int:
        """Bytes of the file."""

    def read(self, offset: int, length: int) -> bytes:
        """`length` bytes, fewer at the end."""

    def close(self) -> None:
        """Lets it go."""


class IncomingSnapshot(Protocol):
    """A snapshot that is coming in."""

    @property
    def offset(self) -> int:
        """Bytes that are here."""

    def add(self, data: bytes) -> None:
        """The next ones."""

    def finish(self) -> SnapshotMeta:
        """Checks all of it and gives it its name, durably."""

    def abandon(self) -> None:
        """Drops it."""

    def close(self) -> None:
        """Keeps what is here for a later try."""


class Snapshots(Protocol):
    """The snapshots on a disk. Its calls are slow."""

    def newest(self) -> SnapshotFile | None:
        """The newest, open; None when there is none."""

    def quarantine_corrupt(self) -> None:
        """Reads the newest, and lets another stand in for it if it is damaged."""

    def receive(self, index: int, term: int, size: int) -> IncomingSnapshot:
        """A place for one that is to come, with what an earlier try has left of it."""


class Pacer:
    """Spreads bytes over time. 0 bytes a second is no bound."""

    def __init__(self, bytes_per_s: int, now_us: Callable[[], int]) -> None:
        self._bytes_per_s = bytes_per_s
        self._now_us = now_us
        self._free_us = 0

    def pause_s(self, length: int) -> float:
        """How long to wait before these bytes."""
        if not self._bytes_per_s:
            return 0.0
        now_us = self._now_us()
        begin_us = max(self._free_us, now_us)
        self._free_us = begin_us + length * 1_000_000 // self._bytes_per_s
        return (begin_us - now_us) / 1e6


class SnapshotServer:
    """All sends of a node."""

    def __init__(
        self,
        snapshots: Snapshots,
        *,
        bytes_per_s: int,
        metrics: PeerMetrics,
        now_us: Callable[[], int],
        on_missing: Callable[[], object] = lambda: None,
    ) -> None:
        self._snapshots = snapshots
        self._on_missing = on_missing
        self._metrics = metrics
        self._now_us = now_us
        self._pacer = Pacer(bytes_per_s, now_us)
        self._sends: set[asyncio.Task[None]] = set()
        self._sent: dict[int, tuple[int, int]] = {}
        """Member to (index, term) of the last one that it got whole."""
        self._thread = ThreadPoolExecutor(
            link_limits.SNAPSHOT_SENDS_MAX, thread_name_prefix="snapshot-send"
        )

    @property
    def is_busy(self) -> bool:
        """Whether one more asker is told to come again."""
        return len(self._sends) >= link_limits.SNAPSHOT_SENDS_MAX

    def serve(self, connection: PeerConnection, member_id: int) -> None:
        """Answers one asker in the background."""
        task = asyncio.get_running_loop().create_task(self._serve(connection, member_id))
        self._sends.add(task)
        task.add_done_callback(self._sends.discard)

    async def stop(self) -> None:
        """Breaks off what is under way; the askers try again elsewhere or later."""
        for task in tuple(self._sends):
            task.cancel()
        if self._sends:
            await asyncio.wait(self._sends, timeout=link_limits.CLOSE_TIMEOUT_S)
        self._thread.shutdown(wait=False, cancel_futures=True)

    async def _serve(self, connection: PeerConnection, member_id: int) -> None:
        loop = asyncio.get_running_loop()
        file: SnapshotFile | None = None
        try:
            request = await _answer(connection)
            covers_index = _number(request, "covers_index")
            file = await loop.run_in_executor(self._thread, self._snapshots.newest)
            if file is not None and self._sent.pop(member_id, None) == (file.index, file.term):
                # Whoever asks for the same again could not use what it got.
                self._thread.submit(file.close)
                await loop.run_in_executor(self._thread, self._snapshots.quarantine_corrupt)
                file = await loop.run_in_executor(self._thread, self._snapshots.newest)
            if file is None or file.index < covers_index:
                self._on_missing()
                refusal = Refusal(
                    RefusalCause.NONE_NEEDED,
                    f"there is no snapshot here that covers entry {covers_index}",
                )
                connection.say(encode_refusal(refusal))
                connection.close()
                return
            await self._send(connection, member_id, file)
        except (ConnectionClosed, CodecError, StorageError, OSError) as error:
            log.warning("peer.snapshot_send_failed", member=member_id, reason=str(error))
            connection.abort()
        except asyncio.CancelledError:
            connection.abort()
            raise
        except Exception as error:  # the top frame of a task: the node goes on
            log.critical("peer.snapshot_server_error", exc_info=error)
            connection.abort()
        finally:
            if file is not None:
                self._thread.submit(file.close)

    async def _send(self, connection: PeerConnection, member_id: int, file: SnapshotFile) -> None:
        loop = asyncio.get_running_loop()
        what = {"index": file.index, "term": file.term, "size": file.size}
        connection.say(codec.pack(what))
        offset = _number(await _answer(connection), "offset")
        log.info("peer.snapshot_send", member=member_id, offset=offset, **what)
        window = SendWindow()
        while offset < file.size or window.in_flight_bytes:
            length = min(window.allowance(self._now_us()), file.size - offset)
            if not length:
                await _answer(connection)
                window.on_acknowledged(self._now_us())
                continue
            if pause_s := self._pacer.pause_s(length):
                await asyncio.sleep(pause_s)
            chunk = await loop.run_in_executor(self._thread, file.read, offset, length)
            if len(chunk) != length:
                raise ConnectionClosed(f"the file ends at byte {offset + len(chunk)}")
            window.on_sent(length, self._now_us())
            await connection.send(chunk, link_limits.SNAPSHOT_ANSWER_TIMEOUT_S)
            offset += length
            self._metrics.snapshot_bytes_sent += length
        self._sent[member_id] = (file.index, file.term)
        self._metrics.snapshots_sent += 1
        log.info("peer.snapshot_sent", member=member_id, index=file.index)
        connection.close()


def _number(value: dict[object, object], name: str) -> int:
    """A field that counts. Raises CodecError."""
    field = value.get(name)
    if type(field) is not int or not 0 <= field < 1 << 63:
        raise CodecError(f"a snapshot's {name} is missing or out of range")
    return field


async def _answer(connection: PeerConnection) -> dict[object, object]:
    """What the other end says in its turn, which is a map. Raises CodecError, ConnectionClosed."""
    body = await connection.receive(
        link_limits.HELLO_BYTES_MAX, link_limits.SNAPSHOT_ANSWER_TIMEOUT_S
    )
    value = codec.unpack(body)
    if not isinstance(value, dict):
        raise CodecError("not a map")
    return value


T = TypeVar("T")
Connect = Callable[[int, int], Awaitable[PeerConnection]]
"""A greeted connection for a snapshot: to which member, which attempt it is."""


class FetchRefused(Exception):
    """The other member cannot be reached, or sends nothing; another try soon brings nothing."""


class SnapshotNotYet(Exception):
    """The other member is busy with others, or takes one first. That passes by itself."""


def decide_pause_s(failures: int) -> float:
    """Before the last of so many failures in a row is told. The first is told at once: the next offer
    may come from another member.
    """
    if failures <= 1:
        return 0.0
    doubled = link_limits.SNAPSHOT_RETRY_S * 2.0 ** min(failures - 2, 16)
    return min(doubled, link_limits.SNAPSHOT_PAUSE_MAX_S)


class SnapshotFetcher:
    """At most one fetch of a node."""

    def __init__(
        self,
        snapshots: Snapshots,
        connect: Connect,
        on_done: Callable[[SnapshotMeta | None], None],
        metrics: PeerMetrics,
    ) -> None:
        self._snapshots = snapshots
        self._connect = connect
        self._on_done = on_done
        self._metrics = metrics
        self._failures = 0
        """In a row."""
        self._said = ("", 0)
        """Why the last one failed, and of which member; not repeated while it is the same."""
        self._task: asyncio.Task[None] | None = None
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="snapshot-fetch")

    def start(self, sender: int, covers_index: int) -> None:
        """Begins one; one that is under way is dropped without a word."""
        self.cancel()
        loop = asyncio.get_running_loop()
        self._task = loop.create_task(self._run(sender, covers_index, self._task))

    def cancel(self) -> None:
        """Nothing is told any more. What has come stays for a later fetch."""
        if self._task is not None:
            self._task.cancel()

    async def stop(self) -> None:
        """For good."""
        self.cancel()
        if self._task is not None:
            await asyncio.wait({self._task}, timeout=link_limits.CLOSE_TIMEOUT_S)
        self._thread.shutdown(wait=False, cancel_futures=True)

    async def _run(
        self, sender: int, covers_index: int, before: "asyncio.Task[None] | None"
    ) -> None:
        if before is not None and not before.done():
            # Its thread may still be writing the very file that is to be continued.
            await asyncio.wait({before})
        if not self._failures:
            log.info("peer.snapshot_fetch", member=sender, covers_index=covers_index)
        meta: SnapshotMeta | None = None
        try:
            meta = await self._fetch(sender, covers_index)
            self._metrics.snapshots_fetched += 1
            log.info("peer.snapshot_fetched", member=sender, index=meta.index)
        except SnapshotNotYet as error:
            if self._is_news(str(error), sender):
                log.info("peer.snapshot_unavailable", member=sender, reason=str(error))
        except (FetchRefused, StorageError, OSError) as error:
            if self._is_news(str(error), sender):
                log.error("peer.snapshot_fetch_aborted", member=sender, reason=str(error))
        except Exception as error:  # the top frame of a task: the core must hear of its end
            log.critical("peer.snapshot_fetch_error", exc_info=error)
        if meta is None:
            self._metrics.snapshots_given_up += 1
            self._failures += 1
            await asyncio.sleep(decide_pause_s(self._failures))
        else:
            self._failures, self._said = 0, ("", 0)
        self._on_done(meta)

    def _is_news(self, reason: str, sender: int) -> bool:
        before, self._said = self._said, (reason, sender)
        return before != self._said

    async def _fetch(self, sender: int, covers_index: int) -> SnapshotMeta:
        tries = attempt = 0
        reason = ""
        while tries < link_limits.SNAPSHOT_TRIES:
            if attempt:
                await asyncio.sleep(link_limits.SNAPSHOT_RETRY_S)
            tries += 1
            attempt += 1
            bytes_before = self._metrics.snapshot_bytes_fetched
            connection: PeerConnection | None = None
            try:
                connection = await self._connect(sender, attempt)
                return await self._receive(connection, covers_index)
            except (DialFailed, ConnectionClosed, CodecError) as error:
                reason = str(error)
                say = log.debug if self._failures else log.info
                say("peer.snapshot_interrupted", member=sender, reason=reason)
            finally:
                if connection is not None:
                    connection.abort()
            if self._metrics.snapshot_bytes_fetched > bytes_before:
                tries = 0
        raise FetchRefused(
            f"{link_limits.SNAPSHOT_TRIES} connections brought nothing new: {reason}"
        )

    async def _receive(self, connection: PeerConnection, covers_index: int) -> SnapshotMeta:
        connection.say(codec.pack({"covers_index": covers_index}))
        what = await _answer(connection)
        if "refused" in what:
            if what["refused"] == RefusalCause.NONE_NEEDED.value:
                raise SnapshotNotYet(str(what.get("reason")))
            raise ConnectionClosed(str(what.get("reason")))
        index, term, size = _number(what, "index"), _number(what, "term"), _number(what, "size")
        if index < covers_index:
            raise CodecError(f"a snapshot of entry {index} does not cover {covers_index}")
        receiving = self._thread.submit(self._snapshots.receive, index, term, size)
        try:
            receipt = await asyncio.wrap_future(receiving)
        except asyncio.CancelledError:
            # In the same thread, hence when it has been opened, if it is.
            self._thread.submit(_close, receiving)
            raise
        finished = False
        try:
            await self._copy(connection, receipt, size)
            finished = True  # from here on a failure is one of the content
            return await self._in_thread(receipt.finish)
        except StorageError:
            # Of whatever is wrong, nothing may be continued with.
            await self._in_thread(receipt.abandon)
            raise
        finally:
            if not finished:
                # In the same thread, hence behind a write that is under way when this is cancelled.
                self._thread.submit(receipt.close)

    async def _copy(self, connection: PeerConnection, receipt: IncomingSnapshot, size: int) -> None:
        offset = receipt.offset
        connection.say(codec.pack({"offset": offset}))
        while offset < size:
            chunk = await connection.receive(
                link_limits.FRAGMENT_BYTES_MAX, link_limits.SNAPSHOT_ANSWER_TIMEOUT_S
            )
            if not chunk or offset + len(chunk) > size:
                raise CodecError("more comes than the snapshot is long")
            await self._in_thread(receipt.add, chunk)
            offset += len(chunk)
            connection.say(codec.pack({"received": offset}))
            self._metrics.snapshot_bytes_fetched += len(chunk)

    async def _in_thread(self, call: Callable[..., T], *arguments: object) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._thread, call, *arguments)


def _close(receiving: "Future[IncomingSnapshot]") -> None:
    if not receiving.cancelled() and receiving.exception() is None:
        receiving.result().close()
