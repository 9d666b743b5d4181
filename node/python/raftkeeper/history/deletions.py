"""Recognizes recursive deletes in a sequence of changes.

ZooKeeper has no recursive delete operation. A client deletes one znode at a time, children first, so the log does
not say which deletes belong together.

A *fragment* is one session's consecutive deletes of the children of one znode. When that znode is deleted too, the
fragments that may have been part of emptying it are joined with it, and the result is filed under its parent.
Whatever is never joined is a deletion of its own. `starts` then finds where each deletion may have begun.

Invariants:

- The deletes of one transaction are in one deletion.
- A deletion has all earlier deletes of its session under its path, up to `FRAGMENTS_MAX`.
- It never has those of another client, because nothing takes back a finished job that was queued again.
"""

import posixpath
from collections import Counter, OrderedDict
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from itertools import chain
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
from raftkeeper.text.wording import count

RETRY_MS_MAX: Final = 600_000
"""Maximum time after which a client's new session may be finishing a recursive delete that was interrupted."""

FRAGMENTS_MAX: Final = 20_000
"""Maximum number of fragments that wait to be joined. Beyond it, the oldest are reported on their own."""

CONSUMED_MIN: Final = 10
"""Minimum number of deletes from which a client is assumed to consume a queue. Fewer can be chance."""

SIBLINGS_MAX: Final = 4
"""Maximum number of entries for one fragment. More siblings are reported together, as an emptied parent."""

DELETIONS_MAX: Final = 20
"""Maximum number of deletions to report of the most important kind that was found."""

LESSER_MAX: Final = {"znodes": 5, "routine": 2}
"""Maximum number of deletions to report of each other kind."""

Kind = Literal["subtree", "znodes", "routine"]
"""What was deleted, from the most to the least likely accident."""


@dataclass(slots=True, eq=False)
class _Bond:
    """Marks the groups that have deletes of one multi. Bonds that meet in a group become one."""

    joined: _Bond | None = None

    def resolve(self) -> _Bond:
        root = self
        while root.joined is not None:
            root = root.joined
        self.joined = None if root is self else root
        return root


@dataclass(slots=True, eq=False)
class Group:
    """Deletes that are reported together. All are at or under `path`, and each is counted in one of the `runs`."""

    path: str
    first: Change
    last: Change
    runs: list[Run]
    deletes: list[tuple[int, str]] = field(default_factory=list)
    """The zxid before each delete, and its path. Only the deletes that the finder keeps are listed."""
    bond: _Bond | None = None
    recreations: list[Recreation] = field(default_factory=list)
    """The creates of deleted znodes that had been deleted before."""
    includes_root: bool = True
    has_subtree: bool = False
    """Whether a znode was deleted together with its children."""
    is_scattered: bool = False
    """Whether a multi deleted under several parents, as each transaction of `find --delete` may."""
    is_routine: bool = False
    """Whether the deletes look like consuming a queue."""
    is_by_writer: bool = False
    """Whether the session keeps writing the siblings of what it deleted, as an application that cleans up does."""
    znodes: int = 1
    is_refilled: bool = False
    """Whether many znodes were created where these were being deleted."""
    excluded: int = 0
    """The number of recent deletes under `path` that were not joined."""

    @property
    def kind(self) -> Kind:
        if self.has_subtree and not self.is_routine:
            return "subtree"
        return "routine" if self.is_routine or self.is_by_writer else "znodes"

    def absorb(self, other: Group) -> None:
        self.first = other.first if other.first.zxid < self.first.zxid else self.first
        self.last = other.last if other.last.zxid > self.last.zxid else self.last
        add_runs(self.runs, other.runs)
        self.deletes += other.deletes
        self.recreations += other.recreations
        del self.recreations[:-RUNS_MAX]
        self.has_subtree |= other.has_subtree
        self.znodes += other.znodes
        self.is_refilled |= other.is_refilled
        self.excluded += other.excluded
        if self.bond and other.bond and (theirs := other.bond.resolve()) is not self.bond.resolve():
            theirs.joined = self.bond
        self.bond = self.bond or other.bond

    def join(self, fragment: _Fragment) -> None:
        self.absorb(fragment.merge())
        self.has_subtree = True
        self.is_refilled |= fragment.is_refilled or fragment.own_creates > 0

    def absorb_under(self, parent: str, other: Group) -> None:
        self.absorb(other)
        self.path, self.includes_root = parent, False
        self.is_routine &= other.is_routine

    def covers(self, other: Group) -> bool:
        """Return whether another multi of the session may be a part of this deletion."""
        is_whole = other.has_subtree and other.includes_root
        return self.is_scattered and is_within(other.path, self.path) and not is_whole

    def summarize(
        self, are_unchanged: Callable[[Sequence[Recreation]], bool], *, is_restored: bool = False
    ) -> Deletion:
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
        return Deletion(
            path=self.path,
            includes_root=self.includes_root,
            starts=find_starts(self.runs, self.recreations, are_unchanged),
            last_zxid=self.last.zxid,
            actor=self.last.actor,
            guess=" ".join(guesses),
            is_restored=is_restored,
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
    znodes: int = 0
    own_creates: int = 0
    """The number of descendants that the same session has created since the fragment began."""
    is_refilled: bool = False
    """Whether children were created about as fast as this fragment deleted them."""

    @property
    def is_routine(self) -> bool:
        return self.is_refilled or all(group.is_routine for group in self.groups)

    @property
    def is_settled(self) -> bool:
        """Whether the session went on to refill the parent, and so was not emptying it."""
        return self.own_creates >= self.znodes

    @property
    def is_emptying(self) -> bool:
        """Whether several children are reported together, under the parent."""
        return self.rest is not None and not self.rest.includes_root

    def prepend(self, earlier: _Fragment) -> None:
        """Add the session's earlier fragment to an emptying one."""
        assert self.rest is not None
        merged = earlier.merge()
        merged.absorb_under(self.parent, self.rest)
        self.groups[self.groups.index(self.rest)] = self.rest = merged

    def add(self, group: Group) -> None:
        self.last, self.children = group.last, self.children + 1
        self.znodes += group.znodes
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
        if self.is_settled:
            max(self.rest.runs, key=lambda run: run.last.zxid).is_closed = True
        return self.rest


@dataclass(slots=True)
class _Parent:
    sessions: dict[int, list[_Fragment]] = field(default_factory=dict)
    """Each session's fragments, oldest first."""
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
        keeps_from_zxid: int | None = None,
    ) -> None:
        self._root = root
        self.total = 0
        """The number of wanted deletions, including those that `finish` omits."""
        self._is_wanted = is_wanted
        self._keeps_from_zxid = keeps_from_zxid
        self._parents = PathMap[_Parent]()
        self._recent: OrderedDict[_Fragment, None] = OrderedDict()
        """The fragments that may still be joined, ordered by their last delete."""
        self._writers: OrderedDict[tuple[int, str], _Writes] = OrderedDict()
        """The recent writes to the children of a znode, by session and path, oldest first."""
        self._began: OrderedDict[int, tuple[int, int]] = OrderedDict()
        """For the latest sessions, the zxid of the first delete since a pause, and the time of the last one."""
        self._recreations = Recreations(RETRY_MS_MAX)
        self._multi = 0, _Bond()
        """The zxid of the latest multi, and its bond."""
        self._bonded: list[Group] = []
        """Reported groups that may share a multi with others."""
        self._best: dict[Kind, list[Group]] = {kind: [] for kind in get_args(Kind)}

    def add(self, change: Change) -> None:
        """Process the next change in log order. Only deletes requested by a client are counted."""
        if len(self._recent) > FRAGMENTS_MAX:
            self._close(next(iter(self._recent)))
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
            zxid, last_ms = self._began.pop(change.actor.session, (change.zxid, change.time_ms))
            has_paused = change.time_ms - last_ms > PAUSE_MS_MAX
            self._began[change.actor.session] = change.zxid if has_paused else zxid, change.time_ms
            if len(self._began) > FRAGMENTS_MAX:
                self._began.popitem(last=False)
            self._file(self._join(change, recreation), parent_of(change.path))

    def finish(self) -> list[Group]:
        """Return the deletions that look least like routine: deleted subtrees first, and the newest of a kind first."""
        while self._recent:
            self._close(next(iter(self._recent)))
        for group in self._unite_bonded():
            self._offer(group)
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
                if own := ancestor.sessions.get(session):
                    own[-1].own_creates += 1

    def _join(self, change: Change, recreation: Recreation | None) -> Group:
        """Return the group of a deleted znode and of the deletes that emptied it."""
        run = Run(change, change, self._recreations.count)
        group = Group(change.path, change, change, [run])
        if self._keeps_from_zxid is not None and change.previous_zxid >= self._keeps_from_zxid:
            group.deletes.append((change.previous_zxid, change.path))
        if recreation:
            group.recreations.append(recreation)
        if change.cause == "multi":
            self._multi = self._multi if self._multi[0] == change.zxid else (change.zxid, _Bond())
            group.bond = self._multi[1]
        writes = self._writers.get((change.actor.session, parent_of(change.path)), _NO_WRITES)
        group.is_by_writer = writes.total >= CONSUMED_MIN
        group.is_routine = has_sequence_number(change.path)
        for fragment in self._take_fragments(change.path):
            if fragment.last.actor.session == change.actor.session:
                group.join(fragment)
            elif change.time_ms - fragment.last.time_ms > RETRY_MS_MAX:
                self._report(fragment)
            elif self._may_be_first_attempt(fragment, change):
                group.join(fragment)
            else:
                self._report(fragment)
                group.excluded += sum(one.znodes + one.excluded for one in fragment.groups)
        return group

    def _may_be_first_attempt(self, fragment: _Fragment, change: Change) -> bool:
        """Return whether another session's fragment may be an interrupted attempt at the delete of its parent."""
        actor = fragment.last.actor
        is_same_client = actor.identities == change.actor.identities
        if not actor.identities:
            # A session that writes the children is their application, and its deletes were deliberate.
            is_writer = (actor.session, change.path) in self._writers
            is_same_client &= actor.address == change.actor.address and not is_writer
        is_consumer = fragment.is_refilled and fragment.children >= CONSUMED_MIN
        has_ended = fragment.last.zxid < self._began[change.actor.session][0]
        return is_same_client and has_ended and not (is_consumer or fragment.is_settled)

    def _file(self, group: Group, path: str) -> None:
        """Add a group to its session's fragment under the znode at `path`."""
        if not is_within(path, self._root):
            # The siblings of the root are not seen, so its deletions must not be merged under its parent.
            self._report(_Fragment(path, group.last, 0, [group]))
            return
        parent = self._parents.get(path) or self._parents.add(path, _Parent())
        session = group.last.actor.session
        own = parent.sessions.setdefault(session, [])
        if (
            not own
            or own[-1].is_settled
            or group.first.time_ms - own[-1].last.time_ms > PAUSE_MS_MAX
        ):
            own.append(_Fragment(path, group.last, parent.creates))
            self._recent[own[-1]] = None
            # Every path has the root in common, so its fragment is no sign of one recursive delete.
            root = self._parents.get("/")
            above = [one for one in self._parents.above(path) if session in one.sessions]
            if above and above[-1] is not root:
                outer = above[-1].sessions[session][-1]
                if group.first.time_ms - outer.last.time_ms <= PAUSE_MS_MAX:
                    outer.inner = own[-1]
        fragment = own[-1]
        was_emptying = fragment.is_emptying
        fragment.add(group)
        if fragment.is_emptying and not was_emptying:
            # The deletion's path is now the parent, so it may have begun before a pause.
            for earlier in [one for one in own[:-1] if one.groups == [one.rest]][::-1]:
                fragment.prepend(self._remove(earlier))
        fragment.is_refilled = 2 * (parent.creates - fragment.creates_before) >= fragment.children
        self._recent.move_to_end(fragment)

    def _take_fragments(self, path: str) -> list[_Fragment]:
        parent = self._parents.pop(path)
        fragments = [*chain.from_iterable(parent.sessions.values())] if parent else []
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
        del self._recent[fragment]
        parent.sessions[session].remove(fragment)
        if not parent.sessions[session]:
            del parent.sessions[session]
        if not parent.sessions:
            self._parents.pop(fragment.parent)
        return fragment

    def _report(self, fragment: _Fragment) -> None:
        for group in fragment.groups:
            group.is_routine |= fragment.is_refilled and not group.includes_root
            if group.bond:
                self._bonded.append(group)
            else:
                self._offer(group)
        if len(self._bonded) > FRAGMENTS_MAX:
            *finished, latest = self._unite_bonded()
            self._bonded.append(latest)  # More of its deletes may still wait in fragments.
            for group in finished:
                self._offer(group)

    def _unite_bonded(self) -> list[Group]:
        """Take the bonded groups, and return one for each deletion, the latest last."""
        united: dict[_Bond, Group] = {}
        for group in self._bonded:
            assert group.bond is not None
            first = united.setdefault(group.bond.resolve(), group)
            if first.path != group.path:
                first.absorb_under(posixpath.commonpath([first.path, group.path]), group)
                first.is_scattered = True
            elif first is not group:
                first.absorb(group)
        self._bonded.clear()
        sessions: dict[int, list[Group]] = {}
        for group in sorted(united.values(), key=lambda one: one.last.zxid):
            _append_multi(sessions.setdefault(group.last.actor.session, []), group)
        return sorted(chain.from_iterable(sessions.values()), key=lambda one: one.last.zxid)

    def _offer(self, group: Group) -> None:
        if self._is_wanted(group):
            self.total += 1
            best = self._best[group.kind]
            best.append(group)
            if len(best) > DELETIONS_MAX:
                _drop_least(best)


def _append_multi(earlier: list[Group], group: Group) -> None:
    """Add a multi to the earlier ones of its session. A large deletion takes several, which may share no parent."""
    while earlier and group.covers(earlier[-1]):
        group.absorb_under(group.path, earlier.pop())
    is_prompt = earlier and group.first.time_ms - earlier[-1].last.time_ms <= PAUSE_MS_MAX
    if is_prompt and earlier[-1].covers(group):
        earlier[-1].absorb_under(earlier[-1].path, group)
    else:
        earlier.append(group)


def _drop_least(groups: list[Group]) -> None:
    """Remove the smallest of the older half. However many clients work under one parent, others keep their place."""
    groups.sort(key=lambda one: one.last.zxid)
    parents = [parent_of(one.path) if one.includes_root else one.path for one in groups]
    crowds = Counter(parents)
    sizes = [
        one.znodes / max(crowds[at], SIBLINGS_MAX) for one, at in zip(groups, parents, strict=True)
    ]
    del groups[min(range((len(groups) + 1) // 2), key=sizes.__getitem__)]
