"""Wall-clock and monotonic time.

Wall-clock time is stamped into log entries (ctime, mtime, TTLs), and monotonic time drives timeouts
and latencies. Other modules receive a `Clock`, so that tests can control time.
"""

from typing import Protocol

from raftkeeper._engine import monotonic_us, wall_ms


class Clock(Protocol):
    """A source of monotonic and wall-clock time."""

    def now_us(self) -> int:
        """Return monotonic time in microseconds."""

    def wall_ms(self) -> int:
        """Return the Unix time in milliseconds."""


class SystemClock:
    """The operating system's clocks."""

    now_us = staticmethod(monotonic_us)
    wall_ms = staticmethod(wall_ms)
