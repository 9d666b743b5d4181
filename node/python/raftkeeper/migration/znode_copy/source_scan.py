"""Read-only scans of the source: for a dry run, and to verify after the cutover that nothing was missed.

The verification does not read the target, because clients may already be writing to it.
"""

from array import array
from collections.abc import Callable, Sequence

from raftkeeper.client.description import read_status
from raftkeeper.client.session import RequestSender
from raftkeeper.protocol import wire
from raftkeeper.protocol.system_paths import QUOTA, is_reserved, is_server_metadata
from raftkeeper.protocol.wire import NO_NODE, OPEN_ACL, ZnodeMetadata
from raftkeeper.transfer.counters import find_safe_counters
from raftkeeper.transfer.findings import Findings, PathReport
from raftkeeper.transfer.import_format import stamp_of
from raftkeeper.transfer.importer import check_fits
from raftkeeper.transfer.ledger import BUCKETS, Ledger, add_to_bucket
from raftkeeper.transfer.reading import PIECE_BYTES, TreeReader, select_for_copy
from raftkeeper.transfer.reconciliation import SERVER_METADATA, Reconciliation
from raftkeeper.transfer.walk import Visit, Walk, visit_all

EPHEMERAL = "ephemeral"
UNREADABLE = "unreadable (descendants cannot be counted)"
INVALID = "invalid path (descendants are not counted)"
QUOTAS = f"in {QUOTA} (the cutover copies quotas separately)"
RESERVED_PATH = "user data at a reserved path"

Heads = list[tuple[str, ZnodeMetadata]]


async def count_all(
    source: TreeReader, target: RequestSender, root: str, findings: Findings
) -> None:
    """Count what a migration would copy. Raise ClientError if a znode is too large or has no safe counter."""
    status = await read_status(target)

    def count(heads: Heads) -> None:
        findings.created += len(heads)
        for path, head in heads:
            check_fits(path, head, status.request_bytes_max)
            findings.data_bytes += head.stat.data_length

    await _scan(source, root, findings, count, check_counters=True)


async def reconcile(source: TreeReader, root: str, findings: Findings) -> None:
    """Scan the source, and store its znode counts in `findings.reconciliation`."""
    await _scan(source, root, findings, lambda _: None)


async def find_late(
    source: TreeReader, root: str, ledger: Ledger, findings: Findings, since: int
) -> tuple[list[str], int, list[str]]:
    """Find the source znodes that changed after they were copied.

    Returns:
        A tuple of the znodes whose versions differ from those copied, the number of copied znodes
        that no longer exist, and the znodes that may have lost children after the zxid `since`. The
        last group is separate because version checksums do not cover sequence counters.
    """
    sums = array("Q", bytes(8 * BUCKETS))
    parents: list[str] = []

    def add(heads: Heads) -> None:
        for path, head in heads:
            add_to_bucket(sums, path, stamp_of(path, head.stat))
            if head.stat.pzxid > since and head.stat.may_have_lost_children:
                parents.append(path)

    await _scan(source, root, findings, add, ledger)
    pairs = zip(sums, ledger.buckets(), strict=True)
    differing = {bucket for bucket, (found, recorded) in enumerate(pairs) if found != recorded}
    late: list[str] = []
    if not differing:
        return late, 0, parents
    recorded = ledger.stamps_in(differing)

    def compare(heads: Heads) -> None:
        late.extend(
            path
            for path, head in heads
            if hash(path) % BUCKETS in differing
            and recorded.pop(hash(path), 0) != stamp_of(path, head.stat)
        )

    await _scan(source, root, findings, compare, ledger)
    return late, len(recorded), parents


async def _read_heads(
    source: TreeReader, paths: Sequence[str], findings: Findings, ledger: Ledger | None
) -> dict[str, ZnodeMetadata | int]:
    """Return the ACL and Stat of each znode. The ACL may be a placeholder if `ledger` shows the znode as copied.

    The ACL of a copied znode need not be read again, because the checksum in the ledger covers the ACL version.
    Such znodes can therefore be read with multiRead, which is several times faster but cannot return ACLs.
    """
    found: dict[str, ZnodeMetadata | int] = {}
    if ledger is not None and source.dialect.has_multi_read:
        skipped = {*filter(is_reserved, paths), *filter(ledger.is_large, paths)}
        for named in filter(None, (findings.unreadable, findings.ephemerals)):
            skipped.update(filter(named.__contains__, paths))
        contents = await source.contents(
            [path for path in paths if path not in skipped], PathReport()
        )
        found = {
            path: ZnodeMetadata(OPEN_ACL, wire.parse_stat(body)) for path, body in contents.items()
        }
    others = [path for path in paths if path not in found]
    found.update(zip(others, await source.heads(others), strict=True))
    return found


async def _scan(
    source: TreeReader,
    root: str,
    findings: Findings,
    consume: Callable[[Heads], None],
    ledger: Ledger | None = None,
    *,
    check_counters: bool = False,
) -> None:
    """Pass every znode that should be copied to `consume`, and count all znodes in `findings.reconciliation`."""
    walk, account = Walk(root, include_reserved=True), Reconciliation()

    async def visit(visits: Sequence[Visit]) -> None:
        findings.seen += len(visits)
        found = await _read_heads(source, [visit.path for visit in visits], findings, ledger)
        ordinary = {path: head for path, head in found.items() if not is_reserved(path)}
        copied = select_for_copy(list(ordinary), list(ordinary.values()), findings)
        heads = {path: head for path, head in copied.items() if head is not None}
        # A znode's ACL may be readable even though its data is not. For each znode with a restricted ACL, try to
        # read the data too, and record any failure.
        protected = [path for path, head in heads.items() if head.acl != OPEN_ACL]
        for piece in wire.split_by_size(
            [heads[path].stat.data_length for path in protected], PIECE_BYTES
        ):
            await source.contents(protected[piece], findings.unreadable)
        parents = [
            path
            for path, head in found.items()
            if isinstance(head, ZnodeMetadata)
            and head.stat.children
            and (path in heads or path not in ordinary)
        ]
        listed = await source.names(parents, findings.unreadable)
        if check_counters:
            await find_safe_counters(source, heads, listed, findings)
        for path, names in listed.items():
            walk.enter(path, names, is_new=False)
        if findings.unreadable:
            heads = {path: head for path, head in heads.items() if path not in findings.unreadable}
        consume(list(heads.items()))
        skipped = {p: head for p, head in found.items() if p not in heads and head != NO_NODE}
        account.source += len(heads) + len(skipped)
        account.copied += len(heads)
        for path, head in skipped.items():
            reason = _why_skipped(path, head, findings)
            account.skipped[reason] += 1
            if reason == RESERVED_PATH:
                findings.reserved.add(path)

    await visit_all(walk, visit)
    findings.reconciliation = account


def _why_skipped(path: str, head: ZnodeMetadata | int, findings: Findings) -> str:
    """Return the reason why an existing znode is not copied."""
    if not isinstance(head, ZnodeMetadata) or path in findings.unreadable:
        return UNREADABLE
    if path in findings.invalid:
        return INVALID
    if head.stat.is_ephemeral:
        return EPHEMERAL
    if is_server_metadata(path, head.stat.czxid) or (path == QUOTA and not head.stat.mzxid):
        return SERVER_METADATA
    is_quota = path.endswith(("/zookeeper_limits", "/zookeeper_stats")) or not head.stat.data_length
    return QUOTAS if is_quota and path.startswith(f"{QUOTA}/") else RESERVED_PATH
