"""The only place of the node's Python that asks what time it is.

Wall time is stamped into log entries (ctime, mtime, TTLs); monotonic time drives timeouts and
latencies. Everything else gets its time handed in, so that tests can hold the clock.
"""

from typing import Protocol

from raftkeeper._engine import monotonic_us, wall_ms


class Clock(Protocol):
    """What the server needs of time."""

    def now_us(self) -> int:
        """Monotonic microseconds."""

    def wall_ms(self) -> int:
        """Milliseconds since 1970."""


class SystemClock:
    """The machine's clocks."""

    now_us = staticmethod(monotonic_us)
    wall_ms = staticmethod(wall_ms)
