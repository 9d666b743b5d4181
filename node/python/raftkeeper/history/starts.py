"""Finds the points at which a deletion may have begun.

The log does not show whether an earlier delete was deliberate, or the first attempt at a recursive delete. Both leave
the same records, even if a client recreates the znode in between. So a deletion is divided into *runs*, each of which
is one session's deletes without a pause, and without the recreation of a znode that is then deleted again.

Invariants:

- Every run is a possible start, unless undoing it would change nothing. No rule prefers one: the user chooses.
- No start lies within a transaction.
- Undoing a deletion from a start restores each znode as it was just before its first delete since that start.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Final, NamedTuple

from raftkeeper.history.model import Change, Start

PAUSE_MS_MAX: Final = 10_000
"""Maximum time between two consecutive deletes. It is long enough for an election and a reconnect."""

STARTS_MAX: Final = 5
"""Maximum number of starts to offer: the earliest, and the latest ones."""

RUNS_MAX: Final = 1000
"""Maximum number of runs and of recreations that one deletion remembers. Beyond it, the oldest are merged."""


class Recreation(NamedTuple):
    """The create or the restore of a znode between two of its deletes."""

    zxid: int
    former: Change
    later: Change


class Recreations:
    """Recognizes znodes that are created again within `window_ms` to twice that time after their delete."""

    def __init__(self, window_ms: int) -> None:
        self.count = 0
        self._window_ms = window_ms
        self._since_ms = 0
        self._deleted: dict[str, tuple[int, int, bytes]] = {}
        """The zxid of each delete, the zxid before it, and the ACL. A whole change would take twice the memory."""
        self._deleted_before: dict[str, tuple[int, int, bytes]] = {}
        self._share_acl = lru_cache(maxsize=4096)(bytes)
        self._live: dict[str, tuple[int, Change]] = {}

    def add(self, change: Change) -> Recreation | None:
        """Process the next change. If it deletes a recreated znode, return that recreation."""
        path = change.path
        if change.time_ms - self._since_ms > self._window_ms:
            self._since_ms, self._deleted_before, self._deleted = change.time_ms, self._deleted, {}
        if change.operation == "delete":
            acl = self._share_acl(change.deleted_acl)
            self._deleted[path] = change.zxid, change.previous_zxid, acl
            return Recreation(*self._live.pop(path), change) if path in self._live else None
        if change.operation == "create" and (
            former := self._deleted.pop(path, self._deleted_before.pop(path, None))
        ):
            self.count += 1
            zxid, before, acl = former  # Only these fields of the delete, and its path, are read.
            deleted = replace(change, zxid=zxid, previous_zxid=before, deleted_acl=acl)
            self._live[path] = change.zxid, deleted
        return None


@dataclass(slots=True)
class Run:
    """Consecutive deletes."""

    first: Change
    last: Change
    recreations_before: int
    """The number of recreations in the log before the last delete. Any of them may turn out to divide a run."""
    znodes: int = 1
    is_closed: bool = False
    """Whether the session went on to create znodes there, so that its next delete may begin another deletion."""

    def is_continued_by(self, later: Run) -> bool:
        """Return whether one session made both runs without a pause."""
        is_same_session = self.last.actor.session == later.last.actor.session
        is_prompt = later.first.time_ms - self.last.time_ms <= PAUSE_MS_MAX
        return is_same_session and is_prompt and not self.is_closed

    def absorb(self, later: Run) -> None:
        if later.last.zxid >= self.last.zxid:
            self.last, self.is_closed = later.last, later.is_closed
            self.recreations_before = later.recreations_before
        self.znodes += later.znodes


def add_runs(runs: list[Run], others: Sequence[Run]) -> None:
    """Add `others` to `runs`, merging those between which no deletion can have begun."""
    for other in others:
        earlier, later = (
            (runs[-1], other) if runs[-1].first.zxid <= other.first.zxid else (other, runs[-1])
        )
        if earlier.recreations_before == later.recreations_before and earlier.is_continued_by(
            later
        ):
            earlier.absorb(later)
            runs[-1] = earlier
        else:
            runs.append(other)
    if len(runs) > RUNS_MAX:
        runs.sort(key=lambda run: run.first.zxid)
        _merge_oldest(runs, RUNS_MAX // 2)


def find_starts(
    runs: Sequence[Run],
    recreations: Sequence[Recreation],
    are_unchanged: Callable[[Sequence[Recreation]], bool],
) -> tuple[Start, ...]:
    """Return the starts of a deletion, the latest first.

    `are_unchanged` tells whether recreated znodes had the same value and ACL at both of their deletes.
    """
    first, *others = sorted(runs, key=lambda run: run.first.zxid)
    recreations = [one for one in recreations if one.former.zxid >= first.first.zxid]
    merged = [replace(first)]
    for run in others:
        last = merged[-1]
        is_divided = any(last.last.zxid <= one.zxid <= run.first.zxid for one in recreations)
        if run.first.zxid <= last.last.zxid or (last.is_continued_by(run) and not is_divided):
            last.absorb(run)
        else:
            merged.append(replace(run))
    _merge_oldest(merged, STARTS_MAX)
    starts: list[Start] = []
    znodes = 0
    for run in reversed(merged):
        znodes += run.znodes
        again = [
            one
            for one in recreations
            if run.first.zxid <= one.former.zxid <= run.last.zxid < one.later.zxid
        ]
        if len(again) != run.znodes or not are_unchanged(again):
            starts.append(Start(run.first.previous_zxid, run.first.time_ms, znodes))
    return tuple(starts)


def _merge_oldest(runs: list[Run], kept: int) -> None:
    excess = max(0, len(runs) - kept)
    for run in runs[1 : excess + 1]:
        runs[0].absorb(run)
    del runs[1 : excess + 1]
