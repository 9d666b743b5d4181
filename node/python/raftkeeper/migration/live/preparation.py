"""What comes before anything is copied, and a copy that is made once: of a backup into a running ensemble."""

from raftkeeper.client import wire
from raftkeeper.client.session import AnswerSource, MigrationError, SingleSession
from raftkeeper.client.wire import Head
from raftkeeper.migration.live.findings import Findings, Named
from raftkeeper.migration.live.importer import Importer
from raftkeeper.migration.live.ledger import Ledger
from raftkeeper.migration.live.reading import Dialect, TreeReader
from raftkeeper.migration.live.tree_copy import TreeCopy
from raftkeeper.migration.live.walk import parent_of
from raftkeeper.server.system_paths import RESERVED, ZOOKEEPER, is_reserved


def check_path(path: str) -> None:
    """MigrationError for what is no znode, or one that servers keep for themselves."""
    names = path.split("/")[1:]
    if path != "/" and (path[:1] != "/" or "" in names or is_reserved(path)):
        own = ", ".join(RESERVED)
        raise MigrationError(
            f"{path!r} cannot be copied: name a znode, /like/this, not below {own}"
        )


async def check_free(source: AnswerSource, target: AnswerSource, top: str, option: str) -> None:
    """MigrationError where the target has znodes below `top`, or other data in it. It may be there without any.

    `option` would allow that they are changed and deleted; '' where it was given.
    """
    request = wire.read_request(wire.GET_DATA, top)
    (wanted,), (held,) = await source.ask([request]), await target.ask([request])
    differs = wire.parse_data(held.body) not in (b"", wire.parse_data(wanted.body))
    listed = await TreeReader(target).names([top, ZOOKEEPER] if top == "/" else [top], Named())
    children = (
        f"{parent.rstrip('/')}/{name}" for parent, names in listed.items() for name in names
    )
    others = [
        path.removeprefix(top).lstrip("/")
        for path in children
        if path != ZOOKEEPER and not is_reserved(path)
    ]
    found = f"znodes below {top} already, such as {others[0]}" if others else ""
    if differs and not found:
        found = f"{top} already, with other data"
    if found and option:
        raise MigrationError(
            f"the target has {found}, and nothing was written. Name an ensemble"
            " without them, or with --path only a part that this one does not have. To go on with a copy that was"
            f" interrupted, add {option}: it changes what differs, and deletes what the source does not have"
        )


async def check_sides(source: TreeReader, target: AnswerSource, top: str, option: str) -> None:
    """Raise MigrationError unless `top` is readable in the source and passes `check_free`."""
    (head,) = await source.heads([top])
    if not isinstance(head, Head):
        raise MigrationError(f"{top} cannot be read in the source: {wire.explain(head)}")
    await check_free(source.session, target, top, option)


async def copy_ancestors(source: TreeReader, target: Importer, top: str) -> None:
    """Copy the ancestors of `top` that the target lacks."""
    ancestors, path = [], top
    while path != "/":
        path = parent_of(path)
        ancestors.append(path)
    heads = zip(ancestors, await TreeReader(target.session).heads(ancestors), strict=True)
    missing = [path for path, found in heads if not isinstance(found, Head)]
    await TreeCopy(source, target, top, ledger=Ledger(), findings=Findings()).copy(missing)


async def copy_once(
    backup: SingleSession, target: SingleSession, top: str, option: str
) -> Findings:
    """Copy a subtree of a backup into an ensemble that may have running clients."""
    check_path(top)
    source, findings = TreeReader(backup, Dialect(reveals_types=True)), Findings()
    await check_sides(source, target, top, option)
    importer = await Importer.begin(target, backup.zxid)
    await copy_ancestors(source, importer, top)
    copy = TreeCopy(source, importer, top, ledger=Ledger(), findings=findings, keeps_counters=True)
    await copy.copy_all(0)
    await copy.try_again()
    return findings
