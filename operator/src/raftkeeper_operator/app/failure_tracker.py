"""Tracking of actions that keep failing or keep being reverted.

A reconcile evaluates the rules in order and executes only the first action that they return. An action that never
takes effect would therefore starve all later rules. After several attempts, such an action is put in backoff
(`ObservedState.backed_off`) and skipped until the backoff expires.

This state is in memory only. After a restart, every action is tried again.
"""

import time
from collections.abc import Callable
from dataclasses import dataclass, field

import structlog

from raftkeeper_operator.app.health import Key
from raftkeeper_operator.decide.backoff import key_of
from raftkeeper_operator.decide.plan import Plan
from raftkeeper_operator.observe.observed_state import Backoff
from raftkeeper_operator.report.action_report import Report, Result

log = structlog.get_logger(__name__)

FREE_REPEATS = 3
"""Number of times that an action may run in a row without delay, so that conflicts are retried immediately."""
REPEAT_FIRST_S = 1.0
REPEAT_MAX_S = 30.0
"""Upper bound of the exponential delay between runs of an action that has exceeded `FREE_REPEATS`."""

ATTEMPTS_MAX = 5
"""An action enters backoff after this many failures. Fewer may just be a write conflict or a busy member."""
REVERTS_MAX = 8
"""If the same action succeeds this many times in a row, another controller is assumed to be reverting it."""
BACKOFF_FIRST_S = 30.0
BACKOFF_MAX_S = 120.0
"""Maximum backoff for a failing action. It is kept short because only a retry reveals that the cause is fixed."""
FORGET_S = 600.0
"""An action's failure count is reset after this long without a failure."""
FAILURES_MAX = 32
"""Maximum number of failing actions tracked per cluster. The oldest is evicted first."""


@dataclass
class _Failures:
    """Failure history of one action."""

    count: int = 0
    failed_at: float = 0.0
    backoff_s: float = 0.0
    until: float = 0.0
    backoff: Backoff | None = None


@dataclass
class _Cluster:
    generation: int = -1
    last: str = ""
    in_a_row: int = 0
    """Number of consecutive reconciles that chose the action named in `last`."""
    done_in_a_row: int = 0
    failures: dict[str, _Failures] = field(default_factory=dict)


class FailureTracker:
    """Counts each cluster's failed or reverted actions, and puts those that keep failing in backoff."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._clusters: dict[Key, _Cluster] = {}

    def of(self, key: Key, generation: int) -> tuple[Backoff, ...]:
        """Return the actions currently in backoff. A spec change clears all backoffs."""
        cluster = self._clusters.setdefault(key, _Cluster())
        if cluster.generation != generation:
            cluster.generation = generation
            cluster.failures.clear()
        now = self._clock()
        return tuple(
            failures.backoff
            for failures in cluster.failures.values()
            if failures.backoff and now < failures.until
        )

    def forget(self, key: Key) -> None:
        self._clusters.pop(key, None)

    def note(self, key: Key, plan: Plan, report: Report | None) -> float:
        """Record the result of a reconcile, and return the minimum number of seconds to wait before the next one."""
        cluster = self._clusters.setdefault(key, _Cluster())
        name = key_of(plan.action) if plan.action is not None else ""
        if name != cluster.last:
            cluster.last, cluster.in_a_row, cluster.done_in_a_row = name, 0, 0
        if plan.action is None or report is None:
            return 0.0
        is_done = report.result is Result.DONE
        cluster.in_a_row += 1
        cluster.done_in_a_row = cluster.done_in_a_row + 1 if is_done else 0
        is_undone = cluster.done_in_a_row >= REVERTS_MAX
        if is_done and not is_undone:
            cluster.failures.pop(name, None)
        else:
            self._count_failure(key, cluster, name, report, is_undone=is_undone)
        return _pause_s(key, plan, cluster.in_a_row)

    def _count_failure(
        self, key: Key, cluster: _Cluster, name: str, report: Report, *, is_undone: bool
    ) -> None:
        now = self._clock()
        found = cluster.failures.pop(name, _Failures())
        if now - found.failed_at > FORGET_S:
            found = _Failures()
        cluster.failures[name] = found
        found.count, found.failed_at = found.count + 1, now
        if len(cluster.failures) > FAILURES_MAX:
            del cluster.failures[next(iter(cluster.failures))]
        if found.count < ATTEMPTS_MAX and not is_undone:
            return
        message = report.message or "the action keeps failing"
        if is_undone:
            message = (
                f"applied {cluster.done_in_a_row} times in a row, but reverted externally each time"
            )
        found.backoff_s = min(BACKOFF_MAX_S, found.backoff_s * 2 or BACKOFF_FIRST_S)
        found.until = now + found.backoff_s
        found.backoff = Backoff(name, message, foreign=report.foreign)
        log.warning(
            "reconcile.backed_off",
            namespace=key[0],
            cluster=key[1],
            action=name,
            error=message,
            next=f"retrying in {found.backoff_s:g}s; other actions continue",
        )


def _pause_s(key: Key, plan: Plan, in_a_row: int) -> float:
    """Return the delay in seconds before an action that has run `in_a_row` times may run again.

    The first `FREE_REPEATS` repeats have no delay.
    """
    excess = in_a_row - FREE_REPEATS
    if excess <= 0:
        return 0.0
    log.warning(
        "reconcile.repeated",
        namespace=key[0],
        cluster=key[1],
        action=repr(plan.action),
        times=in_a_row,
        next="check for a second operator, or another controller that reverts this change",
    )
    return float(min(REPEAT_MAX_S, REPEAT_FIRST_S * 2 ** min(excess - 1, 10)))
