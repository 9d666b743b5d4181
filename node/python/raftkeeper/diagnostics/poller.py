"""A cache of query results, shared by all viewers so that the load on the members does not grow with their number.

A query runs only when a caller requests it.
"""

import threading
import time
from collections.abc import Callable, Hashable
from concurrent.futures import Future
from dataclasses import dataclass, field
from typing import Any, cast

RESULTS_MAX = 128
"""Maximum number of query results in the cache. The oldest is discarded first."""


@dataclass(slots=True)
class _Poll:
    result: Future[Any] = field(default_factory=Future)
    finished_s: float | None = None


class Poller:
    """A thread-safe cache of query results, in which concurrent callers with the same key share one query."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._lock = threading.Lock()
        self._polls: dict[Hashable, _Poll] = {}

    def get[T](self, key: Hashable, query: Callable[[], T], max_age_s: float) -> T:
        """Return the result of `query`, sharing a running or recently finished query that has the same `key`.

        If the query fails, its exception is raised in every waiting caller. Failures are not cached.
        """
        with self._lock:
            poll = self._polls.get(key)
            is_new = False
            if poll is None or self._is_stale(poll, max_age_s):
                self._polls.pop(key, None)
                self._polls[key] = poll = _Poll()
                is_new = True
                if len(self._polls) > RESULTS_MAX:
                    del self._polls[next(iter(self._polls))]
        if is_new:
            try:
                poll.result.set_result(query())
            except BaseException as error:  # noqa: BLE001  `result` raises it in every caller
                poll.result.set_exception(error)
            poll.finished_s = self._clock()
        return cast("T", poll.result.result())

    def clear(self) -> None:
        """Discard all cached results. Call this after changing a member's state, such as closing a session."""
        with self._lock:
            self._polls.clear()

    def _is_stale(self, poll: _Poll, max_age_s: float) -> bool:
        if poll.finished_s is None:
            return False
        return poll.result.exception() is not None or self._clock() - poll.finished_s >= max_age_s
