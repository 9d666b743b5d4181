"""Decides how long the leader waits between log entries. See docs/design/consensus.md#pacing-entries.

An entry with one write costs almost as much as an entry with a hundred, on every member. Waiting makes entries
larger and fewer, but delays their writes. It pays only while entries wait for each other anyway: for a CPU, a disk or
a link.

The leader does not need to know which. A commit takes a fixed time, for the round trip and an fsync, which entries
spend in parallel. The fastest recent commit shows that time, and the rest of any other commit is *queueing*. The
interval is proportional to the share of a commit that is queueing. The longer the fixed time, the more it pays to
spend it in parallel, and the shorter the interval. The interval applies only if it collects several writes, because a
lighter load gains too little.

Averages lag behind a burst, and the more so the longer the queue becomes. `ENTRIES_UNPACED` bounds that queue.
"""

from collections.abc import Callable

from raftkeeper.raft import Index
from raftkeeper.server.basics import limits

ALL_QUEUEING_US = 4_000
"""The interval for commits that are nothing but queueing, before its limit. A greater one saves CPU time."""

ENTRIES_UNPACED = 8
"""The number of entries in flight from which the longest interval applies. Distant regions are always above it."""

WRITES_MIN = 4
"""The number of writes that must arrive in an interval, on average, for the leader to wait at all."""

SMOOTHING_COMMITS = 16
"""The approximate number of commits in the average queueing."""

RATE_WINDOW_US = 20_000
"""The shortest period over which the write rate is measured."""

FASTEST_WINDOW_US = 10_000_000
"""The fastest commit is forgotten after one to two such periods, because the network or the disk may have changed."""


class EntryInterval:
    """Computes the leader's interval between entries, by timing one entry at a time."""

    def __init__(self, last_zxid: Callable[[], int]) -> None:
        """Start without an interval. `last_zxid` returns the zxid of the last applied write."""
        self.us = 0
        """The interval while few entries are in flight, in microseconds."""
        self._last_zxid = last_zxid
        self._timed_index: Index = 0
        """The entry that is being timed, or 0."""
        self._proposed_us = 0
        self._queueing_us = 0.0

        self._fastest_us = 0
        """The fastest commit of the current window and the one before it."""
        self._fastest_in_window_us = 0
        self._window_end_us = 0

        self._writes_per_us = 0.0
        self._counted_zxid = 0
        self._counted_at_us = 0

    def with_in_flight(self, entries: int) -> int:
        """Return the microseconds that must pass between two entries, while `entries` are uncommitted."""
        return self.us if entries < ENTRIES_UNPACED else limits.ENTRY_INTERVAL_US_MAX

    def on_proposed(self, index: Index, now_us: int) -> None:
        """Start timing an entry, unless an earlier one is being timed."""
        # A lower index means that the timed entry was discarded by another leader.
        if not 0 < self._timed_index < index:
            self._timed_index = index
            self._proposed_us = now_us

    def on_committed(self, index: Index, applied_us: int) -> None:
        """Update the interval if the timed entry is among the entries up to `index`, applied at `applied_us`.

        The delivery of the responses is left out. It wakes other threads, which may preempt this one.
        """
        if not 0 < self._timed_index <= index:
            return
        self._timed_index = 0
        commit_us = applied_us - self._proposed_us
        self._update_queueing(commit_us, applied_us)
        if applied_us - self._counted_at_us >= RATE_WINDOW_US:
            self._update_rate(applied_us)

        share = self._queueing_us / max(self._queueing_us + self._fastest_us, 1)
        interval_us = min(share * ALL_QUEUEING_US, limits.ENTRY_INTERVAL_US_MAX)
        pays = interval_us * self._writes_per_us >= WRITES_MIN
        self.us = int(interval_us) if pays else 0

    def _update_queueing(self, commit_us: int, now_us: int) -> None:
        if now_us >= self._window_end_us:
            # After an idle period, the last window is too old to say anything about the present.
            is_recent = self._window_end_us > 0 and now_us < self._window_end_us + FASTEST_WINDOW_US
            self._fastest_us = self._fastest_in_window_us if is_recent else commit_us
            self._fastest_in_window_us = commit_us
            self._window_end_us = now_us + FASTEST_WINDOW_US
        self._fastest_in_window_us = min(self._fastest_in_window_us, commit_us)
        self._fastest_us = min(self._fastest_us, commit_us)
        # The cap keeps one long pause from dominating the average.
        queueing_us = min(commit_us - self._fastest_us, limits.ENTRY_INTERVAL_US_MAX)
        self._queueing_us += (queueing_us - self._queueing_us) / SMOOTHING_COMMITS

    def _update_rate(self, now_us: int) -> None:
        # A new epoch looks like a burst of writes. That can cost one window of needless waiting, which is harmless.
        zxid = self._last_zxid()
        self._writes_per_us = (zxid - self._counted_zxid) / (now_us - self._counted_at_us)
        self._counted_zxid = zxid
        self._counted_at_us = now_us
