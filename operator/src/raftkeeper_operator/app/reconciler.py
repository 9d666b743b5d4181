"""A single reconcile of a cluster: observe, decide, execute at most one action, and report."""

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
"""Delay after a successful action, which is usually followed by another."""
BLOCKED_S = 2.0
"""Polling interval while blocked, since member state changes produce no Kubernetes events."""
REFUSED_S = 3.0
FAILED_S = 5.0
IDLE_S = 30.0
"""Polling interval while idle, to detect changes that produce no event, such as a disconnected member."""
ASLEEP_S = 60.0
"""Polling interval for a hibernated or paused cluster, which changes only through its spec."""
UNUSABLE_S = 60.0

QUIET = frozenset({"Hibernated", "Paused"})


class ClusterReconciler:
    """Reconciler shared by all clusters."""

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
        """Reconcile one cluster and return when to do so again."""
        try:
            seen = await self._observer.observe(*key)
        except SpecUnusable as error:
            return await self._handle_invalid_spec(key, error)
        if seen is None:
            self._forget(key)
            return ReconcileResult(AT_ONCE_S, finished=True)
        self._uids[key] = uid_of(seen.body)
        backoffs = self._failures.of(key, seen.state.generation)
        seen = replace(seen, state=replace(seen.state, backed_off=backoffs))
        plan = decide(seen.state)
        report = None
        if plan.action is not None:
            report = await self._executor.act(seen, plan.action)
        if isinstance(plan.action, FinishDeletion):
            self._forget(key)
            return ReconcileResult(AT_ONCE_S, finished=True)
        seen, backups_due_s = await reconcile_backups(self._kube, seen)
        await self._reporter.report(seen, plan, report)
        least_s = self._failures.note(key, plan, report)
        return ReconcileResult(max(least_s, min(_pause_s(plan, report), backups_due_s)), least_s)

    async def _handle_invalid_spec(self, key: Key, error: SpecUnusable) -> ReconcileResult:
        body = await self._kube.get(CLUSTERS, *key)
        if body is None or body["metadata"].get("deletionTimestamp"):
            # An invalid spec must not block deletion of the cluster.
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
