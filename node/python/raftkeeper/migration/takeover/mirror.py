"""Keeps a held target equal to a `Shadow`, and releases it (docs/design/migration.md#the-import-record).

A batch of changes is kept until the target has confirmed every record. After a lost connection, the batch is sent again
in a new import epoch, which is safe because it is idempotent. If the shadow is new, or the target has had a forced
recovery, the mirror closes the imported sessions, deletes the znodes that the shadow lacks, and sends everything.
"""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import replace
from typing import Final

from raftkeeper.client.description import read_status
from raftkeeper.client.errors import ClientError, ConnectionLost
from raftkeeper.client.session import CONNECT_S, CannotReach, RequestSender, Server, Session
from raftkeeper.migration.supervision.ownership import (
    ATTEMPTS_MAX,
    CONNECT_TIMEOUT_S,
    RESUME,
    AlreadyComplete,
    Ownership,
    Superseded,
)
from raftkeeper.migration.takeover.missing_sessions import ImportedSessions
from raftkeeper.migration.takeover.shadow import Shadow
from raftkeeper.protocol import wire
from raftkeeper.protocol.addresses import format_address
from raftkeeper.protocol.import_record import Phase
from raftkeeper.protocol.system_paths import CONFIG, IMPORT_RECORD, QUOTA, ZOOKEEPER
from raftkeeper.text.wording import duration
from raftkeeper.transfer import import_format
from raftkeeper.transfer.findings import PathReport
from raftkeeper.transfer.import_format import CONTROL, Record
from raftkeeper.transfer.importer import BATCH_BYTES, Importer, Write, connected_as_superuser
from raftkeeper.transfer.preparation import check_is_empty
from raftkeeper.transfer.reading import TreeReader
from raftkeeper.transfer.walk import CHUNK_ZNODES, Walk

__all__ = ["AlreadyComplete", "Mirror", "ReleaseUnknown", "check_target", "mirroring"]

ROUND_BYTES: Final = 4 * BATCH_BYTES
"""The amount of znodes in flight. Encoding it delays the source's connection by a few milliseconds."""
RECONNECT_S: Final = 0.05
"""The pause between attempts to reach the target. It is short, because the source may be stopped."""

_SYSTEM_PATHS: Final = frozenset({ZOOKEEPER, QUOTA, CONFIG, IMPORT_RECORD})
_WRITE, _DELETE = bytes([0]), bytes([import_format.DELETE])


class ReleaseUnknown(ClientError):
    """The target may have been released, so the source must stay stopped. `Mirror.revoke` finds out."""


async def check_target(target: Server, *, resume: bool) -> bool:
    """Check that the target accepts this migration, without writing. Return whether it has an unfinished one.

    Raises:
        AlreadyComplete: The target has been released.
        ClientError: The target is unreachable or not empty, or the credentials are not a superuser's.
    """
    is_unfinished = True

    async def check_empty(session: RequestSender, advice: str) -> None:
        nonlocal is_unfinished
        is_unfinished = False
        await _check_empty(session, advice)

    if not await Ownership(target, "/").acquire(check_empty, dry_run=True, timeout_s=CONNECT_S):
        raise AlreadyComplete
    if is_unfinished and not resume:
        raise ClientError(f"the target has an unfinished migration. {RESUME}")
    return is_unfinished


@asynccontextmanager
async def mirroring(
    target: Server, notify: Callable[[str], None], *, resume: bool
) -> AsyncIterator[Mirror]:
    """Take over the import and hold the target. No earlier process can release it afterward.

    The target stays held unless `Mirror.release` is called. See `check_target` for the errors.
    """
    await check_target(target, resume=resume)
    ownership = Ownership(target, "/")
    if not await ownership.acquire(_check_empty):
        raise AlreadyComplete
    mirror = Mirror(ownership, notify)
    try:
        await mirror.hold()
        yield mirror
    finally:
        await mirror.close()


class Mirror:
    """The connection to a held target. Use `mirroring` to create it.

    Each `timeout_s` limits the time without progress. A call that exceeds it raises CannotReach.
    """

    def __init__(self, ownership: Ownership, notify: Callable[[str], None]) -> None:
        self._ownership = ownership
        self._notify = notify
        self._target = ownership.target
        self._cluster_id = ""
        self._lock = asyncio.Lock()
        self._stack = AsyncExitStack()
        self._session: Session | None = None
        self._importer: Importer | None = None
        self._extend_deadline: Callable[[], None] = lambda: None
        self._shadow: Shadow | None = None
        """The shadow whose journal, after `_unconfirmed`, holds all that the target lacks."""
        self._unconfirmed: deque[list[Write]] = deque()
        self._reported: tuple[Phase, int, str] = ("copying", 0, "")
        self.imported = ImportedSessions()
        self.release_sent_at: float | None = None
        """The event loop's time of the first attempt to release. Imported sessions may have been aging since."""

    async def hold(self) -> None:
        """Keep clients out of the target."""
        await self._run(self._reset, CONNECT_TIMEOUT_S)

    async def push(self, shadow: Shadow, timeout_s: float = CONNECT_TIMEOUT_S) -> None:
        """Return once the target has committed all that was applied to `shadow` before this call.

        Transactions may be applied meanwhile. The call can be cancelled and repeated.
        """
        await self._run(lambda importer: self._push(importer, shadow), timeout_s)

    async def report(self, phase: Phase, znodes: int, message: str) -> None:
        """Write the progress into the import record, if the target is connected."""
        if self._importer is not None and (progress := (phase, znodes, message)) != self._reported:
            with suppress(ClientError, TimeoutError):  # `push` reports a lasting failure
                async with asyncio.timeout(CONNECT_S):
                    await self._ownership.report(self._importer.session, *progress)
                self._reported = progress

    async def release(
        self, shadow: Shadow, summary: str, timeout_s: float = CONNECT_TIMEOUT_S
    ) -> None:
        """Send the last changes of `shadow`, which must not change any more, and admit clients.

        Raises:
            ReleaseUnknown: The outcome is unknown, as it is if this call is cancelled.
            Superseded: Another process owns the import.
            ClientError: The target was not released.
        """
        is_sent = False

        async def attempt(importer: Importer) -> None:
            nonlocal is_sent
            await self._push(importer, shadow)
            importer.reserve(shadow.zxid)  # elections since the first push have used some of it
            contents = shadow.state.contents()
            is_sent = True
            if self.release_sent_at is None:
                self.release_sent_at = asyncio.get_running_loop().time()
            await self._ownership.release(importer, shadow.znodes, summary, shadow.zxid, contents)

        shadow.verify()
        shadow.state.end_dead_sessions()
        try:
            await self._run(attempt, timeout_s)
        except AlreadyComplete as complete:
            if not complete.is_own:
                raise
        except ClientError as error:
            if is_sent and not isinstance(error, Superseded):
                raise ReleaseUnknown(f"the release was not confirmed: {error}") from error
            raise

    async def revoke(self, timeout_s: float = CONNECT_TIMEOUT_S) -> None:
        """Ensure that the target is not released, and that no release that was sent can still be applied.

        Raises:
            AlreadyComplete: The target has been released.
            Superseded: Another process owns the import.
            ReleaseUnknown: The target did not respond.
        """

        async def attempt(importer: Importer) -> None:
            # A release names the version of the record, which this write changes.
            await self._ownership.report(importer.session, *self._reported)

        try:
            await self._run(attempt, timeout_s)
        except Superseded:
            raise
        except ClientError as error:
            raise ReleaseUnknown(f"cannot tell whether the target was released: {error}") from error

    async def count_awaited(self) -> dict[int, int]:
        """Return how many imported sessions have not resumed, by their timeout in milliseconds.

        Raises:
            ClientError: The target is unreachable.
        """
        for _ in range(ATTEMPTS_MAX):
            if self._session is None or self._session.is_lost:
                await self._disconnect()
                connection = connected_as_superuser(self._target, CONNECT_S)
                self._session = await self._stack.enter_async_context(connection)
            with suppress(ConnectionLost):
                return (await read_status(self._session, counts_awaited=True)).awaited
        raise CannotReach(f"the connection to the target was lost {ATTEMPTS_MAX} times")

    async def conclude(self, phase: Phase, message: str) -> None:
        """Record whether the clients arrived."""
        await self._ownership.conclude(phase, message)

    async def close(self) -> None:
        """End the session with the target."""
        self._session = self._importer = None
        await self._stack.aclose()

    async def _run(self, work: Callable[[Importer], Awaitable[None]], timeout_s: float) -> None:
        """Call `work`, and again on a new connection whenever one is lost."""
        now, reason = asyncio.get_running_loop().time, "no response"
        try:
            async with asyncio.timeout(timeout_s) as deadline, self._lock:
                self._extend_deadline = lambda: deadline.reschedule(now() + timeout_s)
                while True:
                    try:
                        return await work(self._importer or await self._connect())
                    except (ConnectionLost, CannotReach) as error:
                        reason = str(error) or "the connection was lost"
                        if self._importer is not None:
                            self._notify("lost the connection to the target; reconnecting")
                        await self._disconnect()
                        await asyncio.sleep(RECONNECT_S)
        except TimeoutError:
            await self._disconnect()
            raise CannotReach(
                f"the target made no progress for {duration(timeout_s * 1000)}: {reason}"
            ) from None

    async def _connect(self) -> Importer:
        await self._disconnect()  # an earlier call may have been cancelled while it connected
        target = self._target
        # Start with another member next time, in case this one hangs.
        first, *others = (format_address(*endpoint) for endpoint in target.endpoints())
        self._target = replace(target, addresses=",".join([*others, first]))
        self._session = await self._stack.enter_async_context(connected_as_superuser(target, 0))
        cluster_id = (await read_status(self._session)).cluster_id
        if cluster_id != self._cluster_id:  # a forced recovery may have lost confirmed changes
            self._cluster_id, self._shadow = cluster_id, None
        self._importer = await Importer.begin(self._session, 0, self._ownership.check)
        return self._importer

    async def _disconnect(self) -> None:
        if self._session is not None:
            self._session.abort()
        await self.close()

    async def _push(self, importer: Importer, shadow: Shadow) -> None:
        is_last = False
        while self._unconfirmed or not is_last:
            if self._shadow is not shadow:
                shadow.verify()
                await self._reset(importer)
                await importer.advance(shadow.zxid)
                shadow.state.begin_journal()
                await self._prune(importer, shadow)
                self._shadow = shadow
            elif self._unconfirmed:
                await self._write(importer, self._unconfirmed[0])
                self._unconfirmed.popleft()
            elif (changes := shadow.state.take_changes(ROUND_BYTES)) is None:
                self._notify("the target has fallen too far behind; copying all znodes again")
                self._shadow = None
            else:
                deleted, sessions, written, is_last = changes
                znodes = list(map(Record._make, written))
                self.imported.record(deleted, sessions, znodes)
                # Separate batches, because a deletion cannot be repeated once its znode has been created again.
                batches = (
                    [(_DELETE, import_format.encode_deletion(path)) for path in deleted],
                    [(CONTROL, import_format.encode_session(*session)) for session in sessions],
                    [(_WRITE, record) for record in znodes],
                )
                self._unconfirmed.extend(filter(None, batches))

    async def _reset(self, importer: Importer) -> None:
        self._shadow = None
        self._unconfirmed.clear()
        self.imported = ImportedSessions()
        await self._write(importer, [(CONTROL, import_format.HOLD)])

    async def _prune(self, importer: Importer, shadow: Shadow) -> None:
        """Delete the target's znodes that the shadow lacks. The journal covers those that it loses meanwhile."""
        walk, reader = Walk("/", include_reserved=True), TreeReader(importer.session)
        extra: set[str] = set()
        while paths := [visit.path for visit in walk.take()]:
            extra.update(
                path
                for path in paths
                if path not in _SYSTEM_PATHS
                and (path.rpartition("/")[0] in extra or not shadow.state.contains(path))
            )
            for parent, names in (await reader.names(paths, PathReport())).items():
                walk.enter(parent, names, is_new=False)
            self._extend_deadline()
        doomed = sorted(extra, reverse=True)
        for start in range(0, len(doomed), CHUNK_ZNODES):
            records = map(import_format.encode_deletion, doomed[start : start + CHUNK_ZNODES])
            await self._write(importer, [(_DELETE, record) for record in records])

    async def _write(self, importer: Importer, writes: Sequence[Write]) -> None:
        results = await importer.write(writes)
        for (_, record), (error, _, _, digest) in zip(writes, results, strict=True):
            if error != wire.OK or digest != record.digest:
                why = wire.describe_error(error) if error else "it stored different values"
                raise ClientError(f"cannot write {record.path} to the target: {why}")
        self._extend_deadline()


async def _check_empty(target: RequestSender, advice: str) -> None:
    await check_is_empty(target, target, "/", advice)
