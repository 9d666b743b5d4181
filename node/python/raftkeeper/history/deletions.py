"""Recognizes recursive deletes in a sequence of changes.

ZooKeeper has no recursive delete operation. A client deletes one znode at a time, children first, so the log does
not say which deletes belong together.

A *fragment* is one session's consecutive deletes of the children of one znode. When that znode is deleted too, the
fragments that were part of emptying it are joined with it, and the result is filed under its parent. Whatever is
never joined is a deletion of its own. In doubt, fragments are not joined: a second restore can still add them, but
nothing takes back a finished job that was queued again. For the same reason, `starts` lets the user choose
where a deletion began.
"""

from collections import Counter, OrderedDict
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final, Literal, NamedTuple, get_args

from raftkeeper.history.model import Change, Deletion
from raftkeeper.history.path_map import PathMap
from raftkeeper.history.starts import (
    PAUSE_MS_MAX,
    RUNS_MAX,
    Recreation,
    Recreations,
    Run,
    add_runs,
    find_starts,
)
from raftkeeper.protocol.paths import has_sequence_number, is_within, parent_of
from raftkeeper.wording import count

RETRY_MS_MAX: Final = 600_000
"""Maximum time after which a client is assumed to be finishing a recursive delete that was interrupted."""

CONSUMED_MIN: Final = 10
"""Minimum number of deletes from which an authenticated client is assumed to consume a queue. Fewer can be chance."""

SIBLINGS_MAX: Final = 4
"""Maximum number of entries for one fragment. More siblings are reported together, as an emptied parent."""

DELETIONS_MAX: Final = 20
"""Maximum number of deletions to report of the most important kind that was found."""

LESSER_MAX: Final = {"znodes": 5, "routine": 2}
"""Maximum number of deletions to report of each other kind."""

Kind = Literal["subtree", "znodes", "routine"]
"""What was deleted, from the most to the least likely accident."""


@dataclass(slots=True)
class Group:
    """Deletes that are reported together."""

    path: str
    first: Change
    last: Change
    runs: list[Run]
    deletes: list[tuple[int, str]]
    """The zxid before each delete, and its path. Empty unless the finder keeps the deletes."""
    recreations: list[Recreation] = field(default_factory=list)
    """The creates of deleted znodes that had been deleted before."""
    includes_root: bool = True
    has_subtree: bool = False
    """Whether a znode was deleted together with its children."""
    is_routine: bool = False
    """Whether the deletes look like consuming a queue."""
    is_by_writer: bool = False
    """Whether the session keeps writing the siblings of what it deleted, as an application that cleans up does."""
    znodes: int = 1
    is_refilled: bool = False
    """Whether many znodes were created where these were being deleted."""
    excluded: int = 0
    """The number of recent deletes under `path` that were not joined."""
    doubtful: list[_Fragment] = field(default_factory=list)
    """Fragments that are joined only if their session was evidently deleting recursively."""
    evidence: Counter[int] = field(default_factory=Counter)
    """For each earlier session, the number of parents that it deleted from without looking like a consumer."""

    @property
    def kind(self) -> Kind:
        if self.has_subtree and not self.is_routine:
            return "subtree"
        return "routine" if self.is_routine or self.is_by_writer else "znodes"

    def absorb(self, other: Group) -> None:
        self.first = min(self.first, other.first, key=lambda change: change.zxid)
        self.last = max(self.last, other.last, key=lambda change: change.zxid)
        add_runs(self.runs, other.runs)
        self.deletes += other.deletes
        self.recreations += other.recreations[: RUNS_MAX - len(self.recreations)]
        self.has_subtree |= other.has_subtree
        self.znodes += other.znodes
        self.is_refilled |= other.is_refilled
        self.excluded += other.excluded
        self.doubtful += other.doubtful
        self.evidence.update(other.evidence)

    def join(self, fragment: _Fragment) -> None:
        self.absorb(fragment.merge())
        self.has_subtree = True
        self.is_refilled |= fragment.is_refilled or fragment.own_creates > 0

    def absorb_under(self, parent: str, other: Group) -> None:
        self.absorb(other)
        self.path, self.includes_root = parent, False
        self.is_routine &= other.is_routine

    def summarize(self, *, is_restored: bool = False) -> Deletion:
        guesses = []
        if not self.includes_root:
            guesses.append(
                "These deletes look like routine work, such as consuming a queue."
                if self.is_routine
                else "These deletes are grouped only because one session made them in a row."
            )
        if self.is_refilled:
            guesses.append("Znodes were created meanwhile, so this may include finished work.")
        if self.excluded:
            guesses.append(
                f"This excludes {count(self.excluded, 'znode')} under it, deleted by seemingly unrelated work."
            )
        start, *others = find_starts(self.runs, self.recreations)
        return Deletion(
            *(self.path, self.includes_root, start.znodes, start.time_ms, start.restore_zxid),
            *(self.last.zxid, self.last.actor, " ".join(guesses), tuple(others), is_restored),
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
    inner: _Fragment | None = None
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


class _Writes(NamedTuple):
    """One session's creates and sets of the children of one znode."""

    total: int
    last_ms: int


_NO_WRITES: Final = _Writes(0, 0)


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
        self._parents = PathMap[_Parent]()
        self._recent: OrderedDict[_Fragment, None] = OrderedDict()
        """The fragments that may still be joined, ordered by their last delete."""
        self._writers: OrderedDict[tuple[int, str], _Writes] = OrderedDict()
        """The recent writes to the children of a znode, by session and path, oldest first."""
        self._recreations = Recreations(RETRY_MS_MAX)
        self._best: dict[Kind, list[Group]] = {kind: [] for kind in get_args(Kind)}

    def add(self, change: Change) -> None:
        """Process the next change in log order. Only deletes requested by a client are counted."""
        while self._recent:
            oldest = next(iter(self._recent))
            if change.time_ms - oldest.last.time_ms <= RETRY_MS_MAX:
                break
            self._close(oldest)
        while self._writers:
            if change.time_ms - next(iter(self._writers.values())).last_ms <= RETRY_MS_MAX:
                break
            self._writers.popitem(last=False)
        if change.is_ephemeral or not is_within(change.path, self._root):
            return
        recreation = self._recreations.add(change)
        if change.operation != "delete":
            self._add_write(change)
        elif change.cause == "cleanup":
            # The leader removed an emptied container before the client reached it.
            for fragment in self._take_fragments(change.path):
                for group in fragment.groups:
                    group.is_routine |= fragment.is_refilled
                    self._file(group, parent_of(change.path))
        else:
            self._file(self._join(change, recreation), parent_of(change.path))

    def finish(self) -> list[Group]:
        """Return the deletions that look least like routine: deleted subtrees first, and the newest of a kind first."""
        while self._recent:
            self._close(next(iter(self._recent)))
        found: list[Group] = []
        for kind, groups in self._best.items():
            while found and len(groups) > LESSER_MAX[kind]:
                _drop_least(groups)
            found += sorted(
                groups,
                key=lambda one: (one.has_subtree and one.includes_root, one.last.zxid),
                reverse=True,
            )
        return found

    def _add_write(self, change: Change) -> None:
        session, path = change.actor.session, parent_of(change.path)
        writes = self._writers.pop((session, path), _NO_WRITES)
        self._writers[session, path] = _Writes(writes.total + 1, change.time_ms)
        if change.operation == "create":
            if parent := self._parents.get(path):
                parent.creates += 1
            for ancestor in self._parents.above(change.path):
                if fragment := ancestor.latest.get(session):
                    fragment.own_creates += 1

    def _join(self, change: Change, recreation: Recreation | None) -> Group:
        """Return the group of a deleted znode and of the deletes that emptied it."""
        runs = [Run(change, change, self._recreations.count)]
        deletes = [(change.previous_zxid, change.path)] if self._keeps_deletes else []
        group = Group(
            change.path, change, change, runs, deletes, [recreation] if recreation else []
        )
        writes = self._writers.get((change.actor.session, parent_of(change.path)), _NO_WRITES)
        group.is_by_writer = writes.total >= CONSUMED_MIN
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
                self._exclude(fragment, group)
                continue
            if not (is_certain or fragment.is_routine):
                group.evidence[actor.session] += 1 if is_flat else 2
            if is_consumer and not is_certain:
                group.doubtful.append(fragment)
            else:
                group.join(fragment)
        return group

    def _file(self, group: Group, path: str) -> None:
        """Add a group to its session's fragment under the znode at `path`."""
        if not is_within(path, self._root):
            # The siblings of the root are not seen, so its deletions must not be merged under its parent.
            self._report(_Fragment(path, group.last, 0, [group]))
            return
        parent = self._parents.get(path) or self._parents.add(path, _Parent())
        session = group.last.actor.session
        fragment = parent.latest.get(session)
        if (
            fragment is None
            or fragment.is_settled
            or group.first.time_ms - fragment.last.time_ms > PAUSE_MS_MAX
        ):
            fragment = parent.latest[session] = _Fragment(path, group.last, parent.creates)
            parent.fragments[fragment] = self._recent[fragment] = None
            # Every path has the root in common, so its fragment is no sign of one recursive delete.
            root = self._parents.get("/")
            above = [one for one in self._parents.above(path) if session in one.latest]
            if above and above[-1] is not root:
                outer = above[-1].latest[session]
                if group.first.time_ms - outer.last.time_ms <= PAUSE_MS_MAX:
                    outer.inner = fragment
        fragment.add(group)
        fragment.is_refilled = 2 * (parent.creates - fragment.creates_before) >= fragment.children
        self._recent.move_to_end(fragment)

    def _take_fragments(self, path: str) -> list[_Fragment]:
        parent = self._parents.pop(path)
        fragments = list(parent.fragments) if parent else []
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
            self._parents.pop(fragment.parent)
        return fragment

    def _exclude(self, fragment: _Fragment, group: Group) -> None:
        """Report a fragment on its own, and count it and all that it excludes as missing from `group`."""
        self._report(fragment)
        group.excluded += sum(one.znodes + one.excluded for one in fragment.groups)

    def _report(self, fragment: _Fragment) -> None:
        for group in fragment.groups:
            while group.doubtful:
                doubtful = group.doubtful.pop()
                # A consumer works on one parent, but a recursive delete on several.
                if group.evidence[doubtful.last.actor.session] > 1 and not doubtful.is_refilled:
                    group.join(doubtful)
                else:
                    self._exclude(doubtful, group)
            if self._is_wanted(group):
                group.is_routine |= fragment.is_refilled and not group.includes_root
                self.total += 1
                best = self._best[group.kind]
                best.append(group)
                if len(best) > DELETIONS_MAX:
                    _drop_least(best)


def _drop_least(groups: list[Group]) -> None:
    """Remove the smallest and oldest deletion. However many clients work under one parent, others keep their place."""
    parents = [parent_of(one.path) if one.includes_root else one.path for one in groups]
    crowds = Counter(parents)
    ranks = [
        (one.znodes / max(crowds[parent], SIBLINGS_MAX), one.last.zxid)
        for one, parent in zip(groups, parents, strict=True)
    ]
    del groups[ranks.index(min(ranks))]
