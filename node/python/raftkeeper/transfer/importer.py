"""Connects to the migration target as a superuser and sends import requests.

All znodes are written to the target through this module.

See docs/design/migration.md#the-import-operation.
"""

import asyncio
import json
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final, Self

from raftkeeper._engine import IMPORT_EPOCH_BITS, next_import_epoch, zxid_after_source
from raftkeeper.client.description import read_status
from raftkeeper.client.errors import ClientError
from raftkeeper.client.session import (
    CannotWrite,
    RequestSender,
    Server,
    Session,
    SingleSession,
    UnusableServer,
    connected,
)
from raftkeeper.protocol import wire
from raftkeeper.server.basics.clock import SystemClock
from raftkeeper.transfer import import_format
from raftkeeper.transfer.import_format import Record, Result

BATCH_BYTES: Final = 256 * 1024
"""The preferred size of an import request.

Applying a request of this size blocks the target's clients for a few milliseconds.
"""
HEADER_BYTES: Final = 16
"""Size of an import request's header: xid, opcode and epoch."""
OPTIONS_BYTES_MAX: Final = 5
SPLIT_BYTES_MAX: Final = 128 * 1024
"""Maximum size of the first part of a znode's data when the znode is written in two requests."""
ATTEMPTS_MAX: Final = 10
"""Maximum number of attempts to send one import request.

A request is retried if the target rejects it because its zxid has reached a later epoch.
"""

Write = tuple[bytes, Record]
"""The encoded options of an import record, and the record."""
Guard = Callable[[RequestSender], Awaitable[object]]
"""A callback that checks, with a linearizable read, that this process still owns the import.

It raises ClientError otherwise.
"""


def connected_as_superuser(
    server: Server, timeout_s: float, on_event: Callable[[int, str], None] = lambda *_: None
) -> AbstractAsyncContextManager[Session]:
    """Open a session with a member that accepts imports from this process."""
    return connected(
        replace(server, passes_hold=True), timeout_s, on_event, partial(_authorize, server)
    )


async def _authorize(server: Server, session: Session) -> None:
    # These take 12 MiB, which a command that imports nothing should not need beside a member.
    from raftkeeper.client.admin import AdminError
    from raftkeeper.server.clients.superuser_token import read_token

    async def present(fetch: Callable[[], bytes]) -> None:
        try:
            fetched = await asyncio.to_thread(fetch)
        # The member may be restarting. Convert the error to OSError, which the caller retries.
        except AdminError as error:
            raise OSError(str(error)) from error
        await session.send_batch([wire.auth_request(wire.SUPERUSER_SCHEME, fetched)])

    if server.fetch_token is not None:
        await present(partial(server.fetch_token, session.endpoint[0]))
    if server.fetch_member_token is not None:
        member_id = json.loads((await read_status(session)).settings)["id"]
        await present(partial(server.fetch_member_token, member_id))
    status = await read_status(session)
    path, local = Path(status.token_file), session.local_server
    if not status.is_superuser and local is not None and (token := read_token(path, local)):
        await session.send_batch([wire.auth_request(wire.SUPERUSER_SCHEME, token)])
        status = await read_status(session)
    if not status.is_superuser:
        raise UnusableServer(
            "importing znodes requires a superuser, but this session is not authenticated as "
            "one. Use the credentials configured in auth.super_digest or auth.super_subject. "
            "Alternatively, run the command on a member's host as a user who can read "
            f"{status.token_file or 'its data directory'}"
        )


def check_fits(path: str, head: wire.ZnodeMetadata, request_bytes_max: int) -> None:
    """Raise ClientError if an `Importer` could not write a znode, even in two requests."""
    room = request_bytes_max - HEADER_BYTES - OPTIONS_BYTES_MAX
    room -= import_format.metadata_bytes(path, head)
    if (excess := head.stat.data_length - room) > min(room, SPLIT_BYTES_MAX):
        raise _too_large(path, excess, request_bytes_max)


class Importer:
    """Writes import records to the migration target through one session. Create it with `begin`."""

    def __init__(
        self, session: SingleSession, request_bytes_max: int, epoch: int, guard: Guard | None = None
    ) -> None:
        self.session = session
        self._guard = guard
        self._guarded_epoch = 0
        self._request_bytes_max = request_bytes_max
        self._epoch = epoch
        self._writing: list[set[str]] = []
        """One set of znode paths for each `write` call in progress."""

    @classmethod
    async def begin(
        cls, session: SingleSession, source_zxid: int, guard: Guard | None = None
    ) -> Self:
        """Create an importer and start a new import epoch on the target.

        The target then rejects any delayed import requests from earlier connections.
        """
        if guard is not None:  # the guard sends a request, which also updates `session.zxid`
            await guard(session)
        status = await read_status(session)
        # An import request from an earlier connection may still be in flight and start the next epoch. Skip that
        # epoch, so that this importer's epoch is higher.
        used = max(source_zxid + (1 << IMPORT_EPOCH_BITS), session.zxid)
        epoch = next_import_epoch(used, SystemClock.wall_ms())
        importer = cls(session, status.request_bytes_max, epoch, guard)
        await importer._send([b""])
        return importer

    async def advance(self, source_zxid: int) -> None:
        """Advance the target's zxid beyond those that a migration's source may reach if it is started again."""
        self.reserve(source_zxid)
        await self._send([b""])

    def reserve(self, source_zxid: int) -> None:
        """Make the next request do what `advance` does."""
        floor = self._epoch << IMPORT_EPOCH_BITS
        needed = zxid_after_source(floor, source_zxid, SystemClock.wall_ms())
        if needed > floor:
            self._stay_above(needed)

    def _stay_above(self, zxid: int) -> None:
        # `begin` has applied the clock. Applying it again would start an epoch every second.
        self._epoch = max(self._epoch, next_import_epoch(zxid, now_ms=0))

    def is_writing(self, path: str) -> bool:
        """Return whether this importer is currently writing `path`, and so may have caused a watch event for it.

        Completed writes need not be considered, because a watch event always arrives before the response to the
        write that caused it.
        """
        return any(path in paths for paths in self._writing)

    def is_split(self, record: Record) -> bool:
        """Return whether a record is too large for one request."""
        return len(record.body) > self._request_bytes_max - HEADER_BYTES - OPTIONS_BYTES_MAX

    async def write(self, writes: Sequence[Write]) -> list[Result]:
        """Apply records in order, and return the result of each.

        Raises:
            CannotWrite: The target is out of memory or disk space.
            ClientError: A znode is larger than the target allows.
        """
        paths = {record.path for _, record in writes}
        self._writing.append(paths)
        results = await self._write(writes)
        # Do not move this to a `finally` block. If this task is cancelled, the target still applies the writes that
        # were already sent. Their paths must stay in `_writing`, or the resulting watch events would be attributed
        # to another client.
        self._writing.remove(paths)
        return results

    async def _write(self, writes: Sequence[Write]) -> list[Result]:
        self._stay_above(max((record.zxid for _, record in writes), default=0))
        record_bytes_max = self._request_bytes_max - HEADER_BYTES - OPTIONS_BYTES_MAX
        results: list[Result] = []
        encoded: list[bytes] = []
        for options, record in writes:
            if len(record.body) <= record_bytes_max:
                encoded.append(options + record.body)
                continue
            results += await self._send(self._batches(encoded))
            results.append(
                await self._write_metadata_only(options, record)
                or await self._write_in_two(options, record, record_bytes_max)
            )
            encoded = []
        results += await self._send(self._batches(encoded))
        for (_, record), result in zip(writes, results, strict=True):
            if result[0] == wire.SYSTEM_ERROR:
                raise _out_of_space(record.path)
        return results

    def _batches(self, encoded: Sequence[bytes]) -> list[bytes]:
        bytes_max = min(BATCH_BYTES, self._request_bytes_max - HEADER_BYTES)
        return [
            b"".join(encoded[part])
            for part in wire.split_by_size(list(map(len, encoded)), bytes_max)
        ]

    async def _write_metadata_only(self, options: bytes, record: Record) -> Result | None:
        """Update only the metadata of a large znode. Return None if the target does not already hold the same data.

        This avoids `_write_in_two`, which leaves the data truncated between its two requests. Clients must not see
        truncated data when only the metadata changes, for example when a parent's sequence counter is raised.
        """
        stamp = record.digest >> import_format.STAMP_SHIFT
        if not import_format.accepts_stamp(options, stamp):
            return None
        keeping = import_format.encode_options(options[0] | import_format.KEEP_DATA, stamp)
        (result,) = await self._send([keeping + import_format.without_data(record)])
        error, _, _, digest = result
        is_other_version = error == wire.BAD_VERSION
        is_truncated = error == wire.OK and digest != record.digest
        return None if is_other_version or is_truncated else result

    async def _write_in_two(self, options: bytes, record: Record, bytes_max: int) -> Result:
        """Write a znode in two requests, because its data and metadata together exceed the request size limit."""
        excess = len(record.body) - bytes_max
        parts = import_format.split_data(record, excess)
        if parts is None or excess > SPLIT_BYTES_MAX or len(parts[0]) > bytes_max:
            raise _too_large(record.path, excess, self._request_bytes_max)
        # The second request is conditional on the record's own stamp, which NEW_WRITE would change.
        plain = bytes([options[0] & ~import_format.NEW_WRITE]) + options[1:]
        (first,) = await self._send([plain + parts[0]])
        if first[0] != wire.OK:
            return first
        flags = options[0] | import_format.APPEND
        appending = import_format.encode_options(flags, record.digest >> import_format.STAMP_SHIFT)
        ((error, _, children, digest),) = await self._send([appending + parts[1]])
        return error, first[1], children, digest

    async def _send(self, batches: Sequence[bytes]) -> list[Result]:
        results: list[Result] = []
        for _ in range(ATTEMPTS_MAX):
            epoch = self._epoch
            header = wire.request(wire.IMPORT, epoch.to_bytes(8))
            if self._guard is not None and epoch != self._guarded_epoch:
                # The guard checks that this process still owns the import. Start the new epoch first, so that a
                # process that takes over after the check must use a higher epoch. The target then rejects this
                # process's requests.
                await self.session.send_batch([header])
                await self._guard(self.session)
                self._guarded_epoch = epoch
            replies = await self.session.send_batch([header + batch for batch in batches])
            for done, (error, body) in enumerate(replies):
                if error == wire.BAD_VERSION:
                    # Another migration has started a newer epoch, or the target's clients have written their way
                    # into one. Adopt that epoch and resend the remaining batches.
                    self._epoch = max(self._epoch, self.session.zxid >> IMPORT_EPOCH_BITS)
                    batches = batches[done:]
                    break
                if error == wire.SYSTEM_ERROR:
                    raise _out_of_space("a batch of znodes")
                if error != wire.OK:
                    raise ClientError(
                        f"the target rejected an import: {wire.describe_error(error)}"
                    )
                results += import_format.parse_results(body)
            else:
                return results
        raise ClientError(
            "the import was repeatedly interrupted by other migrations into the same target; run "
            "one migration at a time"
        )


def _too_large(path: str, excess: int, request_bytes_max: int) -> ClientError:
    return ClientError(
        f"{path} needs a request of {request_bytes_max + excess} bytes, but the target accepts"
        f" at most {request_bytes_max}; raise its client.frame_bytes_max"
    )


def _out_of_space(what: str) -> CannotWrite:
    return CannotWrite(
        f"{what} cannot be written to the target: {wire.describe_error(wire.SYSTEM_ERROR)}"
    )
