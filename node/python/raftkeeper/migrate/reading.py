"""Reads many znodes of a server at once, on either side of a migration."""

import asyncio
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from raftkeeper.migrate import wire
from raftkeeper.migrate.findings import Findings, Named
from raftkeeper.migrate.session import AnswerSource, CannotReach, Reply
from raftkeeper.migrate.wire import Stat
from raftkeeper.server.system_paths import is_server_metadata

PIECE_BYTES: Final = 4 * 1024 * 1024
"""Data that are held at once, or those of one znode."""

CLOSED: Final = "the given identities may not read it, nor what is below it"
MASKED: Final = ":x"
"""What ZooKeeper shows in place of a digest to those who may not administer the znode."""


class Head(NamedTuple):
    """All of a znode but its data. getACL answers it, so lengths are known before any data are asked for."""

    acl: bytes
    stat: Stat


async def read_heads(session: AnswerSource, paths: Sequence[str]) -> list[Head | int]:
    """An error code in place of one that cannot be read."""
    replies = await session.ask([wire.path_request(wire.GET_ACL, path) for path in paths])
    _check_served(replies)
    return [
        Head(wire.parse_acl(reply.body), wire.parse_stat(reply.body))
        if reply.error == wire.OK
        else reply.error
        for reply in replies
    ]


async def read_counters(session: AnswerSource, paths: Sequence[str]) -> dict[str, int]:
    """The next sequential number of each that is there.

    Not from a Head: in its answer to getACL alone, RaftKeeper 2.x (C++) does not count deletions.
    """
    replies = await session.ask([wire.read_request(wire.EXISTS, path) for path in paths])
    _check_served(replies)
    return {
        path: wire.parse_stat(reply.body).creations
        for path, reply in zip(paths, replies, strict=True)
        if reply.error == wire.OK
    }


async def read_data(
    session: AnswerSource, heads: Sequence[tuple[str, Head]], hidden: Named
) -> dict[str, bytes]:
    """The data of each; without those that have gone since. Nothing is asked where there are none."""
    full = [path for path, head in heads if head.stat.data_length]
    replies = await session.ask([wire.read_request(wire.GET_DATA, path) for path in full])
    found = {path: b"" for path, head in heads if not head.stat.data_length}
    for path, reply in _readable(full, replies, hidden):
        found[path] = wire.parse_data(reply.body)
    return found


async def read_names(
    session: AnswerSource, paths: Sequence[str], hidden: Named
) -> dict[str, list[str]]:
    """The children of each; without those that have gone since."""
    return names_in(await ask_names(session, paths), paths, hidden)


def ask_names(session: AnswerSource, paths: Sequence[str]) -> "asyncio.Future[list[Reply]]":
    """For `names_in`, where something else can be done meanwhile."""
    return session.ask([wire.read_request(wire.GET_CHILDREN, path) for path in paths])


def names_in(replies: Sequence[Reply], paths: Sequence[str], hidden: Named) -> dict[str, list[str]]:
    """As `read_names`."""
    found = _readable(paths, replies, hidden)
    return {path: wire.parse_names(reply.body) for path, reply in found}


def _check_served(replies: Sequence[Reply]) -> None:
    """These errors say nothing about a znode. A copy that went on would lack it, and both digests would be equal."""
    for reply in replies:
        if reply.error in (wire.CONNECTION_LOSS, wire.TIMED_OUT):
            raise CannotReach(f"a server does not serve reads: {wire.explain(reply.error)}")


def _readable(
    paths: Sequence[str], replies: Sequence[Reply], hidden: Named
) -> Iterator[tuple[str, Reply]]:
    """ZooKeeper 3.4 shows the ACL of a znode to everybody, so only here it turns out that its data are closed."""
    _check_served(replies)
    for path, reply in zip(paths, replies, strict=True):
        if reply.error == wire.OK:
            yield path, reply
        elif reply.error != wire.NO_NODE:
            hidden.add(path, CLOSED if reply.error == wire.NO_AUTH else wire.explain(reply.error))


def pick_copied(
    paths: Sequence[str], heads: Sequence[Head | int], findings: Findings
) -> dict[str, Head | None]:
    """What the target is to have of the source: None for what is gone, and for an ephemeral, which stays behind.
    What cannot be read is named and left out.
    """
    copied: dict[str, Head | None] = {}
    for path, head in zip(paths, heads, strict=True):
        if reason := _why_hidden(head):
            findings.unreadable.add(path, reason)
            continue
        findings.unreadable.drop(path)
        if isinstance(head, Head) and is_server_metadata(path, head.stat.czxid):
            continue
        if isinstance(head, Head) and head.stat.owner:
            findings.ephemerals.add(path)
            copied[path] = None
        else:
            findings.ephemerals.drop(path)
            copied[path] = head if isinstance(head, Head) else None
    return copied


def _why_hidden(head: Head | int) -> str:
    if head == wire.NO_AUTH:
        return CLOSED
    if isinstance(head, int) and head != wire.NO_NODE:
        return wire.explain(head)
    if isinstance(head, Head) and head.acl != wire.OPEN_ACL and _is_masked(head.acl):
        return "the given identities may not read the digests in its ACL"
    return ""


def _is_masked(acl: bytes) -> bool:
    """Whether digests were taken out: such a list would lock their owners out."""
    identities = wire.parse_identities(acl)
    return any(scheme == "digest" and name.endswith(MASKED) for scheme, name in identities)


def cut(lengths: Sequence[int]) -> Iterator[slice]:
    """Pieces whose lengths do not come to more than may be held, unless one alone does."""
    start, size = 0, 0
    for at, length in enumerate(lengths):
        if at > start and size + length > PIECE_BYTES:
            yield slice(start, at)
            start, size = at, 0
        size += length
    if start < len(lengths):
        yield slice(start, len(lengths))
