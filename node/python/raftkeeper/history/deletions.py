"""Recognizes recursive deletes in a sequence of changes.

ZooKeeper has no recursive delete: a client deletes one znode at a time, children first. So the log
holds only a run of deletes from one session. Each delete is added to a total for its parent, and when
the parent is deleted too, that total moves up a level. The totals that remain when the run ends are
the deletions.
"""

import heapq
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Final

from raftkeeper.client.paths import parent_of
from raftkeeper.history.model import Change, Deletion

PAUSE_MS_MAX: Final = 10_000
"""Maximum gap between deletes that still count as one recursive delete. It allows for an election and a reconnect."""

DELETIONS_MAX: Final = 5
"""Maximum number of deletions to report. The largest are kept, so that routine deletes cannot hide an accident."""


@dataclass(slots=True)
class _Run:
    """One session's consecutive deletes."""

    last_ms: int = 0
    by_parent: dict[str, Deletion] = field(default_factory=dict)
    """A summary of the deletes so far, keyed by the parent znode, which has not itself been deleted."""


class DeletionFinder:
    """Summarizes the deletes that clients requested. Pass all changes in order, then call `finish`."""

    def __init__(self, is_wanted: Callable[[Deletion], bool] = lambda _: True) -> None:
        self._is_wanted = is_wanted
        self._runs: dict[int, _Run] = {}
        """Each session's current sequence of deletes, ordered by the time of its last delete."""
        self._largest: list[Deletion] = []

    def add(self, change: Change) -> None:
        """Process the next change in log order, adding it to its session's totals if it is a client's delete."""
        while self._runs:
            oldest = next(iter(self._runs))
            if change.time_ms - self._runs[oldest].last_ms <= PAUSE_MS_MAX:
                break
            self._end_run(oldest)
        if change.cause not in {"request", "multi", "import"} or change.is_ephemeral:
            return
        session = change.actor.session
        if change.operation != "delete":
            # End the session's run of deletes, because a recursive delete makes no other writes.
            self._end_run(session)
            return
        run = self._runs[session] = self._runs.pop(session, _Run())
        run.last_ms = change.time_ms
        deletion = Deletion(
            path=change.path,
            includes_root=True,
            znodes=1,
            time_ms=change.time_ms,
            restore_zxid=change.zxid - 1,
            last_zxid=change.zxid,
            actor=change.actor,
        )
        if descendants := run.by_parent.pop(change.path, None):
            deletion = _merge(descendants, deletion, change.path, includes_root=True)
        parent = parent_of(change.path)
        if siblings := run.by_parent.get(parent):
            deletion = _merge(siblings, deletion, parent, includes_root=False)
        run.by_parent[parent] = deletion

    def finish(self) -> tuple[Deletion, ...]:
        """Return the largest deletions, newest first."""
        for session in list(self._runs):
            self._end_run(session)
        return tuple(sorted(self._largest, key=lambda one: one.last_zxid, reverse=True))

    def _end_run(self, session: int) -> None:
        run = self._runs.pop(session, None)
        if run is None:
            return
        # An interrupted recursive delete leaves partial summaries at several depths. Merge each
        # into its topmost ancestor's summary, so that they are reported as one deletion.
        totals = run.by_parent
        for parent in sorted(totals, key=len, reverse=True):
            ancestor = parent_of(parent)
            while ancestor not in totals and ancestor != "/":
                ancestor = parent_of(ancestor)
            if ancestor != parent and ancestor in totals:
                merged = _merge(totals[ancestor], totals.pop(parent), ancestor, includes_root=False)
                totals[ancestor] = merged
        self._largest = heapq.nlargest(
            DELETIONS_MAX,
            [*self._largest, *filter(self._is_wanted, totals.values())],
            key=lambda one: (one.znodes, one.last_zxid),
        )


def _merge(one: Deletion, other: Deletion, path: str, *, includes_root: bool) -> Deletion:
    return replace(
        one if one.restore_zxid <= other.restore_zxid else other,
        path=path,
        includes_root=includes_root,
        znodes=one.znodes + other.znodes,
        last_zxid=max(one.last_zxid, other.last_zxid),
    )
