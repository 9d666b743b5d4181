"""Decides whether the source's clients have reached the released target (ADR 31)."""

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final

from raftkeeper.wording import count, duration

MISSING_PERCENT_MAX: Final = 10
"""The share of clients that may stay away, because some exit during the cutover. So may one of three or more."""
WAIT_MS_MAX: Final = 30_000
"""A session is overdue after this time, or after half of its timeout, which leaves the other half for a repair."""


class Arrivals:
    """The fate of the imported sessions, given their timeouts and the pause until the release.

    Only as many are expected as the source had `connections`, because a session outlives a client that has died.
    """

    def __init__(
        self, timeouts_ms: Sequence[int], pause_s: float, connections: float = math.inf
    ) -> None:
        self.sessions = len(timeouts_ms)
        self.new = 0
        """The number of sessions opened since the release. ClickHouse opens one instead of resuming its own."""
        self.pause_s = self._release_pause_s = pause_s
        """The time from the end of the source's quorum until the latest arrival was seen."""
        self._awaited = Counter(timeouts_ms)
        self._expected = min(self.sessions, max(connections, 1))
        self._elapsed_ms = 0.0

    def update(self, elapsed_s: float, awaited: Mapping[int, int], new: int) -> None:
        """Record the target's counts, `elapsed_s` after the release. `awaited` is keyed by timeout."""
        before, self._elapsed_ms, self.new = self.resumed + self.new, elapsed_s * 1000, new
        for timeout_ms in self._awaited:
            if self._elapsed_ms < timeout_ms * 0.9:  # later, an expiry would look like an arrival
                self._awaited[timeout_ms] = awaited.get(timeout_ms, 0)
        if self.resumed + new > before:
            self.pause_s = round(self._release_pause_s + elapsed_s, 3)

    @property
    def resumed(self) -> int:
        return self.sessions - self._awaited.total()

    @property
    def has_failed(self) -> bool:
        missing = self._expected - (self.sessions - self._overdue()) - self.new
        return missing > max(self._expected * MISSING_PERCENT_MAX / 100, int(self._expected >= 3))

    @property
    def is_decided(self) -> bool:
        """Whether waiting is pointless. New sessions do not end the wait, because they may be short-lived."""
        return self.has_failed or self._overdue() == self._awaited.total()

    def describe(self) -> str:
        """Return the result, and what to do if clients are missing."""
        text = f"{self.resumed:,} of {count(self.sessions, 'session')} resumed"
        if self.new:
            text += f" and {count(self.new, 'new session')} opened"
        if self.resumed or self.new:
            text += f", after a pause of at most {self.pause_s:.1f} s"
        if self.has_failed:
            text += (
                f". The others expire from {duration(min(+self._awaited))} after the release. Repair their route to"
                " the target now. Do not start ZooKeeper, whose data is out of date"
            )
        return text

    def as_json(self) -> dict[str, float]:
        return {name: getattr(self, name) for name in ("sessions", "resumed", "new", "pause_s")}

    def _overdue(self) -> int:
        waits = self._awaited.items()
        return sum(n for ms, n in waits if self._elapsed_ms >= min(ms / 2, WAIT_MS_MAX))
