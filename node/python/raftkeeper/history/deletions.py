"""Recognizes recursive deletes in a sequence of changes.

ZooKeeper has no recursive delete operation. A client deletes one znode at a time, children first, so the log does
not say which deletes belong together.

A *fragment* is one session's consecutive deletes of the children of one znode. When that znode is deleted too, the
fragments that were part of emptying it are joined with it, and the result is filed under its parent. Whatever is
never joined is a deletion of its own. In doubt, fragments are not joined: a second restore can still add them, but
nothing takes back a finished job that was queued again.
"""

from collections import Counter, OrderedDict
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from raftkeeper.history.model import Change, Deletion
from raftkeeper.protocol.paths import ancestors_of, has_sequence_number, is_within, parent_of
from raftkeeper.wording import count

PAUSE_MS_MAX: Final = 10_000
"""Maximum time between two deletes of the same fragment. It is long enough for an election and a reconnect."""

RETRY_MS_MAX: Final = 600_000
"""Maximum time after which a client is assumed to be finishing a recursive delete that was interrupted."""

CONSUMED_MIN: Final = 10
"""Minimum number of deletes from which an authenticated client is assumed to consume a queue. Fewer can be chance."""

SIBLINGS_MAX: Final = 4
"""Maximum number of entries for one fragment. More siblings are reported together, as an emptied parent."""

DELETIONS_MAX: Final = 10
"""Maximum number of deletions to report. Those that look least like routine are kept."""


@dataclass(slots=True)
class Group:
    """Deletes that are reported together."""

    path: str
    first: Change
    last: Change
    deletes: list[Change]
    """Empty unless the finder keeps the deletes."""
    includes_root: bool = True
    has_subtree: bool = False
    """Whether a znode was deleted together with its children."""
    is_routine: bool = False
    """Whether the deletes look like consuming a queue."""
    znodes: int = 1
    is_resumed: bool = False
    """Whether the deletes span several sessions or a pause."""
    is_refilled: bool = False
    """Whether many znodes were created where these were being deleted."""
    excluded: int = 0
    """The number of recent deletes under `path` that were not joined."""
    doubtful: list["_Fragment"] = field(default_factory=list)
    """Fragments that are joined only if their session was evidently deleting recursively."""
    evidence: Counter[int] = field(default_factory=Counter)
    """For each earlier session, the number of parents that it deleted from without looking like a consumer."""

    @property
    def rank(self) -> tuple[bool, ...]:
        """How much the deletes look like an accident."""
        return not self.is_routine, self.has_subtree, self.has_subtree and self.includes_root

    def absorb(self, other: "Group") -> None:
        self.first = min(self.first, other.first, key=lambda change: change.zxid)
        self.last = max(self.last, other.last, key=lambda change: change.zxid)
        self.deletes += other.deletes
        self.has_subtree |= other.has_subtree
        self.znodes += other.znodes
        self.is_resumed |= other.is_resumed
        self.is_refilled |= other.is_refilled
        self.excluded += other.excluded
        self.doubtful += other.doubtful
        self.evidence.update(other.evidence)

    def join(self, fragment: "_Fragment", *, is_certain: bool = False) -> None:
        self.absorb(fragment.merge())
        self.has_subtree = True
        self.is_resumed |= not is_certain
        self.is_refilled |= fragment.is_refilled or fragment.own_creates > 0

    def absorb_under(self, parent: str, other: "Group") -> None:
        self.absorb(other)
        self.path, self.includes_root = parent, False
        self.is_routine &= other.is_routine

    def summarize(self) -> Deletion:
        guesses = []
        if not self.includes_root:
            guesses.append(
                "These deletes look like routine work, such as consuming a queue."
                if self.is_routine
                else "These deletes are grouped only because one session made them in a row."
            )
        if self.is_resumed:
            guesses.append(
                "This joins deletes across a pause or across sessions of the same client."
            )
        if self.is_refilled:
            guesses.append("Znodes were created meanwhile, so this may include finished work.")
        if self.excluded:
            guesses.append(
                f"This excludes {count(self.excluded, 'znode')} under it, deleted by seemingly unrelated work."
            )
        first, last = self.first, self.last
        return Deletion(
            *(self.path, self.includes_root, self.znodes, first.time_ms),
            *(first.previous_zxid, last.zxid, last.actor, " ".join(guesses)),
        )


@dataclass(slots=True, eq=False)
class _Fragment:
    parent: str
    last: Change
    creates_before: int
    """The parent's `creates` when the fragment began."""
    groups: list[Group] = field(default_factory=list)
    """One group for each deleted subtree, and one for everything else."""
    rest: Group | None = None
    inner: "_Fragment | None" = None
    """The fragment further down the tree with which the session continued."""
    is_crowded: bool = False
    children: int = 0
    own_creates: int = 0
    """The number of descendants that the same session has created since the fragment began."""
    is_refilled: bool = False
    """Whether children were created about as fast as this fragment deleted them."""

    @property
    def znodes(self) -> int:
        return sum(group.znodes for group in self.groups)

    @property
    def is_routine(self) -> bool:
        return self.is_refilled or all(group.is_routine for group in self.groups)

    @property
    def is_settled(self) -> bool:
        """Whether the session went on to refill the parent, and so was not emptying it."""
        return self.own_creates >= self.znodes

    def add(self, group: Group) -> None:
        self.last, self.children = group.last, self.children + 1
        self.is_crowded |= group.has_subtree and len(self.groups) >= SIBLINGS_MAX
        if self.is_crowded:
            self.merge()
        if self.rest and (self.is_crowded or not group.has_subtree):
            self.rest.absorb_under(self.parent, group)
        else:
            self.groups.append(group)
            self.rest = self.rest if group.has_subtree else group

    def merge(self) -> Group:
        self.rest, *others = self.groups
        for other in others:
            self.rest.absorb_under(self.parent, other)
        self.groups = [self.rest]
        return self.rest


@dataclass(slots=True)
class _Parent:
    fragments: dict[_Fragment, None] = field(default_factory=dict)
    latest: dict[int, _Fragment] = field(default_factory=dict)
    """Each session's most recent fragment."""
    creates: int = 0


class DeletionFinder:
    """Groups the deletes in a log into deletions. Call `add` for each change in order, then `finish`."""

    def __init__(
        self,
        root: str = "/",
        is_wanted: Callable[[Group], bool] = lambda _: True,
        *,
        keeps_deletes: bool = False,
    ) -> None:
        self._root = root
        self.total = 0
        """The number of wanted deletions, including those that `finish` omits."""
        self._is_wanted = is_wanted
        self._keeps_deletes = keeps_deletes
        self._parents: dict[str, _Parent] = {}
        self._recent: OrderedDict[_Fragment, None] = OrderedDict()
        """The fragments that may still be joined, ordered by their last delete."""
        self._writers: OrderedDict[tuple[int, str], int] = OrderedDict()
        """The time at which a session last created or set a child of a znode, by session and path, oldest first."""
        self._best: list[Group] = []

    def add(self, change: Change) -> None:
        """Process the next change in log order. Only deletes requested by a client are counted."""
        while self._recent:
            oldest = next(iter(self._recent))
            if change.time_ms - oldest.last.time_ms <= RETRY_MS_MAX:
                break
            self._close(oldest)
        while self._writers and change.time_ms - next(iter(self._writers.values())) > RETRY_MS_MAX:
            self._writers.popitem(last=False)
        if change.is_ephemeral or not is_within(change.path, self._root):
            return
        if change.operation != "delete":
            self._add_write(change)
        elif change.cause == "cleanup":
            # The leader removed an emptied container before the client reached it.
            for fragment in self._take_fragments(change.path):
                for group in fragment.groups:
                    group.is_routine |= fragment.is_refilled
                    self._file(group, parent_of(change.path))
        else:
            self._file(self._join(change), parent_of(change.path))

    def finish(self) -> list[Group]:
        """Return the deletions that look least like routine: deleted subtrees first, and the newest of a kind first."""
        while self._recent:
            self._close(next(iter(self._recent)))
        return sorted(self._best, key=lambda group: (group.rank, group.last.zxid), reverse=True)

    def _add_write(self, change: Change) -> None:
        session, path = change.actor.session, parent_of(change.path)
        self._writers[session, path] = change.time_ms
        self._writers.move_to_end((session, path))
        if change.operation == "create":
            for ancestor in ancestors_of(change.path):
                if parent := self._parents.get(ancestor):
                    parent.creates += ancestor == path
                    if fragment := parent.latest.get(session):
                        fragment.own_creates += 1

    def _join(self, change: Change) -> Group:
        """Return the group of a deleted znode and of the deletes that emptied it."""
        group = Group(change.path, change, change, [change] if self._keeps_deletes else [])
        group.is_routine = has_sequence_number(change.path)
        fragments = self._take_fragments(change.path)
        latest_zxid = max((one.last.zxid for one in fragments), default=0)
        for fragment in fragments:
            actor, last = fragment.last.actor, fragment.last
            is_same_session = actor.session == change.actor.session
            is_certain = is_same_session and change.time_ms - last.time_ms <= PAUSE_MS_MAX
            # A recursive delete that was interrupted usually leaves some children, but a consumer leaves none.
            is_drained = last.zxid == latest_zxid and not is_same_session
            is_flat = not any(one.has_subtree for one in fragment.groups)
            is_same_client = actor.identities == change.actor.identities
            if actor.identities:
                is_consumer = fragment.is_refilled or (fragment.is_routine and is_drained)
                is_consumer &= fragment.children >= CONSUMED_MIN
            else:  # Anonymous clients on one host may be different applications, so one sign is enough.
                is_consumer = fragment.is_routine or (is_drained and is_flat)
                is_same_client &= actor.address == change.actor.address
                # A session that writes the children is their application, and its deletes were deliberate.
                is_writer = (actor.session, change.path) in self._writers
                is_same_client &= is_same_session or not is_writer
            if fragment.is_settled or not (is_certain or is_same_client):
                group.excluded += fragment.znodes
                self._report(fragment)
                continue
            if not (is_certain or fragment.is_routine):
                group.evidence[actor.session] += 1 if is_flat else 2
            if is_consumer and not is_certain:
                group.doubtful.append(fragment)
            else:
                group.join(fragment, is_certain=is_certain)
        return group

    def _file(self, group: Group, path: str) -> None:
        """Add a group to its session's fragment under the znode at `path`."""
        if not is_within(path, self._root):
            # The siblings of the root are not seen, so its deletions must not be merged under its parent.
            self._report(_Fragment(path, group.last, 0, [group]))
            return
        parent, session = self._parents.setdefault(path, _Parent()), group.last.actor.session
        fragment = parent.latest.get(session)
        if (
            fragment is None
            or fragment.is_settled
            or group.first.time_ms - fragment.last.time_ms > PAUSE_MS_MAX
        ):
            fragment = parent.latest[session] = _Fragment(path, group.last, parent.creates)
            parent.fragments[fragment] = self._recent[fragment] = None
            for ancestor in [*ancestors_of(path)][:-1]:
                above = self._parents.get(ancestor)
                if outer := above and above.latest.get(session):
                    if group.first.time_ms - outer.last.time_ms <= PAUSE_MS_MAX:
                        outer.inner = fragment
                    break
        fragment.add(group)
        fragment.is_refilled = 2 * (parent.creates - fragment.creates_before) >= fragment.children
        self._recent.move_to_end(fragment)

    def _take_fragments(self, path: str) -> list[_Fragment]:
        fragments = list(self._parents.pop(path, _Parent()).fragments)
        for fragment in fragments:
            del self._recent[fragment]
        return fragments

    def _close(self, fragment: _Fragment) -> None:
        """Report a fragment whose parent has survived."""
        # An interrupted recursive delete leaves a fragment at each depth. Report them together, under the topmost.
        inner = self._remove(fragment).inner
        while (
            inner is not None
            and inner in self._recent
            and not (fragment.is_routine or inner.is_routine)
        ):
            fragment.merge().absorb_under(fragment.parent, self._remove(inner).merge())
            inner = inner.inner
        self._report(fragment)

    def _remove(self, fragment: _Fragment) -> _Fragment:
        parent, session = self._parents[fragment.parent], fragment.last.actor.session
        del self._recent[fragment], parent.fragments[fragment]
        if parent.latest.get(session) is fragment:
            del parent.latest[session]
        if not parent.fragments:
            del self._parents[fragment.parent]
        return fragment

    def _report(self, fragment: _Fragment) -> None:
        for group in fragment.groups:
            while group.doubtful:
                doubtful = group.doubtful.pop()
                # A consumer works on one parent, but a recursive delete on several.
                if group.evidence[doubtful.last.actor.session] > 1 and not doubtful.is_refilled:
                    group.join(doubtful)
                else:
                    group.excluded += doubtful.znodes
                    self._report(doubtful)
            if self._is_wanted(group):
                group.is_routine |= fragment.is_refilled and not group.includes_root
                self._keep(group)

    def _keep(self, group: Group) -> None:
        """Add a deletion to the best ones. However many clients work under one parent, they leave room for others."""

        def parent(one: Group) -> str:
            return parent_of(one.path) if one.includes_root else one.path

        self.total += 1
        self._best.append(group)
        if len(self._best) > DELETIONS_MAX:
            crowds = Counter(map(parent, self._best))
            ranks = [
                (not one.is_routine, crowds[parent(one)] <= SIBLINGS_MAX, one.rank, one.znodes)
                for one in self._best
            ]
            del self._best[ranks.index(min(ranks))]
