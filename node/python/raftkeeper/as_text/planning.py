"""Plans the changes that make a live subtree match a file.

Invariants:

1.  Only the znodes of the plan are written. One that exists is written only if no other client has changed its value
    or its ACL, or recreated it, and a new one only under the parent that the plan saw.
2.  A znode is created with its final ACL, and never with one whose hash is masked.
3.  No ephemeral or unmanaged znode is written or deleted, and no ancestor of one is deleted.
4.  No value is exposed, before or after any request (`exposure`).
5.  A plan that would fail for lack of a permission, or for an invalid ACL or TTL, is refused before the first change
    (`feasibility`). A hard quota can still stop it between two stages.

A transaction cannot change an ACL, so a plan has up to four stages:

1.  The ACLs that the writes need.
2.  The creates, overwrites and deletes, which are one transaction if they fit.
3.  The ACLs that would have exposed an old value, or denied one of those writes.
4.  The creates and deletes that had to wait for these ACLs.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from functools import cache
from itertools import chain
from typing import Final, NamedTuple

from raftkeeper.as_text.changes import CREATE, DELETE, NARROW_ACL, SET, SET_ACL, Change, split
from raftkeeper.as_text.comparison import Differences, Parent
from raftkeeper.as_text.exposure import (
    check_creates,
    check_overwrites,
    is_no_more_open,
    list_safe_acls,
)
from raftkeeper.as_text.feasibility import (
    check_entries,
    check_permitted,
    check_supported,
    check_writable,
)
from raftkeeper.as_text.identities import Identities
from raftkeeper.as_text.model import Acl, Live, Unlisted, Znode
from raftkeeper.as_text.reading import Document
from raftkeeper.client.description import ServerDescription
from raftkeeper.client.errors import ClientError, ZnodeError
from raftkeeper.client.znodes.client import ANY_VERSION, Client
from raftkeeper.protocol import wire
from raftkeeper.protocol.acls import ADMIN, READ, WRITE
from raftkeeper.protocol.failures import Failure
from raftkeeper.protocol.paths import has_sequence_number, parent_of
from raftkeeper.protocol.plans import EnsembleRef, Plan
from raftkeeper.protocol.transactions import Seen

NAMED_MAX: Final = 10


class Prepared(NamedTuple):
    """A plan, and the requests that carry it out."""

    plan: Plan
    requests: list[list[Change]]
    server: ServerDescription


def prepare(
    client: Client, document: Document, found: Differences, *, prune: bool, acls: bool
) -> Prepared:
    """Plan the changes, without making any. Raise ClientError if the file cannot be applied."""
    if found.ephemeral:
        raise ClientError(
            f"{found.ephemeral[0]} is an ephemeral znode of a live session",
            hint="remove it from the file",
            failure=Failure.NODE_EXISTS,
        )
    server, parents = client.describe_server(), dict(found.parents)
    if found.missing[:1] == [document.root]:
        parents[parent_of(document.root)] = _read_parent(client, document.root)
    prunable = [one for one in found.extra if one.path not in found.in_use]
    writes = _list_writes(document, found, parents, prunable if prune else ())
    reprotected = {one.path: one for one in found.acls} if acls else {}
    live = {path: parent.acl for path, parent in parents.items()}
    live.update((one.path, one.znode.acl) for one in chain(found.values, reprotected.values()))
    identities = Identities(client, server, live)

    final = [
        _change_acl(SET_ACL, one, document.znodes[one.path].acl) for one in reprotected.values()
    ]
    check_entries([*final, *writes[: len(found.missing)]], server)
    heirs = _find_heirs(client, document, found, parents)
    check_overwrites(
        (one for one in found.values if one.path not in reprotected), document, identities
    )
    check_creates(
        (path for path in heirs if parent_of(path) not in reprotected),
        parents,
        document,
        identities,
    )

    check_writable(
        identities, (one for one in writes if one.action == SET and one.path in reprotected)
    )
    stages = _arrange(document, writes, reprotected, set(heirs), identities)
    requests = [request for stage in stages for request in split(client, stage, server)]
    changes = [change for request in requests for change in request]
    check_supported(client, changes)
    check_permitted(client, server, identities, changes, live)

    warnings = list(_describe_omissions(found, prunable, prune=prune, acls=acls))
    warnings += _describe_collisions(found.missing, parents)
    if len(requests) > 1:
        warnings.append(
            f"This takes {len(requests):,} transactions. Clients can see the subtree in between, and if one of them "
            "changes a znode of the plan, the file stays partly applied."
        )
    steps = tuple(change.as_step() for change in changes)
    title = f"Make {document.root} match the file"
    ensemble = EnsembleRef(server.cluster_id, client.session.server.addresses)
    return Prepared(Plan(title, "znode", ensemble, steps, None, tuple(warnings)), requests, server)


def _list_writes(
    document: Document, found: Differences, parents: dict[str, Parent], doomed: Sequence[Unlisted]
) -> list[Change]:
    """Return the creates, the overwrites and the deletes. If those are interrupted, nothing is lost yet."""
    wanted = document.znodes
    # The root is never recreated, and a confined application may not check it.
    guards = {
        path: (path, Seen(stat.czxid, ANY_VERSION))
        for path, (stat, _) in parents.items()
        if stat is not None and path != "/"
    }
    writes = [
        Change(CREATE, path, wanted[path], guards.get(parent_of(path))) for path in found.missing
    ]
    writes += [
        Change(SET, one.path, wanted[one.path], (one.path, Seen.of(one.stat)), one.acl_version)
        for one in found.values
    ]
    for path, stat in reversed(doomed):
        assert stat is not None
        writes.append(Change(DELETE, path, None, (path, Seen.of(stat)), stat.aversion))
    return writes


def _find_heirs(
    client: Client, document: Document, found: Differences, parents: dict[str, Parent]
) -> list[str]:
    """Return the new znodes that have no ACL of their own, and whose parent is live and not the tree's root."""
    compared = {path for path in parents if client.server_path(path) != "/"}
    return [
        path
        for path in found.missing
        if parent_of(path) in compared and path not in document.with_acl
    ]


def _arrange(
    document: Document,
    writes: list[Change],
    reprotected: dict[str, Live],
    heirs: set[str],
    identities: Identities,
) -> list[list[Change]]:
    """Return the changes of each stage."""
    if not reprotected:
        return [writes]
    needs = dict.fromkeys(reprotected, 0)
    for change in writes:
        if change.judged_by in needs:
            needs[change.judged_by] |= change.needs

    @cache
    def choose(live: Acl, wanted: Acl, needed: int) -> Acl:
        return _choose_acl(live, wanted, needed, identities)

    before: list[Change] = []
    after: list[Change] = []
    interim: dict[str, Acl] = {}
    for path, one in reprotected.items():
        wanted = document.znodes[path].acl
        during = choose(one.znode.acl, wanted, needs[path])
        is_changed_early = during != one.znode.acl
        if is_changed_early:
            before.append(_change_acl(SET_ACL if during == wanted else NARROW_ACL, one, during))
        if during != wanted:
            interim[path] = during
            last = _change_acl(SET_ACL, one, wanted)
            after.append(
                _follow(last, writes=bool(needs[path] & WRITE), acl_changes=is_changed_early)
            )

    def must_wait(change: Change) -> bool:
        if change.action == SET or (acl := interim.get(change.judged_by)) is None:
            return change.action == CREATE and change.judged_by in waiting
        is_too_open = change.path in heirs and not is_no_more_open(
            document.znodes[change.path].acl, acl
        )
        return is_too_open or bool(identities.find_lacking(acl, change.needs))

    waiting: dict[str, Change] = {}
    for change in filter(must_wait, writes):
        waiting[change.path] = change
    changed_early = {change.path for change in before}
    ready = [
        _follow(change, acl_changes=1) if change.path in changed_early else change
        for change in writes
        if change.path not in waiting
    ]
    return [before, ready, after, list(waiting.values())]


def _choose_acl(live: Acl, wanted: Acl, needed: int, identities: Identities) -> Acl:
    """Return the ACL that a znode has during the writes, which need these permissions on it.

    If none permits all of them, its children can wait. If none permits its own, `check_permitted` says why.
    """
    is_overwritten = bool(needed & WRITE)
    candidates = list_safe_acls(live, wanted) if is_overwritten else [wanted, live]
    for permissions in (needed, READ | WRITE if is_overwritten else 0):
        for acl in candidates:
            if not identities.find_lacking(
                acl, permissions if acl == wanted else permissions | READ | ADMIN
            ):
                return acl
    return candidates[0]


def _change_acl(action: str, live: Live, acl: Acl) -> Change:
    guard = live.path, Seen.of(live.stat)
    return Change(action, live.path, Znode(None, acl), guard, live.acl_version)


def _follow(change: Change, *, writes: int = 0, acl_changes: int = 0) -> Change:
    """Return a change that expects the plan's own earlier changes of its znode."""
    assert change.guard is not None
    czxid, version = change.guard[1]
    return change._replace(
        guard=(change.path, Seen(czxid, wire.to_int32(version + writes))),
        acl_version=wire.to_int32(change.acl_version + acl_changes),
    )


def _read_parent(client: Client, root: str) -> Parent:
    """Read the parent of a missing root. A file does not list it, so the session need not be able to."""
    parent = parent_of(root)
    try:
        if client.server_path(parent) == "/":
            return Parent(client.stat(parent), None)
        return Parent(client.stat(parent), tuple(client.get_acl(parent)[0]))
    except ZnodeError as error:
        if error.error == wire.NO_AUTH:
            return Parent(None, None)
        if error.error != wire.NO_NODE:
            raise
    if not client.exists("/"):
        raise ClientError(
            f"the chroot {client.server_path('/')} does not exist",
            hint="connect without the chroot, and create it first",
            failure=Failure.NO_NODE,
        )
    raise ClientError(
        f"{parent} does not exist, and the file does not say what its ACL should be",
        hint=f"create it first, for example with `raftkeeper create --parents {parent}`",
        failure=Failure.NO_NODE,
    )


def _describe_omissions(
    found: Differences, prunable: Sequence[Unlisted], *, prune: bool, acls: bool
) -> Iterator[str]:
    """Yield a sentence for each kind of difference that will remain."""
    if prunable and not prune:
        yield f"Not in the file, and kept without --prune: {_name([one.path for one in prunable])}."
    if in_use := [one.path for one in found.extra if one.path in found.in_use]:
        yield f"Not in the file, but kept for the ephemeral znodes below them: {_name(in_use)}."
    if found.acls and not acls:
        yield f"The ACL differs, and is kept without --acls: {_name([one.path for one in found.acls])}."
    if found.kinds:
        paths = [one.path for one in found.kinds]
        yield f"The kind or the TTL differs, and cannot be changed in place: {_name(paths)}."


def _describe_collisions(created: Sequence[str], parents: dict[str, Parent]) -> Iterator[str]:
    """Name the new znodes whose sequence numbers their parents have yet to issue."""
    counters = Counter(map(parent_of, created))
    for parent, (stat, _) in parents.items():
        if stat is not None:
            counters[parent] += wire.count_creations(stat.cversion, stat.children)
    numbered = filter(has_sequence_number, created)
    if ahead := [path for path in numbered if int(path[-10:]) >= counters[parent_of(path)]]:
        yield (
            "The parent's sequence counter is behind these names, so later sequential znodes will sort before them, "
            f"and one will collide with each: {_name(ahead)}. `raftkeeper restore` keeps the counters."
        )


def _name(paths: Sequence[str]) -> str:
    more = f" and {len(paths) - NAMED_MAX:,} more" if len(paths) > NAMED_MAX else ""
    return ", ".join(paths[:NAMED_MAX]) + more
