"""Measures for how long this member cannot complete writes, whatever the cause (docs/design/tools.md#diagnoses).

A stall may begin and end between two scrapes, so a gauge of the current state would miss it. The member therefore
counts its stalls, and keeps the start and the end of a long one for a while. It cannot tell whether it was only cut off
from the others. The alert decides that: writes have stopped if the outages of all members overlap.

Nothing but metrics depends on this module.
"""

from typing import NamedTuple

from raftkeeper.server.basics import limits


class WriteOutage(NamedTuple):
    """A long stall, in monotonic time."""

    start_us: int | None
    """None if it began before the process did."""
    end_us: int


class WriteStalls:
    """Finds the gaps between the samples in which writes could complete. A paused process leaves such a gap too."""

    def __init__(self) -> None:
        self.count = 0
        """The number of stalls that have ended, apart from the node's start."""
        self._writable_us: int | None = None
        self._ended: WriteOutage | None = None

    @property
    def has_been_writable(self) -> bool:
        return self._writable_us is not None

    def record_writable(self, now_us: int) -> None:
        """Record that a write could complete now."""
        previous_us, self._writable_us = self._writable_us, now_us
        if previous_us is None or now_us - previous_us >= limits.WRITE_OUTAGE_US:
            self._ended = WriteOutage(previous_us, now_us)
        if previous_us is not None and now_us - previous_us >= limits.WRITE_STALL_US:
            self.count += 1

    def recent_outage(self, now_us: int) -> WriteOutage | None:
        """Return the current outage, which ends now, or else the last one if it is recent."""
        if self._writable_us is not None and now_us - self._writable_us >= limits.WRITE_OUTAGE_US:
            return WriteOutage(self._writable_us, now_us)
        if self._ended and now_us - self._ended.end_us <= limits.WRITE_OUTAGE_KEPT_US:
            return self._ended
        return None
