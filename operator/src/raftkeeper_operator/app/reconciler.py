"""One step of one cluster: observe, decide, act once, report. Returns when the next step is due."""

from dataclasses import replace

import structlog

from raftkeeper_operator.act.executor import Executor, Report, Result
from raftkeeper_operator.app.backup_reconciler import reconcile_backups
from raftkeeper_operator.app.failure_tracker import FailureTracker
from raftkeeper_operator.app.health import Key
from raftkeeper_operator.app.reconcile_loop import ReconcileResult
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.clients.resources import CLUSTERS
from raftkeeper_operator.decide.plan import FinishDeletion, Plan
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.fields import uid_of
from raftkeeper_operator.observe.observer import Observer, SpecUnusable
from raftkeeper_operator.report.reporter import Reporter

log = structlog.get_logger(__name__)

AT_ONCE_S = 0.0
"""After an action there is usually another one."""
BLOCKED_S = 2.0
"""While the operator waits for something that causes no event: members cannot notify it."""
REFUSED_S = 3.0
FAILED_S = 5.0
IDLE_S = 30.0
"""When there is nothing to do: for changes without an event, such as a member that has lost its connection."""
ASLEEP_S = 60.0
"""A hibernated or paused cluster does not change by itself, and a change of its spec causes an event."""
UNUSABLE_S = 60.0

QUIET = frozenset({"Hibernated", "Paused"})


class ClusterReconciler:
    """Carries out the steps of all clusters."""

    def __init__(
        self, kube: Kube, observer: Observer, executor: Executor, reporter: Reporter
    ) -> None:
        self._kube = kube
        self._observer = observer
        self._executor = executor
        self._reporter = reporter
        self._uids: dict[Key, str] = {}
        self._failures = FailureTracker()

    async def __call__(self, key: Key) -> ReconcileResult:
        """One step."""
        try:
            seen = await self._observer.observe(*key)
        except SpecUnusable as error:
            return await self._explain(key, error)
        if seen is None:
            self._forget(key)
            return ReconcileResult(AT_ONCE_S, finished=True)
        self._uids[key] = uid_of(seen.body)
        refused = self._failures.of(key, seen.state.generation)
        seen = replace(seen, state=replace(seen.state, backed_off=refused))
        plan = decide(seen.state)
        report = None
        if plan.action is not None:
            report = await self._executor.act(seen, plan.action)
        if isinstance(plan.action, FinishDeletion):
            self._forget(key)
            return ReconcileResult(AT_ONCE_S, finished=True)
        seen, backups_rest_s = await reconcile_backups(self._kube, seen)
        await self._reporter.report(seen, plan, report)
        least_s = self._failures.note(key, plan, report)
        return ReconcileResult(max(least_s, min(_pause_s(plan, report), backups_rest_s)), least_s)

    async def _explain(self, key: Key, error: SpecUnusable) -> ReconcileResult:
        body = await self._kube.get(CLUSTERS, *key)
        if body is None or body["metadata"].get("deletionTimestamp"):
            # An unreadable spec must not prevent the deletion of the cluster.
            self._forget(key)
            return ReconcileResult(AT_ONCE_S, finished=True)
        log.warning("reconcile.spec_invalid", namespace=key[0], cluster=key[1], error=str(error))
        await self._reporter.report_unusable(body, str(error))
        return ReconcileResult(UNUSABLE_S)

    def _forget(self, key: Key) -> None:
        uid = self._uids.pop(key, "")
        self._failures.forget(key)
        self._observer.forget(uid)
        self._reporter.forget(uid)


def _pause_s(plan: Plan, report: Report | None) -> float:
    if report is not None:
        pauses = {Result.REFUSED: REFUSED_S, Result.FAILED: FAILED_S}
        return pauses.get(report.result, AT_ONCE_S)
    if plan.recheck_ms:
        return min(plan.recheck_ms / 1000, IDLE_S)
    if plan.reason in QUIET:
        return ASLEEP_S
    return BLOCKED_S if plan.blocked_by else IDLE_S
