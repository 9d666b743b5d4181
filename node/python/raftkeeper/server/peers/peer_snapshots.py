"""Snapshot transfer between members over dedicated connections.

    fetcher: request     sender: metadata, or a rejection     fetcher: start offset     sender: chunks

The sender reads the snapshot file in a worker thread and sends it unchanged. All transfers share one rate limit,
except those to a member that writes wait for. The file stays open, so deleting it during a transfer is harmless. The
fetcher acknowledges each chunk, which lets a `SendWindow` keep the transfer from delaying heartbeats.

An interrupted fetch resumes from the bytes already on disk. The file gets its final name only once it is verified
and durable. Only one fetch runs at a time, and its result is reported exactly once. Repeated failures are reported
with increasing delays.
"""

import asyncio
from collections.abc import Awaitable, Callable
from concurrent.futures import Executor, Future, ThreadPoolExecutor
from typing import Protocol

from raftkeeper.server.logs.logger import get_logger
from raftkeeper.server.peers import codec, link_limits
from raftkeeper.server.peers.codec import CodecError
from raftkeeper.server.peers.handshake import Rejection, RejectionCause, encode_rejection
from raftkeeper.server.peers.peer_connection import ConnectionClosed, DialFailed, PeerConnection
from raftkeeper.server.peers.peer_metrics import PeerMetrics
from raftkeeper.server.peers.send_window import SendWindow
from raftkeeper.storage import IncomingSnapshot, SnapshotFile, SnapshotMeta, StorageError

log = get_logger(__name__)

MakeExecutor = Callable[[int, str], Executor]
"""A function that creates worker threads for disk I/O, given their number and name."""


class Snapshots(Protocol):
    """The snapshot store, as used for transfers between members. Its methods block on disk I/O."""

    def newest(self) -> SnapshotFile | None:
        """Open the latest snapshot, or return None if there is none."""

    def quarantine_corrupt(self) -> None:
        """Verify the latest snapshot, and fall back to an older one if it is corrupt."""

    def receive(self, index: int, term: int, size: int) -> IncomingSnapshot:
        """Start receiving a snapshot, resuming any partial file from an earlier attempt."""


class Pacer:
    """Limits the rate at which snapshot data is sent, in bytes per second. A rate of 0 means unlimited."""

    def __init__(self, bytes_per_s: int, now_us: Callable[[], int]) -> None:
        self._bytes_per_s = bytes_per_s
        self._now_us = now_us
        self._free_us = 0

    def pause_s(self, length: int) -> float:
        """Account for `length` bytes and return how long to wait before sending them."""
        if not self._bytes_per_s:
            return 0.0
        now_us = self._now_us()
        begin_us = max(self._free_us, now_us)
        self._free_us = begin_us + length * 1_000_000 // self._bytes_per_s
        return (begin_us - now_us) / 1e6


class SnapshotServer:
    """Sends snapshots to other members."""

    def __init__(
        self,
        snapshots: Snapshots,
        *,
        bytes_per_s: int,
        metrics: PeerMetrics,
        now_us: Callable[[], int],
        on_missing: Callable[[], object] = lambda: None,
        is_awaited: Callable[[int], bool] = lambda _member: False,
        make_executor: MakeExecutor = ThreadPoolExecutor,
    ) -> None:
        self._snapshots = snapshots
        self._on_missing = on_missing
        self._is_awaited = is_awaited
        self._metrics = metrics
        self._now_us = now_us
        self._pacer = Pacer(bytes_per_s, now_us)
        self._sends: set[asyncio.Task[None]] = set()
        self._sent: dict[int, tuple[int, int]] = {}
        """Index and term of the last snapshot sent completely to each member."""
        self._thread = make_executor(link_limits.SNAPSHOT_SENDS_MAX, "snapshot-send")

    def is_busy_for(self, member_id: int) -> bool:
        """Return whether the limit on concurrent sends keeps a member from starting another."""
        if self._is_awaited(member_id):
            return len(self._sends) >= link_limits.AWAITED_SNAPSHOT_SENDS_MAX
        return len(self._sends) >= link_limits.SNAPSHOT_SENDS_MAX

    def serve(self, connection: PeerConnection, member_id: int) -> None:
        """Serve one snapshot request in the background."""
        task = asyncio.get_running_loop().create_task(self._serve(connection, member_id))
        self._sends.add(task)
        task.add_done_callback(self._sends.discard)

    async def stop(self) -> None:
        """Abort all transfers in progress."""
        for task in tuple(self._sends):
            task.cancel()
        if self._sends:
            await asyncio.wait(self._sends, timeout=link_limits.CLOSE_TIMEOUT_S)
        self._thread.shutdown(wait=False, cancel_futures=True)

    async def _serve(self, connection: PeerConnection, member_id: int) -> None:
        loop = asyncio.get_running_loop()
        file: SnapshotFile | None = None
        try:
            request = await _receive_map(connection)
            covers_index = _number(request, "covers_index")
            file = await loop.run_in_executor(self._thread, self._snapshots.newest)
            if file is not None and self._sent.pop(member_id, None) == (file.index, file.term):
                # The member is asking again for a snapshot that it has already been sent, so it could not use that
                # copy. Check whether the local snapshot file is corrupt.
                self._thread.submit(file.close)
                await loop.run_in_executor(self._thread, self._snapshots.quarantine_corrupt)
                file = await loop.run_in_executor(self._thread, self._snapshots.newest)
            if file is None or file.index < covers_index:
                self._on_missing()
                rejection = Rejection(
                    RejectionCause.NO_SNAPSHOT,
                    f"no snapshot covering entry {covers_index} is available yet",
                )
                connection.write(encode_rejection(rejection))
                connection.close()
                return
            await self._send(connection, member_id, file)
        except (ConnectionClosed, CodecError, StorageError, OSError) as error:
            log.warning("peer.snapshot_send_failed", member=member_id, reason=str(error))
            connection.abort()
        except asyncio.CancelledError:
            connection.abort()
            raise
        except Exception as error:  # top-level handler; a failed send is not fatal
            log.critical("peer.snapshot_server_error", exc_info=error)
            connection.abort()
        finally:
            if file is not None:
                self._thread.submit(file.close)

    async def _send(self, connection: PeerConnection, member_id: int, file: SnapshotFile) -> None:
        loop = asyncio.get_running_loop()
        header = {"index": file.index, "term": file.term, "size": file.size}
        connection.write(codec.pack(header))
        offset = _number(await _receive_map(connection), "offset")
        log.info("peer.snapshot_send", member=member_id, offset=offset, **header)
        window = SendWindow()
        while offset < file.size or window.in_flight_bytes:
            length = min(window.allowance(self._now_us()), file.size - offset)
            if not length:
                await _receive_map(connection)
                window.on_acknowledged(self._now_us())
                continue
            if not self._is_awaited(member_id) and (pause_s := self._pacer.pause_s(length)):
                await asyncio.sleep(pause_s)
            chunk = await loop.run_in_executor(self._thread, file.read, offset, length)
            if len(chunk) != length:
                raise ConnectionClosed(
                    f"the snapshot file is truncated at byte {offset + len(chunk)}"
                )
            window.on_sent(length, self._now_us())
            await connection.send(chunk, link_limits.SNAPSHOT_IDLE_TIMEOUT_S)
            offset += length
            self._metrics.snapshot_bytes_sent += length
        self._sent[member_id] = (file.index, file.term)
        self._metrics.snapshots_sent += 1
        log.info("peer.snapshot_sent", member=member_id, index=file.index)
        connection.close()


def _number(value: dict[object, object], name: str) -> int:
    """Return a non-negative integer field, or raise CodecError."""
    field = value.get(name)
    if type(field) is not int or not 0 <= field < 1 << 63:
        raise CodecError(f"field {name} of the snapshot transfer message is missing or invalid")
    return field


async def _receive_map(connection: PeerConnection) -> dict[object, object]:
    """Receive a msgpack map, or raise CodecError or ConnectionClosed."""
    body = await connection.receive(
        link_limits.HELLO_BYTES_MAX, link_limits.SNAPSHOT_IDLE_TIMEOUT_S
    )
    value = codec.unpack(body)
    if not isinstance(value, dict):
        raise CodecError("the snapshot transfer message is not a map")
    return value


Connect = Callable[[int, int], Awaitable[PeerConnection]]
"""A function that opens an authenticated snapshot connection, given the member ID and the attempt number."""


class FetchFailed(Exception):
    """A snapshot fetch was aborted after several connection attempts without progress."""


class SnapshotUnavailable(Exception):
    """The sender is busy or has no suitable snapshot yet. This is transient."""


def decide_pause_s(failures: int) -> float:
    """Return how many seconds to wait before reporting a failed snapshot fetch, which delays the retry.

    The first failure is reported immediately, since another member may offer a snapshot.
    """
    if failures <= 1:
        return 0.0
    doubled = link_limits.SNAPSHOT_RETRY_S * 2.0 ** min(failures - 2, 16)
    return min(doubled, link_limits.SNAPSHOT_PAUSE_MAX_S)


class SnapshotFetcher:
    """Downloads snapshots from other members, one at a time."""

    def __init__(
        self,
        snapshots: Snapshots,
        connect: Connect,
        on_done: Callable[[SnapshotMeta | None], None],
        metrics: PeerMetrics,
        make_executor: MakeExecutor = ThreadPoolExecutor,
    ) -> None:
        self._snapshots = snapshots
        self._connect = connect
        self._on_done = on_done
        self._metrics = metrics
        self._failures = 0
        """Number of consecutive failed fetches."""
        self._last_failure = ("", 0)
        """Reason and sender of the last failure, used to suppress duplicate log lines."""
        self._task: asyncio.Task[None] | None = None
        self._thread = make_executor(1, "snapshot-fetch")
        self._waiting_since_s: float | None = None
        """The loop time since which the fetch has waited for its sender, or None while it waits for the disk."""

    @property
    def waited_s(self) -> float:
        """For how many seconds the current fetch has waited for data from its sender."""
        since_s = self._waiting_since_s
        return 0.0 if since_s is None else asyncio.get_running_loop().time() - since_s

    def start(self, sender: int, covers_index: int) -> None:
        """Start a fetch, silently canceling any fetch in progress."""
        self.cancel()
        loop = asyncio.get_running_loop()
        self._waiting_since_s = loop.time()
        self._task = loop.create_task(self._run(sender, covers_index, self._task))

    def cancel(self) -> None:
        """Cancel the fetch without reporting a result. The partial file is kept."""
        if self._task is not None:
            self._task.cancel()

    async def stop(self) -> None:
        """Cancel any fetch and stop the worker thread."""
        self.cancel()
        if self._task is not None:
            await asyncio.wait({self._task}, timeout=link_limits.CLOSE_TIMEOUT_S)
        self._thread.shutdown(wait=False, cancel_futures=True)

    async def _run(
        self, sender: int, covers_index: int, previous: asyncio.Task[None] | None
    ) -> None:
        if previous is not None and not previous.done():
            # Wait for the previous fetch, which may still be writing the partial file that the new
            # fetch will resume.
            await asyncio.wait({previous})
        if not self._failures:
            log.info("peer.snapshot_fetch", member=sender, covers_index=covers_index)
        meta: SnapshotMeta | None = None
        try:
            meta = await self._fetch(sender, covers_index)
            log.info("peer.snapshot_fetched", member=sender, index=meta.index)
        except SnapshotUnavailable as error:
            if self._is_new_failure(str(error), sender):
                log.info("peer.snapshot_unavailable", member=sender, reason=str(error))
        except (FetchFailed, StorageError, OSError) as error:
            if self._is_new_failure(str(error), sender):
                log.error("peer.snapshot_fetch_aborted", member=sender, reason=str(error))
        # Catch every error, because the Raft core must always be told that the fetch failed.
        except Exception as error:
            log.critical("peer.snapshot_fetch_error", exc_info=error)
        if meta is None:
            self._metrics.snapshot_fetches_failed += 1
            self._failures += 1
            await asyncio.sleep(decide_pause_s(self._failures))
        else:
            self._failures, self._last_failure = 0, ("", 0)
        self._on_done(meta)

    def _is_new_failure(self, reason: str, sender: int) -> bool:
        previous, self._last_failure = self._last_failure, (reason, sender)
        return previous != self._last_failure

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
                write_log = log.debug if self._failures else log.info
                write_log("peer.snapshot_interrupted", member=sender, reason=reason)
            finally:
                if connection is not None:
                    connection.abort()
            if self._metrics.snapshot_bytes_fetched > bytes_before:
                tries = 0
        raise FetchFailed(
            f"the snapshot download made no progress in {link_limits.SNAPSHOT_TRIES} attempts: {reason}"
        )

    async def _receive(self, connection: PeerConnection, covers_index: int) -> SnapshotMeta:
        connection.write(codec.pack({"covers_index": covers_index}))
        header = await _receive_map(connection)
        if "rejected" in header:
            if header["rejected"] == RejectionCause.NO_SNAPSHOT.value:
                raise SnapshotUnavailable(str(header.get("reason")))
            raise ConnectionClosed(str(header.get("reason")))
        index, term, size = (
            _number(header, "index"),
            _number(header, "term"),
            _number(header, "size"),
        )
        if index < covers_index:
            raise CodecError(
                f"the snapshot ends at entry {index}, but must cover entry {covers_index}"
            )
        receiving = self._thread.submit(self._snapshots.receive, index, term, size)
        try:
            incoming = await asyncio.wrap_future(receiving)
        except asyncio.CancelledError:
            # The worker thread may still be opening the snapshot file. Queue the close on the same thread, so that
            # it runs after the open.
            self._thread.submit(_close, receiving)
            raise
        finished = False
        try:
            await self._copy(connection, incoming, size)
            # `finish` takes over the file, so the `finally` block must not close it.
            finished = True
            return await self._in_thread(incoming.finish)
        except StorageError:
            # The partial file may be corrupt, so do not resume from it.
            await self._in_thread(incoming.abandon)
            raise
        finally:
            if not finished:
                # Close the file on the worker thread, so that the close is ordered after any write
                # in progress.
                self._thread.submit(incoming.close)

    async def _copy(
        self, connection: PeerConnection, incoming: IncomingSnapshot, size: int
    ) -> None:
        offset = incoming.offset
        connection.write(codec.pack({"offset": offset}))
        while offset < size:
            chunk = await connection.receive(
                link_limits.FRAGMENT_BYTES_MAX, link_limits.SNAPSHOT_IDLE_TIMEOUT_S
            )
            if not chunk or offset + len(chunk) > size:
                raise CodecError(
                    "received a snapshot chunk that is empty or exceeds the announced size"
                )
            await self._in_thread(incoming.add, chunk)
            offset += len(chunk)
            connection.write(codec.pack({"received": offset}))
            self._metrics.snapshot_bytes_fetched += len(chunk)

    async def _in_thread[T](self, call: Callable[..., T], *arguments: object) -> T:
        loop = asyncio.get_running_loop()
        self._waiting_since_s = None
        try:
            return await loop.run_in_executor(self._thread, call, *arguments)
        finally:
            self._waiting_since_s = loop.time()


def _close(receiving: Future[IncomingSnapshot]) -> None:
    if not receiving.cancelled() and receiving.exception() is None:
        receiving.result().close()
