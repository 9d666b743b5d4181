"""Finds the holders and waiters of a lock from the znode names that common lock recipes use.

    recipe       the lock's znodes                                           holder
    curator      _c_<UUID>-lock-N, -latch-N, -__READ__N and -__WRIT__N       the lowest N
    kazoo        <ID>__lock__N and <ID>__rlock__N                            the lowest N
    sequential   other ephemeral sequential children, if their names or      the lowest N
                 watches are those of a lock
    ephemeral    one ephemeral znode, which the waiters watch                its owner
    semaphore    kazoo: <ID>, with the waiters in <path>-__lock__            every lease
                 Curator: leases/_c_<UUID>-lease-N, with the waiters in locks

In a read-write lock, all readers ahead of the first writer in the queue hold the lock together. Other recipes, such as
barriers, have similar znodes. Where the recipe is uncertain, the clients are reported as candidates, without a holder.
"""

import posixpath
import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import takewhile

from raftkeeper.client.admin import AdminError
from raftkeeper.diagnostics.fanout import Members, merge_failures
from raftkeeper.diagnostics.reports import Contender, LockReport, Recipe, ZnodeReport
from raftkeeper.diagnostics.sessions import find_sessions
from raftkeeper.diagnostics.znodes import collect_children, collect_znode, find_watches
from raftkeeper.protocol.admin_models.fields import PAGE_ROWS_MAX
from raftkeeper.protocol.admin_models.tree import Child, ChildrenQuery, Stat, Watch, Znode
from raftkeeper.protocol.paths import parent_of
from raftkeeper.text.wording import count

PAGES_MAX = 10
"""Maximum number of pages of a lock's children to read.

Children are listed oldest first, so the first pages include the lock's holders.
"""

CHILDREN_EXAMINED_MAX = PAGES_MAX * PAGE_ROWS_MAX

WATCH_CHECKS_MAX = 10
"""Watches are looked up for only this many znodes at the front of a lock's queue.

Each lookup costs one request per member.
"""

_SEQUENTIAL = re.compile(r"(?P<prefix>.*)(?P<sequence>[0-9]{10})", re.DOTALL)
_CURATOR = re.compile(r"(_c_[0-9a-f-]{37})(lock-|latch-|lease-|__READ__|__WRIT__)")
_KAZOO = re.compile(r"[0-9a-f]{32}__r?lock__")
_KAZOO_LEASE = re.compile(r"[0-9a-f]{32}")
_KAZOO_QUEUE = "-__lock__"
_RANDOM_UUID = re.compile(
    r"[0-9a-f]{8}-?[0-9a-f]{4}-?4[0-9a-f]{3}-?[89ab][0-9a-f]{3}-?[0-9a-f]{12}"
)
"""The name of a participant in Curator's and kazoo's double barriers."""
_LOCK_WORDS = re.compile(
    r"(?<![a-z])((read|write|rw?|w)?lock|mutex|latch|leader|elect|(leader)?election|candidate)(e?s)?(?![a-z])"
    r"|(?<![a-z])(read|write|n|x)[-_][^/]*$|(?<![a-z])lease[-_]?[0-9]{10}$",
    re.IGNORECASE,
)
"""The words in the paths of locks and elections. ZooKeeper's own recipes use the prefixes `n_` and `x-`.

Registries have leases too, so that word counts only as the prefix of the sequence number.
"""
_SHARED_SUFFIXES = ("__READ__", "__rlock__", "read-", "lease-")


@dataclass(frozen=True, slots=True)
class Queue:
    """The holders and waiters of a lock in queue order, without their sessions and watches."""

    recipe: Recipe
    holders: tuple[Contender, ...]
    waiters: tuple[Contender, ...]
    notes: tuple[str, ...] = ()
    candidates: tuple[Contender, ...] = ()


def collect_lock(members: Members, path: str, limit: int) -> LockReport:
    """Return a report on the lock at `path`, with session and watch details for up to `limit` holders and waiters."""
    root = collect_znode(members, path)
    if semaphore := _find_enclosing_semaphore(members, path):
        report = collect_lock(members, semaphore, limit)
        note = f"{path} is a part of a semaphore, so this is a report on {semaphore}."
        return replace(report, notes=(note, *report.notes))
    watches = list(root.znode.watches)
    if root.znode.kind == "ephemeral" and _is_contender(members, path):
        return _collect_lock_of(members, root, limit)
    if root.znode.kind == "ephemeral":
        queue = queue_of_ephemeral(root.znode)
    else:
        children, total = _list_children(members, path)
        queue = _find_semaphore(members, path, children) or queue_of_children(path, children, total)
        for contender in (*queue.holders, *queue.waiters)[:WATCH_CHECKS_MAX]:
            watches += find_watches(members, contender.path or path) or ()
        queue = confirm_lock(queue, watches)
    holders, waiters = queue.holders[:limit], queue.waiters[:limit]
    candidates = queue.candidates[:limit]
    ids = [one.session_id for one in (*holders, *waiters, *candidates) if one.session_id]
    sessions, failures = find_sessions(members, ids)
    contending = {one.session_id for one in (*queue.holders, *queue.waiters, *queue.candidates)}

    def complete(contender: Contender) -> Contender:
        paths = (watch.path for watch in watches if watch.session == contender.session_id)
        session = sessions.get(contender.session_id or "")
        return replace(contender, session=session, watching=tuple(dict.fromkeys(paths)))

    others = tuple(watch for watch in dict.fromkeys(watches) if watch.session not in contending)
    notes = queue.notes
    if len(others) > limit:
        notes += (f"Only {limit:,} of {len(others):,} other watches are listed.",)
    return LockReport(
        collected_ms=root.collected_ms,
        failures=merge_failures(root.failures, failures),
        path=path,
        recipe=queue.recipe,
        holders=tuple(map(complete, holders)),
        waiters=tuple(map(complete, waiters)),
        holder_count=len(queue.holders),
        waiter_count=len(queue.waiters),
        candidates=tuple(map(complete, candidates)),
        candidate_count=len(queue.candidates),
        other_watches=others[:limit],
        notes=notes,
    )


def may_have_contenders(children: Sequence[Child]) -> bool:
    """Return whether some children of a znode look like the queue of a lock, or the leases of a semaphore."""
    return _is_curator_semaphore(children) or any(
        child.kind == "ephemeral"
        and (_SEQUENTIAL.fullmatch(child.name) or _KAZOO_LEASE.fullmatch(child.name))
        for child in children
    )


def _is_curator_semaphore(children: Sequence[Child]) -> bool:
    return {child.name for child in children} in ({"leases"}, {"leases", "locks"})


def _is_contender(members: Members, path: str) -> bool:
    """Return whether an ephemeral znode has the name of a queue's entry or a lease, and so is no lock by itself."""
    name = posixpath.basename(path)
    if _KAZOO_LEASE.fullmatch(name):
        return _has_kazoo_queue(members, parent_of(path))
    if not (match := _SEQUENTIAL.fullmatch(name)):
        return False
    try:
        parent = collect_znode(members, parent_of(path)).znode
    except AdminError as error:
        if error.code != "NO_AUTH":
            raise
        return True
    # A name such as order-2026120100 ends with a number that the parent has not issued.
    return int(match["sequence"]) <= parent.stat.cversion


def _has_kazoo_queue(members: Members, path: str) -> bool:
    """Return whether `path` has the sibling that kazoo creates for a semaphore. Other locks are named by hashes too."""
    try:
        collect_znode(members, path + _KAZOO_QUEUE)
    except AdminError as error:
        if error.code not in {"NO_NODE", "NO_AUTH"}:
            raise
        return error.code == "NO_AUTH"
    return True


def _find_enclosing_semaphore(members: Members, path: str) -> str | None:
    """Return the path of the semaphore whose leases or internal queue are at `path`, if there is one.

    The first in the internal queue holds only that queue's lock, and still waits for a lease.
    """
    semaphore = path.removesuffix(_KAZOO_QUEUE)
    if posixpath.basename(path) in {"leases", "locks"}:
        semaphore = parent_of(path)
    if semaphore != path:
        with suppress(AdminError):
            if _find_semaphore(members, semaphore, _list_children(members, semaphore)[0]):
                return semaphore
    return None


def _collect_lock_of(members: Members, contender: ZnodeReport, limit: int) -> LockReport:
    """Return the report on the lock that an ephemeral znode contends for."""
    path = contender.znode.path
    try:
        report = collect_lock(members, parent_of(path), limit)
    except AdminError as error:
        if error.code != "NO_AUTH":
            raise
        return LockReport(
            collected_ms=contender.collected_ms,
            failures=contender.failures,
            path=path,
            recipe="unknown",
            holders=(),
            waiters=(),
            holder_count=0,
            waiter_count=0,
            other_watches=(),
            notes=("This znode may be part of a queue, which the ACL of its parent hides.",),
        )
    note = (
        f"{posixpath.basename(path)} is one client's znode, so this is a report on {report.path}."
    )
    return replace(report, notes=(note, *report.notes))


def confirm_lock(queue: Queue, watches: Sequence[Watch]) -> Queue:
    """Return `queue`, unless it has sequential znodes of no known recipe and nothing shows that they form a lock.

    The instances in a service registry are ephemeral and sequential too. In a lock, the path has a telling word, or
    a waiter watches a znode ahead of it while the holder watches none of the others.
    """
    if not queue.holders:
        return queue
    first = queue.holders[0]
    if parent_of(first.path or "/").endswith(_KAZOO_QUEUE):
        note = "This may be the queue of a kazoo semaphore, in which even the first client waits for a lease."
        return _without_holder(queue, note)
    has_lock_word = (
        _LOCK_WORDS.search(first.path or "") and "barrier" not in (first.path or "").lower()
    )
    if queue.recipe != "sequential" or has_lock_word:
        return queue
    paths = {one.path for one in queue.holders + queue.waiters}
    watchers = {w.session for w in watches if w.path in paths and w.path != first.path}
    watchers_of_first = {w.session for w in watches if w.path == first.path}
    is_awaited = any(one.session_id in watchers_of_first for one in queue.waiters)
    if is_awaited and first.session_id not in watchers:
        return queue
    note = (
        "The children are ephemeral and sequential, but neither their names nor their watches show a lock. "
        "They may be a service registry or a barrier. In a lock, the holder would be "
        f"{posixpath.basename(first.path or '')}."
    )
    return _without_holder(queue, note)


def _without_holder(queue: Queue, note: str) -> Queue:
    return Queue("unknown", (), (), (note,), queue.holders + queue.waiters)


def queue_of_ephemeral(znode: Znode) -> Queue:
    """Return the queue of a lock that is a single ephemeral znode.

    The session that owns the znode is the holder, and the sessions that watch the znode are the waiters.
    """
    holder = _contender(znode.path, znode.stat)
    watchers = dict.fromkeys(
        watch.session
        for watch in znode.watches
        if watch.path == znode.path and watch.session != holder.session_id
    )
    waiters = tuple(replace(_contender(None, None), session_id=watcher) for watcher in watchers)
    notes = []
    if waiters:
        notes.append(
            "This lock has no queue. The waiters are the sessions that watch it, and any of them "
            "may acquire it next."
        )
    if znode.watch_count > len(znode.watches):
        notes.append(f"Only {len(znode.watches):,} of {znode.watch_count:,} watches were examined.")
    queue = Queue("ephemeral", (holder,), waiters, tuple(notes))
    if _RANDOM_UUID.fullmatch(posixpath.basename(znode.path)):
        note = "A znode with a random name may be a participant in a barrier. In a lock, its owner would be the holder."
        return _without_holder(queue, note)
    return queue


def queue_of_children(path: str, children: Sequence[Child], total: int) -> Queue:
    """Return the holders and waiters of the lock at `path`, in queue order.

    `children` holds the oldest children of the lock's znode, and may be incomplete. `total` is the full number of
    children.
    """
    entries: list[tuple[int, Recipe, Contender]] = []
    notes = []
    for child in children:
        match = _SEQUENTIAL.fullmatch(child.name)
        if match is None:
            continue
        recipe = _recipe_of(match["prefix"])
        # Curator and kazoo recognize a lock's znodes by name and do not check that they are ephemeral. A persistent
        # znode with a matching name therefore also counts as a holder or waiter.
        if child.kind == "ephemeral" or recipe != "sequential":
            contender = _contender(posixpath.join(path, child.name), child.stat)
            if match["prefix"].endswith(_SHARED_SUFFIXES):
                contender = replace(contender, mode="shared")
            entries.append((int(match["sequence"]), recipe, contender))
    if len(children) < total:
        notes.append(f"Only the oldest {len(children):,} of {total:,} children were examined.")
    if not entries:
        owned = _owned_children(path, children)
        if owned:
            notes.append(
                f"The children include {count(len(owned), 'ephemeral znode')} without a sequence "
                "number, as in a barrier or a group. If one of them is the lock, use its path."
            )
        return Queue("unknown" if owned else "none", (), (), tuple(notes), owned)
    entries.sort(key=lambda entry: entry[0])
    queue = tuple(contender for _, _, contender in entries)
    holders = tuple(takewhile(lambda one: one.mode == "shared", queue)) or queue[:1]
    persistent = {posixpath.join(path, c.name) for c in children if c.kind != "ephemeral"}
    if any(holder.path in persistent for holder in holders):
        notes.append("A holder's znode is not ephemeral, so it holds the lock until it is deleted.")
    if any("lease-" in posixpath.basename(holder.path or "") for holder in holders):
        notes.append("These are semaphore leases. The newest may still be waiting for a free one.")
    if hidden := sum(one.since_ms is None for one in queue):
        notes.append(f"ACLs hide the sessions and watches of {count(hidden, 'znode')}.")
    return Queue(entries[0][1], holders, queue[len(holders) :], tuple(notes))


def _find_semaphore(members: Members, path: str, children: Sequence[Child]) -> Queue | None:
    """Return the holders and waiters of the semaphore at `path`, or None if its children are not a semaphore's."""

    def queue_at(parent: str) -> tuple[Contender, ...]:
        try:
            queue = queue_of_children(parent, *_list_children(members, parent))
        except AdminError as error:
            # Curator's parents are containers, which are deleted when empty.
            if error.code != "NO_NODE":
                raise
            return ()
        return queue.holders + queue.waiters

    has_lease_names = children and all(_KAZOO_LEASE.fullmatch(child.name) for child in children)
    if has_lease_names and _has_kazoo_queue(members, path):
        leases = _owned_children(path, children)
        waiters = queue_at(path + _KAZOO_QUEUE)
    elif _is_curator_semaphore(children):
        leases, waiters = (queue_at(posixpath.join(path, name)) for name in ("leases", "locks"))
        # Curator's first waiter creates its lease, and then waits until it is within the limit.
        if leases and waiters and leases[-1].session_id == waiters[0].session_id:
            leases = leases[:-1]
    else:
        return None
    holders = tuple(replace(lease, mode="shared") for lease in leases)
    return Queue("semaphore", holders, waiters) if holders else None


def _owned_children(path: str, children: Sequence[Child]) -> tuple[Contender, ...]:
    owned = (child for child in children if child.kind == "ephemeral")
    return tuple(_contender(posixpath.join(path, child.name), child.stat) for child in owned)


def _recipe_of(prefix: str) -> Recipe:
    if _CURATOR.fullmatch(prefix):
        return "curator"
    return "kazoo" if _KAZOO.fullmatch(prefix) else "sequential"


def _contender(path: str | None, stat: Stat | None) -> Contender:
    return Contender(
        path=path,
        mode="exclusive",
        since_ms=stat.ctime if stat else None,
        data_length=stat.data_length if stat else 0,
        session_id=stat.ephemeral_owner if stat else None,
        session=None,
        watching=(),
    )


def _list_children(members: Members, path: str) -> tuple[list[Child], int]:
    """Return up to PAGES_MAX pages of a znode's oldest children, and its total number of children."""
    children: dict[str, Child] = {}
    query = ChildrenQuery(path=path, limit=PAGE_ROWS_MAX)
    for _ in range(PAGES_MAX):
        page = collect_children(members, query)
        children |= {child.name: child for child in page.children}
        if page.cursor is None:
            return list(children.values()), len(children)
        query = replace(query, cursor=page.cursor)
    return list(children.values()), page.total
