"""What comes before anything is copied, and a copy that is made once: of a backup into a running ensemble."""

from raftkeeper.migrate import wire
from raftkeeper.migrate.findings import Findings, Named
from raftkeeper.migrate.ledger import Ledger
from raftkeeper.migrate.reading import Head, read_heads, read_names
from raftkeeper.migrate.session import AnswerSource, MigrationError
from raftkeeper.migrate.tree_copy import TreeCopy
from raftkeeper.migrate.walk import parent_of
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
    listed = await read_names(target, [top, ZOOKEEPER] if top == "/" else [top], Named())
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


async def prepare(source: AnswerSource, target: AnswerSource, top: str, option: str) -> None:
    """Looks at both sides of `top`, and gives the target the parents that are missing. `option` as for `check_free`."""
    (head,) = await read_heads(source, [top])
    if not isinstance(head, Head):
        raise MigrationError(f"{top} cannot be read in the source: {wire.explain(head)}")
    await check_free(source, target, top, option)
    parents = [top]
    while parents[0] != "/":
        parents.insert(0, parent_of(parents[0]))
    heads = zip(parents[:-1], await read_heads(target, parents[:-1]), strict=True)
    missing = [path for path, found in heads if not isinstance(found, Head)]
    await TreeCopy(source, target, Ledger(), Findings()).follow(missing)


async def copy_once(source: AnswerSource, target: AnswerSource, top: str, option: str) -> Findings:
    """For a source that does not change."""
    check_path(top)
    await prepare(source, target, top, option)
    findings = Findings()
    copy = TreeCopy(source, target, Ledger(), findings)
    await copy.copy_below(top, 0)
    await copy.try_again()
    return findings
