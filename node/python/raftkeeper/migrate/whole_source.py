"""Goes through the source alone: before a migration to see what there is, after it to see that nothing was missed.

The target is not asked at the end: its new writers may be at work by then.
"""

from array import array
from collections.abc import Awaitable, Callable, Sequence

from raftkeeper.migrate.findings import Findings
from raftkeeper.migrate.ledger import BUCKETS, Ledger, add_to_bucket, digest_of
from raftkeeper.migrate.reading import (
    Head,
    cut,
    pick_copied,
    read_data,
    read_heads,
    read_names,
)
from raftkeeper.migrate.session import AnswerSource
from raftkeeper.migrate.walk import Visit, Walk, visit_all
from raftkeeper.migrate.wire import NO_NODE, OPEN_ACL
from raftkeeper.server.reconciliation import SERVER_METADATA, Reconciliation
from raftkeeper.server.system_paths import QUOTA, is_reserved, is_server_metadata

EPHEMERAL = "ephemeral"
UNREADABLE = "unreadable (descendants cannot be counted)"
QUOTAS = f"in {QUOTA} (set any quotas again on the target)"
RESERVED_PATH = "user data at a reserved path"

Heads = list[tuple[str, Head]]


async def count_all(source: AnswerSource, top: str, findings: Findings) -> None:
    """What a migration would copy. Data are read only where that may be forbidden."""

    async def count(heads: Heads) -> None:
        protected = [(path, head) for path, head in heads if head.acl != OPEN_ACL]
        for piece in cut([head.stat.data_length for _, head in protected]):
            await read_data(source, protected[piece], findings.unreadable)
        findings.created += len(heads)
        findings.data_bytes += sum(head.stat.data_length for _, head in heads)

    await _go_through(source, top, findings, count)


async def reconcile(source: AnswerSource, top: str, findings: Findings) -> None:
    """Count the source's znodes into `findings.reconciliation`, without reading their data."""
    await _go_through(source, top, findings, None)


async def find_late(
    source: AnswerSource, top: str, ledger: Ledger, findings: Findings
) -> tuple[list[str], int]:
    """Znodes that are not as the ledger has them, and how many of its own are gone."""
    sums = array("Q", bytes(8 * BUCKETS))
    await _read_digests(source, top, findings, lambda p, digest: add_to_bucket(sums, p, digest))
    pairs = zip(sums, ledger.buckets(), strict=True)
    differing = {bucket for bucket, (found, noted) in enumerate(pairs) if found != noted}
    late: list[str] = []
    if not differing:
        return late, 0
    noted = ledger.entries_in(differing)

    def compare(path: str, digest: int) -> None:
        if hash(path) % BUCKETS in differing and noted.pop(hash(path), 0) != digest:
            late.append(path)

    await _read_digests(source, top, findings, compare)
    return late, len(noted)


async def _read_digests(
    source: AnswerSource, top: str, findings: Findings, note: Callable[[str, int], None]
) -> None:
    async def read(heads: Heads) -> None:
        for piece in cut([head.stat.data_length for _, head in heads]):
            data = await read_data(source, heads[piece], findings.unreadable)
            for path, head in heads[piece]:
                if path in data:
                    note(path, digest_of(path, data[path], head.acl))

    await _go_through(source, top, findings, read)


async def _go_through(
    source: AnswerSource,
    top: str,
    findings: Findings,
    use: Callable[[Heads], Awaitable[None]] | None,
) -> None:
    """Pass every znode that is copied to `use`, and account for all znodes in `findings.reconciliation`."""
    walk, account = Walk(top, visits_reserved=True), Reconciliation()

    async def visit(visits: Sequence[Visit]) -> None:
        paths = [visit.path for visit in visits]
        findings.seen += len(paths)
        found = dict(zip(paths, await read_heads(source, paths), strict=True))
        ordinary = {path: head for path, head in found.items() if not is_reserved(path)}
        copied = pick_copied(list(ordinary), list(ordinary.values()), findings)
        heads = [(path, head) for path, head in copied.items() if head is not None]
        if use is not None:
            await use(heads)
        parents = [
            path
            for path, head in found.items()
            if isinstance(head, Head)
            and head.stat.children
            and (copied.get(path) or path not in ordinary)
        ]
        for path, names in (await read_names(source, parents, findings.unreadable)).items():
            walk.enter(path, names, is_new=False)
        existing = {path: head for path, head in found.items() if head != NO_NODE}
        account.source += len(existing)
        account.copied += sum(path not in findings.unreadable for path, _ in heads)
        for path, head in existing.items():
            if reason := _why_skipped(path, head, findings):
                account.skipped[reason] += 1
                if reason == RESERVED_PATH:
                    findings.reserved.add(path)

    await visit_all(walk, visit)
    findings.reconciliation = account


def _why_skipped(path: str, head: Head | int, findings: Findings) -> str:
    """Return the reason why an existing znode is not copied, or '' if it is."""
    if not isinstance(head, Head) or path in findings.unreadable:
        return UNREADABLE
    if head.stat.owner:
        return EPHEMERAL
    if is_server_metadata(path, head.stat.czxid) or (path == QUOTA and not head.stat.mzxid):
        return SERVER_METADATA
    if not is_reserved(path):
        return ""
    is_quota = path.endswith(("/zookeeper_limits", "/zookeeper_stats")) or not head.stat.data_length
    return QUOTAS if is_quota and path.startswith(f"{QUOTA}/") else RESERVED_PATH
