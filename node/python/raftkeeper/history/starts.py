"""Finds the points at which a deletion may have begun.

The log does not show whether an earlier delete was deliberate, or the first attempt at a recursive delete. Both leave
the same records, even if a client recreates the znode in between. So a deletion is divided into *runs*, each of which
is one session's deletes without a pause, and without the recreation of a znode that is then deleted again.

Invariants:

- Every run is a possible start, and the user chooses one. The rules here decide only the order of the choices.
- Undoing a deletion from a start restores each znode as it was just before its first delete since that start.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from raftkeeper.history.model import Change, Start
from raftkeeper.protocol.paths import is_within, parent_of

PAUSE_MS_MAX: Final = 10_000
"""Maximum time between two consecutive deletes. It is long enough for an election and a reconnect."""

STARTS_MAX: Final = 5
"""Maximum number of starts to offer. They always include the earliest and the latest."""

RUNS_MAX: Final = 1000
"""Maximum number of runs and of recreations that one deletion remembers. Beyond it, the oldest are merged."""

BY_HAND_MAX: Final = 4
"""Maximum number of znodes that look as if someone had deleted them one by one."""


class Recreation(NamedTuple):
    """The create of a znode that had recently been deleted."""

    zxid: int
    session: int
    path: str
    former_zxid: int
    """The last zxid at which the former znode existed."""


class Recreations:
    """Recognizes znodes that are created again within `window_ms` to twice that time after their delete."""

    def __init__(self, window_ms: int) -> None:
        self.count = 0
        self._window_ms = window_ms
        self._since_ms = 0
        self._deleted: dict[str, int] = {}
        self._deleted_before: dict[str, int] = {}
        self._live: dict[str, Recreation] = {}

    def add(self, change: Change) -> Recreation | None:
        """Process the next change. If it deletes a recreated znode, return that recreation."""
        path = change.path
        if change.time_ms - self._since_ms > self._window_ms:
            self._since_ms, self._deleted_before, self._deleted = change.time_ms, self._deleted, {}
        if change.operation == "delete":
            self._deleted[path] = change.previous_zxid
            return self._live.pop(path, None)
        if change.operation == "create":
            former_zxid = self._deleted.pop(path, self._deleted_before.pop(path, None))
            # A restore brings back the same znode.
            if former_zxid is not None and change.cause != "import":
                self.count += 1
                self._live[path] = Recreation(change.zxid, change.actor.session, path, former_zxid)
        return None


@dataclass(slots=True)
class Run:
    """Consecutive deletes."""

    first: Change
    last: Change
    recreations_before: int
    """The number of recreations in the log before the last delete. Any of them may turn out to divide a run."""
    znodes: int = 1

    def continues(self, other: Run) -> bool:
        """Return whether one session made both runs, in either order, without a pause."""
        pause_ms = max(
            self.first.time_ms - other.last.time_ms, other.first.time_ms - self.last.time_ms
        )
        return self.last.actor.session == other.last.actor.session and pause_ms <= PAUSE_MS_MAX

    def absorb(self, other: Run) -> None:
        if other.first.zxid < self.first.zxid:
            self.first = other.first
        if other.last.zxid >= self.last.zxid:
            self.last, self.recreations_before = other.last, other.recreations_before
        self.znodes += other.znodes


def add_runs(runs: list[Run], others: Sequence[Run]) -> None:
    """Add `others` to `runs`, merging those between which no deletion can have begun."""
    for other in others:
        if runs[-1].recreations_before == other.recreations_before and runs[-1].continues(other):
            runs[-1].absorb(other)
        else:
            runs.append(other)
    if len(runs) > RUNS_MAX:
        runs.sort(key=lambda run: run.first.zxid)
        for run in runs[1 : RUNS_MAX // 2]:
            runs[0].absorb(run)
        del runs[1 : RUNS_MAX // 2]


def find_starts(runs: Sequence[Run], recreations: Sequence[Recreation]) -> list[Start]:
    """Return the possible starts of a deletion: the most likely one, and then the others from the latest back."""
    runs = sorted(runs, key=lambda run: run.first.zxid)
    recreations = [one for one in recreations if one.former_zxid >= runs[0].first.previous_zxid]

    def between(earlier: Run, later: Run) -> list[Recreation]:
        return [one for one in recreations if earlier.last.zxid <= one.zxid <= later.first.zxid]

    merged = [replace(runs[0])]
    for run in runs[1:]:
        overlaps = run.first.zxid <= merged[-1].last.zxid
        if overlaps or (merged[-1].continues(run) and not between(merged[-1], run)):
            merged[-1].absorb(run)
        else:
            merged.append(replace(run))
    likely = len(merged) - 1
    while likely:
        earlier, later = merged[likely - 1 : likely + 1]
        if not _looks_unfinished(earlier, later, between(earlier, later)):
            break
        likely -= 1
    offered = [*dict.fromkeys([likely, 0, *reversed(range(len(merged)))])][:STARTS_MAX]
    return [
        Start(
            merged[at].first.previous_zxid,
            merged[at].first.time_ms,
            sum(run.znodes for run in merged[at:]),
        )
        for at in [likely, *sorted(offered[1:], reverse=True)]
    ]


def _looks_unfinished(run: Run, following: Run, recreations: Sequence[Recreation]) -> bool:
    """Return whether a run looks like part of the recursive delete that `following` went on with."""
    first, last = run.first, run.last
    is_many = run.znodes > BY_HAND_MAX
    if any(one.session == last.actor.session for one in recreations):
        # A client that replaces a znode is not emptying its parent, unless another of its threads is.
        return is_many and following.continues(run)
    is_reconnect = not recreations and following.first.time_ms - last.time_ms <= PAUSE_MS_MAX
    if is_reconnect or following.continues(run):
        return True
    if is_within(first.path, last.path):  # one complete subtree
        return False
    return is_many or bool(recreations) or parent_of(first.path) != parent_of(last.path)
