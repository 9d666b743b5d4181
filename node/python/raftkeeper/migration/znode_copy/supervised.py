"""Runs a znode copy so that the process can be killed and restarted at any time.

The import takes effect at most once. See the `ownership` module.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Collection
from contextlib import asynccontextmanager, suppress
from functools import partial

from raftkeeper.client.errors import ClientError, ConnectionLost
from raftkeeper.client.session import CannotReach, RequestSender, SingleSession, connected
from raftkeeper.migration.supervision.client_settings import Objection
from raftkeeper.migration.supervision.ownership import (
    ALREADY_COMPLETE,
    CONNECT_TIMEOUT_S,
    REPORT_S,
    Ownership,
)
from raftkeeper.migration.supervision.preflight import Preflight
from raftkeeper.migration.znode_copy.phases import FIRST_CONNECT_TIMEOUT_S, ZnodeCopy
from raftkeeper.migration.znode_copy.source_scan import count_all
from raftkeeper.protocol.import_record import Phase
from raftkeeper.transfer.findings import Findings, Outcome
from raftkeeper.transfer.importer import connected_as_superuser
from raftkeeper.transfer.preparation import check_is_empty, copy_once
from raftkeeper.transfer.quotas import read_quotas, write_quotas
from raftkeeper.transfer.reading import Dialect, TreeReader

Progress = Callable[[], tuple[Phase, int, str]]


async def run_copy(migration: ZnodeCopy, preflight: Preflight) -> str:
    """Claim the import record, run the migration and, if the copy is verified, mark the import as complete.

    Returns:
        A summary or `ALREADY_COMPLETE` if the import is complete, and otherwise ''. See `migration.outcome`.

    Raises:
        ClientError: The migration failed.
    """
    options = migration.options
    ownership = Ownership(options.target, options.root)

    async def check_empty(target: RequestSender, advice: str) -> None:
        await migration.check_source()
        async with connected(options.source, FIRST_CONNECT_TIMEOUT_S) as source:
            await check_is_empty(source, target, options.root, advice)

    def progress() -> tuple[Phase, int, str]:
        phase, message = preflight.progress(migration.state())
        if problem := migration.outcome.findings.first_problem():
            message = f"{message}; the cutover will fail because {problem}"
        if migration.changes.writers_stopped:
            phase = "cutting over"
        return phase, migration.znodes, message

    async def inspect() -> list[Objection]:
        shared = await preflight.inspect(migration.outcome.findings.schemes)
        return [*migration.objections(), *shared]

    if not await ownership.acquire(check_empty, resume=options.resume, dry_run=options.dry_run):
        return ALREADY_COMPLETE
    if options.dry_run:
        await migration.run()
        preflight.require(await inspect())
        return ""
    async with _reporting(ownership, progress, preflight.notify):
        # The copy repeats the check after a lost connection, and the preflight then probes for itself.
        with suppress(ConnectionLost):
            # The check counts the source's connections, and could find those of the probe still closing.
            await migration.check_source()
            await preflight.probe_before_copy()
        outcome = await migration.run(ownership.check, partial(preflight.permits, inspect))
    if not outcome.is_done:
        return ""
    summary = _summarize(options.source.addresses, migration.znodes, outcome.findings)
    await ownership.complete(migration.znodes, summary)
    return summary


async def import_tree(
    tree: SingleSession,
    ownership: Ownership,
    preflight: Preflight,
    *,
    schemes: Collection[str],
    origin: str,
    dry_run: bool = False,
) -> str:
    """Copy a tree that no longer changes, verify the copy and mark the import as complete. Return a summary."""
    root, findings = ownership.root, Findings()
    if not await ownership.acquire(
        lambda target, advice: check_is_empty(tree, target, root, advice), dry_run=dry_run
    ):
        return ALREADY_COMPLETE
    preflight.require(await preflight.inspect(schemes))
    if dry_run:
        async with connected_as_superuser(ownership.target, CONNECT_TIMEOUT_S) as target:
            await count_all(TreeReader(tree, Dialect(reveals_types=True)), target, root, findings)
        if findings.invalid:
            raise ClientError(
                "\n".join(
                    [f"{origin} has paths that RaftKeeper rejects:", *findings.invalid.lines()]
                )
            )
        return f"{origin} can be imported; nothing was written"

    def copied() -> int:
        return findings.seen - len(findings.ephemerals)

    def progress() -> tuple[Phase, int, str]:
        return "cutting over", copied(), f"copying {origin}"

    try:
        async with (
            _reporting(ownership, progress, preflight.notify),
            connected_as_superuser(ownership.target, CONNECT_TIMEOUT_S) as target,
        ):
            await copy_once(tree, target, root, findings=findings, guard=ownership.check)
            quotas = await read_quotas(TreeReader(tree), root)
            await write_quotas(target, quotas, findings.unwritten)
    except ConnectionLost as error:
        raise ClientError("the connection to the target was lost") from error
    if problem := findings.first_problem():
        raise ClientError(f"the copy is incomplete: {problem}")
    summary = _summarize(origin, copied(), findings)
    await ownership.complete(copied(), summary)
    return summary


async def _report(ownership: Ownership, progress: Progress, notify: Callable[[str], None]) -> None:
    """Write the progress into the import record whenever it changes. A failure here does not stop the import."""
    reported = None
    try:
        while True:
            with suppress(ConnectionLost, CannotReach):
                async with connected_as_superuser(ownership.target, CONNECT_TIMEOUT_S) as session:
                    while True:
                        if (current := progress()) != reported:
                            await ownership.report(session, *current)
                            reported = current
                        await asyncio.sleep(REPORT_S)
            await asyncio.sleep(REPORT_S)
    except ClientError as error:
        notify(f"no longer reporting progress: {error}")


@asynccontextmanager
async def _reporting(
    ownership: Ownership, progress: Progress, notify: Callable[[str], None]
) -> AsyncIterator[None]:
    reporter = asyncio.create_task(_report(ownership, progress, notify))
    try:
        yield
    finally:
        reporter.cancel()
        await asyncio.gather(reporter, return_exceptions=True)


def why_unverified(outcome: Outcome) -> str:
    """Return in one line why a cutover failed."""
    if problem := outcome.findings.first_problem():
        return f"the copy is incomplete: {problem}"
    cutover = outcome.cutover
    if cutover is not None and cutover.late:
        path, reason = next(iter(cutover.late.paths.items()))
        return f"{path} was {reason}; stop all writers of the source first"
    if cutover is not None and cutover.source_digest != cutover.target_digest:
        return f"the digests differ: source {cutover.source_digest:016x}, target {cutover.target_digest:016x}"
    return "the final scan of the source did not finish"


def _summarize(origin: str, znodes: int, findings: Findings) -> str:
    parts = [f"{znodes:,} znodes were copied and verified"]
    if findings.ephemerals:
        parts.append(f"{len(findings.ephemerals):,} ephemeral znodes were skipped")
    return "; ".join([*parts, *findings.warnings().values(), f"the source was {origin}"])
