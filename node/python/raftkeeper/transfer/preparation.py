"""Preflight checks, and the one-off copy of an import from files."""

from raftkeeper.client.errors import ClientError
from raftkeeper.client.session import RequestSender, SingleSession
from raftkeeper.protocol import wire
from raftkeeper.protocol.paths import ancestors_of, child_path, why_invalid
from raftkeeper.protocol.system_paths import RESERVED, ZOOKEEPER, is_reserved
from raftkeeper.protocol.wire import ZnodeMetadata
from raftkeeper.transfer.findings import Findings, PathReport
from raftkeeper.transfer.importer import Guard, Importer
from raftkeeper.transfer.ledger import Ledger
from raftkeeper.transfer.reading import Dialect, TreeReader
from raftkeeper.transfer.tree_copy import TreeCopy


def check_path(path: str) -> None:
    """Raise ClientError unless `path` is a valid znode path that is not reserved."""
    reason = "it is reserved" if is_reserved(path) else why_invalid(path)
    if reason:
        reserved = ", ".join(RESERVED)
        raise ClientError(
            f"cannot copy {path!r}: {reason}; expected an absolute znode path that is not under {reserved}"
        )


async def _find_existing(source: RequestSender, target: RequestSender, root: str) -> str:
    """Describe the existing data under `root` on the target, or return '' if there is none.

    The data of the `root` znode itself is ignored if it is the same as on the source.
    """
    request = wire.read_request(wire.GET_DATA, root)
    (source_root,), (target_root,) = (
        await source.send_batch([request]),
        await target.send_batch([request]),
    )
    differs = wire.parse_data(target_root.body) not in (b"", wire.parse_data(source_root.body))
    listed = await TreeReader(target).names(
        [root, ZOOKEEPER] if root == "/" else [root], PathReport()
    )
    children = (child_path(parent, name) for parent, names in listed.items() for name in names)
    others = [
        path.removeprefix(root).lstrip("/")
        for path in children
        if path != ZOOKEEPER and not is_reserved(path)
    ]
    found = f"znodes under {root}, such as {others[0]}" if others else ""
    if differs and not found:
        found = f"{root} with different data"
    return found


async def check_readable(source: TreeReader, root: str) -> None:
    """Raise ClientError unless `root` can be read on the source."""
    (head,) = await source.heads([root])
    if not isinstance(head, ZnodeMetadata):
        raise ClientError(f"cannot read {root} on the source: {wire.describe_error(head)}")


async def check_is_empty(
    source: RequestSender, target: RequestSender, root: str, advice: str
) -> None:
    """Raise ClientError unless `root` is readable on the source and empty on the target."""
    await check_readable(TreeReader(source), root)
    if found := await _find_existing(source, target, root):
        raise ClientError(f"the target already has {found}; nothing was written. {advice}")


async def copy_ancestors(source: TreeReader, target: Importer, root: str) -> None:
    """Copy the ancestors of `root` that the target lacks."""
    ancestors = list(ancestors_of(root))
    heads = zip(ancestors, await TreeReader(target.session).heads(ancestors), strict=True)
    missing = [path for path, found in heads if not isinstance(found, ZnodeMetadata)]
    await TreeCopy(source, target, root, ledger=Ledger(), findings=Findings()).create(missing)


async def copy_once(
    backup: SingleSession,
    target: SingleSession,
    root: str,
    *,
    findings: Findings | None = None,
    guard: Guard | None = None,
) -> Findings:
    """Make a subtree of the target equal to that of a tree that no longer changes."""
    check_path(root)
    source, findings = TreeReader(backup, Dialect(reveals_types=True)), findings or Findings()
    await check_readable(source, root)
    importer = await Importer.begin(target, backup.zxid, guard)
    await copy_ancestors(source, importer, root)
    copy = TreeCopy(source, importer, root, ledger=Ledger(), findings=findings, keep_counters=True)
    await copy.copy_all(0)
    await copy.retry_differing()
    return findings
