"""Finds how a live subtree differs from a file. It performs no I/O."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

from raftkeeper.as_text.model import Acl, Live, Unlisted
from raftkeeper.as_text.reading import Document
from raftkeeper.client.description import ServerDescription
from raftkeeper.protocol.acls import mask_as_in
from raftkeeper.protocol.paths import ancestors_of, parent_of
from raftkeeper.protocol.wire import Stat


class Parent(NamedTuple):
    """A live znode under which others may be created. A field is None if the session may not read it."""

    stat: Stat | None
    acl: Acl | None


@dataclass(slots=True)
class Differences:
    """The differences, each in the order of the file or of the walk, with parents before their children."""

    missing: list[str] = field(default_factory=list)
    """The paths that only the file has."""
    extra: list[Unlisted] = field(default_factory=list)
    """The znodes that only the server has, except the ephemeral ones."""
    values: list[Live] = field(default_factory=list)
    acls: list[Live] = field(default_factory=list)
    kinds: list[Live] = field(default_factory=list)
    ephemeral: list[str] = field(default_factory=list)
    """The paths of the file at which the server has an ephemeral znode."""
    in_use: set[str] = field(default_factory=set)
    """The ancestors of all ephemeral znodes."""
    parents: dict[str, Parent] = field(default_factory=dict)
    """The live znodes of the file that have children in it."""

    def __bool__(self) -> bool:
        return any((self.missing, self.extra, self.values, self.acls, self.kinds, self.ephemeral))


def compare(
    document: Document, live: Iterable[Live | Unlisted], server: ServerDescription
) -> Differences:
    """Compare a file with the live znodes, of which only those that differ are kept in memory."""
    found, unseen = Differences(), dict(document.znodes)
    parents = set(map(parent_of, unseen))
    for one in live:
        wanted = unseen.pop(one.path, None)
        if one.stat is not None and one.stat.is_ephemeral:
            if parent_of(one.path) not in found.in_use:
                found.in_use.update(ancestors_of(one.path))
            if wanted is not None:
                found.ephemeral.append(one.path)
            continue
        if isinstance(one, Unlisted):
            found.extra.append(one)
            continue
        assert wanted is not None
        if one.path in parents:
            found.parents[one.path] = Parent(one.stat, one.znode.acl)
        if one.znode.data != wanted.data:
            found.values.append(one)
        if not _is_same_acl(one.znode.acl, wanted.acl):
            found.acls.append(one)
        if server.is_raftkeeper and one.znode.kind != wanted.kind:
            found.kinds.append(one)
    found.missing = list(unseen)
    return found


def _is_same_acl(live: Acl, wanted: Acl) -> bool:
    """Return whether two ACLs have the same entries in any order, as far as their masked hashes show."""
    if live == wanted:
        return True
    return set(mask_as_in(live, live + wanted)) == set(mask_as_in(wanted, live + wanted))
