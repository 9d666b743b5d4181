"""Limits the rate and the length of log lines.

The limits apply to every line of the process, including those of libraries, so a call site does not need to know
whether a remote party can trigger it. Each event has its own token bucket: a flood of one event does not hide
others. The audit log has its own writer and is not affected.
"""

import threading
from collections.abc import Callable
from dataclasses import dataclass

from raftkeeper.server.basics import limits


@dataclass(slots=True)
class _Bucket:
    full_at_us: int = 0
    """The time at which this event's token bucket will be full again."""
    suppressed: int = 0


class LogLimiter:
    """Rate-limits log lines, with a separate token bucket for each event type. It is thread-safe."""

    def __init__(self, now_us: Callable[[], int]) -> None:
        self.suppressed_count = 0
        """Total number of suppressed lines."""
        self._now_us = now_us
        self._buckets: dict[str, _Bucket] = {}
        # The lock is reentrant, because the garbage collector can run a finalizer that logs while
        # the lock is held.
        self._lock = threading.RLock()

    def allows(self, event: str) -> bool:
        """Return whether a line may be written now; otherwise count it as suppressed."""
        now_us = self._now_us()
        with self._lock:
            if event not in self._buckets and len(self._buckets) >= limits.LOG_EVENTS_MAX:
                event = "other"
            bucket = self._buckets.setdefault(event, _Bucket())
            full_at_us = max(bucket.full_at_us, now_us) + limits.LOG_LINE_INTERVAL_US
            if full_at_us - now_us > limits.LOG_BURST_LINES * limits.LOG_LINE_INTERVAL_US:
                bucket.suppressed += 1
                self.suppressed_count += 1
                return False
            bucket.full_at_us = full_at_us
            return True

    def take_suppressed(self) -> dict[str, int]:
        """Return the number of lines suppressed since the last call, by event."""
        counts = {}
        with self._lock:
            for event, bucket in list(self._buckets.items()):
                if bucket.suppressed:
                    counts[event], bucket.suppressed = bucket.suppressed, 0
        return counts


def truncate(text: str, length_max: int) -> str:
    """Shorten a text by removing its middle.

    The end is kept because it is the most useful part of an error or traceback.
    """
    if len(text) <= length_max:
        return text
    half = length_max // 2
    return f"{text[:half]}[{len(text) - 2 * half} characters omitted]{text[-half:]}"
