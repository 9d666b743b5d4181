"""Ensures that only one process at a time imports into an ensemble, and that a finished import never runs again.

An import overwrites the target, so it must never run once clients use the target. A supervisor such as Kubernetes
cannot guarantee this. It may rerun a finished command, and a process on a partitioned machine may outlive its
replacement.

Each process therefore claims the import record, a znode on the target, with compare-and-swap, and then starts a new
import epoch. The target rejects requests from earlier epochs. In each new epoch, `Importer` checks that it still
owns the record before it sends any znode. Once the record is marked complete, it can be claimed again only for a
subtree that is empty on the target. The request that completes the record also lifts the target's hold, if it has one.
"""

import secrets
import socket
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from typing import Final

from raftkeeper.client.errors import ClientError, ConnectionLost
from raftkeeper.client.session import CONNECT_S, CannotReach, RequestSender, Server, SingleSession
from raftkeeper.protocol import wire
from raftkeeper.protocol.import_record import ImportRecord, Phase
from raftkeeper.protocol.system_paths import IMPORT_RECORD
from raftkeeper.transfer import import_format
from raftkeeper.transfer.importer import Importer, connected_as_superuser

CONNECT_TIMEOUT_S: Final = 60.0
ATTEMPTS_MAX: Final = 10
"""Maximum number of attempts to write the import record. Lost connections and write conflicts are retried."""
REPORT_S: Final = 2.0
"""Minimum interval between progress reports, each of which is a write to the target."""
MESSAGE_CHARACTERS_MAX: Final = 1000
ALREADY_COMPLETE: Final = "the target has already completed this migration; nothing was written"
USE_EMPTY_TARGET: Final = "Use an empty target, or select another subtree with --path"
RESUME: Final = (
    "To continue the unfinished migration, add --resume, which overwrites znodes that differ and"
    " deletes those that are not in the source"
)


class Superseded(ClientError):
    """Another process has taken over the import."""


class AlreadyComplete(Superseded):
    """The import is complete, so clients may be using the target. `is_own` tells whether this process completed it."""

    def __init__(self, message: str = ALREADY_COMPLETE, *, is_own: bool = False) -> None:
        super().__init__(message)
        self.is_own = is_own


class Ownership:
    """This process's permission to import the subtree at `root` into `target`."""

    def __init__(self, target: Server, root: str) -> None:
        self.target = target
        self.root = root
        self._initial = ImportRecord(f"{socket.gethostname()}/{secrets.token_hex(8)}", root)

    async def acquire(
        self,
        check_empty: Callable[[RequestSender, str], Awaitable[None]],
        *,
        resume: bool = True,
        dry_run: bool = False,
        timeout_s: float = CONNECT_TIMEOUT_S,
    ) -> bool:
        """Start the import, or take it over from an earlier process. Return False if it is already complete.

        Args:
            check_empty: Raises an error if the target has data under `root`. Its second argument is the advice for
                the user. It is skipped only if an import of `root` is resumed.
            resume: Continue the recorded import of `root`, if there is one.
            dry_run: Only run the checks.
            timeout_s: How long the target may be unreachable if `resume` is set.
        """

        async def attempt(session: RequestSender) -> bool:
            record, version = await read_record(session)
            if record is None or (record.is_released and record.path != self.root):
                await check_empty(session, USE_EMPTY_TARGET)
            elif record.path != self.root:
                raise ClientError(
                    f"the target has an unfinished migration of {record.path}, not of {self.root}. Finish it"
                    f" first, or abandon it by deleting {IMPORT_RECORD} as a superuser. That does not lift a hold"
                )
            elif not resume:
                await check_empty(session, USE_EMPTY_TARGET if record.is_released else RESUME)
            elif record.is_released:
                return False
            if not dry_run:
                await _write(session, self._initial, version)
            return True

        # A first attempt fails sooner, because the address may be wrong.
        return await self._retry(attempt, timeout_s if resume else CONNECT_S)

    async def check(self, session: RequestSender) -> int:
        """Return the znode version of the import record. Raise Superseded unless this process may still write."""
        record, version = await read_record(session)
        if record is None:
            raise Superseded(f"another client deleted the import record {IMPORT_RECORD}")
        is_own = record.importer == self._initial.importer
        if record.is_released:
            raise AlreadyComplete(f"the import was completed by {record.importer}", is_own=is_own)
        if not is_own:
            raise Superseded(f"the import was taken over by {record.importer}")
        return version

    async def report(self, session: RequestSender, phase: Phase, znodes: int, message: str) -> None:
        """Write the progress into the import record.

        Raises:
            Superseded: Another process has taken over.
            ConnectionLost: The record may not have been written.
        """
        message = message[:MESSAGE_CHARACTERS_MAX]
        record = replace(self._initial, phase=phase, znodes=znodes, message=message)
        await _write(session, record, await self.check(session))

    async def complete(self, znodes: int, message: str) -> None:
        """Mark the import as complete, permanently. This process must not write afterward."""

        async def attempt(session: SingleSession) -> bool:
            await self.release(await Importer.begin(session, 0, self.check), znodes, message)
            return True

        try:
            await self._retry(attempt, CONNECT_TIMEOUT_S)
        except AlreadyComplete as complete:  # the response to an earlier attempt may have been lost
            if not complete.is_own:
                raise

    async def release(
        self,
        importer: Importer,
        znodes: int,
        message: str,
        zxid: int = 0,
        contents: tuple[int, int] = (0, 0),
    ) -> None:
        """Make one attempt to complete the record and lift the hold. `encode_release` describes the last arguments."""
        message = message[:MESSAGE_CHARACTERS_MAX]
        _, sessions = contents
        # With sessions, the migration is complete only when `conclude` has recorded that their clients arrived.
        phase: Phase = "released" if sessions else "complete"
        data = replace(self._initial, phase=phase, znodes=znodes, message=message).encode()
        record = import_format.encode_release(
            data, await self.check(importer.session), zxid, contents
        )
        ((error, *_),) = await importer.write([(import_format.CONTROL, record)])
        if error == wire.RUNTIME_INCONSISTENCY:
            raise ClientError(
                f"the target does not have exactly the source's {contents[0]:,} znodes and {contents[1]:,} sessions,"
                " so another superuser has changed it. Run the migration again with --resume"
            )
        _check_written(error)

    async def conclude(self, phase: Phase, message: str) -> None:
        """Record whether the clients arrived after this process's release."""

        async def attempt(session: RequestSender) -> bool:
            record, version = await read_record(session)
            if record and record.is_released and record.importer == self._initial.importer:
                text = message[:MESSAGE_CHARACTERS_MAX]
                await _write(session, replace(record, phase=phase, message=text), version)
            return True

        await self._retry(attempt, CONNECT_TIMEOUT_S)

    async def _retry(
        self, attempt: Callable[[SingleSession], Awaitable[bool]], timeout_s: float
    ) -> bool:
        for _ in range(ATTEMPTS_MAX):
            try:
                async with connected_as_superuser(self.target, timeout_s) as session:
                    return await attempt(session)
            except ConnectionLost:
                continue
        raise ClientError(
            f"cannot update {IMPORT_RECORD} on the target: each of {ATTEMPTS_MAX} attempts lost its "
            "connection or conflicted with another writer"
        )


async def read_record(session: RequestSender) -> tuple[ImportRecord | None, int]:
    """Return the latest import record and its znode version, or (None, -1) if there is none."""
    _, (error, body) = await session.send_batch(
        [
            wire.path_request(wire.SYNC, IMPORT_RECORD),
            wire.read_request(wire.GET_DATA, IMPORT_RECORD),
        ]
    )
    if error == wire.NO_NODE:
        return None, -1
    record = ImportRecord.decode(wire.parse_data(body)) if error == wire.OK else None
    if record is None:
        why = wire.describe_error(error) if error else "it is not an import record"
        raise ClientError(f"cannot read {IMPORT_RECORD} on the target: {why}")
    return record, wire.parse_stat(body).version


async def is_complete(target: Server, root: str) -> bool:
    """Return whether the target is reachable, and has completed an import of `root` with no clients missing."""
    with suppress(CannotReach):
        async with connected_as_superuser(target, CONNECT_S) as session:
            record, _ = await read_record(session)
        return record is not None and (record.path, record.phase) == (root, "complete")
    return False


async def _write(session: RequestSender, record: ImportRecord, version: int) -> None:
    """Write the import record with compare-and-swap on `version`."""
    if version < 0:
        request = wire.create_request(IMPORT_RECORD, wire.Znode(record.encode(), wire.READ_ACL))
    else:
        request = wire.set_data_request(IMPORT_RECORD, record.encode(), version)
    ((error, _),) = await session.send_batch([request])
    _check_written(error)


def _check_written(error: int) -> None:
    """Raise the error of a write to the import record. A conflict raises ConnectionLost, so that the caller retries."""
    if error in {wire.BAD_VERSION, wire.NODE_EXISTS}:
        raise ConnectionLost
    if error != wire.OK:
        raise ClientError(f"cannot write {IMPORT_RECORD}: {wire.describe_error(error)}")
